//! The connection pool: idle connections that this node has opened to peers, and keeps for reuse.
//!
//! Connections are pooled because a handshake and a thread cost more than an exchange. Pushes and
//! exchanges share one connection. That saves a thread for each peer, and keeps an exchange from
//! overtaking pushes and sending the same records again.

use crate::core::exchange::{PushSupport, STALL_MS};
use crate::core::gossip::LinkStatus;
use crate::core::push::connections_to_keep;
use crate::core::wire::{Message, WIRE_VERSIONS};
use crate::node::Key;
use crate::peer::connection::Connection;
use crate::peer::socket::Polled;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long an unused connection is kept. Responders, NATs and firewalls keep theirs longer, so
/// they do not drop one just as we reuse it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Idle connections to the peers that we push to. `C` is a connection, or a stand-in in tests.
pub struct ConnectionPool<C> {
    idle: Vec<Idle<C>>,
    capacity: usize,
}

struct Idle<C> {
    peer: SocketAddr,
    used_at: Instant,
    connection: C,
}

impl<C> ConnectionPool<C> {
    pub fn new() -> Self {
        Self { idle: Vec::new(), capacity: 0 }
    }

    pub fn count(&self) -> usize {
        self.idle.len()
    }

    /// Closes the connections to all but `peers`, which is sorted.
    pub fn set_peers(&mut self, peers: &[SocketAddr]) {
        self.capacity = connections_to_keep(peers.len());
        self.idle.retain(|idle| peers.binary_search(&idle.peer).is_ok());
        self.idle.truncate(self.capacity);
    }

    pub fn get(&mut self, peer: SocketAddr) -> Option<&mut C> {
        let index = self.index_of(peer)?;
        Some(&mut self.idle[index].connection)
    }

    /// Returns the connection to a peer unless it has timed out, and restarts its timeout.
    pub fn touch(&mut self, peer: SocketAddr, now: Instant) -> Option<&mut C> {
        self.close_timed_out(now);

        let index = self.index_of(peer)?;
        self.idle[index].used_at = now;
        Some(&mut self.idle[index].connection)
    }

    pub fn take(&mut self, peer: SocketAddr, now: Instant) -> Option<C> {
        self.close_timed_out(now);

        let index = self.index_of(peer)?;
        Some(self.idle.remove(index).connection)
    }

    /// Adds a connection. If there is no room, the least recently used one is closed. Connections
    /// to the peers in our broadcast tree are closed only if no others are left.
    pub fn keep(
        &mut self,
        peer: SocketAddr,
        connection: C,
        is_in_tree: &dyn Fn(SocketAddr) -> bool,
        now: Instant,
    ) {
        self.idle.push(Idle { peer, used_at: now, connection });
        if self.idle.len() <= self.capacity {
            return;
        }

        let candidates = self.idle.iter().enumerate();
        let least_useful = candidates.min_by_key(|(_, idle)| (is_in_tree(idle.peer), idle.used_at));
        if let Some((index, _)) = least_useful {
            self.idle.remove(index);
        }
    }

    fn close_timed_out(&mut self, now: Instant) {
        self.idle.retain(|idle| now < idle.used_at + IDLE_TIMEOUT);
    }

    fn index_of(&self, peer: SocketAddr) -> Option<usize> {
        self.idle.iter().position(|idle| idle.peer == peer)
    }
}

/// A connection that we have opened, with what its earlier exchanges have agreed on.
pub struct Outbound {
    pub connection: Box<Connection>,
    /// The buffer into which its exchanges read.
    pub input: Vec<u8>,
    /// The wire version in which the next exchange begins.
    pub version: u64,
    pub push: PushSupport,
    /// See [`Summary::watermark_level`](crate::core::exchange::Summary).
    pub watermark_level: Option<u64>,
    /// See [`KnownToHave`](crate::core::store::KnownToHave).
    pub pushed_revision: u64,
    /// Whether the segment size is limited, because the path seems to drop large packets.
    pub has_small_packets: bool,
    /// Since when the socket has had no room for pushes.
    full_since: Option<Instant>,
}

