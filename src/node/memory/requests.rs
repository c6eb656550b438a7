//! The memory for long heads and bodies, which requests reserve as their bytes arrive.
//!
//! Requests that hold some memory and wait for more could block each other for ever. So requests
//! that are still growing, and may ask again, share only a small part of the budget. Once that part
//! is used up, a request has to make a final reservation, after which it never asks or waits again.
//! That covers all that the request can still need, but is capped at the rest of the budget. So it
//! always fits once the earlier final ones are released, and some request can always finish.
//!
//! Another small part is left to short bodies of known length, so that long ones never delay them.

use super::queue::{InQueue, Ticket, WaitQueue, is_slow};
use crate::sys::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The most that growing requests hold together.
const MAX_GROWING_BYTES: usize = 64 * 1024;

/// The part that is left to short requests. A request is short if it needs no more than this.
const SHORT_BYTES: usize = 48 * 1024;

/// The value of [`Need::in_all`] while the size of a request is not known.
pub const UNKNOWN_BYTES: usize = usize::MAX;

pub struct RequestMemory {
    max_bytes: usize,
    max_growing_bytes: usize,
    short_bytes: usize,
    reserved: Mutex<Reserved>,
    pub(super) queue: Arc<WaitQueue>,
}

/// The sum of all reservations.
#[derive(Default)]
struct Reserved {
    bytes: usize,
    /// The part of `bytes` that growing requests hold.
    growing_bytes: usize,
}

/// The bytes that a request needs beyond those it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Need {
    /// What it needs for its next step.
    pub now: usize,
    /// The most that it needs to finish. If this is more than `now`, it may ask again.
    pub in_all: usize,
}

