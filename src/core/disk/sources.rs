//! Which files a store was restored from, and in which state they were then.
//!
//! The saver needs this to go on with those files, and to notice if anybody else has changed them.

use super::Rejection;
use super::journal::JournalEnd;
use super::volume::{FileId, Volume, journal_of};

/// The snapshots that were found on the volume at the start.
#[derive(Default)]
pub struct Sources {
    /// The snapshots that were read, oldest first.
    pub(super) read: Vec<Source>,
    /// The names of the snapshots that could not be used, each with the reason.
    pub rejected: Vec<(&'static str, Rejection)>,
}

impl Sources {
    /// The names of the snapshots that were read.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.read.iter().map(|source| source.name)
    }
}

/// A snapshot and its journal, as they were when this process last read or wrote them.
#[derive(Clone, Copy)]
pub(super) struct Source {
    pub name: &'static str,
    pub snapshot: FileId,
    pub journal: Option<FileId>,
    pub journal_end: JournalEnd,
}

impl Source {
    /// A snapshot with this checksum, before its journal has been read or begun.
    pub fn without_journal(name: &'static str, snapshot: FileId, checksum: u64) -> Self {
        Self { name, snapshot, journal: None, journal_end: JournalEnd::after_snapshot(checksum) }
    }

    /// Whether nobody else has touched the two files since.
    pub fn is_unchanged(&self, volume: &mut dyn Volume) -> bool {
        volume.identify(self.name) == Some(self.snapshot)
            && volume.identify(&journal_of(self.name)) == self.journal
    }
}
