//! Gives the core's gossip loop access to this node and to its kept TCP connections.

use crate::core::exchange::STALL_MS;
use crate::core::gossip::{Event, GossipHost, GossipState};
use crate::core::news::{Batch, LinkHost, LinkStatus, Outbox};
use crate::core::store::Store;
use crate::node::{Counter, Node};
use crate::peer::kept::KeptConnections;
use crate::peer::outbound::Outbound;
use crate::sys::sync::lock;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

pub struct TcpLinks<'a> {
    pub node: &'a Node,
    pub outbox: &'a mut Outbox<SocketAddr>,
    pub kept: &'a mut KeptConnections<Outbound>,
    /// Scratch space for encrypting a batch.
    pub frame: &'a mut Vec<u8>,
}

impl GossipHost for TcpLinks<'_> {
    fn with_state<T>(&mut self, action: impl FnOnce(GossipState<'_, SocketAddr>) -> T) -> T {
        let members = &mut *self.node.members();
        let lifecycle = &mut *self.node.lifecycle();
        let recovery = &mut *lock(&self.node.recovery);
        action(GossipState { outbox: self.outbox, members, lifecycle, recovery })
    }

    fn take_events(&mut self) -> Vec<Event<SocketAddr>> {
        self.node.events.take()
    }

    fn awaited_revision(&self) -> Option<u64> {
        let is_any_blocked = self.node.blocked_writes.load(Relaxed) > 0;
        is_any_blocked.then(|| self.node.awaited_revision.load(Relaxed))
    }
}

impl LinkHost for TcpLinks<'_> {
    type Peer = SocketAddr;
    type Error = io::Error;

    fn uptime_ms(&self) -> u64 {
        self.node.uptime_ms()
    }

    fn outbox(&mut self) -> &mut Outbox<SocketAddr> {
        self.outbox
    }

    fn with_store<T>(&mut self, action: impl FnOnce(&mut Outbox<SocketAddr>, &Store) -> T) -> T {
        action(self.outbox, &self.node.store())
    }

    fn is_isolated(&self) -> bool {
        self.node.is_isolated()
    }

    fn has_link(&mut self, peer: SocketAddr) -> bool {
        let key = self.node.secrets.outgoing_key();
        let outbound = self.kept.touch(peer, Instant::now());
        outbound.is_some_and(|outbound| outbound.is_link(key.as_slice()))
    }

    fn poll(&mut self, peer: SocketAddr) -> io::Result<LinkStatus> {
        let link = self.kept.touch(peer, Instant::now()).ok_or(ErrorKind::NotConnected)?;
        link.poll()
    }

    fn track_room(&mut self, peer: SocketAddr, has_room: bool, now_ms: u64) -> io::Result<()> {
        let link = self.kept.touch(peer, Instant::now()).ok_or(ErrorKind::NotConnected)?;
        if has_room {
            link.blocked_since_ms = None;
            return Ok(());
        }

        let blocked_since_ms = *link.blocked_since_ms.get_or_insert(now_ms);
        if now_ms >= blocked_since_ms + STALL_MS {
            return Err(ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    fn transmit(&mut self, peer: SocketAddr, batch: &Batch) -> io::Result<()> {
        let link = self.kept.get(peer).ok_or(ErrorKind::NotConnected)?;
        link.connection.send_without_waiting(&batch.bytes, self.frame)?;
        self.node.metrics.add(Counter::RecordsSent, batch.records);
        Ok(())
    }

    fn close_broken(&mut self, peer: SocketAddr) {
        if self.kept.take(peer, Instant::now()).is_some() {
            self.node.metrics.count(Counter::ConnectionsReplaced);
        }
        self.node.kept_connections.store(self.kept.count(), Relaxed);
    }

    fn log_failure(&self, peer: SocketAddr, error: &io::Error) {
        log::debug!("news to peer {peer} failed: {error}");
    }
}
