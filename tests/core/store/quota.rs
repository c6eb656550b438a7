//! The store's size limits: the quota for local writes, and the ceiling, a quarter above it, for
//! records from peers.

use super::{bytes, store_with_quota, visible_state};
use crate::support::{NOW, WALL, assert_consistent, contents, tombstone, value};
use gossip_sidecar::internals::core::store::{
    Capacity, ENTRY_OVERHEAD_BYTES, EXPIRY_OVERHEAD_BYTES, Merged, Put, UNOBSERVED, Version,
};

/// What a value of this length counts under a key of one byte. It counts at least as much as the
/// tombstone that may replace it.
fn cost(value_bytes: u64) -> u64 {
    ENTRY_OVERHEAD_BYTES + 1 + value_bytes.max(EXPIRY_OVERHEAD_BYTES)
}

#[test]
fn a_write_beyond_the_quota_changes_nothing() {
    let mut store = store_with_quota(cost(50));
    let before = visible_state(&store, WALL);
    assert_eq!(store.put("k", [0; 51].into(), None, WALL), Put::Full);
    assert_eq!(visible_state(&store, WALL), before);

    assert!(matches!(store.put("k", [0; 50].into(), None, WALL), Put::Created(_)));
    assert_eq!(store.bytes(), cost(50));

    let before = visible_state(&store, WALL);
    assert_eq!(store.put("k", [0; 51].into(), None, WALL), Put::Full, "a larger replacement");
    assert_eq!(store.put("", bytes(""), None, WALL), Put::Full, "an entry has overhead");
    assert_eq!(visible_state(&store, WALL), before);

    let same_size = store.put("k", [1; 50].into(), None, WALL);
    assert!(matches!(same_size, Put::Replaced(_)));
}

#[test]
fn a_smaller_size_binds_clients_and_peers_and_keeps_what_is_there() {
    let mut store = store_with_quota(100_000);
    assert!(matches!(store.put("old", [0; 5_000].into(), None, WALL), Put::Created(_)));
    store.resize(Capacity::of_setting(1_000));
    assert!(store.exceeds_ceiling() && store.get("old", WALL).is_some());

    let pairs = vec![("k".to_owned(), vec![0; 50])];
    let record = || value("k", Version::new(NOW, 0, 9), &[0; 50]);
    assert_eq!(store.put("k", [0; 50].into(), None, WALL), Put::Full);
    assert_eq!(store.put_all(pairs.clone(), None, WALL, UNOBSERVED), Err(Put::Full));
    assert_eq!(store.backfill(pairs, &[], None, WALL, UNOBSERVED), Err(Put::Full));
    assert_eq!(store.merge(record(), WALL), Merged::Full(cost(50)));

    store.resize(Capacity::of_setting(100_000));
    assert_eq!(store.merge(record(), WALL), Merged::Taken);
}

#[test]
fn a_store_has_outgrown_its_own_size_exactly_if_it_exceeds_the_ceiling() {
    let mut store = store_with_quota(100_000);
    assert!(matches!(store.put("k", [0; 903].into(), None, WALL), Put::Created(_)));

    for bytes in 700..900 {
        store.resize(Capacity::of_setting(bytes));
        assert_eq!(store.exceeds_ceiling(), bytes < 800);
        assert_eq!(store.size().has_outgrown(bytes), bytes < 800);
    }
}

#[test]
fn a_store_above_its_quota_accepts_writes_that_do_not_grow_it() {
    let mut store = store_with_quota(2_000);
    for key in ["a", "b"] {
        // Records from peers may exceed the quota.
        let record = value(key, Version::new(NOW, 0, 9), &[0; 1000]);
        assert_eq!(store.merge(record, WALL), Merged::Taken);
    }

    assert_eq!(store.put("c", bytes(""), None, WALL), Put::Full);
    assert_eq!(store.put("a", [0; 1001].into(), None, WALL), Put::Full);

    assert!(matches!(store.put("a", [1; 1000].into(), None, WALL), Put::Replaced(_)));
    assert!(matches!(store.put("a", [1; 10].into(), None, WALL), Put::Replaced(_)));
    assert!(store.delete("b", WALL).is_some());
    assert_consistent(&store);
}

