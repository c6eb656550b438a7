//! A small HTTP client for the command line and the probes: a scratch image has no curl.

use super::arguments::{CommandLine, CommandResult, failed, usage};
use crate::api::MAX_WAIT_MS;
use crate::api::encoding::percent_encode;
use crate::config::{Config, MAX_VALUE_BYTES};
use crate::daemon;
use crate::sys::health_socket;
use socket2::{SockAddr, Socket};
use std::cell::Cell;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// The timeout for connecting, and for each read and write of a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for other requests: a sidecar may wait 5 s for memory, then 2 s for replicas.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A connection that has been idle for longer is not reused, since the server may have closed it.
const MAX_IDLE: Duration = Duration::from_secs(1);

const MAX_HEADERS: usize = 32;
const MAX_HEAD_BYTES: usize = 16 * 1024;

/// Sends the requests of one command, over one connection where possible.
pub struct ApiClient<'a> {
    pub line: &'a CommandLine,
    pub started_at: Instant,
    server: ServerAddress,
    authorization: Option<String>,
    is_probe: bool,
    idle: Cell<Option<(Socket, Instant)>>,
}

impl<'a> ApiClient<'a> {
    pub fn new(line: &'a CommandLine) -> CommandResult<Self> {
        // Within the pod these need no token, and must not fail because of a broken token file.
        let is_probe = matches!(line.command(), "health" | "check");
        let needs_token = !is_probe || line.command() == "check" && line.has("server");
        let file = line.setting("API_TOKEN_FILE").filter(|file| !file.is_empty() && needs_token);
        let token = file.map(|file| daemon::client_token(file.as_ref())).transpose();
        Ok(Self {
            line,
            started_at: Instant::now(),
            authorization: token.map_err(usage)?.map(|token| format!("Bearer {token}")),
            server: ServerAddress::of(line)?,
            is_probe,
            idle: Cell::new(None),
        })
    }

    pub fn request(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> CommandResult<ClientResponse> {
        let (name, host) = match &self.server {
            ServerAddress::Tcp(address) => (address.to_string(), None),
            ServerAddress::Unix(path) => (path.clone(), Some("localhost")),
        };
        let mut headers = [&[("Host", host.unwrap_or(&name))], headers].concat();
        headers.extend(self.authorization.as_deref().map(|value| ("Authorization", value)));
        let no_response = |why| failed(format!("no response from the sidecar at {name}: {why}"));
        let stream = match self.idle.take() {
            Some((stream, since)) if since.elapsed() < MAX_IDLE => stream,
            _ if self.is_probe => self.server.connect_for_probe().map_err(no_response)?,
            _ => self.server.connect().map_err(no_response)?,
        };
        let timeout = if self.is_probe { PROBE_TIMEOUT } else { TIMEOUT };
        let response =
            send(&stream, method, target, &headers, body, timeout).map_err(no_response)?;
        self.idle.set((!response.closes).then(|| (stream, Instant::now())));
        Ok(response)
    }

    /// A GET that must succeed.
    pub fn read(&self, target: &str, headers: &[(&str, &str)]) -> CommandResult<ClientResponse> {
        self.request("GET", target, headers, &[])?.success()
    }

    /// The sidecar's `MAX_VALUE_BYTES`. Before version 0.3 it does not tell, and may have the highest.
    pub fn max_value_bytes(&self) -> CommandResult<usize> {
        let stats = self.read("/stats", &[])?;
        let stats = String::from_utf8_lossy(&stats.body);
        let told = stats.lines().find_map(|line| line.strip_prefix("maxValueBytes=")?.parse().ok());
        Ok(told.unwrap_or(MAX_VALUE_BYTES).min(MAX_VALUE_BYTES))
    }

    /// A write with the command's `--replicas`, `--wait` and `--if-match`. A POST sends a form.
    pub fn write(
        &self,
        method: &str,
        mut target: String,
        ttl: Option<&str>,
        body: &[u8],
    ) -> CommandResult<ClientResponse> {
        let option = |name| (name, self.line.option(name));
        for (name, value) in [("ttl", ttl), option("replicas"), option("wait")] {
            target = value.map(|value| with_parameter(&target, name, value)).unwrap_or(target);
        }
        let etag = self.line.option("if-match").map(|version| match version {
            "*" => version.to_owned(),
            _ => format!("\"{}\"", version.trim_matches('"')),
        });
        let mut headers = Vec::from_iter(etag.as_deref().map(|etag| ("If-Match", etag)));
        if method == "POST" {
            headers.push(("Content-Type", "application/x-www-form-urlencoded"));
        }
        self.request(method, &target, &headers, body)
    }
}

enum ServerAddress {
    Tcp(SocketAddr),
    Unix(String),
}

impl ServerAddress {
    /// Reads only the settings that it needs, so that a mistake in another cannot fail a probe.
    fn of(line: &CommandLine) -> CommandResult<Self> {
        if let Some(given) = line.option("server") {
            return Self::resolve(given);
        }
        let is_tcp = |name: &str| matches!(name, "CLIENT_PORT" | "CLIENT_BIND");
        let wants_tcp = line.settings.iter().any(|(name, value)| is_tcp(name) && value != "off");
        let socket = line.setting("CLIENT_SOCKET");
        if let Some(path) = socket.filter(|path| !path.is_empty() && !wants_tcp) {
            return Ok(Self::Unix(path));
        }
        let config = Config::new(|name| line.setting(name).filter(|_| is_tcp(name)));
        Ok(Self::Tcp(health_socket::reachable(config.map_err(usage)?.client[0])))
    }

