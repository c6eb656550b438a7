//! A session: one connection, and the stage that its current request has reached.
//!
//! It serves its requests in order, until it has to *pause*. Its worker runs it again later.

use crate::api::{Head, Response};
use crate::http::admission::Place;
use crate::http::connection::{HttpConnection, Transport, Unfinished};
use crate::http::context::{Buffers, RequestContext, Server};
use crate::http::feed::Stream;
use crate::http::handler::{self, Answer};
use crate::http::head::{Framing, Persistence};
use crate::http::health;
use crate::http::input::{CRLF, INPUT_BYTES};
use crate::http::output::Unsent;
use crate::http::request::Request;
use crate::http::request_memory::Reservation;
use crate::http::response_memory::ResponseReservation;
use crate::http::waiting::{Pause, Ticket};
use crate::http::watch::Watch;
use crate::node::{Counter, Node};
use socket2::Socket;
use std::time::{Duration, Instant};

/// Leaves 64 KiB for headers beside the longest target.
const MAX_HEAD_BYTES: usize = 320 * 1024;

/// How often a session that holds memory or waits for it checks whether it has to give up.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A client that pipelines its requests gets this many steps before the others get theirs.
const MAX_STEPS_AT_ONCE: usize = 16;

pub struct Session {
    pub connection: HttpConnection,
    stage: Stage,
    place: Place,
    response_memory: ResponseReservation,
    pub watch: Option<Watch>,
}

enum Stage {
    /// The connection has no place within `MAX_CONNECTIONS` yet.
    Admission,
    /// The next head has not arrived completely.
    Head,
    /// Nor has the body of this request.
    Body(Box<Request>),
    /// The request waits for memory, a change or replicas, or takes several steps.
    Handling(Box<Request>),
    Feed(Box<Stream>),
    Sending,
    /// The last response has been written, but the kernel may still hold some of it.
    Flushing,
    /// The client has yet to close its side.
    Lingering,
}

/// What the session does after a step.
enum Next {
    Continue(Stage),
    Pause(Stage, Pause),
    End,
}

impl Session {
    pub fn new(server: &Server, socket: Socket, transport: Transport) -> Self {
        let reservation = Reservation::new(server.request_memory.clone());
        Self {
            connection: HttpConnection::new(socket, transport, reservation),
            stage: Stage::Admission,
            place: server.admission.open(&server.node),
            response_memory: ResponseReservation::new(server.response_queue.clone()),
            watch: None,
        }
    }

    /// Serves requests until the session has to pause. Returns `None` once it has ended.
    pub fn run(&mut self, server: &Server, buffers: &mut Buffers) -> Option<Pause> {
        buffers.lend_to(&mut self.connection);
        let pause = self.take_steps(server, buffers);
        buffers.take_back_from(&mut self.connection);

        if let Some(watch) =
            self.watch.as_mut().filter(|_| self.connection.input.has_client_closed())
        {
            watch.note_client_closed();
        }
        pause
    }

    /// When the session has to run again even if its pause is not over.
    pub fn due_at(&self, pause: Pause) -> Instant {
        let input = &self.connection.input;
        match (pause, &self.watch) {
            (Pause::Watch, Some(watch)) => watch.until,
            (Pause::Input, _) if input.reservation.is_empty() => input.late_at(),
            _ => Instant::now() + CHECK_INTERVAL,
        }
    }

    /// Whether the session is next in the queue in which it waits.
    pub fn has_turn(&self) -> bool {
        let tickets = [
            &self.place.ticket,
            &self.connection.input.reservation.ticket,
            &self.response_memory.ticket,
        ];
        tickets.into_iter().flatten().any(Ticket::has_turn)
    }

