//! How the nodes of a group agree on which map theirs is.

use crate::support::{WALL, exchange_as, member, store, store_with, values};
use gossip_sidecar::internals::core::exchange::{ExchangeParams, ResponderTrust};
use gossip_sidecar::internals::core::store::{Limits, Lineage, Store};
use gossip_sidecar::internals::core::wire::MapStatus::{self, Starting, Whole};

fn started(mut store: Store, ago_ms: u64) -> Store {
    store.note_time(WALL - ago_ms, 0);
    store
}

fn with_status(map_status: MapStatus) -> ExchangeParams {
    ExchangeParams { map_status, ..member() }
}

#[test]
fn a_newcomer_takes_the_lineage_of_the_map_and_among_equals_the_earlier_one_stays() {
    for (ours, theirs, takes_earlier, takes_later) in [
        (Starting, Whole, true, true),
        (Whole, Starting, false, false),
        (Starting, Starting, true, false),
        (Whole, Whole, true, false),
    ] {
        for (ago_ms, is_taken) in [(3, takes_earlier), (1, takes_later)] {
            let mut initiator = started(store(1), 2);
            let mut responder = started(store(2), ago_ms);
            let [own, other] = [&initiator, &responder].map(|store| store.lineage.current());

            let calling = (&mut initiator, with_status(ours));
            exchange_as(calling, (&mut responder, with_status(theirs)), WALL);

            let wanted = if is_taken { other } else { own };
            assert_eq!(initiator.lineage.current(), wanted, "{ours:?} calls {theirs:?}");
            assert_eq!(responder.lineage.current(), other);
        }
    }
}

#[test]
fn the_lineage_comes_only_from_a_member_and_with_all_of_its_entries() {
    let untrusting = ExchangeParams { trust: ResponderTrust::Untrusted, ..member() };

    for params in [with_status(MapStatus::Unread), untrusting] {
        let mut initiator = started(store(1), 1);
        let mut responder = started(store_with(2, &values("key", 30)), 2);
        let own = initiator.lineage.current();

        let outcome = exchange_as((&mut initiator, params), (&mut responder, member()), WALL);
        assert!(outcome.transcript().contains("?lineage"));
        assert_eq!(initiator.lineage.current(), own);
    }
}

#[test]
fn a_newcomer_that_has_taken_all_that_fits_takes_the_lineage() {
    let small = Store::new(1, 1, Limits { max_store_bytes: 200, tombstone_ttl_ms: u64::MAX / 2 });
    let mut newcomer = started(small, 1);
    let mut responder = started(store_with(2, &values("key", 30)), 2);

    let calling = (&mut newcomer, with_status(Starting));
    let outcome = exchange_as(calling, (&mut responder, member()), WALL);
    assert!(!outcome.initiator.verified.has_all_of_peer);
    assert_eq!(newcomer.lineage.current(), responder.lineage.current());
}

#[test]
fn a_map_that_is_fetched_from_a_pod_which_names_no_lineage_is_unnamed() {
    let mut newcomer = started(store(1), 0);
    exchange_as((&mut newcomer, with_status(Starting)), (&mut store(2), member()), WALL);
    assert_eq!(newcomer.lineage.current(), Some(Lineage::UNNAMED));
}

#[test]
fn a_responder_tells_its_lineage_again_only_once_it_has_changed() {
    let [mut initiator, mut responder, mut oldest] =
        [1, 2, 3].map(|node| started(store(node), node.into()));
    let mut told_lineage = None;
    let mut is_told = |responder: &mut Store| {
        let params = ExchangeParams { told_lineage, ..member() };
        let outcome = exchange_as((&mut initiator, params.clone()), (responder, params), WALL);
        told_lineage = outcome.responder.told_lineage;
        outcome.transcript().contains("?lineage")
    };

    assert!(is_told(&mut responder));
    assert!(!is_told(&mut responder));

    exchange_as((&mut responder, member()), (&mut oldest, member()), WALL);
    assert!(is_told(&mut responder));
    assert_eq!(initiator.lineage.current(), oldest.lineage.current());
}