    fn resolve(given: &str) -> CommandResult<Self> {
        if given.starts_with("unix:") || given.starts_with('/') {
            return Ok(Self::Unix(given.strip_prefix("unix:").unwrap_or(given).to_owned()));
        }
        let expected = "expected HOST:PORT, such as 127.0.0.1:80, or unix:PATH";
        let invalid = || usage(format!("--server {given:?} is invalid: {expected}"));
        let authority = given.strip_prefix("http://").unwrap_or(given).trim_end_matches('/');
        let found = authority.to_socket_addrs().map_err(|error| match error.kind() {
            ErrorKind::InvalidInput => invalid(),
            _ => failed(format!("--server {given:?}: {error}")),
        })?;
        // A name may resolve to both IP families, while the sidecar listens on only one.
        let found = found.as_slice();
        let listening =
            found.iter().find(|at| found.len() > 1 && Self::Tcp(**at).connect().is_ok());
        listening.or(found.first()).copied().map(Self::Tcp).ok_or_else(invalid)
    }

    /// Passes the connections that wait to be accepted, if the sidecar is in this pod.
    fn connect_for_probe(&self) -> io::Result<Socket> {
        let address = match self {
            Self::Tcp(address) => Ok(SockAddr::from(*address)),
            Self::Unix(path) => SockAddr::unix(path),
        };
        address.and_then(|address| health_socket::connect(&address)).or_else(|_| self.connect())
    }

    fn connect(&self) -> io::Result<Socket> {
        match self {
            Self::Tcp(address) => {
                let stream = TcpStream::connect_timeout(address, PROBE_TIMEOUT)?;
                stream.set_nodelay(true).map(|()| stream.into())
            }
            Self::Unix(path) => Ok(OwnedFd::from(UnixStream::connect(path)?).into()),
        }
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
    pub(super) is_default: bool,
    /// The number of deleted keys. Version 0.1 does not send it.
    pub(super) deleted: Option<usize>,
    closes: bool,
}

impl ClientResponse {
    pub(super) fn success(self) -> CommandResult<Self> {
        if matches!(self.status, 200..300) { Ok(self) } else { Err(failed(self.reason())) }
    }

    pub(super) fn reason(&self) -> String {
        format!("{} ({})", String::from_utf8_lossy(&self.body).trim_end(), self.status)
    }

