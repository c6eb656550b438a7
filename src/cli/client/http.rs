//! Just enough HTTP/1.1 to talk to a sidecar: every body has a `Content-Length`.

use crate::api::MAX_WAIT_MS;
use crate::cli::error::{CommandResult, failed};
use socket2::Socket;
use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

/// The timeout for connecting, and for each read and write of a probe.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

const MAX_HEADERS: usize = 32;
const MAX_HEAD_BYTES: usize = 16 * 1024;

/// A name and a value.
pub type Header<'a> = (&'a str, &'a str);

#[derive(Clone, Copy)]
pub struct ClientRequest<'a> {
    pub method: &'a str,
    pub target: &'a str,
    pub headers: &'a [Header<'a>],
    pub body: &'a [u8],
}

impl ClientRequest<'_> {
    /// Sends the request and reads its response. `timeout` applies to each read and write.
    pub fn send(&self, mut socket: &Socket, timeout: Duration) -> io::Result<ClientResponse> {
        // The sidecar holds back its response to a request that asks it to wait.
        let wait_ms = if self.target.contains("&wait=") { MAX_WAIT_MS } else { 0 };
        let read_timeout = timeout + Duration::from_millis(wait_ms);
        socket.set_read_timeout(Some(read_timeout))?;
        socket.set_write_timeout(Some(timeout))?;

        // The sidecar may respond and close the connection without reading a body that it rejects.
        // An error in writing therefore counts only if there is no response.
        let written = self.write(socket);
        read_response(&mut socket).map_err(|read_error| {
            let first_error = written.err().unwrap_or(read_error);
            explain_timeout(first_error, read_timeout)
        })
    }

    fn write(&self, mut socket: &Socket) -> io::Result<()> {
        let Self { method, target, headers, body } = *self;

        let mut head = format!("{method} {target} HTTP/1.1\r\nContent-Length: {}\r\n", body.len());
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        head += "\r\n";

        socket.write_all(head.as_bytes())?;
        socket.write_all(body)
    }
}

/// A response, with the headers that the commands use.
#[derive(Debug)]
pub struct ClientResponse {
    /// The status code.
    pub status: u16,
    /// The `ETag`, without its quotes.
    pub etag: Option<String>,
    /// Whether another page follows.
    pub has_more: bool,
    /// Whether the body holds changes rather than the whole state.
    pub is_delta: bool,
    /// The whole body.
    pub body: Vec<u8>,
    /// Whether the value comes from `DEFAULTS_DIR`, not from a write.
    pub(crate) is_default: bool,
    /// The value's remaining time to live, such as `1500ms`.
    pub(crate) ttl: Option<String>,
    /// The number of deleted keys. Version 0.1 does not send it.
    pub(crate) deleted: Option<usize>,
    /// Whether the sidecar closes the connection after this response.
    pub(super) closes: bool,
}

impl ClientResponse {
    pub(crate) fn is_success(&self) -> bool {
        matches!(self.status, 200..300)
    }

    /// Turns any status but 2xx into an error.
    pub(crate) fn require_success(self) -> CommandResult<Self> {
        if self.is_success() { Ok(self) } else { Err(failed(self.reason())) }
    }

    /// The sidecar's explanation of an error, followed by the status.
    pub(crate) fn reason(&self) -> String {
        format!("{} ({})", String::from_utf8_lossy(&self.body).trim_end(), self.status)
    }

    /// The value in a body of the form `KEY=VALUE\n`.
    pub(crate) fn value_of(&self, key: &str) -> &[u8] {
        let after_key = self.body.get(key.len() + "=".len()..).unwrap_or_default();
        after_key.strip_suffix(b"\n").unwrap_or(after_key)
    }

    /// A value in the body of `/stats`, which has a line `NAME=VALUE` for each.
    pub(crate) fn stat(&self, name: &str) -> Option<&str> {
        let text = std::str::from_utf8(&self.body).ok()?;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    }
}

