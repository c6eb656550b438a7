//! Limits the memory for the bodies of responses, and caches large buffers for reuse.
//!
//! The cache exists because musl unmaps a large buffer as soon as it is freed, and mapping a new
//! one takes longer than all the rest of a request. Cached buffers count against the limit, and
//! are freed as soon as a request needs their memory.

use crate::sys::sync::{Permit, Semaphore, lock};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How often a thread that waits for memory empties the cache again. Another thread may have
/// cached a buffer just as the wait began.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Smaller buffers are not cached, since the allocator reuses them by itself.
const MIN_CACHED_BYTES: usize = 4 * 1024;

/// A cached buffer is freed after being unused for this long.
const MAX_IDLE: Duration = Duration::from_secs(1);

pub struct ResponseMemory {
    /// One permit for each byte.
    permits: Semaphore,
    cache: Mutex<Vec<CachedBuffer>>,
    /// Whether a *sweep*, which is a call of [`Self::free_idle`], has been scheduled.
    is_sweep_scheduled: AtomicBool,
}

struct CachedBuffer {
    buffer: Vec<u8>,
    permit: Permit,
    cached_at: Instant,
}

impl ResponseMemory {
    pub fn new(bytes: usize) -> Self {
        Self {
            permits: Semaphore::new(bytes),
            cache: Mutex::default(),
            is_sweep_scheduled: AtomicBool::new(false),
        }
    }

    /// Reserves memory if it is free at once.
    pub fn try_acquire(&self, bytes: usize) -> Option<Permit> {
        self.permits.acquire_many(bytes, Duration::ZERO)
    }

    /// Reserves memory, waiting for it until the timeout.
    pub fn acquire(&self, bytes: usize, timeout: Duration) -> Option<Permit> {
        let deadline = Instant::now() + timeout;
        if let Some(permit) = self.try_acquire(bytes) {
            return Some(permit);
        }

        loop {
            self.empty_cache();

            let time_left = deadline.saturating_duration_since(Instant::now());
            let permit = self.permits.acquire_many(bytes, time_left.min(RECHECK_INTERVAL));
            if permit.is_some() || time_left.is_zero() {
                return permit;
            }
        }
    }

    /// Reserves memory only if as much again stays free.
    pub fn acquire_if_plentiful(&self, bytes: usize) -> Option<Permit> {
        if let Some(permit) = self.permits.acquire_spare(bytes) {
            return Some(permit);
        }

        self.empty_cache();
        self.permits.acquire_spare(bytes)
    }

    /// The bytes in use, not counting cached buffers.
    pub fn used_bytes(&self) -> usize {
        let cache = lock(&self.cache);
        let cached_bytes: usize = cache.iter().map(|cached| cached.buffer.capacity()).sum();
        self.permits.taken() - cached_bytes
    }

    /// Whether a request is waiting for memory.
    pub fn is_awaited(&self) -> bool {
        self.permits.is_awaited()
    }

    /// Takes a cached buffer that `bytes` would nearly fill, with its permit. The buffer still
    /// holds its old contents.
    pub fn take_buffer(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        let fitting = bytes.max(MIN_CACHED_BYTES)..=bytes + bytes / 8;

        let mut cache = lock(&self.cache);
        let index = cache.iter().rposition(|cached| fitting.contains(&cached.buffer.capacity()))?;
        let CachedBuffer { buffer, permit, .. } = cache.swap_remove(index);
        Some((buffer, permit))
    }

    /// Caches a large buffer if memory is plentiful. Its contents stay, so that it need not be
    /// zeroed before something is read into it.
    ///
    /// Returns whether the caller has to schedule a call of [`Self::free_idle`].
    pub fn keep_buffer(&self, buffer: Vec<u8>) -> bool {
        if buffer.capacity() < MIN_CACHED_BYTES || self.is_awaited() {
            return false;
        }
        let Some(permit) = self.permits.acquire_spare(buffer.capacity()) else { return false };

        let mut cache = lock(&self.cache);
        cache.push(CachedBuffer { buffer, permit, cached_at: Instant::now() });
        let was_sweep_scheduled = self.is_sweep_scheduled.swap(true, Relaxed);
        !was_sweep_scheduled
    }

    /// Frees the buffers that have been idle for too long. Returns the time until the next call is
    /// due, or `None` if the cache is empty.
    pub fn free_idle(&self) -> Option<Duration> {
        self.free_buffers_older_than(MAX_IDLE);

        let cache = lock(&self.cache);
        let has_buffers = !cache.is_empty();
        self.is_sweep_scheduled.store(has_buffers, Relaxed);
        has_buffers.then_some(MAX_IDLE)
    }

    fn empty_cache(&self) {
        self.free_buffers_older_than(Duration::ZERO);
    }

    fn free_buffers_older_than(&self, min_idle: Duration) {
        // Each buffer is dropped outside the lock, since unmapping takes a while.
        while let Some(cached) = self.take_buffer_older_than(min_idle) {
            drop(cached);
        }
    }

    fn take_buffer_older_than(&self, min_idle: Duration) -> Option<CachedBuffer> {
        let mut cache = lock(&self.cache);
        let index = cache.iter().position(|cached| cached.cached_at.elapsed() >= min_idle)?;
        Some(cache.swap_remove(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill_cache(memory: &ResponseMemory) {
        for _ in 0..20 {
            memory.keep_buffer(vec![1; 10_000]);
        }
    }

    #[test]
    fn a_buffer_is_used_again_for_what_nearly_fills_it() {
        let memory = ResponseMemory::new(100_000);
        memory.keep_buffer(vec![1; 10_000]);
        memory.keep_buffer(vec![1; MIN_CACHED_BYTES - 1]);
        assert_eq!(memory.permits.taken(), 10_000);
        assert_eq!(memory.used_bytes(), 0);

        assert!(memory.take_buffer(10_001).is_none(), "the buffer is too small");
        assert!(memory.take_buffer(8_888).is_none(), "the buffer is too large");

        let (buffer, permit) = memory.take_buffer(8_889).expect("the buffer fits");
        assert_eq!(buffer.capacity(), 10_000);
        assert_eq!(memory.used_bytes(), 10_000);
        assert!(memory.take_buffer(8_889).is_none());

        drop(permit);
        assert_eq!(memory.used_bytes(), 0);
    }

    #[test]
    fn cached_buffers_give_way_to_requests() {
        let memory = ResponseMemory::new(100_000);

        fill_cache(&memory);
        assert_eq!(memory.permits.free(), 10_000);
        assert!(memory.acquire(100_000, Duration::ZERO).is_some());

        fill_cache(&memory);
        assert!(memory.acquire_if_plentiful(50_000).is_some());
    }

    #[test]
    fn cached_buffers_are_freed_once_they_are_idle() {
        let memory = ResponseMemory::new(100_000);
        fill_cache(&memory);
        assert_eq!(memory.free_idle(), Some(MAX_IDLE));
        assert_eq!(memory.permits.free(), 10_000, "fresh buffers stay");

        for cached in lock(&memory.cache).iter_mut() {
            cached.cached_at -= MAX_IDLE;
        }
        assert_eq!(memory.free_idle(), None);
        assert_eq!(memory.permits.taken(), 0);

        assert!(memory.keep_buffer(vec![1; 10_000]), "the first buffer asks for a sweep");
        assert!(!memory.keep_buffer(vec![1; 10_000]), "the second one does not");
    }
}
