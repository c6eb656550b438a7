//! The listeners for clients.
//!
//! The dispatcher accepts connections only while it has room for them. Otherwise it *postpones* a
//! listener: its clients then wait in the kernel's accept queue, where they cost the container no
//! memory.

use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::poller::Poller;
use socket2::Socket;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A listener is known by its index, which is also its token in the poller.
pub struct Acceptor {
    poller: Arc<Poller>,
    listeners: Vec<Listener>,
    error_log: Limiter,
}

/// How a client is connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Tcp,
    Unix,
}

struct Listener {
    socket: Socket,
    transport: Transport,
    /// Set until the accept queue is empty again. Meanwhile the listener is not in the poller,
    /// which would report it all the time.
    postponed_since: Option<Instant>,
}

impl Acceptor {
    pub fn new(poller: Arc<Poller>, sockets: Vec<Socket>) -> io::Result<Self> {
        let mut listeners = Vec::new();
        for (token, socket) in (0..).zip(sockets) {
            socket.set_nonblocking(true)?;
            poller.add(&socket, token)?;

            let has_ip_address = socket.local_addr()?.as_socket().is_some();
            let transport = if has_ip_address { Transport::Tcp } else { Transport::Unix };
            listeners.push(Listener { socket, transport, postponed_since: None });
        }
        Ok(Self { poller, listeners, error_log: Limiter::new(MAX_LINES_A_MINUTE) })
    }

    /// The lowest token in the poller that no listener uses.
    pub fn first_free_token(&self) -> u64 {
        self.listeners.len() as u64
    }

    /// The listeners that may have a connection: postponed ones, and those the poller has reported.
    pub fn pending(&self, ready_tokens: &[u64]) -> Vec<usize> {
        let is_pending = |&index: &usize| {
            let is_postponed = self.listeners[index].postponed_since.is_some();
            is_postponed || ready_tokens.contains(&(index as u64))
        };
        (0..self.listeners.len()).filter(is_pending).collect()
    }

    pub fn transport(&self, index: usize) -> Transport {
        self.listeners[index].transport
    }

    /// Takes the next connection from a listener's queue, without blocking.
    pub fn accept(&mut self, index: usize) -> Option<Socket> {
        match self.listeners[index].socket.accept() {
            Ok((socket, _)) => return Some(socket),
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.end_postponement(index),
            Err(error) => {
                self.error_log.warn(format_args!("cannot accept HTTP connections: {error}"));
                self.postpone(index);
            }
        }
        None
    }

    /// Leaves a listener's connections in its queue for now.
    pub fn postpone(&mut self, index: usize) {
        let listener = &mut self.listeners[index];
        if listener.postponed_since.is_none() {
            self.poller.remove(&listener.socket);
            listener.postponed_since = Some(Instant::now());
        }
    }

    fn end_postponement(&mut self, index: usize) {
        let listener = &mut self.listeners[index];
        if listener.postponed_since.is_none() {
            return;
        }

        if self.poller.add(&listener.socket, index as u64).is_ok() {
            listener.postponed_since = None;
        }
    }

    /// The longest time for which a listener has been postponed; `None` if no listener is.
    pub fn postponed_for(&self) -> Option<Duration> {
        let earliest =
            self.listeners.iter().filter_map(|listener| listener.postponed_since).min()?;
        Some(earliest.elapsed())
    }
}
