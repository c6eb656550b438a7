//! Reads the body of a request, up to its announced length or chunk by chunk (RFC 9112, sections 6
//! and 7.1). The body is kept in memory if the operation needs it, and is otherwise discarded.
//!
//! Reading can pause at any byte, to wait for the client or for memory, and continues later.

use super::input::{CRLF, Input, InputError};
use super::request_head::{Framing, bad_request};
use crate::api::Response;
use crate::api::decoding::parse_digits;
use crate::http::pause::{Interrupt, Pause};
use crate::node::Node;
use crate::node::memory::{Need, RequestReservation};
use httparse::EMPTY_HEADER;
use std::time::Duration;

/// The time for a whole body.
pub const MAX_BODY_TIME: Duration = Duration::from_secs(30);

/// The most that is read and thrown away, of an unwanted body or before closing.
pub const MAX_DISCARDED_BYTES: usize = 16 * 1024 * 1024;

/// This much of a body needs no reservation: it is part of what a connection costs.
const SMALL_BODY_BYTES: usize = 1024;

/// The size of a read, for a body that is chunked or discarded.
const READ_BYTES: usize = 8 * 1024;

/// The buffer for a chunked body grows by this factor.
const GROWTH_FACTOR: usize = 4;

const MAX_CHUNK_HEADER_BYTES: usize = 256 + CRLF.len();
const MAX_TRAILER_BYTES: usize = 8 * 1024;

pub struct BodyReader {
    framing: Framing,
    next: BodyPart,
    discarded_bytes: usize,
}

/// The part of the body that comes next in the input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BodyPart {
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

impl BodyReader {
    pub fn new(framing: Framing) -> Self {
        let next = match framing {
            Framing::NO_BODY => BodyPart::Done,
            Framing::Length(length) => BodyPart::Data(length),
            Framing::Chunked => BodyPart::ChunkHeader,
        };
        Self { framing, next, discarded_bytes: 0 }
    }

    pub fn is_done(&self) -> bool {
        self.next == BodyPart::Done
    }

    pub fn abandon(&mut self) {
        self.next = BodyPart::Lost;
    }

    pub fn is_abandoned(&self) -> bool {
        self.next == BodyPart::Lost
    }

    pub fn has_discarded_any(&self) -> bool {
        self.discarded_bytes > 0
    }

    /// Refuses a body whose announced length is above the limit.
    pub fn check_length(&self, max_bytes: usize) -> Result<(), Response> {
        match self.framing {
            Framing::Length(length) if length > max_bytes => Err(too_large(max_bytes)),
            _ => Ok(()),
        }
    }

    /// Reads the rest of the body into `upload`.
    pub fn read_into(
        &mut self,
        input: &mut Input,
        upload: &mut Upload,
        node: &Node,
    ) -> Result<(), Interrupt> {
        // Memory costs nothing until it is touched. A chunked body may end at any byte, so its room
        // is zeroed only for one read at a time.
        let read_bytes = match self.framing {
            Framing::Length(length) => length,
            Framing::Chunked => READ_BYTES,
        };

        while !self.is_done() {
            if upload.filled == upload.room {
                self.make_room(input, upload, node)?;
                input.widen_receive_buffer(&node.memory, upload.room);
            }

            upload.buffer.resize(upload.room.min(upload.filled + read_bytes), 0);
            let read = self.next.read(input, &mut upload.buffer[upload.filled..]);
            upload.filled += read.map_err(|error| self.interrupt(error))?;
        }
        Ok(())
    }

    fn make_room(
        &mut self,
        input: &mut Input,
        upload: &mut Upload,
        node: &Node,
    ) -> Result<(), Interrupt> {
        if let Framing::Length(length) = self.framing {
            // The start of the body has to arrive first, so that a client cannot hold memory just
            // by announcing a length.
            while input.buffered() < length.min(SMALL_BODY_BYTES) {
                input.buffer_more().map_err(|error| self.interrupt(error))?;
            }
            return Ok(upload.grow(length, length, &mut input.reservation, node)?);
        }

        // The next chunk may be the last, which needs no room.
        self.next.read(input, &mut []).map_err(|error| self.interrupt(error))?;
        if self.is_done() {
            return Ok(());
        }

        let max_bytes = node.config.max_value_bytes;
        if upload.room == max_bytes {
            return Err(too_large(max_bytes).into());
        }
        let room = (upload.room * GROWTH_FACTOR).max(SMALL_BODY_BYTES).min(max_bytes);
        Ok(upload.grow(room, max_bytes, &mut input.reservation, node)?)
    }

