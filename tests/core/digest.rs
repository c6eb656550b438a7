//! Digests are sent truncated to 32 bits, so two different stores can look equal. Each exchange
//! salts them anew, which keeps such stores from looking equal for ever.

use crate::support::{NOW, WALL, contents, exchange, store_with, value, values};
use gossip_sidecar::internals::core::store::{Item, Store, Version, key_hash};
use std::collections::HashMap;

/// How many versions of one key to search. Among this many, about eight pairs have fingerprints
/// that agree in 32 given bits.
const VERSIONS_SEARCHED: u64 = 1 << 18;

/// Two versions of a key whose fingerprints differ, though not in the bits that `truncate` keeps.
fn colliding_versions(key: &str, truncate: impl Fn(u64) -> u32) -> [Version; 2] {
    let hash = key_hash(key);
    let mut by_truncated = HashMap::new();
    for number in 0..VERSIONS_SEARCHED {
        let version = Version::new(NOW - 7_200_000 + number, 0, 9);
        let truncated = truncate(Item { hash, version }.fingerprint());
        if let Some(earlier) = by_truncated.insert(truncated, version) {
            return [earlier, version];
        }
    }
    panic!("no two of {VERSIONS_SEARCHED} versions agree in 32 bits");
}

/// A store with this key and enough others for digests to be compared.
fn store_with_version(node: u32, key: &str, version: Version) -> Store {
    let mut records = values("other", 100);
    records.push(value(key, version, b"v"));
    store_with(node, &records)
}

#[test]
fn the_salt_tells_apart_digests_that_truncation_alone_would_not() {
    let upper_half = |xor: u64| (xor >> 32) as u32;
    let lower_half = |xor: u64| xor as u32;

    for truncate in [upper_half, lower_half] {
        for key in ["a", "b", "c"] {
            let [older, newer] = colliding_versions(key, truncate);
            let mut initiator = store_with_version(1, key, older);
            let mut responder = store_with_version(2, key, newer);

            // Without a salt, the digests of all buckets that hold the key would look equal.
            let difference = initiator.root().xor ^ responder.root().xor;
            assert_ne!(difference, 0);
            assert_eq!(truncate(difference), 0);

            assert!(exchange(&mut initiator, &mut responder, WALL).initiator.is_complete());
            assert_eq!(contents(&initiator), contents(&responder), "{key}");
        }
    }
}
