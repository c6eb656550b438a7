//! The thread that accepts clients, holds every connection that has no thread of its own, and hands
//! a connection to the pool as soon as it can go on. It never blocks on any one client.
//!
//! A *session* is a connection with its current request. It is *admitted* once it counts against
//! `MAX_CONNECTIONS`. A few more connections than that are accepted, so that a health probe among
//! them can still be answered.

use crate::http::acceptor::{Acceptor, Transport};
use crate::http::connection::HttpConnection;
use crate::http::context::Server;
use crate::http::health::ProbeOutcome;
use crate::http::limit_warning::LimitWarning;
use crate::http::memory_queue::MemoryQueue;
use crate::http::parked::{LONG_SILENCE, Parked, SHORT_SILENCE};
use crate::http::pause::Pause;
use crate::http::request_memory::{RequestMemory, Reservation};
use crate::http::session::{Session, SessionPool, has_threads_to_spare};
use crate::node::{Counter, Node};
use crate::sys::poller::Poller;
use crate::sys::pool::{Load, Pool};
use crate::sys::sync::lock;
use socket2::Socket;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How often to look again while a client waits for admission, a thread or memory.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How much the kernel may hold of a request that has just been accepted.
const RECEIVE_QUEUE_BYTES: usize = 64 * 1024;

pub struct Dispatcher {
    node: Arc<Node>,
    poller: Arc<Poller>,
    acceptor: Acceptor,
    pool: SessionPool,
    request_memory: Arc<RequestMemory>,
    limit_warning: LimitWarning,

    /// Sessions that the pool's threads have given back since the last step.
    returned: Arc<Mutex<Vec<PausedSession>>>,
    /// Sessions that wait for their clients.
    parked: Parked,
    /// Sessions that have a request but are not admitted yet, oldest first.
    awaiting_admission: VecDeque<Box<Session>>,
    awaiting_memory: MemoryQueue,
}

struct PausedSession {
    session: Box<Session>,
    pause: Pause,
}

impl Dispatcher {
    pub fn new(server: Arc<Server>, listeners: Vec<Socket>) -> io::Result<Self> {
        let node = server.node.clone();
        let memory = &node.memory;
        let poller = Arc::new(Poller::new()?);
        let acceptor = Acceptor::new(poller.clone(), listeners)?;
        memory.connections.raise_descriptor_limit(poller.descriptors_at_creation());

        let returned = Arc::new(Mutex::default());
        let work = {
            let poller = poller.clone();
            let returned = returned.clone();
            move |session, load: &Load| run_session(session, &server, load, &returned, &poller)
        };
        let pool = Pool::start("http", memory.max_threads, work)?;

        let budget_bytes = memory.budget.body_bytes as usize;
        let request_memory =
            RequestMemory::new(budget_bytes, memory.bodies.clone(), poller.clone());
        let parked = Parked::new(poller.clone(), acceptor.first_free_token());
        Ok(Self {
            node,
            poller,
            acceptor,
            pool,
            request_memory,
            limit_warning: LimitWarning::default(),
            returned,
            parked,
            awaiting_admission: VecDeque::new(),
            awaiting_memory: MemoryQueue::new(),
        })
    }

    /// Waits until something happens, and deals with it.
    pub fn step(&mut self) {
        let ready_tokens = self.poller.wait(self.timeout());
        for &token in &ready_tokens {
            if let Some(session) = self.parked.remove(token) {
                self.resume(session);
            }
        }
        self.take_returned();
        self.end_expired();

        self.close_silent_beyond_limit();
        self.admit_waiting();
        for listener in self.acceptor.pending(&ready_tokens) {
            self.accept_from(listener);
        }
        self.limit_warning.check(&self.node, &self.parked);

        self.awaiting_memory.grant_memory(&self.pool, &mut self.parked);
        if self.pool.load.is_awaited() {
            // If the system has refused a thread earlier, it may allow one by now.
            self.pool.prepare_thread();
        }
    }

    /// How long the poller may wait; `None` for no limit.
    fn timeout(&self) -> Option<Duration> {
        let connections = &self.node.memory.connections;
        let needs_retry = self.has_work_waiting()
            || self.acceptor.postponed_for().is_some()
            || !self.awaiting_admission.is_empty()
            || connections.open_count() > connections.limit();

        let next_sweep = self.parked.next_sweep();
        let until_sweep = next_sweep.map(|due| due.saturating_duration_since(Instant::now()));
        if needs_retry {
            Some(until_sweep.unwrap_or(RETRY_INTERVAL).min(RETRY_INTERVAL))
        } else {
            until_sweep
        }
    }

    /// Whether a request waits for a thread or for memory.
    fn has_work_waiting(&self) -> bool {
        self.pool.load.is_awaited() || !self.awaiting_memory.is_empty()
    }

