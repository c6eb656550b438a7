//! One client connection: where each head and body begins and ends, and how the connection closes.

use crate::api::{Head, Response};
use crate::http::head::{self, Transfer, bad_request};
use crate::http::input::{Input, InputError, Pause};
use crate::http::output::{CutShort, WRITE_CHECK_INTERVAL, send};
use crate::http::request_memory::Reservation;
use crate::http::response::encode_head;
use socket2::Socket;
use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::{Duration, Instant};

const MAX_FIELDS: usize = 256;
const MAX_CHUNK_HEADER_BYTES: usize = 256 + "\r\n".len();
const MAX_TRAILER_BYTES: usize = 8 * 1024;

/// The most that is read and thrown away, of an unwanted body or before closing.
pub const MAX_DISCARDED_BYTES: usize = 16 * 1024 * 1024;

/// The size of a read where the length of the input is unknown or it is discarded.
pub const READ_STEP_BYTES: usize = 8 * 1024;

/// The time for a whole head, counted from the previous response, and for a whole body.
const MAX_HEAD_TIME: Duration = Duration::from_secs(100);
pub const MAX_BODY_TIME: Duration = Duration::from_secs(30);

/// How long a client has to close its side after the last response.
const MAX_LINGER: Duration = Duration::from_secs(2);

/// How long a thread stays with a silent connection, since a hand-over costs more than a request.
const STAY: Duration = Duration::from_millis(250);

pub struct HttpConnection {
    /// Shared with the thread that checks whether the client of a blocked request has left.
    pub socket: Arc<Socket>,
    pub input: Input,
    /// Describes the current request.
    pub transfer: Transfer,
    pending: PendingBody,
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
    Trailers,
    Done,
    /// After an error, the start of the next request cannot be found.
    Lost,
}

/// Why a head or a body was not read to its end.
#[derive(Debug)]
pub enum Unfinished {
    /// The same call goes on later.
    Paused(Pause),
    /// The client has left or timed out between two requests.
    Gone,
    Refused(Response),
}

