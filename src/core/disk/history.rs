//! The causal history of a snapshot and its journal, from the version vectors and progress lines in
//! them. It tells which of two files is the newer, and which of a file's entries another store has
//! had. That is the same evidence of deletions that peers give each other.

use super::contents::Part;
use crate::core::store::{
    ExpiryWatermarks, NodeRevision, Proof, SeenVersions, Timestamp, VectorItem,
};

/// The history of the store that has written some files, up to their end or their first gap.
#[derive(Default)]
pub(super) struct History {
    /// The last writer and its predecessors, newest first, each with its last revision.
    writers: Vec<NodeRevision>,
    /// The latest time that the last writer knew of.
    pub latest_time: Timestamp,
    proof: Proof,
    has_gap: bool,
}

impl History {
    /// Takes in the next part of the files.
    pub fn note(&mut self, part: &Part) {
        match part {
            // As in the store, a tombstone that arrives late must not make newer values look new.
            Part::Record(record) if record.is_tombstone() => {}
            Part::Record(record) => {
                self.proof.checkpoints.note_stored(record.version);
                self.proof.receipts.note_stored(record.version);
            }
            Part::Gap => self.has_gap = true,
            Part::Seen(_) | Part::Progress(_) if self.has_gap => {}
            Part::Seen(seen) => self.proof.version_vector.restore(seen),
            Part::Progress(progress) => {
                self.writers = progress.writers();
                self.latest_time = progress.latest_time;
                self.proof.restore_watermarks(progress.watermarks.as_ref());
                self.proof.checkpoints.resume(progress.revision, &progress.checkpoints);
                progress.receipts.iter().for_each(|&receipt| self.proof.receipts.record(receipt));
            }
        }
    }

    /// The process that has written last.
    pub fn writer(&self) -> Option<u32> {
        self.writers.first().map(|writer| writer.node)
    }

    /// The writer's version vector: for each process, the revision up to which the writer has had
    /// all of its entries.
    pub fn seen(&self) -> Vec<VectorItem> {
        self.proof.version_vector.all().collect()
    }

    pub fn watermarks(&self) -> &ExpiryWatermarks {
        &self.proof.watermarks
    }

    /// Which entries of these files a store has had, if it has `seen` these revisions.
    pub fn had_by(&self, seen: &[VectorItem]) -> SeenVersions {
        let Proof { checkpoints, receipts, .. } = &self.proof;
        SeenVersions::new(seen, checkpoints, receipts, |node| self.revision_of_writer(node))
    }

    /// Whether the journal with this history is older than `snapshot`, which it was not written
    /// for. It is if the snapshot's writer continues the journal's last writer, or has had all of
    /// that writer's revisions. If neither continues the other but they have met, their clocks
    /// decide. Any other journal counts as newer.
    pub fn precedes(&self, snapshot: &Self) -> bool {
        // Without a finished save, the journal has nothing that counted as saved.
        let Some(last) = self.writers.first() else { return true };

        if snapshot.writer() == Some(last.node) {
            return snapshot.revision_of_writer(last.node) >= Some(last.revision);
        }
        if snapshot.writer().is_some_and(|node| self.revision_of_writer(node).is_some()) {
            return false;
        }

        let seen = &snapshot.proof.version_vector;
        let is_continued = snapshot.revision_of_writer(last.node).is_some();
        if is_continued || seen.revision_of(last.node) >= Some(last.revision) {
            return true;
        }

        // Neither process descends from the other, as after a roll-back or on a shared volume.
        let is_known = |writer: &NodeRevision| seen.revision_of(writer.node).is_some();
        self.writers.iter().any(is_known) && self.latest_time <= snapshot.latest_time
    }

    fn revision_of_writer(&self, node: u32) -> Option<u64> {
        self.writers.iter().find(|writer| writer.node == node).map(|writer| writer.revision)
    }
}
