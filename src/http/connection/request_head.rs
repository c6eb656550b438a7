//! Reads the head of a request: its request line and header fields.
//!
//! To prevent request smuggling, a request is refused if a proxy might disagree about where it
//! ends, even if httparse would accept it.

use super::input::{CRLF, Input, InputError, MAX_FIELDS};
use crate::api::decoding::parse_digits;
use crate::api::{Head, Response};
use crate::http::pause::{Interrupt, Pause};
use crate::node::memory::RequestReservation;
use httparse::{Error, Header, Status};
use std::mem::MaybeUninit;
use std::ops::Range;

/// Up to this many header fields are parsed without allocating.
const INLINE_FIELDS: usize = 16;

const BAD_REQUEST_LINE: &str = "malformed request line: expected METHOD TARGET HTTP/1.1";
const BAD_TARGET: &str = "invalid character in the target: encode its bytes as %XX";

/// Looks at a complete head. If the visitor pauses, the head stays in the input for the next call.
pub type HeadVisitor<'a> =
    &'a mut dyn FnMut(&Head<'_>, &mut RequestReservation) -> Result<(), Pause>;

/// Reads the next head, and lends it to `visit`. `None` if the client has left or timed out.
pub fn read(
    input: &mut Input,
    max_bytes: usize,
    visit: HeadVisitor<'_>,
) -> Result<Option<TransferRules>, Interrupt> {
    let line = match buffer_request_line(input, max_bytes) {
        Ok(line) => line,
        Err(error) => return unfinished(error, max_bytes),
    };

    // The first line is checked at once, so that a client of another protocol does not wait.
    let (bytes, _) = input.unconsumed();
    normalize_version(&mut bytes[line.clone()])?;

    let fields = match input.buffer_fields(line.end, line.start + max_bytes) {
        Ok(fields) => fields,
        Err(error) => return unfinished(error, max_bytes),
    };

    let (bytes, reservation) = input.unconsumed();
    let rules = parse(&bytes[line.start..fields.end], fields.count, reservation, visit)?;
    input.consume(fields.end);
    Ok(Some(rules))
}

fn buffer_request_line(input: &mut Input, max_bytes: usize) -> Result<Range<usize>, InputError> {
    let end = input.buffer_line(0, max_bytes)?;

    // One empty line may precede a request (RFC 9112, section 2.2).
    if end == CRLF.len() {
        return Ok(end..input.buffer_line(end, end + max_bytes)?);
    }
    Ok(0..end)
}

fn unfinished(error: InputError, max_bytes: usize) -> Result<Option<TransferRules>, Interrupt> {
    match error {
        InputError::Paused(pause) => Err(pause.into()),
        InputError::Ended | InputError::Late => Ok(None),
        InputError::Malformed => Err(bad_request("lines must end with CRLF").into()),
        InputError::TooLong => {
            let reason = format!("the head exceeds {max_bytes} bytes or {MAX_FIELDS} headers");
            Err(Response::problem(431, reason).into())
        }
    }
}

/// What a head says about how the request and its response are transferred.
#[derive(Clone, Copy)]
pub struct TransferRules {
    pub version: HttpVersion,
    pub framing: Framing,
    pub persistence: Persistence,
    /// The client holds its body back until it is sent `100 Continue`.
    pub awaits_continue: bool,
    /// The method is `HEAD`, so the response is sent without its body.
    pub omits_body: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HttpVersion {
    /// Knows neither chunked responses nor `100 Continue`, and gets one request a connection.
    Http10,
    Http11,
}

/// How the end of a request's body is found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// The body has this many bytes.
    Length(usize),
    Chunked,
}

impl Framing {
    pub const NO_BODY: Self = Self::Length(0);
}

/// What becomes of the connection after the response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Persistence {
    KeepAlive,
    Close,
}

impl TransferRules {
    /// Applies until a head has been parsed, and so to the refusal of a malformed one.
    pub const UNKNOWN: Self = Self {
        version: HttpVersion::Http10,
        framing: Framing::NO_BODY,
        persistence: Persistence::Close,
        awaits_continue: false,
        omits_body: false,
    };

