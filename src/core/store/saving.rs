//! The store's side of saving: a walk over the entries that are marked as
//! [unsaved](super::unsaved), in short steps between which the store can be unlocked.
//!
//! The walk *takes* each entry: it marks the entry as saved before the disk has it, so that a later
//! change shows. If the save fails, the entries are put back. A process that leaves the writing to
//! another takes its entries too, and then ticks them off as it finds them in the other's files.

use super::entry::Entry;
use super::map::Store;
use super::shards::{Cursor, SHARDS, shard_of};
use super::unsaved::{Duty, NOT_ON_DISK_BYTES, Urgency, urgency_beside};
use super::version::Version;

/// A position in the walk over all unsaved entries.
#[derive(Default)]
pub struct UnsavedCursor {
    shard: usize,
    /// The position within that shard; `None` until the walk has entered it.
    within: Option<Cursor>,
    /// The shards that the walk has entered.
    entered: Vec<usize>,
    /// How urgent the changes were when the walk began.
    urgency: Urgency,
    /// The newest version among the entries that the walk has taken.
    newest: Option<Version>,
}

impl Store {
    /// About how long a snapshot would be.
    pub fn disk_bytes(&self) -> u64 {
        self.bytes - NOT_ON_DISK_BYTES * self.root.count as u64
    }

    /// How soon the store should be saved.
    pub fn urgency(&self) -> Urgency {
        let mut urgency = self.unsaved.urgency;
        if self.unsaved.duty == Duty::Everything {
            urgency = urgency.max(self.urgency_of_proof());
        }
        if self.unsaved.deferred.due_ms().is_some() {
            urgency = urgency.max(Urgency::Eventually);
        }
        urgency
    }

    /// Begins a walk that meets every entry which is unsaved now, unless the entry is purged first.
    pub fn begin_saving(&mut self) -> UnsavedCursor {
        let cursor = UnsavedCursor { urgency: self.urgency(), ..UnsavedCursor::default() };
        self.unsaved.note_taken();
        self.mark_proof_saved();
        cursor
    }

    /// Takes one step of the walk: visits unsaved entries of one shard and marks them as saved,
    /// until `visit` returns false. Returns whether another step is needed.
    pub fn take_unsaved(
        &mut self,
        cursor: &mut UnsavedCursor,
        visit: &mut dyn FnMut(&Entry) -> bool,
    ) -> bool {
        if cursor.within.is_none() {
            let marked_shards = &mut self.unsaved.marked_shards;
            let Some(shard) = (cursor.shard..SHARDS).find(|&shard| marked_shards[shard]) else {
                return false;
            };

            // Unmarked on entering, so that a change behind the cursor marks the shard again.
            marked_shards[shard] = false;
            cursor.shard = shard;
            cursor.entered.push(shard);

            // What an earlier walk took is on the disk by now, or was put back.
            self.shards[shard].taken().for_each(|entry| entry.set_taken(false));
        }

        let within = cursor.within.get_or_insert_default();
        while let Some(entry) = self.shards[cursor.shard].next_unsaved(within) {
            self.unsaved.set_mark(cursor.shard, entry, false);
            entry.set_taken(true);
            cursor.newest = cursor.newest.max(Some(entry.version));

            let wants_more = visit(entry);
            if !wants_more {
                return true;
            }
        }

        cursor.shard += 1;
        cursor.within = None;
        true
    }

    /// Takes one step of undoing the latest walk, whose save has failed: marks the entries that it
    /// took from one shard as unsaved again. Returns whether another step is needed.
    pub fn put_back(&mut self, cursor: &mut UnsavedCursor) -> bool {
        self.unsaved.urgency = self.unsaved.urgency.max(cursor.urgency);
        let Some(shard) = cursor.entered.pop() else { return false };

        // The walk may have ended in the middle of this shard.
        self.unsaved.marked_shards[shard] = true;
        for entry in self.shards[shard].taken() {
            self.unsaved.set_mark(shard, entry, true);
        }
        true
    }

    /// Notes that another process has saved this record, after the walk `taken` has ended.
    pub fn tick_off(&mut self, record: &Entry, taken: &UnsavedCursor, wall_ms: u64) {
        self.unsaved.deferred.settle(record);

        let now_ms = self.cluster_time_ms(wall_ms);
        let hash = record.hash();
        let shard = shard_of(hash);
        let Some(entry) = self.shards[shard].get_mut(hash, record.key_bytes()) else { return };

        let is_saved = record.version >= entry.version
            || urgency_beside(entry, Some(record), now_ms) < Urgency::Soon;
        if is_saved {
            self.unsaved.set_mark(shard, entry, false);
        }

        // A key that keeps changing is never on disk as it is now, but soon newer than it was.
        if is_saved || Some(record.version) >= taken.newest {
            entry.set_taken(false);
        }
    }

    /// Takes one step of finding out whether all entries of a walk are ticked off, and drops a
    /// shard from the walk once its entries are. Returns the answer, or `None` for another step.
    pub fn is_all_ticked_off(&mut self, taken: &mut UnsavedCursor) -> Option<bool> {
        let Some(&shard) = taken.entered.last() else { return Some(true) };
        if self.shards[shard].taken().next().is_some() {
            return Some(false);
        }

        taken.entered.pop();
        None
    }

    /// Leaves only those marks in a shard that a narrower [`Duty`] calls for. What the last save took
    /// is marked again, since the pod that saves from now on may have missed that.
    pub fn narrow_marks(&mut self, shard: usize, wall_ms: u64) {
        let now_ms = self.cluster_time_ms(wall_ms);
        for entry in self.shards[shard].entries_mut() {
            let is_open = entry.is_unsaved() || entry.was_taken();
            if is_open {
                let is_our_duty =
                    self.unsaved.duty.calls_for_mark(entry, urgency_beside(entry, None, now_ms));
                self.unsaved.set_mark(shard, entry, is_our_duty);
            }
        }
    }

    /// How soon to save what we have learned about who has had which entries; see
    /// [`isolation`](super::isolation).
    fn urgency_of_proof(&self) -> Urgency {
        let of_seen =
            if self.seen_revisions.is_unsaved { Urgency::Eventually } else { Urgency::Never };
        of_seen.max(self.receipts.urgency)
    }

    pub(super) fn mark_proof_saved(&mut self) {
        self.seen_revisions.is_unsaved = false;
        self.receipts.urgency = Urgency::Never;
    }
}