#[test]
fn records_are_refused_beyond_the_ceiling_until_there_is_room() {
    let record = |key: &str, ms: u64, length: usize| {
        value(key, Version::new(NOW + ms, 0, 9), &vec![7; length])
    };

    // The ceiling, which is 5/4 of the quota, has room for two values of 1000 bytes and one byte
    // more.
    let mut store = store_with_quota(2 * cost(1000) * 4 / 5 + 1);
    for key in ["a", "b"] {
        assert_eq!(store.merge(record(key, 0, 1000), WALL), Merged::Taken);
    }

    let before = contents(&store);
    assert_eq!(store.merge(record("c", 0, 0), WALL), Merged::Full(cost(0)));
    assert_eq!(store.merge(record("a", 1, 1002), WALL), Merged::Full(2));
    assert_eq!(contents(&store), before);

    // A record that does not grow the store is taken, and a smaller one makes room.
    assert_eq!(store.merge(record("a", 1, 1000), WALL), Merged::Taken);
    assert_eq!(store.merge(record("a", 2, 10), WALL), Merged::Taken);
    assert_eq!(store.merge(record("c", 0, 100), WALL), Merged::Taken);
    assert_eq!(store.merge(record("d", 0, 1000), WALL), Merged::Full(cost(1000)));

    // So does a deletion.
    let tombstone = |key: &str| tombstone(key, Version::new(NOW + 9, 0, 9));
    assert_eq!(store.merge(tombstone("b"), WALL), Merged::Taken);
    assert_eq!(store.merge(record("d", 0, 1000), WALL), Merged::Taken);

    let room = store.room();
    assert_eq!(store.merge(record("f", 0, room as usize), WALL), Merged::Full(cost(room)));

    // Tombstones of absent keys need room like any other record.
    let mut absent_keys = (0..10_000).map(|number| format!("other-{number}"));
    assert!(absent_keys.any(|key| matches!(store.merge(tombstone(&key), WALL), Merged::Full(_))));
    assert_consistent(&store);
}

#[test]
fn whatever_fits_can_be_deleted() {
    for (key_bytes, value_bytes) in [(1, 0), (1, 1), (1, 39), (1_000, 0), (20, 100)] {
        let mut store = store_with_quota(10_000);
        let record = |key: &str| value(key, Version::new(NOW, 0, 9), &vec![7; value_bytes]);

        let mut keys = (0..10_000).map(|number| format!("{number:0key_bytes$}"));
        let has_filled_up =
            keys.any(|key| matches!(store.merge(record(&key), WALL), Merged::Full(_)));
        assert!(has_filled_up);

        for key in contents(&store).into_keys() {
            let before = store.bytes();
            let deleted = Version::new(NOW + 1, 0, 9);
            assert_eq!(store.merge(tombstone(&key, deleted), WALL), Merged::Taken);
            assert!(store.bytes() <= before, "{key_bytes} {value_bytes}");
        }
        assert_eq!(store.live(), 0);
    }
}

#[test]
fn a_store_is_full_until_nothing_is_missing() {
    let mut store = store_with_quota(1_000);
    assert_eq!(store.room(), 1_250);
    assert!(!store.is_full());

    store.record_refused(1_251);
    store.record_refused(1_000);
    for peer_is_full in [true, false] {
        store.clear_full_flag(peer_is_full);
        assert_eq!(store.is_full(), peer_is_full, "a full peer may lack the same record");
    }

    store.record_refused(1_250);
    let peer_is_full = true;
    store.clear_full_flag(peer_is_full);
    assert!(!store.is_full(), "the record would fit, so the peer does not have it");
}

#[test]
fn a_batch_is_written_if_its_end_result_fits_the_quota() {
    let mut store = store_with_quota(3_000);
    assert!(matches!(store.put("b", [0; 2500].into(), None, WALL), Put::Created(_)));
    let pair = |key: &str, bytes: usize| (key.to_owned(), vec![1; bytes]);

    let before = contents(&store);
    let too_much = vec![pair("x", 1), pair("a", 1000), pair("b", 2000)];
    assert_eq!(store.put_all(too_much, None, WALL, UNOBSERVED), Err(Put::Full));
    assert_eq!(contents(&store), before);

    let fits = vec![pair("x", 1), pair("a", 1000), pair("b", 1)];
    assert_eq!(store.put_all(fits, None, WALL, UNOBSERVED), Ok(()));
    assert_eq!(store.live(), 3);
    assert_eq!(store.get("b", WALL), Some(&[1][..]));
    assert_consistent(&store);
}

#[test]
fn only_keys_with_a_ttl_and_their_tombstones_open_the_reserve() {
    const YEAR_MS: u64 = 366 * 86_400_000;

    for (ttl_ms, reserve_bytes) in [(None, 0), (Some(YEAR_MS), 1_000)] {
        let mut store = store_with_quota(16_000);
        let keys = (0..).map(|number| format!("{number:064}"));
        let mut fill = |ttl_ms| {
            let is_new = |key: &String| store.entry(key).is_none();
            let key = keys.clone().find(is_new).expect("there are always more");
            let is_written = store.put(&key, Vec::new(), ttl_ms, WALL) != Put::Full;
            store.delete(&key, WALL);
            is_written.then_some(store.bytes())
        };

        assert_eq!(std::iter::from_fn(|| fill(ttl_ms)).last(), Some(16_000));
        let most_bytes = std::iter::from_fn(|| fill(None)).last().unwrap_or(16_000);
        assert_eq!(most_bytes, 16_000 + reserve_bytes);
    }
}
