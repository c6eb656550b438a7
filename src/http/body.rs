//! The body of a request: kept in memory if the operation needs it, and otherwise discarded.
//!
//! Reading can pause at any byte, to wait for the client or for memory, and continues later.

use crate::api::routes::Routed;
use crate::api::{Operation, Response};
use crate::core::store::room_behind_value;
use crate::http::connection::{HttpConnection, MAX_DISCARDED_BYTES, Unfinished};
use crate::http::head::Framing;
use crate::http::request_memory::{Need, Reservation};
use crate::http::waiting::Pause;
use crate::node::Node;

/// This much of a body needs no reservation: it is part of what a connection costs.
const SMALL_BODY_BYTES: usize = 1024;

/// The size of a read, for a body that is chunked or discarded.
const READ_STEP_BYTES: usize = 8 * 1024;

/// The buffer for a chunked body grows by this factor.
const GROWTH_FACTOR: usize = 4;

pub enum Body {
    /// A value, or a form with several keys and values.
    Kept(Upload),
    /// Read only so that the connection can carry another request.
    Discarded { bytes: usize },
}

/// A body that is being read into memory.
#[derive(Default)]
pub struct Upload {
    /// The body is in the first `filled` bytes. The rest is zeroed or, in a recycled buffer, left
    /// over from an earlier request.
    buffer: Vec<u8>,
    filled: usize,
    /// How long the body may get before it needs more memory.
    room: usize,
    /// Spare capacity for what the store appends to a value, which saves a reallocation.
    extra_bytes: usize,
    /// How many copies of the body are in memory at once.
    copies: usize,
}

impl Body {
    pub fn of(routed: &Routed) -> Self {
        match routed {
            Ok(Operation::Put { key, ttl_ms, .. }) => {
                let extra_bytes = room_behind_value(key, ttl_ms.is_some());
                Self::Kept(Upload { extra_bytes, copies: 1, ..Upload::default() })
            }
            // A form is decoded into a second copy.
            Ok(Operation::PutForm { .. }) => Self::Kept(Upload { copies: 2, ..Upload::default() }),
            _ => Self::Discarded { bytes: 0 },
        }
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Discarded { bytes: 0 })
    }

    /// Takes the value or the form that the client has sent.
    pub fn take(&mut self) -> Vec<u8> {
        let Self::Kept(upload) = self else { return Vec::new() };
        upload.buffer.truncate(upload.filled);
        std::mem::take(&mut upload.buffer)
    }

    /// Reads the body to its end, unless it is unwanted and not worth discarding. If the body is
    /// too long or malformed, the refusal replaces the operation in `routed`.
    pub fn read(
        &mut self,
        node: &Node,
        connection: &mut HttpConnection,
        routed: &mut Routed,
    ) -> Result<(), Pause> {
        if let Self::Kept(upload) = self {
            match upload.read(node, connection) {
                // `Gone` occurs only while a head is read.
                Ok(()) | Err(Unfinished::Gone) => return Ok(()),
                Err(Unfinished::Paused(pause)) => return Err(pause),
                Err(Unfinished::Refused(refusal)) => {
                    *routed = Err(refusal);
                    *self = Self::Discarded { bytes: 0 };
                    connection.input.release_memory();
                }
            }
        }

        match self {
            Self::Discarded { bytes } if is_worth_discarding(connection, routed) => {
                discard(connection, bytes)
            }
            _ => Ok(()),
        }
    }
}

impl Upload {
    fn read(&mut self, node: &Node, connection: &mut HttpConnection) -> Result<(), Unfinished> {
        while connection.has_unread_body() {
            if self.filled == self.room {
                self.make_room(node, connection)?;
                connection.widen_for(&node.memory, self.room);
            }

            // Memory costs nothing until it is touched. A chunked body may end at any byte, so its
            // room is zeroed only a step at a time.
            let step = match connection.transfer.framing {
                Framing::Length(length) => length,
                Framing::Chunked => READ_STEP_BYTES,
            };
            self.buffer.resize(self.room.min(self.filled + step), 0);
            self.filled += connection.read_body(&mut self.buffer[self.filled..])?;
        }
        Ok(())
    }

