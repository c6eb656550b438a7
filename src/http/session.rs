//! A session is the state machine of one connection: it knows how far the current request has got.
//!
//! A session serves its requests in order, until it has to wait for something. It then pauses, and
//! its worker thread runs it again later. Most requests are read and answered without a pause.

use crate::api::Response;
use crate::http::connection::{Buffers, HttpConnection, INPUT_BYTES, Unsent};
use crate::http::feed_sender::FeedSender;
use crate::http::handler::{self, Server};
use crate::http::pause::{Interrupt, Pause, TimeSlice};
use crate::http::reports;
use crate::http::request::{Request, reserve_for_operation};
use crate::http::watch::Watch;
use crate::node::memory::ConnectionSlot;
use crate::node::{Accepted, Counter, Memory, Node, SessionId};
use crate::sys::sync::Counted;
use std::mem::{replace, swap, take};
use std::time::Instant;

/// Leaves 64 KiB for headers beside the longest target.
const MAX_HEAD_BYTES: usize = 320 * 1024;

/// With an empty line before it, such a head still needs no reservation.
const MAX_UNADMITTED_HEAD_BYTES: usize = INPUT_BYTES - "\r\n".len();

/// A client that pipelines its requests passes this many states before the others are served.
const MAX_STATES_AT_ONCE: usize = 16;

pub struct HttpSession {
    pub connection: HttpConnection,
    state: RequestState,
    slot: ConnectionSlot,
    /// See [`Accepted::counts`].
    _counts: [Counted; 2],
    /// That of the current run.
    time_slice: TimeSlice,
    /// When the head of the current request was complete.
    request_began: Instant,
    /// The worker's buffer for a key, during a run.
    key_buffer: String,
}

enum RequestState {
    /// The connection has no slot within `MAX_CONNECTIONS` yet.
    Unadmitted,
    ReadingHead,
    ReadingBody(Box<Request>),
    /// The request waits for memory, a change or replicas, or has much to do.
    Handling(Box<Request>),
    SendingResponse,
    SendingFeed(Box<FeedSender>),
    Closing,
}

/// Which state follows, and whether at once.
enum NextState {
    Continue(RequestState),
    Pause(RequestState, Pause),
    End,
}

impl HttpSession {
    pub fn new(node: &Node, id: SessionId, accepted: Accepted) -> Self {
        let Accepted { socket, transport, counts } = accepted;
        let Memory { connections, requests, responses, .. } = &node.memory;
        Self {
            connection: HttpConnection::new(socket, transport, id, requests, responses),
            state: RequestState::Unadmitted,
            slot: connections.slot(id),
            _counts: counts,
            time_slice: TimeSlice::Short,
            request_began: Instant::now(),
            key_buffer: String::new(),
        }
    }

    /// Serves requests until the session has to pause. Returns `None` once it has ended.
    pub fn run(
        &mut self,
        server: &Server,
        buffers: &mut Buffers,
        time_slice: TimeSlice,
    ) -> Option<Pause> {
        self.time_slice = time_slice;
        if let RequestState::ReadingBody(request) | RequestState::Handling(request) =
            &mut self.state
        {
            request.check_token_again(&server.node, &mut self.connection);
        }

        self.connection.borrow_buffers(buffers);
        swap(&mut self.key_buffer, &mut buffers.key);
        let pause = self.advance(server);
        swap(&mut self.key_buffer, &mut buffers.key);
        self.connection.return_buffers(buffers);

        let has_client_closed = self.connection.has_client_closed();
        if let Some(watch) = self.watch_mut().filter(|_| has_client_closed) {
            watch.note_client_closed();
        }
        pause
    }

    fn advance(&mut self, server: &Server) -> Option<Pause> {
        for _ in 0..MAX_STATES_AT_ONCE {
            let next = match replace(&mut self.state, RequestState::ReadingHead) {
                RequestState::Unadmitted => self.seek_admission(&server.node),
                RequestState::ReadingHead => self.read_head(server),
                RequestState::ReadingBody(mut request) => self.read_body(server, &mut request),
                RequestState::Handling(mut request) => self.handle(server, &mut request),
                RequestState::SendingResponse => self.send_response(&server.node),
                RequestState::SendingFeed(feed) => self.send_feed(&server.node, feed),
                RequestState::Closing => self.close(&server.node),
            };

            match next {
                NextState::Continue(state) => self.state = state,
                NextState::Pause(state, pause) => {
                    self.state = state;
                    return Some(pause);
                }
                NextState::End => return None,
            }
        }
        Some(Pause::Others)
    }

    /// A health probe needs no slot. Any other request stays in the input until it has one.
    fn seek_admission(&mut self, node: &Node) -> NextState {
        if node.memory.connections.admit(&mut self.slot).is_ok() {
            self.connection.expect_head();
            return NextState::Continue(RequestState::ReadingHead);
        }

        let mut response = None;
        let read = self.connection.read_head(node, MAX_UNADMITTED_HEAD_BYTES, &mut |head, _| {
            response = Some(reports::probe_response(node, head).ok_or(Pause::Queue)?);
            Ok(())
        });
        if read.is_err() {
            return NextState::Pause(RequestState::Unadmitted, Pause::Queue);
        }

        if let Some(response) = response {
            self.connection.respond_once(response);
        }
        NextState::End
    }

