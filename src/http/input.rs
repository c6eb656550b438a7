//! The buffered input of a connection.
//!
//! Bytes are first *buffered*, so that they can be examined, and then *consumed*. A call that ends
//! in a [`Pause`] consumes nothing, so it can simply be repeated later.

use crate::http::pause::Pause;
use crate::http::request_memory::{Need, Reservation, UNKNOWN_BYTES};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use socket2::Socket;
use std::sync::Arc;
use std::time::Instant;

/// The usual size of the buffer, enough for a typical head and a short body. For a longer head it
/// grows in steps of this size.
pub const INPUT_BYTES: usize = 1536;

/// The most header fields in a head, or trailer fields after a body.
pub const MAX_FIELDS: usize = 256;

pub const CRLF: &[u8] = b"\r\n";

/// All offsets in arguments and results are relative to the first unconsumed byte.
pub struct Input {
    socket: Arc<Socket>,
    /// `buffer[start..end]` has been received but not consumed.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    /// Pays for the growth of the buffer, and for all other memory of the current request.
    pub reservation: Reservation,
    /// After this time, reads fail.
    pub deadline: Instant,
    /// Reads that begin before this time are blocking, with the socket's usual timeout. Later reads
    /// are non-blocking. Either kind pauses the request if it gets no input.
    pub blocks_until: Instant,
    pub received_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputError {
    Paused(Pause),
    /// The client has closed its side, or the connection has broken.
    Ended,
    /// The deadline has passed.
    Late,
    TooLong,
    Malformed,
}

impl From<Need> for InputError {
    fn from(need: Need) -> Self {
        Self::Paused(Pause::Memory(need))
    }
}

/// Header or trailer fields that are in the buffer.
pub struct BufferedFields {
    pub count: usize,
    /// The offset after the empty line that ends them.
    pub end: usize,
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
            received_bytes: 0,
        }
    }

    /// The number of unconsumed bytes.
    pub fn buffered(&self) -> usize {
        self.end - self.start
    }

    /// The unconsumed bytes, lent together with the reservation that pays for parsing them.
    pub fn unconsumed(&mut self) -> (&mut [u8], &mut Reservation) {
        (&mut self.buffer[self.start..self.end], &mut self.reservation)
    }

    pub fn consume(&mut self, bytes: usize) -> &[u8] {
        let consumed = self.start..self.start + bytes;
        self.start = consumed.end;
        &self.buffer[consumed]
    }

    pub fn discard_buffered(&mut self) {
        self.start = self.end;
    }

    /// Buffers the line that begins at `from`. Returns the offset after its CRLF, or fails if that
    /// would exceed `limit`.
    pub fn buffer_line(&mut self, from: usize, limit: usize) -> Result<usize, InputError> {
        let mut scanned = from;
        loop {
            let buffered = &self.buffer[self.start..self.end.min(self.start + limit)];
            if let Some(index) = buffered[scanned..].iter().position(|byte| *byte == b'\n') {
                let line_feed = scanned + index;
                let has_cr = buffered[from..line_feed].last() == Some(&b'\r');
                return if has_cr { Ok(line_feed + 1) } else { Err(InputError::Malformed) };
            }

            scanned = buffered.len();
            if scanned == limit {
                return Err(InputError::TooLong);
            }
            self.buffer_more()?;
        }
    }

    /// Buffers the lines from `from` up to an empty one, which has to end within `limit`.
    pub fn buffer_fields(
        &mut self,
        from: usize,
        limit: usize,
    ) -> Result<BufferedFields, InputError> {
        let mut line_start = from;
        for count in 0..=MAX_FIELDS {
            let end = self.buffer_line(line_start, limit)?;
            let is_empty_line = end == line_start + CRLF.len();
            if is_empty_line {
                return Ok(BufferedFields { count, end });
            }
            line_start = end;
        }
        Err(InputError::TooLong)
    }

    /// Adds at least one byte to the buffer.
    pub fn buffer_more(&mut self) -> Result<(), InputError> {
        self.move_to_front();
        if self.buffer.len() < INPUT_BYTES {
            self.grow_to(INPUT_BYTES);
        } else if self.end == self.buffer.len() {
            // The head is incomplete, so the size of the whole request is still unknown.
            self.reservation.take(Need { now: INPUT_BYTES, in_all: UNKNOWN_BYTES })?;
            self.grow_to(self.end + INPUT_BYTES);
        }

        // The buffer is taken out for the call, since `receive` borrows all of `self`.
        let mut buffer = std::mem::take(&mut self.buffer);
        let received = self.receive(&mut buffer[self.end..]);
        self.buffer = buffer;

        self.end += received?;
        Ok(())
    }

    /// Consumes at least one byte and at most `max_bytes`, and returns how many.
    pub fn read_at_most(&mut self, max_bytes: usize, into: &mut [u8]) -> Result<usize, InputError> {
        let wanted = into.len().min(max_bytes);
        if self.buffered() == 0 {
            // Straight into the caller's buffer, so that a large value is not copied.
            return self.receive(&mut into[..wanted]);
        }

        let count = wanted.min(self.buffered());
        into[..count].copy_from_slice(self.consume(count));
        Ok(count)
    }

    fn receive(&mut self, into: &mut [u8]) -> Result<usize, InputError> {
        loop {
            let now = Instant::now();
            if now > self.deadline {
                return Err(InputError::Late);
            }

            let may_block = now < self.blocks_until;
            let flags = if may_block { RecvFlags::empty() } else { RecvFlags::DONTWAIT };
            match recv(&*self.socket, &mut *into, flags) {
                Ok((0, _)) => return Err(InputError::Ended),
                Ok((count, _)) => {
                    self.received_bytes += count as u64;
                    return Ok(count);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Err(InputError::Paused(Pause::Input)),
                Err(_) => return Err(InputError::Ended),
            }
        }
    }

    /// Gives up the reservation, and the part of the buffer that it paid for.
    pub fn release_memory(&mut self) {
        if self.buffer.len() > INPUT_BYTES {
            self.shrink();
        }
        self.reservation.release();
    }

    /// Shrinks the buffer to its unconsumed bytes, except in the middle of a long head.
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

    fn grow_to(&mut self, bytes: usize) {
        self.buffer.reserve_exact(bytes - self.buffer.len());
        self.buffer.resize(bytes, 0);
    }
}
