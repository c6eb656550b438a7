//! What a handler works with while it carries out one request: the node, the request's body, the
//! memory for its response, and the permits to block.
//!
//! Hundreds of requests may be blocked, and the stack that each has touched stays resident. Across
//! `http`, `#[inline(never)]` therefore keeps large stack frames out of the functions that block.

use crate::api::Response;
use crate::http::body::{Body, SMALL_BODY_BYTES};
use crate::http::connection::HttpConnection;
use crate::http::head::{Framing, Persistence};
use crate::http::output::{SendQueue, shorten_send_queue};
use crate::node::{Counter, Memory, Node, Observed, RequestKind, WaitPermits, Watched, Watchers};
use crate::sys::pool::Load;
use crate::sys::sync::{Permit, Semaphore};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A response up to this size needs no reservation: it is part of what a thread costs.
const SMALL_RESPONSE_BYTES: usize = 4 * 1024;

/// The memory that the kernel takes to queue a write, besides the data.
const WRITE_OVERHEAD_BYTES: usize = 1024;

/// How long a response waits for memory.
const MAX_WAIT_FOR_MEMORY: Duration = Duration::from_secs(5);

/// What all connections share.
pub struct Server {
    pub node: Arc<Node>,
    pub watchers: Arc<Watchers>,
    /// Sends the latest writes to the peers, without waiting for them.
    pub send_writes: Box<dyn Fn() + Send + Sync>,
}

/// The resources of a request whose head and body have been read.
pub struct RequestContext<'a> {
    pub server: &'a Server,
    /// How busy the pool of HTTP threads is.
    pub load: &'a Load,
    pub connection: &'a mut HttpConnection,
    pub body: Body,
    /// The memory that the operation takes with its keys and preconditions.
    pub operation_bytes: usize,
    /// A small buffer, kept from one response for the next.
    pub scratch: &'a mut Vec<u8>,
    /// The time from which the request's latency is measured. `None` once the request has blocked,
    /// since its latency then says nothing about this node.
    pub began: Option<Instant>,
    /// The memory for a large response, or for the next piece of a feed.
    pub reserved: Option<Reserved>,
}

/// A share of the budget for responses, released on drop.
pub struct Reserved {
    bytes: usize,
    _permit: Permit,
}

/// The memory for a response did not become free in time.
pub struct NoMemory;

impl From<NoMemory> for Response {
    fn from(_: NoMemory) -> Self {
        Self::problem(503, "too many responses are being written: try again later")
    }
}

