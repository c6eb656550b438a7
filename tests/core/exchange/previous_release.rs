//! How a responder answers the turns that 0.10.0 sends. `tests/released` runs that release itself.

use super::turn;
use crate::support::{FRESH, NOW, WALL, member_on_new_connection, store};
use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeParams, PushSupport};
use gossip_sidecar::internals::core::store::{Limits, Store, Version};
use gossip_sidecar::internals::core::wire::{MapStatus, Message};

fn sidecar() -> ExchangeParams {
    ExchangeParams { pod_name: Some("pod".into()), ..member_on_new_connection() }
}

/// The answer to a first turn with these lines.
fn answer(params: ExchangeParams, ours: &mut Store, version: u64, lines: &str) -> String {
    let clock = WALL.unix_ms();
    let said =
        format!("hello {version} default 00000001 {clock:012x} 0 0000000000000000\n{lines}\n");

    let mut responder = Exchange::respond(params);
    let mut input = said.as_bytes();
    while !input.is_empty() {
        let message = Message::read(&mut input).expect("the lines are in the grammar");
        let _ = responder.receive(ours, message, FRESH, WALL).expect("no line is refused");
    }
    String::from_utf8(turn(&mut responder, ours)).expect("the records are text")
}

/// The first words of the optional lines in an answer.
fn optional_lines(answer: &str) -> Vec<&str> {
    let verbs = answer.lines().filter_map(|line| line.split(' ').next());
    verbs.filter(|verb| verb.starts_with('?')).collect()
}

fn deletion() -> String {
    format!("del {} 3\nkey\n", Version::new(NOW, 0, 1))
}

#[test]
fn hello_1_gets_the_watermarks_first_and_the_map_status_only_if_the_caller_is_starting() {
    let degraded =
        || ExchangeParams { map_status: MapStatus::Degraded { left_ms: 7 }, ..sidecar() };

    for (params, lines, expected) in [
        (sidecar(), "keeps 0\n", &["?marks"][..]),
        (degraded(), "keeps 0\n", &["?marks", "?size"]),
        (sidecar(), "starting\nstarting\nkeeps 0\n", &["?marks", "?size", "?map"]),
        (sidecar(), "keeps 0\n?news 0\n", &["?marks"]),
    ] {
        let answer = answer(params, &mut store(2), 1, lines);
        assert_eq!(optional_lines(&answer), expected, "{lines:?}");
    }
}

#[test]
fn after_hello_1_an_empty_seen_makes_the_next_record_ephemeral_and_keeps_gives_its_expiry() {
    let expiry = NOW + 60_000;
    let with_expiry = format!("seen\nkeeps {}\n", expiry.unix_ms());

    for (version, lines, expected) in [
        (1, "keeps 0\n", (false, None)),
        (1, "keeps 0\nseen\n", (true, None)),
        (1, &with_expiry, (true, Some(expiry))),
        (1, "seen\ndraining\n", (false, None)),
        (2, &with_expiry, (false, None)),
    ] {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 3_600_000 };
        let mut ours = Store::new(2, 2, limits);
        answer(sidecar(), &mut ours, version, &format!("{lines}{}", deletion()));

        let tombstone = ours.entry("key").expect("the deletion has arrived");
        assert_eq!((tombstone.is_ephemeral(), tombstone.tombstone_start()), expected, "{lines:?}");
    }
}

#[test]
fn an_expired_record_is_answered_with_legacy_0_except_after_hello_1() {
    let expired = format!("?expired {:012x}\n{}", NOW.unix_ms(), deletion());

    for (version, record, count) in [(2, &expired, 1), (2, &deletion(), 0), (1, &expired, 0)] {
        let answer = answer(sidecar(), &mut store(2), version, &format!("list -\n{record}"));
        assert_eq!(answer.matches("?legacy 0\n").count(), count, "{answer}");
    }
}

#[test]
fn each_connection_brings_the_map_status_also_from_the_minimal_program() {
    for (push, lines, count) in [
        (PushSupport::Offered, "?news 0\n", 1),
        (PushSupport::Offered, "starting\n?news 0\n", 1),
        (PushSupport::Offered, "", 1),
        (PushSupport::None, "?news 0\n", 1),
        (PushSupport::Agreed, "", 0),
    ] {
        let answer = answer(ExchangeParams { push, ..sidecar() }, &mut store(2), 2, lines);
        assert_eq!(answer.matches("?map whole\n").count(), count, "{push:?}: {answer}");
    }
}
