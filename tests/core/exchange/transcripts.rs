//! Golden transcripts: whole exchanges, byte for byte.

use super::written;
use crate::support::{
    NOW, Outcome, WALL, exchange_as, member, member_on_new_connection, store_with, tombstone,
    value, values,
};
use gossip_sidecar::internals::core::exchange::ExchangeParams;
use gossip_sidecar::internals::core::store::{Entry, Store, Version};
use gossip_sidecar::internals::core::wire::MapStatus;

/// Compares with a file of the project; `BLESS=1` writes that file first.
fn assert_file(path: &str, said: &[u8]) {
    let path = format!("{}/{path}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("BLESS").is_some_and(|bless| bless == "1") {
        std::fs::write(&path, said).unwrap_or_else(|error| panic!("{path}: {error}"));
    }

    let golden = std::fs::read(&path).unwrap_or_default();
    let [said, golden] = [said, &golden].map(String::from_utf8_lossy);
    assert_eq!(said, golden, "{path}: run with BLESS=1 if the change is intended");
}

/// Compares an exchange with `tests/core/golden/NAME.txt` and with the fuzzers' seeds.
///
/// A seed is all that one side says. The seeds of the `exchange` target begin with a `scene` byte,
/// which makes the fuzzer play the other role.
fn assert_golden(name: &str, outcome: &Outcome) {
    assert_file(&format!("tests/core/golden/{name}.txt"), outcome.transcript().as_bytes());
    for (first, role, scene) in [(0, "initiator", b'8'), (1, "responder", b'9')] {
        let said = outcome.turns.iter().skip(first).step_by(2).flatten().copied();
        let said: Vec<u8> = [scene].into_iter().chain(said).collect();
        assert_file(&format!("fuzz/seeds/exchange/{name}-{role}"), &said);
        assert_file(&format!("fuzz/seeds/message/{name}-{role}"), &said[1..]);
    }
}

/// The two nodes of the transcripts.
fn alice_and_bob(ours: &[Entry], theirs: &[Entry]) -> (Store, Store) {
    (store_with(0xa11c_e001, ours), store_with(0xb0b0_0002, theirs))
}

#[test]
fn an_idle_exchange_matches_its_transcript_on_a_new_and_on_a_pooled_connection() {
    let fruit = [written("apple", 1, 0xa11c_e001), written("pear", 2, 0xb0b0_0002)];
    for (name, params) in [("idle", member_on_new_connection()), ("idle-kept", member())] {
        let (mut alice, mut bob) = alice_and_bob(&fruit, &fruit);
        let outcome = exchange_as((&mut alice, params.clone()), (&mut bob, params), WALL);
        assert_golden(name, &outcome);
    }
}

#[test]
fn one_key_each_way_matches_its_transcript() {
    let version = |ms, node| Version::new(NOW - 60_000 + ms, 0, node);
    let in_common = values("key", 12);
    let (mut alice, mut bob) = alice_and_bob(&in_common, &in_common);
    let _ = alice.merge(value("hello", version(1, 0xa11c_e001), b"world"), WALL - 60_000);
    let _ = bob.merge(tombstone("key-3", version(2, 0xb0b0_0002)), WALL - 60_000);

    let outcome = exchange_as((&mut alice, member()), (&mut bob, member()), WALL);
    assert_golden("one-key-each-way", &outcome);
}

#[test]
fn the_exchange_of_a_newcomer_matches_its_transcript() {
    let (mut alice, mut bob) = alice_and_bob(&[], &values("key", 4));
    let newcomer = ExchangeParams {
        map_status: MapStatus::Starting,
        is_isolated: true,
        ..member_on_new_connection()
    };
    let outcome = exchange_as((&mut alice, newcomer), (&mut bob, member_on_new_connection()), WALL);
    assert_golden("newcomer", &outcome);
}

#[test]
fn recent_updates_match_their_transcript() {
    let in_common = values("key", 100);
    let (mut alice, mut bob) = alice_and_bob(&in_common, &in_common);
    let _ = alice.put("key-7", b"news"[..].into(), None, WALL - 20);
    let _ = alice.delete("key-8", WALL - 10);

    let outcome = exchange_as((&mut alice, member()), (&mut bob, member()), WALL);
    assert_golden("recent-updates", &outcome);
}
