//! Which unlisted addresses are contacted, and which are named to others.

use super::pod::Pod;
use super::{OWN, started_pod};
use crate::simulator::addresses::{to_address, to_numbers};
use gossip_sidecar::internals::core::exchange::{Claimed, Summary};
use gossip_sidecar::internals::core::gossip::Action;

impl Pod {
    fn reaches(&mut self, address: u32) {
        self.update_members();
        self.succeeds_with(address, Summary::default());
    }

    fn fails_to_reach(&mut self, address: u32) {
        self.update_members();
        self.fails(address);
    }

    /// The addresses that the pod names to a peer that asks.
    fn names(&self) -> Vec<u32> {
        to_numbers(self.members.introductions(self.now_ms))
    }
}

#[test]
fn a_caller_that_is_no_new_pod_is_contacted_and_named_only_once_the_listed_peers_are_gone() {
    let mut pod = Pod::listing(&[OWN, 1, 2]);
    pod.is_called_by(7);
    assert_eq!(pod.peers(), [1, 2]);
    assert!(pod.names().is_empty());

    pod.fails_to_reach(1);
    assert_eq!(pod.peers(), [1, 2]);

    pod.fails_to_reach(2);
    assert_eq!(pod.peers(), [1, 2, 7]);

    pod.reaches(7);
    assert_eq!(pod.names(), [7]);
}

#[test]
fn a_new_pod_is_contacted_and_named_at_once_whatever_a_call_to_the_former_pod_shows() {
    let mut pod = Pod::listing(&[OWN, 1]);
    assert!(matches!(pod.next(0), Action::Exchange { peer, .. } if peer == to_address(1)));

    for address in [1, 7] {
        let summary = Summary {
            claimed: Claimed {
                node: Some(address),
                asks_for_addresses: true,
                ..Claimed::default()
            },
            ..Summary::default()
        };
        pod.members.record_caller(to_address(address), &summary, 100);
    }
    pod.now_ms = 500;
    pod.fails(1);

    assert_eq!(pod.peers(), [1, 7]);
    assert_eq!(pod.names(), [7, 1]);

    pod.now_ms = 36_000;
    assert_eq!(pod.peers(), [1, 7]);
    assert_eq!(pod.names(), [1], "DNS would list a pod of this group by now");

    pod.fails_to_reach(7);
    assert_eq!(pod.peers(), [1, 7], "one packet may have been lost");
}

#[test]
fn an_address_from_dns_or_from_a_peer_is_passed_on_only_after_a_call_of_our_own() {
    let mut pod = Pod::listing(&[1]);
    for address in [OWN, 1, 7] {
        pod.members.introduce(to_address(address), 0);
    }
    assert_eq!(pod.peers(), [1, 7]);
    assert!(pod.names().is_empty());

    pod.reaches(1);
    pod.reaches(7);
    assert_eq!(pod.names(), [7, 1]);
}

#[test]
fn a_pod_that_has_yet_to_join_contacts_named_pods_even_if_its_dns_answer_seems_right() {
    let mut pod = Pod::listing(&[OWN, 1]);
    pod.members.introduce(to_address(7), 0);
    assert_eq!(pod.peers(), [1, 7]);
}

#[test]
fn a_node_that_is_not_joining_keeps_named_pods_for_its_drain() {
    let mut pod = started_pod(1);
    pod.members.introduce(to_address(7), 0);
    assert_eq!(pod.peers(), [1]);

    pod.members.drain();
    assert_eq!(pod.peers(), [1, 7]);
}

#[test]
fn an_unlisted_peer_is_forgotten_after_a_minute_however_much_it_talks() {
    let mut pod = Pod::listing(&[1]);
    for second in 0..300 {
        pod.now_ms = second * 1_000;
        pod.is_called_by(7);
        pod.reaches(7);
        assert_eq!(pod.peers().contains(&7), second < 60, "after {second} s");
        assert_eq!(pod.names().contains(&7), second < 60, "after {second} s");
    }

    pod.now_ms += 60_000;
    pod.is_called_by(7);
    assert_eq!(pod.peers(), [1, 7], "after a silence, another pod may have the address");
}

#[test]
fn a_caller_that_is_listed_in_time_is_a_peer_like_the_others() {
    let mut pod = Pod::listing(&[1]);
    pod.is_called_by(7);
    pod.reaches(7);
    pod.look_up(&[OWN, 7]);
    for _ in 0..5 {
        pod.fails_to_reach(7);
    }

    pod.now_ms = 100_000;
    assert_eq!(pod.peers(), [7]);

    pod.look_up(&[OWN]);
    assert!(pod.peers().is_empty());
}

#[test]
fn a_pod_that_only_one_dns_answer_has_listed_is_contacted_once_the_listed_peers_are_gone() {
    let mut pod = Pod::listing(&[OWN, 1, 7]);
    pod.look_up(&[OWN, 1]);
    assert_eq!(pod.peers(), [1]);

    pod.fails_to_reach(1);
    assert_eq!(pod.peers(), [1, 7]);
}

#[test]
fn an_untried_address_from_before_our_start_is_forgotten_with_the_answer_that_listed_it() {
    let mut pod = Pod::listing(&[1, 7]);
    pod.look_up(&[OWN, 1]);
    pod.fails_to_reach(1);
    assert_eq!(pod.peers(), [1]);
}

#[test]
fn a_pod_that_has_drained_and_left_dns_is_not_kept_for_having_met_us_in_a_join() {
    let mut pod = Pod::listing(&[OWN, 1, 7]);
    pod.members.introduce(to_address(7), 0);
    pod.succeeds_with(
        7,
        Summary {
            claimed: Claimed { is_draining: true, ..Claimed::default() },
            ..Summary::default()
        },
    );

    pod.look_up(&[OWN, 1]);
    assert_eq!(pod.peers(), [1]);
}

#[test]
fn an_unlisted_address_is_dropped_after_one_failure_or_after_three_if_a_pod_is_known_to_be_there() {
    let mut pod = Pod::listing(&[1]);
    pod.is_called_by(6);
    pod.members.introduce(to_address(7), 0);
    pod.is_called_by(8);
    pod.reaches(8);

    for peers in [&[1, 7, 8][..], &[1, 7, 8], &[1]] {
        (6..=8).for_each(|address| pod.fails_to_reach(address));
        pod.members.introduce(to_address(7), 0);
        assert_eq!(pod.peers(), peers);
    }
}

#[test]
fn a_draining_node_calls_back_whoever_calls_it() {
    let mut pod = Pod::listing(&[OWN, 1]);
    pod.members.drain();
    pod.is_called_by(7);
    assert_eq!(pod.peers(), [1, 7]);

    // Nothing listens there: the connection came through a proxy.
    pod.fails_to_reach(7);
    assert_eq!(pod.peers(), [1]);

    pod.is_called_by(7);
    assert_eq!(pod.peers(), [1], "it failed a moment ago");

    pod.now_ms = 1_000;
    assert_eq!(pod.peers(), [1, 7], "a peer may be there by now");
}

#[test]
fn strangers_are_called_back_only_up_to_a_limit() {
    let mut pod = Pod::listing(&[OWN]);
    for stranger in 1..=100 {
        pod.is_called_by(stranger);
    }
    assert_eq!(pod.peers().len(), 64);
}
