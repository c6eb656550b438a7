//! The queue in which a client waits for a scarce resource: a connection slot, or memory.
//!
//! No thread blocks here. A client that cannot be served stays in the queue, and its session is
//! woken when the client's turn comes.
//!
//! A client may overtake waiting clients that need more than it does. But the overtaking clients
//! together must leave enough of the capacity for each client that they have overtaken. So a stream
//! of small requests cannot starve a large one.

use crate::node::{SessionId, Workers};
use crate::sys::sync::lock;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// The caller is in the queue now, and is to ask again when it is woken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InQueue;

#[derive(Default)]
pub struct WaitQueue {
    /// The amount that all clients can hold together.
    capacity: usize,
    line: Mutex<Line>,
    /// The number of waiters, so that requests take no lock while nobody waits.
    length: AtomicUsize,
    /// Set once the server has started.
    workers: OnceLock<Arc<Workers>>,
}

#[derive(Default)]
struct Line {
    waiters: VecDeque<Waiter>,
    /// The amount that is held by clients who have passed others.
    passed_amount: usize,
}

#[derive(Clone, Copy)]
struct Waiter {
    session: SessionId,
    amount: usize,
    since: Instant,
}

/// A connection's standing with one queue. Its owner leaves the queue before dropping it.
pub struct Ticket {
    queue: Arc<WaitQueue>,
    session: SessionId,
    /// Set while the connection is in the queue.
    waiter: Option<Waiter>,
    /// Its part of [`Line::passed_amount`].
    passed_amount: usize,
}

impl WaitQueue {
    pub fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self { capacity, ..Self::default() })
    }

    pub fn set_workers(&self, workers: &Arc<Workers>) {
        let _ = self.workers.set(workers.clone());
    }

    pub fn ticket(self: &Arc<Self>, session: SessionId) -> Ticket {
        Ticket { queue: self.clone(), session, waiter: None, passed_amount: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.length.load(SeqCst) == 0
    }

    /// For how long the first in the queue has waited.
    pub fn first_has_waited(&self) -> Option<Duration> {
        lock(&self.line).waiters.front().map(|first| first.since.elapsed())
    }

    /// Call this when more has become available. It wakes the waiters that have their turn.
    pub fn note_release(&self) {
        let Some(workers) = self.workers.get().filter(|_| !self.is_empty()) else { return };

        let sessions: Vec<_> = lock(&self.line).with_turn(self.capacity).collect();
        workers.wake(sessions);
    }

    /// Whether a [slow](super::RateMeter) client must give its memory to the queue. It need not if
    /// the `free_bytes` suffice, as when another client has just given way.
    ///
    /// If it must, the smallest request goes first, and among equal ones the newest. The older ones
    /// are likely to have come with the slow client, and to be just as slow.
    pub fn evicts(&self, free_bytes: usize) -> bool {
        let waiters = &mut lock(&self.line).waiters;
        let wanted_bytes =
            waiters.iter().map(|waiter| waiter.amount).fold(0, usize::saturating_add);
        if wanted_bytes <= free_bytes {
            return false;
        }

        let rank = |&index: &usize| (waiters[index].amount, Reverse((waiters[index].since, index)));
        let Some(favoured) = (0..waiters.len()).min_by_key(rank) else { return false };
        waiters.make_contiguous()[..=favoured].rotate_right(1);
        true
    }
}

impl Line {
    /// Those that may try to get what they need: the first, and all that may pass the ones ahead.
    fn with_turn(&self, capacity: usize) -> impl Iterator<Item = SessionId> {
        let room_to_pass = capacity.saturating_sub(self.passed_amount);
        let mut least_and_most_ahead: Option<(usize, usize)> = None;

        self.waiters.iter().filter_map(move |&Waiter { session, amount, .. }| {
            let has_turn = least_and_most_ahead.is_none_or(|(least, most)| {
                amount < least && amount.saturating_add(most) <= room_to_pass
            });

            let (least, most) = least_and_most_ahead.unwrap_or((amount, amount));
            least_and_most_ahead = Some((least.min(amount), most.max(amount)));
            has_turn.then_some(session)
        })
    }
}

