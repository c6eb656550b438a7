//! Rounds of the timer: when one starts, and which peers it calls.

use super::pod::Pod;
use super::{
    HOUR_MS, KNEW_IT, MOVED_SOME, calls_at, calls_until, gaps_ms, open_next, peers, sorted,
    wakes_at_ms,
};
use crate::simulator::addresses::to_number;
use gossip_sidecar::internals::core::gossip::{Action, Outcome};

#[test]
fn the_timer_fires_after_the_interval_give_or_take_ten_percent() {
    let mut pod = Pod::new(1_000, 3);
    pod.set_peers(vec![1], 0);
    let gaps = gaps_ms(&calls_until(&mut pod, 0, 2_000_000, |_| KNEW_IT));
    assert!(gaps.len() > 1_800);
    assert!(gaps.iter().all(|gap| (900..=1_100).contains(gap)), "{gaps:?}");

    // The whole range is used, evenly.
    let mean = gaps.iter().sum::<u64>() as f64 / gaps.len() as f64;
    assert!((990.0..1_010.0).contains(&mean), "{mean}");
    assert!(gaps.iter().any(|gap| *gap < 910) && gaps.iter().any(|gap| *gap > 1_090));
}

#[test]
fn the_first_round_comes_at_a_random_time_within_the_first_interval() {
    let phases: Vec<u64> = (0..500).map(|seed| wakes_at_ms(&mut Pod::new(1_000, seed))).collect();

    // A round that falls on time 0 finds no peer, so the wait is for the round after it.
    assert!(phases.iter().all(|ms| (1..=1_100).contains(ms)), "{phases:?}");

    for quarter in 0..4 {
        let range_ms = quarter * 250..(quarter + 1) * 250;
        let count = phases.iter().filter(|&ms| range_ms.contains(ms)).count();
        assert!((80..170).contains(&count), "{count} of 500 in quarter {quarter}");
    }
}

#[test]
fn the_first_peers_start_a_round_at_once_and_later_ones_do_not() {
    let mut pod = Pod::new(HOUR_MS, 2);
    assert!(calls_at(&mut pod, 7, |_| KNEW_IT).is_empty());

    pod.set_peers(vec![4], 7);
    assert_eq!(peers(&calls_at(&mut pod, 7, |_| KNEW_IT)), [4]);

    pod.set_peers(vec![4, 5], 8);
    assert!(calls_at(&mut pod, 8, |_| KNEW_IT).is_empty());

    // Once all peers were gone, the next peer counts as the first again.
    pod.set_peers(vec![], 9);
    pod.set_peers(vec![6], 10);
    assert_eq!(peers(&calls_at(&mut pod, 10, |_| KNEW_IT)), [6]);
}

#[test]
fn a_shuffled_cycle_reaches_every_peer_once() {
    let mut pod = Pod::new(1_000, 4);
    let everyone: Vec<u32> = (1..=20).collect();
    pod.set_peers(everyone.clone(), 0);

    let called = peers(&calls_until(&mut pod, 0, 200_000, |_| KNEW_IT));
    let (cycles, _) = called.as_chunks::<20>();
    assert!(cycles.len() > 8);

    for cycle in cycles {
        assert_eq!(sorted(cycle.to_vec()), everyone);
    }
    assert!(cycles.windows(2).all(|pair| pair[0] != pair[1]), "each in an order of its own");
}

#[test]
fn a_peer_that_is_no_longer_listed_is_not_called() {
    let mut pod = Pod::new(1_000, 4);
    pod.set_peers((1..=20).collect(), 0);
    assert!(!calls_until(&mut pod, 0, 3_000, |_| KNEW_IT).is_empty());

    pod.set_peers(vec![9, 3, 9, 5], 3_000);
    assert_eq!(pod.peers(), [3, 5, 9]);

    let called = peers(&calls_until(&mut pod, 3_000, 30_000, |_| KNEW_IT));
    assert!(called.len() > 20 && called.iter().all(|peer| [3, 5, 9].contains(peer)), "{called:?}");
}

