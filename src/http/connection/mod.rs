//! One client connection: it reads heads and bodies, sends responses, and closes.
//!
//! A *head* is the request line with its header fields. No call waits for the client: it returns a
//! [`Pause`] instead, and is repeated later. The connection holds the memory that is reserved for
//! its current request and response. If a slow client holds memory that other clients are waiting
//! for, its connection is closed.
//!
//! If the kernel's socket buffers count towards the container's memory limit, they are budgeted
//! too. They are small by default, and grow only when memory has been reserved for them.

mod input;
mod request_head;
mod request_body;
mod response_head;
mod head_buffer;
mod date;
mod output;

pub use input::INPUT_BYTES;
pub use output::Unsent;
pub use request_body::Upload;

use self::head_buffer::HeadBuffer;
use self::input::Input;
use self::output::Output;
use self::request_body::{BodyReader, MAX_BODY_TIME, MAX_DISCARDED_BYTES};
use self::request_head::{Framing, HeadVisitor, HttpVersion, Persistence, TransferRules};
use crate::api::Response;
use crate::http::pause::{Interrupt, Pause};
use crate::node::memory::{CHECK_INTERVAL, RequestMemory, ResponseMemory, ResponseReservation};
use crate::node::{Counter, Memory, Node, SessionId};
use crate::sys::listeners::Transport;
use crate::text::encoding::Sink;
use socket2::Socket;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time for a whole head, counted from the previous response.
const MAX_HEAD_TIME: Duration = Duration::from_secs(100);

/// How long a client has to close its side after the last response.
const MAX_LINGER: Duration = Duration::from_secs(2);

/// The send buffer of a Unix socket while memory is short.
const SHORT_UNIX_QUEUE_BYTES: usize = 2 * 1024;

/// The memory that the kernel takes to queue a write, besides the data.
const WRITE_OVERHEAD_BYTES: usize = 1024;

pub struct HttpConnection {
    socket: Arc<Socket>,
    transport: Transport,
    session: SessionId,
    input: Input,
    output: Output,
    /// Those of the current request.
    rules: TransferRules,
    body: BodyReader,
    /// Whether we have closed our side, and wait for the client to close its own.
    is_lingering: bool,
}

/// The small buffers that a worker lends to the connection that it serves. So a request allocates
/// none, and an idle connection holds none.
#[derive(Default)]
pub struct Buffers {
    input: Vec<u8>,
    response_head: HeadBuffer,
    response_body: Vec<u8>,
    /// The session uses this one itself.
    pub key: String,
}

/// Reading a request.
impl HttpConnection {
    pub fn new(
        socket: Socket,
        transport: Transport,
        session: SessionId,
        requests: &Arc<RequestMemory>,
        responses: &Arc<ResponseMemory>,
    ) -> Self {
        if transport == Transport::Tcp {
            let _ = socket.set_tcp_nodelay(true);
        }

        let socket = Arc::new(socket);
        Self {
            input: Input::new(socket.clone(), requests.reservation(session), MAX_HEAD_TIME),
            output: Output::new(socket.clone(), responses.reservation(session)),
            socket,
            transport,
            session,
            rules: TransferRules::UNKNOWN,
            body: BodyReader::new(Framing::NO_BODY),
            is_lingering: false,
        }
    }

    /// Forgets the previous request, and starts the time limit for the next head.
    pub fn expect_head(&mut self) {
        self.rules = TransferRules::UNKNOWN;
        self.input.allow(MAX_HEAD_TIME);
    }

    /// Reads the next head and lends it to `visit`. Succeeds without calling that if the client
    /// has left or timed out. After a refusal, the connection is good only for sending it.
    pub fn read_head(
        &mut self,
        node: &Node,
        max_bytes: usize,
        visit: HeadVisitor<'_>,
    ) -> Result<(), Interrupt> {
        match request_head::read(&mut self.input, max_bytes, visit) {
            Ok(Some(rules)) => self.begin_body(rules),
            Ok(None) => {}
            Err(interrupt) => return Err(self.limit_pause(node, interrupt, MAX_HEAD_TIME)),
        }
        Ok(())
    }

