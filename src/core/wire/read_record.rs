//! Reads the messages whose line is followed by a key, and perhaps a value: `put`, `del`, `recent`.
//!
//! The line gives the lengths. Key and value follow it with nothing between them, and then comes a
//! line feed.

use super::input::read_bytes;
use super::words::{Words, parse_time_ms};
use super::{MAX_KEY_BYTES, MAX_VALUE_BYTES, ReadError};
use crate::core::store::{Entry, Version, room_behind_value};
use std::io::BufRead;

/// The line `put VERSION KEYBYTES VALUEBYTES [EXPIRES]`.
struct PutLine {
    version: Version,
    key_bytes: usize,
    value_bytes: usize,
    expires_ms: Option<u64>,
}

impl PutLine {
    #[inline(always)]
    fn parse(words: &mut Words<'_>) -> Option<Self> {
        let version = words.version()?;
        let key_bytes = words.length(MAX_KEY_BYTES)?;
        let value_bytes = words.length(MAX_VALUE_BYTES)?;
        let expires_ms = match words.next() {
            Some(word) => Some(parse_time_ms(word)?),
            None => None,
        };
        Some(Self { version, key_bytes, value_bytes, expires_ms })
    }

    /// What the entry appends to its value's buffer. Reserving this saves a second allocation.
    fn spare_capacity(&self, key: &str) -> usize {
        room_behind_value(key, self.expires_ms.is_some())
    }
}

/// Reads the key and the value of a `put` from the stream, however slowly they arrive.
pub(super) fn read_put(mut words: Words<'_>, input: &mut dyn BufRead) -> Result<Entry, ReadError> {
    let line = PutLine::parse(&mut words)
        .ok_or(ReadError::Grammar("put VERSION KEYBYTES VALUEBYTES [EXPIRES]"))?;
    words.expect_end()?;

    let key = read_key(input, line.key_bytes)?;
    let value = read_bytes(input, line.value_bytes, line.spare_capacity(&key))?;
    read_line_feed(input)?;
    Ok(Entry::new(&key, line.version, value, line.expires_ms))
}

/// A shortcut for the bulk of a map's transfer: a `put` that lies whole at the start of `buffer` is
/// parsed in place, without copies of its line and key. Returns the entry and the bytes it took up.
///
/// Anything else gives `None`. That includes an invalid `put`, which [`read_put`] then reports.
pub(super) fn parse_buffered_put(buffer: &[u8]) -> Option<(Entry, usize)> {
    let mut words = Words::new(buffer.strip_prefix(b"put")?);
    let line = PutLine::parse(&mut words)?;

    let rest = words.unread().strip_prefix(b"\n")?;
    let (key, rest) = rest.split_at_checked(line.key_bytes)?;
    let (value, rest) = rest.split_at_checked(line.value_bytes)?;
    let rest = rest.strip_prefix(b"\n")?;
    let key = std::str::from_utf8(key).ok()?;

    let mut owned_value = Vec::with_capacity(value.len() + line.spare_capacity(key));
    owned_value.extend_from_slice(value);
    let entry = Entry::new(key, line.version, owned_value, line.expires_ms);
    Some((entry, buffer.len() - rest.len()))
}

/// Reads the rest of a `del` or `recent`. `grammar` is the form of that line, for the error.
pub(super) fn read_version_and_key(
    mut words: Words<'_>,
    input: &mut dyn BufRead,
    grammar: &'static str,
) -> Result<(Version, Box<str>), ReadError> {
    let version = words.version().ok_or(ReadError::Grammar(grammar))?;
    let key_bytes = words.length(MAX_KEY_BYTES).ok_or(ReadError::Grammar(grammar))?;
    words.expect_end()?;

    let key = read_key(input, key_bytes)?;
    read_line_feed(input)?;
    Ok((version, key))
}

fn read_key(input: &mut dyn BufRead, length: usize) -> Result<Box<str>, ReadError> {
    let bytes = read_bytes(input, length, 0)?;
    let key = String::from_utf8(bytes).map_err(|_| ReadError::Grammar("a key in UTF-8"))?;
    Ok(key.into_boxed_str())
}

fn read_line_feed(input: &mut dyn BufRead) -> Result<(), ReadError> {
    let mut byte = [0];
    input.read_exact(&mut byte)?;
    if byte == *b"\n" { Ok(()) } else { Err(ReadError::Grammar("a line feed after a record")) }
}
