//! The store behind its lock.
//!
//! A plain mutex wakes one waiter, which wakes the next once it has been scheduled. When its holder is
//! preempted on a busy processor, all connections queue up, and that convoy takes tens of milliseconds
//! to clear. So only one thread waits on the mutex itself, and it wakes all the others at once.

use crate::core::store::{Store, Urgency};
use crate::sys::sync::lock;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;

/// A mutex around the store that can be taken fairly, and that reports changes to the threads
/// that wait for them.
pub struct SharedStore {
    store: Mutex<Store>,
    waiters: Mutex<Waiters>,
    released: Condvar,
    /// Wakes the watchers of whatever has changed.
    watch_thread: OnceLock<Thread>,
    /// Without them a change does not wake that thread. It is woken for the first one anyway.
    has_watchers: AtomicBool,
    /// Saves what has changed.
    disk_thread: OnceLock<Thread>,
}

#[derive(Default)]
struct Waiters {
    /// Whether a thread waits on the mutex itself.
    has_heir: bool,
    /// Whether others wait for the heir to release it.
    has_sleepers: bool,
}

impl SharedStore {
    pub fn new(store: Store) -> Self {
        Self {
            store: Mutex::new(store),
            waiters: Mutex::default(),
            released: Condvar::new(),
            watch_thread: OnceLock::new(),
            has_watchers: AtomicBool::new(false),
            disk_thread: OnceLock::new(),
        }
    }

    /// Locks the store. Hold it for one call, and never while waiting for anything.
    pub fn lock(&self) -> LockedStore<'_> {
        if let Ok(store) = self.store.try_lock() {
            return self.locked(store, false);
        }
        self.lock_after_others()
    }

    /// Locks the store for one of many steps in a row. A thread that is already waiting goes first:
    /// otherwise the caller would relock it before that one has woken up.
    pub fn lock_after_others(&self) -> LockedStore<'_> {
        let mut waiters = lock(&self.waiters);
        while std::mem::replace(&mut waiters.has_heir, true) {
            waiters.has_sleepers = true;
            waiters = self.released.wait(waiters).unwrap_or_else(PoisonError::into_inner);
            if let Ok(store) = self.store.try_lock() {
                return self.locked(store, false);
            }
        }
        drop(waiters);
        let store = lock(&self.store);
        self.locked(store, std::mem::take(&mut *lock(&self.waiters)).has_sleepers)
    }

    fn locked<'a>(&'a self, store: MutexGuard<'a, Store>, has_sleepers: bool) -> LockedStore<'a> {
        let wake_ups =
            WakeUps { shared: self, has_sleepers, has_changed: false, is_more_urgent: false };
        LockedStore {
            changes_before: store.changes.count(),
            urgency_before: store.urgency(),
            store,
            wake_ups,
        }
    }

    /// From now on changes unpark the calling thread.
    pub fn register_watch_thread(&self) {
        let _ = self.watch_thread.set(std::thread::current());
    }

    pub fn set_has_watchers(&self, has_watchers: bool) {
        self.has_watchers.store(has_watchers, Relaxed);
    }

    pub fn has_watchers(&self) -> bool {
        self.has_watchers.load(Relaxed)
    }

    /// Makes the watch thread look for what has changed.
    pub fn wake_watch_thread(&self) {
        self.watch_thread.get().into_iter().for_each(Thread::unpark);
    }

    /// From now on the calling thread is unparked when saving becomes more urgent.
    pub fn register_disk_thread(&self) {
        let _ = self.disk_thread.set(std::thread::current());
    }

    pub fn wake_disk_thread(&self) {
        self.disk_thread.get().into_iter().for_each(Thread::unpark);
    }
}

/// The store, locked. Dropping it wakes the threads for which it has changed.
pub struct LockedStore<'a> {
    store: MutexGuard<'a, Store>,
    changes_before: u64,
    urgency_before: Urgency,
    /// Dropped after `store`, so that the woken threads find it unlocked.
    wake_ups: WakeUps<'a>,
}

impl LockedStore<'_> {
    /// Unlocks the store. Returns whether it has changed for watchers, whom the caller then has to wake.
    pub fn unlock_without_waking(mut self) -> bool {
        let has_changed = self.has_changed_for_watchers();
        self.changes_before = self.store.changes.count();
        has_changed
    }

    fn has_changed_for_watchers(&self) -> bool {
        self.wake_ups.shared.has_watchers() && self.store.changes.count() != self.changes_before
    }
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
        self.wake_ups.has_changed = self.has_changed_for_watchers();
        self.wake_ups.is_more_urgent = self.store.urgency() > self.urgency_before;
    }
}

struct WakeUps<'a> {
    shared: &'a SharedStore,
    has_sleepers: bool,
    has_changed: bool,
    is_more_urgent: bool,
}

impl Drop for WakeUps<'_> {
    fn drop(&mut self) {
        if self.has_sleepers {
            self.shared.released.notify_all();
        }
        if self.has_changed {
            self.shared.wake_watch_thread();
        }
        if self.is_more_urgent {
            self.shared.wake_disk_thread();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Limits;
    use std::sync::atomic::Ordering::SeqCst;

    fn shared() -> SharedStore {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
        SharedStore::new(Store::new(1, 1, limits))
    }

    #[test]
    fn no_waiter_is_left_asleep() {
        let shared = &shared();
        let has_slept = &AtomicBool::new(false);
        // Short rounds, since only the last release of one can leave a thread behind.
        for _ in 0..300 {
            std::thread::scope(|scope| {
                for lock in [SharedStore::lock, SharedStore::lock_after_others].repeat(4) {
                    scope.spawn(move || {
                        for micros in [0, 1, 0] {
                            let mut store = lock(shared);
                            has_slept.fetch_or(store.wake_ups.has_sleepers, SeqCst);
                            let _ = store.put("key", Vec::new(), None, 1);
                            std::thread::sleep(std::time::Duration::from_micros(micros));
                        }
                    });
                }
            });
        }
        assert_eq!(shared.lock().revision(), 300 * 8 * 3);
        assert!(has_slept.load(SeqCst));
    }

    #[test]
    fn a_panic_does_not_leave_the_store_locked() {
        let shared = shared();
        let holder = || {
            let _store = shared.lock();
            panic!("on purpose");
        };
        assert!(std::thread::scope(|scope| scope.spawn(holder).join()).is_err());
        assert!(shared.store.is_poisoned() && shared.lock().live() == 0);
    }

    #[test]
    fn whoever_waits_goes_before_the_next_of_many_steps() {
        let shared = shared();
        for _ in 0..1_000 {
            let has_had_it = AtomicBool::new(false);
            std::thread::scope(|scope| {
                let step = shared.lock_after_others();
                scope.spawn(|| {
                    let _store = shared.lock();
                    has_had_it.store(true, SeqCst);
                });
                while !lock(&shared.waiters).has_heir {
                    std::thread::sleep(std::time::Duration::from_micros(10));
                }
                drop(step);
                let _next_step = shared.lock_after_others();
                assert!(has_had_it.load(SeqCst));
            });
        }
    }
}
