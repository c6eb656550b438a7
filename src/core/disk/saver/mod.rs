//! When and how the map is written: changes go to the journal, and a new snapshot replaces a long one.
//!
//! Whenever the power fails, the volume holds a whole snapshot and a valid beginning of its journal.

use super::contents::{Rejection, checkpoint_lines, progress_lines};
use super::journal::{FULL_BATCH_BYTES, JournalEnd, node_lines, receipt_line};
use super::restore::{Source, Sources, set_aside};
use super::snapshot::{self, SNAPSHOT_BUFFER_BYTES, SNAPSHOT_STEP_BYTES, SnapshotWriter};
use super::volume::{CURRENT, NEXT_JOURNAL, Volume, WrittenFile, if_found, journal_of};
use crate::core::gossip::Recovery;
use crate::core::store::{Receipt, Store, Urgency};
use crate::core::wire::{write_record, write_seen};
use std::io::{self, BufWriter, ErrorKind, Write};

/// The least time between two saves, unless `SNAPSHOT_INTERVAL` is set. It leaves the disk a quarter of
/// the second within which a write is to be on it.
const SOON_MS: u64 = 750;

/// A journal may always grow this long, or to this part of the snapshot. That bounds how often a byte of
/// changes is paid for with a new snapshot.
const MIN_JOURNAL_BYTES: u64 = 64 * 1024;
const MIN_JOURNAL_PART: u64 = 16;

/// What whole blocks, heads and trailers take beyond the records.
const SPARE_BYTES: u64 = 32 * 1024;

/// A snapshot in the background pauses after each burst, to leave the store and the processor to
/// requests. Bursts are few and long, because each wake-up may push a request off its core.
const BURST_BYTES: usize = 2 * 1024 * 1024;
const PAUSE_MS: u64 = 64;

/// The node whose map is saved.
pub trait Host {
    /// Locks the store for one short step, which is given the wall clock.
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, u64));

    fn recovery(&self) -> Recovery;

    fn age_ms(&self) -> u64;

    fn pause(&mut self, ms: u64);
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    Running,
    /// The last save leaves everything in the snapshot, since release 0.2.0 reads no journal.
    Exit,
}

/// Writes the files. Only the process that holds the volume's lock has one.
pub struct Saver {
    cluster: Box<str>,
    /// `SNAPSHOT_INTERVAL`, and the same or less for changes that last.
    interval_ms: u64,
    soon_ms: u64,
    /// When the last save began.
    saved_at_ms: u64,
    /// The pause before the next attempt, if the last one failed.
    retry_ms: Option<u64>,
    /// What the next changes are appended to. Without it, a new snapshot is due.
    base: Option<Base>,
    /// The current files as they were at the start, if they were read.
    as_read: Option<Source>,
    /// Why the current snapshot has to be set aside before it is replaced, if it has.
    in_the_way: Option<Rejection>,
    /// Files that were set aside and are now part of the map. They go once that is saved.
    merged: Vec<Source>,
}

/// Files that hold everything but the entries which are marked as unsaved.
struct Base {
    files: Source,
    /// The seen revisions and the receipts in them.
    seen: Vec<(u32, u64)>,
    receipts: Vec<Receipt>,
    /// Whether the journal has a batch of this process, and so names its predecessors.
    has_own_batch: bool,
}

/// How much there is to write.
#[derive(Default)]
struct Backlog {
    has_changes: bool,
    has_lost_entry: bool,
    changed_bytes: u64,
    /// The map on disk, and as the quota counts it.
    snapshot_bytes: u64,
    store_bytes: u64,
}

impl Saver {
    /// `store` is what was restored from `sources`, or empty.
    pub fn new(
        cluster: &str,
        interval_ms: u64,
        is_interval_set: bool,
        store: &Store,
        sources: Sources,
    ) -> Self {
        let Sources { read: mut merged, mut rejected } = sources;
        let as_read = merged.last().copied().filter(|source| source.name == CURRENT);
        merged.retain(|source| source.name != CURRENT);

        // After a merge, no file has the whole map.
        let current = as_read.filter(|_| merged.is_empty());
        let in_the_way = rejected.iter().position(|(name, _)| *name == CURRENT);
        Self {
            cluster: cluster.into(),
            interval_ms,
            soon_ms: if is_interval_set { interval_ms } else { SOON_MS },
            saved_at_ms: 0,
            retry_ms: None,
            base: current.map(|files| Base {
                files,
                seen: store.seen_revisions.all().collect(),
                receipts: store.receipts.all().to_vec(),
                has_own_batch: false,
            }),
            as_read,
            in_the_way: in_the_way.map(|index| rejected.swap_remove(index).1),
            merged,
        }
    }

