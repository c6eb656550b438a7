//! How long a turn may be, and how many there may be.

use super::{hello, turn};
use crate::support::{
    Contents, NOT_FROZEN, NOW, WALL, assert_consistent, call, contents, exchange, freshest,
    has_all, keys_in, member, store, store_with, value, values,
};
use gossip_sidecar::internals::core::exchange::{
    Exchange, FULL_PIECE_BYTES, FULL_TURN_BYTES, LARGE_VALUE_BYTES, MAX_PENDING,
    MAX_TURN_OVERRUN_BYTES, MAX_TURNS, Next,
};
use gossip_sidecar::internals::core::store::{Bucket, Entry, Item, SHARDS, Version, key_hash};
use gossip_sidecar::internals::core::wire::{MAX_LINE_ITEMS, Message, Placement, Refusal, Step};

/// An allowance for the lines around a value.
const FRAMING_BYTES: usize = 200;

/// Values that fill about this many turns.
fn bulk(name: &str, turns: usize, value_bytes: usize) -> Vec<Entry> {
    let mut records = values(name, turns * FULL_TURN_BYTES / value_bytes);
    for record in &mut records {
        *record = Entry::lasting(record.key(), record.version, vec![b'x'; value_bytes]);
    }
    records
}

#[test]
fn records_that_do_not_fit_a_turn_follow_in_the_next_exchange() {
    let value_bytes = 10_000;
    let few = values("few", 20);
    let cases: [(&str, Vec<Entry>, Vec<Entry>); 6] = [
        ("an empty initiator", vec![], bulk("b", 3, value_bytes)),
        ("an empty responder", bulk("a", 3, value_bytes), vec![]),
        ("an initiator with little", few.clone(), bulk("b", 3, value_bytes)),
        ("a responder with little", bulk("a", 3, value_bytes), few),
        ("both", bulk("a", 2, value_bytes), bulk("b", 3, value_bytes)),
        ("one value as long as a turn", vec![], bulk("b", 2, FULL_TURN_BYTES)),
    ];
    for (case, ours, theirs) in cases {
        let mut initiator = store_with(1, &ours);
        let mut responder = store_with(2, &theirs);
        let expected = freshest([contents(&initiator), contents(&responder)]);

        let mut rounds = 0;
        loop {
            rounds += 1;
            assert!(rounds < 10, "{case}: there is no end");
            let initiator_had = contents(&initiator);
            let responder_had = contents(&responder);
            let outcome = exchange(&mut initiator, &mut responder, WALL + rounds);

            let longest = outcome.turns.iter().map(Vec::len).max().unwrap();
            let one_record =
                expected.values().map(|entry| entry.value().unwrap().len()).max().unwrap();
            let most = FULL_TURN_BYTES + MAX_TURN_OVERRUN_BYTES + one_record + FRAMING_BYTES;
            assert!(longest <= most, "{case}: {longest} bytes");
            let longest_piece = outcome.longest_piece;
            assert!(
                longest_piece <= FULL_PIECE_BYTES + one_record + FRAMING_BYTES,
                "{case}: {longest_piece} bytes"
            );

            assert_consistent(&initiator);
            assert_consistent(&responder);
            assert_eq!(outcome.initiator.is_complete(), outcome.responder.is_complete(), "{case}");
            assert_eq!(outcome.initiator.is_complete(), outcome.rests == 0, "{case}");
            assert_eq!(
                outcome.initiator.verified.is_confirmed_by_peer,
                has_all(&responder, &initiator_had),
                "{case}"
            );
            assert_eq!(
                outcome.initiator.has_caught_up(),
                has_all(&initiator, &responder_had),
                "{case}"
            );

            if outcome.initiator.is_complete() {
                break;
            }
            assert!(
                outcome.initiator.counted.taken + outcome.responder.counted.taken > 0,
                "{case}: no progress"
            );
        }

        assert!(rounds > 1, "{case}: one exchange was enough, so the test proves nothing");
        assert_eq!(contents(&initiator), expected, "{case}");
        assert_eq!(contents(&responder), expected, "{case}");
    }
}

