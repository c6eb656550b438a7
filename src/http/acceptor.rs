//! Accepts clients while there is room for them. The others wait in the kernel's accept queue, where
//! they cost the container nothing.

use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::poller::Poller;
use socket2::Socket;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Its listeners have the tokens from 0 on in the poller.
pub struct Acceptor {
    poller: Arc<Poller>,
    listeners: Vec<Listener>,
    errors: Limiter,
}

struct Listener {
    socket: Socket,
    is_tcp: bool,
    /// Since when connections have been waiting in its queue. Meanwhile it is not in the poller, which
    /// would report it all the time.
    backlog_since: Option<Instant>,
}

impl Acceptor {
    pub fn new(poller: Arc<Poller>, sockets: Vec<Socket>) -> io::Result<Self> {
        let mut listeners = Vec::new();
        for (token, socket) in (0..).zip(sockets) {
            socket.set_nonblocking(true)?;
            poller.add(&socket, token)?;
            let is_tcp = socket.local_addr()?.as_socket().is_some();
            listeners.push(Listener { socket, is_tcp, backlog_since: None });
        }
        Ok(Self { poller, listeners, errors: Limiter::new(MAX_LINES_A_MINUTE) })
    }

    pub fn listeners(&self) -> usize {
        self.listeners.len()
    }

    /// The listeners that may have a connection, given the tokens that the poller has reported.
    pub fn pending(&self, tokens: &[u64]) -> Vec<usize> {
        let is_pending = |index: &usize| {
            self.listeners[*index].backlog_since.is_some() || tokens.contains(&(*index as u64))
        };
        (0..self.listeners.len()).filter(is_pending).collect()
    }

    pub fn is_tcp(&self, index: usize) -> bool {
        self.listeners[index].is_tcp
    }

    /// The next connection of a listener.
    pub fn accept(&mut self, index: usize) -> Option<Socket> {
        let listener = &mut self.listeners[index];
        match listener.socket.accept() {
            Ok((socket, _)) => return Some(socket),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                let has_had_backlog = listener.backlog_since.is_some();
                if has_had_backlog && self.poller.add(&listener.socket, index as u64).is_ok() {
                    listener.backlog_since = None;
                }
            }
            Err(error) => {
                self.errors.warn(format_args!("cannot accept HTTP connections: {error}"));
                self.postpone(index);
            }
        }
        None
    }

    /// Leaves a listener's connections in its queue. It stays [`Acceptor::pending`].
    pub fn postpone(&mut self, index: usize) {
        let listener = &mut self.listeners[index];
        if listener.backlog_since.is_none() {
            self.poller.remove(&listener.socket);
            listener.backlog_since = Some(Instant::now());
        }
    }

    /// For how long a queue has not been empty, if one is not.
    pub fn backlog_age(&self) -> Option<Duration> {
        self.listeners.iter().filter_map(|it| it.backlog_since).min().map(|since| since.elapsed())
    }
}
