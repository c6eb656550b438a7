//! The store: what each operation does, and that its digests, totals and indexes follow.

mod writes;
mod merging;
mod quota;
mod tombstones;
mod absent_keys;
mod recent_updates;
mod buckets;
mod model;
mod sorted_index;

use crate::support::{Contents, NOW, contents, tombstone, value};
use gossip_sidecar::internals::core::store::{
    Digest, Entry, Item, KnownToHave, Limits, RECENT_FOR_MS, Store, Version, WallTime,
};
use proptest::prelude::*;

/// The tombstone TTL of the stores in these tests.
const TTL_MS: u64 = 60_000;

/// A store with more room than the test needs.
fn roomy_store() -> Store {
    store_with_quota(1 << 20)
}

fn store_with_quota(max_store_bytes: u64) -> Store {
    Store::new(1, 2, Limits { max_store_bytes, tombstone_ttl_ms: TTL_MS })
}

fn bytes(text: &str) -> Vec<u8> {
    text.as_bytes().into()
}

/// All visible state of a store, to check that an operation has changed nothing.
#[derive(PartialEq, Debug)]
struct VisibleState {
    contents: Contents,
    root: Digest,
    bytes: u64,
    live: usize,
    tombstones: usize,
    recent_updates: Vec<Item>,
}

fn visible_state(store: &Store, wall: WallTime) -> VisibleState {
    let updates = store.recent_updates.for_hello(KnownToHave::default(), wall, RECENT_FOR_MS);
    let items = updates.iter().map(|update| Item { hash: update.hash, version: update.version });
    VisibleState {
        contents: contents(store),
        root: store.root(),
        bytes: store.bytes(),
        live: store.live(),
        tombstones: store.tombstones(),
        recent_updates: items.collect(),
    }
}

/// A tombstone, an expiring value or a lasting value for one of a few keys. As between real nodes,
/// two records with the same key and version are equal.
fn any_record() -> impl Strategy<Value = Entry> {
    (0..6u8, 0..8u64, 0..3u16, 1..4u32).prop_map(|(key, ms, fraction, node)| {
        let key = format!("key-{key}");
        let version = Version::new(NOW + ms, fraction, node);
        let expires_at = NOW + 1_000 * (1 + ms);

        match (ms + u64::from(fraction)) % 3 {
            0 => tombstone(&key, version),
            1 if node == 2 => Entry::new(&key, version, *b"short", Some(expires_at)),
            _ => value(&key, version, format!("{version:?}{key}").as_bytes()),
        }
    })
}