#[test]
fn a_newcomer_gets_whole_shards() {
    let mut giver = store_with(1, &bulk("key", 3, 1_000));
    let mut newcomer = store(2);

    let outcome = exchange(&mut newcomer, &mut giver, WALL);
    assert!(!outcome.initiator.is_complete(), "one turn was enough, so the test proves nothing");

    for shard in 0..SHARDS {
        let had = giver.entries(shard).count();
        let taken = newcomer.entries(shard).count();
        assert!(taken == 0 || taken == had, "{taken} of {had} records");
    }
}

#[test]
fn what_several_peers_give_a_newcomer_at_a_time_is_not_the_same() {
    let mut giver = store_with(1, &bulk("key", 8, 10_000));
    let mut taken = Contents::new();
    let mut sent = 0;
    for number in 0..4 {
        let mut newcomer = store(2);

        let outcome = exchange(&mut newcomer, &mut giver, WALL + number);
        assert!(
            !outcome.initiator.is_complete(),
            "one turn was enough, so the test proves nothing"
        );
        sent += outcome.initiator.counted.taken as usize;
        taken.extend(contents(&newcomer));
    }

    assert!(taken.len() * 2 > sent, "{} records, sent {sent} times", taken.len());
}

#[test]
fn the_number_of_turns_is_limited() {
    let mut ours = store_with(1, &values("key", 20));
    let mut responder = Exchange::respond(member());
    assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
    let mut initiator = call(member(), &mut ours, WALL);
    turn(&mut initiator, &mut ours);

    for side in [&mut responder, &mut initiator] {
        for _ in 0..MAX_TURNS {
            assert_eq!(side.receive(&mut ours, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));
            turn(side, &mut ours);
        }

        let beyond = side.receive(&mut ours, Message::End, NOT_FROZEN, WALL);
        assert_eq!(beyond, Err(Refusal::Grammar));
        assert!(!side.summary().is_complete() || side.summary().claimed.node.is_some());
    }
}

#[test]
fn the_peer_wants_and_purges_no_more_than_was_offered() {
    let lists: [fn(Vec<u64>) -> Message; 2] = [Message::Want, Message::Lack];
    for answer in lists {
        let mut ours = store_with(1, &values("key", 8));
        let begin = |ours: &mut _| {
            let mut responder = Exchange::respond(member());
            assert_eq!(responder.receive(ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
            responder
        };

        let early = begin(&mut ours).receive(&mut ours, answer(vec![1]), NOT_FROZEN, WALL);
        assert_eq!(early, Err(Refusal::Grammar), "nothing was offered yet");

        let mut responder = begin(&mut ours);
        assert_eq!(responder.receive(&mut ours, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));
        turn(&mut responder, &mut ours);
        for hash in 0..8 {
            let answer = answer(vec![hash]);
            assert_eq!(responder.receive(&mut ours, answer, NOT_FROZEN, WALL), Ok(Next::Listen));
        }

        let beyond = responder.receive(&mut ours, answer(vec![8]), NOT_FROZEN, WALL);
        assert_eq!(beyond, Err(Refusal::Grammar));
    }
}

#[test]
fn a_turn_takes_a_limited_number_of_tasks() {
    // Each item that the peer lists is one that we lack.
    let mut ours = store_with(1, &values("key", 20));
    for beyond in [0, 1] {
        let mut responder = Exchange::respond(member());
        assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));

        let mut listed = 0;
        for number in 0.. {
            let bucket = Bucket::of(number << 44, 5);
            let count = (MAX_PENDING + beyond - listed).min(MAX_LINE_ITEMS);
            let version = values("version", 1)[0].version;
            let item = |rest| Item { hash: bucket.first() + rest + 1, version };
            let items = (0..count as u64).map(item).collect();
            let list = Message::List(bucket, items);
            assert_eq!(responder.receive(&mut ours, list, NOT_FROZEN, WALL), Ok(Next::Listen));
            listed += count;
            if count < MAX_LINE_ITEMS {
                break;
            }
        }

        assert_eq!(responder.receive(&mut ours, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));
        let said = turn(&mut responder, &mut ours);
        let mut input = &said[..];
        let mut wanted = 0;
        let mut missing_lines = 0;
        while let Ok(message) = Message::read(&mut input) {
            match message {
                Message::Want(hashes) => wanted += hashes.len(),
                Message::Missing => missing_lines += 1,
                _ => {}
            }
        }

        // One task is the question about the root.
        assert_eq!((wanted, missing_lines), (MAX_PENDING, 1));
    }
}

