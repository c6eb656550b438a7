//! Limits the memory for the bodies of responses, and caches large buffers for reuse.
//!
//! The cache exists because musl unmaps a large buffer as soon as it is freed, and mapping a new
//! one takes longer than all the rest of a request. Cached buffers count against the limit, and
//! are freed as soon as a request needs their memory.

use crate::sys::sync::{Permit, Semaphore, lock};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A cached buffer is freed after being unused for this long.
const MAX_IDLE: Duration = Duration::from_secs(1);

pub struct ResponseMemory {
    /// One permit for each byte.
    permits: Semaphore,
    cache: Mutex<Vec<CachedBuffer>>,
}

struct CachedBuffer {
    buffer: Vec<u8>,
    permit: Permit,
    cached_at: Instant,
}

impl ResponseMemory {
    pub fn new(bytes: usize) -> Self {
        Self { permits: Semaphore::new(bytes), cache: Mutex::default() }
    }

    /// A cached buffer or, if memory is free, a new one.
    pub fn allocate(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        self.take_buffer(bytes).or_else(|| {
            let permit = self.permits.try_acquire(bytes)?;
            Some((Vec::with_capacity(bytes), permit))
        })
    }

    /// Reserves memory, if necessary at the expense of the cache.
    pub fn acquire(&self, bytes: usize) -> Option<Permit> {
        self.permits.try_acquire(bytes).or_else(|| {
            self.free_buffers_older_than(Duration::ZERO);
            self.permits.try_acquire(bytes)
        })
    }

    /// The bytes in use, not counting cached buffers.
    pub fn used_bytes(&self) -> usize {
        let cache = lock(&self.cache);
        self.permits.taken() - bytes_in(&cache)
    }

    /// The most that [`Self::acquire`] can get now.
    pub fn free_bytes(&self) -> usize {
        let cache = lock(&self.cache);
        self.permits.free() + bytes_in(&cache)
    }

    /// Takes a cached buffer that `bytes` would nearly fill, with its permit. The buffer still
    /// holds its old contents.
    pub fn take_buffer(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        let fitting = bytes..=bytes + bytes / 8;

        let mut cache = lock(&self.cache);
        let index = cache.iter().rposition(|cached| fitting.contains(&cached.buffer.capacity()))?;
        let CachedBuffer { buffer, permit, .. } = cache.swap_remove(index);
        Some((buffer, permit))
    }

    /// Caches a large buffer if memory is plentiful. Its contents stay, so that it need not be
    /// zeroed before something is read into it.
    pub fn keep_buffer(&self, buffer: Vec<u8>) {
        let mut cache = lock(&self.cache);
        if let Some(permit) = self.permits.acquire_spare(buffer.capacity()) {
            cache.push(CachedBuffer { buffer, permit, cached_at: Instant::now() });
        }
    }

    /// Frees the buffers that have been idle for too long.
    pub fn free_idle(&self) {
        self.free_buffers_older_than(MAX_IDLE);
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

fn bytes_in(cache: &[CachedBuffer]) -> usize {
    cache.iter().map(|cached| cached.buffer.capacity()).sum()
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
        assert_eq!(memory.free_bytes(), 100_000);
        assert!(memory.acquire(100_000).is_some());
    }

    #[test]
    fn cached_buffers_are_freed_once_they_are_idle() {
        let memory = ResponseMemory::new(100_000);
        fill_cache(&memory);
        memory.free_idle();
        assert_eq!(memory.permits.free(), 10_000, "fresh buffers stay");

        for cached in lock(&memory.cache).iter_mut() {
            cached.cached_at -= MAX_IDLE;
        }
        memory.free_idle();
        assert_eq!(memory.permits.taken(), 0);
    }
}