    /// Call this on getting the lock from another pod, which may have written anything meanwhile.
    pub fn take_over(&mut self, volume: &mut dyn Volume, has_met_peers: bool) {
        // Every reason but its size can be found again in the file's head.
        let is_too_large = matches!(self.in_the_way, Some(Rejection::TooLarge));
        if is_too_large || self.as_read.is_some_and(|files| files.is_unchanged(volume)) {
            return;
        }

        self.in_the_way = match if_found(volume.open(CURRENT)) {
            Ok(None) => None,
            Ok(Some((mut file, _))) => {
                let head =
                    snapshot::read_head(&mut snapshot::Input::new(&mut *file), Some(&self.cluster));
                head.err().or((!has_met_peers).then_some(Rejection::Unmerged))
            }
            Err(error) => Some(Rejection::Unreadable(error)),
        };
    }

    /// Why the current snapshot is still to be set aside, if it is.
    pub fn in_the_way(&self) -> Option<&Rejection> {
        self.in_the_way.as_ref()
    }

    /// Sets the current snapshot aside if it must not be replaced. Returns its new name, and why.
    pub fn clear_the_way(
        &mut self,
        volume: &mut dyn Volume,
    ) -> io::Result<Option<(&'static str, Rejection)>> {
        let Some(rejection) = &self.in_the_way else { return Ok(None) };
        let name = if_found(set_aside(volume, rejection))?;
        Ok(name.zip(self.in_the_way.take()))
    }

    /// When to save next, if there is anything to save.
    pub fn due_ms(&self, urgency: Urgency) -> Option<u64> {
        let pause_ms = match urgency {
            _ if self.base.is_none() => self.retry_ms.unwrap_or(self.soon_ms),
            Urgency::Soon => self.soon_ms,
            Urgency::Eventually => self.interval_ms,
            Urgency::Never => return None,
        };
        Some(self.saved_at_ms + pause_ms)
    }

    /// Notes that a save has failed, or could not even begin. Only a new snapshot can follow that.
    pub fn failed(&mut self, now_ms: u64) {
        self.base = None;
        self.saved_at_ms = now_ms;
        self.retry_ms = Some(self.retry_ms.map_or(self.soon_ms, |ms| self.interval_ms.min(2 * ms)));
    }

