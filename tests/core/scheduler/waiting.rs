//! Calls that are wanted of every peer: while a write waits for replicas, and while the node
//! drains.

use super::pod::Pod;
use super::{HOUR_MS, KNEW_IT, calls_at, calls_until, open_next, peers, sorted, started_pod};
use gossip_sidecar::internals::core::exchange::{PushAgreement, Summary};
use gossip_sidecar::internals::core::gossip::{Outcome, SyncDemand};

fn everyone(count: u32) -> Vec<u32> {
    (1..=count).collect()
}

/// An idle pod to which no peer is a newcomer.
fn familiar_pod(count: u32) -> Pod {
    let mut pod = started_pod(count);
    for peer in everyone(count) {
        pod.exchange_ended(peer, KNEW_IT, 0);
    }
    pod
}

#[test]
fn everyone_is_called_every_200_ms() {
    let mut pod = familiar_pod(10);
    pod.waiting = SyncDemand::Normal;

    for now_ms in [50, 250, 450] {
        assert_eq!(sorted(peers(&calls_at(&mut pod, now_ms, |_| KNEW_IT))), everyone(10));

        assert!(calls_until(&mut pod, now_ms, now_ms + 199, |_| KNEW_IT).is_empty());
    }

    pod.waiting = SyncDemand::None;
    assert!(calls_until(&mut pod, 451, HOUR_MS / 2, |_| KNEW_IT).is_empty());
}

#[test]
fn while_replicas_are_awaited_failing_peers_are_left_alone() {
    let mut pod = familiar_pod(10);
    pod.waiting = SyncDemand::Normal;

    let outcome_at = |peer| if peer == 4 { Outcome::Failed } else { KNEW_IT };
    assert_eq!(calls_at(&mut pod, 50, |call| outcome_at(call.peer)).len(), 10);
    assert!(!peers(&calls_at(&mut pod, 250, |_| KNEW_IT)).contains(&4));

    let calls = calls_until(&mut pod, 450, 1_250, |_| KNEW_IT);
    assert!(peers(&calls).contains(&4), "its back-off of one second is over");
}

#[test]
fn a_draining_node_calls_everyone_every_200_ms_also_those_that_fail() {
    let mut pod = familiar_pod(10);
    pod.waiting = SyncDemand::LastChance;

    for now_ms in [50, 250, 450] {
        let calls = calls_at(&mut pod, now_ms, |_| Outcome::Failed);
        assert_eq!(sorted(peers(&calls)), everyone(10));
    }
}

#[test]
fn a_draining_node_calls_those_that_fail_after_the_others() {
    let mut pod = familiar_pod(10);
    let outcome_at = |peer| if peer % 2 == 0 { Outcome::Failed } else { KNEW_IT };
    for peer in everyone(10) {
        pod.exchange_ended(peer, outcome_at(peer), 50);
    }

    pod.waiting = SyncDemand::LastChance;
    for now_ms in [250, 450] {
        let calls = peers(&calls_at(&mut pod, now_ms, |call| outcome_at(call.peer)));
        assert_eq!(sorted(calls.clone()), everyone(10));
        assert!(calls[..5].iter().all(|peer| peer % 2 == 1), "{calls:?}");
    }
}

#[test]
fn those_that_have_responded_are_called_before_new_ones() {
    let mut pod = familiar_pod(3);
    pod.waiting = SyncDemand::Normal;
    calls_at(&mut pod, 50, |_| KNEW_IT);

    pod.set_peers(everyone(6), 60);
    let calls = peers(&calls_at(&mut pod, 250, |_| KNEW_IT));
    assert_eq!(sorted(calls[..3].to_vec()), everyone(3));
    assert_eq!(sorted(calls[..6].to_vec()), everyone(6));
    assert_eq!(sorted(calls[6..].to_vec()), without(everyone(6), calls[5]), "after a newcomer");
}

fn without(mut peers: Vec<u32>, left_out: u32) -> Vec<u32> {
    peers.retain(|&peer| peer != left_out);
    peers
}

#[test]
fn a_later_write_has_everyone_called_at_once_unless_their_calls_have_covered_it() {
    let mut pod = familiar_pod(2);
    pod.waiting = SyncDemand::Normal;
    pod.awaited_revision = 1;
    let [slow, quick] = [(); 2].map(|()| open_next(&mut pod, 50));

    // The exchange with the slow peer begins only after the second write.
    pod.awaited_revision = 2;
    for (peer, revision) in [(quick, 1), (slow, 2)] {
        pod.succeeds_with(
            peer,
            Summary { revision, push: PushAgreement::Agreed, ..Summary::default() },
        );
    }
    assert_eq!(peers(&calls_at(&mut pod, 51, |_| KNEW_IT)), [quick]);
}

#[test]
fn everyone_is_called_before_anybody_is_called_again() {
    let mut pod = familiar_pod(6);
    pod.waiting = SyncDemand::LastChance;

    // Each call takes 300 ms, which is longer than the time between two rounds.
    let mut calls = Vec::new();
    for now_ms in (50..).step_by(300).take(12) {
        let peer = open_next(&mut pod, now_ms);
        pod.exchange_ended(peer, KNEW_IT, now_ms + 300);
        calls.push(peer);
    }

    assert_eq!(sorted(calls[..6].to_vec()), everyone(6));
    assert_eq!(sorted(calls[6..].to_vec()), everyone(6));
}

#[test]
fn a_drain_begins_at_once_while_replicas_are_awaited() {
    let mut pod = familiar_pod(10);
    pod.waiting = SyncDemand::Normal;
    calls_at(&mut pod, 50, |_| KNEW_IT);

    pod.waiting = SyncDemand::LastChance;
    assert_eq!(sorted(peers(&calls_at(&mut pod, 60, |_| KNEW_IT))), everyone(10));
}
