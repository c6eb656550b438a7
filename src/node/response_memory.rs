//! The memory that the bodies of responses take, and buffers in it for those that follow.
//!
//! musl's allocator gives the pages of a large buffer back to the kernel as soon as it is freed. To ask for new ones at
//! each request would take longer than the rest of it.

use crate::sys::sync::{Permit, Semaphore, lock};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// How often to look for buffers that were put aside just when somebody began to wait for their memory.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The allocator keeps the pages of shorter buffers itself.
const MIN_SPARE_BYTES: usize = 4 * 1024;

/// A buffer that nobody has wanted for this long is freed.
const SPARE_FOR: Duration = Duration::from_secs(1);

/// A permit for each byte, and the buffers that are not in use.
pub struct ResponseMemory {
    permits: Semaphore,
    spares: Mutex<Vec<Spare>>,
}

/// A buffer of a request or a response that is over. It gives way to whoever needs its memory.
struct Spare {
    buffer: Vec<u8>,
    room: Permit,
    since: Instant,
}

impl ResponseMemory {
    /// So much memory, and no buffers.
    pub fn new(bytes: usize) -> Self {
        Self { permits: Semaphore::new(bytes), spares: Mutex::default() }
    }

    /// Waits `within` that time for so much memory.
    pub fn acquire(&self, bytes: usize, within: Duration) -> Option<Permit> {
        let until = Instant::now() + within;
        let mut permit = self.permits.acquire_many(bytes, Duration::ZERO);
        while permit.is_none() {
            self.free_spares(Duration::ZERO);
            let left = until.saturating_duration_since(Instant::now());
            permit = self.permits.acquire_many(bytes, left.min(LOOK_EVERY));
            if left.is_zero() {
                break;
            }
        }
        permit
    }

    /// So much memory, if as much stays free.
    pub fn acquire_spare(&self, bytes: usize) -> Option<Permit> {
        self.permits.acquire_spare(bytes).or_else(|| {
            self.free_spares(Duration::ZERO);
            self.permits.acquire_spare(bytes)
        })
    }

    /// How much is taken, without the buffers that are not in use.
    pub fn taken(&self) -> usize {
        let spares = lock(&self.spares);
        self.permits.taken() - spares.iter().map(|spare| spare.buffer.capacity()).sum::<usize>()
    }

    /// Whether somebody waits for memory.
    pub fn is_awaited(&self) -> bool {
        self.permits.is_awaited()
    }

    /// An empty buffer that so many bytes all but fill, and the permit for its memory, if there is one.
    pub fn take_buffer(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        let capacity = bytes.max(MIN_SPARE_BYTES)..=bytes + bytes / 8;
        let mut spares = lock(&self.spares);
        let index = spares.iter().rposition(|spare| capacity.contains(&spare.buffer.capacity()))?;
        let Spare { buffer, room, .. } = spares.swap_remove(index);
        Some((buffer, room))
    }

    /// Takes a buffer that is no longer in use.
    pub fn keep_buffer(&self, mut buffer: Vec<u8>) {
        if buffer.capacity() < MIN_SPARE_BYTES || self.is_awaited() {
            return;
        }
        if let Some(room) = self.permits.acquire_spare(buffer.capacity()) {
            buffer.clear();
            lock(&self.spares).push(Spare { buffer, room, since: Instant::now() });
        }
    }

    /// Frees the buffers that nobody has wanted for long.
    pub fn free_idle(&self) {
        self.free_spares(SPARE_FOR);
    }

    fn free_spares(&self, age: Duration) {
        let mut spares = lock(&self.spares);
        let now = Instant::now();
        let is_idle = |spare: &Spare| now.duration_since(spare.since) >= age;
        // Mostly none is, and the gossip thread asks after each of its steps.
        if !spares.iter().any(is_idle) {
            return;
        }
        let (idle, wanted): (Vec<Spare>, _) =
            std::mem::take(&mut *spares).into_iter().partition(is_idle);
        *spares = wanted;
        drop(spares);
        // Only now: the allocator gives their pages back to the kernel, which takes a while.
        drop(idle);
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
        assert_eq!((buffer.len(), buffer.capacity(), memory.taken()), (0, 10_000, 10_000));
        assert!(memory.take_buffer(8_889).is_none());
        drop(room);
        assert_eq!(memory.taken(), 0);
    }

    #[test]
    fn spare_buffers_give_way_and_do_not_stay() {
        let memory = ResponseMemory::new(100_000);
        let keep_many = || (0..20).for_each(|_| memory.keep_buffer(vec![1; 10_000]));
        keep_many();
        assert_eq!(memory.permits.free(), 10_000);
        drop(memory.acquire(100_000, Duration::ZERO).expect("they give way"));
        keep_many();
        drop(memory.acquire_spare(50_000).expect("they give way"));
        keep_many();
        memory.free_idle();
        assert_eq!(memory.permits.free(), 10_000, "they may be wanted yet");
        lock(&memory.spares).iter_mut().for_each(|spare| spare.since -= SPARE_FOR);
        memory.free_idle();
        assert_eq!(memory.permits.taken(), 0);
    }
}
