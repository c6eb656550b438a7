//! Which confirmations count for replicas, readiness and the drain.
//!
//! In these tests, addresses are numbered from 1 and the node ids of processes from 7.

use crate::simulator::addresses::{to_address, to_addresses, to_numbers};
use gossip_sidecar::internals::core::exchange::{Claimed, Completeness, Summary, Verified};
use gossip_sidecar::internals::core::gossip::ReplicaCount::All;
use gossip_sidecar::internals::core::gossip::{Failure, Members, ReplicaAcks, group};

fn listing(addresses: &[u32]) -> Members {
    let mut members = Members::default();
    members.set_listed(&to_addresses(addresses), 0);
    members
}

/// A complete exchange after which `node` has our first `revision` changes.
fn confirming(node: u32, revision: u64) -> Summary {
    Summary {
        completeness: Completeness::Complete,
        revision,
        claimed: Claimed { node: Some(node), ..Claimed::default() },
        verified: Verified {
            is_confirmed_by_peer: true,
            has_all_of_peer: true,
            ..Verified::default()
        },
        ..Summary::default()
    }
}

/// A complete exchange with a node that drains.
fn draining(node: u32, revision: u64) -> Summary {
    Summary {
        verified: Verified { is_confirmed_by_peer: false, ..confirming(node, revision).verified },
        claimed: Claimed { is_draining: true, ..confirming(node, revision).claimed },
        ..confirming(node, revision)
    }
}

fn starting(node: u32) -> Summary {
    Summary {
        claimed: Claimed { is_starting: true, ..confirming(node, 0).claimed },
        ..confirming(node, 0)
    }
}

/// We call an address, and the exchange succeeds.
fn call(members: &mut Members, address: u32, summary: Summary) {
    members.record_exchange(Some(to_address(address)), &summary, 0);
}

/// A peer calls us, and the exchange succeeds.
fn be_called(members: &mut Members, summary: Summary) {
    members.record_exchange(None, &summary, 0);
}

/// We call an address, and the call fails.
fn fail(members: &mut Members, address: u32) {
    members.record_failed_exchange(to_address(address), Failure::default(), 0);
}

/// How many nodes count as having acknowledged a revision, for a write that wants two.
fn acks(members: &Members, revision: u64) -> usize {
    ReplicaAcks::of(members, revision).count(2)
}

/// Makes these calls twice over, since a replica has to respond again after any newcomer.
fn after_calls(mut members: Members, exchanges: &[(u32, Summary)]) -> Members {
    for &(address, summary) in exchanges.iter().chain(exchanges) {
        call(&mut members, address, summary);
    }
    members
}

#[test]
fn a_process_confirms_what_there_was_before_its_last_complete_exchange() {
    let mut members = listing(&[1, 2]);
    assert_eq!(acks(&members, 0), 0, "nobody is known yet");

    call(&mut members, 1, confirming(7, 5));
    assert_eq!(acks(&members, 5), 1);
    assert_eq!(acks(&members, 6), 0);

    members = after_calls(members, &[(1, confirming(7, 5)), (2, confirming(8, 6))]);
    assert_eq!(acks(&members, 5), 2);
    assert_eq!(acks(&members, 6), 1);

    let incomplete = Summary {
        verified: Verified { is_confirmed_by_peer: false, ..confirming(7, 9).verified },
        ..confirming(7, 9)
    };
    call(&mut members, 1, incomplete);
    assert_eq!(acks(&members, 5), 2, "7 still has what it confirmed earlier");
    assert_eq!(acks(&members, 9), 0);
}

#[test]
fn one_process_counts_once_at_several_addresses() {
    let members = after_calls(listing(&[1, 2]), &[(1, confirming(7, 5)), (2, confirming(7, 5))]);
    assert_eq!(acks(&members, 5), 1);
}

