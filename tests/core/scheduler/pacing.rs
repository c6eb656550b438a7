//! The limits on continued exchanges: a peer that always has more must not crowd out the others.

use super::pod::Pod;
use super::{
    HOUR_MS, KNEW_IT, MOVED_NOTHING, MOVED_SOME, OWN, calls_at, calls_until, gaps_ms, peers,
    sorted, started_pod,
};
use gossip_sidecar::internals::core::gossip::Outcome;

#[test]
fn a_peer_that_always_has_more_is_not_asked_for_ever() {
    let mut pod = Pod::new(1_000, 1);
    pod.set_own_address(0);
    pod.set_peers(vec![1, 2], 0);

    let outcome_at = |peer: u32| if peer == 1 { MOVED_NOTHING } else { KNEW_IT };
    let calls = calls_until(&mut pod, 0, 20_000, |call| outcome_at(call.peer));
    let asked = calls.iter().filter(|call| call.peer == 1).count();
    assert!((32..32 + 20).contains(&asked), "{asked} calls: 32 continuations, and its rounds");

    // A complete exchange renews the peer's allowance.
    calls_until(&mut pod, 20_000, 25_000, |_| KNEW_IT);
    let calls = calls_until(&mut pod, 25_000, 35_000, |call| outcome_at(call.peer));
    assert!(calls.iter().filter(|call| call.peer == 1).count() > 32);
}

#[test]
fn a_join_keeps_calling_a_peer_that_always_has_more_or_is_busy_but_only_twice_a_second() {
    for outcome in [MOVED_NOTHING, Outcome::Busy] {
        let mut pod = Pod::listing(&[OWN, 1]);
        pod.members.advance_join();
        let retries = calls_until(&mut pod, 0, 10_000, |_| outcome);
        assert!(retries.len() > 32 && !pod.members.has_joined());
        assert!(pod.members.join_expects_answer(), "the probe waits after {outcome:?}");

        let calls = calls_until(&mut pod, 10_000, 70_000, |_| outcome);
        assert_eq!(gaps_ms(&calls), [500; 119]);
    }
}

#[test]
fn a_large_map_is_fetched_without_a_wait_for_rounds() {
    const EXCHANGES: usize = 300;
    let mut pod = started_pod(1);
    pod.repair_all();

    let mut left = EXCHANGES;
    let calls = calls_until(&mut pod, 1_000, HOUR_MS / 2, |_| {
        left -= 1;
        if left > 0 { MOVED_SOME } else { KNEW_IT }
    });
    assert_eq!(peers(&calls), [1; EXCHANGES]);

    // The first 32 exchanges follow each other at once, and then there are ten a second.
    let took_ms = calls[EXCHANGES - 1].at_ms - 1_000;
    assert!((26_000..=30_000).contains(&took_ms), "{took_ms} ms");
}

#[test]
fn deliveries_come_before_a_peer_that_has_more() {
    let mut pod = started_pod(7);
    pod.repair_all();
    let calls = calls_at(&mut pod, 1, |call| match call.peer {
        4 => MOVED_NOTHING,
        _ => KNEW_IT,
    });

    assert_eq!(sorted(peers(&calls[..7])), [1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(peers(&calls[7..]), [4; 32]);
}

#[test]
fn an_hour_without_writes_costs_nothing_but_rounds() {
    let mut pod = started_pod(100);
    assert!(calls_until(&mut pod, 1, HOUR_MS / 2, |_| KNEW_IT).is_empty());
}
