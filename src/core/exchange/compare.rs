//! Finds where two stores differ, and queues the questions and records of our next turn.

use super::{Exchange, MAX_LISTED_ENTRIES, MAX_PENDING, Opening, ToSend, Turn};
use crate::core::sort::sort;
use crate::core::store::{
    Bucket, Digest, ENTRY_OVERHEAD_BYTES, FAN_OUT, Item, MAX_DEPTH, SHARD_DEPTH, SHARDS, Store,
    Version, digit_at, key_hash, within_shards,
};
use crate::core::wire::{MAX_LINE_ITEMS, Message};

/// One exchange in this many checks a shard by its salted digest.
const EXCHANGES_PER_CHECK: u64 = 64;

impl Exchange {
    /// Compares a recent update that came without its record.
    pub(super) fn compare_announced(&mut self, store: &Store, key: &str, theirs: Version) {
        let ours = self.compare_update(store, key, theirs);
        if ours < Some(theirs) {
            self.want(store, key_hash(key), ours.is_none());
        }
    }

    /// Takes one of the initiator's recent updates out of the difference between the roots.
    /// Returns our version of the key.
    pub(super) fn compare_update(
        &mut self,
        store: &Store,
        key: &str,
        theirs: Version,
    ) -> Option<Version> {
        let hash = key_hash(key);
        let ours = store.entry(key).map(|entry| entry.version);
        let Opening { root: (xor, count), told, .. } = self.turn.opening.as_mut()?;
        told.push(hash);
        if ours != Some(theirs) {
            let fingerprint = |version| Item { hash, version }.fingerprint();
            *xor ^= fingerprint(theirs) ^ ours.map_or(0, fingerprint);
            *count = count.wrapping_sub(u64::from(ours.is_none()));
        }
        if ours > Some(theirs) {
            self.send(Bucket::leaf(hash), false);
        }
        ours
    }

    /// Compares the roots after the initiator's first turn. If recent updates explain the whole
    /// difference, the exchange takes one round trip however large the stores are.
    pub(super) fn compare_roots(&mut self, store: &Store) {
        let Some(Opening { root, told, check }) = self.turn.opening.take() else { return };
        let ours = store.root();
        let unexplained = (root.0 ^ ours.xor, (ours.count as u64).wrapping_sub(root.1));
        if unexplained != (0, 0) {
            let updates = store.recent_updates().explain(unexplained, &told);
            match updates.filter(|_| self.may_send_unasked()) {
                Some(hashes) => hashes.iter().for_each(|&it| self.send(Bucket::leaf(it), false)),
                None => return self.ask(Bucket::ROOT),
            }
        }
        if let Some((shard, theirs)) = check {
            if self.salted_digest(store, shard).salted(self.salt) != theirs {
                self.ask(shard);
            }
        }
    }

    /// Now and then has a random shard checked, since crafted keys can make stored digests collide.
    pub(super) fn say_check(&mut self, store: &Store) {
        if self.salt % EXCHANGES_PER_CHECK == 0 {
            let number = self.salt / EXCHANGES_PER_CHECK % SHARDS as u64;
            let shard = Bucket::of(number << (64 - 4 * SHARD_DEPTH), SHARD_DEPTH);
            let digest = self.salted_digest(store, shard).salted(self.salt);
            self.say(Message::Check(shard, digest));
        }
    }

    /// Describes a differing bucket: by its items if they are few, else by its children's digests.
    pub(super) fn question(&mut self, store: &Store, bucket: Bucket) -> Message {
        if self.count(store, bucket) > MAX_LISTED_ENTRIES && bucket.depth() < MAX_DEPTH {
            return Message::Row(bucket, self.row(store, bucket));
        }
        let mut items = Vec::new();
        for part in within_shards(bucket).filter(|&part| store.digest(part).count > 0) {
            items.extend_from_slice(self.items(store, part));
        }
        items.truncate(MAX_LINE_ITEMS);
        self.offered += items.len();
        Message::List(bucket, items)
    }

    pub(super) fn compare_row(&mut self, store: &Store, of: Bucket, row: &[Option<u32>; FAN_OUT]) {
        let ours = self.row(store, of);
        for (index, &theirs) in row.iter().enumerate() {
            let Some(child) = of.child(index) else { return };
            if theirs.is_none() {
                self.compare_list(store, child, &[]);
            } else if ours[index] != theirs {
                self.ask(child);
            }
        }
    }

    pub(super) fn compare_list(&mut self, store: &Store, bucket: Bucket, items: &[Item]) {
        // The list supersedes the root digest.
        let is_first_turn = bucket == Bucket::ROOT && self.turn.opening.take().is_some();
        // The peer cannot have said yet what it has seen, so it gets another turn.
        if is_first_turn && self.me.is_isolated && !store.seen_revisions.is_empty() {
            return self.ask(bucket);
        }

        for part in within_shards(bucket) {
            let theirs = in_bucket(items, part);
            if !theirs.is_empty() {
                let ours = self.items(store, part).to_vec();
                self.compare_items(store, &ours, theirs);
            } else if self.count(store, part) > 0 {
                self.send(part, true);
            }
        }
    }

