//! The store's side of restoring: filling a new store from the snapshot and the journal that an
//! earlier process wrote.

use super::countdown::Wait;
use super::entry::Entry;
use super::isolation::Checkpoint;
use super::map::Store;
use super::merge::Merged;
use super::recent_updates::RecentUpdates;
use super::shards::{SHARDS, shard_of};
use super::version::Version;

impl Store {
    /// Merges a record from disk, under a quota that is raised by half. The shards of a snapshot
    /// are copied at different moments, so together they may exceed what the store ever held.
    pub(crate) fn restore(&mut self, record: Entry, wall_ms: u64) -> Merged {
        let quota = self.limits.max_store_bytes;
        self.limits.max_store_bytes = quota.saturating_add(quota / 2);

        let record = self.note_arrival(record, wall_ms);
        let merged = self.store_if_newer(record, wall_ms);

        self.limits.max_store_bytes = quota;
        merged
    }

    /// Repeats the purges that the journal's writer had made by `horizon_ms`. That time comes from
    /// the journal, since our own clock may be wrong after a reboot.
    pub(crate) fn replay_purges(&mut self, horizon_ms: u64, was_out_of_touch: bool) {
        let waits = Wait::that_may_end(was_out_of_touch);
        while self.purge_due(waits, horizon_ms) > 0 {}

        // The writer has also purged early wherever it was above its quota.
        let needed_bytes = 0;
        self.reclaim(needed_bytes, self.limits.max_store_bytes);
    }

    /// Continues the revisions and checkpoints of the process whose records have just been
    /// restored.
    pub(crate) fn resume_history(&mut self, revision: u64, checkpoints: &[Checkpoint]) {
        self.revision = self.checkpoints.resume(revision, checkpoints);
    }

    /// Marks the value for the record's key as one to drop, or takes that mark off, if `decide`
    /// says so for the entry's version. Nothing is being saved yet, so the mark of saves is free.
    pub(crate) fn doom(&mut self, record: &Entry, decide: impl Fn(Version) -> Option<bool>) {
        let hash = record.hash();
        let Some(entry) = self.shards[shard_of(hash)].get_mut(hash, record.key_bytes()) else {
            return;
        };
        if let Some(is_doomed) = decide(entry.version) {
            entry.set_taken(is_doomed && !entry.is_tombstone());
        }
    }

    /// Purges the entries that [`Store::doom`] has marked.
    pub(crate) fn drop_doomed(&mut self) {
        for shard in 0..SHARDS {
            let doomed = self.shards[shard].taken();
            let keys: Vec<String> = doomed.map(|entry| entry.key().to_owned()).collect();
            for key in keys {
                self.purge(&key);
            }
        }
    }

    /// Takes the marks of [`Store::doom`] off.
    pub(crate) fn spare_doomed(&mut self) {
        for shard in &mut self.shards {
            shard.taken().for_each(|entry| entry.set_taken(false));
        }
    }

    /// Ends a restore, and moves the clock past the `newest` restored version. The writer's clock
    /// stands in for our wall clock, which may still show 1970 after a reboot.
    pub(crate) fn finish_restore(&mut self, writer_clock_ms: u64, newest: Option<Version>) {
        // What came from disk is neither news for peers nor a change to save.
        self.recent_updates = RecentUpdates::default();
        self.mark_proof_saved();

        // The earlier process may have ended before any peer had its deletions.
        self.touch.set_lost();

        if let Some(newest) = newest {
            self.clock.observe(newest, writer_clock_ms);
        }
    }
}
