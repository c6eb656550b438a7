//! The memory budget: a limit, derived from the settings, for everything that clients and peers can
//! make grow.
//!
//! The costs of threads and connections were measured on the static binary, as a container's cgroup
//! counts them. Two thirds of them are kernel memory, mostly stacks.

use super::connections::{Connections, MAX_UNADMITTED};
use super::response_memory::ResponseMemory;
use crate::config::Config;
use crate::core::disk::SNAPSHOT_BUFFER_BYTES;
use crate::core::store::{MAX_DEFAULTS, MAX_DEFAULTS_BYTES, ceiling};
use crate::sys::container::Container;
use crate::sys::sync::Semaphore;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

/// The process at rest: its code, the tables of an empty store, the threads that always run. Measured: 2.0 MiB.
/// The rest is for the logs of recent updates and changes.
const IDLE_BYTES: u64 = 2 * MIB + 512 * KIB;

/// Real memory as a percentage of what the quota counts.
const STORED_PERCENT: u64 = 115;

/// Added to the budgets for bodies, so that keys, forms and lists fit even if values are limited to
/// a few bytes.
const MIN_BYTES: u64 = 128 * KIB;

/// The cost of a default besides its key and value.
const DEFAULT_OVERHEAD_BYTES: u64 = 128;

/// The thread and buffers of an exchange, without large records. Measured: 63 KiB.
const EXCHANGE_BYTES: u64 = 64 * KIB;

/// The most exchanges at a time: inbound and outbound.
const EXCHANGES: u64 = 64 + 8;

/// Large records in transit in each direction: for members, and separately for strangers, so that
/// strangers cannot hold up members.
const LARGE_RECORDS: [usize; 2] = [2, 1];

/// With encryption, each exchange also buffers one encrypted message.
const SEALED_TURNS_BYTES: u64 = MIB + 128 * KIB;

/// A blocked request with its thread and connection. Measured: 47 KiB.
const BLOCKED_REQUEST_BYTES: u64 = 48 * KIB;

/// What a blocked request may hold within that cost. For more it takes further permits.
const BLOCKED_OPERATION_BYTES: u64 = 10 * KIB;

/// The threads for requests that are not blocked.
const THREADS: u64 = 64;

/// One of them, with its connection. Measured: 38 to 45 KiB.
const THREAD_BYTES: u64 = 45 * KIB;

/// A connection without a thread. Its socket was measured at 1.5 KiB; the rest is for an unfinished
/// short request.
const CONNECTION_BYTES: u64 = 4 * KIB;

/// The number of those scales with the quota, in steps and within bounds.
const QUOTA_PER_STEP: u64 = 256 * KIB;
const CONNECTIONS_PER_STEP: u64 = 30;
const STEPS: std::ops::RangeInclusive<u64> = 16..=64;

/// What memory beyond the budget is used for at most, as in a container without a limit.
const MAX_DEFAULT_CONNECTIONS: u64 = 16_384;
const MAX_EXTRA_THREADS: u64 = 512;

/// The number of blocked requests scales with the quota, within bounds.
const QUOTA_PER_BLOCKED_REQUEST: u64 = 64 * KIB;
const BLOCKED_REQUESTS: std::ops::RangeInclusive<u64> = 64..=512;

/// The limits, in bytes unless they are counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget {
    /// The store, filled to its ceiling.
    pub store: u64,
    /// The bodies and long heads of requests, until they are carried out.
    pub bodies: u64,
    /// The bodies of responses, until they are written.
    pub responses: u64,
    /// The defaults, and those that are read to replace them.
    pub defaults: u64,
    /// The part of a snapshot that is being written.
    pub snapshot: u64,
    /// How many client connections there may be besides those that have a thread.
    pub parked_connections: u64,
    /// The buffers of exchanges with peers.
    pub turns: u64,
    /// How many requests wait for a change or for replicas at a time, feeds included.
    pub blocked_requests: u64,
}

impl MemoryBudget {
    pub fn of(config: &Config) -> Self {
        let blocked_requests = (config.max_store_bytes / QUOTA_PER_BLOCKED_REQUEST)
            .clamp(*BLOCKED_REQUESTS.start(), *BLOCKED_REQUESTS.end());
        let steps = (config.max_store_bytes / QUOTA_PER_STEP).clamp(*STEPS.start(), *STEPS.end());
        let parked_connections = match config.max_connections {
            Some(max) => (max + MAX_UNADMITTED as u64).saturating_sub(THREADS + blocked_requests),
            None => steps * CONNECTIONS_PER_STEP,
        };

        let large_records =
            2 * LARGE_RECORDS.iter().sum::<usize>() as u64 * config.max_value_bytes as u64;
        let turns = EXCHANGES * EXCHANGE_BYTES + large_records;
        let snapshot = 2 * SNAPSHOT_BUFFER_BYTES + config.max_value_bytes;
        let defaults = MAX_DEFAULTS_BYTES as u64 + MAX_DEFAULTS as u64 * DEFAULT_OVERHEAD_BYTES;
        Self {
            store: ceiling(config.max_store_bytes) * STORED_PERCENT / 100,
            bodies: 2 * config.max_value_bytes as u64 + MIN_BYTES,
            responses: 2 * config.max_value_bytes as u64 + MIN_BYTES,
            defaults: config.defaults_dir.as_ref().map_or(0, |_| 2 * defaults),
            snapshot: config.snapshot_file.as_ref().map_or(0, |_| snapshot as u64),
            parked_connections,
            turns: turns + config.key_file.as_ref().map_or(0, |_| SEALED_TURNS_BYTES),
            blocked_requests,
        }
    }

