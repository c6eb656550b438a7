//! Which recent updates a store offers with a hello, the first message of an exchange.

use super::{bytes, roomy_store};
use crate::support::{NOW, WALL, value};
use gossip_sidecar::internals::core::store::{
    KnownToHave, MAX_RECENT_UPDATES, Merged, RECENT_FOR_MS, Store, Timestamp, Version, WallTime,
    key_hash,
};

/// The keys that are offered to a peer of which this is `known`.
fn offered_to(store: &Store, known: KnownToHave, wall: WallTime) -> Vec<String> {
    let updates = store.recent_updates.for_hello(known, wall, RECENT_FOR_MS);
    updates.iter().map(|update| store.entry_stored_by(update).unwrap().key().to_owned()).collect()
}

/// The keys that are offered to a peer of which nothing is known.
fn offered(store: &Store, wall: WallTime) -> Vec<String> {
    offered_to(store, KnownToHave::default(), wall)
}

/// Whether the key's current version is offered.
fn is_recent(store: &Store, key: &str) -> bool {
    let version = store.entry(key).unwrap().version;
    let updates = store.recent_updates.for_hello(KnownToHave::default(), WALL, RECENT_FOR_MS);
    updates.iter().any(|update| update.hash == key_hash(key) && update.version == version)
}

#[test]
fn recent_updates_are_the_newest_changes_one_for_each_key() {
    let mut store = roomy_store();
    for index in 0..MAX_RECENT_UPDATES + 4 {
        let _ = store.put(&format!("key-{index}"), bytes("v"), None, WALL);
    }

    assert_eq!(offered(&store, WALL).len(), MAX_RECENT_UPDATES);
    for index in 0..MAX_RECENT_UPDATES + 4 {
        assert_eq!(is_recent(&store, &format!("key-{index}")), index >= 4, "{index}");
    }

    // A second change of a key replaces the first, and merges count as changes.
    let _ = store.put("key-9", bytes("w"), None, WALL);
    let _ = store.delete("key-9", WALL);
    let _ = store.merge(value("key-0", Version::new(NOW + 1, 0, 9), b"w"), WALL);
    assert!(is_recent(&store, "key-9"));
    assert!(is_recent(&store, "key-0"));

    let mut keys = offered(&store, WALL);
    keys.sort_unstable();
    keys.dedup();
    assert_eq!(keys.len(), offered(&store, WALL).len(), "no key is offered twice");
}

#[test]
fn a_change_is_recent_for_a_limited_time() {
    let mut store = roomy_store();
    let _ = store.put("a", bytes("v"), None, WALL);
    let _ = store.put("b", bytes("v"), None, WALL + 1);

    assert_eq!(offered(&store, WALL + RECENT_FOR_MS).len(), 2);
    assert_eq!(offered(&store, WALL + RECENT_FOR_MS + 1), ["b"]);
    assert!(offered(&store, WALL + RECENT_FOR_MS + 2).is_empty());

    // A record that is known already is not an update.
    let known = store.entry("a").unwrap().clone();
    assert_eq!(store.merge(known, WALL + 2 * RECENT_FOR_MS), Merged::Known);
    assert!(offered(&store, WALL + 2 * RECENT_FOR_MS).is_empty());
}

#[test]
fn a_peer_is_not_told_what_it_has_sent_or_is_known_to_have() {
    let mut store = roomy_store();
    let _ = store.put("ours", bytes("v"), None, WALL);
    let revision = store.revision();
    let _ = store.merge(value("theirs", Version::new(NOW, 0, 9), b"v"), WALL);
    store.recent_updates.set_sender_of_latest(9);

    let known = |node, revision| KnownToHave { node, revision, pushed_revision: 0 };
    assert_eq!(offered_to(&store, known(None, 0), WALL), ["theirs", "ours"]);
    assert_eq!(offered_to(&store, known(Some(8), revision), WALL), ["theirs"]);
    assert_eq!(offered_to(&store, known(Some(9), 0), WALL), ["ours"]);
    assert!(offered_to(&store, known(Some(9), revision), WALL).is_empty());
    assert!(offered_to(&store, known(None, revision + 1), WALL).is_empty());

    // Our later change of a key that the peer has sent is offered to it.
    let _ = store.put("theirs", bytes("w"), None, WALL + 1);
    assert_eq!(offered_to(&store, known(Some(9), revision), WALL), ["theirs"]);

    // Once the peer has overwritten that change, it is no longer offered.
    let _ = store.merge(value("theirs", Version::new(NOW + 2, 0, 9), b"x"), WALL);
    store.recent_updates.set_sender_of_latest(9);
    assert!(offered_to(&store, known(Some(9), revision), WALL).is_empty());

    // A record that loses against our entry leaves the updates as they are.
    assert_eq!(
        store.merge(value("ours", Version::new(Timestamp::from_unix_ms(1), 0, 1), b""), WALL),
        Merged::Known
    );
    assert_eq!(offered_to(&store, known(None, 0), WALL).len(), 2);
}
