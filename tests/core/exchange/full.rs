//! A node without room for what its peer has.

use crate::support::{
    NOW, WALL, assert_consistent, contents, exchange, exchange_as, has_all, isolated_member,
    member, seen, store, store_with, value, values,
};
use gossip_sidecar::internals::core::exchange::{ExchangeParams, MAX_PENDING, Summary};
use gossip_sidecar::internals::core::gossip::Outcome;
use gossip_sidecar::internals::core::store::{Entry, Limits, Merged, Store, Version, WallTime};

const LIMITS: Limits = Limits { max_store_bytes: 10_000, tombstone_ttl_ms: u64::MAX / 2 };

/// A store with ten values, and an empty store that has room for five of them.
fn stores() -> (Store, Store) {
    let mut records = values("key", 10);
    for record in &mut records {
        *record = Entry::lasting(record.key(), record.version, vec![b'x'; 2000]);
    }
    (store_with(1, &records), Store::new(2, 1, LIMITS))
}

/// What the two sides report about one exchange.
struct Summaries {
    of_small: Summary,
    of_large: Summary,
}

/// Runs an exchange, and checks that the initiator claims exactly what has been transferred.
fn checked_exchange(initiator: &mut Store, responder: &mut Store, wall: WallTime) -> [Summary; 2] {
    let initiator_had = contents(initiator);
    let responder_had = contents(responder);

    let outcome = exchange(initiator, responder, wall);

    // An exchange that counts as incomplete would be repeated at once, and for ever.
    let ended = Outcome::of(&outcome.initiator);
    assert!(matches!(ended, Outcome::Complete { .. }), "{ended:?}");
    assert_eq!(outcome.initiator.verified.is_confirmed_by_peer, has_all(responder, &initiator_had));
    assert_eq!(outcome.initiator.has_caught_up(), has_all(initiator, &responder_had));
    assert_consistent(initiator);
    assert_consistent(responder);
    [outcome.initiator, outcome.responder]
}

#[test]
fn a_full_node_says_so_is_sent_nothing_in_vain_and_catches_up_once_it_has_room() {
    for small_initiates in [true, false] {
        let (mut large, mut small) = stores();
        let meet = |large: &mut Store, small: &mut Store, after_ms: u64| {
            if small_initiates {
                let [of_small, of_large] = checked_exchange(small, large, WALL + after_ms);
                Summaries { of_small, of_large }
            } else {
                let [of_large, of_small] = checked_exchange(large, small, WALL + after_ms);
                Summaries { of_small, of_large }
            }
        };

        let of_small = meet(&mut large, &mut small, 1).of_small;
        assert!(of_small.counted.refused > 0 && of_small.counted.taken > 0);
        assert_eq!(small.is_full(), small_initiates, "a caller's records may be made up");
        if !small_initiates {
            assert!(exchange(&mut small, &mut large, WALL + 1).initiator.counted.refused > 0);
        }
        assert!(small.is_full());
        let live_before = small.live();

        // From now on the small node says that it is full. Its keys still get updates that fit.
        let known = contents(&small).into_keys().next().unwrap();
        let update = value(&known, Version::new(NOW + 2, 0, 9), b"");
        let _ = large.merge(update.clone(), WALL + 2);
        let Summaries { of_small, of_large } = meet(&mut large, &mut small, 3);
        assert_eq!((of_small.counted.refused, of_large.counted.sent), (0, 1));
        assert_eq!(small.get(&known, WALL + 3), Some(&b""[..]));
        assert_eq!(small.live(), live_before);

        // The shorter value makes room: what fits is sent, and nothing else.
        let of_small = meet(&mut large, &mut small, 4).of_small;
        assert!(of_small.counted.taken > 0 && of_small.counted.refused == 0 && small.is_full());

        // Once everything fits, the stores become equal.
        let keys: Vec<String> =
            contents(&large).keys().skip(4).map(|key| key.to_string()).collect();
        for key in &keys {
            assert!(large.delete(key, WALL + 5).is_some());
        }
        for round in 6..10 {
            let _ = meet(&mut large, &mut small, round);
        }
        let live = |store: &Store| {
            let all = contents(store);
            all.into_iter().filter(|(_, entry)| !entry.is_tombstone()).collect::<Vec<_>>()
        };
        assert_eq!(live(&small), live(&large));

        // Only an exchange that the small node has opened proves to it that it lacks nothing.
        assert_eq!(small.is_full(), !small_initiates);
        assert!(exchange(&mut small, &mut large, WALL + 11).initiator.has_caught_up());
        assert!(!small.is_full());
    }
}