    /// How many of the blocked requests may be feeds.
    pub fn feeds(&self) -> u64 {
        self.blocked_requests / 2
    }

    /// The threads that serve clients.
    fn threads(&self) -> u64 {
        THREADS + self.blocked_requests
    }

    /// The `MAX_CONNECTIONS` that this has room for.
    fn connections(&self) -> u64 {
        self.threads() + self.parked_connections - MAX_UNADMITTED as u64
    }

    fn bytes(&self) -> u64 {
        self.parts().iter().map(|(_, bytes)| bytes).sum()
    }

    fn parts(&self) -> [(&'static str, u64); 10] {
        [
            ("the process at rest", IDLE_BYTES),
            ("the map at 1.25 times MAX_STORE_BYTES, and the allocator's share", self.store),
            ("bodies and long heads of requests, twice MAX_VALUE_BYTES and 128 KiB", self.bodies),
            ("bodies of responses, twice MAX_VALUE_BYTES and 128 KiB", self.responses),
            ("defaults from DEFAULTS_DIR, and those that replace them", self.defaults),
            ("writing SNAPSHOT_FILE", self.snapshot),
            ("exchanges with peers, and six times MAX_VALUE_BYTES", self.turns),
            ("blocked requests and feeds", self.blocked_requests * BLOCKED_REQUEST_BYTES),
            (
                "64 other connections of the application, while they are served",
                THREADS * THREAD_BYTES,
            ),
            (
                "connections that are idle or wait for their turn",
                self.parked_connections * CONNECTION_BYTES,
            ),
        ]
    }

    /// The budget as a table that ends with the container's memory limit.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, bytes) in self.parts().into_iter().filter(|&(_, bytes)| bytes > 0) {
            text += &format!("{:>9} KiB  {name}\n", bytes.div_ceil(KIB));
        }
        text + &format!("{:>9} MiB  limits.memory\n", self.bytes().div_ceil(MIB))
    }
}

/// The limits, and how much of each is in use.
pub struct Memory {
    pub totals: MemoryBudget,
    /// `None` if it has no memory limit.
    container: Option<Container>,
    pub connections: Connections,
    /// The most threads that serve clients, blocked ones included.
    pub max_threads: usize,
    /// The bytes of request bodies and long heads.
    pub bodies: Arc<AtomicUsize>,
    /// A permit for each large record that is being received: from members, and from all others.
    pub received_records: [Semaphore; 2],
    /// The same for those that are being sent.
    pub sent_records: [Semaphore; 2],
    /// The bytes of responses.
    pub responses: ResponseMemory,
    /// A permit for each blocked request and each feed.
    pub blocked_requests: Semaphore,
    /// Feeds may last for ever, so they get only a share of `blocked_requests`.
    pub feeds: Semaphore,
    /// Blocked requests, without feeds, whose clients are still connected.
    pub waiting_clients: AtomicUsize,
    /// Feeds that still hold a permit although their clients have left.
    pub abandoned_feeds: AtomicUsize,
}

impl Memory {
    pub fn new(config: &Config) -> Self {
        let totals = MemoryBudget::of(config);
        let container = Container::find();

        // What the container has beyond the budget goes half to connections, and half to threads.
        let free_bytes = container.as_ref().map_or(u64::MAX, Container::free_bytes);
        let share_bytes = free_bytes.saturating_sub(totals.bytes()) / 2;
        let max_threads = totals.threads() + (share_bytes / THREAD_BYTES).min(MAX_EXTRA_THREADS);
        let affordable = totals.connections() + share_bytes / CONNECTION_BYTES;
        let max_connections =
            config.max_connections.unwrap_or(affordable.min(MAX_DEFAULT_CONNECTIONS));

        Self {
            totals,
            container,
            connections: Connections::new(max_connections as usize),
            max_threads: max_threads as usize,
            bodies: Arc::default(),
            received_records: LARGE_RECORDS.map(Semaphore::new),
            sent_records: LARGE_RECORDS.map(Semaphore::new),
            responses: ResponseMemory::new(totals.responses as usize),
            blocked_requests: Semaphore::new(totals.blocked_requests as usize),
            feeds: Semaphore::new(totals.feeds() as usize),
            waiting_clients: AtomicUsize::new(0),
            abandoned_feeds: AtomicUsize::new(0),
        }
    }

    /// How many permits of `blocked_requests` an operation of this size takes.
    pub fn blocked_permits(operation_bytes: usize) -> usize {
        let excess = (operation_bytes as u64).saturating_sub(BLOCKED_OPERATION_BYTES);
        1 + excess.div_ceil(BLOCKED_REQUEST_BYTES) as usize
    }

    /// The container's limit in KiB and the budget in MiB, if the limit is the lower.
    pub fn shortage(&self) -> Option<(u64, u64)> {
        let limit_bytes = self.container.as_ref()?.limit_bytes;
        let needed_bytes = self.totals.bytes();
        (limit_bytes < needed_bytes).then_some((limit_bytes / KIB, needed_bytes.div_ceil(MIB)))
    }

    pub fn is_exhausted_by_kernel(&self) -> bool {
        self.container.as_ref().is_some_and(Container::is_exhausted)
    }

    /// Whether the container can afford that a socket's queue grows by this much.
    pub fn has_room_in_kernel(&self, bytes: usize) -> bool {
        self.container.as_ref().is_none_or(|container| container.has_room_for(bytes))
    }
}
