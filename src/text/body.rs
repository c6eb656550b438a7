//! Building the body of a response within the memory budget.
//!
//! Memory for a response is reserved before it is allocated, so the body's length has to be known
//! first. The function that writes a body can therefore be run twice: by [`measure`], which only
//! counts the bytes, and by [`build`], which keeps them.

use crate::text::encoding::Sink;
use std::fmt;

/// Returns a buffer for a body of the given length, or `None` if there is no memory for it now.
pub type Allocate<'a> = &'a mut dyn FnMut(usize) -> Option<Vec<u8>>;

/// A body needs more memory than is reserved for it. The caller reserves more and tries again.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NeedsMemory {
    pub bytes: usize,
}

/// The number of bytes that `write` produces.
pub fn measure(write: &dyn Fn(&mut BodyWriter)) -> usize {
    let mut out = BodyWriter::default();
    write(&mut out);
    out.counted
}

/// Allocates a buffer of `bytes`, and fills it with what `write` produces.
pub fn build(
    bytes: usize,
    allocate: Allocate<'_>,
    write: &dyn Fn(&mut BodyWriter),
) -> Result<Vec<u8>, NeedsMemory> {
    let mut buffer = allocate(bytes).ok_or(NeedsMemory { bytes })?;
    // The buffer may have been used before.
    buffer.clear();

    let mut out = BodyWriter { buffer: Some(buffer), counted: 0 };
    write(&mut out);
    Ok(out.buffer.unwrap_or_default())
}

/// A [`Sink`] that also takes raw bytes.
#[derive(Default)]
pub struct BodyWriter {
    /// `None` while a body is measured.
    buffer: Option<Vec<u8>>,
    counted: usize,
}

impl BodyWriter {
    /// The bytes so far while a body is measured, and 0 while it is built.
    pub fn counted(&self) -> usize {
        self.counted
    }

    #[inline]
    pub fn push_bytes(&mut self, bytes: &[u8]) {
        match &mut self.buffer {
            Some(buffer) => buffer.extend_from_slice(bytes),
            None => self.counted += bytes.len(),
        }
    }
}

impl Sink for BodyWriter {
    fn push_str(&mut self, text: &str) {
        self.push_bytes(text.as_bytes());
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) {
        let _ = fmt::write(self, text);
    }

    fn push_lazily(&mut self, len: usize, write: &dyn Fn(&mut dyn Sink)) {
        match self.buffer {
            Some(_) => write(self),
            None => self.counted += len,
        }
    }
}

impl fmt::Write for BodyWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.push_str(text);
        Ok(())
    }
}