#[test]
fn full_nodes_that_have_become_equal_are_full_no_longer() {
    let (all, mut first) = stores();
    let mut second = Store::new(3, 1, LIMITS);
    for small in [&mut first, &mut second] {
        for record in contents(&all).into_values() {
            let _ = small.merge(record, WALL);
        }
        small.record_refused(2_100);
    }

    assert!(exchange(&mut first, &mut second, WALL + 10).initiator.has_caught_up());
    assert!(first.is_full(), "both may lack the same");

    for key in contents(&first).into_keys() {
        assert!(first.delete(&key, WALL + 11).is_some());
    }
    assert!(exchange(&mut first, &mut second, WALL + 20).initiator.has_caught_up());
    assert!(!first.is_full(), "there is room, and the other node has no more");
}

#[test]
fn an_isolated_node_drops_what_was_deleted_at_a_full_peer_and_sends_it_nothing_else() {
    for they_open in [false, true] {
        let (mut isolated, mut full) = stores();
        full.proof.version_vector.record(seen(1, isolated.set_checkpoint()));
        let deleted = contents(&isolated);
        for key in ["kept", "kept too"] {
            let _ = isolated.merge(value(key, Version::new(NOW, 0, 9), &[7; 2000]), WALL);
        }
        let theirs = |index: u64| {
            let version = Version::new(NOW, 0, 8);
            value(&format!("theirs-{index}"), version, &[7; 2000])
        };
        let refused =
            (0..100).find(|&index| matches!(full.merge(theirs(index), WALL), Merged::Full(_)));
        assert_eq!(refused, Some(5));
        full.record_refused(2_100);

        let has = contents(&full);
        if they_open {
            let us = (&mut isolated, isolated_member());
            let outcome = exchange_as((&mut full, member()), us, WALL + 1);
            assert_eq!(
                (outcome.initiator.counted.taken, outcome.initiator.counted.refused),
                (0, 0)
            );
            assert!(
                !outcome.initiator.is_complete() && outcome.initiator.verified.is_confirmed_by_peer
            );
        }

        let us = (&mut isolated, isolated_member());
        let outcome = exchange_as(us, (&mut full, member()), WALL + 2);

        assert_eq!((outcome.initiator.counted.purged, outcome.initiator.counted.sent), (10, 0));
        assert!(
            !outcome.initiator.is_complete() && !outcome.initiator.verified.is_confirmed_by_peer
        );
        assert!(matches!(
            Outcome::of(&outcome.initiator),
            Outcome::Complete { moved_records: false }
        ));

        assert_eq!(outcome.responder.counted.refused, 0);
        assert_eq!(contents(&full), has);
        let ours = contents(&isolated);
        assert!(deleted.keys().all(|key| !ours.contains_key(key)));
        assert_eq!(ours.len(), 7, "what lives is kept, and what the peer has is taken");
        assert_consistent(&isolated);
    }
}

#[test]
fn what_does_not_fit_is_sent_once_and_what_fits_is_taken() {
    for small_initiates in [true, false] {
        let (_, mut small) = stores();
        let mut large = store_with(1, &values("key", 5));
        let too_large = value("large", Version::new(NOW, 0, 9), &[7; 20_000]);
        let _ = large.merge(too_large, WALL);
        let meet = |large: &mut Store, small: &mut Store, after_ms: u64| {
            if small_initiates {
                exchange(small, large, WALL + after_ms).initiator
            } else {
                exchange(large, small, WALL + after_ms).responder
            }
        };

        let first = meet(&mut large, &mut small, 1);
        assert_eq!(
            (first.counted.taken, first.counted.refused, first.is_either_side_full()),
            (5, 1, true)
        );
        if !small_initiates {
            assert_eq!(exchange(&mut small, &mut large, WALL + 1).initiator.counted.refused, 1);
        }

        let _ = large.merge(value("new", Version::new(NOW + 2, 0, 9), b""), WALL + 2);
        for (after_ms, taken) in [(3, 1), (4, 0)] {
            let next = meet(&mut large, &mut small, after_ms);
            assert_eq!(
                (next.counted.taken, next.counted.refused, next.is_either_side_full()),
                (taken, 0, true)
            );
        }
    }
}

