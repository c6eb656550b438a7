//! How the two sides of a connection agree on a protocol version, and what version 2 adds.

use crate::support::{
    FRESH, NOW, Outcome, WALL, call, exchange_as, member, store, store_with, values,
};
use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeParams, Next};
use gossip_sidecar::internals::core::store::{Entry, Limits, Store, Version};
use gossip_sidecar::internals::core::wire::{
    MAX_LINE_BYTES, Message, ReadError, Refusal, USUAL_TOMBSTONE_TTL_MS,
};

/// Four exchanges on one connection, with a responder of this highest version and tombstone TTL.
fn exchanges(responder_version: u64, tombstone_ttl_ms: u64) -> [Outcome; 4] {
    let records = values("key", 20);
    let mut ours = store_with(1, &records);
    let mut theirs = store_with(2, &records);
    let responder =
        ExchangeParams { protocol_version: responder_version, tombstone_ttl_ms, ..member() };

    let mut version = 1;
    std::array::from_fn(|index| {
        let initiator = ExchangeParams { protocol_version: version, ..member() };
        let wall = WALL + index as u64;
        let outcome = exchange_as((&mut ours, initiator), (&mut theirs, responder.clone()), wall);
        version = outcome.initiator.next_protocol_version;
        outcome
    })
}

#[test]
fn a_connection_stays_at_version_1_unless_the_responder_says_that_it_speaks_2() {
    // A responder sends a `keeps` line in each exchange if its TTL is unusual. In the first
    // exchange it answers the initiator's sign with `?marks`, to show that it speaks version 2.
    for (tombstone_ttl_ms, for_ttl) in [(USUAL_TOMBSTONE_TTL_MS, 0), (3_600_000, 1)] {
        let keeps = format!("keeps {tombstone_ttl_ms}\n");
        for (responder_version, versions, for_version) in [(1, [1; 4], 0), (2, [1, 2, 2, 2], 1)] {
            let outcomes = exchanges(responder_version, tombstone_ttl_ms);

            let watermark_lines = [for_version, 0, 0, 0];
            for (index, outcome) in outcomes.iter().enumerate() {
                let hello = String::from_utf8_lossy(&outcome.turns[0]);
                let answer = String::from_utf8_lossy(&outcome.turns[1]);
                assert!(hello.starts_with(&format!("hello {} ", versions[index])), "{hello}");
                assert_eq!(answer.matches(&keeps).count(), for_ttl, "{answer}");
                assert_eq!(answer.matches("?marks").count(), watermark_lines[index], "{answer}");
            }
        }
    }
}

#[test]
fn an_initiator_without_the_sign_is_told_of_version_2_by_one_more_keeps_line() {
    for (tombstone_ttl_ms, keeps_lines) in [(USUAL_TOMBSTONE_TTL_MS, 1), (3_600_000, 2)] {
        let mut ours = store(2);
        let mut responder = Exchange::respond(ExchangeParams { tombstone_ttl_ms, ..member() });
        let mut turn = &b"hello 1 default 00000001 018bcfe56800 0 0000000000000000\n\n"[..];
        while let Ok(message) = Message::read(&mut turn) {
            assert!(responder.receive(&mut ours, message, FRESH, WALL).is_ok());
        }

        let answer = String::from_utf8(responder.reply(&mut ours).bytes).unwrap();
        let keeps = format!("keeps {tombstone_ttl_ms}\n").repeat(keeps_lines);
        assert_eq!(answer, format!("{keeps}at 0\ndone 00000002 0 0\n"));
    }
}

#[test]
fn a_line_that_only_later_nodes_understand_is_skipped_in_version_2_and_refused_in_version_1() {
    let line = |length| format!("?{}\n", "x".repeat(length - 1));
    assert!(matches!(
        Message::read(&mut line(MAX_LINE_BYTES + 1).as_bytes()),
        Err(ReadError::Grammar("a shorter line"))
    ));

    for length in [1, MAX_LINE_BYTES] {
        for (version, verdict) in [(1, Err(Refusal::Grammar)), (2, Ok(Next::Listen))] {
            let mut ours = store(1);
            let initiator =
                call(ExchangeParams { protocol_version: version, ..member() }, &mut ours, WALL);
            let mut responder = Exchange::respond(member());
            let hello =
                format!("hello {version} default 00000002 018bcfe56800 0 0000000000000000\n");
            let hello = Message::read(&mut hello.as_bytes()).expect("both are understood");
            assert_eq!(responder.receive(&mut ours, hello, FRESH, WALL), Ok(Next::Listen));

            for mut side in [initiator, responder] {
                let unknown = Message::read(&mut line(length).as_bytes()).expect("it is a line");
                assert_eq!(side.receive(&mut ours, unknown, FRESH, WALL), verdict);
            }
        }
    }
}

const HOUR_MS: u64 = 3_600_000;

/// A member that speaks no later protocol version than this, and keeps tombstones for an hour.
fn speaking(protocol_version: u64) -> ExchangeParams {
    ExchangeParams { protocol_version, tombstone_ttl_ms: HOUR_MS, ..member() }
}

fn store_with_hourly_purge(node: u32) -> Store {
    Store::new(node, node.into(), Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: HOUR_MS })
}

/// Sends a peer the tombstone of a value that was written two hours ago and has expired a minute
/// ago. Returns how many tombstones the sender purges afterwards.
fn purged_after_sending_an_old_expired_value(protocol_version: u64) -> usize {
    let written = Version::new(NOW - 2 * HOUR_MS, 0, 9);
    let expired_at = WALL - 60_000;
    let tombstone = Entry::tombstone("key", written).to_tombstone_from(expired_at.uncorrected());
    let mut ours = store_with_hourly_purge(1);
    let _ = ours.merge(tombstone, expired_at);

    let params = speaking(protocol_version);
    let mut theirs = store_with_hourly_purge(2);
    let outcome = exchange_as((&mut ours, params.clone()), (&mut theirs, params), WALL);
    assert_eq!(outcome.initiator.counted.sent, 1);

    ours.purge_expired(WALL + 1)
}

#[test]
fn a_tombstone_ages_from_its_expiry_unless_an_older_release_counts_from_its_version() {
    assert_eq!(purged_after_sending_an_old_expired_value(2), 0);
    assert_eq!(purged_after_sending_an_old_expired_value(1), 1);
}

#[test]
fn the_deletion_of_a_short_lived_key_keeps_its_expiry_in_both_versions() {
    let ttl_ms = 60_000;
    for protocol_version in [1, 2] {
        let mut ours = store_with_hourly_purge(1);
        let _ = ours.put("key", vec![1], Some(ttl_ms), WALL);
        let _ = ours.delete("key", WALL);

        let params = speaking(protocol_version);
        let mut theirs = store_with_hourly_purge(2);
        exchange_as((&mut ours, params.clone()), (&mut theirs, params), WALL);

        let tombstone = theirs.entry("key").expect("the deletion has arrived");
        assert_eq!(tombstone.tombstone_start(), Some(NOW + ttl_ms), "{protocol_version}");
    }
}
