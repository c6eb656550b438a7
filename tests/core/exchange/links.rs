//! How an exchange agrees on push, and what it costs while pushes are on their way.
//!
//! Push sends fresh writes between exchanges. A link is a connection whose two sides have
//! agreed on it.

use crate::support::{
    NOT_FROZEN, Outcome, WALL, contents, finish_exchange, member, store_with, values,
};
use gossip_sidecar::internals::core::exchange::{
    Exchange, ExchangeKind, ExchangeParams, Next,
    PushSupport::{self, Agreed, Offered},
};
use gossip_sidecar::internals::core::store::{KnownToHave, Store};
use gossip_sidecar::internals::core::wire::{Message, Refusal};
use std::ops::ControlFlow::Continue;

fn speaking(push: PushSupport) -> ExchangeParams {
    ExchangeParams { push, ..member() }
}

fn equal_stores() -> [Store; 2] {
    [1, 2].map(|node| store_with(node, &values("key", 5_000)))
}

fn run(
    kind: ExchangeKind,
    [initiator, responder]: [ExchangeParams; 2],
    stores: &mut [Store; 2],
) -> Outcome {
    let asking = Exchange::initiate(initiator, &mut stores[0], WALL, kind, KnownToHave::default());
    let sides = [asking, Exchange::respond(responder)];
    finish_exchange(sides, stores.each_mut(), WALL, &mut |_, _, _| Continue(()))
}

#[test]
fn the_first_exchange_on_a_connection_agrees_on_push_if_both_sides_speak_it() {
    let minimal = PushSupport::None;
    for (sides, is_agreed, offers) in [
        ([Offered, Offered], true, 2),
        ([Agreed, Agreed], true, 0),
        ([Offered, minimal], false, 1),
        ([minimal, Offered], false, 0),
    ] {
        let outcome = run(ExchangeKind::AntiEntropy, sides.map(speaking), &mut equal_stores());

        let transcript = outcome.transcript();
        assert_eq!(outcome.initiator.has_agreed_on_push, is_agreed, "{transcript}");
        assert_eq!(outcome.responder.has_agreed_on_push, is_agreed, "{transcript}");
        assert_eq!(transcript.matches("?news 0").count(), offers, "{transcript}");
    }
}

#[test]
fn a_repair_is_asked_for_on_a_new_connection_and_on_a_link() {
    for push in [Offered, Agreed] {
        let sides = [push, push].map(speaking);
        let outcome = run(ExchangeKind::Push { height: 9 }, sides, &mut equal_stores());
        assert_eq!(outcome.responder.claimed.height_to_repair, 9);
        assert_eq!(outcome.initiator.claimed.height_to_repair, 0);
    }
}

#[test]
fn late_answers_to_pushes_are_skipped_only_on_a_link() {
    for (push, expected) in [(Agreed, Ok(Next::Listen)), (Offered, Err(Refusal::Grammar))] {
        let [mut store, _] = equal_stores();
        let params = speaking(push);
        let mut asking = Exchange::initiate(
            params,
            &mut store,
            WALL,
            ExchangeKind::AntiEntropy,
            KnownToHave::default(),
        );
        assert_eq!(asking.receive(&mut store, Message::Ack(3), NOT_FROZEN, WALL), expected);
    }
}

#[test]
fn a_round_repeats_only_the_updates_that_may_still_be_on_their_way() {
    for (kind, sent) in [(ExchangeKind::AntiEntropy, 1), (ExchangeKind::default(), 2)] {
        let mut stores = equal_stores();
        for (key, ms_ago) in [("arrived", 51), ("on their way", 50)] {
            let _ = stores[0].put(key, Vec::new(), None, WALL - ms_ago);
            let record = stores[0].entry(key).expect("it was just written").clone();
            let _ = stores[1].merge(record, WALL);
        }

        assert_eq!(run(kind, [member(), member()], &mut stores).initiator.counted.sent, sent);
    }
}

#[test]
fn a_node_that_lags_by_a_burst_catches_up_in_one_round_trip_without_a_comparison() {
    for (writes, keys) in [(100, 100), (4_000, 4_000), (4_000, 100)] {
        let mut stores = equal_stores();
        for index in 0..writes {
            let key = format!("key-{}", 4_950 + index % keys);
            let _ = stores[1].put(&key, vec![b'x'; 100], None, WALL);
        }

        let outcome = run(ExchangeKind::AntiEntropy, [member(), member()], &mut stores);
        assert!(outcome.initiator.is_complete() && contents(&stores[0]) == contents(&stores[1]));
        assert_eq!((outcome.round_trips(), outcome.responder.counted.sent), (1, keys));
    }
}
