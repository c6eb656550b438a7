//! The buffer in which the head of a response is put together.

use crate::text::encoding::Sink;
use std::fmt;

/// Enough for the usual head.
const USUAL_BYTES: usize = 512;

/// A head consists of twenty short pieces, most of them constants. A `String` would call `memcpy`
/// for each, which costs several times as much as the few stores that [`Self::push`] compiles to.
#[derive(Default)]
pub struct HeadBuffer {
    /// The head is in the first `filled` bytes.
    room: Vec<u8>,
    filled: usize,
}

impl HeadBuffer {
    #[inline]
    pub fn push(&mut self, piece: &[u8]) {
        let end = self.filled + piece.len();
        match self.room.get_mut(self.filled..end) {
            Some(place) => place.copy_from_slice(piece),
            None => self.grow_for(piece),
        }
        self.filled = end;
    }

    #[cold]
    fn grow_for(&mut self, piece: &[u8]) {
        self.room.truncate(self.filled);
        self.room.extend_from_slice(piece);
        self.room.resize(self.room.len().max(USUAL_BYTES), 0);
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.room[..self.filled]
    }

    pub fn is_empty(&self) -> bool {
        self.filled == 0
    }

    /// Keeps the room only if it has the usual size.
    pub fn clear(&mut self) {
        self.filled = 0;
        if self.room.len() > USUAL_BYTES {
            self.room = Vec::new();
        }
    }
}

/// For the rarer fields.
impl Sink for HeadBuffer {
    #[inline(never)]
    fn push_str(&mut self, text: &str) {
        self.push(text.as_bytes());
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) {
        let _ = fmt::write(self, text);
    }

    fn push_lazily(&mut self, _len: usize, write: &dyn Fn(&mut dyn Sink)) {
        write(self);
    }
}

impl fmt::Write for HeadBuffer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.push_str(text);
        Ok(())
    }
}
