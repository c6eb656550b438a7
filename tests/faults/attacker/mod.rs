//! Hostile traffic for the nodes under test, shared by the scenarios and the soak.

pub mod http_port;
pub mod peer_port;

use crate::harness::http::Endpoint;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// For connecting and for each read and write. A SYN that finds the queue full is repeated after a
/// second.
const SOCKET_LIMIT: Duration = Duration::from_secs(10);

const DRIBBLE_EVERY: Duration = Duration::from_millis(100);

/// One kind of attack.
pub struct Attack {
    pub name: &'static str,
    /// What a round counts as evidence that it has reached the node.
    pub proof: &'static str,
    /// Attacks an address once, and adds to the count. What it has added stays if it then fails.
    pub round: fn(SocketAddr, &mut u64) -> io::Result<()>,
}

fn connect(server: SocketAddr) -> io::Result<TcpStream> {
    Endpoint { address: server, connect_timeout: SOCKET_LIMIT, io_timeout: SOCKET_LIMIT }.connect()
}

/// Slowly writes the text to all streams, a byte at a time. Returns how many bytes were taken.
fn dribble(streams: &[TcpStream], text: &[u8], time: Duration) -> u64 {
    let began = Instant::now();
    let mut taken = 0;
    for byte in text.iter().cycle() {
        taken += write_to_all(streams, &[*byte]);
        if began.elapsed() > time {
            break;
        }
        std::thread::sleep(DRIBBLE_EVERY);
    }
    taken
}

/// Returns how many of the streams took the bytes.
fn write_to_all(streams: &[TcpStream], bytes: &[u8]) -> u64 {
    let mut taken = 0;
    for mut stream in streams {
        if stream.write_all(bytes).is_ok() {
            taken += 1;
        }
    }
    taken
}
