//! Lets requests wait: blocking queries, feeds, and writes that wait for replicas.
//!
//! Each of them registers as a *watcher* and parks its own thread. After a change, the *watch
//! thread* checks all watchers and unparks those that the change concerns. A watcher is *abandoned*
//! if its client has closed the connection.

use super::state::{Node, wall_ms};
use super::watcher::{Observed, WaitEnd, WaitPermits, Watched, Watcher};
use crate::core::gossip::Event;
use crate::core::store::Store;
use crate::sys::sync::{Permit, Semaphore, lock};
use socket2::Socket;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// How often to check for events that wake no thread: the clock may jump past an expiry, or the
/// members that a write waits for may change.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a fruitless search for abandoned watchers. A search costs a system call for
/// each watcher.
const RECLAIM_PAUSE_MS: u64 = 1_000;

pub struct Watchers {
    node: Arc<Node>,
    watchers: Mutex<Vec<Watcher>>,
    /// The uptime before which [`Self::admit`] does not try to reclaim permits.
    next_reclaim_ms: AtomicU64,
    /// Whether the watch thread will check again within [`CHECK_INTERVAL`] without being woken.
    has_timer: AtomicBool,
}

/// The result of checking all watchers.
#[derive(Default)]
struct Check {
    /// The threads whose waits have ended.
    to_unpark: Vec<Thread>,
    /// The time until the next check is due even if nothing changes.
    next_in: Option<Duration>,
}