    /// Sends or requests the newer entry of each key. Items with the same hash are matched as sets,
    /// so colliding keys converge like any others.
    fn compare_items(&mut self, store: &Store, ours: &[Item], theirs: &[Item]) {
        let mut hashes: Vec<u64> = ours.iter().chain(theirs).map(|item| item.hash).collect();
        sort(&mut hashes);
        hashes.dedup();
        for hash in hashes {
            let bucket = Bucket::leaf(hash);
            let ours = in_bucket(ours, bucket);
            let theirs = in_bucket(theirs, bucket);
            let our_best = ours.iter().rfind(|item| !theirs.contains(item));
            let their_best = theirs.iter().rfind(|item| !ours.contains(item));
            if their_best > our_best {
                self.want(store, hash, ours.is_empty());
            } else if our_best > their_best {
                self.send(bucket, theirs.is_empty());
            }
        }
    }

    fn want(&mut self, store: &Store, hash: u64, is_absent: bool) {
        // Even a full node names all absent keys to an isolated peer, which may have to drop them.
        let room =
            if self.said_full && !self.summary.peer_is_isolated { store.room() } else { u64::MAX };
        let least_cost = (self.turn.lacked.len() as u64 + 1) * ENTRY_OVERHEAD_BYTES;
        if !self.can_queue() || is_absent && least_cost > room {
            self.say_missing();
        } else if is_absent && (self.said_full || self.summary.peer_is_isolated) {
            self.turn.lacked.push(hash);
        } else {
            self.turn.wanted.push(hash);
        }
    }

    pub(super) fn ask(&mut self, bucket: Bucket) {
        if self.can_queue() {
            self.turn.to_ask.push_back(bucket);
        } else {
            self.say_missing();
            self.cut_short();
        }
    }

    pub(super) fn send(&mut self, bucket: Bucket, peer_lacks_key: bool) {
        match self.can_queue() {
            true => self.turn.to_send.push(ToSend { bucket, peer_lacks_key }),
            false => self.cut_short(),
        }
    }

    fn can_queue(&self) -> bool {
        let Turn { to_ask, wanted, lacked, to_send, .. } = &self.turn;
        to_ask.len() + wanted.len() + lacked.len() + to_send.len() < MAX_PENDING
    }

    fn count(&mut self, store: &Store, bucket: Bucket) -> usize {
        let is_stored = bucket.depth() <= SHARD_DEPTH;
        if is_stored { store.digest(bucket).count } else { self.items(store, bucket).len() }
    }

    fn row(&mut self, store: &Store, of: Bucket) -> [Option<u32>; FAN_OUT] {
        self.children(store, of).map(|digest| digest.salted(self.salt))
    }

    fn salted_digest(&mut self, store: &Store, shard: Bucket) -> Digest {
        let mut digest = Digest::default();
        self.children(store, shard).into_iter().for_each(|child| digest.join(child));
        digest
    }

    /// The store keeps digests down to the shards. Deeper ones are computed, so they can be salted.
    fn children(&mut self, store: &Store, of: Bucket) -> [Digest; FAN_OUT] {
        let mut digests = [Digest::default(); FAN_OUT];
        let salt = self.salt;
        let mut add = |item: Item| {
            let digest = Digest { xor: item.salted_fingerprint(salt), count: 1 };
            digests[digit_at(of.depth(), item.hash)].join(digest);
        };
        match of.depth() {
            // Each shard is split once, so there is no point in sorting and keeping its items.
            SHARD_DEPTH => store.shard(of.first()).scan(of, &mut |entry| add(entry.item())),
            ..SHARD_DEPTH => {
                let stored = |index| of.child(index).map(|child| store.digest(child));
                return std::array::from_fn(|index| stored(index).unwrap_or_default());
            }
            _ => self.items(store, of).iter().copied().for_each(add),
        }
        digests
    }

    /// The sorted items of a bucket within one shard.
    pub(super) fn items(&mut self, store: &Store, bucket: Bucket) -> &[Item] {
        // Of two nested buckets the outer one sorts first.
        let wanted = bucket.min(store.shard(bucket.first()).slice_at(bucket.first()));
        self.scanned.take_if(|(scanned, _)| *scanned != wanted);
        let (_, items) = self.scanned.get_or_insert_with(|| (wanted, store.items(wanted)));
        in_bucket(items, bucket)
    }
}

fn in_bucket(sorted: &[Item], bucket: Bucket) -> &[Item] {
    let start = sorted.partition_point(|item| item.hash < bucket.first());
    let end = sorted.partition_point(|item| item.hash <= bucket.last());
    &sorted[start..end]
}
