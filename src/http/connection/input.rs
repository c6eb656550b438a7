//! The buffered input of a connection.
//!
//! Bytes are first read into a buffer, where the caller can examine them, and are consumed
//! afterwards. A call that would have to wait returns a [`Pause`] and consumes nothing, so the
//! caller can simply repeat it later.

use crate::http::pause::Pause;
use crate::node::Memory;
use crate::node::memory::{CLIENT_BUFFER_BYTES, Need, RequestReservation, UNKNOWN_BYTES};
use crate::sys::socket_buffers::fix_receive_buffer;
use crate::sys::sync::Permit;
use memchr::memchr;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use socket2::Socket;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The usual size of the buffer, enough for a typical head and a short body. For a longer head it
/// grows in steps of this size.
pub const INPUT_BYTES: usize = 1536;

/// The most header fields in a head, or trailer fields after a body.
pub const MAX_FIELDS: usize = 256;

/// A connection that is silent for this long is closed, even in the middle of a head.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// A client that sends as fast as we read gets this many reads before the others get theirs.
const MAX_READS_AT_ONCE: u32 = 32;

/// The receive buffer of a connection that uploads, if memory is plentiful.
const WIDE_RECEIVE_BUFFER_BYTES: usize = 64 * 1024;

pub const CRLF: &[u8] = b"\r\n";

/// All offsets in arguments and results are relative to the first unconsumed byte.
pub struct Input {
    socket: Arc<Socket>,
    /// `buffer[start..end]` has been received but not consumed.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    /// Pays for the growth of the buffer, and for all other memory of the current request.
    pub reservation: RequestReservation,
    /// After this time, reads fail.
    deadline: Instant,
    silent_since: Instant,
    pending: Pending,
    reads_in_a_row: u32,
    received_bytes: u64,
    receive_buffer: ReceiveBuffer,
}

/// The kernel's buffer.
enum ReceiveBuffer {
    /// It costs the container nothing, and grows as the kernel likes.
    Free,
    Small,
    /// TCP cannot take back a window, so the reservation lasts as long as the connection.
    Wide {
        _permit: Permit,
    },
}

/// What the kernel has for us, by the events on the socket. Knowing that saves a futile read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pending {
    Nothing,
    Unknown,
    /// The end of the input, perhaps after further bytes.
    End,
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

/// Header or trailer fields that are in the buffer.
pub struct BufferedFields {
    pub count: usize,
    /// The offset after the empty line that ends them.
    pub end: usize,
}

impl Input {
    pub fn new(socket: Arc<Socket>, reservation: RequestReservation, time_limit: Duration) -> Self {
        let now = Instant::now();
        Self {
            socket,
            buffer: Vec::new(),
            start: 0,
            end: 0,
            reservation,
            deadline: now + time_limit,
            silent_since: now,
            pending: Pending::Unknown,
            reads_in_a_row: 0,
            received_bytes: 0,
            receive_buffer: ReceiveBuffer::Free,
        }
    }

    /// Records that something has happened on the socket.
    pub fn note_event(&mut self, has_client_closed: bool) {
        self.pending = if has_client_closed { Pending::End } else { Pending::Unknown };
        self.reads_in_a_row = 0;
    }

    pub fn has_client_closed(&self) -> bool {
        self.pending == Pending::End
    }

    /// Whether there is nothing to read until the next event.
    pub fn is_exhausted(&self) -> bool {
        self.pending == Pending::Nothing && self.buffered() == 0
    }

    /// Gives the client this much time from now.
    pub fn allow(&mut self, time: Duration) {
        self.silent_since = Instant::now();
        self.deadline = self.silent_since + time;
    }

    pub fn silent_since(&self) -> Instant {
        self.silent_since
    }

    /// Whether the client sends too slowly to keep the memory that others wait for.
    pub fn must_give_way(&mut self) -> bool {
        self.reservation.must_give_way(self.received_bytes)
    }

    /// When reads begin to fail.
    #[inline]
    pub fn late_at(&self) -> Instant {
        self.deadline.min(self.silent_since + IDLE_TIMEOUT)
    }

    /// The number of unconsumed bytes.
    pub fn buffered(&self) -> usize {
        self.end - self.start
    }