#[test]
fn a_round_tries_three_peers_until_one_answers() {
    // In one round the first call succeeds, in the next the second, then the third, then none.
    for (seed, successful_try) in (0..12).zip((1..=4).cycle()) {
        let mut pod = Pod::new(1_000, seed);
        pod.set_peers((1..=50).collect(), 0);

        // The very first answer would have the pod call again those that have failed.
        pod.exchange_ended(1, KNEW_IT, 0);

        let mut tries = 0;
        let calls = calls_at(&mut pod, 0, |_| {
            tries += 1;
            if tries == successful_try { KNEW_IT } else { Outcome::Failed }
        });

        let mut called = peers(&calls);
        assert_eq!(called.len(), successful_try.min(3), "{called:?}");

        called.dedup();
        assert_eq!(called.len(), calls.len(), "no peer is tried twice in a row");
    }
}

#[test]
fn an_incomplete_exchange_is_continued_with_the_same_peer_at_once() {
    let mut pod = Pod::new(HOUR_MS, 6);
    pod.set_peers((1..=20).collect(), 0);

    let mut left = 4;
    let calls = calls_at(&mut pod, 0, |_| {
        left -= 1;
        if left > 0 { MOVED_SOME } else { KNEW_IT }
    });
    assert_eq!(peers(&calls), [calls[0].peer; 4]);
    assert!(calls_at(&mut pod, 1, |_| KNEW_IT).is_empty());
}

#[test]
fn an_incomplete_exchange_is_not_continued_with_a_peer_that_failed_or_left() {
    let after_incomplete_exchange = || {
        let mut pod = Pod::new(HOUR_MS, 6);
        pod.set_peers((1..=2).collect(), 0);
        let peer = open_next(&mut pod, 0);
        pod.exchange_ended(peer, MOVED_SOME, 0);
        (pod, peer)
    };

    let (mut pod, peer) = after_incomplete_exchange();
    assert_eq!(peers(&calls_at(&mut pod, 0, |_| Outcome::Failed)), [peer]);

    let (mut pod, peer) = after_incomplete_exchange();
    let other_peer = if peer == 1 { 2 } else { 1 };
    pod.set_peers(vec![other_peer], 0);
    assert!(calls_at(&mut pod, 0, |_| KNEW_IT).is_empty());
}

#[test]
fn a_peer_that_is_too_busy_to_continue_is_asked_again_soon() {
    let mut pod = Pod::new(HOUR_MS, 6);
    pod.set_peers((1..=20).collect(), 0);

    let mut outcomes = [MOVED_SOME, Outcome::Busy, Outcome::Busy].into_iter();
    let calls = calls_until(&mut pod, 0, 1_000, |_| outcomes.next().unwrap_or(KNEW_IT));
    assert_eq!(peers(&calls), [calls[0].peer; 4]);
    assert!(gaps_ms(&calls)[1..].iter().all(|gap_ms| (20..=100).contains(gap_ms)), "{calls:?}");
}

/// Opens all exchanges that are due, and returns their peers. None of them ends.
fn open_all(pod: &mut Pod, now_ms: u64) -> Vec<u32> {
    let mut peers = Vec::new();
    while let Action::Exchange { peer, .. } = pod.next(now_ms) {
        peers.push(to_number(peer));
    }
    peers
}

#[test]
fn a_round_goes_on_with_the_next_peer_while_one_does_not_respond() {
    let mut pod = Pod::new(HOUR_MS, 1);
    pod.set_peers((1..=9).collect(), 0);
    let mut opened = open_all(&mut pod, 0);
    assert_eq!(opened.len(), 1);

    for (now_ms, count) in [(49, 0), (50, 1), (100, 1), (150, 0)] {
        let more = open_all(&mut pod, now_ms);
        assert_eq!(more.len(), count, "at {now_ms} ms");

        opened.extend(more);
    }

    opened = sorted(opened);
    opened.dedup();
    assert_eq!(opened.len(), 3, "three different ones are tried");

    for peer in opened {
        pod.exchange_ended(peer, Outcome::Failed, 500);
    }
    assert!(calls_at(&mut pod, 500, |_| KNEW_IT).is_empty());
}

#[test]
fn a_round_does_not_call_a_peer_whose_exchange_is_still_open() {
    let mut pod = Pod::new(1_000, 1);
    pod.set_peers(vec![1], 0);
    assert_eq!(open_next(&mut pod, 0), 1);

    assert!(calls_until(&mut pod, 0, 3_000, |_| KNEW_IT).is_empty());

    pod.exchange_ended(1, KNEW_IT, 3_000);
    assert!(!calls_until(&mut pod, 3_000, 5_000, |_| KNEW_IT).is_empty());
}
