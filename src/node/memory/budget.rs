//! The memory budget: a limit, derived from the settings, for everything that clients and peers can
//! make grow. `gossip-sidecar sizing` prints it.
//!
//! The *quota* is `MAX_STORE_BYTES`. A *blocked* request keeps its thread while it waits for a
//! change or for replicas. A *parked* connection is open, but has no thread at the moment.
//!
//! The costs of threads and connections were measured on the static binary, as a container's cgroup
//! counts them. Two thirds of these costs are kernel memory, mostly stacks.

use super::connections::MAX_UNADMITTED;
use crate::config::Config;
use crate::core::disk::SNAPSHOT_BUFFER_BYTES;
use crate::core::store::{MAX_DEFAULTS, MAX_DEFAULTS_BYTES, ceiling};

pub const KIB: u64 = 1024;
pub const MIB: u64 = 1024 * KIB;

/// The process at rest. Its code, an empty store and the permanent threads were measured at
/// 2.0 MiB. The remainder is for the logs of recent updates and changes.
const IDLE_BYTES: u64 = 2 * MIB + 512 * KIB;

/// The real memory of the store, as a percentage of what the quota counts.
const STORED_PERCENT: u64 = 115;

/// Added to the budgets for bodies, so that keys, forms and lists fit even if values are limited to
/// a few bytes.
const EXTRA_BODY_BYTES: u64 = 128 * KIB;

/// The cost of a default besides its key and value.
const DEFAULT_OVERHEAD_BYTES: u64 = 128;

/// The thread and buffers of an exchange, without large records. Measured: 63 KiB.
const EXCHANGE_BYTES: u64 = 64 * KIB;

/// The most exchanges at a time: 64 inbound and 8 outbound.
const MAX_EXCHANGES: u64 = 64 + 8;

/// How many large records may be in transit at a time in each direction: with members, and with
/// *strangers*, which are all other callers. A record is large beyond about 32 KiB.
pub const MEMBERS_LARGE_RECORDS: usize = 2;
pub const STRANGERS_LARGE_RECORDS: usize = 1;

/// What encryption adds to all exchanges together: each buffers one encrypted message.
const ENCRYPTION_BYTES: u64 = MIB + 128 * KIB;

/// A blocked request with its thread and connection. Measured: 47 KiB.
pub const BLOCKED_REQUEST_BYTES: u64 = 48 * KIB;

/// The number of blocked requests grows with the quota, within these bounds.
const QUOTA_PER_BLOCKED_REQUEST: u64 = 64 * KIB;
const MIN_BLOCKED_REQUESTS: u64 = 64;
const MAX_BLOCKED_REQUESTS: u64 = 512;

/// The number of threads for requests that are not blocked.
const REQUEST_THREADS: u64 = 64;

/// A request thread with its connection. Measured: 38 to 45 KiB.
pub const THREAD_BYTES: u64 = 45 * KIB;

/// A parked connection. Its socket was measured at 1.5 KiB. The remainder is for an unfinished
/// short request.
pub const CONNECTION_BYTES: u64 = 4 * KIB;

/// The number of parked connections grows with the quota in steps, within these bounds.
const QUOTA_PER_STEP: u64 = 256 * KIB;
const CONNECTIONS_PER_STEP: u64 = 30;
const MIN_STEPS: u64 = 16;
const MAX_STEPS: u64 = 64;

/// How much memory each kind of work may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget {
    /// The store, when peers have filled it to its ceiling.
    store_bytes: u64,
    /// The bodies and long heads of requests, until they are carried out.
    pub body_bytes: u64,
    /// The bodies of responses, until they are written.
    pub response_bytes: u64,
    defaults_bytes: u64,
    /// The part of a snapshot that is being written.
    snapshot_bytes: u64,
    exchange_bytes: u64,
    parked_connections: u64,
    /// How many requests may be blocked at a time, including feeds.
    pub blocked_requests: u64,
}

