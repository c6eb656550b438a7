//! The node's own address among those that DNS lists.

use super::pod::Pod;
use super::{HOUR_MS, KNEW_IT, LEARNED_IT, calls_at, calls_until, open_next, peers, sorted};
use gossip_sidecar::internals::core::gossip::{Outcome, SyncDemand};

#[test]
fn the_advertise_address_is_never_called() {
    for is_set_first in [true, false] {
        let mut pod = Pod::new(1_000, 1);
        if is_set_first {
            pod.set_own_address(3);
        }
        pod.set_peers((1..=5).collect(), 0);
        pod.set_own_address(3);
        assert_eq!(pod.peers(), [1, 2, 4, 5]);

        for now_ms in [0, 20_000, 40_000] {
            pod.repair_all();
            let calls = calls_until(&mut pod, now_ms, now_ms + 19_000, |_| LEARNED_IT);
            assert!(calls.len() > 20 && !peers(&calls).contains(&3), "{calls:?}");
        }
    }
}

#[test]
fn an_address_that_turns_out_to_be_the_own_one_is_left_out() {
    let mut pod = Pod::new(HOUR_MS, 1);
    pod.set_peers((1..=8).collect(), 0);
    pod.waiting = SyncDemand::Normal;

    // The node calls every address, including its own.
    let calls = calls_at(&mut pod, 0, |call| match call.peer {
        5 => Outcome::OwnAddress,
        _ => KNEW_IT,
    });
    pod.waiting = SyncDemand::None;
    assert!(peers(&calls).contains(&5));
    assert_eq!(pod.peers(), [1, 2, 3, 4, 6, 7, 8]);

    pod.repair_all();
    assert_eq!(sorted(peers(&calls_at(&mut pod, 1, |_| KNEW_IT))), [1, 2, 3, 4, 6, 7, 8]);

    pod.set_peers((1..=9).collect(), 2);
    assert_eq!(pod.peers(), [1, 2, 3, 4, 6, 7, 8, 9], "it stays left out");
}

#[test]
fn an_own_address_counts_as_another_pods_once_it_was_unlisted() {
    let mut pod = Pod::new(HOUR_MS, 1);
    pod.set_own_address(1);
    pod.set_peers(vec![1, 2], 0);
    assert_eq!(open_next(&mut pod, 0), 2);

    // The node is reached at a second address.
    pod.exchange_ended(2, Outcome::OwnAddress, 0);
    assert!(pod.peers().is_empty());

    pod.set_peers(vec![1, 2, 3], 1);
    assert_eq!(pod.peers(), [3]);

    pod.set_peers(vec![1, 3], 2);
    pod.set_peers(vec![1, 2, 3], 3);
    assert_eq!(pod.peers(), [2, 3]);
}

#[test]
fn an_exchange_with_itself_does_not_end_a_round() {
    let mut pod = Pod::new(HOUR_MS, 1);
    pod.set_peers(vec![1, 2], 0);

    let mut outcomes = [Outcome::OwnAddress].into_iter();
    let calls = calls_at(&mut pod, 0, |_| outcomes.next().unwrap_or(KNEW_IT));
    assert_eq!(sorted(peers(&calls)), [1, 2]);
}
