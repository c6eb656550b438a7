//! Which peers have confirmed this node's entries.
//!
//! A *receipt* says that a peer had our entries by a certain revision of its own. Any other node
//! that has had everything of that peer up to that revision has therefore had our entries too, even
//! if it never met us. If it lacks one of them now, the key was deleted.

use super::node_revision::NodeRevision;
use crate::core::store::unsaved::Urgency;
use crate::core::store::version::Version;

/// The most receipts kept, each from another process.
pub const MAX_RECEIPTS: usize = 16;

/// A peer's confirmation that it has had our entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// The peer's process id.
    pub node: u32,
    /// The peer's revision once it had our entries.
    pub revision: u64,
    /// The oldest version that we have stored since. Only older entries are certain to be covered.
    pub oldest_since: Option<Version>,
}

impl Receipt {
    /// Whether the peer had our current entry with this version. False if in doubt.
    pub fn covers(&self, version: Version) -> bool {
        self.oldest_since.is_none_or(|oldest| version < oldest)
    }
}

/// The latest receipt of each of the peers that confirmed last.
#[derive(Default)]
pub struct Receipts {
    /// The least recent first.
    receipts: Vec<Receipt>,
    /// How soon the latest receipts should be on disk.
    pub(crate) urgency: Urgency,
    /// The newest value without a TTL that no receipt covers yet.
    unconfirmed: Option<Version>,
    /// Our revision in the last receipt that we have given to a peer.
    pub(crate) last_given: u64,
}

impl Receipts {
    /// Adds a receipt, in place of the same peer's earlier one or, if there is no room, the oldest.
    pub fn record(&mut self, receipt: Receipt) {
        let replaced = match self.receipts.iter().position(|old| old.node == receipt.node) {
            Some(index) => Some(self.receipts.remove(index)),
            None if self.receipts.len() == MAX_RECEIPTS => Some(self.receipts.remove(0)),
            None => None,
        };
        self.receipts.push(receipt);

        // An idle node gets a new receipt in every exchange, and must not keep the disk busy. If
        // the replaced receipt still covered all our entries, the new one is not worth a write.
        let replaced_covered_all = replaced.is_some_and(|old| old.oldest_since.is_none());
        if !replaced_covered_all {
            self.urgency = self.urgency.max(Urgency::Eventually);
        }

        // After a crash, a value can be proved deleted only if a receipt for it was saved.
        if self.unconfirmed.take_if(|version| receipt.covers(*version)).is_some() {
            self.urgency = Urgency::Shortly;
        }
    }

    /// Records that a value without a TTL was written or merged.
    pub fn await_for(&mut self, version: Version) {
        self.unconfirmed = self.unconfirmed.max(Some(version));
    }

    /// The version up to which any receipt covers our entries, of which none exceeds `newest`.
    pub fn confirmed_up_to(&self, newest: Version) -> Option<Version> {
        let bound = |receipt: &Receipt| receipt.oldest_since.map_or(newest, Version::just_below);
        self.receipts.iter().map(bound).max()
    }

    /// Records that an entry with this version was written or merged.
    pub fn note_stored(&mut self, version: Version) {
        for receipt in &mut self.receipts {
            if receipt.covers(version) {
                receipt.oldest_since = Some(version);
            }
        }
    }

    pub fn all(&self) -> &[Receipt] {
        &self.receipts
    }

    /// The receipt that also holds for a peer which has had everything up to `seen`.
    pub fn implied_by(&self, seen: NodeRevision) -> Option<&Receipt> {
        self.receipts
            .iter()
            .find(|receipt| receipt.node == seen.node && receipt.revision <= seen.revision)
    }
}
