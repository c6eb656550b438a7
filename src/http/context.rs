//! The resources of one request: its body, the memory for its response, its permit to wait.
//!
//! Hundreds of requests may be blocked, and the stack that each has touched stays resident. Functions
//! with large frames are therefore not inlined into those that block.

use crate::api::Response;
use crate::http::body::{Body, SMALL_BODY_BYTES};
use crate::http::connection::HttpConnection;
use crate::http::output::shorten_send_queue;
use crate::node::{Counter, Memory, Node, Observed, RequestKind, WaitPermits, Watched, Watchers};
use crate::sys::pool::Load;
use crate::sys::sync::{Permit, Semaphore};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A response up to this size needs no reservation: it is part of what a thread costs.
pub const SMALL_RESPONSE_BYTES: usize = 4 * 1024;

/// What the kernel takes for queueing a write, besides its body.
const WRITE_OVERHEAD_BYTES: usize = 1024;

/// How long a response waits for memory.
pub const MAX_WAIT_FOR_MEMORY: Duration = Duration::from_secs(5);

/// What all connections share.
pub struct Server {
    pub node: Arc<Node>,
    pub watchers: Arc<Watchers>,
    /// Sends the latest writes to the peers, without waiting for them.
    pub send_writes: Box<dyn Fn() + Send + Sync>,
}

/// A request that has been read.
pub struct RequestContext<'a> {
    pub server: &'a Server,
    pub threads: &'a Load,
    pub connection: &'a mut HttpConnection,
    pub body: Body,
    pub operation_bytes: usize,
    /// A small buffer, kept from one response for the next.
    pub scratch: &'a mut Vec<u8>,
    /// `None` once the request has waited, since its latency then says nothing about this node.
    pub began: Option<Instant>,
    /// The memory for a large response, and its size.
    pub reserved: Option<(Permit, usize)>,
}

impl RequestContext<'_> {
    /// The value or the form.
    pub fn take_body(&mut self) -> Vec<u8> {
        match std::mem::replace(&mut self.body, Body::Discarded { bytes: 0 }) {
            Body::Kept(upload) => upload.into_bytes(),
            Body::Discarded { .. } => Vec::new(),
        }
    }

    /// Refuses a body unless it was empty.
    pub fn forbid_body(&self, request: &str) -> Result<(), Response> {
        if matches!(self.body, Body::Discarded { bytes: 0 }) && !self.connection.has_unread_body() {
            return Ok(());
        }
        Err(Response::problem(400, format_args!("{request} must not have a body")))
    }

    /// How much memory the response may use now.
    fn room(&self) -> usize {
        self.reserved.as_ref().map_or(SMALL_RESPONSE_BYTES, |(_, bytes)| *bytes)
    }

    /// A buffer for the response, if memory is free. Never blocks, so the store may be locked.
    pub fn try_allocate(&mut self, bytes: usize) -> Option<Vec<u8>> {
        if bytes <= self.scratch.capacity() {
            return Some(std::mem::take(self.scratch));
        }
        if bytes > self.room() {
            let memory = &self.server.node.memory.responses;
            if let Some((buffer, permit)) = memory.take_buffer(bytes) {
                self.reserved = Some((permit, bytes));
                return Some(buffer);
            }
            self.reserved = Some((memory.try_acquire(bytes)?, bytes));
        }
        Some(Vec::with_capacity(bytes))
    }

    /// Waits for memory for the response.
    pub fn reserve(&mut self, bytes: usize) -> Result<(), Response> {
        self.reserved = None;
        let permit = self.server.node.memory.responses.acquire(bytes, MAX_WAIT_FOR_MEMORY);
        let busy =
            || Response::problem(503, "too many responses are being written: try again later");
        self.reserved = Some((permit.ok_or_else(busy)?, bytes));
        Ok(())
    }

    /// Offers a large buffer to later requests.
    pub fn recycle(&self, buffer: Vec<u8>) {
        if self.server.node.memory.responses.keep_buffer(buffer) {
            self.server.node.shared_store.wake_watch_thread();
        }
    }

    /// Trades all memory of the request for the permits to block, with one of `also` if that is given.
    pub fn admit_to_wait(&mut self, also: Option<&Semaphore>) -> Option<WaitPermits> {
        let Server { node, watchers, .. } = self.server;
        let blocked =
            (&node.memory.blocked_requests, Memory::blocked_permits(self.operation_bytes));
        let limits: Vec<_> = also.map(|limit| (limit, 1)).into_iter().chain([blocked]).collect();
        let permits = watchers.admit(&limits)?;

        self.reserved = None;
        self.began = None;
        *self.scratch = Vec::new();
        self.connection.input.release_memory();
        self.connection.release_buffers();
        Some(permits)
    }

    /// Blocks: see [`Watchers::wait`].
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

    /// Call this before a write. If the container is short of memory, it keeps the kernel from queueing
    /// much more for this client, and returns false.
    pub fn check_kernel_memory(&self, bytes: usize) -> bool {
        let has_room = self.server.node.memory.has_room_in_kernel(bytes + WRITE_OVERHEAD_BYTES);
        if !has_room {
            shorten_send_queue(&self.connection.socket);
        }
        has_room
    }

    /// Sends the response. Returns whether the connection stays open.
    #[inline(never)]
    pub fn finish(&mut self, kind: RequestKind, response: Response) -> bool {
        let Node { metrics, memory, .. } = &*self.server.node;
        drop(self.take_body());
        self.connection.input.release_memory();

        let has_body = self.connection.transfer.length != Some(0);
        if has_body && self.connection.has_unread_body() {
            metrics.count(Counter::HttpAbandoned);
        }
        metrics.count(if response.status < 400 { Counter::GoodHttp } else { Counter::BadHttp });
        if let Some(began) = self.began {
            metrics.record_request(kind, response.status, began.elapsed());
        }

        // Unlike closing an idle connection, this cannot cross the client's next request.
        if !self.check_kernel_memory(response.body.len()) || memory.connections.is_near_limit() {
            self.connection.transfer.is_persistent = false;
        }
        let is_urgent = || memory.responses.is_awaited() || self.threads.is_awaited();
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
        sent.is_ok() && self.connection.is_reusable()
    }
}
