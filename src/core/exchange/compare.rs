//! Finds where two stores differ, and queues the questions and records of our next turn.
//!
//! A side *asks* about a differing bucket by describing it: with a `row` of its children's digests,
//! or with a `list` of its items, which are key hashes with versions. The other side compares that
//! description with its own bucket.

use super::opening::{Opening, ShardCheck};
use super::trie_view::items_in;
use super::turn::{KeyAtPeer, ToSend};
use super::{Exchange, MAX_LISTED_ENTRIES, Phase};
use crate::core::store::{
    Bucket, ENTRY_OVERHEAD_BYTES, FAN_OUT, Item, MAX_DEPTH, Store, Version, key_hash, within_shards,
};
use crate::core::wire::{MAX_LINE_ITEMS, Message};

impl Exchange {
    /// Compares a recent update that came without its record, and requests the record if need be.
    pub(super) fn compare_announced(&mut self, store: &Store, key: &str, theirs: Version) {
        let ours = self.compare_update(store, key, theirs);
        if ours < Some(theirs) {
            let is_absent_here = ours.is_none();
            self.queue_request(store, key_hash(key), is_absent_here);
        }
    }

    /// Takes one of the initiator's recent updates out of the difference between the roots, and
    /// queues our record if that is newer. Returns our version of the key.
    pub(super) fn compare_update(
        &mut self,
        store: &Store,
        key: &str,
        theirs: Version,
    ) -> Option<Version> {
        let hash = key_hash(key);
        let ours = store.entry(key).map(|entry| entry.version);

        if let Phase::FirstTurn(opening) = &mut self.phase {
            opening.discount_update(hash, theirs, ours);
        }
        if ours > Some(theirs) {
            self.queue_records(Bucket::leaf(hash), KeyAtPeer::MayExist);
        }
        ours
    }

    /// Compares the roots after the initiator's first turn. If the recent updates of the two sides
    /// explain the whole difference, the exchange takes one round trip however large the stores
    /// are.
    pub(super) fn compare_roots(&mut self, store: &Store, opening: Opening) {
        if let Some(difference) = opening.difference_to(store.root()) {
            match store.recent_updates().explain(difference, &opening.updated_hashes) {
                Some(our_updates) if self.may_send_unasked() => {
                    for hash in our_updates {
                        self.queue_records(Bucket::leaf(hash), KeyAtPeer::MayExist);
                    }
                }
                _ => {
                    self.queue_question(Bucket::ROOT);
                    return;
                }
            }
        }

        if let Some(ShardCheck { shard, digest }) = opening.check {
            if self.trie.check_digest(store, shard) != digest {
                self.queue_question(shard);
            }
        }
    }

    /// If either side is isolated or the peer is full, it matters which keys the peer lacks
    /// altogether. Only the peer's lists show that, so no record may be sent without them.
    fn may_send_unasked(&self) -> bool {
        let is_either_isolated = self.identity.is_isolated || self.summary.peer_is_isolated;
        !is_either_isolated && !self.summary.peer_is_full
    }

    /// Describes a differing bucket: by its items if they are few, else by its children's digests.
    pub(super) fn describe_bucket(&mut self, store: &Store, bucket: Bucket) -> Message {
        if self.trie.count(store, bucket) > MAX_LISTED_ENTRIES && bucket.depth() < MAX_DEPTH {
            return Message::Row(bucket, self.trie.row(store, bucket));
        }

        let mut items = Vec::new();
        for part in within_shards(bucket) {
            if store.digest(part).count > 0 {
                items.extend_from_slice(self.trie.items(store, part));
            }
        }
        items.truncate(MAX_LINE_ITEMS);

        self.offered_records += items.len();
        Message::List(bucket, items)
    }