    /// Continues a session whose client has sent something.
    fn resume(&mut self, mut session: Box<Session>) {
        let is_admitted = self.try_admit(&mut session);
        let can_run_now = is_admitted && self.pool.prepare_thread();

        if !can_run_now {
            // The session will have to queue. A health probe must not, so this thread answers it.
            let outcome = session.answer_probe(&self.node);
            if outcome == ProbeOutcome::Finished {
                return;
            }
        }

        if is_admitted {
            self.pool.run(session);
        } else {
            self.awaiting_admission.push_back(session);
        }
    }

    fn take_returned(&mut self) {
        let returned = std::mem::take(&mut *lock(&self.returned));
        for PausedSession { session, pause } in returned {
            match pause {
                Pause::Input => self.parked.insert(session),
                Pause::Memory(need) => self.awaiting_memory.push(session, need),
                Pause::Turn => self.pool.run(session),
            }
        }
    }

    /// Closes the parked connections whose time is up. One with an unfinished request runs once
    /// more, to send its error response.
    fn end_expired(&mut self) {
        for session in self.parked.remove_expired() {
            if session.has_request() {
                self.pool.run(session);
            }
        }
    }

    /// Makes room for new connections, by closing those that have been silent longest.
    fn close_silent_beyond_limit(&mut self) {
        // If the accept queue has not emptied for this long, new connections arrive faster than
        // the open ones reach `LONG_SILENCE`.
        let is_overrun = self.acceptor.postponed_for().is_some_and(|time| time > LONG_SILENCE);
        let min_silence = if is_overrun { SHORT_SILENCE } else { LONG_SILENCE };

        let connections = &self.node.memory.connections;
        while connections.open_count() > connections.limit() {
            let Some(session) = self.parked.remove_silent_for(min_silence) else { return };
            self.node.metrics.count(Counter::SilentClosed);
            drop(session);
        }
    }

    /// Admits the session if there is room and no other waits. Returns whether it is admitted now.
    fn try_admit(&self, session: &mut Session) -> bool {
        if session.admission.is_none() && self.awaiting_admission.is_empty() {
            session.admission = self.node.memory.connections.admit();
        }
        session.admission.is_some()
    }

    fn admit_waiting(&mut self) {
        while let Some(mut session) = self.awaiting_admission.pop_front() {
            session.admission = self.node.memory.connections.admit();
            if session.admission.is_none() {
                self.awaiting_admission.push_front(session);
                return;
            }
            self.pool.run(session);
        }
    }

    /// Accepts connections until the listener's queue is empty or there is no more room.
    fn accept_from(&mut self, listener: usize) {
        let transport = self.acceptor.transport(listener);
        let connections = &self.node.memory.connections;
        let max_open = connections.fit_limit_to_descriptors(self.poller.descriptors_at_creation());

        // Counted beforehand, so that a stream of short connections cannot keep this thread here.
        let free_places = max_open.saturating_sub(connections.open_count());
        for _ in 0..free_places {
            if !self.has_memory_to_accept(transport) {
                break;
            }
            let Some(socket) = self.acceptor.accept(listener) else { return };
            self.begin_session(socket, transport);
        }

        // Places or memory have run out before the queue was empty.
        self.acceptor.postpone(listener);
    }

    fn has_memory_to_accept(&self, transport: Transport) -> bool {
        let memory = &self.node.memory;
        if memory.has_room_in_kernel(RECEIVE_QUEUE_BYTES) {
            return true;
        }

        // Memory is short. A request that would only wait stays in the accept queue, where its
        // bytes are not charged to this container.
        if self.has_work_waiting() {
            return false;
        }

        match transport {
            Transport::Tcp => true,
            // A response that the client leaves unread stays charged even after we have closed.
            Transport::Unix => !memory.is_exhausted_by_kernel(),
        }
    }

    fn begin_session(&mut self, socket: Socket, transport: Transport) {
        if transport == Transport::Tcp {
            let _ = socket.set_tcp_nodelay(true);
        }
        let reservation = Reservation::new(self.request_memory.clone());
        let Ok(connection) = HttpConnection::new(socket, reservation) else { return };
        let open = self.node.memory.connections.register_open();
        let mut session = Box::new(Session::new(connection, transport, open));

        // The request may not have arrived yet, so only a spare thread may wait for it.
        let is_admitted = self.try_admit(&mut session);
        let gets_thread =
            is_admitted && has_threads_to_spare(&self.pool.load) && self.pool.prepare_thread();
        if gets_thread {
            session.connection.allow_blocking();
            self.pool.run(session);
        } else {
            self.parked.insert(session);
        }
    }
}

/// The work of a pool thread: serves a session until it pauses or ends.
fn run_session(
    mut session: Box<Session>,
    server: &Server,
    load: &Load,
    returned: &Mutex<Vec<PausedSession>>,
    poller: &Poller,
) {
    if let Some(pause) = session.serve(server, load) {
        lock(returned).push(PausedSession { session, pause });
        poller.wake();
        return;
    }

    // Near the limit, another client may be waiting for the place that this session frees.
    let was_near_limit = server.node.memory.connections.is_near_limit();
    drop(session);
    if was_near_limit {
        poller.wake();
    }
}