#[test]
fn who_lacks_a_write_is_named() {
    let mut members =
        after_calls(listing(&[1, 2, 3]), &[(1, confirming(7, 5)), (2, confirming(8, 4))]);
    let lacking = |members: &Members, revision| {
        to_numbers(ReplicaAcks::of(members, revision).lacking(All, 0))
    };
    assert_eq!(lacking(&members, 5), [2, 3]);
    assert_eq!(lacking(&members, 4), [3]);

    call(&mut members, 1, draining(7, 5));
    assert_eq!(lacking(&members, 4), [1, 3], "whoever leaves is not counted on");

    members.set_listed(&to_addresses(&[2]), 0);
    assert!(lacking(&members, 4).is_empty());
}

#[test]
fn a_restarted_process_does_not_count_twice() {
    let members = after_calls(listing(&[1]), &[(1, confirming(7, 5)), (1, confirming(8, 2))]);
    assert_eq!(acks(&members, 2), 1);
    assert_eq!(acks(&members, 5), 0);
}

#[test]
fn a_process_counts_only_while_it_responds_at_a_listed_address() {
    let mut members =
        after_calls(listing(&[1, 2]), &[(1, confirming(7, 5)), (2, confirming(8, 5))]);
    assert_eq!(acks(&members, 5), 2);

    fail(&mut members, 1);
    assert_eq!(acks(&members, 5), 1, "it was killed");

    be_called(&mut members, confirming(7, 0));
    assert_eq!(acks(&members, 5), 1, "an incoming call proves nothing");

    call(&mut members, 1, confirming(7, 0));
    assert_eq!(acks(&members, 5), 2, "it was merely slow");

    members.set_listed(&to_addresses(&[1, 3]), 0);
    assert_eq!(acks(&members, 0), 1);
    assert_eq!(members.all().len(), 2);
}

#[test]
fn an_exchange_that_a_peer_opens_confirms_nothing() {
    let mut members = after_calls(listing(&[1]), &[(1, confirming(7, 2))]);
    be_called(&mut members, confirming(7, 5));
    be_called(&mut members, confirming(8, 5));
    assert_eq!(acks(&members, 5), 0);
    assert_eq!(acks(&members, 2), 1);

    be_called(&mut members, draining(7, 5));
    assert_eq!(acks(&members, 2), 0, "a caller that says it drains is believed");
}

#[test]
fn a_node_that_drains_does_not_count_any_more() {
    let mut members =
        after_calls(listing(&[1, 2]), &[(1, confirming(7, 5)), (2, confirming(8, 5))]);
    call(&mut members, 1, draining(7, 5));
    assert_eq!(acks(&members, 5), 1);

    members = after_calls(members, &[(1, confirming(9, 5)), (2, confirming(8, 5))]);
    assert_eq!(acks(&members, 5), 2, "another process has taken its address");
}

#[test]
fn whoever_confirmed_before_a_newcomer_has_to_respond_once_more() {
    let mut members = listing(&[1, 2]);
    call(&mut members, 1, confirming(7, 5));
    assert_eq!(acks(&members, 5), 1);

    call(&mut members, 2, confirming(8, 5));
    assert_eq!(acks(&members, 5), 1, "7 may be gone, and 8 may have replaced it");
    assert_eq!(ReplicaAcks::of(&members, 5).unconfirmed(), 0);

    fail(&mut members, 1);
    assert_eq!(acks(&members, 5), 1);

    call(&mut members, 1, confirming(7, 0));
    assert_eq!(acks(&members, 5), 2);

    be_called(&mut members, confirming(9, 0));
    assert_eq!(acks(&members, 5), 2, "9 has not responded to us");
}

#[test]
fn a_drain_needs_two_replicas_that_stay() {
    let mut members = listing(&[1, 2, 3, 4]);
    assert!(!ReplicaAcks::of(&members, 0).suffice_for_drain(), "nobody is known yet");

    for (address, summary, is_enough) in [
        (1, draining(7, 5), false),
        (2, confirming(8, 5), false),
        (3, confirming(8, 5), false),
        (4, confirming(9, 4), false),
        (4, confirming(9, 5), false),
        (3, confirming(8, 5), true),
    ] {
        call(&mut members, address, summary);
        assert_eq!(
            ReplicaAcks::of(&members, 5).suffice_for_drain(),
            is_enough,
            "{address} {summary:?}"
        );
    }

    fail(&mut members, 4);
    assert!(!ReplicaAcks::of(&members, 5).suffice_for_drain(), "it is gone again");
}

