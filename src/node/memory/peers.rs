//! Limits the memory that peers can use: the number of inbound connections, and the permits for
//! large records and for large (*wide*) socket buffers.

use super::budget::{LARGE_RECORDS, MAX_WIDE_BYTES, SocketLimits};
use crate::sys::sync::{Permit, Semaphore};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

pub struct PeerMemory {
    pub received_records: LargeRecordPermits,
    pub sent_records: LargeRecordPermits,

    max_incoming: AtomicUsize,
    extra_buffer_bytes: AtomicUsize,
    /// A permit for each byte of the wide buffers. At most `wide_bytes` are taken.
    wide: Semaphore,
    wide_bytes: AtomicUsize,
    first_fetch: Semaphore,
}

impl PeerMemory {
    pub(super) fn new() -> Self {
        Self {
            received_records: LargeRecordPermits::new(),
            sent_records: LargeRecordPermits::new(),
            max_incoming: AtomicUsize::new(0),
            extra_buffer_bytes: AtomicUsize::new(0),
            wide: Semaphore::new(MAX_WIDE_BYTES as usize),
            wide_bytes: AtomicUsize::new(0),
            first_fetch: Semaphore::new(1),
        }
    }

    pub(super) fn set_limits(&self, limits: SocketLimits) {
        self.max_incoming.store(limits.incoming_peers as usize, Relaxed);
        self.extra_buffer_bytes.store(limits.extra_buffer_bytes as usize, Relaxed);
        self.wide_bytes.store(limits.wide_bytes as usize, Relaxed);
    }

    /// How many connections peers may have opened at a time.
    pub fn max_incoming(&self) -> usize {
        self.max_incoming.load(Relaxed)
    }

    /// What each connection may buffer beyond the size that the budget has for it.
    pub fn extra_buffer_bytes(&self) -> usize {
        self.extra_buffer_bytes.load(Relaxed)
    }

    /// Half of the memory for wide buffers. The permit's count is its bytes.
    pub fn take_wide_buffer(&self) -> Option<Permit> {
        let all_bytes = self.wide_bytes.load(Relaxed);
        self.wide.try_acquire_within(all_bytes / 2, all_bytes)
    }

    /// Lets one connection of a node without a map buffer whatever arrives. That is no more than
    /// the map, whose own memory is still free.
    pub fn admit_first_fetch(&self) -> Option<Permit> {
        self.first_fetch.try_acquire(1)
    }
}

/// The permits for large records in one direction.
pub struct LargeRecordPermits {
    records: Semaphore,
    /// Callers that are not members need this too, so that they cannot take all permits.
    stranger: Semaphore,
}

/// The right to hold one large record, given back on drop.
pub struct LargeRecordPermit {
    _record: Permit,
    _stranger: Option<Permit>,
}

impl LargeRecordPermits {
    fn new() -> Self {
        Self { records: Semaphore::new(LARGE_RECORDS as usize), stranger: Semaphore::new(1) }
    }

    pub fn acquire(&self, is_member: bool, timeout: Duration) -> Option<LargeRecordPermit> {
        let began = Instant::now();
        let _stranger =
            if is_member { None } else { Some(self.stranger.acquire_many(1, timeout)?) };
        let _record = self.records.acquire_many(1, timeout.saturating_sub(began.elapsed()))?;
        Some(LargeRecordPermit { _record, _stranger })
    }
}
