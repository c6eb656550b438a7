//! Merges snapshots and their journals into a store.
//!
//! The store continues the *history* of the first snapshot and its journal: their revision,
//! checkpoints and receipts, which tell what the peers once had. The records of any later files
//! count as new changes to that store.

use super::Rejection;
use super::contents::Part;
use super::progress::Progress;
use crate::core::gossip::Recovery;
use crate::core::store::{Entry, Merged, NodeRevision, Store, Version};

pub(super) struct Loader {
    wall_ms: u64,
    stage: Stage,
    /// The writer of the first files and its predecessors, each with its last revision.
    former_ids: Vec<NodeRevision>,
    /// The newest version among all records so far.
    newest_version: Option<Version>,
    /// The latest [`Progress::clock_ms`] among all files so far.
    clock_ms: u64,
    /// Whether a batch is missing from the journal that is being read.
    has_gap: bool,
}

/// Which file is being read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    FirstSnapshot,
    FirstJournal,
    /// Also what follows a gap in the first journal.
    LaterFiles,
}

impl Loader {
    pub fn new(wall_ms: u64) -> Self {
        Self {
            wall_ms,
            stage: Stage::FirstSnapshot,
            former_ids: Vec::new(),
            newest_version: None,
            clock_ms: 0,
            has_gap: false,
        }
    }

    /// Merges the next part of a snapshot or of its journal.
    pub fn merge(&mut self, store: &mut Store, part: Part) -> Result<(), Rejection> {
        match part {
            Part::Record(record) => self.merge_record(store, record)?,
            // Peers would take the keys of the missing batch for deleted.
            Part::Seen(_) if self.has_gap => {}
            Part::Seen(seen) => store.seen_revisions.restore(&seen),
            Part::Progress(progress) => self.follow_progress(store, &progress),
            Part::Gap => {
                self.has_gap = true;
                self.stage = Stage::LaterFiles;
            }
        }
        Ok(())
    }

    /// Call this after each snapshot and its journal.
    pub fn end_files(&mut self) {
        self.stage = Stage::LaterFiles;
        self.has_gap = false;
    }

    /// Returns what the store needs to rejoin its cluster safely.
    pub fn finish(&self, store: &mut Store) -> Recovery {
        store.finish_restore(self.clock_ms, self.newest_version);
        Recovery::after_restore(self.former_ids.clone(), store)
    }

    fn merge_record(&mut self, store: &mut Store, record: Entry) -> Result<(), Rejection> {
        self.newest_version = self.newest_version.max(Some(record.version));

        // The journal's writer can have stored an older version of a key only after purging the
        // newer one. That purge is repeated here, or else the newer version would win the merge.
        if self.stage == Stage::FirstJournal {
            let stored = store.entry(record.key());
            if stored.is_some_and(|stored| stored.version > record.version) {
                store.purge(record.key());
            }
        }

        match store.restore(record, self.wall_ms) {
            // A part of the map is worse than none. The file's `seen` lines would tell the peers
            // that we once had the other keys too, so the peers would take those for deleted.
            Merged::Full(_) => Err(Rejection::TooLarge),
            _ => Ok(()),
        }
    }

    fn follow_progress(&mut self, store: &mut Store, progress: &Progress) {
        // Entries expire by the writer's clock here. Our own may show 1970, and would bring back
        // every expired value in the journal.
        store.replay_purges(progress.purged_until_ms, progress.was_out_of_touch);
        self.clock_ms = self.clock_ms.max(progress.clock_ms);

        if self.stage == Stage::LaterFiles {
            return;
        }

        store.resume_history(progress.revision, &progress.checkpoints);
        for &receipt in &progress.receipts {
            store.receipts.record(receipt);
        }
        self.former_ids = progress.writers();

        // A snapshot ends with its only progress.
        self.stage = Stage::FirstJournal;
    }
}