    fn make_room(
        &mut self,
        node: &Node,
        connection: &mut HttpConnection,
    ) -> Result<(), Unfinished> {
        let max_bytes = node.config.max_value_bytes;
        match connection.transfer.framing {
            Framing::Length(length) => {
                // Refused before the first read, which would send `100 Continue`.
                if length > max_bytes {
                    return Err(too_large(max_bytes));
                }

                // The start of the body has to arrive first, so that a client cannot hold memory
                // just by announcing a length.
                connection.buffer_body(length.min(SMALL_BODY_BYTES))?;
                self.reserve(&mut connection.input.reservation, length, length)?;
                self.allocate(node, length);
            }
            Framing::Chunked => {
                connection.skip_chunk_framing()?;
                if !connection.has_unread_body() {
                    return Ok(());
                }
                if self.room == max_bytes {
                    return Err(too_large(max_bytes));
                }

                let room = (self.room * GROWTH_FACTOR).max(SMALL_BODY_BYTES).min(max_bytes);
                self.reserve(&mut connection.input.reservation, room, max_bytes)?;
                self.allocate(node, room);
            }
        }
        Ok(())
    }

    /// Reserves the memory to grow to `room` now. Later the body may grow up to `final_room`.
    fn reserve(
        &self,
        reservation: &mut Reservation,
        room: usize,
        final_room: usize,
    ) -> Result<(), Unfinished> {
        if room <= SMALL_BODY_BYTES {
            return Ok(());
        }

        let paid = self.cost_of(self.room);
        let need = Need { now: self.cost_of(room) - paid, in_all: self.cost_of(final_room) - paid };
        reservation.take(need).map_err(Unfinished::Paused)
    }

    /// The bytes that have to be reserved for this much room.
    fn cost_of(&self, room: usize) -> usize {
        if room > SMALL_BODY_BYTES { (room + self.extra_bytes) * self.copies } else { 0 }
    }

    fn allocate(&mut self, node: &Node, room: usize) {
        let capacity = room + self.extra_bytes;
        if self.filled == 0 && room > SMALL_BODY_BYTES {
            self.buffer = match node.memory.responses.take_buffer(capacity) {
                // From here on the request's own reservation pays for the buffer.
                Some((recycled, _permit)) => recycled,
                None => Vec::new(),
            };
        }

        self.buffer.reserve_exact(capacity.saturating_sub(self.buffer.len()));
        self.room = room;
    }
}

fn too_large(max_bytes: usize) -> Unfinished {
    let reason = format!("the body is longer than {max_bytes} bytes (MAX_VALUE_BYTES)");
    Unfinished::Refused(Response::problem(413, reason))
}

/// Whether to read an unwanted body, and so keep the connection. Closing it is cheaper if the body
/// is huge, or if the client holds the body back until it is sent `100 Continue`.
fn is_worth_discarding(connection: &HttpConnection, routed: &Routed) -> bool {
    let transfer = connection.transfer;
    match transfer.framing {
        Framing::Length(length) => length <= MAX_DISCARDED_BYTES && !transfer.awaits_continue,
        // Some Java clients send an empty chunked body with any method. A DELETE must be refused if
        // it has a body, so for a valid request we read on to see whether the body is empty.
        Framing::Chunked => routed.is_ok() || !transfer.awaits_continue,
    }
}

fn discard(connection: &mut HttpConnection, discarded_bytes: &mut usize) -> Result<(), Pause> {
    // Allocated in the loop, since most requests have no body.
    let mut buffer = Vec::new();
    while connection.has_unread_body() && *discarded_bytes <= MAX_DISCARDED_BYTES {
        buffer.resize(READ_STEP_BYTES, 0);
        match connection.read_body(&mut buffer) {
            Ok(count) => *discarded_bytes += count,
            Err(Unfinished::Paused(pause)) => return Err(pause),
            Err(_) => break,
        }
    }
    Ok(())
}
