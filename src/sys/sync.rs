//! Synchronisation primitives: locking that ignores poisoning, a queue, a semaphore and a counter.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::Duration;

/// Locks a mutex even if a thread has panicked while holding it. The panic has been logged, and it
/// is better to keep serving.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A queue of events that any thread may add to or empty, and for which one thread waits.
///
/// `std::sync::mpsc` would spin and yield under contention.
pub struct EventQueue<T> {
    queue: Mutex<PendingEvents<T>>,
    /// Unknown until it first waits.
    waiter: OnceLock<Thread>,
}

struct PendingEvents<T> {
    events: Vec<T>,
    /// Stays set if another thread takes the event that has woken the waiter.
    is_woken: bool,
}

impl<T> EventQueue<T> {
    pub const fn new() -> Self {
        let queue = PendingEvents { events: Vec::new(), is_woken: false };
        Self { queue: Mutex::new(queue), waiter: OnceLock::new() }
    }

    /// Adds an event, and wakes the waiter.
    pub fn push(&self, event: T) {
        let mut queue = lock(&self.queue);
        queue.events.push(event);
        queue.is_woken = true;
        drop(queue);

        // Unlike a condition variable, unparking needs no system call while the waiter is awake.
        if let Some(waiter) = self.waiter.get() {
            waiter.unpark();
        }
    }

    /// Adds an event that can wait until the queue is emptied for another reason.
    pub fn push_without_waking(&self, event: T) {
        lock(&self.queue).events.push(event);
    }

    pub fn take(&self) -> Vec<T> {
        std::mem::take(&mut lock(&self.queue).events)
    }

    /// Waits up to `timeout` for an event. May return early.
    pub fn wait(&self, timeout: Duration) {
        self.waiter.get_or_init(std::thread::current);

        let queue = lock(&self.queue);
        let is_quiet = queue.events.is_empty() && !queue.is_woken;
        drop(queue);
        if is_quiet {
            std::thread::park_timeout(timeout);
        }
        lock(&self.queue).is_woken = false;
    }
}

/// A counting semaphore. It bounds how many threads do something at a time or, with a permit for
/// each byte, how much memory they hold.
///
/// Clones share the same permits.
#[derive(Clone)]
pub struct Semaphore {
    shared: Arc<Permits>,
}

struct Permits {
    total: usize,
    counts: Mutex<Counts>,
    permits_released: Condvar,
}

struct Counts {
    free_permits: usize,
    waiting_threads: usize,
}

/// One or more permits, released on drop.
pub struct Permit {
    shared: Arc<Permits>,
    count: usize,
}

impl Semaphore {
    pub fn new(total: usize) -> Self {
        let counts = Mutex::new(Counts { free_permits: total, waiting_threads: 0 });
        Self { shared: Arc::new(Permits { total, counts, permits_released: Condvar::new() }) }
    }

    /// Takes `count` permits, waiting up to `timeout` for them. A count above the total takes all.
    pub fn acquire_many(&self, count: usize, timeout: Duration) -> Option<Permit> {
        let count = count.min(self.shared.total);
        let mut counts = lock(&self.shared.counts);

        if counts.free_permits < count && !timeout.is_zero() {
            counts.waiting_threads += 1;
            let has_too_few = |counts: &mut Counts| counts.free_permits < count;
            let waited =
                self.shared.permits_released.wait_timeout_while(counts, timeout, has_too_few);
            (counts, _) = waited.unwrap_or_else(PoisonError::into_inner);
            counts.waiting_threads -= 1;
        }

        counts.free_permits = counts.free_permits.checked_sub(count)?;
        Some(Permit { shared: self.shared.clone(), count })
    }

    pub fn try_acquire(&self, count: usize) -> Option<Permit> {
        self.acquire_many(count, Duration::ZERO)
    }

    /// Takes `count` permits without waiting, unless more than `limit` would be taken then.
    pub fn try_acquire_within(&self, count: usize, limit: usize) -> Option<Permit> {
        let mut counts = lock(&self.shared.counts);
        let taken = self.shared.total - counts.free_permits;
        if taken + count > limit.min(self.shared.total) {
            return None;
        }

        counts.free_permits -= count;
        Some(Permit { shared: self.shared.clone(), count })
    }

    pub fn taken(&self) -> usize {
        self.shared.total - self.free()
    }

    pub fn free(&self) -> usize {
        lock(&self.shared.counts).free_permits
    }
}

impl Permit {
    pub fn count(&self) -> usize {
        self.count
    }

    /// One permit for both. They must be of the same semaphore.
    pub fn joined_with(mut self, other: Option<Self>) -> Self {
        if let Some(mut other) = other {
            self.count += std::mem::take(&mut other.count);
        }
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = lock(&self.shared.counts);
        counts.free_permits += self.count;

        // Notifying costs a system call even if nobody is waiting.
        if counts.waiting_threads > 0 {
            self.shared.permits_released.notify_all();
        }
    }
}

/// Keeps something counted, until it is dropped.
pub struct Counted {
    count: Arc<AtomicUsize>,
}

impl Counted {
    pub fn add_to(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Relaxed);
        Self::already_in(count)
    }

    /// For what the caller has just added to the count.
    pub fn already_in(count: &Arc<AtomicUsize>) -> Self {
        Self { count: count.clone() }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn a_released_permit_goes_to_a_waiting_thread() {
        let semaphore = Semaphore::new(2);
        let first = semaphore.acquire_many(1, LONG);
        let second = semaphore.acquire_many(1, Duration::ZERO);
        assert!(second.is_some());
        assert!(semaphore.acquire_many(1, Duration::ZERO).is_none());

        let waiting = std::thread::spawn({
            let semaphore = semaphore.clone();
            move || semaphore.acquire_many(1, LONG).is_some()
        });
        drop(first);
        assert!(waiting.join().unwrap());
        assert!(semaphore.acquire_many(1, Duration::ZERO).is_some());
    }

    #[test]
    fn permits_are_taken_all_or_nothing_and_capped_at_the_total() {
        let semaphore = Semaphore::new(10);
        let most = semaphore.acquire_many(8, Duration::ZERO);
        assert!(most.is_some());
        assert_eq!(semaphore.free(), 2);

        assert!(semaphore.acquire_many(3, Duration::from_millis(1)).is_none());
        assert_eq!(semaphore.free(), 2);

        drop(most);
        let all = semaphore.acquire_many(11, Duration::ZERO);
        assert!(all.is_some());
        assert_eq!(semaphore.free(), 0);

        drop(all);
        assert_eq!(semaphore.free(), 10);
    }
}
