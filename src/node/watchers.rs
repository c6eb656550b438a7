//! Blocking queries, feeds, and writes that wait for replicas. Each parks its own thread, and the
//! watch thread wakes those that a change concerns.

use super::state::{Node, wall_ms};
use crate::api::Replicas;
use crate::core::gossip::Event;
use crate::core::store::Scope;
use crate::sys::listeners::peek;
use crate::sys::sync::{Permit, Semaphore, lock};
use socket2::Socket;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// How often to check for what wakes no thread: a clock that jumps past an expiry, or a change of
/// the members that a write waits for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often to check whether a starting node has caught up.
const CHECK_INTERVAL_WHILE_STARTING: Duration = Duration::from_millis(50);

/// The pause after a fruitless search for abandoned watchers, which costs a system call for each.
const RECLAIM_PAUSE_MS: u64 = 1_000;

/// What a request waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Watched {
    /// A change of this key.
    Key(String),
    /// A change of any key that starts with this.
    Prefix(String),
    /// A change in the scope of a feed, or the start of the drain.
    Feed(Scope),
    /// Enough peers confirming this revision.
    Replicas { replicas: Replicas, revision: u64 },
}

/// The state that a request saw before waiting. Only later events end the wait.
#[derive(Clone, Copy, Default)]
pub struct Observed {
    /// The number of changes.
    pub changes: u64,
    /// Whether this node might lack keys that others have.
    pub was_starting: bool,
}

/// The permits of a blocked request or a feed, shared so that they can be reclaimed while it is parked.
pub type WaitPermits = Arc<Mutex<Vec<Permit>>>;

/// A blocked request.
struct Watcher {
    thread: Thread,
    client: Arc<Socket>,
    watched: Watched,
    /// Advanced past changes that do not concern this watcher.
    seen: Observed,
    /// Set when the wait ends: what [`Watchers::wait`] returns.
    end: Arc<OnceLock<Option<u64>>>,
    is_abandoned: bool,
    permits: WaitPermits,
}

pub struct Watchers {
    node: Arc<Node>,
    watching: Mutex<Vec<Watcher>>,
    /// The age of the node before which [`Watchers::admit`] does not try to reclaim permits.
    next_reclaim_ms: AtomicU64,
    /// Whether the watch thread will check again within [`CHECK_INTERVAL`] by itself.
    has_timer: AtomicBool,
}

