//! Nodes that were isolated: what they drop when they meet a peer again, and what they keep.
//!
//! An isolated node may have missed a deletion whose tombstone has expired since. It drops (purges)
//! an entry if a peer lacks it although that peer has seen a revision of the node that included it.

use super::{Learned, any_learned, any_step, hello, store_that_learned, turn};
use crate::support::{
    Contents, NOT_FROZEN, NOW, WALL, assert_consistent, call, contents, exchange_as, exchange_with,
    fixed_seed, freshest, isolated_member, keys_in, member, seen, store, store_with, tombstone,
    value, values,
};
use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeParams, FULL_TURN_BYTES, Next};
use gossip_sidecar::internals::core::store::{
    Bucket, Entry, Item, Limits, MAX_CLOCK_LEAD_MS, Merged, NodeRevision, Store, Timestamp,
    Version, WallTime, key_hash,
};
use gossip_sidecar::internals::core::wire::Message;
use proptest::collection::vec;
use proptest::prelude::*;
use std::ops::ControlFlow;

/// The time at which the nodes of these tests became isolated.
const ISOLATED_AT: Timestamp = Timestamp::from_unix_ms(NOW.unix_ms() - 7_200_000);

fn before(key: &str) -> Entry {
    value(key, Version::new(ISOLATED_AT - 1, u16::MAX, 9), b"before the isolation")
}

fn since(key: &str) -> Entry {
    value(key, Version::new(ISOLATED_AT, 0, 9), b"since the isolation")
}

/// A record as old as [`before`], which reached the node only during its isolation.
fn late(key: &str) -> Entry {
    value(key, Version::new(ISOLATED_AT - 9, 0, 8), b"it came late")
}

/// The node that is isolated in these tests, and the peer that it meets.
struct Scene<'a> {
    /// What the node had when it became isolated.
    ours: &'a [Entry],
    /// What it has got since then.
    ours_since: &'a [Entry],
    theirs: &'a [Entry],
    /// Whether the peer has had everything that the node had when it became isolated.
    peer_has_seen_ours: bool,
    we: ExchangeParams,
    they: ExchangeParams,
}

impl Scene<'_> {
    fn stores(&self, common: &[Entry], learned_at: WallTime) -> (Store, Store) {
        let mut we = store_with(1, common);
        let mut they = store_with(2, common);
        let learn = |store: &mut Store, records: &[Entry]| {
            for record in records {
                let _ = store.merge(record.clone(), learned_at);
            }
        };

        learn(&mut we, self.ours);
        let revision = we.set_checkpoint();
        if self.peer_has_seen_ours {
            they.proof.version_vector.record(seen(1, revision));
        }

        learn(&mut we, self.ours_since);
        learn(&mut they, self.theirs);
        (we, they)
    }

    /// Runs exchanges between the two, and calls `check` with what each then has. Every variant is
    /// tried: the peer does or does not call first, and the two have ever more in common, so
    /// that differences show up in lists, in rows and among the recent updates.
    fn check(&self, check: impl Fn(&Contents)) {
        let common = values("common", 2_000);
        for count in [0, 1, 20, 300, 2_000] {
            for learned_at in [WALL, WALL - 3_600_000] {
                for they_open in [false, true] {
                    let (mut we, mut they) = self.stores(&common[..count], learned_at);
                    let context = format!("{count} in common, they open: {they_open}");
                    if they_open {
                        let had = contents(&we);
                        let us = (&mut we, self.we.clone());
                        let outcome = exchange_as((&mut they, self.they.clone()), us, WALL);
                        assert_eq!(outcome.responder.counted.purged, 0, "{context}");
                        for (key, entry) in had {
                            assert!(we.entry(&key).unwrap().version >= entry.version, "{context}");
                        }
                        check(&contents(&they));
                    }

                    let them = (&mut they, self.they.clone());
                    let outcome = exchange_as((&mut we, self.we.clone()), them, WALL);

                    assert!(outcome.initiator.is_complete() && outcome.responder.is_complete());
                    assert_consistent(&we);
                    assert_consistent(&they);
                    check(&contents(&we));
                    assert_eq!(contents(&we), contents(&they), "{context}");
                }
            }
        }
    }
}

