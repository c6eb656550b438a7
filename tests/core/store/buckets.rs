//! The buckets of the hash trie: that their digests and items match the entries in them.

use super::{TTL_MS, bytes};
use crate::support::{NOW, WALL, contents, fixed_seed, store_with, value};
use gossip_sidecar::internals::core::store::{
    Bucket, Digest, Entry, FAN_OUT, Limits, SHARD_DEPTH, SHARDS, Store, Version, shard_of,
    shards_of,
};
use proptest::collection::vec;
use proptest::prelude::*;

/// The bucket of the shard with this index.
fn bucket_of_shard(shard: usize) -> Bucket {
    let first_hash = (shard as u64) << (64 - 4 * SHARD_DEPTH);
    Bucket::of(first_hash, SHARD_DEPTH)
}

fn children(bucket: Bucket) -> impl Iterator<Item = Bucket> {
    (0..FAN_OUT).map(move |digit| bucket.child(digit).unwrap())
}

#[test]
fn the_seed_of_the_hash_maps_has_no_visible_effect() {
    let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: TTL_MS };
    let [one, other] = [7, 8].map(|seed| {
        let mut store = Store::new(1, seed, limits);
        for index in 0..500 {
            let _ = store.put(&format!("key-{index}"), bytes("v"), None, WALL);
        }
        store
    });

    assert_eq!(one.root(), other.root());
    assert_eq!(contents(&one), contents(&other));
    for bucket in (0..SHARDS).map(bucket_of_shard) {
        assert_eq!(one.items(bucket), other.items(bucket));
    }
}

proptest! {
    #![proptest_config(fixed_seed(400))]

    #[test]
    fn the_digest_of_each_bucket_matches_its_items(writes in vec((any::<u16>(), 0..9u64), 0..60)) {
        let records: Vec<Entry> = writes
            .iter()
            .map(|(key, ms)| value(&key.to_string(), Version::new(NOW + *ms, 0, 9), b"v"))
            .collect();
        let store = store_with(1, &records);

        let mut item_count = 0;
        for shard in 0..SHARDS {
            let bucket = bucket_of_shard(shard);
            prop_assert_eq!(shards_of(bucket), shard..shard + 1);

            let items = store.items(bucket);
            let of_children = children(bucket).flat_map(|child| store.items(child));
            prop_assert_eq!(&Vec::from_iter(of_children), &items);
            prop_assert!(items.is_sorted());

            let mut digest = Digest::default();
            for &item in &items {
                prop_assert_eq!(shard_of(item.hash), shard);
                digest.add(item);
            }
            prop_assert_eq!(store.digest(bucket), digest);

            let mut hashes: Vec<u64> = store.entries(shard).map(Entry::hash).collect();
            hashes.sort_unstable();
            prop_assert_eq!(hashes, items.iter().map(|item| item.hash).collect::<Vec<_>>());

            item_count += items.len();
        }
        prop_assert_eq!(store.root().count, item_count);

        let mut joined = Digest::default();
        for child in children(Bucket::ROOT) {
            joined.join(store.digest(child));
        }
        prop_assert_eq!(store.root(), joined);
    }
}
