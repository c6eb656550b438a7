//! One client connection: reading heads and bodies, sending responses, and closing in stages.
//!
//! A *head* is the request line with its header fields. No call waits for the client: it returns a
//! [`Pause`] instead, and is made again later.
//!
//! Where the container is charged for them, the kernel's buffers are memory like any other: small by
//! default, and larger only against a reservation.

use crate::api::{Head, Response};
use crate::http::framing::PendingBody;
use crate::http::head::{self, Persistence, Transfer, bad_request};
use crate::http::input::{CRLF, Input, InputError, MAX_FIELDS};
use crate::http::output::{Output, Unsent};
use crate::http::request_memory::Reservation;
use crate::http::response::encode_head;
use crate::http::waiting::Pause;
use crate::node::Memory;
use crate::sys::sync::Permit;
use socket2::Socket;
use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

/// The most that is read and thrown away, of an unwanted body or before closing.
pub const MAX_DISCARDED_BYTES: usize = 16 * 1024 * 1024;

/// The time for a whole head, counted from the previous response.
const MAX_HEAD_TIME: Duration = Duration::from_secs(100);

/// The time for a whole body.
const MAX_BODY_TIME: Duration = Duration::from_secs(30);

/// How long a client has to close its side after the last response.
const MAX_LINGER: Duration = Duration::from_secs(2);

/// The receive buffers that we ask for; the kernel may hold twice as much. The tiny one is for the
/// connections beyond those of the budget, which bring less memory with them.
pub const SMALL_RECEIVE_BUFFER_BYTES: usize = 8 * 1024;
const TINY_RECEIVE_BUFFER_BYTES: usize = 2 * 1024;
const WIDE_RECEIVE_BUFFER_BYTES: usize = 64 * 1024;

/// The send buffer of a Unix socket while memory is short.
const SHORT_UNIX_QUEUE_BYTES: usize = 2 * 1024;

/// The memory that the kernel takes to queue a write, besides the data.
const WRITE_OVERHEAD_BYTES: usize = 1024;

pub struct HttpConnection {
    pub socket: Arc<Socket>,
    pub transport: Transport,
    pub input: Input,
    pub output: Output,
    /// Describes the current request.
    pub transfer: Transfer,
    pending_body: PendingBody,
    receive_buffer: ReceiveBuffer,
}

/// How a client is connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Tcp,
    Unix,
}

impl Transport {
    pub fn of(socket: &Socket) -> io::Result<Self> {
        Ok(if socket.local_addr()?.is_unix() { Self::Unix } else { Self::Tcp })
    }
}

enum ReceiveBuffer {
    /// It costs the container nothing, and grows as the kernel likes.
    Free,
    Small,
    /// TCP cannot take back a window, so the reservation lasts as long as the connection.
    Wide {
        _permit: Permit,
    },
}

/// Why a head or a body was not read to its end.
#[derive(Debug)]
pub enum Unfinished {
    /// The call is to be repeated after the pause.
    Paused(Pause),
    /// The client has left or timed out before a head was complete.
    Gone,
    /// The request is malformed, too long or too late, and gets this response.
    Refused(Response),
}