/// The memory of a connection's current request, released on drop.
pub struct RequestReservation {
    memory: Arc<RequestMemory>,
    held: Held,
    ticket: Option<Ticket>,
    /// When the measurement of the client's rate began, and how much it had sent by then.
    measured_from: Option<(Instant, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Held {
    /// Part of the share for growing requests.
    Growing { bytes: usize },
    /// The request may finish without asking again. It holds all that it can need or, if that is
    /// unknown or too much for the budget, the most that one request can get.
    Final { bytes: usize },
}

impl Held {
    const NOTHING: Self = Self::Growing { bytes: 0 };
}

impl RequestMemory {
    pub fn new(max_bytes: usize) -> Arc<Self> {
        // The two small parts leave at least two thirds of the budget. A request that is larger
        // than the budget takes all of that, so two such requests never run at once.
        let max_part_bytes = max_bytes / 6;
        Arc::new(Self {
            max_bytes,
            max_growing_bytes: MAX_GROWING_BYTES.min(max_part_bytes),
            short_bytes: SHORT_BYTES.min(max_part_bytes),
            reserved: Mutex::default(),
            queue: Arc::default(),
        })
    }

    /// An empty reservation, for the requests of one connection.
    pub fn reservation(self: &Arc<Self>) -> RequestReservation {
        RequestReservation {
            memory: self.clone(),
            held: Held::NOTHING,
            ticket: None,
            measured_from: None,
        }
    }

    pub fn used_bytes(&self) -> usize {
        lock(&self.reserved).bytes
    }

    /// Adds to the `held_bytes` of a growing request. Returns what the request holds then.
    fn extend(
        &self,
        held_bytes: usize,
        need: Need,
        ticket: &mut Option<Ticket>,
    ) -> Result<Held, InQueue> {
        let mut reserved = lock(&self.reserved);
        let is_short = need.in_all <= self.short_bytes;
        let usable = if is_short { self.max_bytes } else { self.max_bytes - self.short_bytes };
        let free = usable.saturating_sub(reserved.bytes);

        let may_ask_again = need.now < need.in_all;
        let free_to_grow = free.min(self.max_growing_bytes - reserved.growing_bytes);
        if may_ask_again && need.now <= free_to_grow {
            reserved.growing_bytes += need.now;
            reserved.bytes += need.now;
            *ticket = None;
            return Ok(Held::Growing { bytes: held_bytes + need.now });
        }

        // A final reservation is capped, so that it fits even while growing requests hold their
        // whole share. A request that needs more than the cap still runs, since it would otherwise
        // wait for ever. It then uses more memory than it has reserved.
        let max_final_bytes = usable - self.max_growing_bytes;
        let added_bytes = need.in_all.min(max_final_bytes - held_bytes);
        self.queue.acquire_in_turn(ticket, need.in_all, || (added_bytes <= free).then_some(()))?;

        // What the request held before now counts as final too.
        reserved.growing_bytes -= held_bytes;
        reserved.bytes += added_bytes;
        Ok(Held::Final { bytes: held_bytes + added_bytes })
    }

    fn free_for_long_bytes(&self) -> usize {
        (self.max_bytes - self.short_bytes).saturating_sub(self.used_bytes())
    }

    fn release(&self, held: Held) {
        let mut reserved = lock(&self.reserved);
        let bytes = match held {
            Held::Final { bytes } => bytes,
            Held::Growing { bytes } => {
                reserved.growing_bytes -= bytes;
                bytes
            }
        };
        reserved.bytes -= bytes;
        self.queue.note_release();
    }
}

impl RequestReservation {
    /// Reserves memory, or queues for it.
    pub fn take(&mut self, need: Need) -> Result<(), InQueue> {
        if let Held::Growing { bytes } = self.held {
            let extended = self.memory.extend(bytes, need, &mut self.ticket);
            self.held = extended.inspect_err(|_| self.measured_from = None)?;
        }
        Ok(())
    }

    /// Gives up the memory, and the place in the queue.
    pub fn release(&mut self) {
        self.ticket = None;
        self.measured_from = None;

        if !self.is_empty() {
            self.memory.release(self.held);
            self.held = Held::NOTHING;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.held == Held::NOTHING
    }

    /// For how long the request has been in the queue, if it is.
    pub fn has_waited(&self) -> Option<Duration> {
        self.ticket.as_ref().map(Ticket::has_waited)
    }

    pub fn has_turn(&self) -> bool {
        self.ticket.as_ref().is_some_and(Ticket::has_turn)
    }

    /// Whether the client sends too slowly to keep its memory, having sent this much on its
    /// connection. The first call for a request starts the measurement.
    pub fn must_give_way(&mut self, received_bytes: u64) -> bool {
        if self.is_empty() {
            return false;
        }

        let (began, bytes_before) =
            *self.measured_from.get_or_insert((Instant::now(), received_bytes));
        is_slow(received_bytes - bytes_before, began.elapsed())
            && self.memory.queue.evicts(self.memory.free_for_long_bytes())
    }
}

impl Drop for RequestReservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BUDGET_BYTES: usize = 3000;

    #[test]
    fn a_request_holds_only_what_it_has_needed_so_far() {
        let memory = RequestMemory::new(BUDGET_BYTES);
        let mut reservation = memory.reservation();
        let need = Need { now: 10, in_all: 2000 };

        assert_eq!(reservation.take(need), Ok(()));
        assert_eq!(memory.used_bytes(), 10);

        assert_eq!(reservation.take(need), Ok(()));
        assert_eq!(memory.used_bytes(), 20);
    }

    #[test]
    fn a_request_that_is_larger_than_the_budget_runs_alone() {
        let memory = RequestMemory::new(BUDGET_BYTES);
        let mut first = memory.reservation();
        let mut second = memory.reservation();
        let need = Need { now: 3 * BUDGET_BYTES, in_all: 3 * BUDGET_BYTES };

        assert_eq!(first.take(need), Ok(()));
        assert_eq!(second.take(need), Err(InQueue));

        drop(first);
        assert_eq!(second.take(need), Ok(()));
    }

    #[test]
    fn a_short_request_passes_when_long_and_growing_ones_have_all_that_they_can_get() {
        let memory = RequestMemory::new(BUDGET_BYTES);
        let take = |now, in_all| {
            let mut reservation = memory.reservation();
            reservation.take(Need { now, in_all }).ok()?;
            Some(reservation)
        };

        let long: Vec<_> = std::iter::from_fn(|| take(1000, 1000)).collect();
        let growing: Vec<_> = std::iter::from_fn(|| take(100, 2000)).collect();
        assert_eq!(long.len(), 2);
        assert_eq!(growing.len(), 5);

        assert!(take(500, 500).is_some());
    }

    /// A request that grows in steps, and ends at some percentage of the size that it may reach.
    struct GrowingRequest {
        max_bytes: usize,
        final_percent: usize,
        step_bytes: usize,
        bytes: usize,
        reservation: RequestReservation,
    }

    impl GrowingRequest {
        fn try_grow(&mut self) -> Result<(), InQueue> {
            let in_all = self.max_bytes - self.bytes;
            let now = in_all.min(self.step_bytes);
            self.reservation.take(Need { now, in_all })?;
            self.bytes += now;
            Ok(())
        }

        fn is_finished(&self) -> bool {
            self.bytes * 100 >= self.max_bytes * self.final_percent
        }
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(500))]

        #[test]
        fn requests_that_grow_in_any_order_all_finish_within_the_budget(
            requests in prop::collection::vec((1..=2000_usize, 1..=100_usize, 1..700_usize), 1..30),
            seed: u64,
        ) {
            let memory = RequestMemory::new(BUDGET_BYTES);
            let mut random = fastrand::Rng::with_seed(seed);
            let begin = |(max_bytes, final_percent, step_bytes)| {
                let reservation = memory.reservation();
                GrowingRequest { max_bytes, final_percent, step_bytes, bytes: 0, reservation }
            };
            let mut running: Vec<_> = requests.into_iter().map(begin).collect();

            while !running.is_empty() {
                random.shuffle(&mut running);
                let has_grown = running.iter_mut().any(|request| request.try_grow().is_ok());
                prop_assert!(has_grown, "all wait for each other");

                let used_bytes: usize = running.iter().map(|request| request.bytes).sum();
                let reserved_bytes = memory.used_bytes();
                prop_assert!((used_bytes..=BUDGET_BYTES).contains(&reserved_bytes));

                running.retain(|request| !request.is_finished());
            }

            prop_assert_eq!(memory.used_bytes(), 0);
            prop_assert_eq!(lock(&memory.reserved).growing_bytes, 0);
        }
    }
}
