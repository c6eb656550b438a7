//! Writes one save: either appends to the journal, or compacts both files into a new snapshot.
//!
//! Appending to the journal wears the disk least. But all files together should fit into twice the
//! size of the map, even while a new snapshot is being written beside the old one.

use super::host::{SaveOutcome, SaveReason, SaverHost};
use super::inventory::{Inventory, Notice, SavePlace};
use super::own_files::{OpenSnapshot, OwnFiles};
use super::schedule::Schedule;
use crate::core::disk::file_pair::{FilePair, Flaw};
use crate::core::disk::snapshot::{SNAPSHOT_BUFFER_BYTES, SnapshotWriter, vector_in_snapshot};
use crate::core::disk::volume::{
    CURRENT, Volume, WrittenFile, if_found, is_overtaken, journal_of, lacks_room, next_journal_of,
    overtaken, put_new_journal_in_place,
};
use crate::core::store::{DirtyCursor, Urgency, restorable_bytes};
use std::io::{self, BufWriter, Write};

/// A journal is always allowed to grow to this length.
const MIN_JOURNAL_BYTES: u64 = 64 * 1024;

/// A journal is also allowed to grow to the snapshot's length divided by this. Otherwise a few
/// changes could cause a large snapshot to be written again and again.
const MIN_JOURNAL_DIVISOR: u64 = 16;

/// What the files take beyond their records: headers, trailers, and the rounding to whole blocks.
const OVERHEAD_BYTES: u64 = 32 * 1024;

/// A snapshot in the background pauses after each burst of this length. Bursts are few and long,
/// because each wake-up of the saver may push a request off its core.
const BURST_BYTES: usize = 2 * 1024 * 1024;

/// The pause after each burst of a snapshot in the background, which leaves the store and the
/// processor to requests.
const PAUSE_MS: u64 = 64;

/// An unfinished snapshot that nobody has written to for this long was left by a crash.
const ABANDONED_AFTER_MS: u64 = 600_000;

/// Writes one save. It borrows the saver's schedule, since changes are still appended on time while
/// a long snapshot is written. It borrows the inventory, since it may have to rename a flawed
/// journal.
pub(super) struct FileWriter<'a> {
    pub cluster: &'a str,
    pub own: &'a mut Option<OwnFiles>,
    pub schedule: &'a mut Schedule,
    pub inventory: &'a mut Inventory,
    pub volume: &'a mut dyn Volume,
    pub host: &'a mut dyn SaverHost,
}

