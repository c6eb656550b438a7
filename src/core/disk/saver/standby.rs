//! A *standby* is a pod on a shared volume that leaves the saving to another pod, and checks that
//! its own writes reach the disk.
//!
//! The standby begins a flush of its dirty entries as a save does, but does not write them.
//! Instead it tails the other pods' files, and confirms each entry that it finds there as flushed.
//! So the standby trusts neither the lock nor gossip, and works beside a saving pod of any
//! release.
//!
//! A heartbeat is checked only after 30 to 60 s, and not at all if its TTL is at most 30 s. If two
//! pods that cannot reach each other have room for only one pair of files, they replace each
//! other's files, and each write can take the standby's whole wait.

use super::host::{SaveReason, SaverHost};
use crate::core::disk::contents::only_records;
use crate::core::disk::file_pair::FilePair;
use crate::core::disk::volume::{PLACES, Volume, if_found, journal_of};
use crate::core::store::{DirtyCursor, SHARDS, SaveScope};
use std::io;

/// How long a change may be overdue before the standby saves the map itself. A save to a slow
/// memory card takes up to 1.5 s.
const GIVE_UP_AFTER_MS: u64 = 2_500;

/// Each standby waits up to this much longer, as jitter. The first standby to give up then often
/// saves the writes of the others too.
const MAX_STAGGER_MS: u32 = 500;

/// How long a write usually takes to appear on disk. Once the awaited writes have been found, the
/// writes that were made meanwhile get this much more time. Only the age of the oldest of them is
/// known, and that write may be on disk already.
const USUAL_WAIT_MS: u64 = 1_250;

/// How long an exiting standby waits for the saving pod, whatever `SNAPSHOT_INTERVAL` is. It may
/// have to write a whole snapshot afterwards.
const GIVE_UP_AT_EXIT_MS: u64 = 1_500;

/// The pause between two polls of the files.
const LOOK_EVERY_MS: u64 = 500;
const EXIT_LOOK_EVERY_MS: u64 = 20;

pub(super) struct Standby {
    /// How far the files have been read.
    read: Vec<FilePair>,
    /// The entries that the standby is waiting to find on disk. Later changes stay dirty until
    /// these have all been found.
    flushing: Option<DirtyCursor>,
    /// Whether the standby has gone back to the start of the files to look for the flushing
    /// entries.
    has_started_over: bool,
    exit_began_ms: Option<u64>,
}

/// Whether this pod's writes are in the files of other pods.
pub(super) enum WriteStatus {
    Saved,
    Pending { look_again_ms: u64 },
    Overdue,
}

impl Standby {
    /// Starts following: from now on the store marks only the entries that `scope` covers as
    /// dirty. `read` are the files that were read already, which hold none of those entries.
    pub fn begin(host: &mut dyn SaverHost, scope: SaveScope, read: Vec<FilePair>) -> Self {
        host.with_store(&mut |store, _| store.dirty.set_scope(scope));
        for shard in 0..SHARDS {
            host.with_store(&mut |store, wall| store.narrow_dirty_set(shard, wall));
        }
        Self { read, flushing: None, has_started_over: false, exit_began_ms: None }
    }

    /// Stops following: from now on the store marks every change as dirty. Only a new snapshot
    /// saves the earlier changes that set no dirty bit.
    pub fn end(self, host: &mut dyn SaverHost) {
        host.with_store(&mut |store, _| store.dirty.set_scope(SaveScope::Everything));
        host.abort_flush(self.flushing.unwrap_or_default());
    }

    pub fn look(
        &mut self,
        cluster: &str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        reason: SaveReason,
    ) -> WriteStatus {
        let now_ms = host.uptime_ms();
        if reason == SaveReason::Exit {
            self.exit_began_ms.get_or_insert(now_ms);
        }

        let mut flushing = self.flushing.take().unwrap_or_else(|| host.flush_all());
        let mut is_saved = is_all_flushed(&mut flushing, host);
        for name in PLACES {
            if is_saved && !is_deferred_write_due(now_ms, host) {
                break;
            }
            // An error is ignored. The writes are then not found, so the standby will save them
            // itself in time.
            let _ = self.read_additions(name, cluster, &flushing, volume, host);
            is_saved = is_all_flushed(&mut flushing, host);
        }

        if !is_saved {
            self.flushing = Some(flushing);
            return self.wait(now_ms, host);
        }

        let has_later_writes = host.ask(|store, _| {
            store.dirty.shorten_wait(USUAL_WAIT_MS);
            store.dirty.bytes() > 0
        });
        if is_deferred_write_due(now_ms, host) {
            return self.wait(now_ms, host);
        }

        self.has_started_over = false;
        if has_later_writes {
            WriteStatus::Pending { look_again_ms: now_ms }
        } else {
            WriteStatus::Saved
        }
    }