/// Looks at a complete head. If it pauses, it is shown the head again later.
type HeadVisitor<'a> = &'a mut dyn FnMut(&Head<'_>, &mut Reservation) -> Result<(), Pause>;

impl HttpConnection {
    /// Sets the timeouts on the socket itself: under gVisor, and for Unix sockets, it does not inherit
    /// them from its listener.
    pub fn new(socket: Socket, reservation: Reservation) -> io::Result<Self> {
        socket.set_read_timeout(Some(STAY))?;
        socket.set_write_timeout(Some(WRITE_CHECK_INTERVAL))?;

        let socket = Arc::new(socket);
        Ok(Self {
            input: Input::new(socket.clone(), reservation, Instant::now() + MAX_HEAD_TIME),
            socket,
            transfer: Transfer::UNKNOWN,
            pending: PendingBody::Done,
            output: String::new(),
        })
    }

    /// Lets the next reads wait a moment for the client before they pause.
    pub fn stay(&mut self) {
        self.input.blocks_until = Instant::now() + STAY;
    }

    /// Starts the time for the next head.
    pub fn expect_head(&mut self) {
        self.transfer = Transfer::UNKNOWN;
        self.input.deadline = Instant::now() + MAX_HEAD_TIME;
    }

    /// Reads the next head and lends it to `visit`. After a refusal the connection is good only for
    /// sending that.
    pub fn read_head(
        &mut self,
        max_bytes: usize,
        visit: HeadVisitor<'_>,
    ) -> Result<(), Unfinished> {
        let unfinished = |error| match error {
            InputError::Paused(pause) => Unfinished::Paused(pause),
            InputError::Ended | InputError::Late => Unfinished::Gone,
            InputError::Malformed => Unfinished::Refused(bad_request("lines must end with CRLF")),
            InputError::TooLong => Unfinished::Refused(Response::problem(
                431,
                format_args!("the head exceeds {max_bytes} bytes or {MAX_FIELDS} headers"),
            )),
        };

        let mut line_end = self.input.line_end(0, max_bytes).map_err(unfinished)?;
        let mut start = 0;
        // One empty line may precede a request (RFC 9112, section 2.2).
        if line_end == 2 {
            start = 2;
            line_end = self.input.line_end(start, start + max_bytes).map_err(unfinished)?;
        }

        // Checked at once, so that a client of another protocol is not left waiting.
        let (bytes, _) = self.input.unconsumed();
        head::normalize_version(&mut bytes[start..line_end]).map_err(Unfinished::Refused)?;

        let (end, fields) = self.fields_end(line_end, start + max_bytes).map_err(unfinished)?;
        let (bytes, reservation) = self.input.unconsumed();
        let mut visited = Ok(());
        let transfer =
            head::parse(&bytes[start..end], fields, &mut |head| visited = visit(head, reservation));
        let transfer = transfer.map_err(Unfinished::Refused)?;
        visited.map_err(Unfinished::Paused)?;

        self.input.consume(end);
        self.begin_body(transfer);
        Ok(())
    }

    fn begin_body(&mut self, transfer: Transfer) {
        self.transfer = transfer;
        self.pending = match transfer.length {
            Some(0) => PendingBody::Done,
            Some(length) => PendingBody::Data(length),
            None => PendingBody::ChunkHeader,
        };
        if self.has_unread_body() {
            self.input.deadline = Instant::now() + MAX_BODY_TIME;
        }
    }

    pub fn has_unread_body(&self) -> bool {
        self.pending != PendingBody::Done
    }

    /// Gives up on the rest of the request, and so on all later ones.
    pub fn abandon_request(&mut self) {
        self.pending = PendingBody::Lost;
        self.input.discard_buffered();
        self.input.release_memory();
    }

    /// Waits until the first `bytes` of a body of known length have arrived.
    pub fn await_body(&mut self, bytes: usize) -> Result<(), Unfinished> {
        let buffered = self.allow_body().and_then(|()| {
            while self.input.buffered() < bytes {
                self.input.buffer_more()?;
            }
            Ok(())
        });
        buffered.map_err(|error| self.body_error(error))
    }

    /// Reads part of the body, like [`io::Read::read`]. An empty buffer reveals whether there is more.
    pub fn read_body(&mut self, into: &mut [u8]) -> Result<usize, Unfinished> {
        let count = self.allow_body().and_then(|()| self.decode_body(into));
        count.map_err(|error| self.body_error(error))
    }

    fn allow_body(&mut self) -> Result<(), InputError> {
        if std::mem::take(&mut self.transfer.awaits_continue) {
            let sent = send(&self.socket, [b"HTTP/1.1 100 Continue\r\n\r\n", b""], &|| true);
            sent.map_err(|_| InputError::Ended)?;
        }
        Ok(())
    }

    fn body_error(&mut self, error: InputError) -> Unfinished {
        let refusal = match error {
            InputError::Paused(pause) => return Unfinished::Paused(pause),
            InputError::Ended => bad_request("the body is truncated"),
            InputError::Late => {
                let limit = MAX_BODY_TIME.as_secs();
                Response::problem(408, format_args!("the body took longer than {limit} s"))
            }
            InputError::TooLong | InputError::Malformed => {
                bad_request("the body is malformed: invalid chunked encoding")
            }
        };
        self.pending = PendingBody::Lost;
        Unfinished::Refused(refusal)
    }

    fn decode_body(&mut self, into: &mut [u8]) -> Result<usize, InputError> {
        let remaining = loop {
            self.pending = match self.pending {
                PendingBody::Data(remaining) if !into.is_empty() => break remaining,
                PendingBody::Data(_) | PendingBody::Done => return Ok(0),
                PendingBody::ChunkHeader => self.read_chunk_header()?,
                PendingBody::ChunkEnd => {
                    let end = self.input.line_end(0, 2)?;
                    self.input.consume(end);
                    PendingBody::ChunkHeader
                }
                PendingBody::Trailers => self.read_trailers()?,
                PendingBody::Lost => return Err(InputError::Malformed),
            };
        };

        let wanted = into.len().min(remaining);
        let count = self.input.read(&mut into[..wanted])?;
        self.pending = match remaining - count {
            0 if self.transfer.length.is_some() => PendingBody::Done,
            0 => PendingBody::ChunkEnd,
            remaining => PendingBody::Data(remaining),
        };
        Ok(count)
    }

    fn read_chunk_header(&mut self) -> Result<PendingBody, InputError> {
        let end = self.input.line_end(0, MAX_CHUNK_HEADER_BYTES)?;
        let size = head::chunk_size(self.input.consume(end)).ok_or(InputError::Malformed)?;
        Ok(if size > 0 { PendingBody::Data(size) } else { PendingBody::Trailers })
    }

    fn read_trailers(&mut self) -> Result<PendingBody, InputError> {
        let (end, fields) = self.fields_end(0, MAX_TRAILER_BYTES)?;
        let is_valid = head::are_trailers(self.input.consume(end), fields);
        if is_valid { Ok(PendingBody::Done) } else { Err(InputError::Malformed) }
    }

    /// Buffers lines up to an empty one. Returns its end, and the number of lines before it.
    fn fields_end(&mut self, mut from: usize, limit: usize) -> Result<(usize, usize), InputError> {
        for fields in 0..=MAX_FIELDS {
            match self.input.line_end(from, limit)? {
                end if end == from + 2 => return Ok((end, fields)),
                end => from = end,
            }
        }
        Err(InputError::TooLong)
    }

    /// Frees the buffers that are not in use, before a long wait.
    pub fn release_buffers(&mut self) {
        self.input.shrink();
        self.output = String::new();
    }

    /// Whether another request can follow the current one.
    pub fn is_reusable(&self) -> bool {
        self.transfer.is_persistent && !self.has_unread_body()
    }

    /// Sends a response. For `is_urgent`, see [`send`].
    pub fn respond(
        &mut self,
        response: &Response,
        is_urgent: &dyn Fn() -> bool,
    ) -> Result<(), CutShort> {
        let closes = !self.is_reusable();
        self.output.clear();
        encode_head(&mut self.output, response, closes);

        let body = if self.transfer.omits_body { &[][..] } else { &response.body };
        send(&self.socket, [self.output.as_bytes(), body], is_urgent)
    }

    /// Sends the only response of a connection, which fits into the socket's empty buffer.
    pub fn respond_last(&mut self, response: &Response) {
        self.transfer.is_persistent = false;
        let _ = self.respond(response, &|| true);
    }

    /// Closes in stages (RFC 9112, section 9.6): closing with unread input resets the connection, and
    /// the client could lose the last response. Call [`HttpConnection::linger`] next.
    pub fn stop_sending(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Write);
        self.abandon_request();
        self.input.deadline = Instant::now() + MAX_LINGER;
        self.input.received = 0;
    }

    /// Discards input until the client closes its side; `None` once the connection may be dropped.
    #[inline(never)]
    pub fn linger(&mut self) -> Option<Pause> {
        while self.input.received < MAX_DISCARDED_BYTES as u64 {
            match self.input.buffer_more() {
                Ok(()) => self.input.discard_buffered(),
                Err(InputError::Paused(pause)) => return Some(pause),
                Err(_) => break,
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    const REQUESTS: &[u8] = b"PUT /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
        2\r\nhe\r\n00B ;x=\"y\"\r\nllo\r\n0\r\n\r\n!\r\n0\r\nDigest: \xfc\r\n\r\n\
        \r\nPUT /b HTTP/1.2\r\nContent-Length: 4\r\n\r\nbodyGET /c HTTP/1.0\r\n\r\n";
    const PARSED: [&str; 3] = ["/a hello\r\n0\r\n\r\n!", "/b body", "/c "];

    /// A client that sends its next piece only when the connection has paused, and leaves after the last.
    struct Pieces<'a> {
        client: UnixStream,
        unsent: std::slice::Iter<'a, &'a [u8]>,
    }

    impl Pieces<'_> {
        fn finish<T>(&mut self, mut read: impl FnMut() -> Result<T, Unfinished>) -> Option<T> {
            loop {
                match read() {
                    Err(Unfinished::Paused(pause)) => assert_eq!(pause, Pause::Input),
                    result => return result.ok(),
                }
                match self.unsent.next() {
                    Some(piece) => self.client.write_all(piece).unwrap(),
                    None => self.client.shutdown(Shutdown::Write).unwrap(),
                }
            }
        }
    }

    /// The target and body of each complete request, whose body is read `step` bytes at a time.
    fn parse(pieces: &[&[u8]], step: usize) -> Vec<String> {
        let (client, server) = UnixStream::pair().unwrap();
        let mut pieces = Pieces { client, unsent: pieces.iter() };
        let mut connection =
            HttpConnection::new(OwnedFd::from(server).into(), Reservation::new(None)).unwrap();

        let next = || {
            let mut text = String::new();
            let mut visit = |head: &Head<'_>, _: &mut Reservation| {
                text = format!("{} ", head.target);
                Ok(())
            };
            pieces.finish(|| {
                connection.release_buffers();
                connection.read_head(100, &mut visit)
            })?;

            let mut buffer = vec![0; step];
            while connection.has_unread_body() {
                let count = pieces.finish(|| connection.read_body(&mut buffer))?;
                text += std::str::from_utf8(&buffer[..count]).unwrap();
            }
            Some(text)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn requests_are_the_same_wherever_the_input_pauses() {
        for step in [1, 3, 100] {
            for at in 0..=REQUESTS.len() {
                assert_eq!(parse(&[&REQUESTS[..at], &REQUESTS[at..]], step), PARSED, "{at} {step}");
            }
            assert_eq!(parse(&Vec::from_iter(REQUESTS.chunks(1)), step), PARSED, "{step}");
        }
    }

    #[test]
    fn a_truncated_request_is_never_complete() {
        let start_of =
            |text: &[u8]| REQUESTS.windows(text.len()).position(|it| it == text).unwrap();
        let ends = [start_of(b"\r\nPUT /b"), start_of(b"GET /c")];
        for at in 0..REQUESTS.len() {
            let complete = ends.iter().filter(|end| **end <= at).count();
            assert_eq!(parse(&[&REQUESTS[..at]], 100), PARSED[..complete], "{at}");
        }
    }
}