    fn of(head: &Head<'_>, version: HttpVersion) -> Result<Self, Response> {
        let framing = framing(head)?;
        let awaits_continue = awaits_continue(head, version)?;

        let asks_to_close = head.header("Connection").is_some_and(|list| has_item(&list, "close"));
        let must_close = asks_to_close || version == HttpVersion::Http10;
        let persistence = if must_close { Persistence::Close } else { Persistence::KeepAlive };

        let omits_body = head.method == "HEAD";
        Ok(Self { version, framing, persistence, awaits_continue, omits_body })
    }
}

/// Parses a complete head that has `field_count` header fields, and lends it to `visit`.
fn parse(
    bytes: &[u8],
    field_count: usize,
    reservation: &mut RequestReservation,
    visit: HeadVisitor<'_>,
) -> Result<TransferRules, Interrupt> {
    let fields: &mut [MaybeUninit<Header<'_>>] = if field_count <= INLINE_FIELDS {
        &mut [MaybeUninit::uninit(); INLINE_FIELDS]
    } else {
        &mut vec![MaybeUninit::uninit(); field_count]
    };
    let mut request = httparse::Request::new(&mut []);
    let status = request.parse_with_uninit_headers(bytes, fields);

    // httparse fills in method, target and version as it goes, which shows where it has failed.
    let (method, target) = match (status, request.method, request.path) {
        (Ok(Status::Complete(_)), Some(method), Some(target)) if target.is_ascii() => {
            (method, target)
        }
        (Ok(_) | Err(Error::Token), Some(_), _) => return Err(bad_request(BAD_TARGET).into()),
        _ if request.version.is_none() => return Err(bad_request(BAD_REQUEST_LINE).into()),
        _ => return Err(bad_request("malformed header: expected NAME: VALUE").into()),
    };
    let minor_version = request.version;
    let version = if minor_version == Some(1) { HttpVersion::Http11 } else { HttpVersion::Http10 };

    let head = Head::new(method, target, request.headers);
    let rules = TransferRules::of(&head, version)?;
    visit(&head, reservation)?;
    Ok(rules)
}

/// Checks the version at the end of a request line. A later minor version is to be served as 1.1
/// (RFC 9110, section 2.5), and is rewritten because httparse would reject it.
fn normalize_version(line: &mut [u8]) -> Result<(), Response> {
    match line.split_last_chunk_mut() {
        Some((
            [] | [.., b' '],
            [b'H', b'T', b'T', b'P', b'/', b'1', b'.', minor, b'\r', b'\n'],
        )) if minor.is_ascii_digit() => {
            *minor = b'1'.min(*minor);
            Ok(())
        }
        _ => Err(refuse_version(line)),
    }
}

fn refuse_version(line: &[u8]) -> Response {
    let last_word = line.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
    if last_word.starts_with(b"HTTP/") {
        return Response::problem(505, "unsupported HTTP version: use HTTP/1.1");
    }
    bad_request(BAD_REQUEST_LINE)
}

/// Follows RFC 9112, section 6.3. A repeated field is refused too: its joined value has a comma.
fn framing(head: &Head<'_>) -> Result<Framing, Response> {
    match (head.header_bytes("Transfer-Encoding"), head.header_bytes("Content-Length")) {
        (None, None) => Ok(Framing::NO_BODY),
        (None, Some(digits)) => match parse_digits(&digits, 10) {
            Some(length) => Ok(Framing::Length(length)),
            None => Err(bad_request("Content-Length must be a single number")),
        },
        (Some(coding), None) if coding.eq_ignore_ascii_case(b"chunked") => Ok(Framing::Chunked),
        _ => Err(bad_request("Transfer-Encoding must be chunked, once, without Content-Length")),
    }
}

fn awaits_continue(head: &Head<'_>, version: HttpVersion) -> Result<bool, Response> {
    // HTTP/1.0 has no interim responses (RFC 9110, section 10.1.1).
    if version == HttpVersion::Http10 {
        return Ok(false);
    }

    match head.header("Expect") {
        None => Ok(false),
        Some(list) if has_item(&list, "100-continue") => Ok(true),
        Some(_) => Err(Response::problem(417, "Expect supports only 100-continue")),
    }
}

/// Whether a comma-separated list has this item, in any case.
fn has_item(list: &str, wanted: &str) -> bool {
    list.split(',').any(|item| item.trim_ascii().eq_ignore_ascii_case(wanted))
}

pub fn bad_request(reason: &str) -> Response {
    Response::problem(400, reason)
}
