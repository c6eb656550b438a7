//! How much memory everything may take that clients and peers can make grow: one total for each kind,
//! which follows from the settings, and what is taken of it.
//!
//! What a thread or a connection takes was measured on the static binary in a container, as the kernel counts
//! for the container's limit: two thirds of it are the kernel's own, stacks of threads above all.

use crate::config::Config;
use crate::core::store::defaults::{MAX_DEFAULTS, MAX_DEFAULTS_BYTES};
use crate::core::store::quota::ceiling;
use crate::node::response_memory::ResponseMemory;
use crate::sys::sync::Semaphore;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

/// The process at rest: its code, the tables of an empty store, the threads that always run. Measured: 2.0 MiB.
const IDLE_BYTES: u64 = 2 * MIB + 512 * KIB;

/// What the allocator takes for 100 bytes that the quota counts.
const STORED_PERCENT: u64 = 115;

/// Besides values, there is room for this much: keys, and forms and lists where values are short.
const MIN_BYTES: u64 = 128 * KIB;

/// What a default takes besides its key and value.
const DEFAULT_OVERHEAD_BYTES: u64 = 128;

/// What an exchange takes, beyond large records: its thread, its buffers, a piece of a turn. Measured: 63 KiB.
const EXCHANGE_BYTES: u64 = 64 * KIB;

/// How many there are at most: the places for connections of peers, and those that we open.
const EXCHANGES: u64 = 64 + 8;

/// How many records longer than a small one are received at a time, and how many are sent: from and to members, and
/// from and to all others. Those must not keep the members waiting.
const LARGE_RECORDS: [usize; 2] = [2, 1];

/// What they take besides where connections are sealed: a message for each, as it is on the wire.
const SEALED_TURNS_BYTES: u64 = MIB + 128 * KIB;

/// What a blocked request takes, with its thread and its connection. Measured: 47 KiB.
const BLOCKED_REQUEST_BYTES: u64 = 48 * KIB;

/// The same for a body that is being read, or waits for that. Measured: 60 KiB.
const UPLOAD_BYTES: u64 = 60 * KIB;

/// For so many blocked requests one body may be read at a time, and another one may wait …
const BLOCKED_REQUESTS_OF_UPLOAD: u64 = 4;

/// … within these bounds.
const UPLOADS: std::ops::RangeInclusive<u64> = 16..=64;

/// Other connections of the application: so many of them are allowed for, and more are possible. Each takes
/// 38 to 45 KiB.
const CONNECTIONS_BYTES: u64 = 64 * 45 * KIB;

/// A request may be blocked for each of these parts of the quota …
const QUOTA_OF_BLOCKED_REQUEST: u64 = 64 * KIB;

/// … within these bounds.
const BLOCKED_REQUESTS: std::ops::RangeInclusive<u64> = 64..=512;

/// The totals, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Totals {
    /// The store, filled to its ceiling.
    pub store: u64,
    /// The bodies of requests, until they are stored.
    pub bodies: u64,
    /// The bodies of responses, until they are written.
    pub responses: u64,
    /// The defaults, and those that are read to replace them.
    pub defaults: u64,
    /// How many bodies are read at a time; as many others wait.
    pub uploads: u64,
    /// What exchanges with peers hold of what they read and write.
    pub turns: u64,
    /// How many requests wait for a change or for replicas at a time, feeds included.
    pub blocked_requests: u64,
}

impl Totals {
    pub fn of(config: &Config) -> Self {
        let blocked_requests = (config.max_store_bytes / QUOTA_OF_BLOCKED_REQUEST)
            .clamp(*BLOCKED_REQUESTS.start(), *BLOCKED_REQUESTS.end());
        let large_records =
            2 * LARGE_RECORDS.iter().sum::<usize>() as u64 * config.max_value_bytes as u64;
        let turns = EXCHANGES * EXCHANGE_BYTES + large_records;
        let defaults = MAX_DEFAULTS_BYTES as u64 + MAX_DEFAULTS as u64 * DEFAULT_OVERHEAD_BYTES;
        Self {
            store: ceiling(config.max_store_bytes) * STORED_PERCENT / 100,
            bodies: 2 * config.max_value_bytes as u64 + MIN_BYTES,
            responses: 2 * config.max_value_bytes as u64 + MIN_BYTES,
            defaults: config.defaults_dir.as_ref().map_or(0, |_| 2 * defaults),
            uploads: (blocked_requests / BLOCKED_REQUESTS_OF_UPLOAD)
                .clamp(*UPLOADS.start(), *UPLOADS.end()),
            turns: turns + config.key_file.as_ref().map_or(0, |_| SEALED_TURNS_BYTES),
            blocked_requests,
        }
    }

    /// How many of the blocked requests may be feeds.
    pub fn feeds(&self) -> u64 {
        self.blocked_requests / 2
    }

    /// What each of them comes to, with a name for people.
    fn parts(&self) -> [(&'static str, u64); 9] {
        [
            ("the process at rest", IDLE_BYTES),
            ("the map at 1.25 times MAX_STORE_BYTES, and the allocator's share", self.store),
            ("bodies of requests, twice MAX_VALUE_BYTES and 128 KiB", self.bodies),
            ("reading them, and those that wait", 2 * self.uploads * UPLOAD_BYTES),
            ("bodies of responses, twice MAX_VALUE_BYTES and 128 KiB", self.responses),
            ("defaults from DEFAULTS_DIR, and those that replace them", self.defaults),
            ("exchanges with peers, and six times MAX_VALUE_BYTES", self.turns),
            ("blocked requests and feeds", self.blocked_requests * BLOCKED_REQUEST_BYTES),
            ("64 other connections of the application", CONNECTIONS_BYTES),
        ]
    }

    /// What a container with these settings needs, for people: each part, and last the limit.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, bytes) in self.parts().into_iter().filter(|&(_, bytes)| bytes > 0) {
            text += &format!("{:>9} KiB  {name}\n", bytes.div_ceil(KIB));
        }
        let limit: u64 = self.parts().iter().map(|(_, bytes)| bytes).sum();
        text + &format!("{:>9} MiB  limits.memory\n", limit.div_ceil(MIB))
    }
}

/// What a process may take, and has taken.
pub struct Memory {
    pub totals: Totals,
    /// The bytes of request bodies.
    pub bodies: Arc<AtomicUsize>,
    /// A permit for each large record that is being received: from members, and from all others.
    pub received_records: [Semaphore; 2],
    /// The same for those that are being sent.
    pub sent_records: [Semaphore; 2],
    /// The bytes of responses.
    pub responses: Arc<ResponseMemory>,
    /// A permit for each blocked request and each feed.
    pub blocked_requests: Semaphore,
    /// A permit for each feed. There are fewer than of the others, since feeds may last for ever.
    pub feeds: Semaphore,
}

impl Memory {
    pub fn new(config: &Config) -> Self {
        let totals = Totals::of(config);
        Self {
            totals,
            bodies: Arc::default(),
            received_records: LARGE_RECORDS.map(Semaphore::new),
            sent_records: LARGE_RECORDS.map(Semaphore::new),
            responses: Arc::new(ResponseMemory::new(totals.responses as usize)),
            blocked_requests: Semaphore::new(totals.blocked_requests as usize),
            feeds: Semaphore::new(totals.feeds() as usize),
        }
    }
}
