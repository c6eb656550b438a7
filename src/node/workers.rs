//! How any thread gives work to the workers, the threads that serve HTTP.
//!
//! The sender queues the work under a lock, and wakes the worker's poller. A frequent event names
//! the sessions (client connections) that it concerns. So the event wakes only the workers of those
//! sessions, and its cost does not depend on how many other sessions are waiting.

use crate::config::MAX_HTTP_THREADS;
use crate::core::store::WatcherId;
use crate::sys::listeners::Transport;
use crate::sys::poller::Poller;
use crate::sys::sync::{Counted, lock};
use socket2::Socket;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

/// A worker keeps a connection that it has accepted unless it has this many more than another. So a
/// client that connects anew for each request wakes only one thread.
const HAND_OVER_AT_LEAD: usize = 3;

/// A client's connection: its worker, and its token in the poller of that worker.
///
/// Tokens are reused, so a late wake-up may reach another session. That does no harm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionId {
    pub worker: u32,
    pub token: u32,
}

impl SessionId {
    /// For a connection that no worker serves, and that cannot be woken.
    pub const NONE: Self = Self { worker: u32::MAX, token: 0 };
}

impl From<SessionId> for WatcherId {
    fn from(SessionId { worker, token }: SessionId) -> Self {
        Self::from(worker) << u32::BITS | Self::from(token)
    }
}

impl From<WatcherId> for SessionId {
    fn from(id: WatcherId) -> Self {
        Self { worker: (id >> u32::BITS) as u32, token: id as u32 }
    }
}

#[derive(Default)]
pub struct Workers {
    handles: OnceLock<Vec<WorkerHandle>>,
}

struct WorkerHandle {
    poller: Arc<Poller>,
    pending: Mutex<PendingWork>,
    /// How many connections the worker has.
    open: Arc<AtomicUsize>,
}

/// A connection that has no session yet.
pub struct Accepted {
    pub socket: Socket,
    pub transport: Transport,
    /// They keep it counted among all connections, and among those of its worker.
    pub counts: [Counted; 2],
}

/// What a worker has been asked to do.
#[derive(Default)]
pub struct PendingWork {
    pub connections: Vec<Accepted>,
    /// The sessions to run again.
    pub tokens: Vec<u32>,
    /// Whether to run all sessions again that wait for a change or for replicas.
    pub wakes_all_watchers: bool,
    /// Whether connections are short, so that the worker has to close those that it can spare.
    pub asks_for_room: bool,
}

impl Workers {
    pub fn register(&self, pollers: &[Arc<Poller>]) {
        let handle = |poller: &Arc<Poller>| WorkerHandle {
            poller: poller.clone(),
            pending: Mutex::default(),
            open: Arc::default(),
        };
        let _ = self.handles.set(pollers.iter().map(handle).collect());
    }

    /// Gives a new connection to a worker. The kernel would give all to the first one that is idle.
    pub fn assign(&self, acceptor: usize, socket: Socket, transport: Transport, open: Counted) {
        let count = |handle: &&WorkerHandle| handle.open.load(Relaxed);
        let own = &self.handles()[acceptor];
        let emptiest = self.handles().iter().min_by_key(count).unwrap_or(own);
        let chosen =
            if count(&own) >= count(&emptiest) + HAND_OVER_AT_LEAD { emptiest } else { own };

        let counts = [open, Counted::add_to(&chosen.open)];
        lock(&chosen.pending).connections.push(Accepted { socket, transport, counts });
        chosen.poller.wake();
    }

    pub fn wake(&self, sessions: impl IntoIterator<Item = impl Into<SessionId>>) {
        let handles = self.handles();

        // The workers are woken afterwards, so that each gets all of its sessions at once.
        let mut has_work = [false; MAX_HTTP_THREADS];
        for SessionId { worker, token } in sessions.into_iter().map(Into::into) {
            if let Some(handle) = handles.get(worker as usize) {
                lock(&handle.pending).tokens.push(token);
                has_work[worker as usize] = true;
            }
        }

        for (handle, has_work) in handles.iter().zip(has_work) {
            if has_work {
                handle.poller.wake();
            }
        }
    }

    pub fn wake_all_watchers(&self) {
        self.tell_all(|pending| pending.wakes_all_watchers = true);
    }

    pub fn ask_for_room(&self) {
        self.tell_all(|pending| pending.asks_for_room = true);
    }

    /// Each worker then looks at the container's limit.
    pub fn wake_all(&self) {
        self.handles().iter().for_each(|handle| handle.poller.wake());
    }

    pub fn take_pending(&self, worker: usize) -> PendingWork {
        std::mem::take(&mut lock(&self.handles()[worker].pending))
    }

    fn tell_all(&self, write: fn(&mut PendingWork)) {
        for handle in self.handles() {
            write(&mut lock(&handle.pending));
            handle.poller.wake();
        }
    }

    fn handles(&self) -> &[WorkerHandle] {
        self.handles.get().map_or(&[], Vec::as_slice)
    }
}