impl FileWriter<'_> {
    /// Saves the changes to this place. Unless that fails, its files are this pod's own afterwards.
    pub fn write(&mut self, place: SavePlace, reason: SaveReason) -> io::Result<SaveOutcome> {
        let mut changes = DirtyChanges::take(self.host);

        let Some(files) = self.own.as_ref().map(OwnFiles::pair) else {
            // While this pod was a standby, the store did not mark every change as dirty.
            self.host.with_store(&mut |store, _| store.dirty.note_change(Urgency::Soon));
            self.rewrite(place, RewritePace::InOneGo)?;
            return Ok(SaveOutcome::Written);
        };

        let is_put_off = self.schedule.is_snapshot_put_off(self.host.uptime_ms());
        if is_put_off && reason == SaveReason::Running {
            // If the changes need a snapshot, the retry will see to that.
            self.append_any_changes()?;
            return Ok(SaveOutcome::AppendedMeanwhile);
        }
        changes.needs_snapshot |= place.name != files.name() || self.schedule.has_failed();

        let must_empty_journal = reason == SaveReason::Exit && !files.journal_end().is_empty();
        if !changes.has_any && !changes.needs_snapshot && !must_empty_journal {
            return Ok(SaveOutcome::NothingToWrite);
        }

        let method = match reason {
            SaveReason::Running => changes.method(&files, self.volume.free_bytes()),
            SaveReason::Exit => SaveMethod::Rewrite(RewritePace::InOneGo),
        };
        match method {
            SaveMethod::Append => self.append(None).map(|()| SaveOutcome::Written),
            SaveMethod::Rewrite(pace) => match self.rewrite(place, pace) {
                Ok(()) => Ok(SaveOutcome::Written),
                Err(error) => self.append_instead(error, reason),
            },
        }
    }

    /// Appends the changes after a new snapshot has failed with this error, unless a retry is
    /// better.
    fn append_instead(&mut self, error: io::Error, reason: SaveReason) -> io::Result<SaveOutcome> {
        // An append may use up the room that a snapshot needs, for good. So after an error that may
        // be transient, the snapshot is retried instead, unless the process is exiting.
        let is_only_way = lacks_room(&error) || reason == SaveReason::Exit;
        if !is_only_way || self.own.is_none() || is_overtaken(&error) {
            return Err(error);
        }

        self.append_any_changes()?;
        Ok(SaveOutcome::AppendedInstead(error))
    }

    fn append_any_changes(&mut self) -> io::Result<()> {
        let urgency = self.host.ask(|store, _| store.urgency());
        if urgency == Urgency::Never { Ok(()) } else { self.append(None) }
    }

    fn append(&mut self, snapshot: Option<OpenSnapshot<'_>>) -> io::Result<()> {
        let own = self.own.as_mut().expect("appending is chosen only where there are own files");
        self.schedule.begin_append(self.host.uptime_ms());
        own.append(self.volume, self.host, snapshot)
    }

    /// Replaces the snapshot in this place atomically, and begins a new journal.
    ///
    /// The new snapshot is written under a temporary name, synced, and then renamed. Only after
    /// that are the files removed whose contents it has taken over. If it cannot be written, the
    /// old files and the dirty bits are as before.
    fn rewrite(&mut self, place: SavePlace, pace: RewritePace) -> io::Result<()> {
        // The snapshot begins after this, so it will hold all entries that are dirty now.
        let flushing = match pace {
            RewritePace::InOneGo => self.host.flush_all(),
            RewritePace::InBackground => {
                self.append(None)?;
                DirtyCursor::default()
            }
        };

        // Each process has its own temporary name, so that no process renames another's
        // half-written file into place.
        let (node, dropped) = self.host.ask(|store, _| (store.node(), store.dirty.dropped()));
        let temporary = format!(".tmp-{node:08x}");
        let written = self.write_snapshot(&temporary, place, pace);
        let new = written.inspect_err(|_| {
            let _ = self.volume.remove(&temporary);
            self.host.abort_flush(flushing);
        })?;

        // The old files lack what only the new snapshot has, so nothing may be appended to them.
        let own = self.own.take().map(|own| own.pair()).filter(|own| own.name() == place.name);
        let old = own.or(place.files.map(|files| files.pair));
        let whose = if own.is_some() { Replaced::Own } else { Replaced::Others };
        let placed = self.put_in_place(new, &temporary, old, whose);
        placed.inspect_err(|_| _ = self.volume.remove(&temporary))?;
        self.host.with_store(&mut |store, _| store.dirty.forget_dropped(dropped));

        if whose == Replaced::Others {
            self.inventory.add_notice(Notice::Claimed(place.name));
        }
        Ok(())
    }

    /// Puts the snapshot with the `temporary` name in the place of the `old` files. Fails if
    /// another pod has written there meanwhile.
    fn put_in_place(
        &mut self,
        mut new: OwnFiles,
        temporary: &str,
        mut old: Option<FilePair>,
        whose: Replaced,
    ) -> io::Result<()> {
        let name = new.pair().name();
        let flaw = old.and_then(|old| old.flaw());
        expect_unchanged(old, self.volume)?;

        // The journal belongs to another snapshot, and is renamed first. Beside the new snapshot it
        // would be mistaken for an outdated journal, and ignored.
        if flaw == Some(Flaw::Foreign) {
            self.inventory.reject_journal(name, Flaw::Foreign, self.volume, self.host)?;
            old = old.map(FilePair::without_journal);
        }

        let has_receipts = self.host.ask(|store, _| !store.proof.receipts.all().is_empty());
        let new_journal = match whose {
            _ if !has_receipts => NewJournal::NotNeeded,
            Replaced::Own => begin_journal_with_receipts(&mut new, self.volume, self.host),
            // Pods that race for the files would mix up the journals that they have prepared.
            Replaced::Others => NewJournal::Postponed,
        };

        expect_unchanged(old, self.volume)?;
        let renamed = match old {
            Some(_) => self.volume.rename(temporary, name),
            None => self.volume.rename_to_new(temporary, name),
        };
        // A pod that takes over the current files removes the unfinished snapshots of all others.
        if_found(renamed)?.ok_or_else(overtaken)?;
        if whose == Replaced::Others {
            // The previous writer may hang just before renaming its own snapshot over this one.
            self.volume.remove_unfinished(if name == CURRENT { 0 } else { ABANDONED_AFTER_MS });
        }
        self.volume.sync_folder()?;
        self.host.with_store(&mut |store, _| store.dirty.note_saved());

        // Only now is the content of the older files safe in the snapshot.
        if flaw == Some(Flaw::Damaged) {
            self.inventory.reject_journal(name, Flaw::Damaged, self.volume, self.host)?;
        }
        match new_journal {
            NewJournal::Written => {
                if_found(put_new_journal_in_place(self.volume, name))?.ok_or_else(overtaken)?
            }
            NewJournal::NotNeeded | NewJournal::Postponed => remove_journals(self.volume, name)?,
        }
        *self.own = Some(new);

        if new_journal == NewJournal::Postponed {
            self.save_receipts()?;
        }
        Ok(())
    }

    /// Appends the receipts, unless dirty entries call for another save anyway. That save has to
    /// decide first whether there is room for appending those entries.
    fn save_receipts(&mut self) -> io::Result<()> {
        let has_dirty_entries = self.host.ask(|store, _| store.dirty.bytes() > 0);
        if has_dirty_entries { Ok(()) } else { self.append(None) }
    }

    /// Writes the whole store into a file with this name, and syncs the file.
    fn write_snapshot(
        &mut self,
        name: &str,
        place: SavePlace,
        pace: RewritePace,
    ) -> io::Result<OwnFiles> {
        if_found(self.volume.remove(name))?;
        let file = self.volume.create(name)?;
        let former_ids = self.host.former_ids();
        let (mut writer, seen, node) = self.host.ask(|store, _| {
            let writer = SnapshotWriter::new(store, self.cluster, &former_ids);
            (writer, vector_in_snapshot(store), store.node())
        });

        let mut file = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, file);
        self.copy_store(&mut writer, &mut file, pace)?;
        file.flush()?;
        let snapshot_id = file.get_mut().sync()?;

        let pair = FilePair::new(place.name, snapshot_id, writer.checksum(), Some(node));
        Ok(OwnFiles::new(pair, seen, Vec::new()))
    }

    /// Runs the writer to its end, one step for each lock of the store.
    fn copy_store(
        &mut self,
        writer: &mut SnapshotWriter,
        file: &mut BufWriter<Box<dyn WrittenFile>>,
        pace: RewritePace,
    ) -> io::Result<()> {
        let mut burst_bytes = 0;
        loop {
            let mut has_more = false;
            let mut is_draining = false;
            let mut urgency = Urgency::Never;
            self.host.with_store(&mut |store, wall| {
                has_more = writer.step(store, wall);
                is_draining = store.is_draining();
                urgency = store.urgency();
            });
            burst_bytes += writer.flush(file)?;

            if !has_more {
                return Ok(());
            }
            if pace == RewritePace::InOneGo {
                continue;
            }

            let due_ms = self.schedule.append_due_ms(urgency);
            let is_journal_due = due_ms.is_some_and(|due_ms| due_ms <= self.host.uptime_ms());
            if is_journal_due {
                let snapshot = OpenSnapshot { writer, file };
                self.append(Some(snapshot))?;
            }
            if burst_bytes >= BURST_BYTES && !is_draining {
                // One long sync of the whole snapshot at the end would keep the journal waiting.
                file.get_mut().sync()?;
                self.host.pause(PAUSE_MS);
                burst_bytes = 0;
            }
        }
    }
}

