//! The memory of a connection's current response, from before it is formatted until the kernel has
//! passed it on.
//!
//! It comes from the budget for responses, which slow readers lose to others. Feeds and reports try
//! the *spare* memory first, which nobody waits for. So a feed may be slow, and an operator can
//! still see why requests wait.

use crate::http::waiting::{Pause, Queue, Ticket};
use crate::node::Memory;
use crate::sys::sync::Permit;
use std::sync::Arc;
use std::time::Duration;

/// A response up to this size needs no reservation: it is part of what a connection costs.
pub const SMALL_RESPONSE_BYTES: usize = 4 * 1024;

/// The most spare memory that one connection gets.
const MAX_SPARE_BYTES: usize = 64 * 1024;

/// How long a response waits for memory.
const MAX_WAIT: Duration = Duration::from_secs(5);

pub struct ResponseReservation {
    queue: Arc<Queue>,
    pub ticket: Option<Ticket>,
    held: Option<Held>,
}

struct Held {
    bytes: usize,
    is_spare: bool,
    _permit: Permit,
}

/// Why memory was not reserved.
pub enum NoMemory {
    Paused(Pause),
    TimedOut,
}

impl ResponseReservation {
    pub fn new(queue: Arc<Queue>) -> Self {
        Self { queue, ticket: None, held: None }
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
    pub fn must_give_way(&self, memory: &Memory) -> bool {
        self.is_scarce() && self.queue.evicts(memory.responses.free_bytes())
    }

    /// A buffer for the response, if memory is free. This is quick, so the store may be locked.
    pub fn try_allocate(&mut self, memory: &Memory, bytes: usize) -> Option<Vec<u8>> {
        if bytes <= self.room() {
            return Some(Vec::with_capacity(bytes));
        }
        if !self.queue.is_empty() {
            return None;
        }

        let (buffer, _permit) = memory.responses.allocate(bytes)?;
        self.held = Some(Held { bytes, is_spare: false, _permit });
        Some(buffer)
    }

    /// Reserves memory in place of any that is held, or queues for it.
    pub fn reserve(&mut self, memory: &Memory, bytes: usize) -> Result<(), NoMemory> {
        if self.ticket.as_ref().is_some_and(|ticket| ticket.has_waited() >= MAX_WAIT) {
            return Err(NoMemory::TimedOut);
        }
        self.give_back();

        let acquire = || memory.responses.acquire(bytes);
        let acquired = self.queue.acquire_in_turn(&mut self.ticket, bytes, acquire);
        self.held =
            Some(Held { bytes, is_spare: false, _permit: acquired.map_err(NoMemory::Paused)? });
        Ok(())
    }

    /// Like [`Self::reserve`], but takes spare memory if there is any.
    pub fn reserve_spare_first(&mut self, memory: &Memory, bytes: usize) -> Result<(), NoMemory> {
        let spare = if bytes <= MAX_SPARE_BYTES { memory.spare.try_acquire(bytes) } else { None };
        let Some(_permit) = spare else { return self.reserve(memory, bytes) };

        self.release();
        self.held = Some(Held { bytes, is_spare: true, _permit });
        Ok(())
    }

    /// Reserves spare memory that the response could do without, if that is plentiful.
    pub fn reserve_if_plentiful(&mut self, memory: &Memory) {
        if let Some(_permit) = memory.take_spare_for_speed(MAX_SPARE_BYTES) {
            self.held = Some(Held { bytes: MAX_SPARE_BYTES, is_spare: true, _permit });
        }
    }

    /// Gives up the memory, and the place in the queue.
    pub fn release(&mut self) {
        self.ticket = None;
        self.give_back();
    }

    fn give_back(&mut self) {
        if self.held.take().is_some() {
            self.queue.note_release();
        }
    }
}

impl Drop for ResponseReservation {
    fn drop(&mut self) {
        self.release();
    }
}