    /// The value in a body of the form `KEY=VALUE\n`.
    pub(super) fn value_of(&self, key: &str) -> &[u8] {
        let value = self.body.get(key.len() + "=".len()..).unwrap_or_default();
        value.strip_suffix(b"\n").unwrap_or(value)
    }
}

/// The request target for these keys: `/map?k=…&k=…`.
pub fn map_target<'a>(keys: impl IntoIterator<Item = &'a str>) -> String {
    keys.into_iter().fold("/map".to_owned(), |target, key| with_parameter(&target, "k", key))
}

pub fn with_parameter(target: &str, name: &str, value: &str) -> String {
    let mut target = format!("{target}{}{name}=", if target.contains('?') { '&' } else { '?' });
    percent_encode(&mut target, value);
    target
}

/// Sends one request over a new connection, and reads the response.
pub fn request(
    server: SocketAddr,
    method: &str,
    target: &str,
    body: &[u8],
) -> io::Result<ClientResponse> {
    let host = server.to_string();
    let headers = [("Host", &*host), ("Connection", "close")];
    send(&ServerAddress::Tcp(server).connect()?, method, target, &headers, body, PROBE_TIMEOUT)
}

fn send(
    mut stream: &Socket,
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: &[u8],
    timeout: Duration,
) -> io::Result<ClientResponse> {
    let wait_ms = if target.contains("&wait=") { MAX_WAIT_MS } else { 0 };
    let read_timeout = timeout + Duration::from_millis(wait_ms);
    stream.set_read_timeout(Some(read_timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let mut head = format!("{method} {target} HTTP/1.1\r\nContent-Length: {}\r\n", body.len());
    for (name, value) in headers {
        head += &format!("{name}: {value}\r\n");
    }
    head += "\r\n";

    // The server may respond and close the connection without reading a body that it rejects.
    let sent = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body));
    read_response(&mut stream).map_err(|error| match sent.err().unwrap_or(error) {
        // That is how the system reports the end of a socket's timeout.
        error if error.kind() == ErrorKind::WouldBlock => {
            let reason = format!("timed out after {} s", read_timeout.as_secs());
            io::Error::new(ErrorKind::WouldBlock, reason)
        }
        error => error,
    })
}

fn read_response(stream: &mut impl Read) -> io::Result<ClientResponse> {
    let mut bytes = Vec::new();
    let mut buffer = [0; 4096];
    let (mut response, start, length) = loop {
        let read = match stream.read(&mut buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(read) => read,
            // Stopping and continuing the process interrupts a read that has a timeout.
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        bytes.extend_from_slice(&buffer[..read]);
        if let Some(head) = parse_head(&bytes)? {
            break head;
        }
        if bytes.len() > MAX_HEAD_BYTES {
            return Err(not_http("its head is too long"));
        }
    };
    response.body = bytes.split_off(start);
    let missing = length.saturating_sub(response.body.len());
    stream.take(missing as u64).read_to_end(&mut response.body)?;
    if response.body.len() < length {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    response.body.truncate(length);
    Ok(response)
}

/// The response without its body, where the body starts, and its length; `None` while the head is
/// incomplete.
fn parse_head(bytes: &[u8]) -> io::Result<Option<(ClientResponse, usize, usize)>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let parsed = response.parse(bytes).map_err(|error| not_http(&error.to_string()))?;
    let httparse::Status::Complete(start) = parsed else { return Ok(None) };
    let header = |name: &str| {
        let header = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        header.and_then(|header| std::str::from_utf8(header.value).ok())
    };
    let status = response.code.ok_or_else(|| not_http("it has no status"))?;
    let length = match header("Content-Length").and_then(|length| length.parse().ok()) {
        // A 304 has no body.
        None if status == 304 => 0,
        length => length.ok_or_else(|| not_http("it has no Content-Length"))?,
    };
    let response = ClientResponse {
        status,
        etag: header("ETag").map(|etag| etag.trim_matches('"').to_owned()),
        has_more: header("Has-More") == Some("true"),
        is_delta: header("Delta-Base").is_some(),
        body: Vec::new(),
        is_default: header("Default") == Some("true"),
        deleted: header("Deleted").and_then(|count| count.parse().ok()),
        closes: header("Connection") == Some("close"),
    };
    Ok(Some((response, start, length)))
}

fn not_http(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("invalid HTTP response: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte at a time, and is interrupted before each.
    struct Trickle<'a>(&'a [u8], bool);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 {
                return Err(ErrorKind::Interrupted.into());
            }
            let (Some((&first, rest)), false) = (self.0.split_first(), buffer.is_empty()) else {
                return Ok(0);
            };
            buffer[0] = first;
            self.0 = rest;
            Ok(1)
        }
    }

    const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";

    #[test]
    fn an_answer_is_read_however_it_is_split() {
        let response = read_response(&mut Trickle(ANSWER, false)).unwrap();
        assert_eq!((response.status, &response.body[..]), (200, &b"hello"[..]));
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
