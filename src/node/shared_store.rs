//! The store behind its lock. Unlocking it wakes the threads that wait for changes.
//!
//! The lock is built to avoid a lock convoy. A plain mutex wakes one waiter, and that waiter wakes
//! the next only after it has been scheduled. If the holder is preempted on a busy CPU, the HTTP
//! and gossip threads queue up, and the queue takes long to clear. So here only one thread, the
//! *front waiter*, waits on the mutex itself. The other threads, the *sleepers*, wait on a
//! condition variable. The front waiter wakes them all at once when it has had its turn.

use super::workers::Workers;
use crate::core::store::{Store, Timestamp, Urgency, WatcherId};
use crate::sys::sync::lock;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;

pub struct SharedStore {
    store: Mutex<Store>,
    waiters: Mutex<Waiters>,
    /// Signals to the sleepers that the front waiter has had its turn.
    front_waiter_done: Condvar,
    pub workers: Arc<Workers>,
    /// The thread that saves changes to `SNAPSHOT_FILE`.
    snapshot_thread: OnceLock<Thread>,
    /// The thread that purges expired values, and the earliest expiry that it knows of.
    purging_thread: OnceLock<Thread>,
    planned_expiry: AtomicU64,
}

#[derive(Default)]
struct Waiters {
    has_front_waiter: bool,
    has_sleepers: bool,
}

impl SharedStore {
    pub fn new(store: Store) -> Self {
        Self {
            store: Mutex::new(store),
            waiters: Mutex::default(),
            front_waiter_done: Condvar::new(),
            workers: Arc::default(),
            snapshot_thread: OnceLock::new(),
            purging_thread: OnceLock::new(),
            planned_expiry: AtomicU64::new(Timestamp::INFINITY.unix_ms()),
        }
    }

    /// Locks the store. Hold it for one call, and never while waiting for anything.
    pub fn lock(&self) -> LockedStore<'_> {
        // If the mutex is poisoned, the error holds the lock. Locking again in a `match` arm would
        // therefore deadlock, while this `if` drops the error.
        if let Ok(store) = self.store.try_lock() {
            return LockedStore::new(self, store);
        }

        self.lock_fairly()
    }

    /// Locks the store, but lets a thread that is already waiting go first.
    ///
    /// Use this for many steps in a row. With [`Self::lock`], each step would take the store again
    /// before the waiting thread has woken up.
    pub fn lock_fairly(&self) -> LockedStore<'_> {
        let mut waiters = lock(&self.waiters);
        while waiters.has_front_waiter {
            waiters.has_sleepers = true;
            waiters = self.front_waiter_done.wait(waiters).unwrap_or_else(PoisonError::into_inner);
            if let Ok(store) = self.store.try_lock() {
                return LockedStore::new(self, store);
            }
        }
        waiters.has_front_waiter = true;
        drop(waiters);

        let mut store = LockedStore::new(self, lock(&self.store));

        // The place at the front is free again, and this thread owes the sleepers their wake-up.
        let waiters = std::mem::take(&mut *lock(&self.waiters));
        store.owes_sleepers = waiters.has_sleepers;
        store
    }

    /// Makes the calling thread the snapshot thread: from now on, it is unparked whenever saving
    /// becomes more urgent.
    pub fn register_snapshot_thread(&self) {
        let _ = self.snapshot_thread.set(std::thread::current());
    }

    pub fn wake_snapshot_thread(&self) {
        if let Some(thread) = self.snapshot_thread.get() {
            thread.unpark();
        }
    }
}

/// The locked store.
///
/// Whoever changes the store has to wake the clients that wait for a change. So that no path can
/// forget it, dropping the guard does the same as [`LockedStore::unlock_and_wake`].
pub struct LockedStore<'a> {
    shared: &'a SharedStore,
    /// `None` once the store is unlocked.
    store: Option<MutexGuard<'a, Store>>,
    urgency_before: Urgency,
    /// Whether this thread was the front waiter, and others are asleep behind it.
    owes_sleepers: bool,
}

impl<'a> LockedStore<'a> {
    fn new(shared: &'a SharedStore, store: MutexGuard<'a, Store>) -> Self {
        Self { shared, urgency_before: store.urgency(), store: Some(store), owes_sleepers: false }
    }

