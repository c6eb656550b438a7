//! Replaces the snapshot and its journal by a new snapshot.
//!
//! The new snapshot is written under a temporary name, synced, and then renamed. Only after that
//! are the files removed whose contents it has taken over.
//!
//! If the old files can still be appended to (the saver has a `base`), the snapshot is written *in
//! the background*: it pauses now and then, and new changes keep going to the old journal.

use super::append::OpenSnapshot;
use super::backlog::{BURST_BYTES, Backlog};
use super::{Base, Host, Saver};
use crate::core::disk::sources::Source;
use crate::core::disk::volume::{CURRENT, NEXT_JOURNAL, Volume, if_found, journal_of};
use crate::core::disk::{SNAPSHOT_BUFFER_BYTES, SnapshotWriter, WrittenFile};
use crate::core::store::Urgency;
use std::io::{self, BufWriter, ErrorKind, Write};

/// The pause after each burst of a snapshot in the background, which leaves the store and the
/// processor to requests.
const PAUSE_MS: u64 = 64;

impl Saver {
    /// Writes a new snapshot without pauses, and nothing else meanwhile.
    pub(super) fn rewrite_in_one_go(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        backlog: &Backlog,
    ) -> io::Result<()> {
        // Giving up the old files keeps `rewrite` from working in the background.
        self.base = None;
        self.set_aside_if_needed(volume)?;

        match self.rewrite(volume, host) {
            Err(error) if is_journal_in_the_way(&error, volume, backlog) => {
                // Doing without the journal for a moment is better than never saving again.
                volume.remove(&journal_of(CURRENT))?;
                self.rewrite(volume, host)
            }
            result => result,
        }
    }

    /// Replaces the snapshot atomically, and begins a new journal.
    pub(super) fn rewrite(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        let temporary = temporary_name(host);
        let written = self.write_snapshot(&temporary, volume, host);
        self.base = Some(remove_on_error(written, volume, &temporary)?);

        // The snapshot's format has no place for receipts, so they go into a new journal before the
        // old journal is given up. If that fails, the snapshot is still put in place.
        let new_journal = self.begin_journal_with_receipts(volume, host);

        let renamed = volume.rename(&temporary, CURRENT);
        remove_on_error(renamed, volume, &temporary)?;
        volume.sync_folder()?;

        // Only now is the content of the older files safe in the snapshot.
        match new_journal {
            Ok(NewJournal::Written) => put_new_journal_in_place(volume)?,
            Ok(NewJournal::NotNeeded) | Err(_) => remove_journals(volume)?,
        }
        self.remove_merged_files(volume)?;

        new_journal?;
        self.retry_ms = None;
        Ok(())
    }

    /// Writes the whole store into a file with this name, and syncs the file.
    fn write_snapshot(
        &mut self,
        name: &str,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<Base> {
        let file = volume.create(name)?;
        if !self.is_in_background() {
            // The snapshot begins after this, so it will hold all entries that are marked now.
            unmark_all(host);
        }

        let recovery = host.recovery();
        let mut writer = SnapshotWriter::default();
        let mut seen = Vec::new();
        host.with_store(&mut |store, _| {
            writer = SnapshotWriter::new(store, &self.cluster, &recovery);
            seen = store.seen_including_self();
        });

        let mut file = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, file);
        self.copy_store(&mut writer, &mut file, volume, host)?;
        file.flush()?;
        let snapshot_id = file.get_mut().sync()?;

        let files = Source::without_journal(CURRENT, snapshot_id, writer.checksum());
        Ok(Base { files, seen, receipts: Vec::new(), has_own_batch: false })
    }