impl Outbound {
    pub fn new(connection: Box<Connection>, has_small_packets: bool) -> Self {
        Self {
            connection,
            input: Vec::new(),
            version: *WIRE_VERSIONS.start(),
            push: PushSupport::Offered,
            watermark_level: None,
            pushed_revision: 0,
            has_small_packets,
            full_since: None,
        }
    }

    /// Whether the connection may carry pushes, given the gossip keys that are valid now.
    pub fn is_link(&self, keys: &[Key]) -> bool {
        self.push == PushSupport::Agreed && self.connection.is_reusable(keys)
    }

    /// Reads the answers to `ack` that have arrived, without waiting. Fails if the peer has closed
    /// the connection, has sent anything else, or has stopped reading.
    pub fn poll(&mut self, now: Instant) -> io::Result<LinkStatus> {
        let Polled { arrived, has_room } = self.connection.receive_without_waiting()?;

        self.full_since = if has_room { None } else { self.full_since.or(Some(now)) };
        if self.full_since.is_some_and(|since| now >= since + Duration::from_millis(STALL_MS)) {
            return Err(ErrorKind::TimedOut.into());
        }

        let mut unread = &arrived[..];
        let mut ack = None;
        while !unread.is_empty() {
            let Ok(Message::Ack(index)) = Message::read(&mut unread) else {
                return Err(ErrorKind::InvalidData.into());
            };
            ack = Some(index);
        }
        Ok(LinkStatus { ack, has_room })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(count: u8) -> Vec<SocketAddr> {
        (0..count).map(|index| SocketAddr::from(([10, 0, 0, index], 1))).collect()
    }

    fn after(began: Instant, ms: usize) -> Instant {
        began + Duration::from_millis(ms as u64)
    }

    #[test]
    fn a_connection_is_taken_once() {
        let now = Instant::now();
        let peers = peers(2);
        let mut pool = ConnectionPool::new();
        pool.set_peers(&peers);
        pool.keep(peers[0], 'a', &|_| false, now);
        pool.keep(peers[1], 'b', &|_| false, now);

        assert_eq!(pool.take(peers[1], now), Some('b'));
        assert_eq!(pool.take(peers[1], now), None);
        assert_eq!(pool.take(peers[0], now), Some('a'));
    }

    #[test]
    fn the_least_recently_used_one_outside_the_tree_makes_room() {
        let began = Instant::now();
        let peers = peers(40);
        let is_in_tree = |peer| peer == peers[0];
        let mut pool = ConnectionPool::new();
        pool.set_peers(&peers);
        let capacity = connections_to_keep(peers.len());
        for (index, &peer) in peers[..capacity].iter().enumerate() {
            pool.keep(peer, index, &is_in_tree, after(began, index));
        }

        let now = after(began, 100);
        assert!(pool.touch(peers[1], now).is_some());
        pool.keep(peers[20], 20, &is_in_tree, now);

        assert_eq!(pool.count(), capacity);
        let left = [0, 1, 2, 3, 20].map(|index| pool.take(peers[index], now));
        assert_eq!(left, [Some(0), Some(1), None, Some(3), Some(20)]);
    }

    #[test]
    fn idle_and_delisted_connections_are_closed() {
        let now = Instant::now();
        let peers = peers(3);
        let mut pool = ConnectionPool::new();
        pool.set_peers(&peers);
        for (index, &peer) in peers.iter().enumerate() {
            pool.keep(peer, index, &|_| true, after(now, index));
        }

        pool.set_peers(&peers[..2]);
        assert_eq!(pool.take(peers[2], now), None);
        assert_eq!(pool.take(peers[0], now + IDLE_TIMEOUT), None);
        assert_eq!(pool.take(peers[1], now + IDLE_TIMEOUT), Some(1));
        assert_eq!(pool.count(), 0);
    }
}
