//! The deletion of absent keys: blind tombstones, their share, and the sentinel of a forgotten one.

use super::{TTL_MS, bytes, roomy_store, store_with_quota};
use crate::support::{NOW, WALL, assert_consistent, value};
use gossip_sidecar::internals::core::store::{
    Entry, Merged, Remembrance, Sentinel, Store, UNOBSERVED, Version, WallTime, cost_of,
};

const QUOTA: u64 = 100_000;
const MAX_KEY_BYTES: usize = 1_024;

fn delete_absent(store: &mut Store, key: &str, wall: WallTime) -> Remembrance {
    store.delete_absent(&[key], MAX_KEY_BYTES, wall, UNOBSERVED)
}

/// Returns how many deletions were remembered.
fn flood(store: &mut Store, folder: &str, wall: WallTime) -> usize {
    let outcomes =
        (0..200).map(|number| delete_absent(store, &format!("{folder}{number:03}"), wall));
    outcomes.filter(|&outcome| outcome == Remembrance::Remembered).count()
}

fn peers_version(wall_ms: u64) -> Version {
    Version::new(NOW + wall_ms, 0, 9)
}

#[test]
fn a_blind_tombstone_is_no_change_lasts_for_the_ttl_and_raises_no_watermark() {
    let mut store = roomy_store();
    assert_eq!(delete_absent(&mut store, "k", WALL), Remembrance::Remembered);
    assert_eq!((store.changes.count(), store.changes.absent_deletions()), (0, 1));
    assert!(store.find_deletion("k", WALL).is_some());

    assert_eq!(store.purge_expired(WALL + TTL_MS), 0);
    assert_eq!(store.purge_expired(WALL + TTL_MS + 1), 1);
    assert!(store.proof.watermarks.all().is_empty());
}

#[test]
fn a_blind_tombstone_that_finds_a_value_outlasts_it() {
    for old_ttl_ms in [None, Some(TTL_MS / 2), Some(2 * TTL_MS)] {
        let mut store = roomy_store();
        let _ = store.put("k", bytes("old"), old_ttl_ms, WALL);
        assert_eq!(store.merge(Entry::blind_tombstone("k", peers_version(1)), WALL), Merged::Taken);

        let _ = store.put("k", bytes("brief"), Some(1_000), WALL + 2);
        assert!(!store.entry("k").unwrap().is_ephemeral(), "{old_ttl_ms:?}");
        assert_consistent(&store);
    }
}

#[test]
fn the_share_is_a_sixteenth_whatever_else_the_map_holds() {
    let sentinel_cost = cost_of(Sentinel::Forgotten.key().len(), 0, false);
    let fitting = ((QUOTA / 16 - sentinel_cost) / cost_of(3, 0, false)) as usize;

    for value_bytes in [0, QUOTA - cost_of(1, 40, false) + 40] {
        let mut store = store_with_quota(QUOTA);
        let _ = store.put("k", vec![0; value_bytes as usize], None, WALL);
        let room = store.room_for_expiring_keys(QUOTA);
        assert_eq!(room == 0, value_bytes > 0);

        assert_eq!(flood(&mut store, "", WALL), fitting);
        assert_eq!(store.room_for_expiring_keys(QUOTA), room);
        assert_consistent(&store);
    }
}

#[test]
fn a_key_with_a_tombstone_needs_no_room_in_the_share() {
    let mut store = store_with_quota(QUOTA);
    let _ = store.put("deleted", bytes("v"), None, WALL);
    store.delete("deleted", WALL);
    flood(&mut store, "", WALL);

    for key in ["deleted", "000"] {
        assert_eq!(delete_absent(&mut store, key, WALL + 5), Remembrance::Remembered);
        assert_eq!(store.find_deletion(key, WALL + 5).unwrap().timestamp(), NOW + 5);
    }
}

#[test]
fn a_store_that_peers_have_overfilled_keeps_its_room_for_them() {
    let mut store = store_with_quota(QUOTA);
    let large = value("k", peers_version(0), &vec![0; QUOTA as usize * 6 / 5]);
    assert_eq!(store.merge(large, WALL), Merged::Taken);

    assert_eq!(flood(&mut store, "", WALL), 0);
    assert!(store.has_sentinel(Sentinel::Forgotten));
}

#[test]
fn the_sentinel_is_renewed_rarely_and_ends_with_its_ttl() {
    let mut store = store_with_quota(QUOTA);
    flood(&mut store, "first/", WALL);
    let revision = store.revision();

    flood(&mut store, "second/", WALL + TTL_MS / 2 - 1);
    assert_eq!(store.revision(), revision);
    flood(&mut store, "third/", WALL + TTL_MS / 2);
    assert_eq!(store.revision(), revision + 1);

    store.purge_expired(WALL + TTL_MS + 1);
    assert!(store.has_sentinel(Sentinel::Forgotten) && store.tombstones() == 1);
    store.purge_expired(WALL + TTL_MS / 2 + TTL_MS + 1);
    assert!(!store.has_sentinel(Sentinel::Forgotten));
}

#[test]
fn a_value_under_the_key_of_the_sentinel_is_never_shown() {
    let mut store = roomy_store();
    let record = value(Sentinel::Forgotten.key(), peers_version(0), b"from an older pod");
    let item = record.item();

    assert_eq!(store.merge(record, WALL), Merged::Taken);
    assert_eq!(store.live(), 0);
    assert_eq!(
        store.entry(Sentinel::Forgotten.key()).map(Entry::item),
        Some(item),
        "the digests agree"
    );
}
