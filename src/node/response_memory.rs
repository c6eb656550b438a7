//! The memory for the bodies of responses.

use crate::sys::sync::{Permit, Semaphore, lock};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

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
