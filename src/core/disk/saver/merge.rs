//! Merges the files of other pods into the running store, as if their records came from a peer.
//!
//! A value that a file has and the store lacks is either a write that gossip has missed, or a key
//! that was deleted since. Three rules tell these cases apart:
//!
//! 1. If the key was [provably deleted](SeenVersions::proves_deletion), the value is left out.
//! 2. A value younger than half of the tombstone TTL is merged. If its key had been deleted, the
//!    store would still have the tombstone.
//! 3. Any other value stays in the file until a pod next starts. That pod asks its peers for a
//!    proof of deletion.
//!
//! Tombstones are merged at any age, like those of a peer that returns from an isolation, since a
//! tombstone cannot bring a key back. Even files that do not fit into the store delete its values:
//! no peer has confirmed a value that came from a file, so none could prove the deletion later.

use super::host::SaverHost;
use crate::core::disk::contents::{Rejection, only_records};
use crate::core::disk::file_pair::FilePair;
use crate::core::disk::volume::Volume;
use crate::core::store::{Entry, ExpiryWatermarks, Item, Merged, SeenVersions, Store, WallTime};
use std::io;

/// Files count as in use for this long after this pod has merged a record from them. Their writer
/// is probably cut off, and would have to write a whole snapshot each time that they are removed.
const IN_USE_MS: u64 = 10_000;

/// A snapshot and its journal, from which the store has merged every record that it may merge.
#[derive(Clone, Copy)]
pub(super) struct MergedFiles {
    pub pair: FilePair,
    /// One of the values that could not be merged and must wait for the next start, if there are
    /// any.
    pub waiting: Option<Item>,
    /// The uptime at which a record was last merged.
    pub merged_ms: Option<u64>,
}

impl MergedFiles {
    /// Files of which the store has everything.
    pub fn new(pair: FilePair) -> Self {
        Self { pair, waiting: None, merged_ms: None }
    }

    /// Reads and merges the files with this name. Returns `None` if there are no such files.
    pub fn read(
        name: &'static str,
        cluster: &str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> Result<Option<Self>, Rejection> {
        // The checksum and the evidence come after the records, so the first pass only compares.
        let seen = host.ask(|store, _| store.vector_including_self());
        let mut lack = Lack::default();
        let compare = &mut |record: &Entry| lack.compare(record, &FileEvidence::default(), host);
        let read = FilePair::read(volume, name, cluster, &mut only_records(compare))?;
        let Some((pair, history)) = read else { return Ok(None) };

        let mut read_again = |visit: &mut dyn FnMut(&Entry)| {
            if pair.read_again(volume, cluster, &mut only_records(visit)) {
                return Ok(());
            }
            Err(Rejection::Unreadable(io::Error::other("it has changed while it was read")))
        };

        // Deleted keys need no room, so they are left out before the room is checked.
        let evidence = FileEvidence {
            had: history.had_by(&seen),
            watermarks_of_files: history.watermarks().clone(),
        };
        if lack.has_absent_key {
            lack = Lack::default();
            read_again(&mut |record| lack.compare(record, &evidence, host))?;
        }

        let mut files = Self::new(pair);
        if lack.added_bytes > lack.freed_bytes + host.ask(|store, _| store.room()) {
            // Only a record that replaces an entry can delete a value.
            if lack.freed_bytes > 0 {
                read_again(&mut |record| files.merge_deletion(record, &evidence, host))?;
            }
            return Err(Rejection::CrowdedOut);
        }

        if lack.added_bytes > 0 {
            read_again(&mut |record| files.merge(record, &evidence, host))?;
        }
        Ok(Some(files))
    }

    /// Merges what was appended to the journal since. Returns `None` if the files have to be read
    /// from their start: they were replaced, or a record needs the proof.
    pub fn read_on(mut self, volume: &mut dyn Volume, host: &mut dyn SaverHost) -> Option<Self> {
        let Self { pair, waiting, .. } = self;
        let merge = &mut |record: &Entry| self.merge(record, &FileEvidence::default(), host);
        let pair = pair.read_on(volume, &mut only_records(merge))?;

        (self.waiting == waiting).then_some(Self { pair, ..self })
    }

    pub fn is_in_use(&self, uptime_ms: u64) -> bool {
        self.merged_ms.is_some_and(|merged_ms| uptime_ms < merged_ms + IN_USE_MS)
    }

    /// Merges the record if it deletes a stored value, which takes no room.
    fn merge_deletion(
        &mut self,
        record: &Entry,
        evidence: &FileEvidence,
        host: &mut dyn SaverHost,
    ) {
        let deletes_stored_value = record.is_tombstone()
            && host.ask(|store, wall| store.has_stored_value(record.key(), wall));
        if deletes_stored_value {
            self.merge(record, evidence, host);
        }
    }

    fn merge(&mut self, record: &Entry, evidence: &FileEvidence, host: &mut dyn SaverHost) {
        let uptime_ms = host.uptime_ms();
        host.with_store(&mut |store, wall| {
            if !evidence.is_missed(record, store, wall) {
                return;
            }

            let is_safe = record.is_tombstone() || store.is_recent(record.version, wall);
            match is_safe.then(|| store.merge(record.clone(), wall)) {
                Some(Merged::Taken) => self.merged_ms = Some(uptime_ms),
                Some(Merged::Known | Merged::Outdated) => {}
                Some(Merged::Full(_)) | None => self.waiting = self.waiting.or(Some(record.item())),
            }
        });
    }
}

/// What the files say of the values that the store has had. The default is nothing.
#[derive(Default)]
struct FileEvidence {
    had: SeenVersions,
    watermarks_of_files: ExpiryWatermarks,
}

impl FileEvidence {
    /// Whether the store lacks the record, and not because its key was provably deleted.
    fn is_missed(&self, record: &Entry, store: &Store, wall: WallTime) -> bool {
        let watermarks_of_store = Some(&store.proof.watermarks);
        let was_deleted = store.entry(record.key()).is_none()
            && self.had.proves_deletion(record, &self.watermarks_of_files, watermarks_of_store);
        !was_deleted && store.lacks(record, wall)
    }
}

/// Sums up the records that the store has missed.
#[derive(Default)]
struct Lack {
    /// Whether the store has no entry at all for the key of any of them.
    has_absent_key: bool,
    /// What the records would take in the store, and what the entries take that they replace.
    added_bytes: u64,
    freed_bytes: u64,
}

impl Lack {
    fn compare(&mut self, record: &Entry, evidence: &FileEvidence, host: &mut dyn SaverHost) {
        host.with_store(&mut |store, wall| {
            if !evidence.is_missed(record, store, wall) {
                return;
            }

            self.added_bytes += record.cost();
            match store.entry(record.key()) {
                Some(stored) => self.freed_bytes += stored.cost(),
                None => self.has_absent_key = true,
            }
        });
    }
}
