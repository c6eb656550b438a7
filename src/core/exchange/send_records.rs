//! Writes the records that the comparison has queued, one key hash at a time.
//!
//! A record that is longer than a packet is *deferred* to the end of the turn, so that it cannot
//! hold up the small records.

use super::turn::{KeyAtPeer, ToSend};
use super::{
    Exchange, FULL_PIECE_BYTES, FULL_TURN_BYTES, LARGE_VALUE_BYTES, MAX_TURN_OVERRUN_BYTES,
    ONE_PACKET_BYTES,
};
use crate::core::store::{Bucket, Entry, MAX_DEPTH, Store};
use crate::core::wire::write_record_in;

impl Exchange {
    /// Handles the next key hash of a queued bucket, which nearly always means one entry.
    pub(super) fn send_next_key(&mut self, store: &mut Store, to_send: ToSend) {
        let ToSend { bucket, at_peer } = to_send;
        let hash = self.take_next_hash(store, bucket);

        // Our tombstone may have been purged since the comparison. An isolated peer would then keep
        // the deleted value, so it must not take this exchange for a complete one.
        let is_gone = at_peer == KeyAtPeer::MayExist && store.with_hash(hash).next().is_none();
        if is_gone && self.summary.peer_is_isolated {
            self.say_withheld();
        }

        let mut deleted_keys: Vec<Box<str>> = Vec::new();
        for entry in store.with_hash(hash) {
            if at_peer == KeyAtPeer::Absent && self.was_deleted_at_peer(store, entry) {
                deleted_keys.push(entry.key().into());
            } else {
                self.send_entry(store, hash, entry, at_peer);
            }
        }

        // An untrusted peer's claims keep us from sending a value, but cannot make us purge it.
        if self.trusts_peer() {
            for key in &deleted_keys {
                store.purge(key);
                self.summary.purged += 1;
            }
        }
    }

    /// Takes the next hash of `bucket`, and with its last hash removes the bucket from the queue.
    fn take_next_hash(&mut self, store: &Store, bucket: Bucket) -> u64 {
        let is_leaf = bucket.depth() == MAX_DEPTH;
        if self.turn.rest_of_bucket.is_empty() && !is_leaf {
            self.scan_next_slice(store, bucket);
        }

        // A leaf needs no scan, since its first hash is its only one. An empty slice also ends up
        // with that hash, under which there is normally no entry to send.
        let hash = self.turn.rest_of_bucket.pop().unwrap_or(bucket.first());
        if !self.turn.is_within_bucket() {
            self.turn.to_send.pop();
        }
        hash
    }

    /// Collects the hashes in the next slice of `bucket`. A slice is as much as is scanned at once.
    fn scan_next_slice(&mut self, store: &Store, bucket: Bucket) {
        // A bucket that is smaller than a slice is scanned whole. One of the two always contains
        // the other, and `max` picks the contained one.
        let first_slice = bucket.max(store.shard(bucket.first()).slice_at(bucket.first()));
        let slice = self.turn.next_slice.unwrap_or(first_slice);
        self.turn.next_slice = slice.next().filter(|next| bucket.contains(next.first()));

        let items = self.trie.items(store, slice);
        self.turn.rest_of_bucket = items.iter().rev().map(|item| item.hash).collect();
        self.turn.rest_of_bucket.dedup();
    }

    /// Writes the entry, defers it, or tells the peer that it is withheld.
    fn send_entry(&mut self, store: &Store, hash: u64, entry: &Entry, at_peer: KeyAtPeer) {
        if self.identity.withholds(store, entry) {
            self.say_withheld();
            return;
        }
        if at_peer == KeyAtPeer::Absent {
            let fits_at_peer = self.try_reserve_at_peer(entry.cost());
            if !fits_at_peer {
                self.say_withheld();
                return;
            }
        }

        if entry.value().is_some_and(|value| value.len() > ONE_PACKET_BYTES) {
            self.turn.deferred.insert((entry.size(), hash));
            // The cap keeps a few huge records from crowding the small ones out of the turn.
            self.turn.deferred_bytes += entry.size().min(FULL_PIECE_BYTES);
        } else {
            // Release 0.1.0 purges some tombstones earlier. If this is one, the end of the exchange
            // checks whether the peer runs that release.
            self.has_sent_overdue_tombstone |= store.outlives_legacy(entry, self.heard_at_ms);
            self.say_record(entry);
        }
    }

    /// Deducts `cost` from the free bytes of a peer that is full. Returns whether the cost fits.
    fn try_reserve_at_peer(&mut self, cost: u64) -> bool {
        let Some(room) = &mut self.peer.room else { return true };
        if cost > *room {
            return false;
        }

        *room -= cost;
        true
    }

    /// Sends the shortest deferred record, whose key has this `hash`.
    pub(super) fn send_deferred(&mut self, store: &Store, hash: u64) {
        let mut values = store.with_hash(hash).filter_map(Entry::value);
        let is_large = values.any(|value| value.len() > LARGE_VALUE_BYTES);

        let overrun_bytes = if is_large { 0 } else { MAX_TURN_OVERRUN_BYTES };
        if self.turn.written_bytes() >= FULL_TURN_BYTES + overrun_bytes {
            self.withhold_deferred();
            return;
        }

        // A large record takes two calls. The first only ends the piece, so that the caller can
        // reserve memory before the second.
        if is_large && !self.turn.sends_large_next {
            self.turn.sends_large_next = true;
            return;
        }

        self.turn.sends_large_next = false;
        self.turn.deferred.pop_first();
        for entry in store.with_hash(hash) {
            self.say_record(entry);
        }
    }

    fn say_record(&mut self, entry: &Entry) {
        write_record_in(self.protocol_version, &mut self.turn.out, entry);
        self.summary.sent += 1;
    }
}
