//! How many exchanges there may be: a peer that always has more keeps nothing from the others.

use super::{
    HOUR_MS, KNEW_IT, MOVED_NOTHING, MOVED_SOME, calls_at, calls_until, peers, scheduler,
    scheduler_at_rest,
};
use gossip_sidecar::Subtree;

#[test]
fn a_peer_that_always_has_more_is_not_asked_for_ever() {
    let mut scheduler = scheduler(1_000, 1);
    scheduler.set_advertise_address(0);
    scheduler.set_peers(vec![1, 2], 0);
    let has_more = |peer: u32| if peer == 1 { MOVED_NOTHING } else { KNEW_IT };
    let calls = calls_until(&mut scheduler, 0, 20_000, |call| has_more(call.peer));
    let asked = calls.iter().filter(|call| call.peer == 1).count();
    assert!((32..32 + 20).contains(&asked), "{asked} times: 32, and in its rounds");
    // Once it is complete, all may begin again.
    calls_until(&mut scheduler, 20_000, 25_000, |_| KNEW_IT);
    let calls = calls_until(&mut scheduler, 25_000, 35_000, |call| has_more(call.peer));
    assert!(calls.iter().filter(|call| call.peer == 1).count() > 32);
}

#[test]
fn a_large_map_is_fetched_without_a_wait_for_rounds() {
    const EXCHANGES: usize = 300;
    let mut scheduler = scheduler_at_rest(20);
    scheduler.exchange_ended(7, MOVED_SOME, 1_000);
    let mut left = EXCHANGES;
    let calls = calls_until(&mut scheduler, 1_000, HOUR_MS / 2, |_| {
        left -= 1;
        if left > 0 { MOVED_SOME } else { KNEW_IT }
    });
    assert_eq!(peers(&calls), [7; EXCHANGES]);
    // The first 32 at once, and ten a second after that.
    let took_ms = calls[EXCHANGES - 1].at_ms - 1_000;
    assert!(took_ms <= 100 * EXCHANGES as u64, "{took_ms} ms");
}

#[test]
fn deliveries_come_before_a_peer_that_has_more() {
    let mut scheduler = scheduler_at_rest(7);
    scheduler.relay_known_update(Subtree { tree: 0, size: 7 });
    let calls = calls_at(&mut scheduler, 1, |call| match call.peer {
        4 => MOVED_NOTHING,
        _ => KNEW_IT,
    });
    assert_eq!(peers(&calls), [&[1, 2, 3, 4, 5, 6, 7][..], &[4; 32]].concat());
}

#[test]
fn an_hour_without_news_costs_nothing_but_rounds() {
    let mut scheduler = scheduler_at_rest(100);
    assert!(calls_until(&mut scheduler, 1, HOUR_MS / 2, |_| KNEW_IT).is_empty());
}