impl Watchers {
    pub fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            watchers: Mutex::default(),
            next_reclaim_ms: AtomicU64::new(0),
            has_timer: AtomicBool::new(false),
        }
    }

    /// Parks the calling thread until what it watches may have changed since `seen`, or until the
    /// deadline.
    ///
    /// Returns the store's count of changes when the watcher was last found unconcerned, or `None`
    /// if the wait was ended because the client has left.
    pub fn wait(
        &self,
        permits: WaitPermits,
        client: &Arc<Socket>,
        watched: &Watched,
        seen: Observed,
        deadline: Instant,
    ) -> Option<u64> {
        let end = Arc::new(OnceLock::new());
        self.register(Watcher {
            thread: std::thread::current(),
            client: client.clone(),
            watched: watched.clone(),
            seen,
            end: end.clone(),
            is_abandoned: false,
            permits,
        });

        while end.get().is_none() && Instant::now() < deadline {
            std::thread::park_timeout(deadline.saturating_duration_since(Instant::now()));
        }

        let has_timed_out = end.get().is_none();
        if has_timed_out {
            // Removes this watcher. Its thread is the current one, and needs no unparking.
            let _own_thread = self.end_waits(&mut lock(&self.watchers), &mut |watcher| {
                let is_own = Arc::ptr_eq(&watcher.end, &end);
                is_own.then(|| watcher.resumed())
            });
        }

        match *end.get()? {
            WaitEnd::Resumed { changes } => Some(changes),
            WaitEnd::Abandoned => None,
        }
    }

    fn register(&self, watcher: Watcher) {
        let awaited_revision = watcher.awaited_revision();
        let is_write = watcher.is_write();
        let seen = watcher.seen;

        let mut watchers = lock(&self.watchers);
        watchers.push(watcher);
        self.publish_counts(&watchers);

        // The watch thread is asked for a check only where necessary. After a change, hundreds of
        // feeds register again at the same time, and a check for each would delay them all.
        // While there were no watchers, changes did not wake that thread, and it had no timer.
        let is_only_watcher = watchers.len() == 1;
        let needs_check = is_write || is_only_watcher || self.may_have_missed_event(seen);
        drop(watchers);

        if let Some(revision) = awaited_revision {
            self.node.send_event(Event::Awaited(revision));
        }
        if needs_check {
            self.node.shared_store.wake_watch_thread();
        }
    }

    /// Whether the watch thread may have handled an event after a request saw `seen`, but before
    /// the request was registered.
    fn may_have_missed_event(&self, seen: Observed) -> bool {
        let store = self.node.store();
        let may_have_changed = store.changes.count() != seen.changes || !store.changes.is_watched();
        may_have_changed || seen.was_starting || store.is_draining()
    }

    /// Runs the watch thread. It also frees idle response buffers, so no other thread has to.
    pub fn keep_waking(&self) {
        self.node.shared_store.register_watch_thread();
        loop {
            self.has_timer.store(false, Relaxed);
            let check = self.end_concerned_waits();
            self.has_timer.store(check.next_in.is_some(), Relaxed);
            unpark_all(&check.to_unpark);

            let next_sweep_in = self.node.memory.responses.free_idle();
            match [check.next_in, next_sweep_in].into_iter().flatten().min() {
                Some(pause) => std::thread::park_timeout(pause),
                None => std::thread::park(),
            }
        }
    }

    /// Does the watch thread's work in the calling thread, so that the watchers need not wait for
    /// the watch thread to wake up first.
    pub fn wake_concerned(&self) {
        let check = self.end_concerned_waits();
        unpark_all(&check.to_unpark);

        // Only the watch thread has a timer. It has to set the timer anew if the next check is due
        // before the thread would wake by itself, as after a write that expires soon.
        let Some(next_in) = check.next_in else { return };
        if next_in < CHECK_INTERVAL || !self.has_timer.load(Relaxed) {
            self.node.shared_store.wake_watch_thread();
        }
    }

    /// Ends the waits of the watchers whose event may have happened.
    fn end_concerned_waits(&self) -> Check {
        let mut watchers = lock(&self.watchers);
        if watchers.is_empty() {
            return Check::default();
        }

        let is_starting = self.node.may_lack_keys();
        let mut store = self.node.store();
        store.purge_expired(wall_ms());
        // The store may not have been logging its changes when the first of these watchers came.
        let _ = store.changes.watch();

        let to_unpark = self.end_waits(&mut watchers, &mut |watcher| {
            if watcher.is_concerned(&self.node, &store, is_starting) {
                return Some(watcher.resumed());
            }
            watcher.seen.changes = store.changes.count();
            None
        });
        Check { to_unpark, next_in: self.time_until_next_check(&store) }
    }

    fn time_until_next_check(&self, store: &Store) -> Option<Duration> {
        match store.next_expiry_in_ms(wall_ms()) {
            Some(expiry_in_ms) => Some(CHECK_INTERVAL.min(Duration::from_millis(expiry_in_ms))),
            None if self.node.blocked_writes.load(Relaxed) > 0 => Some(CHECK_INTERVAL),
            None => None,
        }
    }

    /// Takes the given number of permits from each semaphore, for a request that is about to wait.
    /// If too few are free, it reclaims the permits of abandoned watchers and tries again.
    ///
    /// Permits are reclaimed only when they are short, because TCP cannot tell a client that has
    /// left from one that has closed its sending side, as `nc` does, but still expects a response.
    pub fn admit(&self, wanted: &[(&Semaphore, usize)]) -> Option<WaitPermits> {
        let permits = try_acquire_all(wanted).or_else(|| self.reclaim_and_acquire(wanted))?;
        Some(Arc::new(Mutex::new(permits)))
    }

    fn reclaim_and_acquire(&self, wanted: &[(&Semaphore, usize)]) -> Option<Vec<Permit>> {
        if self.node.uptime_ms() < self.next_reclaim_ms.load(Relaxed) {
            return None;
        }

        self.mark_abandoned();
        let to_unpark = self.end_waits(&mut lock(&self.watchers), &mut |watcher| {
            if !watcher.is_abandoned {
                return None;
            }
            lock(&watcher.permits).clear();
            Some(WaitEnd::Abandoned)
        });
        unpark_all(&to_unpark);

        let permits = try_acquire_all(wanted);
        if permits.is_none() {
            self.next_reclaim_ms.store(self.node.uptime_ms() + RECLAIM_PAUSE_MS, Relaxed);
        }
        permits
    }

    /// Marks the watchers whose clients have left, which their parked threads cannot notice.
    ///
    /// This runs on demand and not on a timer, so that idle watchers cause no wake-ups.
    pub fn mark_abandoned(&self) {
        let mut watchers = lock(&self.watchers);
        for watcher in watchers.iter_mut() {
            if watcher.has_client_closed() {
                watcher.is_abandoned = true;
                self.next_reclaim_ms.store(0, Relaxed);
            }
        }

        self.publish_counts(&watchers);
    }

    /// Removes each watcher for which `decide` returns an end.
    ///
    /// Returns their threads. The caller unparks them after it has released its locks, because the
    /// threads need those locks at once.
    #[must_use]
    fn end_waits(
        &self,
        watchers: &mut Vec<Watcher>,
        decide: &mut dyn FnMut(&mut Watcher) -> Option<WaitEnd>,
    ) -> Vec<Thread> {
        let mut to_unpark = Vec::new();
        watchers.retain_mut(|watcher| {
            let end = decide(watcher);
            if let Some(end) = end {
                let _ = watcher.end.set(end);
                to_unpark.push(watcher.thread.clone());
            }
            end.is_none()
        });

        self.publish_counts(watchers);
        to_unpark
    }

    /// Updates the counts that other threads read without locking the watchers.
    fn publish_counts(&self, watchers: &[Watcher]) {
        let mut blocked_writes = 0;
        let mut waiting_clients = 0;
        let mut abandoned_feeds = 0;
        for watcher in watchers {
            if watcher.is_write() {
                blocked_writes += 1;
            }
            if !watcher.is_feed() && !watcher.is_abandoned {
                waiting_clients += 1;
            }
            if watcher.is_feed() && watcher.is_abandoned {
                abandoned_feeds += 1;
            }
        }

        self.node.shared_store.set_has_watchers(!watchers.is_empty());
        self.node.blocked_writes.store(blocked_writes, Relaxed);
        self.node.memory.waiting_clients.store(waiting_clients, Relaxed);
        self.node.memory.abandoned_feeds.store(abandoned_feeds, Relaxed);
    }
}

/// Takes all the wanted permits without waiting, or none of them.
fn try_acquire_all(wanted: &[(&Semaphore, usize)]) -> Option<Vec<Permit>> {
    wanted.iter().map(|&(semaphore, count)| semaphore.acquire_many(count, Duration::ZERO)).collect()
}

fn unpark_all(threads: &[Thread]) {
    for thread in threads {
        thread.unpark();
    }
}
