//! What a handler works with while it carries out one request: the node, the memory for the
//! response, and the means to wait.

use crate::api::Response;
use crate::http::admission::Admission;
use crate::http::connection::HttpConnection;
use crate::http::request_memory::RequestMemory;
use crate::http::response_memory::{NoMemory, ResponseReservation, SMALL_RESPONSE_BYTES};
use crate::http::waiting::{Pause, Queue};
use crate::http::watch::{Watch, Watched};
use crate::node::{LockedStore, Node};
use crate::peer::links::Links;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What all connections share.
pub struct Server {
    pub node: Arc<Node>,
    pub links: Arc<Links>,
    pub admission: Admission,
    pub request_memory: Arc<RequestMemory>,
    pub response_queue: Arc<Queue>,
}

impl Server {
    pub fn new(node: Arc<Node>, links: Arc<Links>) -> Self {
        let memory = &node.memory;
        let new_queue = || Queue::new(node.workers().clone());
        Self {
            links,
            admission: Admission::new(&node),
            request_memory: RequestMemory::new(
                memory.budget.body_bytes as usize,
                memory.bodies.clone(),
                new_queue(),
            ),
            response_queue: new_queue(),
            node,
        }
    }
}

/// The small buffers that a worker lends to the session that runs. So a request allocates none, and
/// an idle connection holds none.
#[derive(Default)]
pub struct Buffers {
    input: Vec<u8>,
    head: String,
    body: Vec<u8>,
}

impl Buffers {
    pub fn lend_to(&mut self, connection: &mut HttpConnection) {
        connection.input.borrow_buffer(&mut self.input);
        if connection.output.head.is_empty() {
            connection.output.head = std::mem::take(&mut self.head);
        }
    }

    pub fn take_back_from(&mut self, connection: &mut HttpConnection) {
        connection.input.return_buffer(&mut self.input);
        if connection.output.head.is_empty() {
            self.head = std::mem::take(&mut connection.output.head);
            self.head.shrink_to(SMALL_RESPONSE_BYTES);
        }
    }

    /// Offers a buffer to later requests.
    pub fn recycle(&mut self, node: &Node, buffer: Vec<u8>) {
        if buffer.capacity() > SMALL_RESPONSE_BYTES {
            node.memory.responses.keep_buffer(buffer);
        } else if buffer.capacity() > self.body.capacity() {
            self.body = buffer;
        }
    }
}

/// Why a handler has ended early.
pub enum Interrupt {
    Refused(Response),
    /// The handler is to be called again after the pause.
    Paused(Pause),
}

impl From<Response> for Interrupt {
    fn from(refusal: Response) -> Self {
        Self::Refused(refusal)
    }
}

impl From<NoMemory> for Interrupt {
    fn from(no_memory: NoMemory) -> Self {
        match no_memory {
            NoMemory::Paused(pause) => Self::Paused(pause),
            NoMemory::TimedOut => {
                Response::problem(503, "too many responses are being written: try again later")
                    .into()
            }
        }
    }
}

/// The resources of a request whose head and body have been read.
pub struct RequestContext<'a> {
    pub server: &'a Server,
    pub buffers: &'a mut Buffers,
    pub connection: &'a mut HttpConnection,
    pub response_memory: &'a mut ResponseReservation,
    /// Set from the request's first wait until its response.
    pub watch: &'a mut Option<Watch>,
    /// The memory that the operation takes with its keys and preconditions.
    pub operation_bytes: usize,
    pub has_body: bool,
}

impl<'a> RequestContext<'a> {
    pub fn node(&self) -> &'a Node {
        &self.server.node
    }

    /// Refuses a request that has a body. `description` names the request in the refusal.
    pub fn forbid_body(&self, description: &str) -> Result<(), Response> {
        if self.has_body {
            return Err(Response::problem(400, format_args!("{description} must not have a body")));
        }
        Ok(())
    }

    /// The store with its keys sorted. Pauses after each step that it takes to get there.
    pub fn store_in_order(&self) -> Result<LockedStore<'a>, Interrupt> {
        self.node().try_store_in_order().ok_or(Interrupt::Paused(Pause::Step))
    }

    /// See [`ResponseReservation::try_allocate`].
    pub fn try_allocate(&mut self, bytes: usize) -> Option<Vec<u8>> {
        if bytes <= self.buffers.body.capacity() {
            return Some(std::mem::take(&mut self.buffers.body));
        }
        self.response_memory.try_allocate(&self.server.node.memory, bytes)
    }

    /// The request's watch, which begins with the first call; `None` if too many requests wait. The
    /// request frees its reservations, which it must not hold during a long wait.
    pub fn keep_watching(
        &mut self,
        watched: &dyn Fn() -> Watched,
        wait_ms: u64,
    ) -> Option<&mut Watch> {
        if self.watch.is_none() {
            let until = Instant::now() + Duration::from_millis(wait_ms);
            *self.watch = Watch::begin(self.node(), watched(), self.operation_bytes, until);
        }

        self.response_memory.release();
        self.connection.input.release_memory();
        self.watch.as_mut()
    }

    /// Whether a request that may wait for this long has time left.
    pub fn may_wait(&self, wait_ms: u64) -> bool {
        self.watch.as_ref().map_or(wait_ms > 0, |watch| Instant::now() < watch.until)
    }
}
