//! The buffered input of a connection. Whatever is interrupted by a [`Pause`] can be repeated later.

use crate::http::request_memory::{Need, Reservation};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use socket2::Socket;
use std::sync::Arc;
use std::time::Instant;

/// The buffer holds a typical head and a short body. It grows only while a head is longer.
pub const INPUT_BYTES: usize = 1536;

/// What a connection waits for, without a thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pause {
    /// More from its client.
    Input,
    Memory(Need),
    /// Its next turn: it could go on, but others have waited longer.
    Turn,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputError {
    Paused(Pause),
    Ended,
    Late,
    TooLong,
    Malformed,
}

impl From<Need> for InputError {
    fn from(need: Need) -> Self {
        Self::Paused(Pause::Memory(need))
    }
}

/// Offsets count from the first byte that has not been consumed.
pub struct Input {
    socket: Arc<Socket>,
    /// `buffer[start..end]` has been received but not consumed.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    /// For a buffer that has grown, and for everything else that the current request takes.
    pub reservation: Reservation,
    /// After this, reads fail.
    pub deadline: Instant,
    /// Until then a read waits for input, up to the socket's timeout, before it pauses.
    pub blocks_until: Instant,
    /// All bytes so far.
    pub received: u64,
}

impl Input {
    pub fn new(socket: Arc<Socket>, reservation: Reservation, deadline: Instant) -> Self {
        Self {
            socket,
            buffer: Vec::new(),
            start: 0,
            end: 0,
            reservation,
            deadline,
            blocks_until: Instant::now(),
            received: 0,
        }
    }

    pub fn buffered(&self) -> usize {
        self.end - self.start
    }

    /// The buffered bytes, and the reservation for what is made of them.
    pub fn unconsumed(&mut self) -> (&mut [u8], &mut Reservation) {
        (&mut self.buffer[self.start..self.end], &mut self.reservation)
    }

    pub fn consume(&mut self, bytes: usize) -> &[u8] {
        self.start += bytes;
        &self.buffer[self.start - bytes..self.start]
    }

    pub fn discard_buffered(&mut self) {
        self.start = self.end;
    }

    /// Buffers the line at `from`, and returns the offset after its CRLF, at most `limit`.
    pub fn line_end(&mut self, from: usize, limit: usize) -> Result<usize, InputError> {
        let mut scanned = from;
        loop {
            let buffered = &self.buffer[self.start..self.end.min(self.start + limit)];
            if let Some(index) = buffered[scanned..].iter().position(|byte| *byte == b'\n') {
                let has_cr = buffered[from..scanned + index].last() == Some(&b'\r');
                return if has_cr { Ok(scanned + index + 1) } else { Err(InputError::Malformed) };
            }

            scanned = buffered.len();
            if scanned == limit {
                return Err(InputError::TooLong);
            }
            self.buffer_more()?;
        }
    }

    /// Adds at least one byte to the buffer.
    pub fn buffer_more(&mut self) -> Result<(), InputError> {
        self.move_to_front();
        if self.buffer.len() < INPUT_BYTES {
            self.resize(INPUT_BYTES);
        } else if self.end == self.buffer.len() {
            // Nobody knows yet what body follows this head.
            self.reservation.take(Need { now: INPUT_BYTES, in_all: usize::MAX })?;
            self.resize(self.end + INPUT_BYTES);
        }

        let mut buffer = std::mem::take(&mut self.buffer);
        let count = self.receive(&mut buffer[self.end..]);
        self.buffer = buffer;
        self.end += count?;
        Ok(())
    }

    /// Reads at least one byte.
    pub fn read(&mut self, into: &mut [u8]) -> Result<usize, InputError> {
        match into.len().min(self.buffered()) {
            // Straight to the caller's buffer, so that a large value is not copied.
            0 => self.receive(into),
            count => {
                into[..count].copy_from_slice(self.consume(count));
                Ok(count)
            }
        }
    }

    fn receive(&mut self, into: &mut [u8]) -> Result<usize, InputError> {
        loop {
            let now = Instant::now();
            if now > self.deadline {
                return Err(InputError::Late);
            }

            let flags =
                if now < self.blocks_until { RecvFlags::empty() } else { RecvFlags::DONTWAIT };
            match recv(&*self.socket, &mut *into, flags) {
                Ok((count @ 1.., _)) => {
                    self.received += count as u64;
                    return Ok(count);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Err(InputError::Paused(Pause::Input)),
                _ => return Err(InputError::Ended),
            }
        }
    }

    /// Gives up the reservation, and whatever part of the buffer it paid for.
    pub fn release_memory(&mut self) {
        if self.buffer.len() > INPUT_BYTES {
            self.shrink();
        }
        self.reservation.release();
    }

    /// Frees what the buffer does not need, unless it is in the middle of a long head.
    pub fn shrink(&mut self) {
        if self.buffered() < INPUT_BYTES {
            self.buffer = self.buffer[self.start..self.end].to_vec();
            self.start = 0;
            self.end = self.buffer.len();
        }
    }

    fn move_to_front(&mut self) {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
    }

    fn resize(&mut self, bytes: usize) {
        self.buffer.reserve_exact(bytes - self.buffer.len());
        self.buffer.resize(bytes, 0);
    }
}
