//! Recent updates in the first turn of an exchange, before anything is compared.
//!
//! A small update is sent whole (`put`), a large one is only announced (`recent`). If the updates
//! account for the difference between the two root digests, no comparison is needed.

use super::{hello, turn};
use crate::support::{
    NOT_FROZEN, NOW, Outcome, WALL, call, contents, exchange, exchange_as, exchange_knowing,
    isolated_member, member, store_with, tombstone, value, values,
};
use gossip_sidecar::internals::core::exchange::{Exchange, Next, ONE_PACKET_BYTES};
use gossip_sidecar::internals::core::store::{
    KnownToHave, MAX_RECENT_KEY_BYTES, MAX_RECENT_UPDATES, RECENT_FOR_MS, Store, Timestamp, Version,
};
use gossip_sidecar::internals::core::wire::{Message, Refusal};

/// Two stores with the same thousand entries.
fn pair() -> (Store, Store) {
    let records = values("key", 1_000);
    (store_with(1, &records), store_with(2, &records))
}

fn put(store: &mut Store, key: &str, value_bytes: usize) {
    let _ = store.put(key, vec![b'x'; value_bytes], None, WALL);
}

/// The first words of the lines of a turn whose records have no line feeds.
fn verbs(turn: &[u8]) -> Vec<String> {
    let mut input = turn;
    let mut verbs = Vec::new();
    while !input.is_empty() {
        let line = String::from_utf8_lossy(input).lines().next().unwrap_or_default().to_owned();
        verbs.push(line.split(' ').next().unwrap_or_default().to_owned());
        let _ = Message::read(&mut input).expect("each side writes messages");
    }
    verbs
}

fn assert_agree(outcome: &Outcome, initiator: &Store, responder: &Store) {
    assert!(outcome.initiator.is_complete() && outcome.responder.is_complete());
    assert!(contents(initiator) == contents(responder), "{}", outcome.transcript());
}

#[test]
fn a_small_update_of_either_side_takes_one_round_trip() {
    for (ours, theirs) in [(1, 0), (0, 1), (1, 1), (8, 8), (16, 0), (0, 16), (12, 16)] {
        let (mut initiator, mut responder) = pair();
        for (store, count, name) in [(&mut initiator, ours, "a"), (&mut responder, theirs, "b")] {
            for index in 0..count {
                match index % 3 {
                    0 => put(store, &format!("{name}-{index}"), 8),
                    1 => put(store, &format!("key-{name}{index}"), 8),
                    _ => assert!(
                        store.delete(&format!("key-{}", index + 40 * count), WALL).is_some()
                    ),
                }
            }
        }

        let outcome = exchange(&mut initiator, &mut responder, WALL);

        assert_agree(&outcome, &initiator, &responder);
        let said = outcome.transcript();
        assert_eq!(outcome.round_trips(), 1, "{ours} and {theirs}: {said}");
        assert_eq!(outcome.initiator.counted.given, outcome.responder.counted.taken);
        assert_eq!(outcome.responder.counted.given, outcome.initiator.counted.taken);
    }
}

#[test]
fn the_responder_finds_which_of_its_updates_the_initiator_lacks() {
    // Each bit of `lacking` stands for one of the responder's eight updates.
    for lacking in 0..256u32 {
        let (mut initiator, mut responder) = pair();
        for index in 0..8 {
            let key = format!("key-{}", index * 7);
            put(&mut responder, &key, 4);
            if lacking >> index & 1 == 0 {
                let entry = responder.entry(&key).unwrap().clone();
                let _ = initiator.merge(entry, WALL);
            }
        }

        let later = WALL + RECENT_FOR_MS + 1;
        let outcome = exchange(&mut initiator, &mut responder, later);

        assert_agree(&outcome, &initiator, &responder);
        assert_eq!(outcome.round_trips(), 1, "{lacking:b}");
        assert_eq!(outcome.responder.counted.sent, u64::from(lacking.count_ones()));
        assert_eq!(outcome.initiator.counted.sent, 0);
    }
}

#[test]
fn an_update_explains_only_what_it_says() {
    // Besides the recent updates, each side has something old that the other lacks.
    for (ours_old, theirs_old) in [(true, false), (false, true), (true, true)] {
        let (mut initiator, mut responder) = pair();
        let old = |key| value(key, Version::new(NOW - 7_000_000, 0, 9), b"old");
        if ours_old {
            let _ = initiator.merge(old("ours, old"), WALL - 3_600_000);
        }
        if theirs_old {
            let _ = responder.merge(old("theirs, old"), WALL - 3_600_000);
            // Later records push the old one out of the recent updates.
            for record in values("later", MAX_RECENT_UPDATES) {
                let _ = initiator.merge(record.clone(), WALL);
                let _ = responder.merge(record, WALL);
            }
        }
        put(&mut initiator, "ours", 3);
        put(&mut responder, "theirs", 3);

        let outcome = exchange(&mut initiator, &mut responder, WALL);

        assert_agree(&outcome, &initiator, &responder);
        assert!(outcome.round_trips() > 1, "{}", outcome.transcript());
    }
}

