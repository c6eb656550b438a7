//! The store behind its lock.

use crate::core::store::map::Store;
use crate::sys::sync::lock;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, OnceLock, TryLockError};
use std::thread::Thread;

/// A mutex around the store that can be taken fairly, and that reports changes to the watch thread.
pub struct SharedStore {
    store: Mutex<Store>,
    /// Held by the one thread that waits for the store; others that wait queue behind it.
    next: Mutex<()>,
    /// Wakes the watchers of whatever has changed.
    watch_thread: OnceLock<Thread>,
}

impl SharedStore {
    pub fn new(store: Store) -> Self {
        Self { store: Mutex::new(store), next: Mutex::new(()), watch_thread: OnceLock::new() }
    }

    /// Locks the store. Hold it for one call, and never while waiting for anything.
    pub fn lock(&self) -> LockedStore<'_> {
        match self.store.try_lock() {
            Ok(store) => self.locked(store),
            Err(TryLockError::Poisoned(store)) => self.locked(store.into_inner()),
            Err(TryLockError::WouldBlock) => self.lock_after_others(),
        }
    }

    /// Locks the store for one of many steps in a row: a thread that is already waiting goes first.
    ///
    /// A mutex alone is not fair: a thread that relocks it at once beats a waiter that is still waking up.
    /// Here the waiter holds `next`, so the relocking thread has to queue behind it.
    pub fn lock_after_others(&self) -> LockedStore<'_> {
        let _next = lock(&self.next);
        self.locked(lock(&self.store))
    }

    fn locked<'a>(&'a self, store: MutexGuard<'a, Store>) -> LockedStore<'a> {
        LockedStore { changes_before: store.changes().count(), store, shared: self }
    }

    /// From now on changes unpark the calling thread.
    pub fn register_watch_thread(&self) {
        let _ = self.watch_thread.set(std::thread::current());
    }

    /// Makes the watch thread look for what has changed.
    pub fn wake_watch_thread(&self) {
        self.watch_thread.get().into_iter().for_each(Thread::unpark);
    }
}

/// The store, locked. Dropping it wakes the watch thread if a watched store has changed.
pub struct LockedStore<'a> {
    store: MutexGuard<'a, Store>,
    changes_before: u64,
    shared: &'a SharedStore,
}

impl Deref for LockedStore<'_> {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.store
    }
}

impl DerefMut for LockedStore<'_> {
    fn deref_mut(&mut self) -> &mut Store {
        &mut self.store
    }
}

impl Drop for LockedStore<'_> {
    fn drop(&mut self) {
        let changes = self.store.changes();
        if changes.is_watched() && changes.count() != self.changes_before {
            self.shared.wake_watch_thread();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::map::Limits;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

    #[test]
    fn whoever_waits_goes_before_the_next_of_many_steps() {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
        let shared = SharedStore::new(Store::new(1, 1, limits));
        for _ in 0..1_000 {
            let has_had_it = AtomicBool::new(false);
            std::thread::scope(|scope| {
                let step = shared.lock_after_others();
                scope.spawn(|| {
                    let _store = shared.lock();
                    has_had_it.store(true, SeqCst);
                });
                while shared.next.try_lock().is_ok() {
                    std::thread::sleep(std::time::Duration::from_micros(10));
                }
                drop(step);
                let _next_step = shared.lock_after_others();
                assert!(has_had_it.load(SeqCst));
            });
        }
    }
}
