//! Stores that differ in more keys than a turn can queue, so that the responder walks in parts.
//!
//! Each exchange hashes all shards that still differ, so the tests count exchanges as the work.

use crate::support::{
    NOW, Outcome, WALL, contents, exchange, exchange_with, has_all, member, store_with, value,
    values,
};
use gossip_sidecar::internals::core::exchange::MAX_PENDING;
use gossip_sidecar::internals::core::store::{Entry, Store, Version, shard_of};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// So many keys take at least six exchanges if each moves only one queue of them.
const KEYS: usize = 6 * MAX_PENDING;

#[derive(Clone, Copy, Debug)]
enum Caller {
    Giver,
    Taker,
}

/// Older values for the same keys.
fn outdated(records: &[Entry]) -> Vec<Entry> {
    let version = Version::new(NOW - 86_400_000, 0, 9);
    records.iter().map(|record| value(record.key(), version, b"old")).collect()
}

/// Runs exchanges until one is complete, and checks what each of them concludes.
fn hand_over(giver: &mut Store, taker: &mut Store, caller: Caller) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for after_ms in 1..100 {
        let outcome = match caller {
            Caller::Giver => exchange(giver, taker, WALL + after_ms),
            Caller::Taker => exchange(taker, giver, WALL + after_ms),
        };

        let has_arrived = taker.root() == giver.root();
        let is_said_to_have_arrived = match caller {
            Caller::Giver => outcome.initiator.verified.is_confirmed_by_peer,
            Caller::Taker => outcome.initiator.has_caught_up(),
        };
        assert!(has_arrived || !is_said_to_have_arrived);
        assert_eq!(outcome.initiator.is_complete(), outcome.responder.is_complete());

        let is_complete = outcome.initiator.is_complete();
        outcomes.push(outcome);
        if is_complete {
            assert!(is_said_to_have_arrived);
            return outcomes;
        }
    }
    panic!("no exchange was complete");
}

#[test]
fn one_exchange_hands_over_many_times_the_keys_that_a_turn_can_queue() {
    let all = values("key", KEYS);
    let mut giver = store_with(1, &all);

    // The size of the taker's store decides at which depth it lists, and so whose queues fill.
    let cases = [
        ("a few keys in each shard", all[..1_000].to_vec()),
        ("a few keys in each slice", all[..16_000].to_vec()),
        ("half of the keys", all[..KEYS / 2].to_vec()),
        ("older values of all keys", outdated(&all)),
    ];
    for (case, held) in cases {
        for caller in [Caller::Giver, Caller::Taker] {
            let outcomes = hand_over(&mut giver, &mut store_with(2, &held), caller);
            assert_eq!(outcomes.len(), 1, "{case}, and the {caller:?} calls");
        }
    }
}

#[test]
fn a_part_that_overflows_is_not_confirmed_and_does_not_end_the_walk() {
    // All keys lie in three shards, so that each part has more than a turn can queue.
    let is_crowded = |record: &Entry| shard_of(record.hash()) < 3;
    let version = Version::new(NOW - 7_200_000, 0, 9);
    let records = (0..).map(|index| value(&format!("key-{index}"), version, b"v"));
    let all: Vec<_> = records.filter(is_crowded).take(4 * MAX_PENDING).collect();
    let mut giver = store_with(1, &all);

    // With these sizes, the taker has about four keys in each bucket that it lists.
    for (caller, held) in [(Caller::Giver, 3_000), (Caller::Taker, 200)] {
        let outcomes = hand_over(&mut giver, &mut store_with(2, &all[..held]), caller);
        assert!(outcomes.len() > 1, "no part has overflowed, so the test proves nothing");

        let first = &outcomes[0];
        let moved = first.initiator.counted.taken + first.responder.counted.taken;
        assert!(moved as usize > 3 * MAX_PENDING / 2, "{moved} keys, and the {caller:?} calls");
    }
}

#[test]
fn differences_that_fit_into_the_turns_take_no_further_round_trips() {
    let all = values("key", KEYS);
    let mut giver = store_with(1, &all);

    for caller in [Caller::Giver, Caller::Taker] {
        let mut taker = store_with(2, &all[3 * MAX_PENDING / 4..]);
        let outcomes = hand_over(&mut giver, &mut taker, caller);

        let round_trips: usize = outcomes.iter().map(Outcome::round_trips).sum();
        assert!(round_trips <= 5, "{round_trips} round trips, and the {caller:?} calls");
    }
}

#[test]
fn a_walk_in_parts_covers_what_both_sides_had_at_the_hello_while_they_write() {
    let all = values("key", KEYS);
    let mut initiator = store_with(1, &all[..3 * KEYS / 4]);
    let mut responder = store_with(2, &all[KEYS / 2..]);
    let [initiator_had, responder_had] = [&initiator, &responder].map(contents);

    let mut write = |initiator: &mut Store, responder: &mut Store, messages: usize| {
        if messages % 100 == 1 {
            let _ = initiator.delete(all[messages % KEYS].key(), WALL);
            let _ = responder.put(&format!("fresh-{messages}"), Vec::new(), None, WALL);
        }
        ControlFlow::Continue(())
    };
    let outcome =
        exchange_with((&mut initiator, member()), (&mut responder, member()), WALL, &mut write);

    assert!(outcome.initiator.verified.is_confirmed_by_peer && outcome.initiator.has_caught_up());
    assert!(has_all(&responder, &initiator_had) && has_all(&initiator, &responder_had));
}

#[test]
fn several_givers_begin_with_different_parts() {
    let all = values("key", 2 * MAX_PENDING);
    let mut giver = store_with(1, &all);

    let first_shards = (0..4).map(|after_ms| {
        let outcome = exchange(&mut giver, &mut store_with(2, &all[..1_000]), WALL + after_ms);
        let transcript = outcome.transcript();
        let question = transcript.lines().find(|line| line.starts_with("responder  list "));
        question.and_then(|line| line.split_whitespace().nth(2)).map(str::to_owned)
    });
    assert!(first_shards.collect::<BTreeSet<_>>().len() > 1);
}
