//! The HTTP client of the scenarios and the soak.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The limit for connecting; even a stopped process accepts connections.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// The limit for each read.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Both limits on a kept connection, whose node may be under attack.
const KEPT_LIMIT: Duration = Duration::from_secs(20);
const MAX_HEADERS: usize = 32;

pub struct Response {
    /// HTTP status code.
    pub status: u16,
    /// The version of the value, if the response has an `ETag`.
    pub version: Option<String>,
    /// Whether the connection ends with this response.
    pub closes: bool,
    /// The complete body.
    pub body: Vec<u8>,
}

/// Why there is no response.
pub enum Broken {
    /// Nothing was sent, so the request was not executed.
    Unsent(String),
    /// The request may have been executed, or may still be.
    Unknown(String),
}

impl std::fmt::Display for Broken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unsent(why) => write!(f, "not sent: {why}"),
            Self::Unknown(why) => write!(f, "no response: {why}"),
        }
    }
}

/// Sends one request on a new connection. `headers` holds extra header lines.
pub fn request(
    server: SocketAddr,
    method: &str,
    target: &str,
    headers: &str,
    body: &[u8],
) -> Result<Response, Broken> {
    let stream = connect(server, CONNECT_LIMIT, ANSWER_LIMIT)
        .map_err(|error| Broken::Unsent(error.to_string()))?;
    let headers = format!("Connection: close\r\n{headers}");
    Connection(stream)
        .request_with(method, target, &headers, body)
        .map_err(|error| Broken::Unknown(error.to_string()))
}

/// The values of `/stats`; empty if the node does not respond.
pub fn stats(server: SocketAddr) -> HashMap<String, String> {
    let body = request(server, "GET", "/stats", "", &[]).map(|it| it.body).unwrap_or_default();
    let text = String::from_utf8_lossy(&body);
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Connects within `limit`; each read and write then gets `io_limit`.
pub fn connect(server: SocketAddr, limit: Duration, io_limit: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&server, limit)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(io_limit))?;
    stream.set_write_timeout(Some(io_limit))?;
    Ok(stream)
}

/// A connection that is kept from one request to the next.
pub struct Connection(TcpStream);

impl Connection {
    pub fn open(server: SocketAddr) -> io::Result<Self> {
        connect(server, KEPT_LIMIT, KEPT_LIMIT).map(Self)
    }

    pub fn request(&mut self, method: &str, target: &str, body: &[u8]) -> io::Result<Response> {
        self.request_with(method, target, "", body)
    }

    fn request_with(
        &mut self,
        method: &str,
        target: &str,
        headers: &str,
        body: &[u8],
    ) -> io::Result<Response> {
        let length = body.len();
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n{headers}\r\n"
        );
        self.send(&[head.as_bytes(), body].concat())?;
        self.response()
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    pub fn response(&mut self) -> io::Result<Response> {
        let mut received = Vec::new();
        let mut buffer = [0; 16 * 1024];
        loop {
            match self.0.read(&mut buffer) {
                Ok(0) => return Err(io::Error::other("the response is truncated")),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => received.extend_from_slice(&buffer[..read?]),
            }
            if let Some(answer) = parse(&received) {
                return Ok(answer);
            }
        }
    }
}

fn parse(bytes: &[u8]) -> Option<Response> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(start) = response.parse(bytes).ok()? else { return None };
    let header = |name: &str| {
        let found =
            response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(found.value).ok()
    };
    let length: usize = match header("content-length") {
        Some(length) => length.parse().ok()?,
        None if matches!(response.code?, 204 | 304) => 0,
        None => return None,
    };
    let version = header("etag").map(|tag| tag.trim_matches('"').to_owned());
    let body = bytes.get(start..start + length)?.to_vec();
    let closes = header("connection").is_some_and(|value| value == "close");
    Some(Response { status: response.code?, version, closes, body })
}
