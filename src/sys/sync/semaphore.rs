//! A counting semaphore. It bounds how many threads do something at a time or, with a permit for
//! each byte, how much memory they hold.

use super::mutex::lock;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Clones share the same permits.
#[derive(Clone)]
pub struct Semaphore {
    shared: Arc<Shared>,
}

struct Shared {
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
    shared: Arc<Shared>,
    count: usize,
}

impl Semaphore {
    pub fn new(total: usize) -> Self {
        let counts = Mutex::new(Counts { free_permits: total, waiting_threads: 0 });
        Self { shared: Arc::new(Shared { total, counts, permits_released: Condvar::new() }) }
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

    /// Takes `count` permits without waiting, but only if at least as many remain free.
    pub fn acquire_spare(&self, count: usize) -> Option<Permit> {
        if self.free() < 2 * count {
            return None;
        }
        self.try_acquire(count)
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
