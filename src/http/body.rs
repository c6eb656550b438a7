//! The body of a request, kept or discarded. Reading it can pause at any byte.

use crate::api::request::Routed;
use crate::api::{Operation, Response};
use crate::core::store::room_behind_value;
use crate::http::connection::{HttpConnection, MAX_DISCARDED_BYTES, READ_STEP_BYTES, Unfinished};
use crate::http::input::Pause;
use crate::http::request_memory::Need;
use crate::node::Node;

/// This much of a body needs no reservation: it is part of what a connection costs.
pub const SMALL_BODY_BYTES: usize = 1024;

/// The buffer for a chunked body grows by this factor.
const GROWTH: usize = 4;

pub enum Body {
    /// A value or a form.
    Kept(Upload),
    /// Read only to keep the connection.
    Discarded { bytes: usize },
}

#[derive(Default)]
pub struct Upload {
    /// Beyond `filled` it may hold the data of an earlier request.
    buffer: Vec<u8>,
    filled: usize,
    /// How long the body may get before it needs more memory.
    room: usize,
    /// What the store appends to a value.
    extra_bytes: usize,
    /// How often the body is in memory at once: a form is decoded beside itself.
    copies: usize,
}

impl Body {
    pub fn of(routed: &Routed) -> Self {
        let upload = Upload::default();
        match routed {
            Ok(Operation::Put { key, ttl_ms, .. }) => {
                let extra_bytes = room_behind_value(key, ttl_ms.is_some());
                Self::Kept(Upload { extra_bytes, copies: 1, ..upload })
            }
            Ok(Operation::PutForm { .. }) => Self::Kept(Upload { copies: 2, ..upload }),
            _ => Self::Discarded { bytes: 0 },
        }
    }

    /// Reads to the end, or as far as that is worth while. A body that cannot be kept replaces `routed`
    /// with its refusal.
    #[inline(never)]
    pub fn read(
        &mut self,
        node: &Node,
        connection: &mut HttpConnection,
        routed: &mut Routed,
    ) -> Result<(), Pause> {
        if let Self::Kept(upload) = self {
            match upload.read(node, connection) {
                Err(Unfinished::Paused(pause)) => return Err(pause),
                Err(Unfinished::Refused(refusal)) => *routed = Err(refusal),
                _ => return Ok(()),
            }
            *self = Self::Discarded { bytes: 0 };
            connection.input.release_memory();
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
            }

            // Memory costs nothing until it is touched, and a chunked body may end at any byte.
            let step = connection.transfer.length.unwrap_or(READ_STEP_BYTES);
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
        let max = node.config.max_value_bytes;
        let (room, final_room) = match connection.transfer.length {
            // Before the first read, which would send `100 Continue`.
            Some(length) if length > max => return Err(too_large(max)),
            // A body that is merely announced holds no memory.
            Some(length) => {
                connection.await_body(length.min(SMALL_BODY_BYTES))?;
                (length, length)
            }
            None => {
                connection.read_body(&mut [])?;
                if !connection.has_unread_body() {
                    return Ok(());
                }
                if self.room == max {
                    return Err(too_large(max));
                }
                ((self.room * GROWTH).max(SMALL_BODY_BYTES).min(max), max)
            }
        };

        if room > SMALL_BODY_BYTES {
            let reserved = self.bytes_for(self.room);
            let now = self.bytes_for(room) - reserved;
            let need = Need { now, in_all: self.bytes_for(final_room) - reserved };
            let taken = connection.input.reservation.take(need);
            taken.map_err(|need| Unfinished::Paused(Pause::Memory(need)))?;
        }

        let capacity = room + self.extra_bytes;
        if self.filled == 0 && room > SMALL_BODY_BYTES {
            let spare = node.memory.responses.take_buffer(capacity);
            self.buffer = spare.map(|(buffer, _)| buffer).unwrap_or_default();
        }
        self.buffer.reserve_exact(capacity.saturating_sub(self.buffer.len()));
        self.room = room;
        Ok(())
    }

    /// What has to be reserved for this much room.
    fn bytes_for(&self, room: usize) -> usize {
        if room > SMALL_BODY_BYTES { (room + self.extra_bytes) * self.copies } else { 0 }
    }

    pub fn into_bytes(mut self) -> Vec<u8> {
        self.buffer.truncate(self.filled);
        self.buffer
    }
}

fn too_large(max: usize) -> Unfinished {
    let reason = format!("the body is longer than {max} bytes (MAX_VALUE_BYTES)");
    Unfinished::Refused(Response::problem(413, reason))
}

/// A huge body is not, nor one that the client sends only if it is asked to.
fn is_worth_discarding(connection: &HttpConnection, routed: &Routed) -> bool {
    let transfer = connection.transfer;
    // Some Java clients send an empty chunked body with any method.
    let may_be_empty = transfer.length.is_none() && routed.is_ok();
    transfer.length <= Some(MAX_DISCARDED_BYTES) && (may_be_empty || !transfer.awaits_continue)
}

#[inline(never)]
fn discard(connection: &mut HttpConnection, bytes: &mut usize) -> Result<(), Pause> {
    let mut buffer = Vec::new();
    while connection.has_unread_body() && *bytes <= MAX_DISCARDED_BYTES {
        buffer.resize(READ_STEP_BYTES, 0);
        match connection.read_body(&mut buffer) {
            Ok(count) => *bytes += count,
            Err(Unfinished::Paused(pause)) => return Err(pause),
            Err(_) => break,
        }
    }
    Ok(())
}