#[test]
fn a_full_member_needs_no_more_than_what_fits() {
    let full = |revision| Summary {
        completeness: Completeness::Incomplete,
        verified: Verified { is_confirmed_by_peer: false, ..confirming(7, revision).verified },
        claimed: Claimed { is_full: true, ..confirming(7, revision).claimed },
        ..confirming(7, revision)
    };
    let mut members = after_calls(listing(&[1, 2]), &[(1, full(5))]);
    assert!(!ReplicaAcks::of(&members, 5).suffice_for_drain(), "one at least must hold everything");

    members = after_calls(members, &[(1, full(5)), (2, confirming(8, 6))]);
    assert!(ReplicaAcks::of(&members, 5).suffice_for_drain());
    assert!(!ReplicaAcks::of(&members, 6).suffice_for_drain());

    members.drain();
    call(&mut members, 2, confirming(8, 6));
    assert!(!ReplicaAcks::of(&members, 5).suffice_for_drain(), "it may have room by now");
}

#[test]
fn where_fewer_than_two_nodes_stay_a_drain_needs_all_of_them() {
    let one = after_calls(listing(&[1]), &[(1, confirming(7, 5))]);
    assert!(
        ReplicaAcks::of(&one, 5).suffice_for_drain()
            && !ReplicaAcks::of(&one, 6).suffice_for_drain()
    );

    let two_addresses = after_calls(listing(&[1, 2]), &[(1, confirming(7, 5))]);
    assert!(!ReplicaAcks::of(&two_addresses, 5).suffice_for_drain(), "2 may be another node");

    let one_node = after_calls(two_addresses, &[(2, confirming(7, 5))]);
    assert!(ReplicaAcks::of(&one_node, 5).suffice_for_drain());

    let mut one_leaves =
        after_calls(listing(&[1, 2]), &[(1, confirming(7, 5)), (2, draining(8, 5))]);
    assert!(ReplicaAcks::of(&one_leaves, 5).suffice_for_drain());

    fail(&mut one_leaves, 2);
    assert!(ReplicaAcks::of(&one_leaves, 5).suffice_for_drain(), "it has left, as it said");
}

#[test]
fn nodes_that_all_drain_do_not_take_over_from_each_other() {
    let mut members = after_calls(listing(&[1, 2]), &[(1, draining(7, 5)), (2, draining(8, 5))]);
    assert!(
        !ReplicaAcks::of(&members, 0).suffice_for_drain()
            && !ReplicaAcks::of(&members, 5).suffice_for_drain()
    );
    assert_eq!(ReplicaAcks::of(&members, 5).unconfirmed(), 5);

    members.set_listed(&[], 0);
    assert!(!ReplicaAcks::of(&members, 0).suffice_for_drain(), "nobody is left");
    assert!(!group::may_exit_alone(&members));

    members.set_listed(&to_addresses(&[3]), 0);
    call(&mut members, 3, confirming(9, 5));
    assert!(ReplicaAcks::of(&members, 5).suffice_for_drain(), "a node that replaces them");
}

#[test]
fn a_drain_must_be_confirmed_anew() {
    let mut members = after_calls(listing(&[1]), &[(1, confirming(7, 5))]);
    members.drain();
    assert_eq!(acks(&members, 5), 0);
    assert_eq!(ReplicaAcks::of(&members, 5).unconfirmed(), 5);

    call(&mut members, 1, confirming(7, 5));
    assert_eq!(acks(&members, 5), 1);
    assert_eq!(ReplicaAcks::of(&members, 5).unconfirmed(), 0);
}

