//! The store's side of saving: a walk over the entries that are marked as
//! [unsaved](super::unsaved), in short steps between which the store can be unlocked.
//!
//! The walk *takes* each entry: it marks the entry as saved before the disk has it, so that a later
//! change shows. If the save fails, the entries are put back.

use super::entry::Entry;
use super::map::Store;
use super::shards::{Cursor, SHARDS};
use super::unsaved::{NOT_ON_DISK_BYTES, Urgency, unsaved_bytes};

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
}

impl Store {
    /// About how long a snapshot would be.
    pub fn disk_bytes(&self) -> u64 {
        self.bytes - NOT_ON_DISK_BYTES * self.root.count as u64
    }

    /// How soon the store should be saved.
    pub fn urgency(&self) -> Urgency {
        if self.unsaved.is_tracked && self.has_unsaved_proof() {
            self.unsaved.urgency.max(Urgency::Eventually)
        } else {
            self.unsaved.urgency
        }
    }

    /// Begins a walk that meets every entry which is unsaved now, unless the entry is purged first.
    pub fn begin_saving(&mut self) -> UnsavedCursor {
        let cursor = UnsavedCursor { urgency: self.urgency(), ..UnsavedCursor::default() };

        // The walk saves only entries that exist. A purge that needs a new snapshot stays urgent.
        self.unsaved.urgency =
            if self.unsaved.has_lost_entry { Urgency::Soon } else { Urgency::Never };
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
            self.unsaved.bytes -= unsaved_bytes(entry);
            entry.set_unsaved(false);
            entry.set_taken(true);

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

        self.unsaved.marked_shards[shard] = true;
        for entry in self.shards[shard].taken().filter(|entry| !entry.is_unsaved()) {
            entry.set_unsaved(true);
            self.unsaved.bytes += unsaved_bytes(entry);
        }
        true
    }

    /// Whether we have learned more about who has had which entries; see
    /// [`isolation`](super::isolation).
    fn has_unsaved_proof(&self) -> bool {
        self.seen_revisions.is_unsaved || self.receipts.is_unsaved
    }

    pub(super) fn mark_proof_saved(&mut self) {
        self.seen_revisions.is_unsaved = false;
        self.receipts.is_unsaved = false;
    }
}