/// The system reports a socket's timeout as `WouldBlock`, whose own text would confuse the user.
fn explain_timeout(error: io::Error, timeout: Duration) -> io::Error {
    if error.kind() != ErrorKind::WouldBlock {
        return error;
    }
    io::Error::new(ErrorKind::WouldBlock, format!("timed out after {} s", timeout.as_secs()))
}

struct ResponseHead {
    /// Its body is still empty.
    response: ClientResponse,
    head_len: usize,
    body_len: usize,
}

fn read_response(stream: &mut impl Read) -> io::Result<ClientResponse> {
    let mut received = Vec::new();
    let ResponseHead { response, head_len, body_len } = read_head(stream, &mut received)?;

    let mut body = received.split_off(head_len);
    let missing = body_len.saturating_sub(body.len());
    stream.take(missing as u64).read_to_end(&mut body)?;
    if body.len() < body_len {
        return Err(ErrorKind::UnexpectedEof.into());
    }

    body.truncate(body_len);
    Ok(ClientResponse { body, ..response })
}

/// Reads into `received` until that holds the whole head, and perhaps a part of the body.
fn read_head(stream: &mut impl Read, received: &mut Vec<u8>) -> io::Result<ResponseHead> {
    let mut buffer = [0; 4096];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(length) => received.extend_from_slice(&buffer[..length]),
            // Stopping and continuing the process interrupts a read that has a timeout.
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        }

        if let Some(head) = parse_head(received)? {
            return Ok(head);
        }
        if received.len() > MAX_HEAD_BYTES {
            return Err(not_http("its head is too long"));
        }
    }
}

/// `None` while the head is incomplete.
fn parse_head(bytes: &[u8]) -> io::Result<Option<ResponseHead>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Response::new(&mut headers);
    let progress = head.parse(bytes).map_err(|error| not_http(&error.to_string()))?;
    let httparse::Status::Complete(head_len) = progress else { return Ok(None) };

    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(found.value).ok()
    };
    let status = head.code.ok_or_else(|| not_http("it has no status"))?;
    let body_len = match header("Content-Length").and_then(|length| length.parse().ok()) {
        Some(length) => length,
        // A 304 has no body.
        None if status == 304 => 0,
        None => return Err(not_http("it has no Content-Length")),
    };

    let response = ClientResponse {
        status,
        etag: header("ETag").map(|etag| etag.trim_matches('"').to_owned()),
        has_more: header("Has-More") == Some("true"),
        is_delta: header("Delta-Base").is_some(),
        body: Vec::new(),
        is_default: header("Default") == Some("true"),
        ttl: header("Ttl").map(str::to_owned),
        deleted: header("Deleted").and_then(|count| count.parse().ok()),
        closes: header("Connection") == Some("close"),
    };
    Ok(Some(ResponseHead { response, head_len, body_len }))
}

fn not_http(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("invalid HTTP response: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";

    /// Returns one byte at a time, and is interrupted before each.
    struct Trickle<'a> {
        unread: &'a [u8],
        was_interrupted: bool,
    }

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if !self.was_interrupted {
                self.was_interrupted = true;
                return Err(ErrorKind::Interrupted.into());
            }

            self.was_interrupted = false;
            (&mut self.unread).take(1).read(buffer)
        }
    }

    #[test]
    fn an_answer_is_read_however_it_is_split() {
        let mut stream = Trickle { unread: ANSWER, was_interrupted: false };
        let response = read_response(&mut stream).unwrap();

        assert_eq!(response.status, 200);
        assert_eq!(response.body, b"hello");
    }

    #[test]
    fn a_truncated_answer_is_an_error() {
        for length in 0..ANSWER.len() {
            assert!(read_response(&mut &ANSWER[..length]).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn other_protocols_are_rejected() {
        assert!(read_response(&mut &b"refuse grammar\n"[..]).is_err());
        assert!(read_response(&mut &b"HTTP/1.1 200 OK\r\n\r\n"[..]).is_err());

        let endless = vec![b'a'; 2 * MAX_HEAD_BYTES];
        let head = [b"HTTP/1.1 200 OK\r\nx: ".to_vec(), endless].concat();
        assert!(read_response(&mut &head[..]).is_err());
    }
}
