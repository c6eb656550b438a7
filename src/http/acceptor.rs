//! Accepts client connections for one worker thread.
//!
//! A worker accepts only while the node has room for another connection. Otherwise the worker
//! leaves the listener alone for a while (back-pressure). New clients then wait in the kernel's
//! accept queue, where they cost the container no memory.

use crate::api::problems::ProblemKind;
use crate::node::memory::CLIENT_BUFFER_BYTES;
use crate::node::{Counter, Node};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::listeners::{RETRY_PAUSE, Transport};
use crate::sys::poller::Poller;
use crate::sys::socket_buffers::fix_receive_buffer;
use rustix::event::epoll::EventFlags;
use socket2::Socket;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Instant;

/// A listener's token in the poller is this plus its index.
pub const FIRST_LISTENER_TOKEN: u64 = 1 << 32;

const LISTENER_EVENTS: EventFlags = EventFlags::IN.union(EventFlags::EXCLUSIVE);

static ERROR_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

pub struct ClientAcceptor {
    poller: Arc<Poller>,
    listeners: Vec<Listener>,
    /// The listeners take turns, so that a crowd at one does not keep the others' clients out.
    next_index: usize,
}

struct Listener {
    socket: Arc<Socket>,
    transport: Transport,
    state: ListenerState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ListenerState {
    Empty,
    Reported,
    /// Until its queue is empty, the listener is not in the poller, which would keep reporting it.
    Postponed {
        until: Instant,
    },
}

impl ClientAcceptor {
    pub fn new(poller: Arc<Poller>, sockets: &[Arc<Socket>]) -> io::Result<Self> {
        let mut listeners = Vec::new();
        for (token, socket) in (FIRST_LISTENER_TOKEN..).zip(sockets) {
            socket.set_nonblocking(true)?;
            poller.add(socket, token, LISTENER_EVENTS)?;

            let transport = Transport::of(socket)?;
            let socket = socket.clone();
            listeners.push(Listener { socket, transport, state: ListenerState::Empty });
        }
        Ok(Self { poller, listeners, next_index: 0 })
    }

    /// A connection announces its window in the handshake, so it must inherit its small buffer.
    pub fn shrink_receive_buffers(&self) {
        for listener in &self.listeners {
            fix_receive_buffer(&listener.socket, CLIENT_BUFFER_BYTES);
        }
    }

    pub fn note_reported(&mut self, token: u64) {
        self.listeners[(token - FIRST_LISTENER_TOKEN) as usize].state = ListenerState::Reported;
    }

    /// Whether clients may be waiting that the poller will not report.
    pub fn is_postponed(&self) -> bool {
        self.listeners
            .iter()
            .any(|listener| matches!(listener.state, ListenerState::Postponed { .. }))
    }

    /// The next connection, if one waits and there is room for it.
    pub fn accept(&mut self, node: &Node) -> Option<(Socket, Transport)> {
        (0..self.listeners.len()).find_map(|_| {
            self.next_index = (self.next_index + 1) % self.listeners.len();
            self.accept_from(self.next_index, node)
        })
    }

    fn accept_from(&mut self, index: usize, node: &Node) -> Option<(Socket, Transport)> {
        let Listener { ref socket, transport, state } = self.listeners[index];
        match state {
            ListenerState::Empty => return None,
            ListenerState::Postponed { until } if Instant::now() < until => return None,
            _ => {}
        }

        let memory = &node.memory;
        if transport == Transport::Unix && memory.is_exhausted_by_unix_sockets() {
            self.postpone(index, Instant::now() + RETRY_PAUSE);
            return None;
        }
        if !memory.connections.may_open_another() {
            memory.connections.set_has_backlog(true);
            self.postpone(index, Instant::now());
            return None;
        }

        match socket.accept() {
            Ok((accepted, _)) => return Some((accepted, transport)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.note_empty(index, node),
            Err(error) => {
                ERROR_LOG.warn(format_args!("cannot accept HTTP connections: {error}"));
                self.postpone(index, Instant::now() + RETRY_PAUSE);
            }
        }
        None
    }

    fn postpone(&mut self, index: usize, until: Instant) {
        let listener = &mut self.listeners[index];
        if listener.state == ListenerState::Reported {
            self.poller.remove(&listener.socket);
        }
        listener.state = ListenerState::Postponed { until };
    }

    fn note_empty(&mut self, index: usize, node: &Node) {
        let listener = &mut self.listeners[index];
        let token = FIRST_LISTENER_TOKEN + index as u64;
        if listener.state == ListenerState::Reported
            || self.poller.add(&listener.socket, token, LISTENER_EVENTS).is_ok()
        {
            listener.state = ListenerState::Empty;
        }
        if !self.is_postponed() {
            node.memory.connections.set_has_backlog(false);
        }
    }
}

/// Reports that connections are near their limit, with a warning when such a period begins.
pub fn report_near_limit(node: &Node, are_most_silent: impl FnOnce() -> bool) {
    let incident = "client connections have reached their limit in the last minute";
    node.note_incident(ProblemKind::ConnectionLimit, incident);

    if node.memory.connections.note_near_limit() {
        warn_of_limit(node, are_most_silent());
    }
}

fn warn_of_limit(node: &Node, are_most_silent: bool) {
    let connections = &node.memory.connections;
    let cause = if are_most_silent {
        "most are idle, so the application leaks them or keeps too large a pool"
    } else {
        "most are new, so the application sends a burst of requests or leaks them quickly"
    };
    let remedy = if connections.is_limited_by_descriptors() {
        "the limit on open files"
    } else if node.config.max_connections == Some(connections.limit() as u64) {
        "MAX_CONNECTIONS"
    } else if node.memory.is_charged_for_tcp() {
        "the container's memory limit"
    } else {
        "the container's memory limit, or set MAX_CONNECTIONS"
    };

    node.metrics.count(Counter::ConnectionLimitReached);
    log::warn!(
        "client connections are at their limit of {}: {cause}; further connections have to queue; \
         to allow more, raise {remedy}",
        connections.limit()
    );
}