    fn begin_body(&mut self, rules: TransferRules) {
        self.rules = rules;
        self.body = BodyReader::new(rules.framing);
        if self.has_unread_body() {
            self.input.allow(MAX_BODY_TIME);
        }
    }

    /// Whether the end of the body is still to be read. That stays true for an abandoned request,
    /// whose end cannot be found.
    pub fn has_unread_body(&self) -> bool {
        !self.body.is_done()
    }

    /// Reads the rest of the body into `upload`.
    pub fn read_body(&mut self, node: &Node, upload: &mut Upload) -> Result<(), Interrupt> {
        // Checked first, so that a client is not invited to send what will be refused.
        self.body.check_length(node.config.max_value_bytes)?;

        let invited = self.send_continue_if_awaited();
        let read = invited.and_then(|()| self.body.read_into(&mut self.input, upload, node));
        read.map_err(|interrupt| self.limit_pause(node, interrupt, MAX_BODY_TIME))
    }

    /// Reads an unwanted body, so that the connection can carry another request. Leaves it unread
    /// if closing is cheaper: the body is huge, or the client waits to be invited to send it.
    pub fn discard_body(&mut self, node: &Node, is_request_valid: bool) -> Result<(), Interrupt> {
        let TransferRules { framing, awaits_continue, .. } = self.rules;
        let is_worthwhile = match framing {
            Framing::Length(length) => length <= MAX_DISCARDED_BYTES && !awaits_continue,
            // Some Java clients send an empty chunked body with any method. A DELETE must be
            // refused if it has a body, so for a valid request we read on to see whether the body
            // is empty.
            Framing::Chunked => is_request_valid || !awaits_continue,
        };
        if !is_worthwhile || self.body.is_abandoned() {
            return Ok(());
        }

        let invited = self.send_continue_if_awaited();
        match invited.and_then(|()| self.body.discard(&mut self.input)) {
            Err(pause @ Interrupt::Paused(_)) => Err(self.limit_pause(node, pause, MAX_BODY_TIME)),
            // A body that is malformed or truncated only ends the connection.
            Ok(()) | Err(Interrupt::Refused(_)) => Ok(()),
        }
    }

    /// Refuses a request that has sent an unwanted body. `description` names the request.
    pub fn forbid_body(&self, description: &str) -> Result<(), Response> {
        if self.has_unread_body() || self.body.has_discarded_any() {
            return Err(Response::problem(400, format_args!("{description} must not have a body")));
        }
        Ok(())
    }

    fn send_continue_if_awaited(&mut self) -> Result<(), Interrupt> {
        if !self.rules.awaits_continue {
            return Ok(());
        }

        if self.output.is_empty() {
            self.output.head.push_str("HTTP/1.1 100 Continue\r\n\r\n");
        }
        match self.output.send() {
            Ok(_) => self.rules.awaits_continue = false,
            Err(Unsent::MustWait) => return Err(Pause::Output.into()),
            Err(Unsent::TooSlow | Unsent::ClientLeft) => {
                self.body.abandon();
                return Err(request_body::truncated().into());
            }
        }
        Ok(())
    }

    /// Turns a pause into a refusal, if the request has waited too long for memory or keeps it from
    /// others. `time_limit` is that of the part which is being read.
    fn limit_pause(
        &mut self,
        node: &Node,
        interrupt: Interrupt,
        time_limit: Duration,
    ) -> Interrupt {
        if matches!(interrupt, Interrupt::Refused(_)) {
            return interrupt;
        }

        let refusal = match self.input.reservation.has_waited() {
            Some(waited)
                if waited >= time_limit || node.memory.connections.needs_slot_after(waited) =>
            {
                Response::problem(503, "too many large requests are being read: try again later")
            }
            Some(_) => {
                // The wait must not count against the client.
                self.input.allow(time_limit);
                return interrupt;
            }
            None if self.input.must_give_way() => Response::problem(
                408,
                "the request came too slowly while other requests were waiting for memory",
            ),
            None => return interrupt,
        };

        self.abandon_request();
        Interrupt::Refused(refusal)
    }