    /// The unconsumed bytes, lent together with the reservation that pays for parsing them.
    #[inline]
    pub fn unconsumed(&mut self) -> (&mut [u8], &mut RequestReservation) {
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
    #[inline(always)]
    pub fn buffer_line(&mut self, from: usize, limit: usize) -> Result<usize, InputError> {
        let mut scanned = from;
        while scanned < limit {
            if scanned == self.buffered() {
                self.buffer_more()?;
            }

            let buffered = &self.buffer[self.start..self.end.min(self.start + limit)];
            if let Some(index) = memchr(b'\n', &buffered[scanned..]) {
                let line_feed = scanned + index;
                let has_cr = line_feed > from && buffered[line_feed - 1] == b'\r';
                return if has_cr { Ok(line_feed + 1) } else { Err(InputError::Malformed) };
            }
            scanned = buffered.len();
        }
        Err(InputError::TooLong)
    }

    /// Buffers the lines from `from` up to an empty one, which has to end within `limit`.
    pub fn buffer_fields(
        &mut self,
        from: usize,
        limit: usize,
    ) -> Result<BufferedFields, InputError> {
        let mut line_start = from;
        for count in 0..MAX_FIELDS + 1 {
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
            let need = Need { now: INPUT_BYTES, in_all: UNKNOWN_BYTES };
            self.reservation.take(need).map_err(|queued| InputError::Paused(queued.into()))?;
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

    /// Discards input until the client closes its side, or has sent `max_bytes` since
    /// [`Self::reset_received_bytes`]. Returns the pause if neither has happened yet.
    pub fn discard_to_end(&mut self, max_bytes: usize) -> Option<Pause> {
        while self.received_bytes < max_bytes as u64 {
            match self.buffer_more() {
                Ok(()) => self.discard_buffered(),
                Err(InputError::Paused(pause)) => return Some(pause),
                Err(_) => break,
            }
        }
        None
    }

    pub fn reset_received_bytes(&mut self) {
        self.received_bytes = 0;
    }

    fn receive(&mut self, into: &mut [u8]) -> Result<usize, InputError> {
        let now = Instant::now();
        if now >= self.late_at() {
            return Err(InputError::Late);
        }
        if self.pending == Pending::Nothing {
            return Err(InputError::Paused(Pause::Input));
        }
        if self.reads_in_a_row == MAX_READS_AT_ONCE {
            self.reads_in_a_row = 0;
            return Err(InputError::Paused(Pause::Others));
        }

        self.reads_in_a_row += 1;
        let count = match recv(&*self.socket, &mut *into, RecvFlags::DONTWAIT) {
            Ok((count @ 1.., _)) => count,
            Err(Errno::AGAIN) => return Err(InputError::Paused(Pause::Input)),
            _ => return Err(InputError::Ended),
        };

        // A long request may be held up by a small window, which this read has just opened again.
        let is_drained = count < into.len() && self.reservation.is_empty();
        if is_drained && self.pending == Pending::Unknown {
            self.pending = Pending::Nothing;
        }

        self.silent_since = now;
        self.received_bytes += count as u64;
        Ok(count)
    }

    pub fn shrink_receive_buffer(&mut self) {
        fix_receive_buffer(&*self.socket, CLIENT_BUFFER_BYTES);
        self.receive_buffer = ReceiveBuffer::Small;
    }

    /// Lets a body of this length arrive faster, if memory is plentiful.
    pub fn widen_receive_buffer(&mut self, memory: &Memory, body_bytes: usize) {
        let is_small = matches!(self.receive_buffer, ReceiveBuffer::Small);
        if !is_small || body_bytes <= CLIENT_BUFFER_BYTES {
            return;
        }

        if let Some(_permit) = memory.responses.take_spare_for_speed(WIDE_RECEIVE_BUFFER_BYTES) {
            fix_receive_buffer(&*self.socket, WIDE_RECEIVE_BUFFER_BYTES);
            self.receive_buffer = ReceiveBuffer::Wide { _permit };
        }
    }

    /// Takes the `spare` buffer, unless this input has kept one.
    pub fn borrow_buffer(&mut self, spare: &mut Vec<u8>) {
        if self.buffer.is_empty() {
            std::mem::swap(&mut self.buffer, spare);
        }
    }

    /// Makes a buffer of the usual size the `spare` one, if all its bytes are consumed.
    pub fn return_buffer(&mut self, spare: &mut Vec<u8>) {
        if self.buffered() == 0 && self.buffer.len() <= INPUT_BYTES {
            *spare = std::mem::take(&mut self.buffer);
            self.start = 0;
            self.end = 0;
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
    fn shrink(&mut self) {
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
