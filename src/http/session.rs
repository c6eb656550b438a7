//! A session: one connection, and the stage that its current request has reached.
//!
//! A session runs on any thread of the pool and serves its requests in order. When it has to wait
//! for its client or for memory it *pauses*: it frees the thread and returns to the dispatcher.

use crate::api::{Head, Response};
use crate::http::acceptor::Transport;
use crate::http::connection::{HttpConnection, MAX_BODY_TIME, Unfinished};
use crate::http::context::{RequestContext, Server};
use crate::http::handler;
use crate::http::head::Persistence;
use crate::http::health::{self, ProbeOutcome};
use crate::http::input::INPUT_BYTES;
use crate::http::output::rate_if_too_slow;
use crate::http::pause::Pause;
use crate::http::request::Request;
use crate::http::request_memory::{Need, Reservation};
use crate::node::{ConnectionSlot, Node};
use crate::sys::pool::{Load, Pool};
use std::sync::Arc;
use std::time::Instant;

/// Leaves 64 KiB for headers beside the longest target.
const MAX_HEAD_BYTES: usize = 320 * 1024;

/// With fewer spare threads than this, no thread blocks on a silent client.
const MIN_SPARE_THREADS: usize = 16;

/// The threads that run sessions.
pub type SessionPool = Arc<Pool<Box<Session>>>;

pub struct Session {
    pub connection: HttpConnection,
    transport: Transport,
    stage: Stage,
    /// Where the measurement of the client's sending rate began; `None` while there is none.
    rate_baseline: Option<RateBaseline>,
    /// The session's place within `MAX_CONNECTIONS`. Without one, only a health probe is answered.
    pub admission: Option<ConnectionSlot>,
    /// Counts the connection as open until the session is dropped.
    _open: ConnectionSlot,
}

enum Stage {
    /// The next head has not arrived completely.
    Head,
    /// The session has paused after the head of this request.
    Body(Box<Request>),
    /// The last response has been sent, and the client has yet to close its side.
    Closing,
}

/// The point from which a client's sending rate is measured.
#[derive(Clone, Copy)]
struct RateBaseline {
    time: Instant,
    received_bytes: u64,
}

/// What the session does after a step.
enum Next {
    Continue,
    Pause(Pause),
    End,
}

/// Whether a thread can afford to block on a silent client for a moment, instead of parking it.
pub fn has_threads_to_spare(load: &Load) -> bool {
    load.spare_threads() >= MIN_SPARE_THREADS
}

// What a thread of the pool does with a session.
impl Session {
    /// Serves requests until the session has to pause. Returns `None` once it has ended.
    pub fn serve(&mut self, server: &Server, load: &Load) -> Option<Pause> {
        let mut scratch = Vec::new();
        loop {
            // A step that leads to any stage other than `Head` sets that stage itself.
            let next = match std::mem::replace(&mut self.stage, Stage::Head) {
                Stage::Head => match self.read_head(&server.node, load) {
                    Ok(request) => self.complete(request, server, load, &mut scratch),
                    Err(next) => next,
                },
                Stage::Body(request) => self.complete(*request, server, load, &mut scratch),
                Stage::Closing => self.linger(),
            };

            match next {
                Next::Continue => {}
                Next::Pause(pause) => {
                    self.connection.release_buffers();
                    return Some(pause);
                }
                Next::End => return None,
            }
        }
    }

    #[inline(never)]
    fn read_head(&mut self, node: &Node, load: &Load) -> Result<Request, Next> {
        let mut request = None;
        let mut visit = |head: &Head<'_>, reservation: &mut Reservation| {
            request = Some(Request::from_head(node, head, self.transport, reservation)?);
            Ok(())
        };

        match self.connection.read_head(MAX_HEAD_BYTES, &mut visit) {
            Ok(()) => {}
            Err(Unfinished::Refused(refusal)) => {
                self.connection.abandon_request();
                return Ok(Request::refused(refusal));
            }
            Err(Unfinished::Paused(pause)) => return Err(Next::Pause(pause)),
            // No response is under way, so the connection can close without lingering.
            Err(Unfinished::Gone) => return Err(Next::End),
        }

