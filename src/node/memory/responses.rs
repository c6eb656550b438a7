//! The memory for response bodies. It is reserved before a body is formatted, and released when the
//! kernel has sent the body.
//!
//! A client that reads slowly loses its reservation if other requests are waiting for memory. Feeds
//! and reports (such as `/metrics`) first try a separate pool, the *spare* memory, for which no
//! request waits. So a feed's client may be slow, and an operator can still get the reports that
//! show why requests are waiting.
//!
//! Large buffers are cached, because musl unmaps one as soon as it is freed, and mapping a new one
//! takes longer than all the rest of a request. Cached buffers count against the budget, and are
//! freed as soon as a request needs their memory.

use super::budget::SPARE_BYTES;
use super::queue::{InQueue, Ticket, WaitQueue};
use crate::node::SessionId;
use crate::sys::sync::{Permit, Semaphore, lock};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A response up to this size needs no reservation: it is part of what a connection costs.
pub const SMALL_RESPONSE_BYTES: usize = 4 * 1024;

/// The most spare memory that one connection gets.
const MAX_SPARE_BYTES: usize = 64 * 1024;

/// How long a response waits for memory.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// A cached buffer is freed after being unused for this long.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// The memory of a connection's current response, released on drop.
pub struct ResponseReservation {
    memory: Arc<ResponseMemory>,
    held: Option<HeldPermit>,
    ticket: Ticket,
    /// A buffer for small responses, which the worker lends while it serves the connection.
    small_buffer: Vec<u8>,
}

struct HeldPermit {
    bytes: usize,
    is_spare: bool,
    /// The cached buffer that the permit has come with, if any, until the response takes it.
    buffer: Vec<u8>,
    _permit: Permit,
}

impl HeldPermit {
    fn scarce(bytes: usize, (buffer, _permit): (Vec<u8>, Permit)) -> Self {
        Self { bytes, is_spare: false, buffer, _permit }
    }

    fn spare(bytes: usize, _permit: Permit) -> Self {
        Self { bytes, is_spare: true, buffer: Vec::new(), _permit }
    }
}

/// Why memory was not reserved.
pub enum NoMemory {
    /// The call is to be repeated when it is the response's turn.
    InQueue,
    TimedOut,
}

impl ResponseReservation {
    /// A buffer for the response, if memory is free. This is quick, so the store may be locked.
    pub fn try_allocate(&mut self, bytes: usize) -> Option<Vec<u8>> {
        if bytes <= self.small_buffer.capacity() {
            return Some(std::mem::take(&mut self.small_buffer));
        }
        if bytes > self.room() {
            if !self.memory.queue.is_empty() {
                return None;
            }
            let acquired = self.memory.try_acquire(bytes)?;
            self.give_back();
            self.held = Some(HeldPermit::scarce(bytes, acquired));
        }

        match &mut self.held {
            Some(held) if bytes <= held.buffer.capacity() => Some(std::mem::take(&mut held.buffer)),
            _ => Some(Vec::with_capacity(bytes)),
        }
    }

    /// Releases the memory of a response that has been sent. A waiting one gets the buffer too.
    pub fn release_and_recycle(&mut self, body: Vec<u8>) {
        let was_held = self.held.take().is_some();
        self.recycle(body);
        if was_held {
            self.ticket.note_release();
        }
    }

    /// Offers a buffer to later requests.
    pub fn recycle(&mut self, buffer: Vec<u8>) {
        if buffer.capacity() > SMALL_RESPONSE_BYTES {
            self.memory.keep_buffer(buffer);
        } else if buffer.capacity() > self.small_buffer.capacity() {
            self.small_buffer = buffer;
        }
    }

    pub fn swap_small_buffer(&mut self, other: &mut Vec<u8>) {
        std::mem::swap(&mut self.small_buffer, other);
    }

    /// Reserves memory in place of any that is held, or queues for it.
    pub fn reserve(&mut self, bytes: usize) -> Result<(), NoMemory> {
        if self.ticket.has_waited() >= Some(MAX_WAIT) {
            return Err(NoMemory::TimedOut);
        }
        self.give_back();

        let acquire = || self.memory.acquire(bytes);
        let acquired = self.ticket.acquire_in_turn(bytes, acquire);
        self.held = Some(HeldPermit::scarce(bytes, acquired.map_err(|InQueue| NoMemory::InQueue)?));
        Ok(())
    }

    /// Repeats the last [`Self::reserve`], if that has queued.
    pub fn resume(&mut self) -> Result<(), NoMemory> {
        self.ticket.awaited_amount().map_or(Ok(()), |bytes| self.reserve(bytes))
    }

