//! Peers that send anything at all: the store changes only by records with greater versions.

use super::{FIRST_WRITE, any_learned, hello, keys, store_that_learned, turn};
use crate::support::{
    NOT_FROZEN, WALL, assert_consistent, call, contents, exchange, fixed_seed, freshest, member,
    tombstone, value,
};
use gossip_sidecar::internals::core::exchange::{Exchange, FULL_TURN_BYTES, Next};
use gossip_sidecar::internals::core::store::{
    Bucket, Item, NodeRevision, SHARD_DEPTH, Store, Timestamp, Version, key_hash,
};
use gossip_sidecar::internals::core::wire::{MAX_LINE_ITEMS, Message, Refusal};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use std::net::IpAddr;

fn any_key() -> impl Strategy<Value = String> {
    prop::sample::select(keys())
}

/// Mostly the hash of a known key.
fn any_hash() -> impl Strategy<Value = u64> {
    prop_oneof![3 => any_key().prop_map(|key| key_hash(&key)), 1 => any::<u64>()]
}

fn any_hashes() -> impl Strategy<Value = Vec<u64>> {
    btree_set(any_hash(), 0..MAX_LINE_ITEMS).prop_map(|set| set.into_iter().collect())
}

/// A version like those in the store, or an arbitrary one.
fn any_version() -> impl Strategy<Value = Version> {
    let familiar =
        (0..12u64, 7..10u32).prop_map(|(ms, node)| Version::new(FIRST_WRITE + ms, 0, node));
    let arbitrary = (0..Timestamp::END_OF_TIME.unix_ms(), any::<u16>(), any::<u32>())
        .prop_map(|(ms, counter, node)| Version::new(Timestamp::from_unix_ms(ms), counter, node));
    prop_oneof![familiar, arbitrary]
}

fn any_bucket() -> impl Strategy<Value = Bucket> {
    (any_hash(), 0..=16u8).prop_map(|(hash, depth)| Bucket::of(hash, depth))
}

fn any_list_of(bucket: Bucket) -> impl Strategy<Value = Message> {
    btree_set((any_hash(), any_version()), 0..20).prop_map(move |set| {
        let items = set
            .into_iter()
            .filter(|(hash, _)| bucket.contains(*hash))
            .map(|(hash, version)| Item { hash, version });
        Message::List(bucket, items.collect())
    })
}

/// Any message that the grammar allows, about the tests' keys or about unknown ones.
fn any_message() -> impl Strategy<Value = Message> {
    let record = (any_key(), any_version(), prop::option::of(any::<u8>())).prop_map(
        |(key, version, byte)| match byte {
            Some(byte) => value(&key, version, &[byte]),
            None => tombstone(&key, version),
        },
    );
    let row = (any_bucket(), prop::array::uniform16(prop::option::of(any::<u32>())))
        .prop_map(|(bucket, children)| Message::Row(bucket, children));
    let list = any_bucket().prop_flat_map(any_list_of);
    let seen = (0..9u32, any::<u64>()).prop_map(|(node, revision)| NodeRevision { node, revision });

    prop_oneof![
        1 => Just(hello(2)),
        1 => any::<u32>().prop_map(Message::Isolated),
        1 => any::<u64>().prop_map(Message::At),
        1 => any::<u64>().prop_map(Message::Keeps),
        1 => vec(seen, 0..9).prop_map(Message::Seen),
        1 => vec(any::<IpAddr>(), 0..3).prop_map(Message::Peers),
        1 => Just(Message::Starting),
        1 => (any_hash(), prop::option::of(any::<u32>()))
            .prop_map(|(hash, digest)| Message::Check(Bucket::of(hash, SHARD_DEPTH), digest)),
        2 => (any_key(), any_version()).prop_map(|(key, version)| Message::RecentUpdate {
            key: key.into(), version
        }),
        4 => row,
        4 => list,
        3 => any_hashes().prop_map(Message::Want),
        2 => any_hashes().prop_map(Message::Lack),
        3 => record.prop_map(Message::Record),
        1 => Just(Message::Missing),
        1 => Just(Message::Withheld),
        1 => any::<u64>().prop_map(Message::Full),
        4 => Just(Message::End),
        1 => (any::<u32>(), any::<i32>())
            .prop_map(|(node, ms)| Message::Done { node, ahead_ms: ms.into(), taken: 0 }),
        1 => prop::sample::select(&Refusal::ALL[..]).prop_map(Message::Refuse),
    ]
}

