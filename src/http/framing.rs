//! Takes a request's body out of the input, up to its announced length or chunk by chunk (RFC 9112,
//! sections 6 and 7.1). Reading can pause at any byte.

use crate::http::head::{Framing, parse_digits};
use crate::http::input::{CRLF, Input, InputError};
use httparse::EMPTY_HEADER;

const MAX_CHUNK_HEADER_BYTES: usize = 256 + CRLF.len();
const MAX_TRAILER_BYTES: usize = 8 * 1024;

/// The part of the body that comes next in the input.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PendingBody {
    /// The remaining bytes, at least one, of a body of known length.
    Data(usize),
    /// The line that gives the size of the next chunk.
    ChunkHeader,
    /// The remaining bytes of a chunk, at least one.
    ChunkData(usize),
    /// The CRLF after a chunk's data.
    ChunkEnd,
    /// The fields after the last chunk.
    Trailers,
    /// Nothing: the next byte begins another request.
    Done,
    /// Unknown: after an error, the start of the next request cannot be found.
    Lost,
}

impl PendingBody {
    pub fn new(framing: Framing) -> Self {
        match framing {
            Framing::Length(0) => Self::Done,
            Framing::Length(length) => Self::Data(length),
            Framing::Chunked => Self::ChunkHeader,
        }
    }

    /// Reads some of the body's data, and returns how many bytes. With an empty buffer it only
    /// advances to the next data or to the end of the body.
    pub fn read(&mut self, input: &mut Input, into: &mut [u8]) -> Result<usize, InputError> {
        loop {
            match *self {
                Self::Data(_) | Self::ChunkData(_) if into.is_empty() => return Ok(0),
                Self::Data(bytes) => {
                    let count = input.read_at_most(bytes, into)?;
                    *self = if count < bytes { Self::Data(bytes - count) } else { Self::Done };
                    return Ok(count);
                }
                Self::ChunkData(bytes) => {
                    let count = input.read_at_most(bytes, into)?;
                    *self =
                        if count < bytes { Self::ChunkData(bytes - count) } else { Self::ChunkEnd };
                    return Ok(count);
                }
                Self::ChunkHeader => *self = read_chunk_header(input)?,
                Self::ChunkEnd => *self = read_chunk_end(input)?,
                Self::Trailers => *self = read_trailers(input)?,
                Self::Done => return Ok(0),
                Self::Lost => return Err(InputError::Malformed),
            }
        }
    }
}

fn read_chunk_header(input: &mut Input) -> Result<PendingBody, InputError> {
    let end = input.buffer_line(0, MAX_CHUNK_HEADER_BYTES)?;
    match chunk_size(input.consume(end)) {
        Some(0) => Ok(PendingBody::Trailers),
        Some(size) => Ok(PendingBody::ChunkData(size)),
        None => Err(InputError::Malformed),
    }
}

fn read_chunk_end(input: &mut Input) -> Result<PendingBody, InputError> {
    let end = input.buffer_line(0, CRLF.len())?;
    input.consume(end);
    Ok(PendingBody::ChunkHeader)
}

/// Trailers have to be well-formed, but their contents are ignored.
fn read_trailers(input: &mut Input) -> Result<PendingBody, InputError> {
    let fields = input.buffer_fields(0, MAX_TRAILER_BYTES)?;
    let trailers = input.consume(fields.end);
    match httparse::parse_headers(trailers, &mut vec![EMPTY_HEADER; fields.count]) {
        Ok(_) => Ok(PendingBody::Done),
        Err(_) => Err(InputError::Malformed),
    }
}

/// The size in a chunk header, ignoring the extensions after a semicolon. httparse's own function
/// is too lenient: it accepts a missing size, trailing blanks and control characters.
fn chunk_size(line: &[u8]) -> Option<usize> {
    let line = line.strip_suffix(CRLF)?;
    let is_printable = line.iter().all(|byte| matches!(byte, b'\t' | b' '..=b'~'));
    if !is_printable {
        return None;
    }

    let digits = match line.iter().position(|byte| *byte == b';') {
        Some(semicolon) => line[..semicolon].trim_ascii_end(),
        None => line,
    };
    parse_digits(digits, 16)
}