/// Looks at a complete head. If the visitor pauses, the head stays in the input for the next call.
type HeadVisitor<'a> = &'a mut dyn FnMut(&Head<'_>, &mut Reservation) -> Result<(), Pause>;

/// Where a complete head is in the input.
struct BufferedHead {
    start: usize,
    end: usize,
    field_count: usize,
}

/// The kernel's buffers.
impl HttpConnection {
    pub fn shrink_kernel_buffers(&mut self, memory: &Memory) {
        if self.transport == Transport::Unix {
            return;
        }

        let is_in_budget =
            memory.connections.open_count() as u64 <= memory.budget.buffered_sockets();
        let bytes =
            if is_in_budget { SMALL_RECEIVE_BUFFER_BYTES } else { TINY_RECEIVE_BUFFER_BYTES };
        let _ = self.socket.set_recv_buffer_size(bytes);
        self.receive_buffer = ReceiveBuffer::Small;
        self.output.shorten_queue();
    }

    /// Lets a body of this length arrive faster, if memory is plentiful.
    pub fn widen_for(&mut self, memory: &Memory, body_bytes: usize) {
        let is_small = matches!(self.receive_buffer, ReceiveBuffer::Small);
        if !is_small || body_bytes <= SMALL_RECEIVE_BUFFER_BYTES {
            return;
        }

        if let Some(_permit) = memory.take_spare_for_speed(2 * WIDE_RECEIVE_BUFFER_BYTES) {
            let _ = self.socket.set_recv_buffer_size(WIDE_RECEIVE_BUFFER_BYTES);
            self.receive_buffer = ReceiveBuffer::Wide { _permit };
        }
    }

    /// Call this before writing `bytes`. What the client of a Unix socket leaves unread stays charged
    /// to us even after we have closed, so no reservation can cover it. When that has made memory
    /// short, the kernel gets little more, and the connection ends with this response.
    pub fn guard_unix_queue(&mut self, memory: &Memory, bytes: usize) {
        if self.transport == Transport::Unix
            && !memory.has_room_on_unix_sockets(bytes + WRITE_OVERHEAD_BYTES)
        {
            let _ = self.socket.set_send_buffer_size(SHORT_UNIX_QUEUE_BYTES);
            self.transfer.persistence = Persistence::Close;
        }
    }
}

/// Requests and responses.
impl HttpConnection {
    pub fn new(socket: Socket, transport: Transport, reservation: Reservation) -> Self {
        if transport == Transport::Tcp {
            let _ = socket.set_tcp_nodelay(true);
        }

        let socket = Arc::new(socket);
        Self {
            input: Input::new(socket.clone(), reservation, MAX_HEAD_TIME),
            output: Output::new(socket.clone()),
            socket,
            transport,
            transfer: Transfer::UNKNOWN,
            pending_body: PendingBody::Done,
            receive_buffer: ReceiveBuffer::Free,
        }
    }

    /// The time for the part of the request that is being read.
    pub fn time_limit(&self) -> Duration {
        if self.has_unread_body() { MAX_BODY_TIME } else { MAX_HEAD_TIME }
    }

    /// Forgets the previous request, and starts the time limit for the next head.
    pub fn expect_head(&mut self) {
        self.transfer = Transfer::UNKNOWN;
        self.input.allow(MAX_HEAD_TIME);
    }

    /// Reads the next head and lends it to `visit`. After a refusal, the connection is good only
    /// for sending that refusal.
    pub fn read_head(
        &mut self,
        max_bytes: usize,
        visit: HeadVisitor<'_>,
    ) -> Result<(), Unfinished> {
        let BufferedHead { start, end, field_count } = self.buffer_head(max_bytes)?;

        let (bytes, reservation) = self.input.unconsumed();
        let mut visited = Ok(());
        let parsed = head::parse(&bytes[start..end], field_count, &mut |head| {
            visited = visit(head, reservation);
        });
        let transfer = parsed.map_err(Unfinished::Refused)?;
        visited.map_err(Unfinished::Paused)?;

        self.input.consume(end);
        self.begin_body(transfer);
        Ok(())
    }

    fn buffer_head(&mut self, max_bytes: usize) -> Result<BufferedHead, Unfinished> {
        let unfinished = |error| unfinished_head(error, max_bytes);

        let mut start = 0;
        let mut line_end = self.input.buffer_line(start, max_bytes).map_err(unfinished)?;
        // One empty line may precede a request (RFC 9112, section 2.2).
        if line_end == CRLF.len() {
            start = line_end;
            line_end = self.input.buffer_line(start, start + max_bytes).map_err(unfinished)?;
        }

        // The first line is checked at once, so that a client of another protocol does not wait.
        let (bytes, _) = self.input.unconsumed();
        head::normalize_version(&mut bytes[start..line_end]).map_err(Unfinished::Refused)?;

        let fields = self.input.buffer_fields(line_end, start + max_bytes).map_err(unfinished)?;
        Ok(BufferedHead { start, end: fields.end, field_count: fields.count })
    }

    fn begin_body(&mut self, transfer: Transfer) {
        self.transfer = transfer;
        self.pending_body = PendingBody::new(transfer.framing);
        if self.has_unread_body() {
            self.input.allow(MAX_BODY_TIME);
        }
    }

    /// Whether the end of the body is still to be read. That stays true for an abandoned request,
    /// whose end cannot be found.
    pub fn has_unread_body(&self) -> bool {
        self.pending_body != PendingBody::Done
    }

    /// Buffers the first `bytes` of a body of known length.
    pub fn buffer_body(&mut self, bytes: usize) -> Result<(), Unfinished> {
        self.send_continue_if_awaited()?;
        while self.input.buffered() < bytes {
            self.input.buffer_more().map_err(|error| self.interrupt_body(error))?;
        }
        Ok(())
    }

    /// Reads part of the body, like [`io::Read::read`].
    pub fn read_body(&mut self, into: &mut [u8]) -> Result<usize, Unfinished> {
        self.send_continue_if_awaited()?;
        let count = self.pending_body.read(&mut self.input, into);
        count.map_err(|error| self.interrupt_body(error))
    }

    /// Advances to the next data of a chunked body, or to its end if there is no more.
    pub fn skip_chunk_framing(&mut self) -> Result<(), Unfinished> {
        self.read_body(&mut [])?;
        Ok(())
    }

    fn send_continue_if_awaited(&mut self) -> Result<(), Unfinished> {
        if !self.transfer.awaits_continue {
            return Ok(());
        }

        if self.output.is_empty() {
            self.output.head.push_str("HTTP/1.1 100 Continue\r\n\r\n");
        }
        match self.output.send() {
            Ok(_) => self.transfer.awaits_continue = false,
            Err(Unsent::Blocked) if !self.output.is_too_slow(|| false) => {
                return Err(Unfinished::Paused(Pause::Output));
            }
            Err(_) => return Err(self.interrupt_body(InputError::Ended)),
        }
        Ok(())
    }

    /// Passes a pause on. Any other error gives up on the body, and refuses the request.
    fn interrupt_body(&mut self, error: InputError) -> Unfinished {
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

        self.pending_body = PendingBody::Lost;
        Unfinished::Refused(refusal)
    }

    /// Gives up on the rest of the request, and so on all later ones.
    pub fn abandon_request(&mut self) {
        self.pending_body = PendingBody::Lost;
        self.input.discard_buffered();
        self.input.release_memory();
    }

    /// Whether another request can follow the current one. None can follow an unread body.
    pub fn persistence(&self) -> Persistence {
        if self.has_unread_body() { Persistence::Close } else { self.transfer.persistence }
    }

    /// Puts a response into the output, which takes its body.
    pub fn set_response(&mut self, response: &mut Response, writing_pod: Option<&str>) {
        let persistence = self.persistence();
        encode_head(&mut self.output.head, response, writing_pod, persistence);
        if !self.transfer.omits_body {
            self.output.body = std::mem::take(&mut response.body);
        }
    }

    /// Sends the first and only response of a connection. It fits into the socket's empty buffer.
    pub fn respond_once(&mut self, mut response: Response) {
        self.transfer.persistence = Persistence::Close;
        self.set_response(&mut response, None);
        let _ = self.output.send();
    }

    /// Begins to close in stages (RFC 9112, section 9.6); [`HttpConnection::linger`] comes next.
    /// Closing with unread input would reset the connection, and could lose the last response.
    pub fn stop_sending(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Write);
        self.abandon_request();

        self.input.allow(MAX_LINGER);
        // From here on, the count tells `linger` how much it has discarded.
        self.input.received_bytes = 0;
    }

    /// Discards input until the client closes its side; `None` once the connection may be dropped.
    pub fn linger(&mut self) -> Option<Pause> {
        while self.input.received_bytes < MAX_DISCARDED_BYTES as u64 {
            match self.input.buffer_more() {
                Ok(()) => self.input.discard_buffered(),
                Err(InputError::Paused(pause)) => return Some(pause),
                Err(_) => break,
            }
        }
        None
    }
}