    /// Notes that the calling thread will purge the store when the next value expires. Until the
    /// next call, the thread is unparked if a watcher may be waiting for an earlier expiry.
    pub fn plan_purge(&self) {
        self.shared.purging_thread.get_or_init(std::thread::current);

        let expiry = self.first_watched_expiry().unwrap_or(Timestamp::INFINITY);
        self.shared.planned_expiry.store(expiry.unix_ms(), Relaxed);
    }

    /// Unlocks the store, and wakes the watchers that its changes concern.
    pub fn unlock_and_wake(self) {
        drop(self);
    }

    /// Unlocks the store. Returns the watchers that the caller has to wake.
    #[must_use]
    pub fn unlock_without_waking(mut self) -> Vec<WatcherId> {
        self.unlock()
    }

    fn unlock(&mut self) -> Vec<WatcherId> {
        let shared = self.shared;
        let Some(mut store) = self.store.take() else { return Vec::new() };
        let watchers = store.changes.take_woken();
        let is_saving_more_urgent = store.urgency() > self.urgency_before;
        let is_expiry_unplanned = store.first_watched_expiry().is_some_and(|expiry| {
            expiry.unix_ms() < shared.planned_expiry.fetch_min(expiry.unix_ms(), Relaxed)
        });

        // Threads are woken only after this, so that they find the store unlocked.
        drop(store);
        if self.owes_sleepers {
            shared.front_waiter_done.notify_all();
        }
        if is_saving_more_urgent {
            shared.wake_snapshot_thread();
        }
        if let Some(thread) = shared.purging_thread.get().filter(|_| is_expiry_unplanned) {
            thread.unpark();
        }
        watchers
    }
}

impl Drop for LockedStore<'_> {
    fn drop(&mut self) {
        let watchers = self.unlock();
        if !watchers.is_empty() {
            self.shared.workers.wake(watchers);
        }
    }
}

impl Deref for LockedStore<'_> {
    type Target = Store;

    fn deref(&self) -> &Store {
        self.store.as_ref().expect("unlocking consumes the guard")
    }
}

impl DerefMut for LockedStore<'_> {
    fn deref_mut(&mut self) -> &mut Store {
        self.store.as_mut().expect("unlocking consumes the guard")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::{Limits, WallTime};
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
    use std::time::Duration;

    fn shared() -> SharedStore {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
        SharedStore::new(Store::new(1, 1, limits))
    }

    #[test]
    fn no_waiter_is_left_asleep() {
        let shared = &shared();
        let has_slept = &AtomicBool::new(false);
        let write_three_times = |lock: fn(&SharedStore) -> LockedStore<'_>| {
            for held_micros in [0, 1, 0] {
                let mut store = lock(shared);
                has_slept.fetch_or(store.owes_sleepers, SeqCst);
                let _ = store.put("key", Vec::new(), None, WallTime::from_unix_ms(1));
                std::thread::sleep(Duration::from_micros(held_micros));
            }
        };

        // Many short rounds, since only the last unlock of a round can leave a thread behind.
        for _ in 0..300 {
            std::thread::scope(|scope| {
                for lock in [SharedStore::lock, SharedStore::lock_fairly].repeat(4) {
                    scope.spawn(move || write_three_times(lock));
                }
            });
        }

        assert_eq!(shared.lock().revision(), 300 * 8 * 3);
        assert!(has_slept.load(SeqCst));
    }

    #[test]
    fn a_panic_does_not_leave_the_store_locked() {
        let shared = shared();
        let ttl_source = || {
            let _store = shared.lock();
            panic!("on purpose");
        };
        assert!(std::thread::scope(|scope| scope.spawn(ttl_source).join()).is_err());

        assert!(shared.store.is_poisoned());
        assert_eq!(shared.lock().live(), 0);
    }

    #[test]
    fn whoever_waits_goes_before_the_next_of_many_steps() {
        let shared = shared();
        for _ in 0..1_000 {
            let waiter_had_its_turn = AtomicBool::new(false);
            std::thread::scope(|scope| {
                let step = shared.lock_fairly();
                scope.spawn(|| {
                    let _store = shared.lock();
                    waiter_had_its_turn.store(true, SeqCst);
                });
                while !lock(&shared.waiters).has_front_waiter {
                    std::thread::sleep(Duration::from_micros(10));
                }

                drop(step);
                let _next_step = shared.lock_fairly();
                assert!(waiter_had_its_turn.load(SeqCst));
            });
        }
    }
}
