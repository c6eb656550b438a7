//! The store's side of the [proof](super) that a key was deleted: recording who has had which
//! entries, as exchanges end.

use super::node_revision::NodeRevision;
use super::receipts::Receipt;
use super::seen::{EVICTION_INDEX, MAX_SEEN};
use crate::core::store::map::Store;

/// Nobody has seen a process at this revision, yet the journal of every release can hold it.
const UNREACHABLE_REVISION: u64 = 1 << 62;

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
        let Some(checkpoint) = self.checkpoints.at(our_revision) else { return };

        // A peer whose revision has gone back was reverted. Others may have seen it at any of its
        // revisions before that, so none of its receipts proves anything from now on.
        let is_later = |earlier: &Receipt| earlier.node == node && earlier.revision > revision;
        let was_reverted = self.receipts.all().iter().any(is_later);
        let revision = if was_reverted { UNREACHABLE_REVISION } else { revision };

        self.receipts.record(Receipt { node, revision, oldest_since: checkpoint.oldest_since });
    }
}
