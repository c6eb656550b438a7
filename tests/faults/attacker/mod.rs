//! Hostile traffic for the nodes under test, shared by the scenarios and the soak.

pub mod http_port;
pub mod peer_port;

use crate::harness::http::Endpoint;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// For connecting and for each read and write. A SYN that finds the queue full is repeated after a second.
const SOCKET_LIMIT: Duration = Duration::from_secs(10);

/// One kind of attack.
pub struct Attack {
    pub name: &'static str,
    /// What is counted.
    pub proof: &'static str,
    pub round: fn(SocketAddr, &mut u64) -> io::Result<()>,
}

fn connect(server: SocketAddr) -> io::Result<TcpStream> {
    Endpoint { address: server, connect_timeout: SOCKET_LIMIT, io_timeout: SOCKET_LIMIT }.connect()
}

/// Writes a byte to each of them at a time, for a while. Returns how many were taken.
fn dribble(streams: &[TcpStream], text: &[u8], time: Duration) -> u64 {
    const EVERY: Duration = Duration::from_millis(100);
    let began = Instant::now();
    let mut taken = 0;
    for byte in text.iter().cycle() {
        taken += streams.iter().filter(|&(mut stream)| stream.write_all(&[*byte]).is_ok()).count();
        if began.elapsed() > time {
            break;
        }
        std::thread::sleep(EVERY);
    }
    taken as u64
}
