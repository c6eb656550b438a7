//! Keeps the process within its memory limit.
//!
//! [`MemoryBudget`] derives from the settings how much each kind of work may use. [`Memory`] holds
//! the counters and semaphores through which running work takes its share of that budget.

mod budget;
mod connections;
mod responses;

pub use budget::MemoryBudget;
pub use connections::ConnectionSlot;

use crate::config::Config;
use crate::sys::container::Container;
use crate::sys::sync::Semaphore;
use budget::{
    BLOCKED_REQUEST_BYTES, CONNECTION_BYTES, KIB, MEMBERS_LARGE_RECORDS, MIB,
    STRANGERS_LARGE_RECORDS, THREAD_BYTES,
};
use connections::Connections;
use responses::ResponseMemory;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// Memory beyond the budget is used for more connections and threads. These two caps are needed
/// because a container without a limit has endless memory to spare.
const MAX_DEFAULT_CONNECTIONS: u64 = 16_384;
const MAX_EXTRA_THREADS: u64 = 512;

/// A blocked request keeps its parsed operation, with keys and preconditions, in memory. One permit
/// covers an operation of up to this size.
const BLOCKED_OPERATION_BYTES: u64 = 10 * KIB;

/// The budget, and how much of each of its parts is in use.
pub struct Memory {
    pub budget: MemoryBudget,
    /// `None` if the process has no memory limit.
    container: Option<Container>,

    pub connections: Connections,
    /// The most threads that serve clients, including those of blocked requests.
    pub max_threads: usize,
    /// The bytes in use for the bodies and long heads of requests.
    pub bodies: Arc<AtomicUsize>,
    pub responses: ResponseMemory,

    /// A permit for each large record that is being received.
    pub received_records: LargeRecordPermits,
    /// Like `received_records`, for the large records that are being sent.
    pub sent_records: LargeRecordPermits,

    /// A permit for each blocked request and each feed.
    pub blocked_requests: Semaphore,
    /// A second permit for each feed. Feeds may last for ever, so they must not be able to take
    /// all of `blocked_requests`.
    pub feeds: Semaphore,
    /// The number of blocked requests whose clients are still connected, not counting feeds.
    pub waiting_clients: AtomicUsize,
    /// The number of feeds that still hold a permit although their clients have left.
    pub abandoned_feeds: AtomicUsize,
}

/// A container whose memory limit is below the budget.
pub struct Shortage {
    pub limit_kib: u64,
    pub needed_mib: u64,
}

impl Memory {
    pub fn new(config: &Config) -> Self {
        let budget = MemoryBudget::of(config);
        let container = Container::find();

        // Half of what the container has beyond the budget goes to threads, half to connections.
        let free_bytes = container.as_ref().map_or(u64::MAX, Container::free_bytes);
        let half_surplus_bytes = free_bytes.saturating_sub(budget.total_bytes()) / 2;
        let extra_threads = (half_surplus_bytes / THREAD_BYTES).min(MAX_EXTRA_THREADS);
        let extra_connections = half_surplus_bytes / CONNECTION_BYTES;

        let max_connections = match config.max_connections {
            Some(configured) => configured,
            None => (budget.connections() + extra_connections).min(MAX_DEFAULT_CONNECTIONS),
        };

        Self {
            budget,
            container,
            connections: Connections::new(max_connections as usize),
            max_threads: (budget.threads() + extra_threads) as usize,
            bodies: Arc::default(),
            responses: ResponseMemory::new(budget.response_bytes as usize),
            received_records: LargeRecordPermits::new(),
            sent_records: LargeRecordPermits::new(),
            blocked_requests: Semaphore::new(budget.blocked_requests as usize),
            feeds: Semaphore::new(budget.feeds() as usize),
            waiting_clients: AtomicUsize::new(0),
            abandoned_feeds: AtomicUsize::new(0),
        }
    }

    /// How many permits of `blocked_requests` a request takes while it holds an operation of this
    /// size.
    pub fn blocked_permits(operation_bytes: usize) -> usize {
        let excess_bytes = (operation_bytes as u64).saturating_sub(BLOCKED_OPERATION_BYTES);
        1 + excess_bytes.div_ceil(BLOCKED_REQUEST_BYTES) as usize
    }

    pub fn shortage(&self) -> Option<Shortage> {
        let limit_bytes = self.container.as_ref()?.limit_bytes;
        let needed_bytes = self.budget.total_bytes();
        if limit_bytes >= needed_bytes {
            return None;
        }

        Some(Shortage { limit_kib: limit_bytes / KIB, needed_mib: needed_bytes.div_ceil(MIB) })
    }

    /// Whether kernel memory, such as the queues of sockets, has brought the container close to
    /// being killed.
    pub fn is_exhausted_by_kernel(&self) -> bool {
        self.container.as_ref().is_some_and(Container::is_exhausted)
    }

    /// Whether the container has room for a socket's queue to grow by `bytes`.
    pub fn has_room_in_kernel(&self, bytes: usize) -> bool {
        self.container.as_ref().is_none_or(|container| container.has_room_for(bytes))
    }
}

/// The permits for large records in one direction. Callers that are not members have separate
/// permits, so that they cannot use up those of the members.
pub struct LargeRecordPermits {
    pub members: Semaphore,
    pub strangers: Semaphore,
}

impl LargeRecordPermits {
    fn new() -> Self {
        Self {
            members: Semaphore::new(MEMBERS_LARGE_RECORDS),
            strangers: Semaphore::new(STRANGERS_LARGE_RECORDS),
        }
    }
}