/// Whose files, if any, a new snapshot replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replaced {
    Own,
    Others,
}

/// How the changes get onto the disk.
#[derive(Clone, Copy)]
enum SaveMethod {
    /// They are appended to the journal.
    Append,
    /// A new snapshot replaces the old one and its journal.
    Rewrite(RewritePace),
}

/// How a new snapshot is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RewritePace {
    /// Without pauses, and nothing else meanwhile.
    InOneGo,
    /// With pauses. That takes a while, so changes go to the journal before and meanwhile.
    InBackground,
}

/// The state of the store at the beginning of a save.
struct DirtyChanges {
    has_any: bool,
    /// Whether an append is not enough. The journal has no record for an entry that the store has
    /// dropped without a tombstone, and a restore would bring that entry back.
    needs_snapshot: bool,
    /// Whether a restore might have no room for the files after another append. The files still
    /// hold the tombstones that the store has purged, and whose room other entries have taken.
    may_outgrow_quota: bool,
    /// About what the dirty entries would add to the journal.
    changed_bytes: u64,
    /// About how long a new snapshot would be.
    snapshot_bytes: u64,
    /// The size of the map as the quota counts it.
    store_bytes: u64,
}

impl DirtyChanges {
    /// Measures the store, and clears the store's note of a lost entry.
    fn take(host: &mut dyn SaverHost) -> Self {
        host.ask(|store, _| {
            // The margin is for the entries that arrive during the append.
            let max_bytes = store.size().max_bytes;
            let most_bytes = restorable_bytes(max_bytes).min(store.capacity().file_bound.bytes());
            let safe_bytes = most_bytes.saturating_sub(max_bytes / 8);
            let dropped_bytes = store.dirty.dropped().bytes;

            Self {
                has_any: store.urgency() > Urgency::Never,
                needs_snapshot: store.dirty.take_lost_entry(),
                may_outgrow_quota: dropped_bytes > 0 && store.bytes() + dropped_bytes > safe_bytes,
                changed_bytes: store.dirty.bytes(),
                snapshot_bytes: store.disk_bytes(),
                store_bytes: store.bytes(),
            }
        })
    }

