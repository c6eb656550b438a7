//! Finds out how many of the bytes written to a TCP socket the other side has not acknowledged yet.
//!
//! The system calls for this need `unsafe`, so this file reads the kernel's table of sockets in
//! `/proc` instead. Reading the table takes milliseconds, so ask only about a socket on which you
//! have already waited for a long time.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;

// The columns of `/proc/net/tcp`.
const QUEUES_COLUMN: usize = 4;
const INODE_COLUMN: usize = 9;

/// `None` if the system does not tell.
pub fn unacknowledged_bytes(tcp: &TcpStream) -> Option<u64> {
    let inode = rustix::fs::fstat(tcp).ok()?.st_ino.to_string();
    let path = if tcp.local_addr().ok()?.is_ipv4() { "/proc/net/tcp" } else { "/proc/net/tcp6" };

    let mut rows = BufReader::new(File::open(path).ok()?).lines().map_while(Result::ok);
    let row = rows.find(|row| row.split_ascii_whitespace().nth(INODE_COLUMN) == Some(&inode))?;

    let (outgoing, _incoming) = row.split_ascii_whitespace().nth(QUEUES_COLUMN)?.split_once(':')?;
    u64::from_str_radix(outgoing, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::TcpListener;

    #[test]
    fn what_a_peer_has_no_room_for_stays_unacknowledged() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut tcp = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert_eq!(unacknowledged_bytes(&tcp), Some(0));

        tcp.set_nonblocking(true).unwrap();
        let written: usize = std::iter::from_fn(|| tcp.write(&[0; 65_536]).ok()).sum();
        let unacknowledged = unacknowledged_bytes(&tcp).unwrap();
        assert!((1..=written as u64).contains(&unacknowledged), "{unacknowledged} of {written}");
    }
}
