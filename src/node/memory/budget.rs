//! The memory budget: a limit, derived from the settings, for everything that clients and peers can
//! make grow. `gossip-sidecar sizing` prints it.
//!
//! The *quota* is `MAX_STORE_BYTES`. A *blocked* request waits for a change or for replicas.
//!
//! The costs were measured on the static binary, as a container's cgroup counts them.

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

/// A connection: its socket, its session, and an unfinished short request.
pub const CONNECTION_BYTES: u64 = 4 * KIB;

/// Spare memory for feeds, reports and wide receive buffers.
pub const SPARE_BYTES: u64 = 2 * MIB;

/// The number of connections grows with the quota in steps, within these bounds.
const QUOTA_PER_STEP: u64 = 256 * KIB;
const CONNECTIONS_PER_STEP: u64 = 30;
const MIN_STEPS: u64 = 16;
const MAX_STEPS: u64 = 64;

/// So does the memory for what waits: blocked requests, and bytes in the kernel's buffers. It comes
/// in *shares*, each with a connection of its own.
const QUOTA_PER_SHARE: u64 = 64 * KIB;
const SHARE_BYTES: u64 = 44 * KIB;
const MIN_SHARES: u64 = 64;
const MAX_SHARES: u64 = 512;

/// The connections that blocked requests leave to others, and the memory for what waits on those.
const UNBLOCKED_CONNECTIONS: u64 = 64;
const UNBLOCKED_BYTES: u64 = 576 * KIB;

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
    waiting_bytes: u64,
    /// How many connections may be open, admitted or not.
    sockets: u64,
    shares: u64,
    /// How many blocked requests and feeds there is memory for.
    pub(super) blocked_requests: u64,
}

impl MemoryBudget {
    pub fn of(config: &Config) -> Self {
        let body_bytes = 2 * config.max_value_bytes as u64 + EXTRA_BODY_BYTES;
        let steps = (config.max_store_bytes / QUOTA_PER_STEP).clamp(MIN_STEPS, MAX_STEPS);
        let shares = (config.max_store_bytes / QUOTA_PER_SHARE).clamp(MIN_SHARES, MAX_SHARES);
        let blocked_requests = steps * CONNECTIONS_PER_STEP + shares - MAX_UNADMITTED as u64;
        let connections =
            config.max_connections.unwrap_or(blocked_requests + UNBLOCKED_CONNECTIONS);

        Self {
            store_bytes: ceiling(config.max_store_bytes) * STORED_PERCENT / 100,
            body_bytes,
            response_bytes: body_bytes,
            defaults_bytes: defaults_bytes(config),
            snapshot_bytes: snapshot_bytes(config),
            exchange_bytes: exchange_bytes(config),
            waiting_bytes: shares * SHARE_BYTES + UNBLOCKED_BYTES,
            sockets: connections + MAX_UNADMITTED as u64,
            shares,
            blocked_requests,
        }
    }

    /// How many requests may be blocked beside a limit of `connections`. They must leave room for
    /// the write that they wait for, but no limit takes away the one for each share.
    pub(super) fn blocked_among(&self, connections: u64) -> u64 {
        connections.saturating_sub(UNBLOCKED_CONNECTIONS).clamp(self.shares, self.blocked_requests)
    }

    /// How many sockets get a receive buffer of the usual size: as many as are open by default.
    pub fn buffered_sockets(&self) -> u64 {
        self.blocked_requests + UNBLOCKED_CONNECTIONS + MAX_UNADMITTED as u64
    }

    /// The `MAX_CONNECTIONS` that the budget has room for.
    pub(super) fn connections(&self) -> u64 {
        self.sockets - MAX_UNADMITTED as u64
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
            ("connections of the application", self.sockets * CONNECTION_BYTES),
            ("blocked requests, and what waits in the buffers of sockets", self.waiting_bytes),
            ("events of feeds, reports, and wide buffers for uploads", SPARE_BYTES),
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