    /// Like [`Self::reserve`], but takes spare memory if there is any.
    pub fn reserve_spare_first(&mut self, bytes: usize) -> Result<(), NoMemory> {
        let spare =
            if bytes <= MAX_SPARE_BYTES { self.memory.spare.try_acquire(bytes) } else { None };
        let Some(permit) = spare else { return self.reserve(bytes) };

        self.release();
        self.held = Some(HeldPermit::spare(bytes, permit));
        Ok(())
    }

    /// Reserves spare memory that the response could do without, if that is plentiful.
    pub fn reserve_if_plentiful(&mut self) {
        if let Some(permit) = self.memory.take_spare_for_speed(MAX_SPARE_BYTES) {
            self.held = Some(HeldPermit::spare(MAX_SPARE_BYTES, permit));
        }
    }

    /// Gives up the memory, and the place in the queue.
    pub fn release(&mut self) {
        self.leave_queue();
        self.give_back();
    }

    pub fn leave_queue(&mut self) {
        self.ticket.leave_queue();
    }

    fn give_back(&mut self) {
        if self.held.take().is_some() {
            self.ticket.note_release();
        }
    }

    /// How many bytes the response may have without a further reservation.
    pub fn room(&self) -> usize {
        self.held.as_ref().map_or(SMALL_RESPONSE_BYTES, |held| held.bytes)
    }

    /// Whether the memory that is held is of the kind that others may wait for.
    pub fn is_scarce(&self) -> bool {
        self.held.as_ref().is_some_and(|held| !held.is_spare)
    }

    /// Whether a slow client must give the memory up.
    pub fn must_give_way(&self) -> bool {
        self.is_scarce() && self.memory.queue.evicts(self.memory.free_bytes())
    }
}

impl Drop for ResponseReservation {
    fn drop(&mut self) {
        self.release();
    }
}

/// What the responses of all connections share.
pub struct ResponseMemory {
    /// One permit for each byte of the budget.
    permits: Semaphore,
    /// One permit for each of the [`SPARE_BYTES`].
    spare: Semaphore,
    cache: Mutex<Vec<CachedBuffer>>,
    pub(super) queue: Arc<WaitQueue>,
}

struct CachedBuffer {
    buffer: Vec<u8>,
    permit: Permit,
    cached_at: Instant,
}

impl ResponseMemory {
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            permits: Semaphore::new(bytes),
            spare: Semaphore::new(SPARE_BYTES as usize),
            cache: Mutex::default(),
            queue: WaitQueue::new(bytes),
        })
    }

    /// An empty reservation, for the responses of one connection.
    pub fn reservation(self: &Arc<Self>, session: SessionId) -> ResponseReservation {
        let ticket = self.queue.ticket(session);
        ResponseReservation { memory: self.clone(), held: None, ticket, small_buffer: Vec::new() }
    }

    /// Takes spare memory that only makes something faster. Half is left to those who need it.
    pub fn take_spare_for_speed(&self, bytes: usize) -> Option<Permit> {
        self.spare.try_acquire_within(bytes, SPARE_BYTES as usize / 2)
    }

    /// Reserves memory if it is free or in a fitting cached buffer. Otherwise the buffer is empty.
    fn try_acquire(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        self.take_buffer(bytes).or_else(|| Some((Vec::new(), self.permits.try_acquire(bytes)?)))
    }

    /// Like [`Self::try_acquire`], but if necessary at the expense of the cache.
    fn acquire(&self, bytes: usize) -> Option<(Vec<u8>, Permit)> {
        self.try_acquire(bytes).or_else(|| {
            self.free_buffers_older_than(Duration::ZERO);
            self.try_acquire(bytes)
        })
    }

    /// The bytes in use, not counting cached buffers.
    pub fn used_bytes(&self) -> usize {
        let cache = lock(&self.cache);
        self.permits.taken() - bytes_in(&cache)
    }

    /// The most that [`Self::acquire`] can get now.
    fn free_bytes(&self) -> usize {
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

    /// Caches a large buffer if memory is free. Its contents stay, so that it need not be
    /// zeroed before something is read into it.
    fn keep_buffer(&self, buffer: Vec<u8>) {
        let mut cache = lock(&self.cache);
        if let Some(permit) = self.permits.try_acquire_within(buffer.capacity(), usize::MAX) {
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
        assert_eq!(memory.permits.free(), 0);
        assert_eq!(memory.free_bytes(), 100_000);
        assert!(memory.acquire(100_000).is_some());
    }

    #[test]
    fn cached_buffers_are_freed_once_they_are_idle() {
        let memory = ResponseMemory::new(100_000);
        fill_cache(&memory);
        memory.free_idle();
        assert_eq!(memory.permits.free(), 0, "fresh buffers stay");

        for cached in lock(&memory.cache).iter_mut() {
            cached.cached_at -= MAX_IDLE;
        }
        memory.free_idle();
        assert_eq!(memory.permits.taken(), 0);
    }
}
