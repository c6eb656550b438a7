//! The store's side of the [proof](super) that a key was deleted: recording who has had which
//! entries, as exchanges end.

use super::node_revision::NodeRevision;
use super::receipts::Receipt;
use super::seen::{EVICTION_INDEX, MAX_SEEN};
use crate::core::store::map::Store;

impl Store {
    /// Sets a checkpoint at the current revision, and returns the revision.
    pub fn set_checkpoint(&mut self) -> u64 {
        self.checkpoints.set(self.revision);
        self.revision
    }

    /// For each process, the revision up to which we have had everything of it. This process itself
    /// comes first.
    pub fn seen_including_self(&self) -> Vec<NodeRevision> {
        let own = NodeRevision { node: self.node(), revision: self.revision };
        let others = self.seen_revisions.all().filter(|other| other.node != own.node);

        let mut seen: Vec<_> = std::iter::once(own).chain(others).collect();
        if seen.len() > MAX_SEEN {
            seen.remove(EVICTION_INDEX);
        }
        seen
    }

    /// The same list for a peer. Its first revision has only to match the receipts that we have
    /// given. Any later one is from before this process was reverted, and must not match.
    pub fn seen_for_peer(&self) -> Vec<NodeRevision> {
        let mut seen = self.seen_including_self();
        seen[0].revision = self.receipts.last_given;
        seen
    }

    /// Records that we have everything that the peer `node`, which we called, had at `revision`.
    pub fn record_seen(&mut self, node: u32, revision: u64, wall_ms: u64) {
        self.seen_revisions.record(node, revision);

        let long_known_after_ms = self.limits.tombstone_ttl_ms / 2;
        self.seen_revisions.note_response(node, self.uptime_ms(wall_ms), long_known_after_ms);
    }

    /// Records that the peer `node`, at its `revision`, has had everything up to `our_revision`.
    pub fn record_receipt(&mut self, node: u32, revision: u64, our_revision: u64) {
        if let Some(checkpoint) = self.checkpoints.at(our_revision) {
            self.receipts.record(Receipt { node, revision, oldest_since: checkpoint.oldest_since });
        }
    }
}