    /// Brings the files up to date. Returns whether there was anything to write.
    pub fn save(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<bool> {
        let began_ms = host.age_ms();
        let result = self.write_what_is_due(volume, host, occasion);
        match result {
            Ok(true) => self.saved_at_ms = self.saved_at_ms.max(began_ms),
            Ok(false) => {}
            Err(_) => self.failed(began_ms),
        }
        result
    }

    fn write_what_is_due(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<bool> {
        let backlog = Backlog::of(host);
        // An older release, a pod on a file system without locks, or a person may have touched the files.
        self.base.take_if(|base| !base.files.is_unchanged(volume));
        let Some(Base { files, .. }) = &self.base else {
            return self.rewrite_alone(volume, host, &backlog).map(|()| true);
        };

        let journal_bytes = files.journal_end.bytes;
        if !backlog.has_changes && (occasion == Occasion::Running || journal_bytes == 0) {
            return Ok(false);
        }

        // What is free once the changes and a new snapshot are on the volume too.
        let needed_bytes = backlog.changed_bytes + backlog.snapshot_bytes + SPARE_BYTES;
        let spare_bytes = volume.free_bytes().checked_sub(needed_bytes);
        let is_long =
            journal_bytes + backlog.changed_bytes > backlog.journal_limit(files.snapshot.bytes);

        if occasion == Occasion::Exit || spare_bytes.is_none() {
            self.rewrite_alone(volume, host, &backlog)?;
        } else if !is_long && !backlog.has_lost_entry {
            self.append(volume, host, None)?;
        } else if backlog.is_large_and_mostly_saved() && spare_bytes > Some(backlog.snapshot_bytes)
        {
            // This takes a while, so the journal goes on beside it.
            self.append(volume, host, None)?;
            self.rewrite(volume, host)?;
        } else {
            self.rewrite_alone(volume, host, &backlog)?;
        }
        Ok(true)
    }

    /// Appends all marked entries to the journal, and to the snapshot that is being written.
    ///
    /// The journal must not claim too much. So the seen revisions are taken before the first record and
    /// written after the last, together with a revision that is taken only then.
    fn append(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        snapshot: Option<(&mut SnapshotWriter, &mut dyn Write)>,
    ) -> io::Result<()> {
        self.append_to(&journal_of(CURRENT), volume, host, snapshot)
    }

    fn append_to(
        &mut self,
        name: &str,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        mut snapshot: Option<(&mut SnapshotWriter, &mut dyn Write)>,
    ) -> io::Result<()> {
        let Some(base) = &mut self.base else { return Ok(()) };
        let end = &mut base.files.journal_end;
        let is_new = end.bytes == 0;
        let mut file =
            if is_new { volume.create(name)? } else { volume.extend(name, end.bytes)? };

        self.saved_at_ms = host.age_ms();
        let mut seen = Vec::new();
        let mut beginning = String::new();
        let mut cursor = Default::default();
        host.with_store(&mut |store, wall_ms| {
            seen = store.seen();
            beginning = node_lines(store, wall_ms);
            cursor = store.begin_saving();
        });

        let mut batch = Vec::new();
        let mut has_more = true;
        while has_more {
            let step_start = batch.len();
            let mut records = 0;
            host.with_store(&mut |store, _| {
                has_more = store.take_unsaved(&mut cursor, &mut |entry| {
                    write_record(&mut batch, entry);
                    records += 1;
                    batch.len() < step_start + SNAPSHOT_STEP_BYTES
                });
            });
            if let Some((writer, out)) = &mut snapshot {
                writer.add_records(*out, &batch[step_start..], records)?;
            }
            if batch.len() >= FULL_BATCH_BYTES {
                end.append(&mut file, &std::mem::take(&mut batch))?;
            }
        }

        let is_news = |revision: &&(u32, u64)| !base.seen.contains(revision);
        write_seen(&mut batch, &Vec::from_iter(seen.iter().filter(is_news).copied()));
        let former_ids =
            if base.has_own_batch { Vec::new() } else { host.recovery().ids_to_save() };
        host.with_store(&mut |store, wall_ms| {
            batch.extend(beginning.bytes());
            batch.extend(progress_lines(store, &former_ids, wall_ms).bytes());
            if is_new {
                batch.extend(checkpoint_lines(store).bytes());
            }

            let is_saved = |receipt: &Receipt| base.receipts.contains(receipt);
            for receipt in store.receipts.all().iter().filter(|receipt| !is_saved(receipt)) {
                batch.extend(receipt_line(receipt).bytes());
            }
            base.receipts = store.receipts.all().to_vec();
        });
        end.append(&mut file, &batch)?;

        base.files.journal = Some(file.sync()?);
        // Once a process, since the one that made the file may have died before it got this far.
        if !base.has_own_batch {
            volume.sync_folder()?;
        }
        base.has_own_batch = true;
        base.seen = seen;
        Ok(())
    }

    /// Writes a new snapshot without pauses, and nothing else meanwhile.
    fn rewrite_alone(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        backlog: &Backlog,
    ) -> io::Result<()> {
        self.base = None;
        self.clear_the_way(volume)?;
        let Err(error) = self.rewrite(volume, host) else { return Ok(()) };

        // If it is the journal that takes the room, risking it for a moment beats never saving again.
        let journal = journal_of(CURRENT);
        let journal_bytes = volume.identify(&journal).map_or(0, |id| id.bytes);
        let would_fit = volume.free_bytes() + journal_bytes >= backlog.snapshot_bytes;
        if error.kind() != ErrorKind::StorageFull || journal_bytes == 0 || !would_fit {
            return Err(error);
        }
        volume.remove(&journal)?;
        self.rewrite(volume, host)
    }

    /// Replaces the snapshot atomically, and begins a new journal.
    fn rewrite(&mut self, volume: &mut dyn Volume, host: &mut dyn Host) -> io::Result<()> {
        // Each process has its own, so that nobody puts another's half-written file in place.
        let mut temporary = String::new();
        host.with_store(&mut |store, _| temporary = format!(".tmp-{:08x}", store.node()));

        let written = volume.create(&temporary).and_then(|file| self.write(volume, host, file));
        self.base = Some(written.inspect_err(|_| drop(volume.remove(&temporary)))?);

        // The snapshot has no place for receipts, so its journal has to be there first.
        let mut has_receipts = false;
        host.with_store(&mut |store, _| has_receipts = !store.receipts.all().is_empty());
        let journal = has_receipts.then(|| self.append_to(NEXT_JOURNAL, volume, host, None));

        volume.rename(&temporary, CURRENT).inspect_err(|_| drop(volume.remove(&temporary)))?;
        volume.sync_folder()?;

        // Only now is what these hold safe in the snapshot.
        if let Some(Ok(())) = journal {
            volume.rename(NEXT_JOURNAL, &journal_of(CURRENT))?;
            // Later batches must not be left behind in a file that the next rewrite begins anew.
            volume.sync_folder()?;
        } else {
            if_found(volume.remove(&journal_of(CURRENT)))?;
            if_found(volume.remove(NEXT_JOURNAL))?;
        }
        for source in std::mem::take(&mut self.merged) {
            if source.is_unchanged(volume) {
                volume.remove(source.name)?;
                if_found(volume.remove(&journal_of(source.name)))?;
                volume.sync_folder()?;
            }
        }
        journal.transpose()?;
        self.retry_ms = None;
        Ok(())
    }

    fn write(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        file: Box<dyn WrittenFile>,
    ) -> io::Result<Base> {
        if self.base.is_none() {
            unmark_all(host);
        }
        let recovery = host.recovery();
        let mut writer = SnapshotWriter::default();
        let mut seen = Vec::new();
        host.with_store(&mut |store, _| {
            writer = SnapshotWriter::new(store, &self.cluster, &recovery);
            seen = store.seen();
        });

        let mut file = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, file);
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
            burst_bytes += writer.flush(&mut file)?;
            if !has_more {
                break;
            }
            if self.base.is_none() {
                continue;
            }

            if self.due_ms(urgency).is_some_and(|due_ms| due_ms <= host.age_ms()) {
                self.append(volume, host, Some((&mut writer, &mut file)))?;
            }
            if burst_bytes >= BURST_BYTES && !is_draining {
                // Syncing all of it at the end would keep the journal waiting.
                file.get_mut().sync()?;
                host.pause(PAUSE_MS);
                burst_bytes = 0;
            }
        }

        file.flush()?;
        let snapshot = file.get_mut().sync()?;
        let journal_end = JournalEnd::after_snapshot(writer.checksum());
        let files = Source { name: CURRENT, snapshot, journal: None, journal_end };
        Ok(Base { files, seen, receipts: Vec::new(), has_own_batch: false })
    }
}

