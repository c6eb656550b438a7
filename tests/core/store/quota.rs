//! The quota on local writes.

use super::{bytes, everything, store_with_quota};
use crate::support::{WALL_MS, assert_consistent, contents, tombstone, value};
use gossip_sidecar::{ENTRY_OVERHEAD_BYTES, Merged, Put, Version};

#[test]
fn a_write_beyond_the_quota_changes_nothing() {
    let fits = ENTRY_OVERHEAD_BYTES + 1 + 50;
    let mut store = store_with_quota(fits);
    let before = everything(&store);
    assert_eq!(store.put("k", [0; 51].into(), None, WALL_MS), Put::Full);
    assert_eq!(everything(&store), before);
    assert!(matches!(store.put("k", [0; 50].into(), None, WALL_MS), Put::Created(_)));
    assert_eq!(store.bytes(), fits);

    let before = everything(&store);
    assert_eq!(
        store.put("k", [0; 51].into(), None, WALL_MS),
        Put::Full,
        "a replacement counts as well"
    );
    assert_eq!(store.put("", bytes(""), None, WALL_MS), Put::Full, "an entry has overhead");
    assert_eq!(everything(&store), before);
    assert!(
        matches!(store.put("k", [1; 50].into(), None, WALL_MS), Put::Replaced(_)),
        "the same size fits"
    );
}

#[test]
fn a_store_above_its_quota_accepts_writes_that_do_not_grow_it() {
    let mut store = store_with_quota(2_000);
    for key in ["a", "b"] {
        // Others may have written as much at the same time.
        let record = value(key, Version::new(WALL_MS, 0, 9), &[0; 1000]);
        assert_eq!(store.merge(record, WALL_MS), Merged::Taken);
    }
    assert_eq!(store.put("c", bytes(""), None, WALL_MS), Put::Full);
    assert_eq!(store.put("a", [0; 1001].into(), None, WALL_MS), Put::Full);
    assert!(matches!(store.put("a", [1; 1000].into(), None, WALL_MS), Put::Replaced(_)));
    assert!(matches!(store.put("a", [1; 10].into(), None, WALL_MS), Put::Replaced(_)));
    assert!(store.delete("b", WALL_MS).is_some());
    assert_consistent(&store);
}

#[test]
fn records_are_refused_beyond_the_ceiling_until_there_is_room() {
    let price = |value_bytes: u64| 1 + value_bytes + ENTRY_OVERHEAD_BYTES;
    let record = |key: &str, ms: u64, length: usize| {
        value(key, Version::new(WALL_MS + ms, 0, 9), &vec![7; length])
    };
    // A quarter more than the quota: two entries of 1000 bytes, and a byte.
    let mut store = store_with_quota(2 * price(1000) * 4 / 5 + 1);
    for key in ["a", "b"] {
        assert_eq!(store.merge(record(key, 0, 1000), WALL_MS), Merged::Taken);
    }
    let before = contents(&store);
    assert_eq!(store.merge(record("c", 0, 0), WALL_MS), Merged::Full(price(40)));
    assert_eq!(store.merge(record("a", 1, 1002), WALL_MS), Merged::Full(2));
    assert_eq!(contents(&store), before);
    // What needs no more room is taken.
    assert_eq!(store.merge(record("a", 1, 1000), WALL_MS), Merged::Taken);
    assert_eq!(store.merge(record("a", 2, 10), WALL_MS), Merged::Taken);
    assert_eq!(store.merge(record("c", 0, 100), WALL_MS), Merged::Taken);
    assert_eq!(store.merge(record("d", 0, 1000), WALL_MS), Merged::Full(price(1000)));
    let tombstone = |key: &str| tombstone(key, Version::new(WALL_MS + 9, 0, 9));
    assert_eq!(store.merge(tombstone("b"), WALL_MS), Merged::Taken);
    assert_eq!(store.merge(record("d", 0, 1000), WALL_MS), Merged::Taken);
    let room = store.room();
    assert_eq!(store.merge(record("f", 0, room as usize), WALL_MS), Merged::Full(price(room)));
    let mut others = (0..10_000).map(|number| format!("other-{number}"));
    let refused =
        others.find(|key| matches!(store.merge(tombstone(key), WALL_MS), Merged::Full(_)));
    assert!(refused.is_some(), "others may have deleted any number of keys");
    assert_consistent(&store);
}

#[test]
fn whatever_fits_can_be_deleted() {
    for (key_bytes, value_bytes) in [(1, 0), (1, 1), (1, 39), (1_000, 0), (20, 100)] {
        let mut store = store_with_quota(10_000);
        let mut keys = (0..10_000).map(|number| format!("{number:0key_bytes$}"));
        let version = Version::new(WALL_MS, 0, 9);
        let value = |key: &str| value(key, version, &vec![7; value_bytes]);
        let refused = keys.find(|key| matches!(store.merge(value(key), WALL_MS), Merged::Full(_)));
        assert!(refused.is_some());
        for key in contents(&store).into_keys() {
            let before = store.bytes();
            let deleted = Version::new(WALL_MS + 1, 0, 9);
            assert_eq!(store.merge(tombstone(&key, deleted), WALL_MS), Merged::Taken);
            assert!(store.bytes() <= before, "{key_bytes} {value_bytes}");
        }
        assert_eq!(store.live(), 0);
    }
}

#[test]
fn a_store_is_full_until_nothing_is_missing() {
    let mut store = store_with_quota(1_000);
    assert_eq!((store.room(), store.is_full()), (1_250, false));
    store.record_refused(1_251);
    store.record_refused(1_000);
    for (peer_is_full, is_full) in [(true, true), (false, false)] {
        store.clear_full_flag(peer_is_full);
        assert_eq!(store.is_full(), is_full);
    }
    store.record_refused(1_250);
    store.clear_full_flag(true);
    assert!(!store.is_full(), "there is room, and the peer does not have it either");
}

#[test]
fn a_batch_is_written_if_its_end_result_fits_the_quota() {
    let mut store = store_with_quota(3_000);
    assert!(matches!(store.put("b", [0; 2500].into(), None, WALL_MS), Put::Created(_)));
    let pair = |key: &str, bytes: usize| (key.to_owned(), vec![1; bytes]);
    let before = contents(&store);
    let too_much = vec![pair("x", 1), pair("a", 1000), pair("b", 2000)];
    assert_eq!(store.put_all(too_much, None, WALL_MS.into()), Err(Put::Full));
    assert_eq!(contents(&store), before);
    let fits = vec![pair("x", 1), pair("a", 1000), pair("b", 1)];
    assert_eq!(store.put_all(fits, None, WALL_MS.into()), Ok(()));
    assert_eq!((store.live(), store.get("b", WALL_MS)), (3, Some(&[1][..])));
    assert_consistent(&store);
}
