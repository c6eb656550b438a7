//! Watchers: blocking queries, and writes that wait for replicas. Each blocks a thread, and one thread
//! wakes them.

use crate::api::operation::Replicas;
use crate::core::store::changes::Scope;
use crate::node::event::Event;
use crate::node::state::{Node, wall_ms};
use crate::sys::sync::{Permit, lock};
use std::io::ErrorKind;
use std::net::TcpStream;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// The longest time between two checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The same while this node is starting: requests wait until it has caught up with the others.
const LOOK_EVERY_WHILE_STARTING: Duration = Duration::from_millis(50);

/// What a request waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Watched {
    /// A change of this key.
    Key(String),
    /// A change of any key that starts with this.
    Prefix(String),
    /// The same for a feed, or the drain of this node.
    Feed(Scope),
    /// The other nodes that hold everything up to this revision.
    Replicas { replicas: Replicas, revision: u64 },
}

/// What a request has seen before it waits. Whatever comes after that ends the wait.
#[derive(Clone, Copy, Default)]
pub struct Seen {
    /// The number of changes.
    pub changes: u64,
    /// Whether this node might lack keys that others have.
    pub was_starting: bool,
}

/// A blocked request.
struct Watcher {
    thread: Thread,
    client: Arc<TcpStream>,
    watched: Watched,
    /// What has been checked for this watcher; at first, what the request saw.
    seen: Seen,
    /// Set when the wait ends: what [`Watchers::wait`] returns.
    end: Arc<OnceLock<Option<u64>>>,
    _permit: Option<Permit>,
}

pub struct Watchers {
    node: Arc<Node>,
    watching: Mutex<Vec<Watcher>>,
}

impl Watchers {
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, watching: Mutex::default() }
    }

    /// A permit to wait, if there is one.
    pub fn permit(&self) -> Option<Permit> {
        self.node.memory.blocked_requests.try_acquire()
    }

    /// A permit for a feed, if there is one.
    pub fn feed_permits(&self) -> Option<(Permit, Permit)> {
        let memory = &self.node.memory;
        Some((memory.feeds.try_acquire()?, memory.blocked_requests.try_acquire()?))
    }

    /// Takes back the permits of clients that have gone, if there are no others: the thread of a blocked request
    /// does not notice that.
    fn end_gone(&self) {
        let memory = &self.node.memory;
        if memory.blocked_requests.free() == 0 || memory.feeds.free() == 0 {
            let gone =
                self.end(&mut lock(&self.watching), false, |watcher| is_gone(&watcher.client));
            gone.iter().for_each(Thread::unpark);
        }
    }

    /// Blocks until what is watched may have changed since it was `seen`, or until `until`. Returns a number of
    /// changes, none of which concerned what is watched; or `None` if the client is gone.
    pub fn wait(
        &self,
        permit: Option<Permit>,
        client: &Arc<TcpStream>,
        watched: &Watched,
        seen: Seen,
        until: Instant,
    ) -> Option<u64> {
        let (thread, client, watched) = (std::thread::current(), client.clone(), watched.clone());
        let is_write = matches!(watched, Watched::Replicas { .. });
        let end = Arc::new(OnceLock::new());
        let watcher = Watcher { thread, client, watched, seen, end: end.clone(), _permit: permit };
        let mut watching = lock(&self.watching);
        watching.push(watcher);
        let is_first = is_write && self.node.blocked_writes.load(Relaxed) == 0;
        self.count(&watching);
        // The watch thread looks by itself while there are others; a look for each of hundreds of feeds that
        // were woken together would delay them all.
        let has_to_look = is_write || watching.len() == 1 || self.may_have_missed(seen);
        drop(watching);
        if is_first {
            // The gossip thread contacts everyone at once.
            self.node.tell(Event::ReplicasAwaited);
        }
        if has_to_look {
            self.node.shared_store.wake_watch_thread();
        }
        while end.get().is_none() && Instant::now() < until {
            std::thread::park_timeout(until.saturating_duration_since(Instant::now()));
        }
        if end.get().is_none() {
            let is_own = |watcher: &mut Watcher| Arc::ptr_eq(&watcher.end, &end);
            let _ = self.end(&mut lock(&self.watching), true, is_own);
        }
        *end.get()?
    }

    /// Whether something has happened after what a request has `seen` of which the watch thread was told
    /// before the request was on its list.
    fn may_have_missed(&self, seen: Seen) -> bool {
        let store = self.node.store();
        let changes = store.changes();
        let has_changed = changes.count() != seen.changes || !changes.is_watched();
        has_changed || seen.was_starting || store.is_draining()
    }

    /// Wakes watchers for as long as the process lives.
    pub fn keep_waking(&self) {
        self.node.shared_store.register_watch_thread();
        let mut looked_for_gone = Instant::now();
        loop {
            if looked_for_gone.elapsed() >= LOOK_EVERY {
                self.end_gone();
                looked_for_gone = Instant::now();
            }
            match self.wake() {
                Some(pause) => std::thread::park_timeout(pause),
                None => std::thread::park(),
            }
        }
    }

    /// Wakes the watchers whose condition may hold; returns how long it is until the next check.
    fn wake(&self) -> Option<Duration> {
        let (concerned, pause) = self.look();
        // Without a lock: they need both.
        concerned.iter().for_each(Thread::unpark);
        pause
    }

    /// Ends the waits of the watchers whose condition may hold; returns their threads, and how long it is
    /// until the next check.
    fn look(&self) -> (Vec<Thread>, Option<Duration>) {
        let mut watching = lock(&self.watching);
        let is_starting = self.node.may_lack_keys();
        let mut store = self.node.store();
        if watching.is_empty() {
            if self.node.has_to_keep_changes() {
                return (Vec::new(), None);
            }
            // A watcher that is just being added will find that changes are no longer kept, and look
            // again.
            store.changes_mut().unwatch();
            return (Vec::new(), None);
        }
        store.purge_expired(wall_ms());
        // The changes may have been unwatched when the first of these watchers came.
        let _ = store.changes_mut().watch();
        let changes = store.changes();
        let concerned = self.end(&mut watching, true, |watcher| {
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
        let pause = if is_starting { LOOK_EVERY_WHILE_STARTING } else { LOOK_EVERY };
        let due_in = store.next_expiry_in_ms(wall_ms()).map_or(pause, Duration::from_millis);
        (concerned, Some(due_in.min(pause)))
    }

    /// Ends the waits of the watchers that are chosen; returns their threads, to be unparked.
    #[must_use]
    fn end(
        &self,
        watching: &mut Vec<Watcher>,
        is_client_there: bool,
        mut is_concerned: impl FnMut(&mut Watcher) -> bool,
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
        self.count(watching);
        threads
    }

    fn count(&self, watching: &[Watcher]) {
        let is_write = |watcher: &&Watcher| matches!(watcher.watched, Watched::Replicas { .. });
        self.node.blocked_writes.store(watching.iter().filter(is_write).count(), Relaxed);
    }
}

/// Whether a client has closed its side of a connection whose thread is blocked, and uses the socket for nothing.
fn is_gone(client: &TcpStream) -> bool {
    let _ = client.set_nonblocking(true);
    let peeked = client.peek(&mut [0]);
    let _ = client.set_nonblocking(false);
    peeked.map_or_else(|error| error.kind() != ErrorKind::WouldBlock, |read| read == 0)
}
