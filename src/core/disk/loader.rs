//! Merges snapshots and their journals into a store.
//!
//! The store continues the *history* of the first snapshot and its journal: their revision,
//! checkpoints and receipts, which tell what the peers once had. The records of any later files
//! count as new changes to that store.

use super::aside::{ASIDE, next_name};
use super::checksum_reader::{ChecksumReader, SNAPSHOT_BUFFER_BYTES};
use super::contents::Part;
use super::journal::JournalEnd;
use super::progress::Progress;
use super::sources::Source;
use super::volume::{CURRENT, NEXT_JOURNAL, Volume, if_found, journal_of};
use super::{Rejection, snapshot};
use crate::core::gossip::Recovery;
use crate::core::store::{Entry, Merged, NodeRevision, Store, Version};
use std::io::{BufRead, BufReader, Read};

/// A store that was read from disk, and what it needs to rejoin its cluster safely.
pub struct Restored {
    pub store: Store,
    pub recovery: Recovery,
}

pub(super) struct Loader {
    store: Store,
    wall_ms: u64,
    stage: Stage,
    /// The writer of the first files and its predecessors, each with its last revision.
    former_ids: Vec<NodeRevision>,
    /// The newest version among all records so far.
    newest_version: Option<Version>,
    /// The latest [`Progress::clock_ms`] among all files so far.
    clock_ms: u64,
}

/// Which file is being read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    FirstSnapshot,
    FirstJournal,
    LaterFiles,
}

impl Loader {
    pub fn new(store: Store, wall_ms: u64) -> Self {
        Self {
            store,
            wall_ms,
            stage: Stage::FirstSnapshot,
            former_ids: Vec::new(),
            newest_version: None,
            clock_ms: 0,
        }
    }

    /// Merges the snapshot with this name, and its journal.
    pub fn load(
        &mut self,
        volume: &mut dyn Volume,
        name: &'static str,
        cluster: &str,
    ) -> Result<Source, Rejection> {
        // The journal is opened first. If another pod replaces both files in between, we get its
        // new snapshot, which has all that the old journal had.
        let journal = if_found(volume.open(&journal_of(name))).map_err(Rejection::Unreadable)?;
        let (mut snapshot, snapshot_id) = volume.open(name).map_err(Rejection::Unreadable)?;

        let checksum = self.load_snapshot(&mut *snapshot, cluster)?;
        let mut source = Source::without_journal(name, snapshot_id, checksum);

        if self.stage == Stage::FirstSnapshot {
            self.stage = Stage::FirstJournal;
        }
        if let Some((journal, journal_id)) = journal {
            self.load_journal(journal, &mut source.journal_end)?;
            source.journal = Some(journal_id);
        }
        if name == CURRENT && source.journal_end.is_empty() {
            self.load_stray_journal(volume, &mut source)?;
        }

        self.stage = Stage::LaterFiles;
        Ok(source)
    }

    /// Merges a snapshot, and returns its checksum.
    pub fn load_snapshot(&mut self, file: &mut dyn Read, cluster: &str) -> Result<u64, Rejection> {
        let mut input = ChecksumReader::new(file);
        let checksum = snapshot::read(&mut input, Some(cluster), &mut |part| self.merge(part))?;

        let is_at_end = input.fill_buf()?.is_empty();
        if is_at_end { Ok(checksum) } else { Err(Rejection::Damaged) }
    }

    pub fn finish(mut self) -> Restored {
        self.store.finish_restore(self.clock_ms, self.newest_version);
        let recovery = Recovery::after_restore(self.former_ids, &self.store);
        Restored { store: self.store, recovery }
    }

    fn load_journal(&mut self, file: Box<dyn Read>, end: &mut JournalEnd) -> Result<(), Rejection> {
        let mut input = BufReader::with_capacity(SNAPSHOT_BUFFER_BYTES, file);
        end.replay(&mut input, &mut |part| self.merge(part))
    }

    /// Looks for the current snapshot's journal under other names. A snapshot and its journal are
    /// renamed one after the other, both when they are put in place and when they are set aside.
    /// A power cut in between leaves them with names that do not match.
    fn load_stray_journal(
        &mut self,
        volume: &mut dyn Volume,
        source: &mut Source,
    ) -> Result<(), Rejection> {
        for name in [NEXT_JOURNAL.to_owned(), journal_of(next_name(volume, &ASIDE))] {
            let Ok((journal, journal_id)) = volume.open(&name) else { continue };

            self.load_journal(journal, &mut source.journal_end)?;
            if !source.journal_end.is_empty() {
                source.journal = Some(journal_id);
                break;
            }
        }
        Ok(())
    }

    fn merge(&mut self, part: Part) -> Result<(), Rejection> {
        match part {
            Part::Record(record) => self.merge_record(record)?,
            Part::Seen(seen) => self.store.seen_revisions.restore(&seen),
            Part::Progress(progress) => self.follow_progress(progress),
        }
        Ok(())
    }

    fn merge_record(&mut self, record: Entry) -> Result<(), Rejection> {
        self.newest_version = self.newest_version.max(Some(record.version));

        // The journal's writer can have stored an older version of a key only after purging the
        // newer one. That purge is repeated here, or else the newer version would win the merge.
        if self.stage == Stage::FirstJournal {
            let stored = self.store.entry(record.key());
            if stored.is_some_and(|stored| stored.version > record.version) {
                self.store.purge(record.key());
            }
        }

        match self.store.restore(record, self.wall_ms) {
            // A part of the map is worse than none. The file's `seen` lines would tell the peers
            // that we once had the other keys too, so the peers would take those for deleted.
            Merged::Full(_) => Err(Rejection::TooLarge),
            _ => Ok(()),
        }
    }

    fn follow_progress(&mut self, progress: Progress) {
        // Entries expire by the writer's clock here. Our own may show 1970, and would bring back
        // every expired value in the journal.
        self.store.replay_purges(progress.purged_until_ms, progress.was_out_of_touch);
        self.clock_ms = self.clock_ms.max(progress.clock_ms);

        if self.stage == Stage::LaterFiles {
            return;
        }

        self.store.resume_history(progress.revision, progress.checkpoints);
        for receipt in progress.receipts {
            self.store.receipts.record(receipt);
        }
        self.former_ids = progress.former_ids;
        self.former_ids
            .insert(0, NodeRevision { node: progress.node, revision: progress.revision });
    }
}