/// In a busy cluster a node may have had hundreds of exchanges since it last met the peer that it
/// meets first after its isolation.
#[test]
fn an_isolated_node_knows_what_it_had_hundreds_of_exchanges_ago() {
    let mut we = store_with(1, &[]);
    let mut they = store_with(2, &[]);
    for exchange in 0..1_000 {
        let entry =
            value(&format!("key {exchange}"), Version::new(ISOLATED_AT + exchange, 0, 9), b"");
        let _ = we.merge(entry.clone(), WALL);
        if exchange != 100 {
            let _ = they.merge(entry, WALL);
        }
        let revision = we.set_checkpoint();
        if exchange == 500 {
            they.proof.version_vector.record(seen(1, revision));
        }
    }

    let outcome = exchange_as((&mut we, isolated_member()), (&mut they, member()), WALL);

    assert_eq!(outcome.initiator.counted.purged, 1);
    assert!(!contents(&they).contains_key("key 100"));
    assert_eq!(contents(&we), contents(&they));
}

#[test]
fn an_isolated_node_drops_what_was_deleted_meanwhile() {
    let crowd = keys_in(Bucket::of(0x5a00 << 48, 2), "shard", 12);
    let mut ours: Vec<Entry> = crowd.iter().map(|key| before(key)).collect();
    ours.extend([before("lone"), tombstone("dead", before("dead").version)]);
    let scene = Scene {
        ours: &ours,
        ours_since: &[since("kept"), since(&crowd[3])],
        theirs: &[since("theirs"), since("their news")],
        peer_has_seen_ours: true,
        we: isolated_member(),
        they: member(),
    };

    scene.check(|has| {
        for deleted in crowd.iter().map(String::as_str).chain(["lone"]) {
            assert_eq!(has.contains_key(deleted), deleted == crowd[3], "{deleted}");
        }
        for kept in ["kept", "dead", "theirs", "their news"] {
            assert!(has.contains_key(kept), "{kept}");
        }
    });
}

#[test]
fn a_key_that_the_peer_has_in_another_version_is_not_dropped() {
    for (ours, theirs) in [(before("key"), late("key")), (late("key"), before("key"))] {
        let scene = Scene {
            ours: &[ours],
            ours_since: &[],
            theirs: &[theirs],
            peer_has_seen_ours: true,
            we: isolated_member(),
            they: member(),
        };

        scene.check(|has| assert_eq!(has["key"], before("key")));
    }
}

#[test]
fn an_old_entry_that_only_came_after_the_peer_was_met_is_kept() {
    let scene = Scene {
        ours: &[before("old")],
        ours_since: &[since("new"), late("late")],
        theirs: &[],
        peer_has_seen_ours: true,
        we: isolated_member(),
        they: member(),
    };

    scene.check(|has| {
        assert!(has.contains_key("late") && has.contains_key("new"));
        // The node cannot tell whether "old" came late as well, so it keeps the entry.
        assert!(has.contains_key("old"));
    });
}

#[test]
fn nothing_is_dropped_for_a_peer_that_never_had_it() {
    for they in [member(), isolated_member()] {
        let scene = Scene {
            ours: &[before("a"), late("b")],
            ours_since: &[since("c")],
            theirs: &[before("d"), since("e")],
            peer_has_seen_ours: false,
            we: isolated_member(),
            they,
        };

        scene.check(|has| {
            for key in ["a", "b", "c", "d", "e"] {
                assert!(has.contains_key(key), "{key}");
            }
        });
    }
}

#[test]
fn a_node_that_is_not_isolated_drops_nothing() {
    for they in [member(), isolated_member()] {
        let scene = Scene {
            ours: &[before("ours")],
            ours_since: &[],
            theirs: &[before("theirs")],
            peer_has_seen_ours: true,
            we: member(),
            they,
        };

        scene.check(|has| assert!(has.contains_key("ours") && has.contains_key("theirs")));
    }
}

/// Everything that a responder says in its next turn.
fn said(responder: &mut Exchange, store: &mut Store) -> Vec<Message> {
    let turn = turn(responder, store);
    let mut input = &turn[..];
    std::iter::from_fn(|| Message::read(&mut input).ok()).collect()
}

#[test]
fn whoever_contacts_an_isolated_node_cannot_make_it_drop_anything() {
    let mut ours = store_with(1, &[before("old"), before("older")]);
    let revision = ours.set_checkpoint();
    let mut responder = Exchange::respond(isolated_member());

    for message in [
        hello(2),
        Message::Seen(vec![NodeRevision { node: 1, revision }]),
        Message::List(Bucket::ROOT, vec![]),
    ] {
        assert_eq!(responder.receive(&mut ours, message, NOT_FROZEN, WALL), Ok(Next::Listen));
    }
    assert_eq!(responder.receive(&mut ours, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));

    let records =
        said(&mut responder, &mut ours).iter().filter(|m| matches!(m, Message::Record(_))).count();
    assert_eq!(records, 0, "the entries are withheld from the caller, but kept");
    assert_eq!((contents(&ours).len(), responder.summary().counted.purged), (2, 0));
}

