//! One client connection: buffered reading of heads and bodies, and writing with deadlines.

use crate::api::{Head, Response};
use crate::http::head::{self, Transfer, bad_request};
use crate::http::response::encode_head;
use socket2::Socket;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The input buffer holds a typical head and a short body. It grows only while a head is longer.
const INPUT_BYTES: usize = 1536;

const MAX_FIELDS: usize = 256;
const MAX_CHUNK_HEADER_BYTES: usize = 256 + "\r\n".len();
const MAX_TRAILER_BYTES: usize = 8 * 1024;

/// The most that is read and thrown away, of an unwanted body or before closing.
pub const MAX_DISCARDED_BYTES: usize = 16 * 1024 * 1024;

/// The time for a whole head, counted from the previous response, and for a whole body.
const MAX_HEAD_TIME: Duration = Duration::from_secs(100);
const MAX_BODY_TIME: Duration = Duration::from_secs(30);

/// How long a client has to close its side after the last response.
const MAX_LINGER: Duration = Duration::from_secs(2);

/// A client that reads nothing for this long is disconnected.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a blocked write checks whether other requests need its memory, and from when on.
const WRITE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const WRITE_GRACE: Duration = Duration::from_millis(250);

/// A slower client loses its memory when other requests are waiting for it.
const MIN_BYTES_PER_SECOND: u64 = 256 * 1024;

pub struct HttpConnection {
    /// Shared with the threads that check whether the client has left, or interrupt its upload.
    pub socket: Arc<Socket>,
    /// Describes the current request.
    pub transfer: Transfer,
    /// `input[start..end]` has been received but not consumed.
    input: Vec<u8>,
    start: usize,
    end: usize,
    pending: PendingBody,
    deadline: Instant,
    /// Reused for the head of each response.
    output: String,
}

/// The next part of the current request's body.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PendingBody {
    /// This many bytes, at least one, of the body or of a chunk.
    Data(usize),
    ChunkHeader,
    /// The CRLF after a chunk's data.
    ChunkEnd,
    Done,
    /// After an error, the start of the next request cannot be found.
    Lost,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum InputError {
    Ended,
    Late,
    TooLong,
    Malformed,
}

/// Why a response was cut short. Nothing may be written after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutShort {
    ClientLeft,
    TooSlow,
}

impl HttpConnection {
    /// Sets the timeouts on the socket itself: under gVisor, and for Unix sockets, it does not inherit
    /// them from its listener.
    pub fn new(socket: Arc<Socket>, idle_timeout: Duration) -> io::Result<Self> {
        socket.set_read_timeout(Some(idle_timeout))?;
        socket.set_write_timeout(Some(WRITE_CHECK_INTERVAL))?;
        Ok(Self {
            socket,
            transfer: Transfer::default(),
            input: Vec::new(),
            start: 0,
            end: 0,
            pending: PendingBody::Done,
            deadline: Instant::now(),
            output: String::new(),
        })
    }

