//! A plain HTTP/1.1 client. It shares no code with the sidecar, so that the two cannot agree on a
//! mistake, and it hides nothing of a response.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The empty line behind the headers.
const END_OF_HEAD: &[u8] = b"\r\n\r\n";

/// The most bytes of a body that are shown in a message.
const SHOWN_BODY_BYTES: usize = 300;

/// The address of a server, and how long a client waits for it.
#[derive(Clone, Copy)]
pub struct Endpoint {
    pub address: SocketAddr,
    pub connect_timeout: Duration,
    /// For each read and each write.
    pub io_timeout: Duration,
}

impl Endpoint {
    /// Sends one request over a new connection.
    pub fn request(
        self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response, RequestError> {
        let mut connection = self.open().map_err(RequestError::Unsent)?;
        let headers = [&[("Connection", "close")], headers].concat();
        connection.request(method, target, &headers, body).map_err(RequestError::Unanswered)
    }

    pub fn get(self, target: &str) -> Result<Response, RequestError> {
        self.request("GET", target, &[], &[])
    }

    /// The values of a sidecar's `/stats` by name; `None` if it does not respond with them.
    pub fn stats(self) -> Option<HashMap<String, String>> {
        let response = self.get("/stats").ok().filter(|response| response.status == 200)?;

        let mut stats = HashMap::new();
        for line in response.text().lines() {
            let (name, value) = line.split_once('=')?;
            stats.insert(name.to_owned(), value.to_owned());
        }
        Some(stats)
    }

    /// Opens a connection for any number of requests.
    pub fn open(self) -> io::Result<Connection> {
        Ok(Connection { stream: self.connect()?, unread: Vec::new() })
    }

    /// Opens a bare socket.
    pub fn connect(self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect_timeout(&self.address, self.connect_timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(self.io_timeout))?;
        stream.set_write_timeout(Some(self.io_timeout))?;
        Ok(stream)
    }
}

/// Why there is no response.
#[derive(Debug)]
pub enum RequestError {
    /// Nothing was sent, so the request was not executed.
    Unsent(io::Error),
    /// The request may have been executed, or may still be.
    Unanswered(io::Error),
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsent(error) => write!(f, "not sent: {error}"),
            Self::Unanswered(error) => write!(f, "no response: {error}"),
        }
    }
}

/// A connection that is kept from one request to the next.
pub struct Connection {
    stream: TcpStream,
    /// Received bytes that belong to later responses.
    unread: Vec<u8>,
}

impl Connection {
    pub fn request(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> io::Result<Response> {
        self.send(&request_bytes(method, target, headers, body))?;
        self.response_to(method)
    }

    /// Sends raw bytes.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    pub fn response_to(&mut self, method: &str) -> io::Result<Response> {
        read_response(&self.stream, &mut self.unread, method)
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The status line and the headers, without the empty line behind them.
    pub head: String,
    pub body: Vec<u8>,
}

impl Response {
    /// The header's value. Panics if the header is there twice.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut values = self.head.lines().skip(1).filter_map(|line| {
            let (found, value) = line.split_once(':').expect("each header is NAME: VALUE");
            found.eq_ignore_ascii_case(name).then_some(value.trim())
        });

        let value = values.next();
        assert!(values.next().is_none(), "{name} twice: {}", self.head);
        value
    }

    /// The body. Panics if it is not UTF-8.
    pub fn text(&self) -> String {
        String::from_utf8(self.body.clone()).expect("the body is text")
    }

    fn content_length(&self) -> Option<usize> {
        match self.header("Content-Length") {
            Some(length) => length.parse().ok(),
            // Only these responses of a sidecar lack the header.
            None if matches!(self.status, 100 | 304) => Some(0),
            None => None,
        }
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.body[..self.body.len().min(SHOWN_BODY_BYTES)];
        write!(f, "{:?} {:?}", self.head, String::from_utf8_lossy(shown))
    }
}

pub fn request_bytes(method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let mut head = format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\n");
    for (name, value) in headers {
        head += &format!("{name}: {value}\r\n");
    }
    if !body.is_empty() || method == "PUT" {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    head += "\r\n";

    [head.as_bytes(), body].concat()
}

/// Reads the response to a request with this method. `unread` holds the bytes that have been
/// received but not yet consumed, before the call and after it.
pub fn read_response(
    stream: &TcpStream,
    unread: &mut Vec<u8>,
    method: &str,
) -> io::Result<Response> {
    let head_bytes = receive_head(stream, unread)?;
    let mut head = take_front(unread, head_bytes + END_OF_HEAD.len());
    head.truncate(head_bytes);

    let head = String::from_utf8(head).map_err(io::Error::other)?;
    let Some(status) = head.split(' ').nth(1).and_then(|status| status.parse().ok()) else {
        return Err(io::Error::other(format!("no status: {head:?}")));
    };
    let mut response = Response { status, head, body: Vec::new() };
    let Some(length) = response.content_length() else {
        return Err(io::Error::other(format!("no valid Content-Length: {response:?}")));
    };

    // A response to HEAD states the length of a body that it does not have.
    let body_bytes = if method == "HEAD" { 0 } else { length };
    while unread.len() < body_bytes {
        if receive(stream, unread)? == 0 {
            return Err(io::Error::other("closed within the body"));
        }
    }
    response.body = take_front(unread, body_bytes);
    Ok(response)
}

/// Receives until `unread` holds a whole head, and returns the head's length.
pub fn receive_head(stream: &TcpStream, unread: &mut Vec<u8>) -> io::Result<usize> {
    loop {
        if let Some(head_bytes) = find(unread, END_OF_HEAD) {
            return Ok(head_bytes);
        }
        if receive(stream, unread)? == 0 {
            let received = String::from_utf8_lossy(unread);
            return Err(io::Error::other(format!("closed within the head: {received:?}")));
        }
    }
}

/// Appends the next bytes of the stream to `unread`, and returns their number: 0 at the end.
pub fn receive(mut stream: &TcpStream, unread: &mut Vec<u8>) -> io::Result<usize> {
    let mut buffer = [0; 16 * 1024];
    let count = loop {
        match stream.read(&mut buffer) {
            // A read with a timeout is interrupted when this process is stopped and continued.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            outcome => break outcome?,
        }
    };

    unread.extend_from_slice(&buffer[..count]);
    Ok(count)
}

/// The position of the first `part` in `bytes`.
pub fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

/// Removes the first `count` bytes, and returns them.
fn take_front(bytes: &mut Vec<u8>, count: usize) -> Vec<u8> {
    let rest = bytes.split_off(count);
    std::mem::replace(bytes, rest)
}
