//! Waiting for input on many sockets in one thread, with epoll.

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::Duration;

/// The most sockets that one wait reports. The next one reports the others.
const MAX_EVENTS: usize = 64;

/// The token of the descriptor that [`Poller::wake`] writes to.
const WAKE_UP: u64 = u64::MAX;

/// A set of sockets, each known by a *token*: a number that the caller chooses.
pub struct Poller {
    epoll: OwnedFd,
    wake_up: OwnedFd,
}

impl Poller {
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let wake_up = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;

        let poller = Self { epoll, wake_up };
        poller.add(&poller.wake_up, WAKE_UP)?;
        Ok(poller)
    }

    pub fn add(&self, socket: impl AsFd, token: u64) -> io::Result<()> {
        Ok(epoll::add(&self.epoll, socket, EventData::new_u64(token), EventFlags::IN)?)
    }

    pub fn remove(&self, socket: impl AsFd) {
        // It fails only for a socket that is not in the set.
        let _ = epoll::delete(&self.epoll, socket);
    }

    /// Waits until sockets have input or have ended, and returns their tokens. The timeout, a
    /// signal or [`Poller::wake`] may end the wait with no tokens.
    pub fn wait(&self, timeout: Option<Duration>) -> Vec<u64> {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let mut buffer = [MaybeUninit::uninit(); MAX_EVENTS];
        let Ok((events, _)) = epoll::wait(&self.epoll, &mut buffer, timeout.as_ref()) else {
            return Vec::new();
        };

        let mut tokens: Vec<u64> = events.iter().map(|event| event.data.u64()).collect();
        if tokens.contains(&WAKE_UP) {
            // Reading the eventfd's counter resets it.
            let _ = rustix::io::read(&self.wake_up, &mut [0; size_of::<u64>()]);
            tokens.retain(|token| *token != WAKE_UP);
        }
        tokens
    }

    /// Ends the current or the next wait, from any thread.
    pub fn wake(&self) {
        let _ = rustix::io::write(&self.wake_up, &1_u64.to_ne_bytes());
    }

    /// How many file descriptors the process had open once this poller was created. Each new
    /// descriptor gets the lowest free number, so all numbers up to that of `wake_up` were in use.
    pub fn descriptors_at_creation(&self) -> usize {
        self.wake_up.as_raw_fd() as usize + 1
    }
}