#[test]
fn deletions_of_expiring_keys_are_kept_up_to_the_ceiling_and_not_confirmed_beyond_it() {
    // The quota is 10 000 bytes, and the ceiling 12 500.
    for (value_bytes, has_room) in [(9_000, true), (10_500, true), (12_000, false)] {
        let mut deleter = store(1);
        let keys = (0..10).map(|index| format!("session {index}"));
        for key in keys {
            let _ = deleter.put(&key, Vec::new(), Some(3_600_000), WALL);
            assert!(deleter.delete(&key, WALL).is_some());
        }

        let mut small = Store::new(2, 1, LIMITS);
        let filler = value("filler", Version::new(NOW, 0, 9), &vec![7; value_bytes]);
        assert_eq!(small.merge(filler, WALL), Merged::Taken);

        let [of_deleter, _] = checked_exchange(&mut deleter, &mut small, WALL + 1);
        assert_eq!(of_deleter.verified.is_confirmed_by_peer, has_room, "{value_bytes}");
        assert_eq!(small.tombstones() == 10, has_room, "{value_bytes}");

        checked_exchange(&mut small, &mut deleter, WALL + 2);
        assert_eq!(small.is_full(), !has_room, "{value_bytes}");
    }
}

#[test]
fn a_deletion_reaches_a_full_node_that_lacks_more_keys_than_a_turn_can_queue() {
    let mut large = store_with(1, &values("key", 7 * MAX_PENDING / 2));
    let limits = Limits { max_store_bytes: 4 << 20, ..LIMITS };

    for small_initiates in [true, false] {
        // The small node holds a fair sample of the keys, and so has something in most buckets.
        let mut small = Store::new(2, 1, limits);
        for record in contents(&large).into_values().filter(|record| !record.is_tombstone()) {
            let _ = small.merge(record, WALL);
        }
        small.record_refused(200);

        let last = contents(&small).into_values().max_by_key(Entry::hash).unwrap();
        assert!(large.delete(last.key(), WALL).is_some());

        let outcome = if small_initiates {
            exchange(&mut small, &mut large, WALL + 1)
        } else {
            exchange(&mut large, &mut small, WALL + 1)
        };
        assert!(!small.has_stored_value(last.key(), WALL), "{small_initiates}");
        assert!(outcome.initiator.lacks_only_room, "{small_initiates}");
    }
}

/// Two full stores that share 400 keys, and otherwise differ in far more than a turn can queue.
fn filled_apart() -> [Store; 2] {
    let limits = Limits { max_store_bytes: 8 << 20, ..LIMITS };
    [1, 2].map(|node| {
        let mut full = Store::new(node, 1, limits);
        let own = values(&format!("of {node}"), 5 * MAX_PENDING);
        for record in values("shared", 400).into_iter().chain(own) {
            let _ = full.merge(record, WALL);
        }

        assert!(full.room() < 200);
        full.record_refused(200);
        full
    })
}

#[test]
fn overwrites_pass_between_large_full_stores_which_then_rest() {
    let mut stores = filled_apart();
    let shared = values("shared", 400);
    for (number, record) in shared.iter().enumerate() {
        let _ = stores[number % 2].put(record.key(), Vec::new(), None, WALL);
    }

    let [left, right] = &mut stores;
    exchange(left, right, WALL + 1);
    for store in [&left, &right] {
        assert!(shared.iter().all(|record| store.get(record.key(), WALL) == Some(&[])));
    }

    // The shorter values have made room, which the next exchanges fill.
    let [.., last] = [2, 3, 4].map(|after_ms| exchange(left, right, WALL + after_ms));
    assert!(last.initiator.lacks_only_room);
    assert_eq!(last.round_trips(), 1);
}

#[test]
fn a_larger_node_catches_up_with_two_large_full_stores() {
    let mut larger = Store::new(3, 1, Limits { max_store_bytes: 64 << 20, ..LIMITS });
    for mut full in filled_apart() {
        let has_caught_up =
            |after_ms| exchange(&mut larger, &mut full, WALL + after_ms).initiator.has_caught_up();
        assert!((1..5).any(has_caught_up));
        assert!(has_all(&larger, &contents(&full)));
    }
}

#[test]
fn a_comparison_that_has_lacked_more_than_room_is_repeated_now_and_then() {
    let (mut large, mut small) = stores();
    exchange(&mut small, &mut large, WALL);
    let withholding = ExchangeParams { withholds_up_to: Some(large.newest_version()), ..member() };

    for (after_ms, is_compared) in [(1, true), (60_000, false), (3_600_000, true)] {
        let outcome =
            exchange_as((&mut small, member()), (&mut large, withholding.clone()), WALL + after_ms);
        assert!(!outcome.initiator.is_conclusive());
        assert_eq!(outcome.round_trips() > 1, is_compared, "after {after_ms} ms");
    }
}
