//! Locking that ignores poisoning, a queue of events and a counting semaphore.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::Duration;

/// Locks a mutex even if it is poisoned: the panic has been logged, and it is better to keep serving.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Carries events from any thread to one consumer. `std::sync::mpsc` would add 20 kB to the binary,
/// and it spins and yields under contention.
pub struct EventQueue<T> {
    events: Mutex<Vec<T>>,
    consumer: OnceLock<Thread>,
}

impl<T> EventQueue<T> {
    pub const fn new() -> Self {
        Self { events: Mutex::new(Vec::new()), consumer: OnceLock::new() }
    }

    pub fn push(&self, event: T) {
        self.push_quietly(event);
        // Unlike a condition variable, this needs no system call while the consumer is awake.
        self.consumer.get().into_iter().for_each(Thread::unpark);
    }

    /// Adds an event without waking the consumer.
    pub fn push_quietly(&self, event: T) {
        lock(&self.events).push(event);
    }

    /// Moves all events to `batch`, waiting up to `within` for the first. May return early with none.
    pub fn take(&self, batch: &mut Vec<T>, within: Duration) {
        self.consumer.get_or_init(std::thread::current);
        if lock(&self.events).is_empty() {
            std::thread::park_timeout(within);
        }
        batch.append(&mut lock(&self.events));
    }
}

/// Bounds how many threads do something at a time, or how many bytes they hold.
#[derive(Clone)]
pub struct Semaphore(Arc<Permits>);

struct Permits {
    total: usize,
    state: Mutex<PermitCounts>,
    returned: Condvar,
}

struct PermitCounts {
    free: usize,
    /// Threads that wait for permits.
    waiting: usize,
}

/// One or more permits, released on drop.
pub struct Permit {
    permits: Arc<Permits>,
    count: usize,
}

impl Semaphore {
    pub fn new(total: usize) -> Self {
        let state = Mutex::new(PermitCounts { free: total, waiting: 0 });
        Self(Arc::new(Permits { total, state, returned: Condvar::new() }))
    }

    /// Takes `count` permits, capped at the total, waiting up to `within` for them.
    pub fn acquire_many(&self, count: usize, within: Duration) -> Option<Permit> {
        let count = count.min(self.0.total);
        let mut state = lock(&self.0.state);
        if state.free < count && !within.is_zero() {
            state.waiting += 1;
            let too_few = |state: &mut PermitCounts| state.free < count;
            let waited = self.0.returned.wait_timeout_while(state, within, too_few);
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            state.waiting -= 1;
        }
        state.free = state.free.checked_sub(count)?;
        Some(Permit { permits: self.0.clone(), count })
    }

    /// Takes `count` permits if at least as many remain free.
    pub fn acquire_spare(&self, count: usize) -> Option<Permit> {
        (self.free() >= 2 * count).then(|| self.acquire_many(count, Duration::ZERO)).flatten()
    }

    pub fn taken(&self) -> usize {
        self.0.total - self.free()
    }

    pub fn free(&self) -> usize {
        lock(&self.0.state).free
    }

    /// Whether a thread waits for permits.
    pub fn is_awaited(&self) -> bool {
        lock(&self.0.state).waiting > 0
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = lock(&self.permits.state);
        state.free += self.count;
        // Notifying costs a system call even if nobody is waiting.
        if state.waiting > 0 {
            self.permits.returned.notify_all();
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
        assert!(second.is_some() && semaphore.acquire_many(1, Duration::ZERO).is_none());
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
        assert!(most.is_some() && semaphore.free() == 2);
        assert!(semaphore.acquire_many(3, Duration::from_millis(1)).is_none());
        assert!(semaphore.free() == 2 && !semaphore.is_awaited());
        drop(most);
        let all = semaphore.acquire_many(11, Duration::ZERO);
        assert!(all.is_some() && semaphore.free() == 0);
        drop(all);
        assert_eq!(semaphore.free(), semaphore.0.total);
    }
}