#[test]
fn a_fresher_record_of_the_responder_comes_back_in_the_same_round_trip() {
    for value_bytes in [3, 100_000] {
        let (mut initiator, mut responder) = pair();
        put(&mut initiator, "key-7", value_bytes);
        let _ = responder.put("key-7", b"fresher"[..].into(), None, WALL + 1);

        let outcome = exchange(&mut initiator, &mut responder, WALL);

        assert_agree(&outcome, &initiator, &responder);
        assert_eq!(initiator.get("key-7", WALL), Some(&b"fresher"[..]));
        assert_eq!(outcome.round_trips(), 1, "{}", outcome.transcript());
        assert_eq!((outcome.initiator.counted.given, outcome.responder.counted.given), (0, 1));
    }
}

#[test]
fn a_large_update_is_announced_and_asked_for() {
    let (mut initiator, mut responder) = pair();
    put(&mut initiator, "large", 100_000);
    put(&mut initiator, "small", 3);

    let outcome = exchange(&mut initiator, &mut responder, WALL);

    assert_agree(&outcome, &initiator, &responder);
    assert_eq!(verbs(&outcome.turns[0]), ["hello", "put", "recent", ""]);
    assert_eq!(verbs(&outcome.turns[1]), ["want", ""]);
    assert_eq!(verbs(&outcome.turns[2]), ["put", ""]);
    assert_eq!(outcome.round_trips(), 2);

    // A responder that has it does not ask.
    let again = exchange(&mut initiator, &mut responder, WALL);
    assert_eq!(again.round_trips(), 1);
    assert_eq!(
        (again.initiator.counted.sent, again.initiator.counted.given),
        (1, 0),
        "the small one"
    );
}

#[test]
fn the_first_turn_with_recent_updates_fits_into_one_packet() {
    let mut whole = 0;
    let mut announced = 0;
    let mut left_to_comparison = 0;
    for key_bytes in [1, 20, 60, 100, 400, 1_000] {
        for value_bytes in (0..=1_300).step_by(41) {
            for count in [1, 2, 5, MAX_RECENT_UPDATES] {
                let (mut initiator, mut responder) = pair();
                for index in 0..count {
                    put(&mut initiator, &format!("{index:0>key_bytes$}"), value_bytes);
                }

                let outcome = exchange(&mut initiator, &mut responder, WALL);
                assert_agree(&outcome, &initiator, &responder);
                let first = &outcome.turns[0];
                assert!(first.len() <= ONE_PACKET_BYTES, "{} bytes", first.len());

                let verbs = verbs(first);
                let puts = verbs.iter().filter(|verb| *verb == "put").count();
                let recents = verbs.iter().filter(|verb| *verb == "recent").count();
                whole += puts;
                announced += recents;
                if puts + recents < count {
                    left_to_comparison += 1;
                }

                if puts == count {
                    assert_eq!(outcome.round_trips(), 1);
                } else if puts + recents == count {
                    assert_eq!(outcome.round_trips(), 2, "{}", outcome.transcript());
                }
            }
        }
    }

    assert!(whole > 100 && announced > 100 && left_to_comparison > 100);
}

#[test]
fn a_key_beyond_the_limit_is_no_recent_update() {
    for (key_bytes, lines) in [(MAX_RECENT_KEY_BYTES, 3), (MAX_RECENT_KEY_BYTES + 1, 2)] {
        let (mut initiator, mut responder) = pair();
        put(&mut initiator, &"k".repeat(key_bytes), 1);
        let outcome = exchange(&mut initiator, &mut responder, WALL);
        assert_agree(&outcome, &initiator, &responder);
        assert_eq!(verbs(&outcome.turns[0]).len(), lines);
    }
}