    fn take_steps(&mut self, server: &Server, buffers: &mut Buffers) -> Option<Pause> {
        for _ in 0..MAX_STEPS_AT_ONCE {
            let next = match std::mem::replace(&mut self.stage, Stage::Head) {
                Stage::Admission => self.seek_admission(&server.node),
                Stage::Head => self.read_head(server, buffers),
                Stage::Body(mut request) => self.read_body(&mut request, server, buffers),
                Stage::Handling(mut request) => self.handle(&mut request, server, buffers),
                Stage::Feed(stream) => self.stream(stream, server, buffers),
                Stage::Sending => self.send(&server.node, buffers),
                Stage::Flushing => self.flush(&server.node),
                Stage::Lingering => self.linger(),
            };

            match next {
                Next::Continue(stage) => self.stage = stage,
                Next::Pause(stage, pause) => {
                    self.stage = stage;
                    return Some(pause);
                }
                Next::End => return None,
            }
        }
        Some(Pause::Step)
    }

    /// A health probe needs no place. Any other request stays in the input until it has one.
    fn seek_admission(&mut self, node: &Node) -> Next {
        let Err(pause) = self.place.admit(node) else {
            self.connection.expect_head();
            return Next::Continue(Stage::Head);
        };

        let mut response = None;
        let read = self.connection.read_head(INPUT_BYTES - CRLF.len(), &mut |head, _| {
            response = Some(health::probe_response(node, head).ok_or(pause)?);
            Ok(())
        });
        match (response, read) {
            (Some(response), _) => self.connection.respond_once(response),
            (None, Err(Unfinished::Gone)) => {}
            (None, _) => return Next::Pause(Stage::Admission, pause),
        }
        Next::End
    }

    fn read_head(&mut self, server: &Server, buffers: &mut Buffers) -> Next {
        let transport = self.connection.transport;
        let mut request = None;
        let mut visit = |head: &Head<'_>, reservation: &mut Reservation| {
            request = Some(Request::from_head(&server.node, head, transport, reservation)?);
            Ok(())
        };

        let refusal = match (self.connection.read_head(MAX_HEAD_BYTES, &mut visit), &mut request) {
            (Ok(()), Some(request)) => return self.read_body(request, server, buffers),
            (Err(Unfinished::Refused(refusal)), _) => refusal,
            (Err(Unfinished::Paused(pause)), _) => match self.check_reading_pause(server) {
                Ok(()) => return Next::Pause(Stage::Head, pause),
                Err(refusal) => refusal,
            },
            // A client that has only stopped sending may have yet to read an earlier response.
            _ => return Next::Continue(Stage::Flushing),
        };