impl Watchers {
    pub fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            watching: Mutex::default(),
            next_reclaim_ms: 0.into(),
            has_timer: false.into(),
        }
    }

    /// Takes so many permits of each of the `limits`. If they are not free, those of clients that have left
    /// are reclaimed.
    ///
    /// They are not reclaimed earlier because TCP does not tell such a client from one that has only
    /// closed its sending side, as `nc` does, and still expects the response.
    pub fn admit(&self, limits: &[(&Semaphore, usize)]) -> Option<WaitPermits> {
        let take =
            |&(limit, count): &(&Semaphore, usize)| limit.acquire_many(count, Duration::ZERO);
        let acquire = || limits.iter().map(take).collect::<Option<_>>();
        let permits = acquire().or_else(|| {
            if self.node.uptime_ms() < self.next_reclaim_ms.load(Relaxed) {
                return None;
            }
            self.find_abandoned();
            let ended = self.end(&mut lock(&self.watching), false, &mut |watcher| {
                if watcher.is_abandoned {
                    lock(&watcher.permits).clear();
                }
                watcher.is_abandoned
            });
            ended.iter().for_each(Thread::unpark);
            let permits = acquire();
            if permits.is_none() {
                self.next_reclaim_ms.store(self.node.uptime_ms() + RECLAIM_PAUSE_MS, Relaxed);
            }
            permits
        });
        Some(Arc::new(Mutex::new(permits?)))
    }

    /// Finds the watchers whose clients have left, which a parked thread cannot notice. This runs when
    /// the answer is needed, so that idle watchers cost no wake-ups.
    pub fn find_abandoned(&self) {
        let mut watching = lock(&self.watching);
        for watcher in watching.iter_mut().filter(|watcher| has_closed(&watcher.client)) {
            watcher.is_abandoned = true;
            self.next_reclaim_ms.store(0, Relaxed);
        }
        self.publish_counts(&watching);
    }

    /// Blocks until `watched` may have changed since `seen`, or until the deadline. Returns the
    /// number of changes up to which it certainly has not, or `None` if the wait was ended as
    /// abandoned.
    pub fn wait(
        &self,
        permits: WaitPermits,
        client: &Arc<Socket>,
        watched: &Watched,
        seen: Observed,
        until: Instant,
    ) -> Option<u64> {
        let thread = std::thread::current();
        let client = client.clone();
        let watched = watched.clone();
        let is_write = matches!(watched, Watched::Replicas { .. });
        let end = Arc::new(OnceLock::new());
        let watcher = Watcher {
            thread,
            client,
            watched,
            seen,
            end: end.clone(),
            is_abandoned: false,
            permits,
        };
        let mut watching = lock(&self.watching);
        watching.push(watcher);
        let is_first = is_write && self.node.blocked_writes.load(Relaxed) == 0;
        self.publish_counts(&watching);
        // Hundreds of feeds return together after a change, and a check for each would delay them
        // all.
        let needs_check = is_write || watching.len() == 1 || self.may_have_missed(seen);
        drop(watching);
        if is_first {
            // The gossip thread contacts everyone at once.
            self.node.tell(Event::Changed);
        }
        if needs_check {
            self.node.shared_store.wake_watch_thread();
        }
        while end.get().is_none() && Instant::now() < until {
            std::thread::park_timeout(until.saturating_duration_since(Instant::now()));
        }
        if end.get().is_none() {
            let is_own = &mut |watcher: &mut Watcher| Arc::ptr_eq(&watcher.end, &end);
            let _ = self.end(&mut lock(&self.watching), true, is_own);
        }
        *end.get()?
    }

    /// Whether the watch thread may have handled an event between `seen` and the watcher's
    /// registration.
    fn may_have_missed(&self, seen: Observed) -> bool {
        let store = self.node.store();
        let changes = &store.changes;
        let has_changed = changes.count() != seen.changes || !changes.is_watched();
        has_changed || seen.was_starting || store.is_draining()
    }

    /// The watch thread. It also frees idle buffers, which saves a thread for that.
    pub fn keep_waking(&self) {
        self.node.shared_store.register_watch_thread();
        loop {
            self.has_timer.store(false, Relaxed);
            let (concerned, next_check) = self.check();
            self.has_timer.store(next_check.is_some(), Relaxed);
            // Outside the locks, which these threads need at once.
            concerned.iter().for_each(Thread::unpark);
            let next_sweep = self.node.memory.responses.free_idle();
            match next_check.into_iter().chain(next_sweep).min() {
                Some(pause) => std::thread::park_timeout(pause),
                None => std::thread::park(),
            }
        }
    }

    /// Does the watch thread's work in the calling thread, which saves the waiters a wake-up.
    pub fn wake_concerned(&self) {
        let (concerned, next_check) = self.check();
        concerned.iter().for_each(Thread::unpark);

        // The change may have brought an earlier expiry, and only the watch thread has a timer.
        if next_check.is_some_and(|pause| pause < CHECK_INTERVAL || !self.has_timer.load(Relaxed)) {
            self.node.shared_store.wake_watch_thread();
        }
    }

    /// Ends the waits whose condition may hold. Returns their threads, and the time to the next
    /// check.
    fn check(&self) -> (Vec<Thread>, Option<Duration>) {
        let mut watching = lock(&self.watching);
        if watching.is_empty() {
            return (Vec::new(), None);
        }

        let is_starting = self.node.may_lack_keys();
        let mut store = self.node.store();
        store.purge_expired(wall_ms());
        // The changes may have been unwatched when the first of these watchers came.
        let _ = store.changes.watch();
        let changes = &store.changes;
        let concerned = self.end(&mut watching, true, &mut |watcher| {
            let is_concerned = match (&watcher.watched, changes.since(watcher.seen.changes)) {
                _ if watcher.seen.was_starting && !is_starting => true,
                (Watched::Replicas { replicas, revision }, _) => {
                    self.node.is_replicated(replicas.wanted, *revision)
                }
                (Watched::Feed(_), _) if store.is_draining() => true,
                (Watched::Key(key), Some(mut changed)) => changed.any(|other| *other.key == **key),
                (Watched::Prefix(prefix), Some(mut changed)) => {
                    changed.any(|change| change.key.starts_with(&**prefix))
                }
                (Watched::Feed(scope), Some(mut changed)) => {
                    changed.any(|change| scope.has(change))
                }
                (_, None) => true,
            };
            if !is_concerned {
                watcher.seen.changes = changes.count();
            }
            is_concerned
        });
        let interval = if is_starting { CHECK_INTERVAL_WHILE_STARTING } else { CHECK_INTERVAL };
        let polls = is_starting || self.node.blocked_writes.load(Relaxed) > 0;
        let expiry = store.next_expiry_in_ms(wall_ms()).map(Duration::from_millis);
        (concerned, expiry.map(|due_in| due_in.min(interval)).or(polls.then_some(interval)))
    }

    /// Ends the selected waits, and returns their threads for the caller to unpark.
    #[must_use]
    fn end(
        &self,
        watching: &mut Vec<Watcher>,
        is_client_there: bool,
        is_concerned: &mut dyn FnMut(&mut Watcher) -> bool,
    ) -> Vec<Thread> {
        let mut threads = Vec::new();
        watching.retain_mut(|watcher| {
            let ends = is_concerned(watcher);
            if ends {
                let _ = watcher.end.set(is_client_there.then_some(watcher.seen.changes));
                threads.push(watcher.thread.clone());
            }
            !ends
        });
        self.publish_counts(watching);
        threads
    }

    fn publish_counts(&self, watching: &[Watcher]) {
        let mut writes = 0;
        let mut requests = 0;
        let mut feeds = 0;
        for Watcher { watched, is_abandoned, .. } in watching {
            writes += usize::from(matches!(watched, Watched::Replicas { .. }));
            requests += usize::from(!is_abandoned && !matches!(watched, Watched::Feed(_)));
            feeds += usize::from(*is_abandoned && matches!(watched, Watched::Feed(_)));
        }
        self.node.shared_store.set_has_watchers(!watching.is_empty());
        self.node.blocked_writes.store(writes, Relaxed);
        self.node.memory.waiting_clients.store(requests, Relaxed);
        self.node.memory.abandoned_feeds.store(feeds, Relaxed);
    }
}

fn has_closed(client: &Socket) -> bool {
    peek(client).map_or_else(|error| error.kind() != ErrorKind::WouldBlock, |count| count == 0)
}