fn unfinished_head(error: InputError, max_bytes: usize) -> Unfinished {
    match error {
        InputError::Paused(pause) => Unfinished::Paused(pause),
        InputError::Ended | InputError::Late => Unfinished::Gone,
        InputError::Malformed => Unfinished::Refused(bad_request("lines must end with CRLF")),
        InputError::TooLong => Unfinished::Refused(Response::problem(
            431,
            format_args!("the head exceeds {max_bytes} bytes or {MAX_FIELDS} headers"),
        )),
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

    /// A client that sends its next piece only when the connection has paused, and leaves after
    /// the last piece.
    struct Pieces<'a> {
        client: UnixStream,
        unsent: std::slice::Iter<'a, &'a [u8]>,
    }

    impl Pieces<'_> {
        /// Repeats `read` until it no longer pauses. `None` if it fails.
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
        let mut connection = HttpConnection::new(
            OwnedFd::from(server).into(),
            Transport::Unix,
            Reservation::unmetered(),
        );

        let next_request = || {
            let mut text = String::new();
            let mut visit = |head: &Head<'_>, _: &mut Reservation| {
                text = format!("{} ", head.target);
                Ok(())
            };
            pieces.finish(|| {
                connection.input.note_event(false);
                connection.read_head(100, &mut visit)
            })?;

            let mut buffer = vec![0; step];
            while connection.has_unread_body() {
                let count = pieces.finish(|| {
                    connection.input.note_event(false);
                    connection.read_body(&mut buffer)
                })?;
                text += std::str::from_utf8(&buffer[..count]).unwrap();
            }
            Some(text)
        };
        std::iter::from_fn(next_request).collect()
    }

    #[test]
    fn requests_are_the_same_wherever_the_input_pauses() {
        for step in [1, 3, 100] {
            for split in 0..=REQUESTS.len() {
                let (first, second) = REQUESTS.split_at(split);
                assert_eq!(parse(&[first, second], step), PARSED, "{split} {step}");
            }

            let single_bytes = Vec::from_iter(REQUESTS.chunks(1));
            assert_eq!(parse(&single_bytes, step), PARSED, "{step}");
        }
    }

    #[test]
    fn a_truncated_request_is_never_complete() {
        let start_of =
            |text: &[u8]| REQUESTS.windows(text.len()).position(|window| window == text).unwrap();
        let ends = [start_of(b"\r\nPUT /b"), start_of(b"GET /c")];

        for length in 0..REQUESTS.len() {
            let complete = ends.iter().filter(|end| **end <= length).count();
            assert_eq!(parse(&[&REQUESTS[..length]], 100), PARSED[..complete], "{length}");
        }
    }
}
