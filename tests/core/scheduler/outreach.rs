//! Rounds that contact every peer: while a write waits for replicas, and while the node drains.

use super::{HOUR_MS, KNEW_IT, calls_at, calls_until, idle_scheduler, open_next, peers, sorted};
use gossip_sidecar::{Outcome, Outreach};

fn everyone(count: u32) -> Vec<u32> {
    (1..=count).collect()
}

#[test]
fn everyone_is_called_every_200_ms() {
    let mut scheduler = idle_scheduler(10);
    scheduler.set_outreach(Outreach::Reachable, 50);

    for now_ms in [50, 250, 450] {
        assert_eq!(sorted(peers(&calls_at(&mut scheduler, now_ms, |_| KNEW_IT))), everyone(10));

        // Setting the same outreach again starts no round.
        scheduler.set_outreach(Outreach::Reachable, now_ms);
        assert!(calls_until(&mut scheduler, now_ms, now_ms + 199, |_| KNEW_IT).is_empty());
    }

    scheduler.set_outreach(Outreach::Normal, 451);
    let calls = calls_until(&mut scheduler, 451, HOUR_MS / 2, |_| KNEW_IT);
    assert_eq!(calls.len(), 1, "then one ordinary round, and the timer's interval");
}

#[test]
fn while_replicas_are_awaited_failing_peers_are_left_alone() {
    let mut scheduler = idle_scheduler(10);
    scheduler.set_outreach(Outreach::Reachable, 50);

    let outcome_at = |peer| if peer == 4 { Outcome::Failed } else { KNEW_IT };
    assert_eq!(calls_at(&mut scheduler, 50, |call| outcome_at(call.peer)).len(), 10);
    assert!(!peers(&calls_at(&mut scheduler, 250, |_| KNEW_IT)).contains(&4));

    let calls = calls_until(&mut scheduler, 450, 1_250, |_| KNEW_IT);
    assert!(peers(&calls).contains(&4), "its back-off of one second is over");
}

#[test]
fn a_draining_node_calls_everyone_every_200_ms_also_those_that_fail() {
    let mut scheduler = idle_scheduler(10);
    scheduler.set_outreach(Outreach::LastChance, 50);

    for now_ms in [50, 250, 450] {
        let calls = calls_at(&mut scheduler, now_ms, |_| Outcome::Failed);
        assert_eq!(sorted(peers(&calls)), everyone(10));
    }
}

#[test]
fn a_draining_node_calls_those_that_fail_after_the_others() {
    let mut scheduler = idle_scheduler(10);
    scheduler.set_outreach(Outreach::LastChance, 50);

    let outcome_at = |peer| if peer % 2 == 0 { Outcome::Failed } else { KNEW_IT };
    calls_at(&mut scheduler, 50, |call| outcome_at(call.peer));

    for now_ms in [250, 450] {
        let calls = peers(&calls_at(&mut scheduler, now_ms, |call| outcome_at(call.peer)));
        assert_eq!(sorted(calls.clone()), everyone(10));
        assert!(calls[..5].iter().all(|peer| peer % 2 == 1), "{calls:?}");
    }
}

#[test]
fn those_that_have_responded_are_called_before_new_ones() {
    let mut scheduler = idle_scheduler(3);
    scheduler.set_outreach(Outreach::Reachable, 50);
    calls_at(&mut scheduler, 50, |_| KNEW_IT);

    scheduler.set_peers(everyone(6), 60);
    let calls = peers(&calls_at(&mut scheduler, 250, |_| KNEW_IT));
    assert_eq!(sorted(calls[..3].to_vec()), everyone(3));
    assert_eq!(sorted(calls), everyone(6));
}

#[test]
fn everyone_is_called_before_anybody_is_called_again() {
    let mut scheduler = idle_scheduler(6);
    scheduler.set_outreach(Outreach::LastChance, 50);

    // Each call takes 300 ms, which is longer than the time between two rounds.
    let mut calls = Vec::new();
    for now_ms in (50..).step_by(300).take(12) {
        let peer = open_next(&mut scheduler, now_ms);
        scheduler.exchange_ended(peer, KNEW_IT, now_ms + 300);
        calls.push(peer);
    }

    assert_eq!(sorted(calls[..6].to_vec()), everyone(6));
    assert_eq!(sorted(calls[6..].to_vec()), everyone(6));
}

#[test]
fn a_drain_begins_at_once_while_replicas_are_awaited() {
    let mut scheduler = idle_scheduler(10);
    scheduler.set_outreach(Outreach::Reachable, 50);
    calls_at(&mut scheduler, 50, |_| KNEW_IT);

    scheduler.set_outreach(Outreach::LastChance, 60);
    assert_eq!(sorted(peers(&calls_at(&mut scheduler, 60, |_| KNEW_IT))), everyone(10));
}