#[test]
fn a_peer_that_is_known_to_have_everything_is_told_nothing() {
    let (mut initiator, mut responder) = pair();
    for index in 0..MAX_RECENT_UPDATES {
        put(&mut initiator, &format!("news-{index}"), 8);
    }
    let first = exchange(&mut initiator, &mut responder, WALL);
    let known = KnownToHave {
        node: first.initiator.claimed.node,
        revision: first.initiator.revision,
        pushed_revision: 0,
    };

    let idle = exchange_knowing(&mut initiator, &mut responder, known, WALL + 1);
    assert_eq!((idle.round_trips(), idle.initiator.counted.sent), (1, 0));
    assert!(idle.payload_bytes() <= 128, "{}", idle.transcript());

    // The other way round: the responder knows as much of the initiator.
    let known = KnownToHave {
        node: first.responder.claimed.node,
        revision: first.responder.revision,
        pushed_revision: 0,
    };
    let idle = exchange_knowing(&mut responder, &mut initiator, known, WALL + 1);
    assert_eq!((idle.round_trips(), idle.initiator.counted.sent), (1, 0));
    assert!(idle.payload_bytes() <= 128, "{}", idle.transcript());

    // Only the new update is sent.
    put(&mut initiator, "one more", 8);
    let known = KnownToHave {
        node: first.initiator.claimed.node,
        revision: first.initiator.revision,
        pushed_revision: 0,
    };
    let next = exchange_knowing(&mut initiator, &mut responder, known, WALL + 2);
    assert_agree(&next, &initiator, &responder);
    assert_eq!(
        (next.round_trips(), next.initiator.counted.sent, next.initiator.counted.given),
        (1, 1, 1)
    );
}

#[test]
fn a_peer_that_is_wrongly_thought_to_know_an_update_still_gets_it() {
    let (mut initiator, mut responder) = pair();
    put(&mut initiator, "news", 8);
    let wrong = KnownToHave { node: Some(2), revision: u64::MAX, pushed_revision: 0 };

    let outcome = exchange_knowing(&mut initiator, &mut responder, wrong, WALL);

    assert_agree(&outcome, &initiator, &responder);
    assert!(outcome.round_trips() > 1);
}

#[test]
fn an_isolated_node_only_announces_its_updates() {
    let (mut initiator, mut responder) = pair();
    put(&mut initiator, "news", 8);
    put(&mut responder, "theirs", 8);

    let isolated = (&mut initiator, isolated_member());
    let outcome = exchange_as(isolated, (&mut responder, member()), WALL);

    assert_agree(&outcome, &initiator, &responder);
    assert!(verbs(&outcome.turns[0]).contains(&"recent".to_owned()));
    assert!(!verbs(&outcome.turns[0]).contains(&"put".to_owned()));
    // The responder compares, too, before it sends what the other may have seen deleted.
    assert!(!verbs(&outcome.turns[1]).contains(&"put".to_owned()), "{}", outcome.transcript());
}

/// Without a limit, an initiator could make the responder remember a key for each outdated record.
#[test]
fn the_first_turn_has_few_updates_whole_or_announced() {
    let older = Version::new(Timestamp::from_unix_ms(1), 0, 1);
    let announce = || Message::RecentUpdate { key: "key-1".into(), version: older };
    let whole = || Message::Record(tombstone("key-1", older));
    for announced in [0, 7, MAX_RECENT_UPDATES] {
        for one_more in [announce(), whole()] {
            let (mut ours, _) = pair();
            let mut responder = Exchange::respond(member());
            assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
            for index in 0..MAX_RECENT_UPDATES {
                let update = if index < announced { announce() } else { whole() };
                assert_eq!(
                    responder.receive(&mut ours, update, NOT_FROZEN, WALL),
                    Ok(Next::Listen)
                );
            }

            let verdict = responder.receive(&mut ours, one_more.clone(), NOT_FROZEN, WALL);
            assert_eq!(verdict, Err(Refusal::Grammar), "{announced} announced, then {one_more:?}");
        }
    }
}

#[test]
fn announcements_come_first() {
    let announce = || Message::RecentUpdate {
        key: "k".into(),
        version: Version::new(Timestamp::from_unix_ms(1), 0, 1),
    };
    let (mut ours, _) = pair();
    // An announcement is accepted neither in a later turn nor from a responder.
    let mut responder = Exchange::respond(member());
    assert_eq!(responder.receive(&mut ours, hello(2), NOT_FROZEN, WALL), Ok(Next::Listen));
    assert_eq!(responder.receive(&mut ours, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));
    turn(&mut responder, &mut ours);
    assert_eq!(responder.receive(&mut ours, announce(), NOT_FROZEN, WALL), Err(Refusal::Grammar));

    let mut initiator = call(member(), &mut ours, WALL);
    turn(&mut initiator, &mut ours);
    assert_eq!(initiator.receive(&mut ours, announce(), NOT_FROZEN, WALL), Err(Refusal::Grammar));
}