    /// How a running node best brings these files up to date.
    fn method(&self, files: &FilePair, free_bytes: u64) -> SaveMethod {
        if self.may_outgrow_quota {
            return SaveMethod::Rewrite(RewritePace::InOneGo);
        }
        let journal_bytes = files.journal_end().bytes + self.changed_bytes;

        // The journal must not take the room that the next snapshot will need, since the journal
        // cannot be removed before that snapshot is written. The map may grow to half the volume by
        // then, so the files must leave as much room free as they take.
        let next_snapshot_bytes = self.snapshot_bytes.max(files.bytes() + self.changed_bytes);
        let needed_bytes = self.changed_bytes + next_snapshot_bytes + OVERHEAD_BYTES;
        let Some(spare_bytes) = free_bytes.checked_sub(needed_bytes) else {
            return SaveMethod::Rewrite(RewritePace::InOneGo);
        };

        if journal_bytes <= self.max_journal_bytes(files.snapshot().bytes) && !self.needs_snapshot {
            return SaveMethod::Append;
        }

        let is_large = self.snapshot_bytes > BURST_BYTES as u64;
        let is_mostly_saved = 2 * self.changed_bytes < self.snapshot_bytes;
        let has_room_for_more_changes = spare_bytes > self.snapshot_bytes;
        if is_large && is_mostly_saved && has_room_for_more_changes {
            SaveMethod::Rewrite(RewritePace::InBackground)
        } else {
            SaveMethod::Rewrite(RewritePace::InOneGo)
        }
    }

    /// How long the journal may grow. All files together have a budget of twice the map's size. The
    /// journal gets what the old and a new snapshot leave of that budget, but at most the length of
    /// a snapshot. The minimum length overrides both limits.
    fn max_journal_bytes(&self, old_snapshot_bytes: u64) -> u64 {
        let budget_bytes = 2 * self.store_bytes;
        let left_bytes = budget_bytes.saturating_sub(old_snapshot_bytes + self.snapshot_bytes);

        let min_bytes = MIN_JOURNAL_BYTES.max(self.snapshot_bytes / MIN_JOURNAL_DIVISOR);
        left_bytes.min(self.snapshot_bytes).max(min_bytes)
    }
}

/// Whether a new snapshot has a journal waiting under [its temporary name](next_journal_of).
#[derive(PartialEq, Eq)]
enum NewJournal {
    NotNeeded,
    Written,
    /// It is begun once the snapshot is in place.
    Postponed,
}

/// The snapshot's format has no place for receipts and expiry watermarks, so they go into a new
/// journal before the old journal is given up.
fn begin_journal_with_receipts(
    new: &mut OwnFiles,
    volume: &mut dyn Volume,
    host: &mut dyn SaverHost,
) -> NewJournal {
    // On a nearly full volume, there may be room for the journal only once the old files are
    // removed. So if this fails, the snapshot is put in place all the same.
    let name = next_journal_of(new.pair().name());
    let mut with_journal = new.clone();
    let _ = volume.remove(&name);
    if with_journal.append_to(&name, volume, host, None).is_err() {
        return NewJournal::Postponed;
    }

    *new = with_journal;
    NewJournal::Written
}

fn expect_unchanged(files: Option<FilePair>, volume: &mut dyn Volume) -> io::Result<()> {
    if files.is_none_or(|files| files.is_unchanged(volume)) { Ok(()) } else { Err(overtaken()) }
}

fn remove_journals(volume: &mut dyn Volume, snapshot: &str) -> io::Result<()> {
    if_found(volume.remove(&journal_of(snapshot)))?;
    if_found(volume.remove(&next_journal_of(snapshot)))?;
    Ok(())
}