/// Receives a message, and replies when it is this side's turn. Returns whether more may follow.
///
/// Asserts that the store changes only by a record with a greater version.
fn receive_and_check(side: &mut Exchange, ours: &mut Store, message: Message) -> bool {
    let before = contents(ours);
    let expected = match &message {
        Message::Record(record) => {
            freshest([before.clone(), [(record.key().into(), record.clone())].into()])
        }
        _ => before.clone(),
    };

    let next = side.receive(ours, message, NOT_FROZEN, WALL);
    if next.is_ok() {
        assert_eq!(contents(ours), expected);
    } else {
        assert_eq!(contents(ours), before);
    }

    if next == Ok(Next::Speak) {
        let before = contents(ours);
        let said = turn(side, ours);
        assert!(said.len() < FULL_TURN_BYTES);
        assert_eq!(contents(ours), before, "a reply changes nothing");
    }
    matches!(next, Ok(Next::Listen | Next::Speak))
}

proptest! {
    #![proptest_config(fixed_seed(400))]

    #[test]
    fn messages_in_any_order_are_harmless(
        learned in any_learned(60), messages in vec(any_message(), 1..40), greeted: bool,
    ) {
        let mut ours = store_that_learned(1, &learned);
        let mut responder = Exchange::respond(member());
        let greeting = greeted.then(|| hello(2));
        for message in greeting.into_iter().chain(messages.clone()) {
            if !receive_and_check(&mut responder, &mut ours, message) {
                break;
            }
        }

        let mut ours = store_that_learned(1, &learned);
        let mut initiator = call(member(), &mut ours, WALL);
        turn(&mut initiator, &mut ours);
        for message in messages {
            if !receive_and_check(&mut initiator, &mut ours, message) {
                break;
            }
        }
        assert_consistent(&ours);
    }

    #[test]
    fn garbled_turns_are_harmless(
        ours in any_learned(40), theirs in any_learned(40),
        edits in vec((any::<prop::sample::Index>(), 0..20usize), 1..6),
    ) {
        let honest = exchange(
            &mut store_that_learned(1, &ours),
            &mut store_that_learned(2, &theirs),
            WALL,
        );

        let garble = |turns: Vec<&Vec<u8>>| {
            let mut bytes: Vec<u8> = turns.into_iter().flatten().copied().collect();
            for (index, choice) in &edits {
                let position = index.index(bytes.len());
                match b"0123456789abcdef- \n".get(*choice) {
                    Some(&byte) => bytes[position] = byte,
                    None => drop(bytes.remove(position)),
                }
            }
            bytes
        };
        let said_by_initiator = garble(honest.turns.iter().step_by(2).collect());
        let said_by_responder = garble(honest.turns.iter().skip(1).step_by(2).collect());

        let mut store = store_that_learned(2, &theirs);
        let mut responder = Exchange::respond(member());
        let mut input = &said_by_initiator[..];
        while let Ok(message) = Message::read(&mut input) {
            if !receive_and_check(&mut responder, &mut store, message) {
                break;
            }
        }
        assert_consistent(&store);

        let mut store = store_that_learned(1, &ours);
        let mut initiator = call(member(), &mut store, WALL);
        turn(&mut initiator, &mut store);
        let mut input = &said_by_responder[..];
        while let Ok(message) = Message::read(&mut input) {
            if !receive_and_check(&mut initiator, &mut store, message) {
                break;
            }
        }
        assert_consistent(&store);
    }
}