        self.connection.abandon_request();
        self.handle(&mut Request::refused(refusal), server, buffers)
    }

    fn read_body(&mut self, request: &mut Request, server: &Server, buffers: &mut Buffers) -> Next {
        let read = request.body.read(&server.node, &mut self.connection, &mut request.routed);
        let Err(pause) = read else { return self.handle(request, server, buffers) };
        let Err(mut refusal) = self.check_reading_pause(server) else {
            return Next::Pause(Stage::Body(request.take_for_pause()), pause);
        };

        self.connection.abandon_request();
        self.respond(&server.node, request, &mut refusal)
    }

    /// Refuses a request that has waited too long for memory, or keeps it from others.
    fn check_reading_pause(&mut self, server: &Server) -> Result<(), Response> {
        let time_limit = self.connection.time_limit();
        let input = &mut self.connection.input;
        if let Some(ticket) = &input.reservation.ticket {
            let waited = ticket.has_waited();
            if waited >= time_limit || server.admission.needs_place_after(waited) {
                let reason = "too many long requests are being read: try again later";
                return Err(Response::problem(503, reason));
            }
            // The wait must not count against the client.
            input.allow(time_limit);
        } else if input.reservation.is_evicted(input.received_bytes) {
            let reason = "the request came too slowly while others were waiting";
            return Err(Response::problem(408, reason));
        }
        Ok(())
    }

    fn handle(&mut self, request: &mut Request, server: &Server, buffers: &mut Buffers) -> Next {
        match handler::answer(&mut self.context(server, buffers), request) {
            Answer::Response(ref mut response) => self.respond(&server.node, request, response),
            Answer::Feed(stream) => Next::Continue(Stage::Feed(stream)),
            Answer::Paused(pause) => Next::Pause(Stage::Handling(request.take_for_pause()), pause),
        }
    }

    fn stream(&mut self, mut stream: Box<Stream>, server: &Server, buffers: &mut Buffers) -> Next {
        match stream.run(&mut self.context(server, buffers)) {
            Some(pause) => Next::Pause(Stage::Feed(stream), pause),
            None if self.connection.output.is_empty() => Next::Continue(Stage::Flushing),
            None => Next::End,
        }
    }

    fn context<'a>(
        &'a mut self,
        server: &'a Server,
        buffers: &'a mut Buffers,
    ) -> RequestContext<'a> {
        RequestContext {
            server,
            buffers,
            connection: &mut self.connection,
            response_memory: &mut self.response_memory,
            watch: &mut self.watch,
            operation_bytes: 0,
            has_body: false,
        }
    }

    /// Frees the request's reservations, and begins to send its response.
    fn respond(&mut self, node: &Node, request: &Request, response: &mut Response) -> Next {
        self.record_metrics(node, request, response.status);
        self.watch = None;
        self.response_memory.ticket = None;
        self.connection.input.release_memory();

        // Under pressure the response announces that the connection closes. That is safer than
        // closing it later, when the client may just have sent its next request.
        self.connection.guard_unix_queue(&node.memory, response.body.len());
        if node.memory.connections.is_near_limit() {
            self.connection.transfer.persistence = Persistence::Close;
        }

        match response.written_by {
            Some(writer) => self.connection.set_response(response, node.pod_names().get(writer)),
            None => self.connection.set_response(response, None),
        }
        Next::Continue(Stage::Sending)
    }

    fn record_metrics(&self, node: &Node, request: &Request, status: u16) {
        let has_body = self.connection.transfer.framing != Framing::Length(0);
        if has_body && self.connection.has_unread_body() {
            node.metrics.count(Counter::HttpAbandoned);
        }

        node.metrics.count(if status < 400 { Counter::GoodHttp } else { Counter::BadHttp });
        // The latency of a request that has waited for an event says nothing about this node.
        if self.watch.is_none() {
            node.metrics.record_request(request.kind, status, request.began.elapsed());
        }
    }

    fn send(&mut self, node: &Node, buffers: &mut Buffers) -> Next {
        let body = match self.connection.output.send() {
            Ok(body) => body,
            Err(unsent) => return self.wait_for_reader(node, Stage::Sending, unsent),
        };
        self.response_memory.release();
        buffers.recycle(node, body);

        if self.connection.persistence() == Persistence::Close {
            return Next::Continue(Stage::Flushing);
        }
        self.connection.expect_head();
        if self.connection.input.is_exhausted() {
            return Next::Pause(Stage::Head, Pause::Input);
        }
        Next::Continue(Stage::Head)
    }

    fn wait_for_reader(&self, node: &Node, stage: Stage, unsent: Unsent) -> Next {
        let must_give_way = || self.response_memory.must_give_way(&node.memory);
        if unsent == Unsent::ClientLeft || self.connection.output.is_too_slow(must_give_way) {
            node.metrics.count(Counter::HttpTruncated);
            return Next::End;
        }
        Next::Pause(stage, Pause::Output)
    }

    fn flush(&mut self, node: &Node) -> Next {
        let connection = &mut self.connection;
        let may_be_sending = connection.has_unread_body() || connection.input.buffered() > 0;
        if let Err(unsent) = connection.output.flush() {
            return self.wait_for_reader(node, Stage::Flushing, unsent);
        }

        // A client that leaks connections never closes its side, so near the limit the session
        // frees its place at once.
        let is_needless =
            connection.input.has_client_closed() || node.memory.connections.is_near_limit();
        if is_needless && !may_be_sending {
            return Next::End;
        }

        connection.stop_sending();
        Next::Continue(Stage::Lingering)
    }

    fn linger(&mut self) -> Next {
        match self.connection.linger() {
            Some(pause) => Next::Pause(Stage::Lingering, pause),
            None => Next::End,
        }
    }
}