#[test]
fn a_newcomer_inherits_what_its_peer_has_seen() {
    let mut peer = store_with(2, &values("key", 100));
    peer.proof.version_vector.record(seen(1, 77));
    let seen = |store: &Store| [1, 2, 3].map(|node| store.proof.version_vector.revision_of(node));

    let mut newcomer = store(3);
    exchange_as((&mut newcomer, isolated_member()), (&mut peer, member()), WALL);
    assert_eq!(seen(&newcomer), [Some(77), Some(100), None]);
    assert_eq!(seen(&peer), [Some(77), None, None], "a caller's claims are not trusted");

    let mut newcomer = store(3);
    exchange_as((&mut peer, member()), (&mut newcomer, isolated_member()), WALL);
    assert_eq!(seen(&newcomer), [None; 3], "a caller's claims are not trusted");

    let mut old = store(3);
    exchange_as((&mut old, member()), (&mut peer, member()), WALL);
    assert_eq!(seen(&old), [None, Some(100), None], "only an isolated node inherits");
}

#[test]
fn nothing_counts_as_seen_after_an_exchange_that_left_something_out() {
    let half = vec![7; FULL_TURN_BYTES / 2];
    let record = |index| value(&format!("{index}"), Version::new(ISOLATED_AT, 0, 9), &half);
    let mut peer = store_with(2, &[1, 2, 3, 4].map(record));
    peer.proof.version_vector.record(seen(1, 77));
    let mut newcomer = store(3);

    let outcome = exchange_as((&mut newcomer, isolated_member()), (&mut peer, member()), WALL);

    assert!(!outcome.initiator.is_complete());
    assert!(newcomer.proof.version_vector.is_empty());
}

#[test]
fn an_isolated_node_drops_what_a_newcomer_lacks_only_if_its_predecessor_had_it() {
    let mut we = store_with(1, &[before("deleted")]);
    let revision = we.set_checkpoint();
    let _ = we.merge(since("kept"), WALL);
    let mut gone = store(2);
    let mut newcomer = store(3);
    gone.proof.version_vector.record(seen(1, revision));

    exchange_as((&mut newcomer, isolated_member()), (&mut gone, member()), WALL);
    let outcome = exchange_as((&mut we, isolated_member()), (&mut newcomer, member()), WALL);

    assert_eq!(outcome.initiator.counted.purged, 1);
    assert!(contents(&we).keys().map(|key| &**key).eq(["kept"]));
    assert_eq!(contents(&we), contents(&newcomer));
}

#[test]
fn a_peer_asks_for_what_an_isolated_node_may_have_to_drop() {
    let mut peer = store_with(2, &values("key", 3));
    let mut responder = Exchange::respond(member());
    let hash = key_hash("lone");
    let item = Item { hash, version: before("lone").version };

    for message in [hello(1), Message::Isolated(1), Message::List(Bucket::ROOT, vec![item])] {
        assert_eq!(responder.receive(&mut peer, message, NOT_FROZEN, WALL), Ok(Next::Listen));
    }
    assert_eq!(responder.receive(&mut peer, Message::End, NOT_FROZEN, WALL), Ok(Next::Speak));

    let said = said(&mut responder, &mut peer);
    assert!(said.contains(&Message::Lack(vec![hash])), "{said:?}");
}

#[test]
fn what_is_written_after_an_exchange_began_is_never_older_than_it() {
    let records = values("key", 3);
    let mut initiator = store_with(1, &records);
    let mut responder = store_with(2, &records);
    let mut has_written = false;
    let set_back = WALL - 5_000;

    exchange_with(
        (&mut initiator, member()),
        (&mut responder, member()),
        WALL,
        &mut |initiator, responder, messages| {
            // Once the responder has taken the hello, both sides have begun.
            if messages > 0 && !has_written {
                has_written = true;
                for store in [initiator, responder] {
                    let _ = store.put("during", [1].into(), None, set_back);
                }
            }
            ControlFlow::Continue(())
        },
    );

    for store in [&mut initiator, &mut responder] {
        let _ = store.put("after", [1].into(), None, set_back);
        for key in ["during", "after"] {
            assert!(store.entry(key).unwrap().version.timestamp() >= NOW, "{key}");
        }
    }
}

