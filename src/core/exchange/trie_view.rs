//! Our store's hash trie as one exchange sees it: counts, salted digests and items of any bucket.
//!
//! The store keeps digests only down to its *shards*, the buckets at depth 2. Everything deeper is
//! computed here, by scanning a shard or, if the shard is large, a *slice* of it. An *item* is the
//! key hash and the version of an entry.

use crate::core::store::{Bucket, Digest, FAN_OUT, Item, SHARD_DEPTH, Store, digit_at};

#[derive(Default)]
pub(super) struct TrieView {
    /// Differs in each exchange, so that digests which collide once do not collide again.
    pub salt: u64,
    /// Only the latest scan is kept, which is enough because questions come in ascending order.
    latest_scan: Option<Scan>,
}

struct Scan {
    /// A shard or a slice.
    bucket: Bucket,
    sorted_items: Vec<Item>,
}

impl TrieView {
    /// The number of entries in a bucket.
    pub fn count(&mut self, store: &Store, bucket: Bucket) -> usize {
        if bucket.depth() <= SHARD_DEPTH {
            store.digest(bucket).count
        } else {
            self.items(store, bucket).len()
        }
    }

    /// The digests of a bucket's children, as a `row` line carries them.
    pub fn row(&mut self, store: &Store, parent: Bucket) -> [Option<u32>; FAN_OUT] {
        self.children(store, parent).map(|digest| digest.salted(self.salt))
    }

    /// The digest of a shard as a `check` line carries it: computed from salted fingerprints.
    pub fn check_digest(&mut self, store: &Store, shard: Bucket) -> Option<u32> {
        let mut digest = Digest::default();
        for child in self.children(store, shard) {
            digest.join(child);
        }
        digest.salted(self.salt)
    }

    /// The sorted items of a bucket within one shard.
    pub fn items(&mut self, store: &Store, bucket: Bucket) -> &[Item] {
        // Scan the bucket or its slice, whichever contains the other: the outer one sorts first.
        let slice = store.shard(bucket.first()).slice_at(bucket.first());
        let to_scan = bucket.min(slice);

        self.latest_scan.take_if(|scan| scan.bucket != to_scan);
        let scan = self
            .latest_scan
            .get_or_insert_with(|| Scan { bucket: to_scan, sorted_items: store.items(to_scan) });
        items_in(&scan.sorted_items, bucket)
    }

    fn children(&mut self, store: &Store, parent: Bucket) -> [Digest; FAN_OUT] {
        if parent.depth() < SHARD_DEPTH {
            let stored = |index| parent.child(index).map(|child| store.digest(child));
            return std::array::from_fn(|index| stored(index).unwrap_or_default());
        }

        let salt = self.salt;
        let mut digests = [Digest::default(); FAN_OUT];
        let mut add_to_child = |item: Item| {
            let digest = Digest { xor: item.salted_fingerprint(salt), count: 1 };
            digests[digit_at(parent.depth(), item.hash)].join(digest);
        };

        if parent.depth() == SHARD_DEPTH {
            // A shard is split only once, so there is no point in sorting and keeping its items.
            store.shard(parent.first()).scan(parent, &mut |entry| add_to_child(entry.item()));
        } else {
            for &item in self.items(store, parent) {
                add_to_child(item);
            }
        }
        digests
    }
}

/// The part of a sorted list that falls into `bucket`.
pub(super) fn items_in(sorted: &[Item], bucket: Bucket) -> &[Item] {
    let start = sorted.partition_point(|item| item.hash < bucket.first());
    let end = sorted.partition_point(|item| item.hash <= bucket.last());
    &sorted[start..end]
}
