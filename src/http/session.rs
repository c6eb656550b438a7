//! The requests of one connection, in order. A session runs on any thread of the pool until it pauses.

use crate::api::request::{Routed, operation_bytes};
use crate::api::{self, Head, Operation, Response, access};
use crate::http::body::Body;
use crate::http::connection::{HttpConnection, MAX_BODY_TIME, Unfinished};
use crate::http::context::{RequestContext, Server};
use crate::http::input::{INPUT_BYTES, Pause};
use crate::http::output::slow_rate;
use crate::http::request_memory::{Need, Reservation};
use crate::http::{feed, handler};
use crate::node::{Counted, Node, RequestKind};
use crate::sys::pool::Load;
use std::time::{Duration, Instant};

/// Leaves 64 KiB for headers beside the longest target.
const HEAD_LIMIT_BYTES: usize = 320 * 1024;

/// An operation up to this size needs no reservation.
const SMALL_OPERATION_BYTES: usize = 4 * 1024;

/// With fewer spare threads, none stays with a silent connection.
const MIN_SPARE_THREADS: usize = 16;

/// Whether a thread may wait for a client, instead of parking its connection.
pub fn may_stay(threads: &Load) -> bool {
    threads.spare_threads() >= MIN_SPARE_THREADS
}

pub struct Session {
    pub connection: HttpConnection,
    is_tcp: bool,
    stage: Stage,
    /// When the current request was first seen to hold memory, and the bytes received before.
    holding_since: Option<(Instant, u64)>,
    /// Its place within `MAX_CONNECTIONS`. Without one, only a probe is answered.
    pub admission: Option<Counted>,
    _open: Counted,
}

enum Stage {
    /// The next head has not arrived completely.
    Head,
    Body(Box<Request>),
    /// The last response has been sent.
    Closing,
}

/// A request whose head has been read.
struct Request {
    routed: Routed,
    kind: RequestKind,
    body: Body,
    operation_bytes: usize,
    began: Instant,
}

impl Request {
    fn new(routed: Routed, operation_bytes: usize) -> Self {
        Self {
            kind: routed.as_ref().map_or(RequestKind::Unknown, RequestKind::of),
            body: Body::of(&routed),
            routed,
            operation_bytes,
            began: Instant::now(),
        }
    }
}

/// What follows a step of a session.
enum Next {
    Step,
    Pause(Pause),
    End,
}

impl Session {
    pub fn new(connection: HttpConnection, is_tcp: bool, open: Counted) -> Self {
        Self {
            connection,
            is_tcp,
            stage: Stage::Head,
            holding_since: None,
            admission: None,
            _open: open,
        }
    }

    /// Serves requests until the session has to wait, or has ended.
    pub fn serve(&mut self, server: &Server, threads: &Load) -> Option<Pause> {
        let mut scratch = Vec::new();
        loop {
            let next = match std::mem::replace(&mut self.stage, Stage::Head) {
                Stage::Head => match self.read_head(&server.node, threads) {
                    Ok(request) => self.complete(request, server, threads, &mut scratch),
                    Err(next) => next,
                },
                Stage::Body(request) => self.complete(*request, server, threads, &mut scratch),
                Stage::Closing => {
                    self.stage = Stage::Closing;
                    self.connection.linger().map_or(Next::End, Next::Pause)
                }
            };

            match next {
                Next::Step => {}
                Next::Pause(pause) => {
                    self.connection.release_buffers();
                    return Some(pause);
                }
                Next::End => return None,
            }
        }
    }

    #[inline(never)]
    fn read_head(&mut self, node: &Node, threads: &Load) -> Result<Request, Next> {
        let mut request = None;
        let mut visit = |head: &Head<'_>, reservation: &mut Reservation| {
            let bytes = operation_bytes(head);
            if bytes > SMALL_OPERATION_BYTES {
                let keeps_body = matches!(head.method, "PUT" | "POST");
                let in_all = if keeps_body { usize::MAX } else { bytes };
                reservation.take(Need { now: bytes, in_all }).map_err(Pause::Memory)?;
            }
            request = Some(Request::new(route(node, head, self.is_tcp), bytes));
            Ok(())
        };

