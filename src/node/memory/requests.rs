//! The memory for long request heads and bodies. A request reserves it as its bytes arrive.
//!
//! Requests that hold some memory and wait for more could deadlock. So the requests that are still
//! growing, and may ask again, share only a small part of the budget. Once that part is used up, a
//! request has to make a *final* reservation, after which it never asks or waits again. A final
//! reservation covers all that the request can still need, but is capped at the remaining part of
//! the budget. So it always fits once the earlier final reservations are released, and some request
//! can always finish.
//!
//! Another small part of the budget is kept for short bodies of known length, so that long bodies
//! never delay them.

use super::queue::{InQueue, Ticket, WaitQueue};
use super::rate::RateMeter;
use crate::node::SessionId;
use crate::sys::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The most that growing requests hold together.
const MAX_GROWING_BYTES: usize = 64 * 1024;

/// The part that is left to short requests: those that fit into what is free of it.
const SHORT_BYTES: usize = 48 * 1024;

/// The value of [`Need::in_all`] while the size of a request is not known.
pub const UNKNOWN_BYTES: usize = usize::MAX;

pub struct RequestMemory {
    /// For growing requests and final reservations together.
    max_long_bytes: usize,
    max_growing_bytes: usize,
    max_short_bytes: usize,
    reserved: Mutex<Reserved>,
    pub(super) queue: Arc<WaitQueue>,
}

/// The sums of all reservations, by their kinds.
#[derive(Default)]
struct Reserved {
    growing_bytes: usize,
    final_bytes: usize,
    short_bytes: usize,
}

impl Reserved {
    fn long_bytes(&self) -> usize {
        self.growing_bytes + self.final_bytes
    }

    fn sum_for(&mut self, kind: ReservationKind) -> &mut usize {
        match kind {
            ReservationKind::Growing => &mut self.growing_bytes,
            ReservationKind::Final => &mut self.final_bytes,
            ReservationKind::Short => &mut self.short_bytes,
        }
    }