        if self.connection.has_unread_body() {
            self.allow_blocking_if_affordable(load);
        }
        // A head that was read has been visited, so there always is a request here.
        request.ok_or(Next::End)
    }

    /// Reads the body of a request, carries it out and responds.
    fn complete(
        &mut self,
        mut request: Request,
        server: &Server,
        load: &Load,
        scratch: &mut Vec<u8>,
    ) -> Next {
        let read = request.body.read(&server.node, &mut self.connection, &mut request.routed);
        if let Err(pause) = read {
            self.stage = Stage::Body(Box::new(request));
            return Next::Pause(pause);
        }
        self.rate_baseline = None;

        let context = RequestContext {
            server,
            load,
            connection: &mut self.connection,
            body: request.body,
            operation_bytes: request.operation_bytes,
            scratch,
            began: Some(request.began),
            reserved: None,
        };
        match handler::answer(context, request.kind, request.routed) {
            Persistence::KeepAlive => self.expect_next_request(load),
            Persistence::Close => self.begin_closing(&server.node, load),
        }
    }

    fn expect_next_request(&mut self, load: &Load) -> Next {
        self.connection.expect_head();

        // Another session waits for a thread, so this one gives way.
        if load.is_awaited() {
            let has_next_request = self.connection.input.buffered() > 0;
            return Next::Pause(if has_next_request { Pause::Turn } else { Pause::Input });
        }

        self.allow_blocking_if_affordable(load);
        Next::Continue
    }

    fn begin_closing(&mut self, node: &Node, load: &Load) -> Next {
        let may_be_sending =
            self.connection.has_unread_body() || self.connection.input.buffered() > 0;
        self.connection.stop_sending();
        self.stage = Stage::Closing;

        // A client that leaks connections never closes its side, so near the limit the session
        // frees its place at once. The exception is a shortage of memory: the kernel holds each
        // response until it is read, and admitting more clients would add to that.
        let memory = &node.memory;
        let should_free_place = memory.connections.is_near_limit() && !may_be_sending;
        let has_memory_left = || memory.has_room_in_kernel(1);
        if should_free_place && has_memory_left() {
            return Next::End;
        }

        self.allow_blocking_if_affordable(load);
        Next::Continue
    }

    fn linger(&mut self) -> Next {
        self.stage = Stage::Closing;
        match self.connection.linger() {
            Some(pause) => Next::Pause(pause),
            None => Next::End,
        }
    }

    fn allow_blocking_if_affordable(&mut self, load: &Load) {
        if has_threads_to_spare(load) {
            self.connection.allow_blocking();
        }
    }
}

// What the dispatcher does with a session that has no thread.
impl Session {
    pub fn new(connection: HttpConnection, transport: Transport, open: ConnectionSlot) -> Self {
        Self {
            connection,
            transport,
            stage: Stage::Head,
            rate_baseline: None,
            admission: None,
            _open: open,
        }
    }

    /// Answers the connection's first request if it is a health probe, without blocking. Any other
    /// request stays in the input buffer.
    pub fn answer_probe(&mut self, node: &Node) -> ProbeOutcome {
        // Only a first response is sure to fit into the socket's buffer.
        let is_first_request = self.connection.input.received_bytes == 0;
        if !is_first_request {
            return ProbeOutcome::Unanswered;
        }

        let mut response = None;
        let mut visit = |head: &Head<'_>, _: &mut Reservation| {
            response = health::probe_response(node, head);
            // A pause of any kind leaves the head in the input, for a thread of the pool to read.
            if response.is_some() { Ok(()) } else { Err(Pause::Turn) }
        };
        if let Err(Unfinished::Gone) = self.connection.read_head(INPUT_BYTES, &mut visit) {
            return ProbeOutcome::Finished;
        }

        let Some(response) = response else { return ProbeOutcome::Unanswered };
        self.connection.respond_once(&response);
        ProbeOutcome::Finished
    }

    /// Whether a request is under way, so that running out of time needs a response.
    pub fn has_request(&self) -> bool {
        matches!(self.stage, Stage::Body(_))
    }

    /// The client's bytes per second, if its request holds memory and arrives too slowly. The first
    /// call for a request starts the measurement.
    pub fn measure_slow_rate(&mut self, now: Instant) -> Option<u64> {
        let input = &self.connection.input;
        if input.reservation.is_empty() {
            return None;
        }

        let received_bytes = input.received_bytes;
        let baseline = self.rate_baseline.get_or_insert(RateBaseline { time: now, received_bytes });
        rate_if_too_slow(received_bytes - baseline.received_bytes, now - baseline.time)
    }

    /// Reserves the memory that the session has paused for. Fails if that is not free yet.
    pub fn reserve(&mut self, need: Need) -> Result<(), Need> {
        let input = &mut self.connection.input;
        input.reservation.prepare(need)?;

        // The wait for memory must not count against the client.
        self.rate_baseline = None;
        input.deadline = input.deadline.max(Instant::now() + MAX_BODY_TIME);
        Ok(())
    }

    /// Frees the memory of the unfinished request. The refusal is sent when the session next runs.
    pub fn refuse(&mut self, refusal: Response) {
        let mut request = Request::refused(refusal);
        if let Stage::Body(unfinished) = &self.stage {
            request.kind = unfinished.kind;
        }

        self.stage = Stage::Body(Box::new(request));
        self.connection.abandon_request();
    }
}
