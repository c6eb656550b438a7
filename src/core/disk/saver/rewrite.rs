//! Replaces the snapshot and its journal by a new snapshot.
//!
//! The new snapshot is written under a temporary name, synced, and then renamed. Only after that
//! are the files removed whose contents it has taken over. If it cannot be written, the old files
//! and the marks of the unsaved entries are as before.

use super::append::{Base, OpenSnapshot};
use super::backlog::{BURST_BYTES, Pace};
use super::{Host, Notice, Place, Saver};
use crate::core::disk::sources::{Flaw, Source};
use crate::core::disk::volume::{
    Volume, if_found, journal_of, next_journal_of, overtaken, put_new_journal_in_place,
};
use crate::core::disk::{SNAPSHOT_BUFFER_BYTES, SnapshotWriter, WrittenFile};
use crate::core::store::{UnsavedCursor, Urgency};
use std::io::{self, BufWriter, Write};

/// The pause after each burst of a snapshot in the background, which leaves the store and the
/// processor to requests.
const PAUSE_MS: u64 = 64;

impl Saver {
    /// Replaces the snapshot in this place atomically, and begins a new journal.
    pub(super) fn rewrite(
        &mut self,
        place: Place,
        pace: Pace,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        // The snapshot begins after this, so it will hold all entries that are unsaved now.
        let taken = match pace {
            Pace::InOneGo => host.take_all(),
            Pace::InBackground => {
                self.append(volume, host, None)?;
                UnsavedCursor::default()
            }
        };

        // Each process has its own name, so that none puts another's half-written file in place.
        let temporary = format!(".tmp-{:08x}", host.ask(|store, _| store.node()));
        let written = self.write_snapshot(&temporary, place, pace, volume, host);
        let new = remove_on_error(written, volume, &temporary).inspect_err(|_| {
            host.put_back(taken);
        })?;

        // The old files lack what only the new snapshot has, so nothing may be appended to them.
        let own = self.base.take().map(|base| base.files).filter(|own| own.name == place.name);
        let old = own.or(place.files);
        let placed = self.put_in_place(new, &temporary, old, volume, host);
        remove_on_error(placed, volume, &temporary)?;

        if own.is_none() {
            self.notices.push(Notice::Claimed(place.name));
        }
        Ok(())
    }

    /// Makes the snapshot with the `temporary` name the base, in the place of the `old` files. Fails
    /// if another pod has written there meanwhile.
    fn put_in_place(
        &mut self,
        mut new: Base,
        temporary: &str,
        mut old: Option<Source>,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        let name = new.files.name;
        let flaw = old.and_then(|old| old.flaw);
        expect_unchanged(old, volume)?;

        // Beside the new snapshot, this journal would pass for an outdated one.
        if flaw == Some(Flaw::Foreign) {
            self.reject_journal(name, Flaw::Foreign, volume, host)?;
            old = old.map(|old| Source { journal: None, ..old });
        }

        let has_receipts = host.ask(|store, _| !store.receipts.all().is_empty());
        let new_journal = match old {
            _ if !has_receipts => NewJournal::NotNeeded,
            Some(_) => begin_journal_with_receipts(&mut new, volume, host),
            None => NewJournal::Postponed,
        };

        expect_unchanged(old, volume)?;
        let renamed = match old {
            Some(_) => volume.rename(temporary, name),
            None => volume.rename_to_new(temporary, name),
        };
        // A pod that gets the lock removes the unfinished snapshots of all others.
        if_found(renamed)?.ok_or_else(overtaken)?;
        volume.sync_folder()?;
        host.with_store(&mut |store, _| store.unsaved.note_saved());

        // Only now is the content of the older files safe in the snapshot.
        if flaw == Some(Flaw::Damaged) {
            self.reject_journal(name, Flaw::Damaged, volume, host)?;
        }
        match new_journal {
            NewJournal::Written => put_new_journal_in_place(volume, name)?,
            NewJournal::NotNeeded | NewJournal::Postponed => remove_journals(volume, name)?,
        }
        self.base = Some(new);

        if new_journal == NewJournal::Postponed {
            self.save_receipts(volume, host)?;
        }
        Ok(())
    }

    /// Appends the receipts, unless unsaved entries call for another save anyway. That save has to
    /// decide first whether there is room for appending those entries.
    fn save_receipts(&mut self, volume: &mut dyn Volume, host: &mut dyn Host) -> io::Result<()> {
        let has_unsaved_entries = host.ask(|store, _| store.unsaved.bytes > 0);
        if has_unsaved_entries { Ok(()) } else { self.append(volume, host, None) }
    }

    /// Writes the whole store into a file with this name, and syncs the file.
    fn write_snapshot(
        &mut self,
        name: &str,
        place: Place,
        pace: Pace,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<Base> {
        if_found(volume.remove(name))?;
        let file = volume.create(name)?;
        let recovery = host.recovery();
        let (mut writer, seen, node) = host.ask(|store, _| {
            let writer = SnapshotWriter::new(store, &self.cluster, &recovery);
            (writer, store.seen_including_self(), store.node())
        });

        let mut file = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, file);
        self.copy_store(&mut writer, &mut file, pace, volume, host)?;
        file.flush()?;
        let snapshot_id = file.get_mut().sync()?;

        let files = Source::without_journal(place.name, snapshot_id, writer.checksum());
        Ok(Base::new(Source { writer: Some(node), ..files }, seen, Vec::new()))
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
}

/// Whether a new snapshot has a journal waiting under [its first name](next_journal_of).
#[derive(PartialEq, Eq)]
enum NewJournal {
    NotNeeded,
    Written,
    /// It is begun once the snapshot is in place.
    Postponed,
}

/// The snapshot's format has no place for receipts, so they go into a new journal before the old
/// journal is given up.
fn begin_journal_with_receipts(
    new: &mut Base,
    volume: &mut dyn Volume,
    host: &mut dyn Host,
) -> NewJournal {
    // On a tight volume, the room may be there only once the old files are gone. So a failure does
    // not keep the snapshot from its place.
    let name = next_journal_of(new.files.name);
    let mut with_journal = new.clone();
    let _ = volume.remove(&name);
    if with_journal.append(&name, volume, host, None).is_err() {
        return NewJournal::Postponed;
    }

    *new = with_journal;
    NewJournal::Written
}

fn expect_unchanged(files: Option<Source>, volume: &mut dyn Volume) -> io::Result<()> {
    if files.is_none_or(|files| files.is_unchanged(volume)) { Ok(()) } else { Err(overtaken()) }
}

fn remove_journals(volume: &mut dyn Volume, snapshot: &str) -> io::Result<()> {
    if_found(volume.remove(&journal_of(snapshot)))?;
    if_found(volume.remove(&next_journal_of(snapshot)))?;
    Ok(())
}

/// Passes `result` on. If that is an error, it first tries to remove the file with this name.
fn remove_on_error<T>(result: io::Result<T>, volume: &mut dyn Volume, name: &str) -> io::Result<T> {
    if result.is_err() {
        let _ = volume.remove(name);
    }
    result
}
