//! What a node says of its copy of the map, and what a guest or a node with unread files does.

use crate::support::{
    WALL, exchange_as, isolated_member, member, store, store_with, value, values,
};
use gossip_sidecar::internals::core::exchange::ExchangeParams;
use gossip_sidecar::internals::core::store::{Timestamp, Version};
use gossip_sidecar::internals::core::wire::MapStatus;

#[test]
fn an_initiator_without_the_map_hears_the_map_status() {
    let statuses = [
        MapStatus::Starting,
        MapStatus::Unread,
        MapStatus::Degraded { left_ms: 7 },
        MapStatus::Whole,
    ];
    for map_status in statuses {
        let newcomer = ExchangeParams { map_status: MapStatus::Starting, ..member() };
        let responder = ExchangeParams { map_status, ..member() };

        let summary =
            exchange_as((&mut store(1), newcomer), (&mut store(2), responder), WALL).initiator;

        assert_eq!(
            (summary.claimed.map_status, summary.map_status_of_peer()),
            (Some(map_status), map_status)
        );
        assert!(summary.verified.has_all_of_peer);
        assert_eq!(summary.has_caught_up(), map_status == MapStatus::Whole);
    }
}

#[test]
fn an_initiator_with_the_map_hears_that_the_responder_is_degraded() {
    let map_status = MapStatus::Degraded { left_ms: 7 };
    let responder = ExchangeParams { map_status, ..member() };

    let outcome = exchange_as((&mut store(1), member()), (&mut store(2), responder), WALL);
    assert_eq!(outcome.initiator.map_status_of_peer(), map_status);
}

#[test]
fn a_node_with_unread_files_takes_records_only_in_a_call_to_a_peer_that_has_the_map() {
    let unread = ExchangeParams { map_status: MapStatus::Unread, ..member() };
    let mut ours = store(1);
    let mut theirs = store_with(2, &values("key", 30));
    let _ = theirs.put("fresh", Vec::new(), None, WALL);

    let called = exchange_as((&mut theirs, member()), (&mut ours, unread.clone()), WALL);
    assert!(
        called.responder.counted.postponed > 0 && !called.initiator.verified.is_confirmed_by_peer
    );

    let calling = exchange_as((&mut ours, unread.clone()), (&mut theirs, member()), WALL);
    assert_eq!((calling.responder.counted.sent, calling.initiator.has_caught_up()), (0, false));
    assert_eq!(ours.revision(), 0);

    let convinced = ExchangeParams { responder_had_map: true, ..unread };
    let fetching = exchange_as((&mut ours, convinced), (&mut theirs, member()), WALL);
    assert!(fetching.initiator.has_caught_up() && ours.root() == theirs.root());
}

#[test]
fn a_rejoining_node_takes_old_records_from_a_draining_pod_but_from_no_guest() {
    for is_guest in [false, true] {
        let mut sender =
            store_with(1, &[value("old", Version::new(Timestamp::from_unix_ms(1), 0, 9), b"")]);
        sender.begin_drain();
        let mut receiver = store_with(2, &values("key", 3));
        let withholds_up_to = Some(receiver.newest_version());
        let rejoining = ExchangeParams { withholds_up_to, ..isolated_member() };

        let draining = ExchangeParams { is_guest, ..member() };
        exchange_as((&mut sender, draining), (&mut receiver, rejoining), WALL);
        assert_eq!(receiver.entry("old").is_some(), !is_guest);
    }
}

#[test]
fn a_rejoining_guest_that_drains_hands_over_only_what_no_peer_has_confirmed() {
    for is_guest in [false, true] {
        let confirmed = Version::new(Timestamp::from_unix_ms(1), 0, 9);
        let mut sender = store_with(1, &[value("confirmed", confirmed, b"")]);
        let _ = sender.put("own", Vec::new(), None, WALL);
        sender.begin_drain();
        let rejoining = ExchangeParams {
            is_guest,
            withholds_up_to: Some(sender.newest_version()),
            confirmed_up_to: Some(confirmed),
            ..isolated_member()
        };

        let mut newcomer = store(2);
        exchange_as((&mut sender, rejoining), (&mut newcomer, member()), WALL);
        assert!(newcomer.entry("own").is_some());
        assert_eq!(newcomer.entry("confirmed").is_some(), !is_guest);
    }
}
