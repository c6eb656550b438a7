//! The two functions that change the map, [`Store::replace`] and [`Store::purge`].
//!
//! Every write, merge and expiry ends in one of them. They keep all that is derived from the
//! entries in step: digests, totals, indexes, logs and the expiry queue.

use super::changes::ChangeKind;
use super::countdown::countdowns;
use super::digest::key_hash;
use super::entry::{Entry, EntryState};
use super::map::Store;
use super::recent_updates::{TO_NOBODY, Update};
use super::shards::{Shard, shard_of};
use super::version::Version;

impl Store {
    /// Stores an entry whose key has this `hash`, and returns the key's previous entry.
    pub(super) fn replace(&mut self, hash: u64, mut entry: Entry, now_ms: u64) -> Option<Entry> {
        let old = self.shards[shard_of(hash)].get(hash, entry.key_bytes());
        let old_version = old.map(|old| old.version);

        self.order.note_change(&self.shards, hash, old, Some(&entry));
        self.newest.note_change(hash, old, Some(&entry));
        self.unsaved.note_stored(shard_of(hash), &mut entry, old, now_ms);
        if let Some(kind) = self.change_for_watchers(old, &entry, now_ms) {
            self.changes.note(entry.key(), kind);
        }

        // Only an expiry brings no newer version. Each node sees it for itself, so no peer is told.
        let has_merely_expired = old_version >= Some(entry.version);
        if !has_merely_expired {
            self.begin_revision(hash, &entry, old_version);
        }

        self.add_to_totals(hash, &entry);
        let allocated_bytes = entry.allocation().len();
        let old = self.change_shard(hash, |shard| shard.replace(hash, entry));

        self.compaction.note_allocated(allocated_bytes);
        self.compact_due_shards();
        old
    }

    /// Removes an entry without leaving a tombstone, as if it had never been here.
    pub fn purge(&mut self, key: &str) {
        let hash = key_hash(key);
        let removed = self.change_shard(hash, |shard| shard.remove(hash, key.as_bytes()));
        let Some(old) = removed else { return };
        self.compact_due_shards();

        self.order.note_change(&self.shards, hash, Some(&old), None);
        self.newest.note_change(hash, Some(&old), None);
        self.unsaved.note_purged(&old);
        if !old.is_tombstone() {
            self.changes.note(key, ChangeKind::Changed);
        }
    }

    /// What blocking queries and feeds are told when `new` replaces `old`, if anything.
    fn change_for_watchers(
        &self,
        old: Option<&Entry>,
        new: &Entry,
        now_ms: u64,
    ) -> Option<ChangeKind> {
        // Watchers learn of an expiry when the value becomes a tombstone, and not by the clock.
        // Until then an expired value is not gone for them.
        let was_gone = old.is_none_or(Entry::is_tombstone);
        if was_gone && new.is_tombstone() {
            return None;
        }

        let Some(old) = old else { return Some(ChangeKind::Changed) };
        if old.version >= new.version {
            return Some(ChangeKind::Expired);
        }

        // Readers no longer see an expired value, so writing it again is a change. The values are
        // compared only while somebody watches.
        let is_rewritten =
            self.changes.is_watched() && old.has_value(now_ms) && old.value() == new.value();
        Some(if is_rewritten { ChangeKind::Rewritten } else { ChangeKind::Changed })
    }

    /// Counts a new revision for an entry that peers may not have yet.
    fn begin_revision(&mut self, hash: u64, entry: &Entry, before: Option<Version>) {
        self.revision += 1;

        // Confirmations by peers matter for values, which an isolated node may have to drop, and
        // for early tombstones, which are kept until they are confirmed. Other tombstones must not
        // count: a node that returns from an isolation is sent old ones, and their old versions
        // would make all its newer values look unconfirmed.
        let needs_confirmation = !entry.is_tombstone() || entry.is_early_tombstone();
        if needs_confirmation {
            self.note_unconfirmed(entry.version);
        }
        if entry.state() == EntryState::Lasting {
            self.receipts.await_for(entry.version);
        }

        self.recent_updates.push(Update {
            hash,
            version: entry.version,
            before,
            revision: self.revision,
            from: None,
            height: TO_NOBODY,
        });
    }

    /// Notes that earlier confirmations by peers do not cover the entry with this version.
    fn note_unconfirmed(&mut self, version: Version) {
        self.checkpoints.note_stored(version);
        self.receipts.note_stored(version);

        let queue = &mut self.expiry_queue;
        queue.confirmed_before_ms = queue.confirmed_before_ms.min(version.ms());
    }

    /// Applies a `change` to the shard of `hash`, and returns the entry that it displaced.
    fn change_shard(
        &mut self,
        hash: u64,
        change: impl FnOnce(&mut Shard) -> Option<Entry>,
    ) -> Option<Entry> {
        let shard = &mut self.shards[shard_of(hash)];
        let digest_before = shard.digest();
        let displaced = change(shard);
        self.root.update(digest_before, shard.digest());

        let old = displaced?;
        self.remove_from_totals(hash, &old);
        self.compaction.note_freed(old.allocation().len());
        Some(old)
    }

    fn compact_due_shards(&mut self) {
        while let Some(due) = self.compaction.take_due_shard() {
            self.shards[due].compact();
        }
    }

    /// Counts an entry, and queues it for its expiry or purge.
    fn add_to_totals(&mut self, hash: u64, entry: &Entry) {
        self.bytes += entry.cost();
        if entry.is_tombstone() {
            self.tombstone_bytes += entry.cost();
        } else {
            self.live += 1;
        }

        if let Some(countdown) = countdowns(entry).next() {
            self.expiry_queue.insert(countdown, hash);
        }
    }

    /// Undoes [`Store::add_to_totals`] for an entry that has left its shard.
    fn remove_from_totals(&mut self, hash: u64, old: &Entry) {
        self.bytes -= old.cost();
        if old.is_tombstone() {
            self.tombstone_bytes -= old.cost();
        } else {
            self.live -= 1;
        }

        for countdown in countdowns(old) {
            // The key's new entry, or another key with this hash, may have the same countdown.
            let is_shared =
                self.with_hash(hash).flat_map(countdowns).any(|other| other == countdown);
            if !is_shared {
                self.expiry_queue.remove(countdown, hash);
            }
        }
    }
}
