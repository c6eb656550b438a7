//! The HTTP client that the crate offers to other programs. Each request opens its own connection.

use super::http::{ClientRequest, ClientResponse, Header, SHORT_TIMEOUT, invalid_request};
use super::server_address::ServerAddress;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// These say where a request and its connection end, which is for the client to decide.
const RESERVED_HEADERS: [&str; 3] = ["Content-Length", "Transfer-Encoding", "Connection"];

/// Sends one request over a new connection, and reads the response. Any status is `Ok`.
///
/// It fails if the sidecar is silent for 2 s beyond the time that `target` asks it to wait, as in
/// `/map/key?wait=30s` or `/map/key?replicas=all`. For a token, a precondition or another time-out,
/// use [`request_with`].
pub fn request(
    server: SocketAddr,
    method: &str,
    target: &str,
    body: &[u8],
) -> io::Result<ClientResponse> {
    let socket = ServerAddress::Tcp(server).connect()?;

    let host = server.to_string();
    let headers = &[("Host", host.as_str()), ("Connection", "close")];
    ClientRequest { method, target, headers, body }.send(&socket, SHORT_TIMEOUT)
}

/// Like [`request`], with headers and a time-out.
///
/// `timeout` limits the whole call, so choose it longer than a `wait` in `target`. When it has
/// passed, the error is [`ErrorKind::TimedOut`].
///
/// A header that would change the rest of the request is refused with [`ErrorKind::InvalidInput`]:
/// one with a control character such as a line break, `Content-Length`, `Transfer-Encoding` and
/// `Connection`.
///
/// ```no_run
/// use gossip_sidecar::client::request_with;
/// use std::time::Duration;
///
/// let sidecar = "127.0.0.1:4747".parse()?;
/// let token = ("Authorization", "Bearer a-token-of-a-client");
/// let timeout = Duration::from_secs(5);
///
/// let read = request_with(sidecar, "GET", "/map/colour", &[token], b"", timeout)?;
/// let version = read.header("ETag").ok_or("the key has no value")?;
///
/// let headers = [token, ("If-Match", version)];
/// let written = request_with(sidecar, "PUT", "/map/colour", &headers, b"blue", timeout)?;
/// assert_ne!(written.status, 412, "somebody else has written the key meanwhile");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn request_with(
    server: SocketAddr,
    method: &str,
    target: &str,
    headers: &[Header<'_>],
    body: &[u8],
    timeout: Duration,
) -> io::Result<ClientResponse> {
    let is_given = |wanted: &str| headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted));
    if let Some(name) = RESERVED_HEADERS.into_iter().find(|name| is_given(name)) {
        return Err(invalid_request(&format!("the client sets {name} itself")));
    }

    let host = server.to_string();
    let mut headers = [headers, &[("Connection", "close")]].concat();
    if !is_given("Host") {
        headers.push(("Host", &host));
    }

    let request = ClientRequest { method, target, headers: &headers, body };
    let response = request.exchange(&mut TimedStream::connect(server, timeout)?);
    response.map_err(|error| match error.kind() {
        // This is how the system reports the time-out of a socket.
        ErrorKind::WouldBlock => ErrorKind::TimedOut.into(),
        _ => error,
    })
}

/// A connection whose reads and writes share one time-out.
struct TimedStream {
    stream: TcpStream,
    began_at: Instant,
    timeout: Duration,
}

impl TimedStream {
    fn connect(server: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let began_at = Instant::now();
        let stream = TcpStream::connect_timeout(&server, timeout)?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, began_at, timeout })
    }

    fn time_left(&self) -> io::Result<Duration> {
        let left = self.timeout.saturating_sub(self.began_at.elapsed());
        if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(left) }
    }
}

impl Read for TimedStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.time_left()?))?;
        self.stream.read(buffer)
    }
}

impl Write for TimedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.time_left()?))?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