impl<'a> RequestContext<'a> {
    pub fn node(&self) -> &'a Node {
        &self.server.node
    }

    /// Takes the value or the form that the client has sent.
    pub fn take_body(&mut self) -> Vec<u8> {
        match std::mem::replace(&mut self.body, Body::Discarded { bytes: 0 }) {
            Body::Kept(upload) => upload.into_bytes(),
            Body::Discarded { .. } => Vec::new(),
        }
    }

    /// Refuses a request that has a body. `description` names the request in the refusal.
    pub fn forbid_body(&self, description: &str) -> Result<(), Response> {
        if matches!(self.body, Body::Discarded { bytes: 0 }) && !self.connection.has_unread_body() {
            return Ok(());
        }
        Err(Response::problem(400, format_args!("{description} must not have a body")))
    }

    /// How many bytes the response may have without a further reservation.
    pub fn response_room(&self) -> usize {
        match &self.reserved {
            Some(reserved) => reserved.bytes,
            None => SMALL_RESPONSE_BYTES,
        }
    }

    /// A buffer for the response, if memory is free. Never blocks, so the store may be locked.
    pub fn try_allocate(&mut self, bytes: usize) -> Option<Vec<u8>> {
        if bytes <= self.scratch.capacity() {
            return Some(std::mem::take(self.scratch));
        }

        if bytes > self.response_room() {
            let responses = &self.node().memory.responses;
            if let Some((recycled, permit)) = responses.take_buffer(bytes) {
                self.hold(permit, bytes);
                return Some(recycled);
            }
            self.hold(responses.try_acquire(bytes)?, bytes);
        }
        Some(Vec::with_capacity(bytes))
    }

    /// Waits for memory for the response, in place of any that was reserved before.
    pub fn reserve(&mut self, bytes: usize) -> Result<(), NoMemory> {
        self.reserved = None;

        let permit = self.node().memory.responses.acquire(bytes, MAX_WAIT_FOR_MEMORY);
        self.hold(permit.ok_or(NoMemory)?, bytes);
        Ok(())
    }

    /// Reserves memory that the response could do without, but only if as much again stays free.
    pub fn reserve_if_plentiful(&mut self, bytes: usize) {
        if let Some(permit) = self.node().memory.responses.acquire_if_plentiful(bytes) {
            self.hold(permit, bytes);
        }
    }

    fn hold(&mut self, permit: Permit, bytes: usize) {
        self.reserved = Some(Reserved { bytes, _permit: permit });
    }

    /// Offers a large buffer to later requests.
    pub fn recycle(&self, buffer: Vec<u8>) {
        let node = self.node();
        let needs_sweep = node.memory.responses.keep_buffer(buffer);
        if needs_sweep {
            // The `watchers` thread frees the buffer if it stays unused.
            node.shared_store.wake_watch_thread();
        }
    }

    /// Takes the permits that limit blocked requests, and one from `extra_limit` if that is given.
    /// On success the request frees its buffers and reservations, which it must not hold during a
    /// long wait.
    pub fn admit_to_wait(&mut self, extra_limit: Option<&Semaphore>) -> Option<WaitPermits> {
        let blocked_count = Memory::blocked_permits(self.operation_bytes);
        let blocked = (&self.node().memory.blocked_requests, blocked_count);
        let permits = match extra_limit {
            Some(limit) => self.server.watchers.admit(&[(limit, 1), blocked])?,
            None => self.server.watchers.admit(&[blocked])?,
        };

        self.reserved = None;
        self.began = None;
        *self.scratch = Vec::new();
        self.connection.input.release_memory();
        self.connection.release_buffers();
        Some(permits)
    }

    /// Blocks until `watched` may have changed since `seen`, or until the deadline. Returns the
    /// count of the store's changes up to which `watched` is certainly unchanged.
    pub fn wait(
        &mut self,
        watched: &Watched,
        seen: Observed,
        until: Instant,
    ) -> Result<u64, Response> {
        self.forbid_body("a blocking query")?;

        let busy = || Response::problem(503, "too many blocked requests: try again later");
        let permits = self.admit_to_wait(None).ok_or_else(busy)?;

        let socket = &self.connection.socket;
        self.server.watchers.wait(permits, socket, watched, seen, until).ok_or_else(busy)
    }

    /// Call this before writing `bytes` to the client. If the container is short of memory, it
    /// keeps the kernel from queueing much more for this client.
    pub fn prepare_send_queue(&self, bytes: usize) -> SendQueue {
        if self.node().memory.has_room_in_kernel(bytes + WRITE_OVERHEAD_BYTES) {
            return SendQueue::Normal;
        }

        shorten_send_queue(&self.connection.socket);
        SendQueue::Shortened
    }

    /// Sends the response, and frees all memory of the request.
    #[inline(never)]
    pub fn finish(&mut self, kind: RequestKind, response: Response) -> Persistence {
        let Node { metrics, memory, .. } = self.node();
        drop(self.take_body());
        self.connection.input.release_memory();
        self.record_metrics(kind, response.status);

        let send_queue = self.prepare_send_queue(response.body.len());

        // Under pressure the response announces that the connection closes. That is safer than
        // closing it later, when the client may just have sent its next request.
        let is_short_of_memory = send_queue == SendQueue::Shortened;
        if is_short_of_memory || memory.connections.is_near_limit() {
            self.connection.transfer.persistence = Persistence::Close;
        }

        let is_urgent = || memory.responses.is_awaited() || self.load.is_awaited();
        let sent = self.connection.respond(&response, &is_urgent);
        if sent.is_err() {
            metrics.count(Counter::HttpTruncated);
        }

        self.reserved = None;
        match response.body.capacity() {
            0 => {}
            1..=SMALL_BODY_BYTES => *self.scratch = response.body,
            _ => self.recycle(response.body),
        }

        if sent.is_ok() { self.connection.persistence() } else { Persistence::Close }
    }

    fn record_metrics(&self, kind: RequestKind, status: u16) {
        let metrics = &self.node().metrics;

        let has_body = self.connection.transfer.framing != Framing::Length(0);
        if has_body && self.connection.has_unread_body() {
            metrics.count(Counter::HttpAbandoned);
        }

        metrics.count(if status < 400 { Counter::GoodHttp } else { Counter::BadHttp });
        if let Some(began) = self.began {
            metrics.record_request(kind, status, began.elapsed());
        }
    }
}
