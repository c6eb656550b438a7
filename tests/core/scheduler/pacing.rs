//! How many exchanges there may be: no waiting under a trickle, a bound under a storm, and nobody who
//! always has more keeps news from others.

use super::{
    HOUR_MS, KNEW_IT, LEARNED_IT, MOVED_NOTHING, MOVED_SOME, OWN, calls_at, calls_until, peers,
    scheduler, scheduler_at_rest,
};
use gossip_sidecar::{Action, Outcome, Scheduler};

/// Makes as many relays as it may now: there is always more.
fn relays(scheduler: &mut Scheduler<u32>, now_ms: u64) -> (usize, u64) {
    let mut count = 0;
    loop {
        scheduler.wrote(now_ms);
        match scheduler.next(now_ms) {
            Action::Exchange { peer, subtree } => {
                count += usize::from(subtree.is_some());
                scheduler.exchange_ended(peer, LEARNED_IT, now_ms);
            }
            Action::WaitUntil(ms) => return (count, ms),
        }
        assert!(count < 1_000, "there is no limit");
    }
}

#[test]
fn sixty_four_relays_may_be_opened_at_once_and_then_one_every_2_ms() {
    let mut scheduler = scheduler_at_rest(100);
    assert_eq!(relays(&mut scheduler, 1_000), (64, 1_002));
    assert_eq!(relays(&mut scheduler, 1_001), (0, 1_002));
    assert_eq!(relays(&mut scheduler, 1_002), (1, 1_004));
    assert_eq!(relays(&mut scheduler, 1_011).0, 4, "the rest of a time is kept");
    assert_eq!(relays(&mut scheduler, 1_012).0, 1);
    assert_eq!(relays(&mut scheduler, 60_000).0, 64, "no more is saved up than that");
}

#[test]
fn a_write_need_be_reported_only_when_it_may_be_relayed() {
    let mut scheduler = scheduler(HOUR_MS, 1);
    scheduler.set_advertise_address(OWN);
    assert_eq!(scheduler.relay_at_ms(0), None, "there is nobody");
    let mut scheduler = scheduler_at_rest(2);
    assert_eq!(scheduler.relay_at_ms(1), Some(1));
    scheduler.wrote(1);
    let [Action::Exchange { peer, .. }, Action::Exchange { .. }] =
        [1, 1].map(|now_ms| scheduler.next(now_ms))
    else {
        panic!("both are told")
    };
    assert_eq!(scheduler.relay_at_ms(1), None, "both are being told: one has to end");
    scheduler.exchange_ended(peer, LEARNED_IT, 2);
    assert_eq!(scheduler.relay_at_ms(2), Some(2));
    let mut scheduler = scheduler_at_rest(100);
    assert_eq!(relays(&mut scheduler, 1_000), (64, 1_002));
    assert_eq!(scheduler.relay_at_ms(1_001), Some(1_002), "the next token");
    assert_eq!(scheduler.relay_at_ms(1_002), Some(1_002));
}

#[test]
fn a_hundred_writes_in_ten_seconds_wait_for_nothing() {
    let mut scheduler = scheduler_at_rest(100);
    for write in 0..100 {
        let now_ms = 1_000 + write * 100;
        scheduler.wrote(now_ms);
        let calls = calls_at(&mut scheduler, now_ms, |_| LEARNED_IT);
        let relays = calls.iter().filter(|call| call.subtree.is_some()).count();
        assert!(relays >= 12, "both trees in full: {calls:?}");
        calls_until(&mut scheduler, now_ms, now_ms + 99, |_| KNEW_IT);
    }
}

#[test]
fn a_peer_that_heard_the_news_from_one_tree_is_not_told_as_a_leaf_of_the_other() {
    let mut scheduler = scheduler_at_rest(2);
    scheduler.wrote(1);
    assert_eq!(calls_at(&mut scheduler, 1, |_| LEARNED_IT).len(), 2, "once each");
    scheduler.wrote(2);
    let mut outcomes = [Outcome::Failed].into_iter();
    let calls = calls_at(&mut scheduler, 2, |_| outcomes.next().unwrap_or(LEARNED_IT));
    assert_eq!(calls.len(), 2, "one fails, the other has heard it");
    scheduler.wrote(5_000);
    let Action::Exchange { peer, .. } = scheduler.next(5_000) else { panic!("there is news") };
    scheduler.wrote(5_000);
    scheduler.exchange_ended(peer, LEARNED_IT, 5_000);
    let mut calls = calls_at(&mut scheduler, 5_000, |_| LEARNED_IT);
    // Others are made by rumor mongering, to whomever it may be.
    calls.retain(|call| call.subtree.is_some());
    assert!(peers(&calls).contains(&peer), "the second write came after it was asked: {calls:?}");
}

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
fn relays_and_rounds_come_before_a_peer_that_has_more() {
    let mut scheduler = scheduler_at_rest(7);
    scheduler.wrote(1);
    let calls = calls_at(&mut scheduler, 1, |call| match call.peer {
        4 => MOVED_NOTHING,
        _ => LEARNED_IT,
    });
    let relays = calls.iter().take_while(|call| call.subtree.is_some()).count();
    assert_eq!(calls.len() - relays, 31, "{calls:?}");
    assert!(relays >= 5 && calls[relays..].iter().all(|call| call.peer == 4), "{calls:?}");
}

#[test]
fn the_timer_needs_no_token() {
    let mut scheduler = scheduler(1_000, 1);
    scheduler.set_advertise_address(0);
    scheduler.set_peers((1..=100).collect(), 0);
    calls_at(&mut scheduler, 0, |_| KNEW_IT);
    assert_eq!(relays(&mut scheduler, 10).0, 64);
    let mut rounds = 0;
    for now_ms in 10..3_010 {
        scheduler.wrote(now_ms);
        let calls = calls_at(&mut scheduler, now_ms, |_| LEARNED_IT);
        rounds += calls.iter().filter(|call| call.subtree.is_none()).count();
    }
    assert!(rounds >= 3, "{rounds}");
}

#[test]
fn an_hour_without_news_costs_nothing_but_rounds() {
    let mut scheduler = scheduler_at_rest(100);
    assert!(calls_until(&mut scheduler, 1, HOUR_MS / 2, |_| KNEW_IT).is_empty());
}

#[test]
fn relays_are_further_apart_while_exchanges_take_longer_than_the_network_needs() {
    let mut scheduler = scheduler_at_rest(100);
    assert_eq!(relays(&mut scheduler, 1_000), (64, 1_002));
    // One at a time, and each takes 4 ms: without pacing there would always be a token.
    let (mut now_ms, mut count) = (1_002, 0);
    while now_ms < 5_002 {
        scheduler.wrote(now_ms);
        match scheduler.next(now_ms) {
            Action::Exchange { peer, subtree } => {
                (now_ms, count) = (now_ms + 4, count + usize::from(subtree.is_some()));
                scheduler.exchange_ended(peer, LEARNED_IT, now_ms);
            }
            Action::WaitUntil(ms) => now_ms = ms,
        }
    }
    assert!((500..900).contains(&count), "{count} relays in the time for 1000");
}
