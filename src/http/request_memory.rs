//! The memory for long heads and bodies, reserved as they grow.
//!
//! Requests that have some memory and wait for more could block each other for ever. So those that may
//! still grow share only a small part of the budget. Once that is used up, a request reserves all that
//! it can ever need in one step, and the rest of the budget is enough for any one request.
//!
//! Another small part is left to short bodies of known length, so that long ones never delay them.

use crate::sys::poller::Poller;
use crate::sys::sync::lock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

/// What growing requests hold together at most.
const MAX_GROWING_BYTES: usize = 64 * 1024;

/// What is left to short requests, and the most that one of them needs.
const SHORT_BYTES: usize = 48 * 1024;

pub struct RequestMemory {
    max_bytes: usize,
    max_growing_bytes: usize,
    short_bytes: usize,
    /// All that is reserved. Changed under the lock; shared with the metrics.
    bytes: Arc<AtomicUsize>,
    state: Mutex<Demand>,
    /// Woken when memory that a request waits for is released.
    poller: Arc<Poller>,
}

#[derive(Default)]
struct Demand {
    growing_bytes: usize,
    /// Whether a reservation has failed since memory was last released.
    is_awaited: bool,
}

/// What a request needs beyond what it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Need {
    /// To go on.
    pub now: usize,
    /// To finish, at most. If this is more, the request may grow again.
    pub in_all: usize,
}

/// The memory of a connection's current request, released on drop.
pub struct Reservation {
    /// `None` for a connection whose requests are short.
    memory: Option<Arc<RequestMemory>>,
    held: Held,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Held {
    /// Part of the share for growing requests.
    Growing { bytes: usize, unused: usize },
    /// Enough to finish.
    Final { bytes: usize },
}

const NOTHING: Held = Held::Growing { bytes: 0, unused: 0 };

impl RequestMemory {
    pub fn new(max_bytes: usize, bytes: Arc<AtomicUsize>, poller: Arc<Poller>) -> Arc<Self> {
        // Small enough that a request that is larger than the budget takes more than half of the rest.
        let max_growing_bytes = MAX_GROWING_BYTES.min(max_bytes / 6);
        let short_bytes = SHORT_BYTES.min(max_bytes / 6);
        Arc::new(Self {
            max_bytes,
            max_growing_bytes,
            short_bytes,
            bytes,
            state: Mutex::default(),
            poller,
        })
    }

    /// Adds to the `bytes` of a growing request.
    fn extend(&self, bytes: usize, need: Need) -> Option<Held> {
        let mut demand = lock(&self.state);
        let is_short = need.in_all <= self.short_bytes;
        let max_bytes = if is_short { self.max_bytes } else { self.max_bytes - self.short_bytes };
        let free = max_bytes.saturating_sub(self.bytes.load(Relaxed));
        let free_to_grow = free.min(self.max_growing_bytes - demand.growing_bytes);

        if need.now < need.in_all && need.now <= free_to_grow {
            demand.growing_bytes += need.now;
            self.bytes.fetch_add(need.now, Relaxed);
            return Some(Held::Growing { bytes: bytes + need.now, unused: need.now });
        }

        let rest = need.in_all.min(max_bytes - self.max_growing_bytes - bytes);
        if rest > free {
            demand.is_awaited = true;
            return None;
        }
        demand.growing_bytes -= bytes;
        self.bytes.fetch_add(rest, Relaxed);
        Some(Held::Final { bytes: bytes + rest })
    }

    fn release(&self, held: Held) {
        let mut demand = lock(&self.state);
        let bytes = match held {
            Held::Final { bytes } => bytes,
            Held::Growing { bytes, .. } => {
                demand.growing_bytes -= bytes;
                bytes
            }
        };
        self.bytes.fetch_sub(bytes, Relaxed);

        let is_awaited = std::mem::take(&mut demand.is_awaited);
        drop(demand);
        if is_awaited {
            self.poller.wake();
        }
    }
}

impl Reservation {
    pub fn new(memory: Option<Arc<RequestMemory>>) -> Self {
        Self { memory, held: NOTHING }
    }

    pub fn is_empty(&self) -> bool {
        self.held == NOTHING
    }

