//! Calls that are wanted of every peer: while a write waits for replicas, and while the node
//! drains.

use super::pod::Pod;
use super::{HOUR_MS, KNEW_IT, calls_at, calls_until, open_next, peers, sorted, started_pod};
use crate::simulator::addresses::to_number;
use gossip_sidecar::internals::core::exchange::Summary;
use gossip_sidecar::internals::core::gossip::{Action, Outcome, SyncDemand};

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
    pod.awaited.sync_point.revision = 1;
    let [slow, quick] = [(); 2].map(|()| open_next(&mut pod, 50));

    // The exchange with the slow peer begins only after the second write.
    pod.awaited.sync_point.revision = 2;
    for (peer, revision) in [(quick, 1), (slow, 2)] {
        pod.succeeds_with(
            peer,
            Summary { revision, has_agreed_on_push: true, ..Summary::default() },
        );
    }
    assert_eq!(peers(&calls_at(&mut pod, 51, |_| KNEW_IT)), [quick]);
}

#[test]
fn after_a_later_write_nobody_is_asked_again_for_200_ms() {
    let mut pod = familiar_pod(10);
    pod.waiting = SyncDemand::Normal;

    for (revision, now_ms) in [(1, 50), (2, 200)] {
        pod.awaited.sync_point.revision = revision;
        assert_eq!(calls_at(&mut pod, now_ms, |_| KNEW_IT).len(), 10);
    }

    assert!(calls_until(&mut pod, 200, 399, |_| KNEW_IT).is_empty());
    assert_eq!(calls_at(&mut pod, 400, |_| KNEW_IT).len(), 10);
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

/// A pod with 20 peers, whose clients wait for so many of them.
fn waiting_pod(awaited_peers: usize) -> Pod {
    let mut pod = familiar_pod(20);
    pod.waiting = SyncDemand::Normal;
    pod.awaited.peers = awaited_peers;
    pod
}

/// Opens all exchanges that are due, and ends none.
fn open_all(pod: &mut Pod, now_ms: u64) -> Vec<u32> {
    let mut called = Vec::new();
    while let Action::Exchange { peer, .. } = pod.next(now_ms) {
        called.push(to_number(peer));
    }
    called
}

#[test]
fn as_many_peers_are_called_at_a_time_as_are_awaited_from_two_up_to_six() {
    for (awaited_peers, calls) in [(0, 2), (1, 2), (2, 2), (3, 3), (6, 6), (usize::MAX, 6)] {
        assert_eq!(open_all(&mut waiting_pod(awaited_peers), 50).len(), calls, "{awaited_peers}");
    }
}

#[test]
fn overlapping_calls_leave_two_slots_to_deliveries_even_if_none_ends() {
    let mut pod = waiting_pod(usize::MAX);
    assert_eq!(open_all(&mut pod, 50).len(), 6);
    assert!(open_all(&mut pod, 1_000).is_empty(), "all six are slow, and no slot is left for more");

    pod.repair_all();
    assert_eq!(open_all(&mut pod, 1_001).len(), 2);
}

#[test]
fn a_peer_that_has_failed_gets_the_first_borrowed_slot_that_is_given_back() {
    let mut pod = waiting_pod(usize::MAX);
    pod.exchange_ended(4, Outcome::Failed, 0);

    // The pause after the failure ends at 1 000 ms.
    let called = open_all(&mut pod, 990);
    assert!(called.len() == 6 && !called.contains(&4), "{called:?}");

    pod.exchange_ended(called[5], KNEW_IT, 1_010);
    assert_eq!(open_all(&mut pod, 1_010), [4]);
}

#[test]
fn borrowed_slots_are_not_those_of_the_rounds() {
    let mut pod = waiting_pod(usize::MAX);
    let called = open_all(&mut pod, 50);

    // The four calls that have borrowed their slots stay open.
    pod.waiting = SyncDemand::None;
    pod.exchange_ended(called[0], KNEW_IT, 51);
    pod.set_peers(Vec::new(), 51);
    pod.set_peers(vec![21], 51);
    assert_eq!(open_all(&mut pod, 51), [21], "the first peers start a round at once");
}

#[test]
fn no_slot_is_borrowed_for_an_address_that_has_never_responded() {
    let mut pod = started_pod(20);
    pod.waiting = SyncDemand::Normal;
    pod.awaited.peers = usize::MAX;

    // The peer of the first round has responded, but goes first, and so needs to borrow nothing.
    assert_eq!(open_all(&mut pod, 50).len(), 2);
}

#[test]
fn a_drain_begins_at_once_while_replicas_are_awaited() {
    let mut pod = familiar_pod(10);
    pod.waiting = SyncDemand::Normal;
    calls_at(&mut pod, 50, |_| KNEW_IT);

    pod.waiting = SyncDemand::LastChance;
    assert_eq!(sorted(peers(&calls_at(&mut pod, 60, |_| KNEW_IT))), everyone(10));
}
