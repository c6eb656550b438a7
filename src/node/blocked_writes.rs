//! The list of writes that wait for replicas. When a peer confirms a revision, the node uses the
//! list to wake only the writes that then have enough confirmations.

use super::workers::SessionId;
use crate::core::gossip::{Awaited, Members, Replication};

#[derive(Default)]
pub struct BlockedWrites {
    writes: Vec<(SessionId, Replication)>,
}

impl BlockedWrites {
    pub fn add(&mut self, session: SessionId, replication: Replication) {
        self.writes.push((session, replication));
    }

    pub fn remove(&mut self, session: SessionId) {
        self.writes.retain(|&(other, _)| other != session);
    }

    /// What all the writes together need of the members.
    pub fn awaited(&self) -> Option<Awaited> {
        self.writes.iter().map(|(_, replication)| replication.awaited()).reduce(Awaited::join)
    }

    /// The sessions whose writes have all their confirmations.
    pub fn complete(&self, members: &Members, now_ms: u64) -> Vec<SessionId> {
        let writes = self.writes.iter();
        let complete = writes.filter(|(_, replication)| replication.is_complete(members, now_ms));
        complete.map(|&(session, _)| session).collect()
    }
}
