//! Two HTTP clients: a `Client` reads its responses, and a `Careless` one does not.

use crate::checks::HANG_LIMIT;
use crate::harness_http::{Endpoint, Response, find, read_response, receive};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

/// The ports of `k8s-deploy.yaml`.
pub const CLIENT_PORT: u16 = 80;
pub const METRICS_PORT: u16 = 46748;

pub const SOCKET_PATH: &str = "/tmp/http.sock";

/// Each of the `headers` ends with its line break.
pub fn request(method: &str, target: &str, headers: &str, body: &str) -> String {
    let head = format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\n{headers}");
    format!("{head}Content-Length: {}\r\n\r\n{body}", body.len())
}

pub fn get(target: &str) -> String {
    request("GET", target, "", "")
}

pub fn put(key: &str, value: &str) -> String {
    request("PUT", &format!("/map/{key}"), "", value)
}

pub fn post_form(target: &str, fields: &[String]) -> String {
    let header = "Content-Type: application/x-www-form-urlencoded\r\n";
    request("POST", target, header, &fields.join("&"))
}

pub fn delete(key: &str) -> String {
    request("DELETE", &format!("/map/{key}"), "", "")
}

pub fn feed(prefix: &str) -> String {
    request("GET", &format!("/map?prefix={prefix}"), "Accept: text/event-stream\r\n", "")
}

/// Sends one request on a new connection to the client port.
#[track_caller]
pub fn ask(request: &str) -> Response {
    ask_at(CLIENT_PORT, request).expect("the sidecar answers")
}

pub fn ask_at(port: u16, request: &str) -> io::Result<Response> {
    Client::connect(port)?.ask(request)
}

pub fn is_ready(port: u16) -> bool {
    ask_at(port, &get("/readyz")).is_ok_and(|response| response.status == 200)
}

pub struct Client {
    stream: TcpStream,
    unread: Vec<u8>,
}

impl Client {
    pub fn connect(port: u16) -> io::Result<Self> {
        let address = ([127, 0, 0, 1], port).into();
        let server = Endpoint { address, connect_timeout: HANG_LIMIT, io_timeout: HANG_LIMIT };
        Ok(Self { stream: server.connect()?, unread: Vec::new() })
    }

    pub fn ask(&mut self, request: &str) -> io::Result<Response> {
        self.send(request)?;
        self.receive()
    }

    pub fn send(&mut self, request: &str) -> io::Result<()> {
        self.stream.write_all(request.as_bytes())
    }

    pub fn receive(&mut self) -> io::Result<Response> {
        read_response(&self.stream, &mut self.unread, "GET")
    }

    /// Reads a feed until the text has come.
    pub fn skip_to(&mut self, text: &str) -> io::Result<()> {
        while find(&self.unread, text.as_bytes()).is_none() {
            if receive(&self.stream, &mut self.unread)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}

fn status_in(line: &[u8]) -> u16 {
    let line = String::from_utf8_lossy(line);
    let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
    status.unwrap_or_else(|| panic!("{line:?} is no status line"))
}

#[derive(Clone, Copy, Debug)]
pub enum Transport {
    Port,
    Socket,
}

/// What the sidecar has done with a careless client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    Answered(u16),
    Closed,
    Waiting,
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A connection that sends some bytes, without ever blocking, and then just stays open.
pub struct Careless<'a> {
    stream: Box<dyn Stream>,
    unsent: &'a [u8],
}

impl<'a> Careless<'a> {
    pub fn open(transport: Transport, bytes: &'a str) -> Self {
        let stream = Self::connect(transport).expect("the sidecar listens");
        let mut client = Self { stream, unsent: bytes.as_bytes() };
        client.send_more();
        client
    }

    fn connect(transport: Transport) -> io::Result<Box<dyn Stream>> {
        match transport {
            Transport::Port => {
                let stream = TcpStream::connect(("127.0.0.1", CLIENT_PORT))?;
                stream.set_nonblocking(true)?;
                Ok(Box::new(stream))
            }
            Transport::Socket => {
                let stream = UnixStream::connect(SOCKET_PATH)?;
                stream.set_nonblocking(true)?;
                Ok(Box::new(stream))
            }
        }
    }

    pub fn send_more(&mut self) {
        while !self.unsent.is_empty() {
            match self.stream.write(self.unsent) {
                Ok(length) => self.unsent = &self.unsent[length..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => self.unsent = &[],
            }
        }
    }

    /// Linux keeps what has arrived readable, even after a reset.
    pub fn close(mut self) -> Fate {
        let mut start = [0; "HTTP/1.1 200".len()];
        match self.stream.read_exact(&mut start) {
            Ok(()) => Fate::Answered(status_in(&start)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Fate::Waiting,
            Err(_) => Fate::Closed,
        }
    }
}