    fn read_head(&mut self, server: &Server) -> NextState {
        let node = &server.node;
        let transport = self.connection.transport();

        // The request stays in this variable, since it is too large to be moved for nothing.
        let mut request = None;
        let read = self.connection.read_head(node, MAX_HEAD_BYTES, &mut |head, reservation| {
            let operation_bytes = reserve_for_operation(head, reservation)?;
            let key_buffer = take(&mut self.key_buffer);
            request = Some(Request::from_head(node, head, transport, operation_bytes, key_buffer));
            Ok(())
        });

        // The connection has just read the clock, for the last bytes or after the last response.
        self.request_began = self.connection.silent_since();

        match (read, &mut request) {
            (Ok(()), Some(request)) => {
                if let Some(client) = &mut request.logged_client {
                    client.note_address(self.connection.socket());
                }
                self.read_body(server, request)
            }
            // A client that has only stopped sending may have yet to read an earlier response.
            (Ok(()), None) => NextState::Continue(RequestState::Closing),
            (Err(Interrupt::Paused(pause)), _) => {
                NextState::Pause(RequestState::ReadingHead, pause)
            }
            (Err(Interrupt::Refused(refusal)), _) => {
                self.connection.abandon_request();
                self.handle(server, &mut Request::refused(refusal))
            }
        }
    }

    fn read_body(&mut self, server: &Server, request: &mut Request) -> NextState {
        match request.read_body(&server.node, &mut self.connection) {
            Ok(()) => self.handle(server, request),
            Err(pause) => NextState::Pause(RequestState::ReadingBody(request.take()), pause),
        }
    }

    fn handle(&mut self, server: &Server, request: &mut Request) -> NextState {
        let node = &server.node;
        match handler::begin_feed(node, &mut self.connection, request) {
            Some(Ok(feed)) => return NextState::Continue(RequestState::SendingFeed(feed)),
            Some(Err(ref mut response)) => return self.respond(node, request, response),
            None => {}
        }

        match &mut handler::handle(server, &mut self.connection, request, self.time_slice) {
            Ok(response) | Err(Interrupt::Refused(response)) => {
                self.respond(node, request, response)
            }
            Err(Interrupt::Paused(pause)) => {
                NextState::Pause(RequestState::Handling(request.take()), *pause)
            }
        }
    }

    fn respond(
        &mut self,
        node: &Node,
        request: &mut Request,
        response: &mut Response,
    ) -> NextState {
        if let Ok(operation) = &mut request.routed {
            response.is_negotiated = operation.is_negotiated();
            self.key_buffer = operation.take_key_buffer();
        }

        request.record_metrics(node, response.status, self.request_began);
        self.connection.set_response(node, response);
        NextState::Continue(RequestState::SendingResponse)
    }

    fn send_response(&mut self, node: &Node) -> NextState {
        match self.connection.send_response() {
            Ok(()) => {}
            Err(Unsent::MustWait) => {
                return NextState::Pause(RequestState::SendingResponse, Pause::Output);
            }
            Err(Unsent::TooSlow | Unsent::ClientLeft) => {
                node.metrics.count(Counter::HttpTruncated);
                return NextState::End;
            }
        }

        if !self.connection.is_kept_alive() {
            return NextState::Continue(RequestState::Closing);
        }
        self.connection.expect_head();
        if self.connection.has_nothing_to_read() {
            return NextState::Pause(RequestState::ReadingHead, Pause::Input);
        }
        NextState::Continue(RequestState::ReadingHead)
    }

    fn send_feed(&mut self, node: &Node, mut feed: Box<FeedSender>) -> NextState {
        match feed.run(node, &mut self.connection) {
            Some(pause) => NextState::Pause(RequestState::SendingFeed(feed), pause),
            None if self.connection.has_unsent() => NextState::End,
            None => NextState::Continue(RequestState::Closing),
        }
    }

    fn close(&mut self, node: &Node) -> NextState {
        match self.connection.close(node) {
            Some(pause) => NextState::Pause(RequestState::Closing, pause),
            None => NextState::End,
        }
    }
}

/// What the worker asks about a session that has paused.
impl HttpSession {
    /// When the session has to run again even if its pause is not over.
    pub fn due_at(&mut self, pause: Pause) -> Instant {
        match (pause, self.watch_mut()) {
            (Pause::Watch, Some(watch)) => watch.due_at(),
            _ => self.connection.due_at(pause),
        }
    }

    /// Whether the client of a waiting request has closed its side.
    pub fn is_abandoned(&mut self) -> bool {
        self.watch_mut().is_some_and(|watch| watch.is_abandoned())
    }

    fn watch_mut(&mut self) -> Option<&mut Watch> {
        match &mut self.state {
            RequestState::Handling(request) => request.wait.watch.as_deref_mut(),
            RequestState::SendingFeed(feed) => Some(feed.watch_mut()),
            _ => None,
        }
    }
}