    /// Reads the rest of the body for nothing. Stops in one that is huge.
    pub fn discard(&mut self, input: &mut Input) -> Result<(), Interrupt> {
        let mut buffer = vec![0; READ_BYTES];
        while !self.is_done() && self.discarded_bytes <= MAX_DISCARDED_BYTES {
            let read = self.next.read(input, &mut buffer);
            self.discarded_bytes += read.map_err(|error| self.interrupt(error))?;
        }
        Ok(())
    }

    /// Passes a pause on. Any other error gives up on the body, and refuses the request.
    fn interrupt(&mut self, error: InputError) -> Interrupt {
        let refusal = match error {
            InputError::Paused(pause) => return Interrupt::Paused(pause),
            InputError::Ended => truncated(),
            InputError::Late => {
                let limit = MAX_BODY_TIME.as_secs();
                Response::problem(408, format_args!("the body took longer than {limit} s"))
            }
            InputError::TooLong | InputError::Malformed => {
                bad_request("the body is malformed: invalid chunked encoding")
            }
        };

        self.abandon();
        Interrupt::Refused(refusal)
    }
}

pub fn truncated() -> Response {
    bad_request("the body is truncated")
}

fn too_large(max_bytes: usize) -> Response {
    let reason = format!("the body is longer than {max_bytes} bytes (MAX_VALUE_BYTES)");
    Response::problem(413, reason)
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

impl Upload {
    pub fn for_value(extra_bytes: usize) -> Self {
        Self { extra_bytes, copies: 1, ..Self::default() }
    }

    /// A form is decoded into a second copy.
    pub fn for_form() -> Self {
        Self { copies: 2, ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.filled
    }

    /// Takes what the client has sent.
    pub fn take(&mut self) -> Vec<u8> {
        self.buffer.truncate(self.filled);
        std::mem::take(&mut self.buffer)
    }

    /// Makes `room` now, or queues for the memory. Later the body may grow up to `final_room`.
    fn grow(
        &mut self,
        room: usize,
        final_room: usize,
        reservation: &mut RequestReservation,
        node: &Node,
    ) -> Result<(), Pause> {
        let needs_reservation = room > SMALL_BODY_BYTES;
        if needs_reservation {
            let paid = self.cost_of(self.room);
            let now = self.cost_of(room) - paid;
            reservation.take(Need { now, in_all: self.cost_of(final_room) - paid })?;
        }

        let capacity = room + self.extra_bytes;
        if needs_reservation && self.filled == 0 {
            self.buffer = match node.memory.responses.take_buffer(capacity) {
                // From here on the request's own reservation pays for the buffer.
                Some((recycled, _permit)) => recycled,
                None => Vec::new(),
            };
        }

        self.buffer.reserve_exact(capacity.saturating_sub(self.buffer.len()));
        self.room = room;
        Ok(())
    }

    /// The bytes that have to be reserved for this much room.
    fn cost_of(&self, room: usize) -> usize {
        if room > SMALL_BODY_BYTES { (room + self.extra_bytes) * self.copies } else { 0 }
    }
}

impl BodyPart {
    /// Reads some of the body's data, and returns how many bytes. With an empty buffer it only
    /// advances to the next data or to the end of the body.
    fn read(&mut self, input: &mut Input, into: &mut [u8]) -> Result<usize, InputError> {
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

fn read_chunk_header(input: &mut Input) -> Result<BodyPart, InputError> {
    let end = input.buffer_line(0, MAX_CHUNK_HEADER_BYTES)?;
    match chunk_size(input.consume(end)) {
        Some(0) => Ok(BodyPart::Trailers),
        Some(size) => Ok(BodyPart::ChunkData(size)),
        None => Err(InputError::Malformed),
    }
}

fn read_chunk_end(input: &mut Input) -> Result<BodyPart, InputError> {
    let end = input.buffer_line(0, CRLF.len())?;
    input.consume(end);
    Ok(BodyPart::ChunkHeader)
}

/// Trailers have to be well-formed, but their contents are ignored.
fn read_trailers(input: &mut Input) -> Result<BodyPart, InputError> {
    let fields = input.buffer_fields(0, MAX_TRAILER_BYTES)?;
    let trailers = input.consume(fields.end);
    match httparse::parse_headers(trailers, &mut vec![EMPTY_HEADER; fields.count]) {
        Ok(_) => Ok(BodyPart::Done),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Head;
    use crate::http::connection::{INPUT_BYTES, request_head};
    use crate::node::memory::RequestMemory;
    use std::io::Write;
    use std::net::Shutdown;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use std::sync::Arc;

    const REQUESTS: &[u8] = b"PUT /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
        2\r\nhe\r\n00B ;x=\"y\"\r\nllo\r\n0\r\n\r\n!\r\n0\r\nDigest: \xfc\r\n\r\n\
        \r\nPUT /b HTTP/1.2\r\nContent-Length: 4\r\n\r\nbodyGET /c HTTP/1.0\r\n\r\n";
    const PARSED: [&str; 3] = ["/a hello\r\n0\r\n\r\n!", "/b body", "/c "];

    /// A client that sends its next piece only when the connection has paused, and leaves after
    /// the last piece.
    struct Pieces<'a> {
        client: UnixStream,
        unsent: std::slice::Iter<'a, &'a [u8]>,
    }

    impl Pieces<'_> {
        /// Repeats `read` until it no longer pauses. `None` if it fails.
        fn finish<T>(&mut self, mut read: impl FnMut() -> Result<T, Interrupt>) -> Option<T> {
            loop {
                match read() {
                    Err(Interrupt::Paused(pause)) => assert_eq!(pause, Pause::Input),
                    result => return result.ok(),
                }
                match self.unsent.next() {
                    Some(piece) => self.client.write_all(piece).unwrap(),
                    None => self.client.shutdown(Shutdown::Write).unwrap(),
                }
            }
        }
    }

    /// The target and body of each complete request, whose body is read `step` bytes at a time.
    fn parse(pieces: &[&[u8]], step: usize) -> Vec<String> {
        let (client, server) = UnixStream::pair().unwrap();
        let mut pieces = Pieces { client, unsent: pieces.iter() };
        let socket = Arc::new(OwnedFd::from(server).into());
        let reservation = RequestMemory::new(INPUT_BYTES).reservation(crate::node::SessionId::NONE);
        let mut input = Input::new(socket, reservation, MAX_BODY_TIME);

        let next_request = || {
            let mut text = String::new();
            let mut visit = |head: &Head<'_>, _: &mut RequestReservation| {
                text = format!("{} ", head.target);
                Ok(())
            };
            let rules = pieces.finish(|| {
                input.note_event(false);
                request_head::read(&mut input, 100, &mut visit)
            })??;

            let mut body = BodyReader::new(rules.framing);
            let mut buffer = vec![0; step];
            while !body.is_done() {
                let count = pieces.finish(|| {
                    input.note_event(false);
                    body.next.read(&mut input, &mut buffer).map_err(|error| body.interrupt(error))
                })?;
                text += std::str::from_utf8(&buffer[..count]).unwrap();
            }
            Some(text)
        };
        std::iter::from_fn(next_request).collect()
    }

    #[test]
    fn requests_are_the_same_wherever_the_input_pauses() {
        for step in [1, 3, 100] {
            for split in 0..=REQUESTS.len() {
                let (first, second) = REQUESTS.split_at(split);
                assert_eq!(parse(&[first, second], step), PARSED, "{split} {step}");
            }

            let single_bytes = Vec::from_iter(REQUESTS.chunks(1));
            assert_eq!(parse(&single_bytes, step), PARSED, "{step}");
        }
    }

    #[test]
    fn a_truncated_request_is_never_complete() {
        let start_of =
            |text: &[u8]| REQUESTS.windows(text.len()).position(|window| window == text).unwrap();
        let ends = [start_of(b"\r\nPUT /b"), start_of(b"GET /c")];

        for length in 0..REQUESTS.len() {
            let complete = ends.iter().filter(|end| **end <= length).count();
            assert_eq!(parse(&[&REQUESTS[..length]], 100), PARSED[..complete], "{length}");
        }
    }
}
