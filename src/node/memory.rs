//! The memory budget: a limit, derived from the settings, for everything that clients and peers can
//! make grow.
//!
//! The costs of threads and connections were measured on the static binary, as a container's cgroup
//! counts them. Two thirds of them are kernel memory, mostly stacks.

use crate::config::Config;
use crate::core::snapshot::SNAPSHOT_BUFFER_BYTES;
use crate::core::store::{MAX_DEFAULTS, MAX_DEFAULTS_BYTES, ceiling};
use crate::sys::sync::{Permit, Semaphore, lock};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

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

/// A running or waiting upload, without its body. Measured: 60 KiB.
const UPLOAD_BYTES: u64 = 60 * KIB;

/// The number of concurrent uploads scales with that of blocked requests, within bounds.
const BLOCKED_REQUESTS_PER_UPLOAD: u64 = 4;
const UPLOADS: std::ops::RangeInclusive<u64> = 16..=64;

/// An allowance, not a limit, for 64 other connections of 38 to 45 KiB each.
const CONNECTIONS_BYTES: u64 = 64 * 45 * KIB;

/// The number of blocked requests scales with the quota, within bounds.
const QUOTA_PER_BLOCKED_REQUEST: u64 = 64 * KIB;
const BLOCKED_REQUESTS: std::ops::RangeInclusive<u64> = 64..=512;

/// The limits, in bytes unless they are counts.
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
    /// The part of a snapshot that is being written.
    pub snapshot: u64,
    /// How many bodies are read at a time; as many others wait.
    pub uploads: u64,
    /// The buffers of exchanges with peers.
    pub turns: u64,
    /// How many requests wait for a change or for replicas at a time, feeds included.
    pub blocked_requests: u64,
}

impl Totals {
    pub fn of(config: &Config) -> Self {
        let blocked_requests = (config.max_store_bytes / QUOTA_PER_BLOCKED_REQUEST)
            .clamp(*BLOCKED_REQUESTS.start(), *BLOCKED_REQUESTS.end());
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
            uploads: (blocked_requests / BLOCKED_REQUESTS_PER_UPLOAD)
                .clamp(*UPLOADS.start(), *UPLOADS.end()),
            turns: turns + config.key_file.as_ref().map_or(0, |_| SEALED_TURNS_BYTES),
            blocked_requests,
        }
    }

    /// How many of the blocked requests may be feeds.
    pub fn feeds(&self) -> u64 {
        self.blocked_requests / 2
    }

    fn parts(&self) -> [(&'static str, u64); 10] {
        [
            ("the process at rest", IDLE_BYTES),
            ("the map at 1.25 times MAX_STORE_BYTES, and the allocator's share", self.store),
            ("bodies of requests, twice MAX_VALUE_BYTES and 128 KiB", self.bodies),
            ("reading them, and those that wait", 2 * self.uploads * UPLOAD_BYTES),
            ("bodies of responses, twice MAX_VALUE_BYTES and 128 KiB", self.responses),
            ("defaults from DEFAULTS_DIR, and those that replace them", self.defaults),
            ("writing SNAPSHOT_FILE", self.snapshot),
            ("exchanges with peers, and six times MAX_VALUE_BYTES", self.turns),
            ("blocked requests and feeds", self.blocked_requests * BLOCKED_REQUEST_BYTES),
            ("64 other connections of the application", CONNECTIONS_BYTES),
        ]
    }

    /// The budget as a table that ends with the container's memory limit.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, bytes) in self.parts().into_iter().filter(|&(_, bytes)| bytes > 0) {
            text += &format!("{:>9} KiB  {name}\n", bytes.div_ceil(KIB));
        }
        let limit: u64 = self.parts().iter().map(|(_, bytes)| bytes).sum();
        text + &format!("{:>9} MiB  limits.memory\n", limit.div_ceil(MIB))
    }
}

/// The limits, and how much of each is in use.
pub struct Memory {
    pub totals: Totals,
    /// The bytes of request bodies.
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
        let totals = Totals::of(config);
        Self {
            totals,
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
}

/// How often a thread that waits for memory frees buffers that were put aside just as it began.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The allocator reuses smaller buffers by itself.
const MIN_SPARE_BYTES: usize = 4 * 1024;

/// A spare buffer is freed after being unused for this long.
const SPARE_FOR: Duration = Duration::from_secs(1);

/// The memory for response bodies, a permit per byte, and a cache of buffers within that budget.
///
/// musl unmaps a large buffer as soon as it is freed, and mapping a new one would take longer than
/// the rest of the request.
pub struct ResponseMemory {
    permits: Semaphore,
    spares: Mutex<Vec<Spare>>,
    is_sweep_scheduled: AtomicBool,
}

/// An unused buffer, freed as soon as a request needs its memory.
struct Spare {
    buffer: Vec<u8>,
    room: Permit,
    since: Instant,
}

impl ResponseMemory {
    pub fn new(bytes: usize) -> Self {
        Self {
            permits: Semaphore::new(bytes),
            spares: Mutex::default(),
            is_sweep_scheduled: false.into(),
        }
    }