    /// Decides whether to go on waiting, after a look that began at `looked_ms` has missed a write.
    fn wait(&mut self, looked_ms: u64, host: &mut dyn SaverHost) -> WriteStatus {
        let (node, overdue_ms) = host.ask(|store, _| (store.node(), store.dirty.overdue_ms()));
        let now_ms = host.uptime_ms();

        // The time since the look began does not count: the writes may have been saved meanwhile.
        let overdue_at_look_ms = overdue_ms.saturating_sub(now_ms - looked_ms);
        let stagger_ms = u64::from(node % MAX_STAGGER_MS);
        let limit_ms = GIVE_UP_AFTER_MS + stagger_ms;
        let exit_ends_ms =
            self.exit_began_ms.map(|began_ms| began_ms + GIVE_UP_AT_EXIT_MS + stagger_ms);

        if overdue_at_look_ms >= limit_ms || exit_ends_ms.is_some_and(|ms| looked_ms >= ms) {
            if std::mem::replace(&mut self.has_started_over, true) {
                return WriteStatus::Overdue;
            }

            // The entry's record may have been read from the files before the entry reached our
            // store. So the files are read once more from their start.
            self.read.clear();
            return WriteStatus::Pending { look_again_ms: now_ms };
        }

        let pause_ms =
            if self.exit_began_ms.is_some() { EXIT_LOOK_EVERY_MS } else { LOOK_EVERY_MS };
        let look_again_ms = now_ms + pause_ms.min(limit_ms.saturating_sub(overdue_ms));
        WriteStatus::Pending { look_again_ms }
    }

    /// Reads the records that were added to the files with this name, and stops waiting for their
    /// entries. The files are synced first, since their writer may hang between writing and
    /// syncing.
    fn read_additions(
        &mut self,
        name: &'static str,
        cluster: &str,
        flushing: &DirtyCursor,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        let index = self.read.iter().position(|pair| pair.name() == name);
        if index.is_some_and(|index| self.read[index].is_unchanged(volume)) {
            return Ok(());
        }
        let known = index.map(|index| self.read.remove(index));
        let Some(snapshot) = volume.identify(name) else { return Ok(()) };
        let known = known.filter(|known| known.snapshot() == snapshot);

        let journal = journal_of(name);
        let synced = volume.identify(&journal);
        if_found(volume.sync(&journal))?;
        if known.is_none_or(|known| known.journal_end().is_empty()) {
            // A snapshot is synced before it gets its name.
            volume.sync_folder()?;
        }

        let confirm_flushed = &mut only_records(|record| {
            host.with_store(&mut |store, wall| store.confirm_flushed(record, flushing, wall));
        });
        let pair = known.and_then(|known| known.read_on(volume, confirm_flushed)).or_else(|| {
            let (pair, _) = FilePair::read(volume, name, cluster, confirm_flushed).ok()??;
            Some(pair)
        });
        self.read.extend(pair);

        if volume.identify(&journal) != synced {
            volume.sync(&journal)?;
        }
        Ok(())
    }
}

fn is_deferred_write_due(uptime_ms: u64, host: &mut dyn SaverHost) -> bool {
    let due_ms = host.ask(|store, _| store.dirty.deferred_due_ms());
    due_ms.is_some_and(|due_ms| due_ms <= uptime_ms)
}

fn is_all_flushed(flushing: &mut DirtyCursor, host: &mut dyn SaverHost) -> bool {
    loop {
        if let Some(answer) = host.ask(|store, _| store.is_all_flushed(flushing)) {
            return answer;
        }
    }
}