    /// Gives up on the rest of the request, and so on all later ones.
    pub fn abandon_request(&mut self) {
        self.body.abandon();
        self.input.discard_buffered();
        self.input.release_memory();
    }
}

/// Sending a response.
impl HttpConnection {
    /// The memory for the response, which is released when that has been sent.
    pub fn response_memory(&mut self) -> &mut ResponseReservation {
        &mut self.output.reservation
    }

    /// Frees the memory of request and response, which must not be held during a long wait.
    pub fn release_memory(&mut self) {
        self.input.release_memory();
        self.output.reservation.release();
    }

    /// Whether the method is `HEAD`.
    pub fn omits_response_body(&self) -> bool {
        self.rules.omits_body
    }

    /// Ends the request, and takes its response for [`Self::send_response`].
    pub fn set_response(&mut self, node: &Node, response: &mut Response) {
        if self.has_unread_body() && self.rules.framing != Framing::NO_BODY {
            node.metrics.count(Counter::HttpAbandoned);
        }
        self.input.release_memory();
        self.output.reservation.leave_queue();

        // Under pressure the response announces that the connection closes. That is safer than
        // closing it later, when the client may just have sent its next request.
        self.guard_unix_queue(&node.memory, response.body.len());
        if node.memory.connections.is_near_limit() {
            self.rules.persistence = Persistence::Close;
        }

        match response.author() {
            Some(author) => self.encode(response, node.pod_names().get(author)),
            None => self.encode(response, None),
        }
    }

    fn encode(&mut self, response: &mut Response, author_pod: Option<&str>) {
        // No request can follow an unread body.
        if self.has_unread_body() {
            self.rules.persistence = Persistence::Close;
        }

        response_head::encode(&mut self.output.head, response, author_pod, self.rules.persistence);
        if !self.rules.omits_body {
            self.output.body = std::mem::take(&mut response.body);
        }
    }

    pub fn send_response(&mut self) -> Result<(), Unsent> {
        let body = self.output.send()?;
        self.output.reservation.release_and_recycle(body);
        Ok(())
    }

    /// Whether another request can follow the response.
    pub fn is_kept_alive(&self) -> bool {
        self.rules.persistence == Persistence::KeepAlive
    }

    /// Sends the first and only response of a connection. It fits into the socket's empty buffer.
    pub fn respond_once(&mut self, mut response: Response) {
        self.rules.persistence = Persistence::Close;
        self.encode(&mut response, None);
        let _ = self.output.send();
    }

    /// Ends the request, and takes the head of a feed for [`Self::send_events`].
    pub fn begin_feed(&mut self) {
        self.release_memory();

        // Changes that wait in the store's log cost nothing, unlike events in the kernel's queue.
        self.output.shorten_queue();
        response_head::encode_for_feed(&mut self.output.head, self.rules.version);
    }

    /// Takes the next events of a feed, once the previous ones are sent.
    pub fn set_events(&mut self, node: &Node, mut events: String, are_last: bool) {
        if self.rules.version == HttpVersion::Http11 {
            if !events.is_empty() {
                write!(self.output.head, "{:x}\r\n", events.len());
                events.push_str("\r\n");
            }
            if are_last {
                events.push_str("0\r\n\r\n");
            }
        }

        self.guard_unix_queue(&node.memory, events.len());
        self.output.body = events.into_bytes();
    }

    pub fn send_events(&mut self) -> Result<(), Unsent> {
        self.output.send()?;
        self.output.reservation.release();
        Ok(())
    }

