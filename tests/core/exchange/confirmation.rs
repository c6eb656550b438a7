//! What each role may report about the peer after an exchange.

use crate::support::{
    WALL, exchange, exchange_as, exchange_with, member, store, store_with, values,
};
use gossip_sidecar::internals::core::exchange::ExchangeParams;
use gossip_sidecar::internals::core::wire::MapStatus;
use std::ops::ControlFlow;

#[test]
fn only_the_initiator_takes_the_exchange_for_a_confirmation() {
    let both = values("key", 30);
    for (initiator_has, responder_has) in [(30, 30), (30, 9), (9, 30)] {
        let mut initiator = store_with(1, &both[..initiator_has]);
        let mut responder = store_with(2, &both[..responder_has]);

        let outcome = exchange(&mut initiator, &mut responder, WALL);

        assert!(outcome.initiator.is_complete() && outcome.responder.is_complete());
        assert!(outcome.initiator.verified.is_confirmed_by_peer, "the responder reported `done`");
        assert!(
            !outcome.responder.verified.is_confirmed_by_peer,
            "{initiator_has} and {responder_has} keys"
        );
        let caught_up = [outcome.initiator.has_caught_up(), outcome.responder.has_caught_up()];
        assert_eq!(caught_up, [true, false], "only the initiator knows whom it has met");
    }
}

#[test]
fn an_exchange_covers_what_there_was_before_it() {
    let mut initiator = store(1);
    let mut responder = store_with(2, &values("key", 3));

    let _ = initiator.put("k", Vec::new(), None, WALL);

    let outcome = exchange(&mut initiator, &mut responder, WALL);
    assert_eq!((outcome.initiator.revision, initiator.revision()), (1, 4));
}

#[test]
fn what_is_ordinary_is_not_said() {
    let records = values("key", 3);
    let mut initiator = store_with(1, &records);
    let mut responder = store_with(2, &records);

    let outcome = exchange(&mut initiator, &mut responder, WALL);

    for summary in [outcome.initiator, outcome.responder] {
        assert!(!summary.claimed.is_starting && !summary.claimed.is_draining);
    }
    let said = outcome.transcript();
    assert!(!said.contains("starting") && !said.contains("draining"), "{said}");
}

#[test]
fn both_sides_say_that_they_are_starting() {
    let starting = || ExchangeParams { map_status: MapStatus::Starting, ..member() };
    for (initiator_is, responder_is) in
        [(starting(), member()), (member(), starting()), (starting(), starting())]
    {
        let mut initiator = store(1);
        let mut responder = store_with(2, &values("key", 30));
        let initiator_starts = initiator_is.map_status == MapStatus::Starting;
        let responder_starts = responder_is.map_status == MapStatus::Starting;

        let outcome =
            exchange_as((&mut initiator, initiator_is), (&mut responder, responder_is), WALL);

        assert_eq!(outcome.responder.claimed.is_starting, initiator_starts);
        assert_eq!(outcome.initiator.claimed.is_starting, responder_starts);
        assert!(
            outcome.initiator.verified.is_confirmed_by_peer,
            "a starting node keeps what it takes"
        );
        assert_eq!(
            outcome.initiator.has_caught_up(),
            !responder_starts,
            "a starting node lacks keys"
        );
    }
}

#[test]
fn a_node_that_drains_says_so_in_either_role_and_confirms_nothing() {
    for initiator_drains in [true, false] {
        let mut initiator = store(1);
        let mut responder = store(2);
        let _ = initiator.put("k", Vec::new(), None, WALL);
        let draining = if initiator_drains { &mut initiator } else { &mut responder };
        draining.begin_drain();

        let outcome = exchange(&mut initiator, &mut responder, WALL);

        assert_eq!(outcome.responder.claimed.is_draining, initiator_drains);
        assert_eq!(outcome.initiator.claimed.is_draining, !initiator_drains);
        assert_eq!(outcome.initiator.verified.is_confirmed_by_peer, initiator_drains);
        assert!(outcome.initiator.is_complete() && responder.get("k", WALL).is_some());
    }
}

#[test]
fn a_drain_that_begins_within_an_exchange_covers_what_was_taken_or_is_said() {
    // Another thread can begin the drain between any two steps.
    for drain_step in 0..20 {
        let mut initiator = store_with(1, &values("key", 30));
        let mut responder = store_with(2, &values("other", 30));
        let _ = initiator.put("k", Vec::new(), None, WALL);

        let mut steps = 0;
        let outcome = exchange_with(
            (&mut initiator, member()),
            (&mut responder, member()),
            WALL,
            &mut |_, responder, _| {
                if steps == drain_step {
                    responder.begin_drain();
                }
                steps += 1;
                ControlFlow::Continue(())
            },
        );

        assert!(outcome.over && outcome.initiator.is_complete());
        let latest = responder.revision();
        let handed_over = responder.hand_over_revision();
        assert!(
            !outcome.initiator.verified.is_confirmed_by_peer || handed_over == latest,
            "step {drain_step}: {handed_over} of {latest}"
        );
        assert_eq!(
            outcome.initiator.verified.is_confirmed_by_peer,
            !outcome.initiator.claimed.is_draining
        );
    }
}
