//! The thread that holds all client connections that have no thread, and hands them to the pool when
//! they can go on. It never waits for any one of them.

use crate::api::Response;
use crate::api::problems::ProblemKind;
use crate::http::acceptor::Acceptor;
use crate::http::connection::HttpConnection;
use crate::http::context::Server;
use crate::http::input::Pause;
use crate::http::parked::Parked;
use crate::http::request_memory::{Need, RequestMemory, Reservation};
use crate::http::session::{Session, may_stay};
use crate::node::{Counter, Node};
use crate::sys::poller::Poller;
use crate::sys::pool::{Load, Pool};
use crate::sys::sync::lock;
use socket2::Socket;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How often to look again while anybody waits for a connection, a thread or memory.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// At the limit, a connection that has been silent for this long makes room. A client may be just
/// about to use it, and the longer the silence, the less likely that is.
const LONG_SILENCE: Duration = Duration::from_secs(10);

/// The same once the accept queue has not been empty for that long: connections leak faster than
/// they can grow old.
const SHORT_SILENCE: Duration = Duration::from_secs(1);

/// What the kernel may hold of a request that has just been accepted.
const RECEIVE_QUEUE_BYTES: usize = 64 * 1024;

/// The limit counts as reached anew after it has been far for this long.
const LIMIT_FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// Sessions that the pool's threads have given back.
type Returned = Mutex<Vec<(Box<Session>, Pause)>>;

pub struct Dispatcher {
    node: Arc<Node>,
    poller: Arc<Poller>,
    acceptor: Acceptor,
    pool: Arc<Pool<Box<Session>>>,
    returned: Arc<Returned>,
    request_memory: Arc<RequestMemory>,
    parked: Parked,
    /// Accepted beyond the limit, and have a request. Oldest first, like the next.
    unadmitted: VecDeque<Box<Session>>,
    awaiting_memory: VecDeque<(Box<Session>, Need)>,
    slow_clients_checked_at: Instant,
    near_limit_at: Option<Instant>,
}

impl Dispatcher {
    pub fn new(server: Arc<Server>, listeners: Vec<Socket>) -> io::Result<Self> {
        let node = server.node.clone();
        let memory = &node.memory;
        let poller = Arc::new(Poller::new()?);
        let acceptor = Acceptor::new(poller.clone(), listeners)?;
        memory.connections.claim_descriptors(poller.descriptors_before());

        let returned = Arc::new(Returned::default());
        let work = {
            let poller = poller.clone();
            let returned = returned.clone();
            move |session, threads: &Load| run(session, &server, threads, &returned, &poller)
        };
        let max_request_bytes = memory.totals.bodies as usize;
        Ok(Self {
            pool: Pool::start("http", memory.max_threads, work)?,
            returned,
            request_memory: RequestMemory::new(
                max_request_bytes,
                memory.bodies.clone(),
                poller.clone(),
            ),
            parked: Parked::new(poller.clone(), acceptor.listeners() as u64),
            unadmitted: VecDeque::new(),
            awaiting_memory: VecDeque::new(),
            slow_clients_checked_at: Instant::now(),
            near_limit_at: None,
            node,
            poller,
            acceptor,
        })
    }

    /// Waits until something happens, and deals with it.
    pub fn step(&mut self) {
        let tokens = self.poller.wait(self.timeout());
        for &token in &tokens {
            if let Some(session) = self.parked.remove(token) {
                self.resume(session);
            }
        }
        self.take_returned();
        for session in self.parked.remove_expired().filter(|session| session.has_request()) {
            self.pool.run(session);
        }

        self.make_room_for_connections();
        self.admit_waiting();
        for listener in self.acceptor.pending(&tokens) {
            self.accept_from(listener);
        }
        self.report_limit();

        self.share_memory();
        if self.pool.load.is_awaited() {
            // The system may allow threads again.
            self.pool.prepare_thread();
        }
    }

    fn timeout(&self) -> Option<Duration> {
        let connections = &self.node.memory.connections;
        let is_anybody_waiting = self.has_work_waiting()
            || self.acceptor.backlog_age().is_some()
            || !self.unadmitted.is_empty()
            || connections.open() > connections.limit();

        let sweep = self.parked.next_sweep().map(|at| at.saturating_duration_since(Instant::now()));
        sweep.into_iter().chain(is_anybody_waiting.then_some(RETRY_INTERVAL)).min()
    }

    fn has_work_waiting(&self) -> bool {
        self.pool.load.is_awaited() || !self.awaiting_memory.is_empty()
    }

    fn take_returned(&mut self) {
        let returned = std::mem::take(&mut *lock(&self.returned));
        for (session, pause) in returned {
            match pause {
                Pause::Input => self.parked.insert(session),
                Pause::Memory(need) => self.awaiting_memory.push_back((session, need)),
                Pause::Turn => self.pool.run(session),
            }
        }
    }

    /// Goes on with a session that has input. A probe is answered here if it would have to wait.
    fn resume(&mut self, mut session: Box<Session>) {
        let is_admitted = self.admit(&mut session);
        let can_run = is_admitted && self.pool.prepare_thread();
        if !can_run && session.answer_probe(&self.node) {
            return;
        }

        if is_admitted { self.pool.run(session) } else { self.unadmitted.push_back(session) }
    }

    /// Whether the session is admitted, or can be now without passing one that waits.
    fn admit(&self, session: &mut Session) -> bool {
        if session.admission.is_none() && self.unadmitted.is_empty() {
            session.admission = self.node.memory.connections.admit();
        }
        session.admission.is_some()
    }

