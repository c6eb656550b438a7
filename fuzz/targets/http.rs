//! The HTTP port of a node, over loopback. Whatever bytes are sent, only well-formed responses come
//! back, and the node still serves the next client.
#![no_main]

use gossip_sidecar::internals::config::Config;
use gossip_sidecar::internals::daemon::{Secrets, serve};
use libfuzzer_sys::fuzz_target;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How long to wait for more of a response. What takes longer is a blocking query, or a feed.
const SILENCE: Duration = Duration::from_millis(20);

/// The longest that the node's start or a valid request may take.
const TIMEOUT: Duration = Duration::from_secs(5);

const MAX_HEADERS: usize = 32;
fuzz_target!(|bytes: &[u8]| {
    let reply = send(bytes);
    let sent_head = bytes.windows(4).any(|part| part == b"HEAD");
    let statuses = statuses(&reply, sent_head);
    assert!(statuses.iter().all(|status| (100..600).contains(status)));

    // Nothing is carried out that does not look like a request.
    let carried_out = statuses.iter().filter(|status| (200..400).contains(*status)).count();
    let requests = bytes.windows(5).filter(|part| part == b"HTTP/").count();
    assert!(carried_out <= requests, "{carried_out} of {requests}");

    assert_still_serves();
});

fn free_port() -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    listener.local_addr().expect("it is bound")
}

/// The address of the node, which is started with the first input.
fn node() -> SocketAddr {
    static NODE: OnceLock<SocketAddr> = OnceLock::new();
    *NODE.get_or_init(|| {
        let http = free_port();
        let peer = free_port();
        std::thread::spawn(move || {
            let config = Config::new(|name| match name {
                "CLIENT_BIND" | "PEER_BIND" => Some("127.0.0.1".into()),
                "CLIENT_PORT" => Some(http.port().to_string()),
                "PEER_PORT" => Some(peer.port().to_string()),
                "SERVICE_DNS_NAME" => Some("127.0.0.1".into()),
                "MAX_STORE_BYTES" => Some("1MiB".into()),
                "READY_TIMEOUT" => Some("0s".into()),
                _ => None,
            });
            let config = config.expect("the settings are valid");
            let secrets = Secrets::load(&config).expect("there are no files to load");
            let served = serve(config, secrets, &|_| {});
            panic!("the node has ended: {served:?}");
        });

        let began = Instant::now();
        while TcpStream::connect(http).is_err() {
            assert!(began.elapsed() < TIMEOUT, "the node does not start");
            std::thread::yield_now();
        }
        http
    })
}

/// Everything that has come back on a connection.
struct Reply {
    bytes: Vec<u8>,
    /// Whether the node has closed the connection in order. Otherwise `bytes` may be truncated.
    is_whole: bool,
}

fn send(bytes: &[u8]) -> Reply {
    let mut stream = TcpStream::connect(node()).expect("the node listens");
    stream.set_read_timeout(Some(SILENCE)).expect("the time is not zero");

    // The node may refuse the request before all of it is sent.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);

    let mut reply = Vec::new();
    let mut buffer = [0; 16 * 1024];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => return Reply { bytes: reply, is_whole: true },
            Ok(read) => reply.extend_from_slice(&buffer[..read]),
            // Silence, or a reset because the node has closed with input unread.
            Err(_) => return Reply { bytes: reply, is_whole: false },
        }
    }
}

/// Checks the framing of the responses in a reply, and returns their statuses.
fn statuses(reply: &Reply, sent_head: bool) -> Vec<u16> {
    let mut bytes = &reply.bytes[..];
    let mut statuses = Vec::new();
    while !bytes.is_empty() {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        let start = match response.parse(bytes).expect("the head of a response") {
            httparse::Status::Complete(start) => start,
            httparse::Status::Partial if reply.is_whole => panic!("a response is truncated"),
            httparse::Status::Partial => break,
        };
        statuses.push(response.code.expect("a response has a status"));

        let header = |name: &str| {
            let found =
                response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
            found.map(|header| std::str::from_utf8(header.value).expect("headers are text"))
        };

        // A feed takes the rest of the connection, and is not chunked for HTTP/1.0.
        if header("Content-Type") == Some("text/event-stream; charset=utf-8") {
            break;
        }

        assert_eq!(header("Transfer-Encoding"), None, "only feeds are chunked");
        let length = header("Content-Length").map_or(0, |length| length.parse().expect("a number"));
        bytes = &bytes[start..];

        // The response to a HEAD announces the length of a body, but has none. A stored value may
        // look like the next response, so a body that fits is taken for one.
        let body_fits = bytes.get(length..).is_some_and(is_between_responses);
        let has_no_body = sent_head && !body_fits && is_between_responses(bytes);
        if !has_no_body {
            assert!(!reply.is_whole || bytes.len() >= length, "a body is truncated");
            bytes = &bytes[length.min(bytes.len())..];
        }
    }
    statuses
}

fn is_between_responses(rest: &[u8]) -> bool {
    rest.is_empty() || rest.starts_with(b"HTTP/1.1 ")
}

/// Writes a new value, and reads it back.
fn assert_still_serves() {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let number = NUMBER.fetch_add(1, Relaxed);
    let target = "/map/written-by-the-target-itself";
    let mut stream = TcpStream::connect(node()).expect("the node listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the time is not zero");

    let requests = format!(
        "PUT {target} HTTP/1.1\r\nContent-Length: 8\r\n\r\n{number:08}\
         GET {target} HTTP/1.1\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(requests.as_bytes()).expect("the node reads");
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("the node serves");

    let text = String::from_utf8_lossy(&reply);
    let written = text.starts_with("HTTP/1.1 201 ") || text.starts_with("HTTP/1.1 204 ");
    assert!(written && text.ends_with(&format!("\r\n\r\n{number:08}")), "{text}");
}