        match self.connection.read_head(HEAD_LIMIT_BYTES, &mut visit) {
            Ok(()) => {}
            Err(Unfinished::Refused(refusal)) => {
                self.connection.abandon_request();
                return Ok(Request::new(Err(refusal), 0));
            }
            Err(Unfinished::Paused(pause)) => return Err(Next::Pause(pause)),
            // Without a request there is no response to linger for.
            Err(Unfinished::Gone) => return Err(Next::End),
        }
        if self.connection.has_unread_body() && may_stay(threads) {
            self.connection.stay();
        }
        request.ok_or(Next::End)
    }

    /// Reads the body of a request, carries it out and responds.
    fn complete(
        &mut self,
        mut request: Request,
        server: &Server,
        threads: &Load,
        scratch: &mut Vec<u8>,
    ) -> Next {
        let read = request.body.read(&server.node, &mut self.connection, &mut request.routed);
        if let Err(pause) = read {
            self.stage = Stage::Body(Box::new(request));
            return Next::Pause(pause);
        }
        self.holding_since = None;

        let transaction = RequestContext {
            server,
            threads,
            connection: &mut self.connection,
            body: request.body,
            operation_bytes: request.operation_bytes,
            scratch,
            began: Some(request.began),
            reserved: None,
        };
        let stays_open = answer(transaction, request.kind, request.routed);
        if stays_open { self.await_request(threads) } else { self.close(&server.node, threads) }
    }

    fn await_request(&mut self, threads: &Load) -> Next {
        self.connection.expect_head();
        if threads.is_awaited() {
            let has_pipelined = self.connection.input.buffered() > 0;
            return Next::Pause(if has_pipelined { Pause::Turn } else { Pause::Input });
        }
        if may_stay(threads) {
            self.connection.stay();
        }
        Next::Step
    }

    fn close(&mut self, node: &Node, threads: &Load) -> Next {
        let may_be_sending =
            self.connection.has_unread_body() || self.connection.input.buffered() > 0;
        self.connection.stop_sending();
        self.stage = Stage::Closing;

        // A client that leaks connections never closes its side, and others wait for its place. While
        // memory is short they should: the kernel holds each response until it is read.
        let memory = &node.memory;
        if memory.connections.is_near_limit() && !may_be_sending && memory.has_room_in_kernel(1) {
            return Next::End;
        }
        if may_stay(threads) {
            self.connection.stay();
        }
        Next::Step
    }

    /// Answers the first request if it is a probe, without waiting for anything. Returns whether that,
    /// or the client's departure, has ended the session.
    pub fn answer_probe(&mut self, node: &Node) -> bool {
        // Only then is the response sure to fit into the socket's buffer.
        let is_first_request = self.connection.input.received == 0;
        if !is_first_request {
            return false;
        }

        let mut response = None;
        let mut visit = |head: &Head<'_>, _: &mut Reservation| {
            response = Some(handler::probe(node, head).ok_or(Pause::Turn)?);
            Ok(())
        };
        match self.connection.read_head(INPUT_BYTES, &mut visit) {
            Err(Unfinished::Gone) => true,
            _ => response.map(|response| self.connection.respond_last(&response)).is_some(),
        }
    }

    /// Whether a request is under way, so that running out of time needs a response.
    pub fn has_request(&self) -> bool {
        matches!(self.stage, Stage::Body(_))
    }

    /// The client's bytes per second, if it holds memory and is too slow for that.
    pub fn slow_rate(&mut self, now: Instant) -> Option<u64> {
        let input = &self.connection.input;
        if input.reservation.is_empty() {
            return None;
        }
        let (since, received_before) = *self.holding_since.get_or_insert((now, input.received));
        slow_rate(input.received - received_before, now - since)
    }

    /// Reserves what the session has paused for, if it is free now.
    pub fn reserve(&mut self, need: Need) -> bool {
        let input = &mut self.connection.input;
        let is_reserved = input.reservation.prepare(need);
        if is_reserved {
            // The time that it has waited is not the client's fault.
            self.holding_since = None;
            input.deadline = input.deadline.max(Instant::now() + MAX_BODY_TIME);
        }
        is_reserved
    }

    /// Frees the memory of the unfinished request. The refusal is sent when the session next runs.
    pub fn refuse(&mut self, refusal: Response) {
        let mut request = Request::new(Err(refusal), 0);
        if let Stage::Body(unfinished) = &self.stage {
            request.kind = unfinished.kind;
        }
        self.stage = Stage::Body(Box::new(request));
        self.connection.abandon_request();
    }
}

fn route(node: &Node, head: &Head<'_>, is_tcp: bool) -> Routed {
    // Browsers cannot reach a Unix socket, and its clients put all sorts of things in `Host`.
    access::check_origin(head, is_tcp.then_some(&node.config.allowed_hosts))?;
    if let Some(tokens) = &node.secrets.tokens {
        access::check_token(head, tokens.secrets().iter().map(String::as_bytes))?;
    }
    api::parse(head, node.config.max_key_bytes)
}

/// Carries out a request and responds. Returns whether the connection stays open.
fn answer(mut transaction: RequestContext<'_>, kind: RequestKind, routed: Routed) -> bool {
    let operation = match routed {
        Ok(operation) => operation,
        Err(refusal) => return transaction.finish(kind, refusal),
    };
    let mut response = match &operation {
        Operation::Feed { scope, last, heartbeat_ms }
            if !transaction.connection.transfer.omits_body =>
        {
            let heartbeat = Duration::from_millis(*heartbeat_ms);
            let Err(refusal) = feed::serve(&mut transaction, scope, *last, heartbeat) else {
                return false;
            };
            refusal
        }
        _ => handler::handle(&mut transaction, &operation).unwrap_or_else(|refusal| refusal),
    };
    response.is_negotiated = operation.is_negotiated();

    // Its memory is released before the response is sent.
    drop(operation);
    transaction.finish(kind, response)
}