#[test]
fn what_a_node_with_a_slow_clock_deletes_stays_deleted() {
    let ten_years_ms = 10 * 365 * 86_400_000;
    let slow_clock = WALL - ten_years_ms;
    // The value is older than the TTL of tombstones.
    let old = value("key", Version::new(NOW - ten_years_ms / 2, 0, 2), b"old");
    let limits = Limits { max_store_bytes: 1_000_000, tombstone_ttl_ms: 86_400_000 };
    let mut ours = Store::new(1, 1, limits);
    assert_eq!(ours.merge(old, slow_clock), Merged::Taken);

    for node in [2, 3] {
        ours.peer_clocks.record(node.into(), node, ten_years_ms as i64, 2);
    }

    ours.advance_clock_for_exchange(slow_clock);
    assert!(ours.delete("key", slow_clock).is_some());
    assert_eq!(ours.purge_expired(slow_clock), 0);
    assert!(ours.entry("key").is_some_and(Entry::is_tombstone));
}

#[test]
fn an_exchange_during_which_the_clock_is_mad_does_not_take_later_writes_along() {
    let mut ours = store(1);
    let mut theirs = store(2);
    let ten_years_ms = 10 * 365 * 86_400_000;
    let mad_clock = WALL + ten_years_ms;
    for node in [2, 3] {
        ours.peer_clocks.record(node.into(), node, -(ten_years_ms as i64), 2);
    }

    let mut initiator = call(member(), &mut ours, mad_clock);
    let mut responder = Exchange::respond(member());
    let said = turn(&mut initiator, &mut ours);
    let mut input = &said[..];
    while let Ok(message) = Message::read(&mut input) {
        let _ = responder.receive(&mut theirs, message, NOT_FROZEN, WALL);
    }

    let _ = ours.put("key", [1].into(), None, WALL);
    assert_eq!(ours.entry("key").unwrap().version.timestamp(), NOW + MAX_CLOCK_LEAD_MS);
}

proptest! {
    #![proptest_config(fixed_seed(300))]

    #[test]
    fn an_isolated_node_drops_only_what_its_peer_had(
        both in any_learned(60), ours in any_learned(40), theirs in any_learned(40),
        ours_since in any_learned(20), they_open: bool,
    ) {
        let mut we = store_that_learned(1, &[both.clone(), ours].concat());
        let mut they = store_that_learned(2, &[both, theirs].concat());
        they.proof.version_vector.record(seen(1, we.set_checkpoint()));
        let seen = contents(&we);
        for Learned { record, .. } in ours_since {
            let _ = we.merge(record, WALL - 3_600_000);
        }
        let we_had = contents(&we);
        let they_had = contents(&they);

        if they_open {
            exchange_as((&mut they, member()), (&mut we, isolated_member()), WALL);
        }
        exchange_as((&mut we, isolated_member()), (&mut they, member()), WALL);

        prop_assert_eq!(contents(&we), contents(&they));
        for (key, entry) in freshest([we_had, they_had.clone()]) {
            let was_deleted = !they_had.contains_key(&key) && seen.get(&key) == Some(&entry);
            prop_assert!(was_deleted || contents(&we).get(&key) == Some(&entry), "{key:?}");
        }
        assert_consistent(&we);
    }
}

proptest! {
    #![proptest_config(fixed_seed(150))]

    #[test]
    fn the_isolation_rule_drops_no_concurrent_write(
        both in any_learned(40), ours in any_learned(25), theirs in any_learned(25),
        steps in vec(any_step(), 1..80), isolated_opens: bool,
    ) {
        let mut initiator = store_that_learned(1, &[both.clone(), ours].concat());
        let mut responder = store_that_learned(2, &[both, theirs].concat());
        let (isolated, other) = if isolated_opens {
            (&mut initiator, &mut responder)
        } else {
            (&mut responder, &mut initiator)
        };
        other.proof.version_vector.record(seen(isolated.node(), isolated.set_checkpoint()));
        let before = contents(isolated);

        let mut seen = vec![contents(&initiator), contents(&responder)];
        let mut steps = steps.iter();
        let [initiator_is, responder_is] = if isolated_opens {
            [isolated_member(), member()]
        } else {
            [member(), isolated_member()]
        };
        exchange_with(
            (&mut initiator, initiator_is),
            (&mut responder, responder_is),
            WALL,
            &mut |initiator, responder, _| {
                if let Some(step) = steps.next() {
                    step.apply(initiator, responder, WALL);
                    seen.extend([contents(initiator), contents(responder)]);
                }
                ControlFlow::Continue(())
            },
        );

        assert_consistent(&initiator);
        assert_consistent(&responder);
        let left = freshest([contents(&initiator), contents(&responder)]);
        for (key, entry) in freshest(seen) {
            let version = left.get(&key).map(|entry| entry.version);
            let may_be_dropped = before.get(&key) == Some(&entry);
            prop_assert!(
                may_be_dropped || version >= Some(entry.version),
                "{key:?} is {version:?}, was {entry:?}"
            );
        }
    }
}