    /// Reads the next head and lends it to `visit`, which is not called if the client has left or timed
    /// out. After an error the connection is good only for sending that response.
    pub fn read_head(
        &mut self,
        max_bytes: usize,
        visit: &mut dyn FnMut(&Head<'_>),
    ) -> Result<(), Response> {
        let refuse = |error| match error {
            InputError::Ended | InputError::Late => Ok(()),
            InputError::Malformed => Err(bad_request("lines must end with CRLF")),
            InputError::TooLong => Err(Response::problem(
                431,
                format_args!("the head exceeds {max_bytes} bytes or {MAX_FIELDS} headers"),
            )),
        };
        self.transfer = Transfer::default();
        self.deadline = Instant::now() + MAX_HEAD_TIME;
        let mut line = self.line_end(0, max_bytes);
        // One empty line may precede a request (RFC 9112, section 2.2).
        if line == Ok(2) {
            self.start += 2;
            line = self.line_end(0, max_bytes);
        }
        // Checked at once, so that a client of another protocol is not left waiting.
        if let Ok(end) = line {
            head::normalize_version(&mut self.input[self.start..][..end])?;
        }
        let (end, fields) = match line.and_then(|end| self.fields_end(end, max_bytes)) {
            Ok(found) => found,
            Err(error) => return refuse(error),
        };
        self.transfer = head::parse(self.consume(end), fields, visit)?;
        self.pending = match self.transfer.length {
            Some(0) => PendingBody::Done,
            Some(length) => PendingBody::Data(length),
            None => PendingBody::ChunkHeader,
        };
        if self.has_unread_body() {
            self.deadline = Instant::now() + MAX_BODY_TIME;
        }
        if self.input.len() > INPUT_BYTES {
            self.release_buffers();
        }
        Ok(())
    }

    pub fn has_unread_body(&self) -> bool {
        self.pending != PendingBody::Done
    }

    /// Whether the body has no bytes left, which for a chunked one takes a read to find out.
    pub fn is_body_empty(&mut self) -> Result<bool, Response> {
        if self.transfer.length.is_none() {
            self.read_body(&mut [])?;
        }
        Ok(!self.has_unread_body())
    }

    /// Reads part of the body, like [`Read::read`].
    pub fn read_body(&mut self, into: &mut [u8]) -> Result<usize, Response> {
        self.decode_body(into).map_err(|error| {
            self.pending = PendingBody::Lost;
            match error {
                InputError::Ended => bad_request("the body is truncated"),
                InputError::Late => {
                    let limit = MAX_BODY_TIME.as_secs();
                    Response::problem(408, format_args!("the body took longer than {limit} s"))
                }
                _ => bad_request("the body is malformed: invalid chunked encoding"),
            }
        })
    }

    fn decode_body(&mut self, into: &mut [u8]) -> Result<usize, InputError> {
        if std::mem::take(&mut self.transfer.awaits_continue) {
            let sent = self.send([b"HTTP/1.1 100 Continue\r\n\r\n", b""], &|| false);
            sent.map_err(|_| InputError::Ended)?;
        }
        let remaining = loop {
            self.pending = match self.pending {
                PendingBody::Data(remaining) if !into.is_empty() => break remaining,
                PendingBody::Data(_) | PendingBody::Done => return Ok(0),
                PendingBody::ChunkHeader => self.read_chunk_header()?,
                PendingBody::ChunkEnd => {
                    let end = self.line_end(0, 2)?;
                    self.consume(end);
                    PendingBody::ChunkHeader
                }
                PendingBody::Lost => return Err(InputError::Malformed),
            };
        };
        let wanted = into.len().min(remaining);
        let count = match wanted.min(self.end - self.start) {
            // Straight to the caller's buffer, so that a large value is not copied.
            0 => receive(&self.socket, &mut into[..wanted], self.deadline)?,
            buffered => {
                into[..buffered].copy_from_slice(self.consume(buffered));
                buffered
            }
        };
        self.pending = match remaining - count {
            0 if self.transfer.length.is_some() => PendingBody::Done,
            0 => PendingBody::ChunkEnd,
            remaining => PendingBody::Data(remaining),
        };
        Ok(count)
    }

    fn read_chunk_header(&mut self) -> Result<PendingBody, InputError> {
        let end = self.line_end(0, MAX_CHUNK_HEADER_BYTES)?;
        let size = head::chunk_size(self.consume(end)).ok_or(InputError::Malformed)?;
        if size > 0 {
            return Ok(PendingBody::Data(size));
        }
        let (end, fields) = self.fields_end(0, MAX_TRAILER_BYTES)?;
        let is_valid = head::are_trailers(self.consume(end), fields);
        if is_valid { Ok(PendingBody::Done) } else { Err(InputError::Malformed) }
    }

    /// Buffers lines up to an empty one. Returns its end, and the number of lines before it.
    fn fields_end(&mut self, mut from: usize, limit: usize) -> Result<(usize, usize), InputError> {
        for fields in 0..=MAX_FIELDS {
            match self.line_end(from, limit)? {
                end if end == from + 2 => return Ok((end, fields)),
                end => from = end,
            }
        }
        Err(InputError::TooLong)
    }

    /// Buffers the line at `from`, and returns the offset after its CRLF, at most `limit`. Offsets count
    /// from the first unconsumed byte.
    fn line_end(&mut self, from: usize, limit: usize) -> Result<usize, InputError> {
        let mut scanned = from;
        loop {
            let buffered = &self.input[self.start..self.end.min(self.start + limit)];
            if let Some(index) = buffered[scanned..].iter().position(|byte| *byte == b'\n') {
                let has_cr = buffered[from..scanned + index].last() == Some(&b'\r');
                return if has_cr { Ok(scanned + index + 1) } else { Err(InputError::Malformed) };
            }
            scanned = buffered.len();
            if scanned == limit {
                return Err(InputError::TooLong);
            }
            self.compact();
            if self.end == self.input.len() || self.input.len() < INPUT_BYTES {
                self.input.resize(self.end + INPUT_BYTES, 0);
            }
            self.end += receive(&self.socket, &mut self.input[self.end..], self.deadline)?;
        }
    }

    fn consume(&mut self, bytes: usize) -> &[u8] {
        self.start += bytes;
        &self.input[self.start - bytes..self.start]
    }

    fn compact(&mut self) {
        if self.start > 0 {
            self.input.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
    }

    /// Frees everything but pipelined input, after a long head or before a long wait.
    pub fn release_buffers(&mut self) {
        self.compact();
        (self.input, self.output) = (self.input[..self.end].to_vec(), String::new());
    }

    /// Whether another request can follow the current one.
    pub fn is_reusable(&self) -> bool {
        self.transfer.is_persistent && !self.has_unread_body()
    }

    /// Sends a response. For `is_urgent`, see [`HttpConnection::send`].
    pub fn respond(
        &mut self,
        response: &Response,
        is_urgent: &dyn Fn() -> bool,
    ) -> Result<(), CutShort> {
        let closes = !self.is_reusable();
        self.output.clear();
        encode_head(&mut self.output, response, closes);
        let body = if self.transfer.omits_body { &[][..] } else { &response.body };
        self.send([self.output.as_bytes(), body], is_urgent)
    }

    /// Sends both parts, usually in one system call. While `is_urgent`, the client must keep up the
    /// minimum rate.
    pub fn send(&self, parts: [&[u8]; 2], is_urgent: &dyn Fn() -> bool) -> Result<(), CutShort> {
        let mut unsent = &mut parts.map(IoSlice::new)[..];
        let (mut sent, mut times) = (0, None);
        loop {
            let count = match (&*self.socket).write_vectored(unsent).map_err(|error| error.kind()) {
                Ok(count @ 1..) => count,
                Err(ErrorKind::Interrupted | ErrorKind::WouldBlock) => 0,
                _ => return Err(CutShort::ClientLeft),
            };
            IoSlice::advance_slices(&mut unsent, count);
            if unsent.is_empty() {
                return Ok(());
            }
            let now = Instant::now();
            let (began, progressed) = times.get_or_insert((now, now));
            if count > 0 {
                (sent, *progressed) = (sent + count, now);
            }
            let is_slow =
                slow_rate(sent, now - *began + WRITE_CHECK_INTERVAL, WRITE_GRACE).is_some();
            if is_slow && is_urgent() || now - *progressed >= WRITE_TIMEOUT {
                return Err(CutShort::TooSlow);
            }
        }
    }

    /// Closes in stages (RFC 9112, section 9.6): closing with unread input resets the connection, and
    /// the client could lose the last response.
    #[inline(never)]
    pub fn close(mut self) {
        let (until, mut discarded) = (Instant::now() + MAX_LINGER, 0);
        let _ = self.socket.shutdown(Shutdown::Write);
        self.input = vec![0; INPUT_BYTES];
        while discarded < MAX_DISCARDED_BYTES {
            // A timeout of zero would mean none.
            let left = until.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
            let _ = self.socket.set_read_timeout(Some(left));
            let Ok(count) = receive(&self.socket, &mut self.input, until) else { return };
            discarded += count;
        }
    }
}

/// Reads at least one byte.
fn receive(mut socket: &Socket, into: &mut [u8], deadline: Instant) -> Result<usize, InputError> {
    while Instant::now() <= deadline {
        match socket.read(into).map_err(|error| error.kind()) {
            Ok(count @ 1..) => return Ok(count),
            Err(ErrorKind::Interrupted) => {}
            Err(ErrorKind::WouldBlock) => break,
            _ => return Err(InputError::Ended),
        }
    }
    Err(InputError::Late)
}

/// The bytes per second of a transfer, if it is past its grace period and below the minimum rate.
pub fn slow_rate(bytes: usize, age: Duration, grace: Duration) -> Option<u64> {
    let rate = bytes as u64 * 1000 / (age.as_millis() as u64).max(1);
    (age >= grace && rate < MIN_BYTES_PER_SECOND).then_some(rate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixStream;

    const REQUESTS: &[u8] = b"PUT /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
        2\r\nhe\r\n00B ;x=\"y\"\r\nllo\r\n0\r\n\r\n!\r\n0\r\nDigest: \xfc\r\n\r\n\
        \r\nPUT /b HTTP/1.2\r\nContent-Length: 4\r\n\r\nbodyGET /c HTTP/1.0\r\n\r\n";
    const PARSED: [&str; 3] = ["/a hello\r\n0\r\n\r\n!", "/b body", "/c "];

    /// The target and body of each complete request, when the first read returns `first`.
    fn parse(first: &[u8], rest: &[u8], step: usize) -> Vec<String> {
        let (mut client, server) = UnixStream::pair().unwrap();
        client.write_all(rest).unwrap();
        drop(client);
        let mut connection =
            HttpConnection::new(Arc::new(std::os::fd::OwnedFd::from(server).into()), MAX_HEAD_TIME)
                .unwrap();
        (connection.input, connection.end) = (first.to_vec(), first.len());
        let next = || {
            let mut text = None;
            connection
                .read_head(100, &mut |head| text = Some(format!("{} ", head.target)))
                .unwrap();
            let (mut text, mut buffer) = (text?, vec![0; step]);
            while connection.has_unread_body() {
                let count = connection.read_body(&mut buffer).ok()?;
                text += std::str::from_utf8(&buffer[..count]).unwrap();
            }
            Some(text)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn requests_are_the_same_wherever_the_input_is_split() {
        for at in 0..=REQUESTS.len() {
            for step in [1, 3, 100] {
                assert_eq!(parse(&REQUESTS[..at], &REQUESTS[at..], step), PARSED, "{at} {step}");
            }
        }
    }

    #[test]
    fn a_truncated_request_is_never_complete() {
        let start_of =
            |text: &[u8]| REQUESTS.windows(text.len()).position(|it| it == text).unwrap();
        let ends = [start_of(b"\r\nPUT /b"), start_of(b"GET /c")];
        for at in 0..REQUESTS.len() {
            let complete = ends.iter().filter(|end| **end <= at).count();
            assert_eq!(parse(b"", &REQUESTS[..at], 100), PARSED[..complete], "{at}");
        }
    }
}