    fn admit_waiting(&mut self) {
        while let Some(session) = self.unadmitted.front_mut() {
            session.admission = self.node.memory.connections.admit();
            if session.admission.is_none() {
                return;
            }
            self.unadmitted.pop_front().into_iter().for_each(|session| self.pool.run(session));
        }
    }

    fn make_room_for_connections(&mut self) {
        let is_overrun = self.acceptor.backlog_age() > Some(LONG_SILENCE);
        let silence = if is_overrun { SHORT_SILENCE } else { LONG_SILENCE };

        let connections = &self.node.memory.connections;
        while connections.open() > connections.limit() {
            let Some(_closed) = self.parked.remove_silent_for(silence) else { return };
            self.node.metrics.count(Counter::SilentClosed);
        }
    }

    fn accept_from(&mut self, listener: usize) {
        let node = self.node.clone();
        let connections = &node.memory.connections;
        let max_open = connections.follow_descriptors(self.poller.descriptors_before());
        let is_tcp = self.acceptor.is_tcp(listener);

        // Counted beforehand, so that a stream of short connections cannot keep this thread here.
        for _ in connections.open()..max_open {
            if !self.has_memory_to_accept(is_tcp) {
                break;
            }
            let Some(socket) = self.acceptor.accept(listener) else { return };
            self.begin_session(socket, is_tcp);
        }
        self.acceptor.postpone(listener);
    }

    fn has_memory_to_accept(&self, is_tcp: bool) -> bool {
        let memory = &self.node.memory;
        if memory.has_room_in_kernel(RECEIVE_QUEUE_BYTES) {
            return true;
        }

        // A request that would only wait is better off where its bytes are not charged to us. And what
        // clients leave unread in Unix sockets stays charged even after we have closed them.
        !self.has_work_waiting() && (is_tcp || !memory.is_exhausted_by_kernel())
    }

    fn begin_session(&mut self, socket: Socket, is_tcp: bool) {
        if is_tcp {
            let _ = socket.set_tcp_nodelay(true);
        }
        let reservation = Reservation::new(Some(self.request_memory.clone()));
        let Ok(connection) = HttpConnection::new(socket, reservation) else { return };
        let open = self.node.memory.connections.count_open();
        let mut session = Box::new(Session::new(connection, is_tcp, open));

        if self.admit(&mut session) && may_stay(&self.pool.load) && self.pool.prepare_thread() {
            session.connection.stay();
            self.pool.run(session);
        } else {
            self.parked.insert(session);
        }
    }

    /// Logs and counts that connections have reached their limit, once for as long as that lasts.
    fn report_limit(&mut self) {
        let connections = &self.node.memory.connections;
        if !connections.is_near_limit() {
            return;
        }
        let seen = "client connections have reached their limit in the last minute";
        self.node.note_incident(ProblemKind::ConnectionLimit, seen);

        let previous = self.near_limit_at.replace(Instant::now());
        if previous.is_some_and(|at| at.elapsed() < LIMIT_FORGOTTEN_AFTER) {
            return;
        }

        let limit = connections.limit();
        let cause = if 2 * self.parked.count_silent_for(SHORT_SILENCE) > limit {
            "most are silent, so the application leaks them or keeps too large a pool"
        } else {
            "most are new, so the application sends a burst of requests or leaks them quickly"
        };
        let remedy = if connections.is_limited_by_descriptors() {
            "the limit on open files"
        } else if self.node.config.max_connections.is_some() {
            "MAX_CONNECTIONS"
        } else {
            "the container's memory limit, or set MAX_CONNECTIONS"
        };
        self.node.metrics.count(Counter::ConnectionLimitReached);
        log::warn!(
            "client connections are at their limit of {limit}: {cause}; \
             further ones are served in turn; to allow more, raise {remedy}"
        );
    }

    /// Gives request memory to those who wait for it, oldest first, and takes it from slow clients.
    fn share_memory(&mut self) {
        if self.awaiting_memory.is_empty() {
            return;
        }
        if self.slow_clients_checked_at.elapsed() >= RETRY_INTERVAL {
            self.slow_clients_checked_at = Instant::now();
            self.evict_slow_clients();
        }

        let now = Instant::now();
        for (mut session, need) in std::mem::take(&mut self.awaiting_memory) {
            if session.reserve(need) {
                self.pool.run(session);
            } else if now > session.connection.input.deadline {
                let reason = "too many long requests are being read: try again later";
                session.refuse(Response::problem(503, reason));
                self.pool.run(session);
            } else {
                self.awaiting_memory.push_back((session, need));
            }
        }
    }

    /// What a slow client held goes to the smallest request, and of those to the newest: older ones are
    /// likely to be as slow.
    fn evict_slow_clients(&mut self) {
        let newest_first = self.awaiting_memory.iter_mut().enumerate().rev();
        let Some((index, (session, need))) = newest_first.min_by_key(|(_, (_, need))| need.in_all)
        else {
            return;
        };

        while !session.reserve(*need) {
            let Some(mut slowest) = self.parked.remove_slowest() else { return };
            let reason = "the request came too slowly while others were waiting";
            slowest.refuse(Response::problem(408, reason));
            self.pool.run(slowest);
        }
        if let Some((session, _)) = self.awaiting_memory.remove(index) {
            self.pool.run(session);
        }
    }
}

/// What a thread of the pool does with a session.
fn run(
    mut session: Box<Session>,
    server: &Server,
    threads: &Load,
    returned: &Returned,
    poller: &Poller,
) {
    if let Some(pause) = session.serve(server, threads) {
        lock(returned).push((session, pause));
        return poller.wake();
    }

    let is_place_awaited = server.node.memory.connections.is_near_limit();
    drop(session);
    if is_place_awaited {
        poller.wake();
    }
}
