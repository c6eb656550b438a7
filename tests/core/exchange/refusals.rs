//! What ends an exchange: other clusters, the node itself, and messages out of place.

use super::{hello, turn};
use crate::support::{NOT_FROZEN, WALL, call, contents, member, store, store_with, value, values};
use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeParams, Next, PushSupport};
use gossip_sidecar::internals::core::store::{Bucket, FAN_OUT, Timestamp, Version};
use gossip_sidecar::internals::core::wire::{MAX_LINE_BYTES, Message, ReadError, Refusal};

#[test]
fn every_message_before_the_hello_is_refused() {
    for early in [
        Message::Starting,
        Message::Draining,
        Message::Isolated(0),
        Message::At(0),
        Message::Keeps(0),
        Message::Seen(vec![]),
        Message::Peers(vec![]),
        Message::RecentUpdate {
            key: "k".into(),
            version: Version::new(Timestamp::from_unix_ms(1), 0, 1),
        },
        Message::Check(Bucket::of(0, 2), None),
        Message::Row(Bucket::ROOT, [None; FAN_OUT]),
        Message::List(Bucket::ROOT, vec![]),
        Message::Want(vec![]),
        Message::Lack(vec![]),
        Message::Record(value("k", Version::new(Timestamp::from_unix_ms(1), 0, 1), b"v")),
        Message::Missing,
        Message::Withheld,
        Message::End,
        Message::Done { node: 2, ahead_ms: 0, taken: 0 },
    ] {
        let mut ours = store(1);
        let mut responder = Exchange::respond(member());
        let answer = responder.receive(&mut ours, early.clone(), NOT_FROZEN, WALL);
        assert_eq!(answer, Err(Refusal::Grammar), "{early:?}");
        assert!(contents(&ours).is_empty());
    }
}

#[test]
fn another_cluster_and_our_own_node_id_are_refused_at_the_hello() {
    let mut ours = store(1);
    let mut responder = Exchange::respond(ExchangeParams { cluster: "another".into(), ..member() });
    assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Err(Refusal::Cluster));

    let mut responder = Exchange::respond(member());
    assert_eq!(responder.receive(&mut ours, hello(1), NOT_FROZEN, WALL), Err(Refusal::OwnAddress));
}

fn looking_in(namespaces: &[&str], push: PushSupport) -> ExchangeParams {
    let namespaces = namespaces.iter().copied().map(Box::from).collect();
    ExchangeParams { namespaces, push, ..member() }
}

/// The first turn of a node that has just written a key.
fn first_turn(params: ExchangeParams) -> Vec<u8> {
    let mut theirs = store(2);
    let _ = theirs.put("key", [1].into(), None, WALL);
    call(params, &mut theirs, WALL).reply(&mut theirs).bytes
}

#[test]
fn a_caller_that_shares_no_namespace_is_refused_before_its_first_record() {
    for (of_caller, of_responder, is_refused) in [
        (&["dev"][..], &["prod"][..], true),
        (&["dev", "test"], &["prod", "live"], true),
        (&["prod"], &["prod"], false),
        (&["dev", "prod"], &["live", "prod"], false),
        (&[], &["prod"], false),
        (&["dev"], &[], false),
    ] {
        for push in [PushSupport::None, PushSupport::Offered] {
            let mut input = &first_turn(looking_in(of_caller, push))[..];
            let mut ours = store(1);
            let mut responder = Exchange::respond(looking_in(of_responder, push));

            let mut next = Ok(Next::Listen);
            while next == Ok(Next::Listen) {
                next = responder.receive(
                    &mut ours,
                    Message::read(&mut input).unwrap(),
                    NOT_FROZEN,
                    WALL,
                );
            }

            let expected = if is_refused { Err(Refusal::Namespace) } else { Ok(Next::Speak) };
            assert_eq!(next, expected, "{of_caller:?} calls {of_responder:?}");
            assert_eq!(contents(&ours).is_empty(), is_refused);
        }
    }
}

#[test]
fn namespaces_cost_no_byte_on_a_link() {
    let on_link = |namespaces| first_turn(looking_in(namespaces, PushSupport::Agreed));
    assert_eq!(on_link(&["prod"]), on_link(&[]));
}

