//! Takes lines, and runs of bytes with an announced length, from a buffered stream.

use super::{MAX_LINE_BYTES, Refusal};
use std::borrow::Cow;
use std::fmt;
use std::io::{self, BufRead, ErrorKind, Read};

/// The most that is allocated for a key or value before its bytes have arrived.
const MAX_PREALLOCATED_BYTES: usize = 64 * 1024;

/// Why no message could be read.
#[derive(Debug)]
pub enum ReadError {
    /// The peer closed the connection between two messages.
    Closed,
    /// A hello in a protocol version that we do not speak.
    Protocol,
    /// The line is not in the grammar. The text says what was expected.
    Grammar(&'static str),
    /// The connection failed, or ended within a message.
    Io(io::Error),
}

impl ReadError {
    /// The input ended within a message.
    pub(super) fn truncated() -> Self {
        Self::Io(ErrorKind::UnexpectedEof.into())
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the peer has closed the connection"),
            Self::Protocol => write!(f, "{}", Refusal::Protocol),
            Self::Grammar(expected) => write!(f, "expected {expected}"),
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ReadError {}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // This drops the unhelpful text "failed to fill whole buffer".
            ErrorKind::UnexpectedEof => Self::truncated(),
            _ => Self::Io(error),
        }
    }
}

/// Waits for input, and returns what is buffered without consuming it. That is nothing at the end
/// of the input, or if a signal has interrupted the wait.
pub(super) fn peek(input: &mut dyn BufRead) -> io::Result<&[u8]> {
    match input.fill_buf() {
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(&[]),
        result => result,
    }
}

/// Reads a line, and returns it without its line feed. A line that has arrived whole and fits into
/// `scratch` needs no allocation.
pub(super) fn read_line<'a>(
    input: &mut dyn BufRead,
    scratch: &'a mut [u8],
) -> Result<Cow<'a, [u8]>, ReadError> {
    let buffered = peek(input)?;
    if let Some(length) = buffered.iter().take(scratch.len()).position(|&byte| byte == b'\n') {
        scratch[..length].copy_from_slice(&buffered[..length]);
        input.consume(length + 1);
        return Ok(Cow::Borrowed(&scratch[..length]));
    }

    let mut line = Vec::new();
    input.take(MAX_LINE_BYTES as u64 + 1).read_until(b'\n', &mut line)?;
    match line.pop() {
        None => Err(ReadError::Closed),
        Some(b'\n') => Ok(Cow::Owned(line)),
        Some(_) if line.len() == MAX_LINE_BYTES => Err(ReadError::Grammar("a shorter line")),
        Some(_) => Err(ReadError::truncated()),
    }
}

/// Reads `length` bytes into a new buffer, which starts out with `spare_capacity` beyond them.
pub(super) fn read_bytes(
    input: &mut dyn BufRead,
    length: usize,
    spare_capacity: usize,
) -> Result<Vec<u8>, ReadError> {
    let preallocated = length.min(MAX_PREALLOCATED_BYTES);
    let mut bytes = vec![0; preallocated + spare_capacity];
    bytes.truncate(preallocated);
    input.read_exact(&mut bytes)?;

    // The length is only the peer's claim, so the buffer grows further as the bytes arrive.
    if length > preallocated {
        input.take((length - preallocated) as u64).read_to_end(&mut bytes)?;
    }
    if bytes.len() < length {
        return Err(ReadError::truncated());
    }
    Ok(bytes)
}
