//! Writing to a client that may be slow.
//!
//! By default, the kernel queues megabytes for a client that does not read, and keeps them even
//! after we have closed the socket. So we keep the send queue short: the kernel then takes only one
//! packet more than the client has room for. A large response counts as sent only when that last
//! packet has left too. The memory reserved for the response therefore covers all that the kernel
//! holds.

use super::head_buffer::HeadBuffer;
use crate::node::memory::{RateMeter, ResponseReservation, SMALL_RESPONSE_BYTES};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A client that reads nothing for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Without `MSG_EOR`, the kernel would add further responses to the packet that waits.
const SEND_FLAGS: i32 = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL | libc::MSG_EOR;

/// What is being sent: a response, or some events of a feed.
pub struct Output {
    socket: Arc<Socket>,
    pub head: HeadBuffer,
    pub body: Vec<u8>,
    /// Pays for the body.
    pub reservation: ResponseReservation,
    sent_bytes: usize,
    /// Set only after an incomplete write, so that the usual response reads no clock here.
    delay: Option<Delay>,
    has_short_queue: bool,
}

struct Delay {
    rate: RateMeter,
    advanced_at: Instant,
}

/// Why something was not sent to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unsent {
    /// The client has to read first.
    MustWait,
    /// The client has stopped reading, or is slow while others need the response's memory.
    TooSlow,
    ClientLeft,
}

impl Output {
    pub fn new(socket: Arc<Socket>, reservation: ResponseReservation) -> Self {
        Self {
            socket,
            head: HeadBuffer::default(),
            body: Vec::new(),
            reservation,
            sent_bytes: 0,
            delay: None,
            has_short_queue: false,
        }
    }

    pub fn shorten_queue(&mut self) {
        // For TCP only the unsent data is limited. Its send buffer also holds what is sent but not
        // acknowledged, so with a small buffer writes would wait for each delayed acknowledgement.
        self.has_short_queue = self.socket.set_tcp_notsent_lowat(1).is_ok();
    }

    pub fn is_empty(&self) -> bool {
        self.head.is_empty() && self.body.is_empty()
    }

    /// Sends as much as the client takes, usually all in one system call. In the end it returns the
    /// body's buffer, and the caller releases the reservation.
    pub fn send(&mut self) -> Result<Vec<u8>, Unsent> {
        while self.sent_bytes < self.head.bytes().len() + self.body.len() {
            let head = self.head.bytes();
            let sent_of_head = self.sent_bytes.min(head.len());
            let sent_of_body = self.sent_bytes - sent_of_head;
            let unsent =
                [IoSlice::new(&head[sent_of_head..]), IoSlice::new(&self.body[sent_of_body..])];

            match self.socket.send_vectored_with_flags(&unsent, SEND_FLAGS) {
                Ok(count) => self.sent_bytes += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(self.block()),
                Err(_) => return Err(Unsent::ClientLeft),
            }
            if let Some(delay) = &mut self.delay {
                delay.advanced_at = Instant::now();
            }
        }
        if self.body.len() > SMALL_RESPONSE_BYTES {
            self.flush()?;
        }

        self.head.clear();
        self.sent_bytes = 0;
        self.delay = None;
        Ok(std::mem::take(&mut self.body))
    }

    /// Succeeds once a short queue is empty.
    pub fn flush(&mut self) -> Result<(), Unsent> {
        if self.is_queue_full() { Err(self.block()) } else { Ok(()) }
    }

    fn is_queue_full(&self) -> bool {
        let socket = &mut [PollFd::new(&*self.socket, PollFlags::OUT)];
        self.has_short_queue && poll(socket, Some(&Timespec::default())) == Ok(0)
    }

    fn block(&mut self) -> Unsent {
        let now = Instant::now();
        let delay =
            self.delay.get_or_insert(Delay { rate: RateMeter::start(0, now), advanced_at: now });

        let has_stopped = now - delay.advanced_at >= WRITE_TIMEOUT;
        let is_slow = delay.rate.is_slow(self.sent_bytes as u64, now);
        if has_stopped || (is_slow && self.reservation.must_give_way()) {
            return Unsent::TooSlow;
        }
        Unsent::MustWait
    }

    /// Takes the `spare` buffer for heads, unless one is still being sent.
    pub fn borrow_buffer(&mut self, spare: &mut HeadBuffer) {
        if self.head.is_empty() {
            std::mem::swap(&mut self.head, spare);
        }
    }

    /// Makes the buffer for heads the `spare` one, unless it is in use.
    pub fn return_buffer(&mut self, spare: &mut HeadBuffer) {
        if self.head.is_empty() {
            *spare = std::mem::take(&mut self.head);
        }
    }
}

impl Drop for Output {
    /// Resets a connection that is given up with data unsent, so that the kernel frees that at
    /// once.
    fn drop(&mut self) {
        if !self.is_empty() || self.is_queue_full() {
            let _ = self.socket.set_linger(Some(Duration::ZERO));
        }
    }
}