#[test]
fn a_second_hello_and_messages_of_the_wrong_role_are_refused() {
    let mut ours = store(1);
    let mut responder = Exchange::respond(member());
    assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
    assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Err(Refusal::Grammar));

    let mut responder = Exchange::respond(member());
    assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
    assert_eq!(
        responder.receive(
            &mut ours,
            Message::Done { node: 2, ahead_ms: 0, taken: 0 },
            NOT_FROZEN,
            WALL
        ),
        Err(Refusal::Grammar)
    );

    let mut initiator = call(member(), &mut ours, WALL);
    assert_eq!(initiator.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Err(Refusal::Grammar));
    let check = Message::Check(Bucket::of(0, 2), None);
    assert_eq!(initiator.receive(&mut ours, check, NOT_FROZEN, WALL), Err(Refusal::Grammar));
}

#[test]
fn an_unknown_optional_line_is_skipped_in_either_role() {
    let read = |length| Message::read(&mut format!("?{}\n", "x".repeat(length - 1)).as_bytes());
    assert!(matches!(read(MAX_LINE_BYTES + 1), Err(ReadError::Grammar("a shorter line"))));

    for length in [1, MAX_LINE_BYTES] {
        let mut ours = store(1);
        let initiator = call(member(), &mut ours, WALL);
        let mut responder = Exchange::respond(member());
        assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));

        for mut side in [initiator, responder] {
            let unknown = read(length).expect("it is a line");
            assert_eq!(side.receive(&mut ours, unknown, NOT_FROZEN, WALL), Ok(Next::Listen));
        }
    }
}

#[test]
fn a_refusal_ends_the_exchange_in_either_role() {
    for refusal in Refusal::ALL {
        let mut ours = store(1);
        let mut initiator = call(member(), &mut ours, WALL);
        let refuse = Message::Refuse(refusal);
        assert_eq!(initiator.receive(&mut ours, refuse.clone(), NOT_FROZEN, WALL), Err(refusal));

        let mut responder = Exchange::respond(member());
        assert_eq!(responder.receive(&mut ours, refuse, NOT_FROZEN, WALL), Err(refusal));

        assert!(!initiator.summary().is_complete() && !responder.summary().is_complete());
    }
}

#[test]
fn buckets_must_ascend_within_a_turn() {
    let row = |bits: u64, depth| Message::Row(Bucket::of(bits << 56, depth), [None; FAN_OUT]);
    let list = |bits: u64, depth| Message::List(Bucket::of(bits << 56, depth), vec![]);
    let refused: [[Message; 2]; 6] = [
        [row(0x20, 1), row(0x10, 1)],
        [row(0x20, 1), row(0x20, 1)],
        [list(0x20, 1), row(0x21, 2)],
        [row(0x21, 2), list(0x20, 1)],
        [list(0, 0), list(0xff, 2)],
        [list(0xff, 2), list(0, 0)],
    ];
    let accepted = [[row(0x10, 1), row(0x20, 1)], [list(0x0f, 2), row(0x10, 1)]];
    let refused = refused.map(|questions| (questions, Err(Refusal::Grammar)));
    let accepted = accepted.map(|questions| (questions, Ok(Next::Listen)));

    for (questions, verdict) in refused.into_iter().chain(accepted) {
        let mut ours = store_with(1, &values("key", 20));
        let mut initiator = call(member(), &mut ours, WALL);
        let mut responder = Exchange::respond(member());
        assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
        for side in [&mut initiator, &mut responder] {
            let [first, second] = questions.clone();
            assert_eq!(side.receive(&mut ours, first.clone(), NOT_FROZEN, WALL), Ok(Next::Listen));
            assert_eq!(side.receive(&mut ours, second, NOT_FROZEN, WALL), verdict, "{questions:?}");
        }

        // The order starts over with each turn.
        let mut initiator = call(member(), &mut ours, WALL);
        for _ in 0..2 {
            assert_eq!(
                initiator.receive(&mut ours, row(0x20, 1), NOT_FROZEN, WALL),
                Ok(Next::Listen)
            );
            assert_eq!(
                initiator.receive(&mut ours, Message::End, NOT_FROZEN, WALL),
                Ok(Next::Speak)
            );
            turn(&mut initiator, &mut ours);
        }
    }
}
