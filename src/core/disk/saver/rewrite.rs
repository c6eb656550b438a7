//! Replaces the snapshot and its journal by a new snapshot.
//!
//! The new snapshot is written under a temporary name, synced, and then renamed. Only after that
//! are the files removed whose contents it has taken over. If it cannot be written, the old files
//! and the marks of the unsaved entries are as before.

use super::append::{Base, OpenSnapshot, put_back};
use super::backlog::{BURST_BYTES, Pace};
use super::{Host, Saver};
use crate::core::disk::sources::Source;
use crate::core::disk::volume::{
    CURRENT, NEXT_JOURNAL, Volume, if_found, journal_of, put_new_journal_in_place,
};
use crate::core::disk::{SNAPSHOT_BUFFER_BYTES, SnapshotWriter, WrittenFile};
use crate::core::store::{UnsavedCursor, Urgency};
use std::io::{self, BufWriter, Write};

/// The pause after each burst of a snapshot in the background, which leaves the store and the
/// processor to requests.
const PAUSE_MS: u64 = 64;

impl Saver {
    /// Replaces the snapshot atomically, and begins a new journal.
    pub(super) fn rewrite(
        &mut self,
        pace: Pace,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        self.set_aside_if_needed(volume)?;

        // The snapshot begins after this, so it will hold all entries that are unsaved now.
        let taken = match pace {
            Pace::InOneGo => take_all(host),
            Pace::InBackground => {
                self.append(volume, host, None)?;
                UnsavedCursor::default()
            }
        };

        let temporary = temporary_name(host);
        let written = self.write_snapshot(&temporary, pace, volume, host);
        let mut new = remove_on_error(written, volume, &temporary).inspect_err(|_| {
            put_back(host, taken);
        })?;

        // The old files lack what only the new snapshot has, so nothing may be appended to them.
        self.base = None;
        let new_journal = begin_journal_with_receipts(&mut new, volume, host);

        let renamed = volume.rename(&temporary, CURRENT);
        remove_on_error(renamed, volume, &temporary)?;
        volume.sync_folder()?;

        // Only now is the content of the older files safe in the snapshot.
        match new_journal {
            NewJournal::Written => put_new_journal_in_place(volume)?,
            NewJournal::NotNeeded | NewJournal::Failed => remove_journals(volume)?,
        }
        self.base = Some(new);

        if new_journal == NewJournal::Failed {
            self.save_receipts(volume, host)?;
        }
        self.remove_merged_files(volume)
    }

    /// Appends the receipts, unless unsaved entries call for another save anyway. That save has to
    /// decide first whether there is room for appending those entries.
    fn save_receipts(&mut self, volume: &mut dyn Volume, host: &mut dyn Host) -> io::Result<()> {
        let mut has_unsaved_entries = false;
        host.with_store(&mut |store, _| has_unsaved_entries = store.unsaved.bytes > 0);
        if has_unsaved_entries { Ok(()) } else { self.append(volume, host, None) }
    }

    /// Writes the whole store into a file with this name, and syncs the file.
    fn write_snapshot(
        &mut self,
        name: &str,
        pace: Pace,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<Base> {
        let file = volume.create(name)?;
        let recovery = host.recovery();
        let mut writer = SnapshotWriter::default();
        let mut seen = Vec::new();
        host.with_store(&mut |store, _| {
            writer = SnapshotWriter::new(store, &self.cluster, &recovery);
            seen = store.seen_including_self();
        });

        let mut file = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, file);
        self.copy_store(&mut writer, &mut file, pace, volume, host)?;
        file.flush()?;
        let snapshot_id = file.get_mut().sync()?;

        let files = Source::without_journal(CURRENT, snapshot_id, writer.checksum());
        Ok(Base::new(files, seen, Vec::new()))
    }

    /// Runs the writer to its end, one step for each lock of the store.
    fn copy_store(
        &mut self,
        writer: &mut SnapshotWriter,
        file: &mut BufWriter<Box<dyn WrittenFile>>,
        pace: Pace,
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
            if pace == Pace::InOneGo {
                continue;
            }

            let is_journal_due =
                self.append_due_ms(urgency).is_some_and(|due_ms| due_ms <= host.uptime_ms());
            if is_journal_due {
                let snapshot = OpenSnapshot { writer, file };
                self.append(volume, host, Some(snapshot))?;
            }
            if burst_bytes >= BURST_BYTES && !is_draining {
                // One long sync of the whole snapshot at the end would keep the journal waiting.
                file.get_mut().sync()?;
                host.pause(PAUSE_MS);
                burst_bytes = 0;
            }
        }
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
#[derive(PartialEq, Eq)]
enum NewJournal {
    NotNeeded,
    Written,
    Failed,
}

/// The snapshot's format has no place for receipts, so they go into a new journal before the old
/// journal is given up.
fn begin_journal_with_receipts(
    new: &mut Base,
    volume: &mut dyn Volume,
    host: &mut dyn Host,
) -> NewJournal {
    let mut has_receipts = false;
    host.with_store(&mut |store, _| has_receipts = !store.receipts.all().is_empty());
    if !has_receipts {
        return NewJournal::NotNeeded;
    }

    // On a tight volume, the room may be there only once the old files are gone. So a failure does
    // not keep the snapshot from its place.
    let mut with_journal = new.clone();
    if with_journal.append(NEXT_JOURNAL, volume, host, None).is_err() {
        return NewJournal::Failed;
    }

    *new = with_journal;
    NewJournal::Written
}

fn remove_journals(volume: &mut dyn Volume) -> io::Result<()> {
    if_found(volume.remove(&journal_of(CURRENT)))?;
    if_found(volume.remove(NEXT_JOURNAL))?;
    Ok(())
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

/// Takes every unsaved entry, one shard for each lock of the store.
fn take_all(host: &mut dyn Host) -> UnsavedCursor {
    let mut cursor = UnsavedCursor::default();
    host.with_store(&mut |store, _| cursor = store.begin_saving());

    let always_go_on = &mut |_: &_| true;
    let mut has_more = true;
    while has_more {
        host.with_store(&mut |store, _| has_more = store.take_unsaved(&mut cursor, always_go_on));
    }
    cursor
}