    fn replace(&mut self, old: Held, new: Held) -> Held {
        *self.sum_for(old.kind) -= old.bytes;
        *self.sum_for(new.kind) += new.bytes;
        new
    }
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
    ticket: Ticket,
    /// Runs from the request's first pause with memory. A wait in the queue ends it.
    rate: Option<RateMeter>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Held {
    kind: ReservationKind,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReservationKind {
    Growing,
    /// The request may finish without asking again. It holds all that it can need or, if that is
    /// unknown or too much for the budget, the most that one request can get.
    Final,
    /// The request holds all that it can need.
    Short,
}

impl Held {
    const NOTHING: Self = Self { kind: ReservationKind::Growing, bytes: 0 };
}

impl RequestMemory {
    pub fn new(max_bytes: usize) -> Arc<Self> {
        // The two small parts leave at least two thirds of the budget. A request that is larger
        // than the budget takes all of that, so two such requests never run at once.
        let max_part_bytes = max_bytes / 6;
        let max_growing_bytes = MAX_GROWING_BYTES.min(max_part_bytes);
        let max_short_bytes = SHORT_BYTES.min(max_part_bytes);
        let max_long_bytes = max_bytes - max_short_bytes;

        Arc::new(Self {
            max_long_bytes,
            max_growing_bytes,
            max_short_bytes,
            reserved: Mutex::default(),
            queue: WaitQueue::new(max_long_bytes - max_growing_bytes),
        })
    }

    /// An empty reservation, for the requests of one connection.
    pub fn reservation(self: &Arc<Self>, session: SessionId) -> RequestReservation {
        let ticket = self.queue.ticket(session);
        RequestReservation { memory: self.clone(), held: Held::NOTHING, ticket, rate: None }
    }

    pub fn used_bytes(&self) -> usize {
        let reserved = lock(&self.reserved);
        reserved.long_bytes() + reserved.short_bytes
    }

    /// Adds to what a growing request holds. Returns what the request holds then.
    fn extend(&self, held: Held, need: Need, ticket: &mut Ticket) -> Result<Held, InQueue> {
        if let Some(extended) = self.extend_within_small_parts(held, need) {
            ticket.leave_queue();
            return Ok(extended);
        }

        // A final reservation is capped, so that it fits even while growing requests hold their
        // whole share. A request that needs more than the cap still runs, since it would otherwise
        // wait for ever. It then uses more memory than it has reserved.
        let max_final_bytes = self.max_long_bytes - self.max_growing_bytes;
        let bytes = held.bytes.saturating_add(need.in_all).min(max_final_bytes);
        ticket.acquire_in_turn(bytes, || {
            let mut reserved = lock(&self.reserved);
            let fits = reserved.long_bytes() - held.bytes + bytes <= self.max_long_bytes;
            fits.then(|| reserved.replace(held, Held { kind: ReservationKind::Final, bytes }))
        })
    }

    /// The parts for growing and for short requests have no queue.
    fn extend_within_small_parts(&self, held: Held, need: Need) -> Option<Held> {
        let mut reserved = lock(&self.reserved);

        let free_for_long = self.max_long_bytes - reserved.long_bytes();
        let free_to_grow = free_for_long.min(self.max_growing_bytes - reserved.growing_bytes);
        let may_ask_again = need.now < need.in_all;
        if may_ask_again && need.now <= free_to_grow {
            return Some(reserved.replace(held, Held { bytes: held.bytes + need.now, ..held }));
        }

        let bytes = held.bytes.saturating_add(need.in_all);
        let is_short = bytes <= self.max_short_bytes - reserved.short_bytes;
        is_short.then(|| reserved.replace(held, Held { kind: ReservationKind::Short, bytes }))
    }

    fn free_for_long_bytes(&self) -> usize {
        self.max_long_bytes - lock(&self.reserved).long_bytes()
    }
}

impl RequestReservation {
    /// Reserves memory, or queues for it.
    pub fn take(&mut self, need: Need) -> Result<(), InQueue> {
        if self.held.kind == ReservationKind::Growing {
            let extended = self.memory.extend(self.held, need, &mut self.ticket);
            self.held = extended.inspect_err(|_| self.rate = None)?;
        }
        Ok(())
    }

    /// Gives up the memory, and the place in the queue.
    #[inline]
    pub fn release(&mut self) {
        self.ticket.leave_queue();
        self.rate = None;

        if !self.is_empty() {
            self.held = lock(&self.memory.reserved).replace(self.held, Held::NOTHING);
            self.ticket.note_release();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.held == Held::NOTHING
    }

    /// For how long the request has been in the queue, if it is.
    pub fn has_waited(&self) -> Option<Duration> {
        self.ticket.has_waited()
    }

    /// Whether the client sends too slowly to keep its memory, having sent this much on its
    /// connection. The first call for a request starts the measurement.
    pub fn must_give_way(&mut self, received_bytes: u64) -> bool {
        if self.is_empty() {
            return false;
        }

        let now = Instant::now();
        let rate = self.rate.get_or_insert_with(|| RateMeter::start(received_bytes, now));
        rate.is_slow(received_bytes, now)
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

    fn reservation_of(memory: &Arc<RequestMemory>) -> RequestReservation {
        memory.reservation(SessionId::from(fastrand::u64(..)))
    }

    #[test]
    fn a_request_holds_only_what_it_has_needed_so_far() {
        let memory = RequestMemory::new(BUDGET_BYTES);
        let mut reservation = reservation_of(&memory);
        let need = Need { now: 10, in_all: 2000 };

        assert_eq!(reservation.take(need), Ok(()));
        assert_eq!(memory.used_bytes(), 10);

        assert_eq!(reservation.take(need), Ok(()));
        assert_eq!(memory.used_bytes(), 20);
    }

    #[test]
    fn a_request_that_is_larger_than_the_budget_runs_alone() {
        let memory = RequestMemory::new(BUDGET_BYTES);
        let mut first = reservation_of(&memory);
        let mut second = reservation_of(&memory);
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
            let mut reservation = reservation_of(&memory);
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
                let reservation = reservation_of(&memory);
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