    /// Runs the writer to its end, one step for each lock of the store.
    fn copy_store(
        &mut self,
        writer: &mut SnapshotWriter,
        file: &mut BufWriter<Box<dyn WrittenFile>>,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        let mut burst_bytes = 0;
        loop {
            let mut has_more = false;
            let mut is_draining = false;
            let mut urgency = Urgency::Never;
            host.with_store(&mut |store, wall_ms| {
                has_more = writer.step(store, wall_ms);
                is_draining = store.is_draining();
                urgency = store.urgency();
            });
            burst_bytes += writer.flush(file)?;

            if !has_more {
                return Ok(());
            }
            if !self.is_in_background() {
                continue;
            }

            let is_journal_due =
                self.due_ms(urgency).is_some_and(|due_ms| due_ms <= host.uptime_ms());
            if is_journal_due {
                let snapshot = OpenSnapshot { writer, file };
                self.append(&journal_of(CURRENT), volume, host, Some(snapshot))?;
            }
            if burst_bytes >= BURST_BYTES && !is_draining {
                // One long sync of the whole snapshot at the end would keep the journal waiting.
                file.get_mut().sync()?;
                host.pause(PAUSE_MS);
                burst_bytes = 0;
            }
        }
    }

    fn is_in_background(&self) -> bool {
        self.base.is_some()
    }

    fn begin_journal_with_receipts(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<NewJournal> {
        let mut has_receipts = false;
        host.with_store(&mut |store, _| has_receipts = !store.receipts.all().is_empty());
        if !has_receipts {
            return Ok(NewJournal::NotNeeded);
        }

        self.append(NEXT_JOURNAL, volume, host, None)?;
        Ok(NewJournal::Written)
    }

    /// Removes the files that were once set aside, unless somebody has changed them since.
    fn remove_merged_files(&mut self, volume: &mut dyn Volume) -> io::Result<()> {
        for source in std::mem::take(&mut self.merged) {
            if source.is_unchanged(volume) {
                volume.remove(source.name)?;
                if_found(volume.remove(&journal_of(source.name)))?;
                volume.sync_folder()?;
            }
        }
        Ok(())
    }
}

/// Whether a new snapshot has a journal waiting under the name [`NEXT_JOURNAL`].
enum NewJournal {
    NotNeeded,
    Written,
}

fn put_new_journal_in_place(volume: &mut dyn Volume) -> io::Result<()> {
    volume.rename(NEXT_JOURNAL, &journal_of(CURRENT))?;

    // Without this sync a power cut could undo the renaming. Later batches would then be in a file
    // that the next rewrite overwrites.
    volume.sync_folder()
}

fn remove_journals(volume: &mut dyn Volume) -> io::Result<()> {
    if_found(volume.remove(&journal_of(CURRENT)))?;
    if_found(volume.remove(NEXT_JOURNAL))?;
    Ok(())
}

/// Whether a snapshot has failed for lack of room, and would fit if the journal were removed.
fn is_journal_in_the_way(error: &io::Error, volume: &mut dyn Volume, backlog: &Backlog) -> bool {
    if error.kind() != ErrorKind::StorageFull {
        return false;
    }

    let Some(journal) = volume.identify(&journal_of(CURRENT)) else { return false };
    journal.bytes > 0 && volume.free_bytes() + journal.bytes >= backlog.snapshot_bytes
}

/// Each process has its own name, so that no process puts another's half-written file in place.
fn temporary_name(host: &mut dyn Host) -> String {
    let mut node = 0;
    host.with_store(&mut |store, _| node = store.node());
    format!(".tmp-{node:08x}")
}

/// Passes `result` on. If that is an error, it first tries to remove the file with this name.
fn remove_on_error<T>(result: io::Result<T>, volume: &mut dyn Volume, name: &str) -> io::Result<T> {
    if result.is_err() {
        let _ = volume.remove(name);
    }
    result
}

/// Clears the mark of every unsaved entry, one shard for each lock of the store.
fn unmark_all(host: &mut dyn Host) {
    let mut cursor = Default::default();
    host.with_store(&mut |store, _| cursor = store.begin_saving());

    let always_go_on = &mut |_: &_| true;
    let mut has_more = true;
    while has_more {
        host.with_store(&mut |store, _| has_more = store.take_unsaved(&mut cursor, always_go_on));
    }
}