    pub fn has_unsent(&self) -> bool {
        !self.output.is_empty()
    }

    /// Call this before writing `bytes`. What the client of a Unix socket leaves unread stays
    /// charged to us even after we have closed, so no reservation can cover it. When that has made
    /// memory short, the kernel gets little more, and the connection ends with this response.
    fn guard_unix_queue(&mut self, memory: &Memory, bytes: usize) {
        if self.transport == Transport::Unix
            && !memory.has_room_on_unix_sockets(bytes + WRITE_OVERHEAD_BYTES)
        {
            let _ = self.socket.set_send_buffer_size(SHORT_UNIX_QUEUE_BYTES);
            self.rules.persistence = Persistence::Close;
        }
    }

    /// Closes in stages (RFC 9112, section 9.6), since closing with unread input would reset the
    /// connection, and could lose the last response. `None` once the connection may be dropped.
    pub fn close(&mut self, node: &Node) -> Option<Pause> {
        if self.is_lingering {
            return self.input.discard_to_end(MAX_DISCARDED_BYTES);
        }

        match self.output.flush() {
            Ok(()) => {}
            Err(Unsent::MustWait) => return Some(Pause::Output),
            Err(Unsent::TooSlow | Unsent::ClientLeft) => {
                node.metrics.count(Counter::HttpTruncated);
                return None;
            }
        }

        // A client that leaks connections never closes its side, so near the limit its slot is
        // freed at once.
        let is_needless = self.has_client_closed() || node.memory.connections.is_near_limit();
        let may_be_sending = self.has_unread_body() || self.input.buffered() > 0;
        if is_needless && !may_be_sending {
            return None;
        }

        let _ = self.socket.shutdown(Shutdown::Write);
        self.is_lingering = true;
        self.abandon_request();
        self.input.allow(MAX_LINGER);
        self.input.reset_received_bytes();
        self.input.discard_to_end(MAX_DISCARDED_BYTES)
    }
}

/// What a worker needs to serve many connections.
impl HttpConnection {
    pub fn socket(&self) -> &Socket {
        &self.socket
    }

    pub fn transport(&self) -> Transport {
        self.transport
    }

    /// Whom to wake when what the connection waits for has come.
    pub fn session(&self) -> SessionId {
        self.session
    }

    pub fn borrow_buffers(&mut self, buffers: &mut Buffers) {
        self.input.borrow_buffer(&mut buffers.input);
        self.output.borrow_buffer(&mut buffers.response_head);
        self.output.reservation.swap_small_buffer(&mut buffers.response_body);
    }

    /// The connection keeps those that still hold something.
    pub fn return_buffers(&mut self, buffers: &mut Buffers) {
        self.input.return_buffer(&mut buffers.input);
        self.output.return_buffer(&mut buffers.response_head);
        self.output.reservation.swap_small_buffer(&mut buffers.response_body);
    }

    /// Records that something has happened on the socket.
    pub fn note_event(&mut self, has_client_closed: bool) {
        self.input.note_event(has_client_closed);
    }

    pub fn has_client_closed(&self) -> bool {
        self.input.has_client_closed()
    }

    /// Whether reading is futile until the next event.
    pub fn has_nothing_to_read(&self) -> bool {
        self.input.is_exhausted()
    }

    pub fn silent_since(&self) -> Instant {
        self.input.silent_since()
    }

    /// When a call that has paused is to be repeated even if nothing happens.
    pub fn due_at(&self, pause: Pause) -> Instant {
        if pause == Pause::Input && self.input.reservation.is_empty() {
            return self.input.late_at();
        }
        Instant::now() + CHECK_INTERVAL
    }

    pub fn shrink_kernel_buffers(&mut self) {
        if self.transport == Transport::Tcp {
            self.input.shrink_receive_buffer();
            self.output.shorten_queue();
        }
    }
}