    /// Reserves memory for use now. Returns the need if it has to wait.
    pub fn take(&mut self, need: Need) -> Result<(), Need> {
        if !self.prepare(need) {
            return Err(need);
        }
        if let Held::Growing { unused, .. } = &mut self.held {
            *unused = 0;
        }
        Ok(())
    }

    /// Reserves memory so that the next [`Reservation::take`] of it succeeds, if that is possible.
    pub fn prepare(&mut self, need: Need) -> bool {
        let (Some(memory), Held::Growing { bytes, unused }) = (&self.memory, self.held) else {
            return true;
        };
        if unused >= need.now {
            return true;
        }
        memory.extend(bytes, need).map(|held| self.held = held).is_some()
    }

    pub fn release(&mut self) {
        if let Some(memory) = self.memory.as_ref().filter(|_| !self.is_empty()) {
            memory.release(self.held);
            self.held = NOTHING;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn memory(max_bytes: usize) -> Arc<RequestMemory> {
        RequestMemory::new(max_bytes, Arc::default(), Arc::new(Poller::new().unwrap()))
    }

    #[test]
    fn a_request_holds_only_what_it_has_needed_so_far() {
        let memory = memory(3000);
        let mut reservation = Reservation::new(Some(memory.clone()));
        let need = Need { now: 10, in_all: 2000 };

        assert!(reservation.prepare(need));
        assert_eq!(reservation.take(need), Ok(()));
        assert_eq!(memory.bytes.load(Relaxed), 10, "what was prepared is not taken twice");

        assert_eq!(reservation.take(need), Ok(()));
        assert_eq!(memory.bytes.load(Relaxed), 20);
    }

    #[test]
    fn a_request_that_is_larger_than_the_budget_runs_alone() {
        let memory = memory(3000);
        let [mut first, mut second] = [(); 2].map(|()| Reservation::new(Some(memory.clone())));
        let need = Need { now: 9000, in_all: 9000 };

        assert_eq!(first.take(need), Ok(()));
        assert_eq!(second.take(need), Err(need));
        drop(first);
        assert_eq!(second.take(need), Ok(()));
    }

    #[test]
    fn a_short_request_passes_when_long_and_growing_ones_have_all_that_they_can_get() {
        let memory = memory(3000);
        let take = |now, in_all| {
            let mut reservation = Reservation::new(Some(memory.clone()));
            reservation.take(Need { now, in_all }).map(|()| reservation).ok()
        };

        let long: Vec<_> = std::iter::from_fn(|| take(1000, 1000)).collect();
        let growing: Vec<_> = std::iter::from_fn(|| take(100, 2000)).collect();
        assert_eq!((long.len(), growing.len()), (2, 5));
        assert!(take(500, 500).is_some());
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(500))]

        /// Each request is its greatest size, its real one in percent of that, and its step.
        #[test]
        fn requests_that_grow_in_any_order_all_finish_within_the_budget(
            requests in prop::collection::vec((1..=2000_usize, 1..=100_usize, 1..700_usize), 1..30),
            seed: u64,
        ) {
            let memory = memory(3000);
            let mut random = fastrand::Rng::with_seed(seed);
            let begin = |request| (request, 0, Reservation::new(Some(memory.clone())));
            let mut running: Vec<_> = requests.into_iter().map(begin).collect();

            while !running.is_empty() {
                random.shuffle(&mut running);
                let has_grown = running.iter_mut().any(|((max, _, step), size, reservation)| {
                    let need = Need { now: (*max - *size).min(*step), in_all: *max - *size };
                    reservation.take(need).map(|()| *size += need.now).is_ok()
                });
                prop_assert!(has_grown, "all wait for each other");

                let used: usize = running.iter().map(|(_, size, _)| size).sum();
                prop_assert!((used..=3000).contains(&memory.bytes.load(Relaxed)));
                running.retain(|((max, percent, _), size, _)| size * 100 < max * percent);
            }
            prop_assert_eq!(memory.bytes.load(Relaxed), 0);
            prop_assert_eq!(lock(&memory.state).growing_bytes, 0);
        }
    }
}