impl MemoryBudget {
    pub fn of(config: &Config) -> Self {
        let body_bytes = 2 * config.max_value_bytes as u64 + EXTRA_BODY_BYTES;
        let blocked_requests = (config.max_store_bytes / QUOTA_PER_BLOCKED_REQUEST)
            .clamp(MIN_BLOCKED_REQUESTS, MAX_BLOCKED_REQUESTS);

        Self {
            store_bytes: ceiling(config.max_store_bytes) * STORED_PERCENT / 100,
            body_bytes,
            response_bytes: body_bytes,
            defaults_bytes: defaults_bytes(config),
            snapshot_bytes: snapshot_bytes(config),
            exchange_bytes: exchange_bytes(config),
            parked_connections: parked_connections(config, REQUEST_THREADS + blocked_requests),
            blocked_requests,
        }
    }

    /// How many of the blocked requests may be feeds.
    pub fn feeds(&self) -> u64 {
        self.blocked_requests / 2
    }

    /// How many threads may serve clients.
    pub(super) fn threads(&self) -> u64 {
        REQUEST_THREADS + self.blocked_requests
    }

    /// The `MAX_CONNECTIONS` that the budget has room for.
    pub(super) fn connections(&self) -> u64 {
        self.threads() + self.parked_connections - MAX_UNADMITTED as u64
    }

    pub(super) fn total_bytes(&self) -> u64 {
        self.rows().iter().map(|(_, bytes)| bytes).sum()
    }

    /// The budget as a table, whose last row is the memory limit that the container needs.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (purpose, bytes) in self.rows() {
            if bytes > 0 {
                text += &format!("{:>9} KiB  {purpose}\n", bytes.div_ceil(KIB));
            }
        }

        text + &format!("{:>9} MiB  limits.memory\n", self.total_bytes().div_ceil(MIB))
    }

    /// Each purpose, with the bytes that are set aside for it.
    fn rows(&self) -> [(&'static str, u64); 10] {
        let blocked_bytes = self.blocked_requests * BLOCKED_REQUEST_BYTES;
        let served_bytes = REQUEST_THREADS * THREAD_BYTES;
        let parked_bytes = self.parked_connections * CONNECTION_BYTES;

        [
            ("the process at rest", IDLE_BYTES),
            ("the map at 1.25 times MAX_STORE_BYTES, and the allocator's share", self.store_bytes),
            (
                "bodies and long heads of requests, twice MAX_VALUE_BYTES and 128 KiB",
                self.body_bytes,
            ),
            ("bodies of responses, twice MAX_VALUE_BYTES and 128 KiB", self.response_bytes),
            ("defaults from DEFAULTS_DIR, and those that replace them", self.defaults_bytes),
            ("writing SNAPSHOT_FILE", self.snapshot_bytes),
            ("exchanges with peers, and six times MAX_VALUE_BYTES", self.exchange_bytes),
            ("blocked requests and feeds", blocked_bytes),
            ("64 other connections of the application, while they are served", served_bytes),
            ("connections that are idle or wait for their turn", parked_bytes),
        ]
    }
}

fn defaults_bytes(config: &Config) -> u64 {
    if config.defaults_dir.is_none() {
        return 0;
    }

    // During a reload, the old and the new defaults are in memory together.
    let one_set_bytes = MAX_DEFAULTS_BYTES as u64 + MAX_DEFAULTS as u64 * DEFAULT_OVERHEAD_BYTES;
    2 * one_set_bytes
}

fn snapshot_bytes(config: &Config) -> u64 {
    if config.snapshot_file.is_none() {
        return 0;
    }

    (2 * SNAPSHOT_BUFFER_BYTES + config.max_value_bytes) as u64
}

fn exchange_bytes(config: &Config) -> u64 {
    let records_per_direction = MEMBERS_LARGE_RECORDS + STRANGERS_LARGE_RECORDS;
    let large_record_bytes = (2 * records_per_direction * config.max_value_bytes) as u64;
    let encryption_bytes = if config.key_file.is_some() { ENCRYPTION_BYTES } else { 0 };

    MAX_EXCHANGES * EXCHANGE_BYTES + large_record_bytes + encryption_bytes
}

fn parked_connections(config: &Config, threads: u64) -> u64 {
    if let Some(max_connections) = config.max_connections {
        return (max_connections + MAX_UNADMITTED as u64).saturating_sub(threads);
    }

    let steps = (config.max_store_bytes / QUOTA_PER_STEP).clamp(MIN_STEPS, MAX_STEPS);
    steps * CONNECTIONS_PER_STEP
}