    pub(super) fn compare_row(
        &mut self,
        store: &Store,
        parent: Bucket,
        their_row: &[Option<u32>; FAN_OUT],
    ) {
        let our_row = self.trie.row(store, parent);
        for (index, &theirs) in their_row.iter().enumerate() {
            let Some(child) = parent.child(index) else { return };
            if theirs.is_none() {
                // An empty child says as much as an empty list.
                self.compare_list(store, child, &[]);
            } else if our_row[index] != theirs {
                self.queue_question(child);
            }
        }
    }

    pub(super) fn compare_list(&mut self, store: &Store, bucket: Bucket, their_items: &[Item]) {
        if bucket == Bucket::ROOT && matches!(self.phase, Phase::FirstTurn(_)) {
            // A list of the whole store leaves no need to compare the roots.
            self.phase = Phase::Comparing;

            // The peer may lack our entries because they were deleted while we were isolated. Its
            // `seen` lines will tell, and a question gives it the turn in which to send them.
            if self.identity.is_isolated && !store.seen_revisions.is_empty() {
                self.queue_question(bucket);
                return;
            }
        }

        for part in within_shards(bucket) {
            let theirs = items_in(their_items, part);
            if !theirs.is_empty() {
                let ours = self.trie.items(store, part).to_vec();
                self.compare_items(store, &ours, theirs);
            } else if self.trie.count(store, part) > 0 {
                self.queue_records(part, KeyAtPeer::Absent);
            }
        }
    }

    /// Queues the newer entry of each key, to be sent or requested. Both lists are sorted.
    fn compare_items(&mut self, store: &Store, our_items: &[Item], their_items: &[Item]) {
        let all_items = our_items.iter().chain(their_items);
        let mut hashes: Vec<u64> = all_items.map(|item| item.hash).collect();
        hashes.sort_unstable();
        hashes.dedup();

        for hash in hashes {
            let leaf = Bucket::leaf(hash);
            let ours = items_in(our_items, leaf);
            let theirs = items_in(their_items, leaf);

            // Several keys may share a hash. The items that both sides have are skipped, or the
            // newest of those keys would hide a difference in the others.
            let our_newest = ours.iter().rfind(|item| !theirs.contains(item));
            let their_newest = theirs.iter().rfind(|item| !ours.contains(item));

            if their_newest > our_newest {
                let is_absent_here = ours.is_empty();
                self.queue_request(store, hash, is_absent_here);
            } else if our_newest > their_newest {
                let at_peer =
                    if theirs.is_empty() { KeyAtPeer::Absent } else { KeyAtPeer::MayExist };
                self.queue_records(leaf, at_peer);
            }
        }
    }

    fn queue_request(&mut self, store: &Store, hash: u64, is_absent_here: bool) {
        // Unlike `want`, `lack` tells the peer that the key is absent here. That matters if we are
        // full, since a new key needs room, and if the peer is isolated and may have to purge
        // the key.
        let must_say_lack = is_absent_here && (self.has_said_full || self.summary.peer_is_isolated);

        if !self.turn.can_queue() {
            self.say_missing();
        } else if !must_say_lack {
            self.turn.wanted.push(hash);
        } else if self.summary.peer_is_isolated || self.may_fit_another_key(store) {
            // An isolated peer is told of all absent keys, even of those for which we have no room.
            self.turn.lacked.push(hash);
        } else {
            self.say_missing();
        }
    }

    /// Whether the absent keys requested so far and one more would fit, if all were tiny.
    fn may_fit_another_key(&self, store: &Store) -> bool {
        let keys = self.turn.lacked.len() as u64 + 1;
        keys * ENTRY_OVERHEAD_BYTES <= store.room()
    }

    fn queue_question(&mut self, bucket: Bucket) {
        if self.turn.can_queue() {
            self.turn.to_ask.push_back(bucket);
        } else {
            // Either side may have the newer entries in this bucket.
            self.say_missing();
            self.cut_short();
        }
    }

    pub(super) fn queue_records(&mut self, bucket: Bucket, at_peer: KeyAtPeer) {
        if self.turn.can_queue() {
            self.turn.to_send.push(ToSend { bucket, at_peer });
        } else {
            self.cut_short();
        }
    }
}
