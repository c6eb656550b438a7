//! The causal history of a snapshot and its journal, from the version vectors and progress lines in
//! them. It tells which of two files is the newer, and which of a file's entries another store has
//! had.
//!
//! This is the same [proof of deletion](crate::core::store) that peers give each other, but read
//! from files: if a store has had an entry and lacks it now, the key was deleted.

use super::contents::Part;
use crate::core::store::{Checkpoints, NodeRevision, Receipts, SeenRevisions, Version};

/// The history of the store that has written some files, up to their end or their first gap.
#[derive(Default)]
pub(super) struct History {
    /// The last writer and its predecessors, newest first, each with its last revision.
    writers: Vec<NodeRevision>,
    /// The latest time that the last writer knew of.
    pub clock_ms: u64,
    seen: SeenRevisions,
    checkpoints: Checkpoints,
    receipts: Receipts,
    has_gap: bool,
}

/// Which entries of some files a store has provably had.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Had {
    Nothing,
    OlderThan(Version),
    Everything,
}

impl Had {
    /// The entries that existed at a checkpoint or a receipt with this `oldest_since`.
    fn all_before(oldest_since: Option<Version>) -> Self {
        oldest_since.map_or(Self::Everything, Self::OlderThan)
    }

    pub fn covers(self, version: Version) -> bool {
        Self::OlderThan(version) < self
    }
}

impl History {
    /// Takes in the next part of the files.
    pub fn note(&mut self, part: &Part) {
        match part {
            // As in the store, a tombstone that arrives late must not make newer values look new.
            Part::Record(record) if record.is_tombstone() => {}
            Part::Record(record) => {
                self.checkpoints.note_stored(record.version);
                self.receipts.note_stored(record.version);
            }
            Part::Gap => self.has_gap = true,
            Part::Seen(_) | Part::Progress(_) if self.has_gap => {}
            Part::Seen(seen) => self.seen.restore(seen),
            Part::Progress(progress) => {
                self.writers = progress.writers();
                self.clock_ms = progress.clock_ms;
                self.checkpoints.resume(progress.revision, &progress.checkpoints);
                progress.receipts.iter().for_each(|&receipt| self.receipts.record(receipt));
            }
        }
    }

    /// The process that has written last.
    pub fn writer(&self) -> Option<u32> {
        self.writers.first().map(|writer| writer.node)
    }

    /// The writer's version vector: for each process, the revision up to which the writer has had
    /// all of its entries.
    pub fn seen(&self) -> Vec<NodeRevision> {
        self.seen.all().collect()
    }

    /// Which entries of these files a store has had, if it has `seen` these revisions.
    pub fn had_by(&self, seen: &[NodeRevision]) -> Had {
        let from_writer = |item: &NodeRevision| {
            // Beyond its last saved revision, a writer has counted changes that the files lack.
            let saved_revision = self.revision_of_writer(item.node)?;
            let checkpoint = self.checkpoints.at(item.revision.min(saved_revision))?;
            Some(Had::all_before(checkpoint.oldest_since))
        };
        let from_witness = |item: &NodeRevision| {
            self.receipts.implied_by(*item).map(|receipt| Had::all_before(receipt.oldest_since))
        };

        let proofs = seen.iter().map(|item| from_writer(item).max(from_witness(item)));
        proofs.flatten().max().unwrap_or(Had::Nothing)
    }

    /// Whether the journal with this history is older than `snapshot`, which it was not written
    /// for.
    pub fn precedes(&self, snapshot: &Self) -> bool {
        // Without a finished save, the journal has nothing that counted as saved.
        let Some(last) = self.writers.first() else { return true };

        if snapshot.writer() == Some(last.node) {
            return snapshot.revision_of_writer(last.node) >= Some(last.revision);
        }
        if snapshot.writer().is_some_and(|node| self.revision_of_writer(node).is_some()) {
            return false;
        }

        let is_continued = snapshot.revision_of_writer(last.node).is_some();
        if is_continued || snapshot.seen.revision_of(last.node) >= Some(last.revision) {
            return true;
        }

        // Neither process descends from the other, as after a roll-back or on a shared volume.
        let is_known = |writer: &NodeRevision| snapshot.seen.revision_of(writer.node).is_some();
        self.writers.iter().any(is_known) && self.clock_ms <= snapshot.clock_ms
    }

    fn revision_of_writer(&self, node: u32) -> Option<u64> {
        self.writers.iter().find(|writer| writer.node == node).map(|writer| writer.revision)
    }
}
