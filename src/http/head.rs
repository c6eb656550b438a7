//! The syntax of request heads and chunk headers.
//!
//! Anything that a proxy might frame differently is refused, even where httparse would accept it:
//! such disagreements are how requests get smuggled.

use crate::api::{Head, Response};
use httparse::{EMPTY_HEADER, Error, Header, Status};
use std::borrow::Cow;

/// Up to this many header fields are parsed without allocating.
const INLINE_FIELDS: usize = 16;

/// What a head says about how the request and its response are transferred.
#[derive(Clone, Copy)]
pub struct Transfer {
    /// The length of the body; `None` if it is chunked.
    pub length: Option<usize>,
    /// The client sends the body only after a `100 Continue`.
    pub awaits_continue: bool,
    /// The connection may carry another request.
    pub is_persistent: bool,
    /// The client understands chunked responses.
    pub is_http_1_1: bool,
    /// The method is `HEAD`.
    pub omits_body: bool,
}

impl Transfer {
    /// How a head is answered that could not be read.
    pub const UNKNOWN: Self = Self {
        length: Some(0),
        awaits_continue: false,
        is_persistent: false,
        is_http_1_1: false,
        omits_body: false,
    };
}

/// Checks the version at the end of a request line. A later minor version is to be served as 1.1
/// (RFC 9110, section 2.5), and is rewritten because httparse would reject it.
pub fn normalize_version(line: &mut [u8]) -> Result<(), Response> {
    match line.rsplit_mut(|byte| *byte == b' ').next().unwrap_or_default() {
        [b'H', b'T', b'T', b'P', b'/', version @ ..] => match version {
            [b'1', b'.', minor @ b'0'..=b'9', b'\r', b'\n'] => *minor = b'1'.min(*minor),
            _ => return Err(Response::problem(505, "unsupported HTTP version: use HTTP/1.1")),
        },
        _ => return Err(bad_request(BAD_REQUEST_LINE)),
    }
    Ok(())
}

const BAD_REQUEST_LINE: &str = "malformed request line: expected METHOD TARGET HTTP/1.1";
const BAD_TARGET: &str = "invalid character in the target: encode its bytes as %XX";

/// Parses a complete head with `count` header fields, and lends it to `visit`.
#[inline(never)]
pub fn parse(
    bytes: &[u8],
    count: usize,
    visit: &mut dyn FnMut(&Head<'_>),
) -> Result<Transfer, Response> {
    let fields: &mut [Header<'_>] = if count <= INLINE_FIELDS {
        &mut [EMPTY_HEADER; INLINE_FIELDS]
    } else {
        &mut vec![EMPTY_HEADER; count]
    };
    let mut request = httparse::Request::new(fields);
    let (method, target) = match (request.parse(bytes), request.method, request.path) {
        (Ok(Status::Complete(_)), Some(method), Some(target)) if target.is_ascii() => {
            (method, target)
        }
        (Ok(_) | Err(Error::Token), Some(_), _) => return Err(bad_request(BAD_TARGET)),
        _ if request.version.is_none() => return Err(bad_request(BAD_REQUEST_LINE)),
        _ => return Err(bad_request("malformed header: expected NAME: VALUE")),
    };
    let head = Head { method, target, header: &|name| field(request.headers, name) };
    let transfer = transfer(&head, request.version == Some(1))?;
    visit(&head);
    Ok(transfer)
}

/// The combined value of all fields with this name. Bytes above 0x7F are opaque (RFC 9110, section
/// 5.5), so they are no error.
fn field<'a>(fields: &[Header<'a>], name: &str) -> Option<Cow<'a, str>> {
    let mut combined: Option<Cow<'a, str>> = None;
    for field in fields {
        if field.name.len() == name.len() && field.name.eq_ignore_ascii_case(name) {
            let value = String::from_utf8_lossy(field.value);
            combined = Some(match combined {
                Some(earlier) => earlier + "," + value,
                None => value,
            });
        }
    }
    combined
}

fn transfer(head: &Head<'_>, is_http_1_1: bool) -> Result<Transfer, Response> {
    // RFC 9112, section 6.3. A repeated field contains a comma by now, and so fails to match.
    let length = match ((head.header)("Transfer-Encoding"), (head.header)("Content-Length")) {
        (None, None) => Some(0),
        (None, Some(digits)) => {
            let length = number(digits.as_bytes(), 10);
            Some(length.ok_or_else(|| bad_request("Content-Length must be a single number"))?)
        }
        (Some(coding), None) if coding.eq_ignore_ascii_case("chunked") => None,
        _ => {
            return Err(bad_request(
                "Transfer-Encoding must be chunked, once, without Content-Length",
            ));
        }
    };
    let lists =
        |list: &str, item| list.split(',').any(|it| it.trim_ascii().eq_ignore_ascii_case(item));
    // HTTP/1.0 has no interim responses (RFC 9110, section 10.1.1).
    let expectation = (head.header)("Expect").filter(|_| is_http_1_1);
    if expectation.as_ref().is_some_and(|list| !lists(list, "100-continue")) {
        return Err(Response::problem(417, "Expect supports only 100-continue"));
    }
    let closes = (head.header)("Connection").is_some_and(|list| lists(&list, "close"));
    Ok(Transfer {
        length,
        awaits_continue: expectation.is_some(),
        is_persistent: is_http_1_1 && !closes,
        is_http_1_1,
        omits_body: head.method == "HEAD",
    })
}

/// The size in a chunk header, ignoring extensions (RFC 9112, section 7.1). httparse's own function
/// accepts a missing size, trailing blanks and control characters.
pub fn chunk_size(line: &[u8]) -> Option<usize> {
    let line = line.strip_suffix(b"\r\n")?;
    let semicolon = line.iter().position(|byte| *byte == b';');
    let size = number(semicolon.map_or(line, |at| line[..at].trim_ascii_end()), 16);
    size.filter(|_| line.iter().all(|byte| matches!(byte, b'\t' | b' '..=b'~')))
}

/// Whether a trailer section with `count` fields is well-formed. Its contents are ignored.
pub fn are_trailers(bytes: &[u8], count: usize) -> bool {
    httparse::parse_headers(bytes, &mut vec![EMPTY_HEADER; count]).is_ok()
}

/// Digits only: `str::parse` would also accept a sign.
fn number(digits: &[u8], radix: u32) -> Option<usize> {
    digits.first()?;
    digits.iter().try_fold(0_usize, |sum, &digit| {
        sum.checked_mul(radix as usize)?.checked_add(char::from(digit).to_digit(radix)? as usize)
    })
}

pub fn bad_request(reason: &str) -> Response {
    Response::problem(400, reason)
}