impl Ticket {
    /// Calls `acquire` if it is the connection's turn. Until that succeeds, it is in the queue.
    pub fn acquire_in_turn<T>(
        &mut self,
        amount: usize,
        mut acquire: impl FnMut() -> Option<T>,
    ) -> Result<T, InQueue> {
        if let Some(acquired) = self.queue.is_empty().then(&mut acquire).flatten() {
            return Ok(acquired);
        }

        // The connection joins before it tries, so that a release from now on wakes it.
        let Self { queue, session, .. } = self;
        let mut line = lock(&queue.line);
        let waiter = *self.waiter.get_or_insert_with(|| {
            let waiter = Waiter { session: *session, amount, since: Instant::now() };
            line.waiters.push_back(waiter);
            queue.length.fetch_add(1, SeqCst);
            waiter
        });

        let has_turn = line.with_turn(queue.capacity).any(|other| other == *session);
        let acquired = has_turn.then(acquire).flatten().ok_or(InQueue)?;

        if line.waiters[0].session != *session {
            self.passed_amount += waiter.amount;
            line.passed_amount += waiter.amount;
        }
        drop(line);
        self.leave_queue();
        Ok(acquired)
    }

    pub fn leave_queue(&mut self) {
        if self.waiter.take().is_some() {
            self.remove_from_line();
        }
    }

    #[cold]
    fn remove_from_line(&self) {
        lock(&self.queue.line).waiters.retain(|waiter| waiter.session != self.session);
        self.queue.length.fetch_sub(1, SeqCst);
        self.queue.note_release();
    }

    /// Call this after giving back what was acquired.
    pub fn note_release(&mut self) {
        if self.passed_amount > 0 {
            lock(&self.queue.line).passed_amount -= std::mem::take(&mut self.passed_amount);
        }
        self.queue.note_release();
    }

    /// The amount for which the connection is in the queue, if it is.
    pub fn awaited_amount(&self) -> Option<usize> {
        self.waiter.map(|waiter| waiter.amount)
    }

    /// For how long the connection has been in the queue, if it is.
    pub fn has_waited(&self) -> Option<Duration> {
        self.waiter.map(|waiter| waiter.since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(queue: &Arc<WaitQueue>, token: u32) -> Ticket {
        queue.ticket(SessionId { worker: 0, token })
    }

    /// Tickets with the tokens from 0, which all wait.
    fn waiting<const N: usize>(queue: &Arc<WaitQueue>, amounts: [usize; N]) -> [Ticket; N] {
        std::array::from_fn(|index| {
            let mut ticket = ticket(queue, index as u32);
            assert_eq!(ticket.acquire_in_turn(amounts[index], || None::<()>), Err(InQueue));
            ticket
        })
    }

    fn with_turn(queue: &WaitQueue) -> Vec<u32> {
        lock(&queue.line).with_turn(queue.capacity).map(|session| session.token).collect()
    }

    #[test]
    fn a_request_passes_only_those_that_need_more() {
        let queue = WaitQueue::new(100);
        let [mut first, _, _, _] = waiting(&queue, [10, 10, 9, 9]);
        assert_eq!(with_turn(&queue), [0, 2]);

        first.leave_queue();
        assert_eq!(with_turn(&queue), [1, 2]);
    }

    #[test]
    fn those_that_pass_leave_enough_for_the_one_that_waits() {
        let queue = WaitQueue::new(100);
        let _large = waiting(&queue, [70]);
        let [mut first, mut second] = [1, 2].map(|token| ticket(&queue, token));

        assert_eq!(first.acquire_in_turn(20, || Some(())), Ok(()));
        assert_eq!(second.acquire_in_turn(20, || Some(())), Err(InQueue));

        first.note_release();
        assert_eq!(second.acquire_in_turn(20, || Some(())), Ok(()));
    }

    #[test]
    fn a_slow_client_gives_way_to_the_newest_of_the_smallest_requests() {
        let queue = WaitQueue::new(100);
        assert!(!queue.evicts(0), "nobody waits");

        let _tickets = waiting(&queue, [20, 10, 10, 20]);
        assert!(!queue.evicts(60), "there is enough for all");

        assert!(queue.evicts(59));
        assert_eq!(with_turn(&queue), [2]);
    }
}