    pub fn try_acquire(&self, bytes: usize) -> Option<Permit> {
        self.permits.acquire_many(bytes, Duration::ZERO)
    }

    /// Reserves memory, waiting up to `within`.
    pub fn acquire(&self, bytes: usize, within: Duration) -> Option<Permit> {
        let until = Instant::now() + within;
        let mut permit = self.try_acquire(bytes);
        while permit.is_none() {
            self.free_spares(Duration::ZERO);
            let left = until.saturating_duration_since(Instant::now());
            permit = self.permits.acquire_many(bytes, left.min(RECHECK_INTERVAL));
            if left.is_zero() {
                break;
            }
        }
        permit
    }

    /// Reserves memory only if as much again stays free.
    pub fn acquire_spare(&self, bytes: usize) -> Option<Permit> {
        self.permits.acquire_spare(bytes).or_else(|| {
            self.free_spares(Duration::ZERO);
            self.permits.acquire_spare(bytes)
        })
    }

    /// The bytes in use, not counting spare buffers.
    pub fn taken(&self) -> usize {
        let spares = lock(&self.spares);
        self.permits.taken() - spares.iter().map(|spare| spare.buffer.capacity()).sum::<usize>()
    }

    /// Whether a request is waiting for memory.
    pub fn is_awaited(&self) -> bool {
        self.permits.is_awaited()
    }

    /// A spare buffer that `bytes` would nearly fill, with its permit. It holds stale data.
    pub fn take_buffer(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        let capacity = bytes.max(MIN_SPARE_BYTES)..=bytes + bytes / 8;
        let mut spares = lock(&self.spares);
        let index = spares.iter().rposition(|spare| capacity.contains(&spare.buffer.capacity()))?;
        let Spare { buffer, room, .. } = spares.swap_remove(index);
        Some((buffer, room))
    }

    /// Keeps a large buffer for reuse, with its contents, so that reading into it needs no zeroing.
    /// Returns whether [`ResponseMemory::free_idle`] has to be scheduled.
    pub fn keep_buffer(&self, buffer: Vec<u8>) -> bool {
        if buffer.capacity() < MIN_SPARE_BYTES || self.is_awaited() {
            return false;
        }
        let Some(room) = self.permits.acquire_spare(buffer.capacity()) else { return false };
        let mut spares = lock(&self.spares);
        spares.push(Spare { buffer, room, since: Instant::now() });
        !self.is_sweep_scheduled.swap(true, Relaxed)
    }

    /// Frees idle buffers. Returns when to call this again, if any buffers remain.
    pub fn free_idle(&self) -> Option<Duration> {
        self.free_spares(SPARE_FOR);
        let spares = lock(&self.spares);
        self.is_sweep_scheduled.store(!spares.is_empty(), Relaxed);
        spares.first().map(|_| SPARE_FOR)
    }

    fn free_spares(&self, age: Duration) {
        let take_idle = || {
            let mut spares = lock(&self.spares);
            let index = spares.iter().position(|spare| spare.since.elapsed() >= age)?;
            Some(spares.swap_remove(index))
        };
        // Dropped outside the lock, since unmapping takes a while.
        while take_idle().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_used_again_for_what_nearly_fills_it() {
        let memory = ResponseMemory::new(100_000);
        memory.keep_buffer(vec![1; 10_000]);
        memory.keep_buffer(vec![1; MIN_SPARE_BYTES - 1]);
        assert_eq!((memory.permits.taken(), memory.taken()), (10_000, 0));
        assert!(memory.take_buffer(10_001).is_none() && memory.take_buffer(8_888).is_none());
        let (buffer, room) = memory.take_buffer(8_889).expect("there is one");
        assert_eq!((buffer.capacity(), memory.taken()), (10_000, 10_000));
        assert!(memory.take_buffer(8_889).is_none());
        drop(room);
        assert_eq!(memory.taken(), 0);
    }

    #[test]
    fn spare_buffers_give_way_and_do_not_stay() {
        let memory = ResponseMemory::new(100_000);
        let keep_many = || (0..20).for_each(|_| _ = memory.keep_buffer(vec![1; 10_000]));
        keep_many();
        assert_eq!(memory.permits.free(), 10_000);
        drop(memory.acquire(100_000, Duration::ZERO).expect("they give way"));
        keep_many();
        drop(memory.acquire_spare(50_000).expect("they give way"));
        keep_many();
        assert_eq!(memory.free_idle(), Some(SPARE_FOR));
        assert_eq!(memory.permits.free(), 10_000, "they may be wanted yet");
        lock(&memory.spares).iter_mut().for_each(|spare| spare.since -= SPARE_FOR);
        assert_eq!((memory.free_idle(), memory.permits.taken()), (None, 0));
        assert_eq!([(); 2].map(|()| memory.keep_buffer(vec![1; 10_000])), [true, false]);
    }
}