#[test]
fn what_nobody_holds_is_counted() {
    let mut members = listing(&[1, 2]);
    assert_eq!(ReplicaAcks::of(&members, 9).unconfirmed(), 9);

    members = after_calls(members, &[(1, confirming(7, 5)), (2, confirming(8, 7))]);
    assert_eq!(ReplicaAcks::of(&members, 9).unconfirmed(), 2);

    fail(&mut members, 2);
    assert_eq!(ReplicaAcks::of(&members, 9).unconfirmed(), 4);
    assert_eq!(ReplicaAcks::of(&members, 3).unconfirmed(), 0);
}

#[test]
fn a_node_is_alone_until_another_is_listed_or_met() {
    let mut members = Members::default();
    members.set_listed(&[], 0);
    assert!(group::may_exit_alone(&members));

    be_called(&mut members, confirming(7, 0));
    assert!(!group::may_exit_alone(&members) && !group::may_exit_alone(&listing(&[1])));
}

#[test]
fn all_are_compared_once_each_listed_address_has_given_all_that_it_has() {
    let mut members = listing(&[1, 2]);
    assert!(!group::are_all_compared(&members) && !group::are_all_compared(&Members::default()));

    members = after_calls(members, &[(1, starting(7))]);
    assert!(!group::are_all_compared(&members), "2 is unknown");

    members = after_calls(
        members,
        &[(
            2,
            Summary {
                verified: Verified { has_all_of_peer: false, ..starting(8).verified },
                ..starting(8)
            },
        )],
    );
    assert!(!group::are_all_compared(&members), "2 has not given everything");

    members = after_calls(members, &[(2, starting(8))]);
    assert!(group::are_all_compared(&members));

    be_called(&mut members, confirming(8, 0));
    assert!(group::are_all_compared(&members), "what others tell us counts for nothing");

    fail(&mut members, 2);
    assert!(!group::are_all_compared(&members), "another may be there by now");

    members = after_calls(members, &[(2, confirming(9, 0))]);
    assert!(!group::are_all_compared(&members));
}

#[test]
fn what_is_known_of_an_address_stays_while_it_is_listed() {
    let mut members = after_calls(listing(&[1, 2]), &[(2, confirming(7, 5))]);
    members.set_listed(&to_addresses(&[2, 3]), 0);
    assert_eq!(acks(&members, 5), 1);
}

#[test]
fn failures_in_a_row_are_counted_for_listed_addresses() {
    let mut members = listing(&[1]);
    fail(&mut members, 1);
    fail(&mut members, 1);
    fail(&mut members, 9);
    assert_eq!(members.all().len(), 1);
    assert_eq!(members.all()[0].health.failures(), 2);

    be_called(&mut members, confirming(7, 0));
    assert_eq!(
        members.all()[0].health.failures(),
        2,
        "its call does not show that we can reach it"
    );

    call(&mut members, 1, confirming(7, 0));
    assert_eq!(members.all()[0].health.failures(), 0);
}

#[test]
fn any_number_of_callers_costs_no_confirmation() {
    let mut members = after_calls(listing(&[1]), &[(1, confirming(0, 5))]);
    for node in 1..2_000 {
        be_called(&mut members, confirming(node, 1));
        members.record_caller(to_address(9), &confirming(node, 1), 0);
    }
    assert_eq!(acks(&members, 5), 1);
}

/// A DELETE of a key that nobody has waits for revision 0.
#[test]
fn an_unlisted_pod_does_not_stand_in_for_a_listed_one_when_nothing_was_written() {
    let mut members = listing(&[1]);
    // A draining node calls the pods that are introduced to it.
    members.drain();
    members.introduce(to_address(2), 0);
    members.follow_unlisted_peers(0);

    call(&mut members, 1, confirming(7, 0));
    call(&mut members, 2, confirming(8, 0));
    assert_eq!(ReplicaAcks::of(&members, 0).count(2), 1, "only the newcomer has responded lately");
    assert_eq!(ReplicaAcks::of(&members, 0).count(1), 0);
}