#[test]
fn a_peer_that_wants_everything_is_sent_it_in_pieces() {
    // As many keys in one shard as fill many pieces, and two records longer than a piece.
    let mut ours = bulk("shard", 1, 4_000);
    let in_shard = |record: &Entry| Bucket::of(0x5a << 56, 2).contains(key_hash(record.key()));
    ours.extend(bulk("more", 40, 4_000).into_iter().filter(in_shard));
    ours.extend(bulk("long", 1, FULL_TURN_BYTES / 8).into_iter().take(2));

    let mut store = store_with(1, &ours);
    let mut responder = Exchange::respond(member());
    let empty = Message::List(Bucket::ROOT, vec![]);
    assert_eq!(responder.receive(&mut store, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
    assert_eq!(responder.receive(&mut store, empty, NOT_FROZEN, WALL), Ok(Next::Listen));
    assert_eq!(responder.receive(&mut store, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));

    let mut pieces = 0;
    let mut bytes = 0;
    loop {
        let piece = responder.reply(&mut store);
        let records = String::from_utf8_lossy(&piece.bytes).matches("\nput ").count();
        assert!(
            piece.bytes.len() <= FULL_PIECE_BYTES + 4_000 + FRAMING_BYTES || records <= 5,
            "{records} records"
        );
        bytes += piece.bytes.len();
        if !piece.bytes.is_empty() {
            pieces += 1;
        }
        if piece.next != Next::Speak {
            break;
        }
    }

    assert!(bytes >= FULL_TURN_BYTES && pieces > 100, "{bytes} bytes in {pieces} pieces");
}

#[test]
fn a_newcomer_asks_for_everything_though_its_store_fills_before_its_turn_is_sent() {
    let mut ours = store(1);
    let mut newcomer = call(member(), &mut ours, WALL);
    for record in values("key", 100) {
        let _ = ours.merge(record, WALL);
    }

    let text = String::from_utf8(turn(&mut newcomer, &mut ours)).unwrap();
    assert!(text.lines().any(|line| line == "list -"), "{text}");
}

#[test]
fn a_large_record_is_a_piece_by_itself_and_is_announced() {
    let mut records = values("small", 40);
    for record in values("large", 3) {
        let value = vec![b'x'; LARGE_VALUE_BYTES + 1];
        records.push(Entry::lasting(record.key(), record.version, value));
    }

    let mut ours = store_with(2, &records);
    let mut responder = Exchange::respond(member());
    let mut newcomer = call(member(), &mut store(1), WALL);
    let asked = turn(&mut newcomer, &mut store(1));
    let mut input = &asked[..];
    while !input.is_empty() {
        let _ = responder
            .receive(&mut ours, Message::read(&mut input).unwrap(), NOT_FROZEN, WALL)
            .unwrap();
    }

    let mut large = 0;
    loop {
        let is_announced = responder.sends_large_next();
        let piece = responder.reply(&mut ours);
        assert_eq!(piece.bytes.len() > LARGE_VALUE_BYTES, is_announced);
        if is_announced {
            large += 1;
        }
        if piece.next != Next::Speak {
            break;
        }
    }

    assert_eq!((large, responder.summary().counted.sent), (3, 43));
}

#[test]
fn records_that_arrive_together_share_steps() {
    let mut step = Step::default();
    let records = values("key", 100).into_iter().map(Message::Record);
    assert_eq!(records.filter(|record| step.add(record) == Placement::NewStep).count(), 4);
}

#[test]
fn a_shard_that_is_sent_in_slices_arrives_whole_and_once() {
    let version = Version::new(NOW, 0, 9);
    // The first and the last shard, and one with all its keys in one slice.
    for bucket in [Bucket::of(0, 2), Bucket::of(u64::MAX, 2), Bucket::of(0x777 << 52, 3)] {
        let records: Vec<_> =
            keys_in(bucket, "key", 300).iter().map(|key| value(key, version, b"")).collect();
        let mut newcomer = store(1);
        let mut donor = store_with(2, &records);

        let outcome = exchange(&mut newcomer, &mut donor, WALL);
        assert_eq!((newcomer.root(), outcome.responder.counted.sent), (donor.root(), 300));
    }
}