/// For a snapshot that begins after this, and so will have these entries.
fn unmark_all(host: &mut dyn Host) {
    let mut cursor = Default::default();
    host.with_store(&mut |store, _| cursor = store.begin_saving());

    let mut has_more = true;
    while has_more {
        host.with_store(&mut |store, _| has_more = store.take_unsaved(&mut cursor, &mut |_| true));
    }
}

impl Backlog {
    fn of(host: &mut dyn Host) -> Self {
        let mut backlog = Self::default();
        host.with_store(&mut |store, _| {
            backlog = Self {
                has_changes: store.urgency() > Urgency::Never,
                has_lost_entry: store.unsaved.take_lost_entry(),
                changed_bytes: store.unsaved.bytes,
                snapshot_bytes: store.disk_bytes(),
                store_bytes: store.bytes(),
            };
        });
        backlog
    }

    /// The journal gets what two snapshots leave of twice the map's size, but no more than one of them.
    fn journal_limit(&self, old_snapshot_bytes: u64) -> u64 {
        let left_bytes =
            (2 * self.store_bytes).saturating_sub(old_snapshot_bytes + self.snapshot_bytes);
        left_bytes
            .clamp(self.snapshot_bytes / MIN_JOURNAL_PART, self.snapshot_bytes)
            .max(MIN_JOURNAL_BYTES)
    }

    fn is_large_and_mostly_saved(&self) -> bool {
        self.snapshot_bytes > BURST_BYTES as u64 && 2 * self.changed_bytes < self.snapshot_bytes
    }
}
