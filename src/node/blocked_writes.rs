//! The list of writes that wait for replicas. When a peer confirms a revision, the node uses the
//! list to wake only the writes that then have enough confirmations.

use super::workers::SessionId;
use crate::core::gossip::{Holders, Members, ReplicaCount};
use std::net::SocketAddr;

#[derive(Default)]
pub struct BlockedWrites {
    writes: Vec<(SessionId, Replication)>,
}

/// What a write waits for: that the `wanted` peers confirm this revision of the store.
#[derive(Clone, Copy)]
pub struct Replication {
    pub wanted: ReplicaCount,
    pub revision: u64,
}

impl Replication {
    pub fn is_complete(self, members: &Members<SocketAddr>, now_ms: u64) -> bool {
        Holders::of(members, self.revision).suffice(self.wanted, now_ms)
    }
}

impl BlockedWrites {
    pub fn add(&mut self, session: SessionId, replication: Replication) {
        self.writes.push((session, replication));
    }

    pub fn remove(&mut self, session: SessionId) {
        self.writes.retain(|&(other, _)| other != session);
    }

    pub fn latest_revision(&self) -> Option<u64> {
        self.writes.iter().map(|(_, replication)| replication.revision).max()
    }

    /// The sessions whose writes have all their confirmations.
    pub fn complete(&self, members: &Members<SocketAddr>, now_ms: u64) -> Vec<SessionId> {
        let writes = self.writes.iter();
        let complete = writes.filter(|(_, replication)| replication.is_complete(members, now_ms));
        complete.map(|&(session, _)| session).collect()
    }
}
