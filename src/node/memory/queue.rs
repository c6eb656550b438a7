//! The queue in which a client waits for what is scarce: a place among the connections, or memory.
//!
//! Nobody blocks here. A client that cannot be served keeps a [`Ticket`], and its worker asks again
//! when it is woken. A client may pass those that need more than it does, and no others.

use crate::node::Workers;
use crate::sys::sync::lock;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// A client that reads or sends more slowly loses its memory while other requests wait for that.
const MIN_BYTES_PER_SECOND: u64 = 256 * 1024;

/// No transfer counts as slow before this time: a client in a burst has much else to do.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Whether a client that has moved `bytes` in this time may lose its memory to others.
pub fn is_slow(bytes: u64, elapsed: Duration) -> bool {
    let expected_bytes = MIN_BYTES_PER_SECOND * elapsed.as_millis() as u64 / 1000;
    elapsed >= GRACE_PERIOD && bytes < expected_bytes
}

/// The caller has a ticket now, and is to ask again when it is its turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InQueue;

#[derive(Default)]
pub struct WaitQueue {
    waiters: Mutex<VecDeque<Waiter>>,
    /// The length of `waiters`, so that requests take no lock while nobody waits.
    length: AtomicUsize,
    next_id: AtomicU64,
    /// Set once the server has started.
    workers: OnceLock<Arc<Workers>>,
}

#[derive(Clone, Copy)]
struct Waiter {
    id: u64,
    amount: usize,
    since: Instant,
}

/// A place in a queue, given up on drop.
pub struct Ticket {
    queue: Arc<WaitQueue>,
    waiter: Waiter,
}

impl WaitQueue {
    pub fn set_workers(&self, workers: &Arc<Workers>) {
        let _ = self.workers.set(workers.clone());
    }

    pub fn is_empty(&self) -> bool {
        self.length.load(SeqCst) == 0
    }

    /// For how long the first in the queue has waited.
    pub fn first_has_waited(&self) -> Option<Duration> {
        lock(&self.waiters).front().map(|first| first.since.elapsed())
    }

    /// Calls `acquire` if it is the caller's turn. The caller has a `ticket` until that succeeds.
    pub fn acquire_in_turn<T>(
        self: &Arc<Self>,
        ticket: &mut Option<Ticket>,
        amount: usize,
        acquire: impl FnOnce() -> Option<T>,
    ) -> Result<T, InQueue> {
        let has_turn = match ticket {
            Some(ticket) => ticket.has_turn(),
            None => self.is_empty() || self.first_within(amount).is_none(),
        };
        if let Some(acquired) = has_turn.then(acquire).flatten() {
            *ticket = None;
            return Ok(acquired);
        }

        ticket.get_or_insert_with(|| self.join(amount));
        Err(InQueue)
    }

    /// Call this after giving back what the queue waits for.
    pub fn note_release(&self) {
        if self.is_empty() {
            return;
        }
        if let Some(workers) = self.workers.get() {
            workers.wake_all();
        }
    }

    /// Whether a [slow](is_slow) client must give its memory to the queue. It need not if the
    /// `free_bytes` suffice, as when another client has just given way.
    ///
    /// If it must, the smallest request goes first, and among equal ones the newest. The older ones
    /// are likely to have come with the slow client, and to be just as slow.
    pub fn evicts(&self, free_bytes: usize) -> bool {
        let mut waiters = lock(&self.waiters);
        let wanted_bytes =
            waiters.iter().map(|waiter| waiter.amount).fold(0, usize::saturating_add);
        if wanted_bytes <= free_bytes {
            return false;
        }

        let rank = |&index: &usize| (waiters[index].amount, Reverse(waiters[index].id));
        let Some(favoured) = (0..waiters.len()).min_by_key(rank) else { return false };
        waiters.make_contiguous()[..=favoured].rotate_right(1);
        true
    }

    /// The id of the first waiter that needs no more than this.
    fn first_within(&self, amount: usize) -> Option<u64> {
        lock(&self.waiters).iter().find(|waiter| waiter.amount <= amount).map(|waiter| waiter.id)
    }

    fn join(self: &Arc<Self>, amount: usize) -> Ticket {
        let waiter =
            Waiter { id: self.next_id.fetch_add(1, SeqCst), amount, since: Instant::now() };
        lock(&self.waiters).push_back(waiter);
        self.length.fetch_add(1, SeqCst);

        // A release since the failed attempt may have found the queue empty.
        self.note_release();
        Ticket { queue: self.clone(), waiter }
    }
}

impl Ticket {
    pub fn has_turn(&self) -> bool {
        self.queue.first_within(self.waiter.amount) == Some(self.waiter.id)
    }

    pub fn has_waited(&self) -> Duration {
        self.waiter.since.elapsed()
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        lock(&self.queue.waiters).retain(|waiter| waiter.id != self.waiter.id);
        self.queue.length.fetch_sub(1, SeqCst);
        self.queue.note_release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_passes_only_those_that_need_more() {
        let queue = Arc::<WaitQueue>::default();
        let [first, second] = [10, 10].map(|amount| queue.join(amount));
        assert!(first.has_turn() && !second.has_turn());

        assert_eq!(queue.acquire_in_turn(&mut None, 9, || Some(())), Ok(()));
        assert_eq!(queue.acquire_in_turn(&mut None, 10, || Some(())), Err(InQueue));

        drop(first);
        assert!(second.has_turn());
    }

    #[test]
    fn a_slow_client_gives_way_to_the_newest_of_the_smallest_requests() {
        let queue = Arc::<WaitQueue>::default();
        assert!(!queue.evicts(0), "nobody waits");

        let tickets = [20, 10, 10, 20].map(|amount| queue.join(amount));
        assert!(!queue.evicts(60), "there is enough for all");

        assert!(queue.evicts(59));
        assert_eq!(tickets.each_ref().map(Ticket::has_turn), [false, false, true, false]);
    }

    #[test]
    fn a_client_is_slow_only_after_the_grace_period_and_below_the_rate() {
        assert!(is_slow(0, GRACE_PERIOD));
        assert!(!is_slow(0, GRACE_PERIOD / 2));
        assert!(!is_slow(1 << 20, GRACE_PERIOD));
    }
}
