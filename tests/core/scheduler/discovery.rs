//! What each kind of DNS answer means, and when the next look-up is due.

use super::OWN;
use super::pod::Pod;
use crate::simulator::addresses::{to_address, to_addresses};
use crate::support::new_state;
use gossip_sidecar::internals::core::exchange::{Claimed, Summary, Verified};
use gossip_sidecar::internals::core::gossip::ReplicaCount::All;
use gossip_sidecar::internals::core::gossip::{
    DegradedCause, Discovery, Drain, DrainPhase, Environment, Exit, Failure, Lifecycle, Loaded,
    Members, NameKind, ReadyTimeout, ReplicaAcks,
    Resolution::{self, Complete, Foreign, NoRecords, Truncated, Unconfirmed, Unknown},
};
use gossip_sidecar::internals::core::store::{Limits, Store, WallTime};
use std::net::SocketAddr;

const DEFAULT_TIMEOUT: ReadyTimeout = ReadyTimeout::Extensible(10_000);

/// The members of a pod after one look-up of each of its names.
fn members_after(answers: &[Resolution]) -> Members {
    let mut members =
        Members::new(Discovery::new(&vec![NameKind::Dns; answers.len()], 1_000, Environment::Pod));
    members.add_own_address(to_address(OWN));
    for (name, answer) in answers.iter().enumerate() {
        members.record_look_up(name, answer.clone(), 0);
    }
    members
}

fn pod_after(answer: Resolution) -> Pod {
    Pod { members: members_after(&[answer]), ..Pod::new(1_000, 1) }
}

/// The process `node` confirms revision 1 at address 1.
fn confirm(members: &mut Members, node: u32) {
    let summary = Summary {
        revision: 1,
        claimed: Claimed { node: Some(node), ..Claimed::default() },
        verified: Verified { is_confirmed_by_peer: true, ..Verified::default() },
        ..Summary::default()
    };
    members.record_exchange(Some(to_address(1)), &summary, 0);
}

#[test]
fn only_an_answer_with_our_address_and_no_other_means_alone() {
    for (answers, is_alone, may_have_peers) in [
        (vec![Complete(to_addresses(&[OWN]))], true, false),
        (vec![Complete(to_addresses(&[OWN])), NoRecords], true, false),
        (vec![NoRecords], false, true),
        (vec![Foreign(vec![to_address(1)])], false, true),
        (vec![Unknown], false, true),
        (vec![Complete(to_addresses(&[OWN])), Unknown], false, true),
        (vec![Complete(to_addresses(&[OWN, 1]))], false, true),
    ] {
        let members = members_after(&answers);
        let mut life = Lifecycle::new(DEFAULT_TIMEOUT);
        assert_eq!(life.may_lack_keys(&members, 0), may_have_peers, "{answers:?}");
        assert_eq!(life.poll_readiness(&members, 0).is_some(), is_alone, "{answers:?}");
        assert_eq!(ReplicaAcks::of(&members, 1).suffice(All, 0), is_alone, "{answers:?}");

        let mut store = Store::new(1, 1, Limits { max_store_bytes: 4096, tombstone_ttl_ms: 1_000 });
        let _ = store.put("key", [1].into(), None, WallTime::from_unix_ms(1_000));
        let mut state = new_state(1_000);
        state.members = members;
        let drain = Drain::begin(&mut store, &mut state, 0, 60_000);
        let mut members = state.members;
        for (name, answer) in answers.iter().enumerate() {
            members.record_look_up(name, answer.clone(), 4_999);
        }
        let mut poll = |uptime_ms| drain.poll(&mut store, &members, uptime_ms);
        assert_eq!(poll(4_999), DrainPhase::HandingOver, "a successor may be on its way");
        assert_eq!(poll(5_000), DrainPhase::AwaitingReplacement, "{answers:?}");

        let has_nobody = is_alone || answers == [NoRecords];
        assert_eq!(poll(60_000) == DrainPhase::Over(Exit::Alone), has_nobody, "{answers:?}");
    }
}

#[test]
fn a_truncated_answer_does_not_tell_who_all_are() {
    for (answer, is_all) in
        [(Complete(to_addresses(&[OWN, 1])), true), (Truncated(to_addresses(&[OWN, 1])), false)]
    {
        let mut members = members_after(&[answer]);
        confirm(&mut members, 7);
        assert_eq!(ReplicaAcks::of(&members, 1).count(2), 1);
        assert_eq!(ReplicaAcks::of(&members, 1).suffice(All, 0), is_all);
    }
}

/// The members of a pod with two names, of which the first has listed address 1, which is dead.
fn beside_a_dead_pod() -> Members {
    let answers = [Complete(to_addresses(&[1, OWN])), Truncated(to_addresses(&[2]))];
    let mut members = members_after(&answers);
    fail_until_dead(&mut members);
    members
}

fn fail_until_dead(members: &mut Members) {
    for _ in 0..3 {
        members.record_failed_exchange(to_address(1), Failure::default(), 0);
    }
}

fn cause_after_timeout(members: &Members) -> Option<DegradedCause> {
    let mut life = Lifecycle::new(ReadyTimeout::Fixed(0));
    life.poll_readiness(members, 0);
    life.degraded_cause()
}

fn has_missed_pod(members: &Members) -> bool {
    cause_after_timeout(members) == Some(DegradedCause::MissedPod)
}

#[test]
fn only_a_whole_answer_for_its_own_name_shows_that_a_pod_has_left() {
    let truncated = || (0, Truncated(to_addresses(&[OWN])));
    let complete = |name, addresses: &[u32]| (name, Complete(to_addresses(addresses)));

    for (look_ups, has_left) in [
        (vec![complete(0, &[OWN])], true),
        (vec![(0, NoRecords)], true),
        (vec![truncated()], false),
        (vec![truncated(), (0, Unknown)], false),
        (vec![truncated(), complete(0, &[OWN])], true),
        (vec![truncated(), complete(0, &[1, OWN])], false),
        (vec![truncated(), complete(1, &[2])], false),
        (vec![truncated(), complete(1, &[2]), complete(0, &[3]), complete(0, &[1, OWN])], false),
        (vec![truncated(), (1, NoRecords), (0, NoRecords)], false),
        (vec![truncated(), (0, Truncated(to_addresses(&[1]))), complete(0, &[OWN])], true),
    ] {
        let mut members = beside_a_dead_pod();
        for (name, answer) in look_ups.clone() {
            members.record_look_up(name, answer, 0);
        }
        assert_eq!(has_missed_pod(&members), has_left, "{look_ups:?}");
    }
}

#[test]
fn truncated_answers_do_not_hide_that_a_serving_pod_has_kept_its_keys() {
    use DegradedCause::{MissedPod, UnreachedPod};
    type Answer = fn(Vec<SocketAddr>) -> Resolution;
    let rows: [(Answer, DegradedCause); 2] = [(Complete, MissedPod), (Truncated, UnreachedPod)];

    for (answer, cause) in rows {
        let discovery = Discovery::new(&[NameKind::Dns], 1_000, Environment::Pod);
        let mut members = Members::new(discovery.with_ready_names(&[NameKind::Dns]));
        members.add_own_address(to_address(OWN));
        members.record_look_up(0, Truncated(to_addresses(&[1, OWN])), 0);
        members.record_look_up(1, Complete(to_addresses(&[1])), 0);
        fail_until_dead(&mut members);

        members.record_look_up(0, Truncated(to_addresses(&[OWN])), 0);
        members.record_look_up(1, answer(to_addresses(&[OWN])), 0);
        assert!(members.all().is_empty());
        assert_eq!(cause_after_timeout(&members), Some(cause));
    }
}

#[test]
fn a_pod_that_has_given_its_keys_since_a_truncated_answer_dropped_it_is_not_missed() {
    let mut members = beside_a_dead_pod();
    members.record_look_up(0, Truncated(to_addresses(&[OWN])), 0);
    assert!(members.get(to_address(1)).is_none());

    members.record_look_up(0, Truncated(to_addresses(&[1])), 0);
    let summary = Summary {
        claimed: Claimed { node: Some(1), is_starting: true, ..Claimed::default() },
        verified: Verified { has_all_of_peer: true, ..Verified::default() },
        ..Summary::default()
    };
    members.record_exchange(Some(to_address(1)), &summary, 0);

    members.record_look_up(0, Complete(to_addresses(&[OWN])), 0);
    assert!(!has_missed_pod(&members));
}

#[test]
fn a_failure_or_a_new_unlisted_caller_brings_the_look_up_forward_within_the_rate_limit() {
    let mut pod = pod_after(Complete(to_addresses(&[OWN, 1])));

    // Each row: a look-up, a later event, and when the next look-up is then due.
    type Happening = fn(&mut Pod);
    let rows: [(u64, Happening, u64, u64); 6] = [
        (10_000, |pod| pod.is_called_by(1), 13_000, 20_000),
        (20_000, |pod| pod.fails(1), 23_000, 23_000),
        (23_000, |pod| pod.fails(1), 23_001, 24_000),
        (24_000, |pod| pod.is_called_by(2), 26_000, 26_000),
        // The caller's record may take a while.
        (35_000, |_| {}, 35_000, 36_000),
        // This caller is behind a proxy, and will never be listed.
        (36_000, |pod| pod.is_called_by(2), 38_000, 46_000),
    ];
    for (looked_up_ms, happen, event_ms, due_ms) in rows {
        let has_changed =
            pod.members.record_look_up(0, Complete(to_addresses(&[1, OWN])), looked_up_ms);
        assert!(!has_changed);

        pod.now_ms = event_ms;
        happen(&mut pod);
        assert_eq!(pod.members.discovery.due_ms(0), due_ms);
    }
}

#[test]
fn a_lone_foreign_address_counts_as_all_pods_only_if_one_process_keeps_answering() {
    let mut members = members_after(&[Complete(to_addresses(&[1]))]);

    // A pod that restarts now and then is not a load balancer.
    for restart in 0..6 {
        assert!(members.load_balanced().is_none());

        confirm(&mut members, restart);
        assert!(
            !ReplicaAcks::of(&members, 1).suffice(All, 0)
                && !members.may_reuse_connection(to_address(1))
        );

        for _ in 0..8 {
            confirm(&mut members, restart);
        }
        assert!(
            ReplicaAcks::of(&members, 1).suffice(All, 0)
                && members.may_reuse_connection(to_address(1))
        );
    }

    // Two pods that take turns are behind one.
    for turn in 0..20 {
        confirm(&mut members, 10 + turn % 2);
        assert!(
            !ReplicaAcks::of(&members, 1).suffice(All, 0)
                && !members.may_reuse_connection(to_address(1))
        );
    }
    assert_eq!(members.load_balanced(), Some(to_address(1)));
}

/// A peer tells its uptime only once on a connection, which may be older than the member's row.
#[test]
fn the_first_call_to_a_member_takes_a_new_connection() {
    let mut members = members_after(&[Complete(to_addresses(&[OWN, 1]))]);
    assert!(!members.may_reuse_connection(to_address(1)));

    confirm(&mut members, 7);
    assert!(members.may_reuse_connection(to_address(1)));
}

#[test]
fn an_old_answer_does_not_tell_who_all_are() {
    let mut members = members_after(&[Complete(to_addresses(&[OWN, 1]))]);
    confirm(&mut members, 7);
    members.record_look_up(0, Complete(to_addresses(&[OWN, 1])), 200);
    assert!(!ReplicaAcks::of(&members, 1).suffice(All, 5_000));

    members.record_look_up(0, Complete(to_addresses(&[OWN, 1])), 5_000);
    assert!(ReplicaAcks::of(&members, 1).suffice(All, 5_000));
}

#[test]
fn look_ups_slow_down_at_rest_only_if_nothing_is_degraded() {
    for (answer, caller, pause_ms) in [
        (Complete(to_addresses(&[OWN])), None, 30_000),
        (Complete(to_addresses(&[OWN])), Some(2), 10_000),
        (NoRecords, None, 10_000),
        (Unknown, None, 10_000),
    ] {
        let mut pod = pod_after(answer.clone());
        pod.scheduler.enable_idle_backoff(86_400_000);
        for now_ms in (0..=300_000).step_by(1_000) {
            pod.next(now_ms);
        }

        if let Some(caller) = caller {
            pod.is_called_by(caller);
        }
        pod.members.record_look_up(0, answer, 320_000);
        assert_eq!(pod.members.discovery.due_ms(0), 320_000 + pause_ms);
    }
}

#[test]
fn a_slow_snapshot_does_not_use_up_the_wait_for_a_denied_name() {
    let mut life = Lifecycle::new(DEFAULT_TIMEOUT);
    life.end_loading(Loaded::Snapshot, 40_000);
    assert_eq!(life.ready_in_ms(&members_after(&[NoRecords]), 40_000), Some(10_000));
}

#[test]
fn only_an_answer_that_should_list_the_pod_prolongs_its_wait() {
    for (answer, wait_ms) in [
        (NoRecords, 35_000),
        (Complete(to_addresses(&[1])), 35_000),
        (Complete(to_addresses(&[OWN, 1])), 10_000),
        (Truncated(to_addresses(&[1])), 10_000),
        (Foreign(vec![to_address(1)]), 10_000),
        (Unknown, 10_000),
    ] {
        let members = members_after(std::slice::from_ref(&answer));
        assert_eq!(time_to_ready_ms(&members, DEFAULT_TIMEOUT), wait_ms, "{answer:?}");
        assert_eq!(
            time_to_ready_ms(&members, ReadyTimeout::Fixed(10_000)),
            10_000,
            "READY_TIMEOUT is obeyed"
        );
    }

    for (name, environment) in
        [(NameKind::Literal, Environment::Pod), (NameKind::Dns, Environment::Standalone)]
    {
        let mut members = Members::new(Discovery::new(&[name], 1_000, environment));
        members.record_look_up(0, Complete(to_addresses(&[1])), 0);
        assert_eq!(time_to_ready_ms(&members, DEFAULT_TIMEOUT), 10_000);
    }
}

#[test]
fn an_unconfirmed_denial_prolongs_the_wait_but_is_no_answer() {
    let members = members_after(&[Unconfirmed]);

    assert_eq!(time_to_ready_ms(&members, DEFAULT_TIMEOUT), 35_000);
    assert!(!members.discovery.is_answered());
}

fn time_to_ready_ms(members: &Members, timeout: ReadyTimeout) -> u64 {
    let mut life = Lifecycle::new(timeout);
    let is_ready_at = |&uptime_ms: &u64| life.poll_readiness(members, uptime_ms).is_some();
    (0..60_000).step_by(200).find(is_ready_at).expect("time always ends the wait")
}

#[test]
fn silent_dns_holds_a_pod_back_unless_it_has_restored_the_map_or_its_timeout_is_set() {
    let discovery = Discovery::new(&[NameKind::Dns], 1_000, Environment::Pod);
    let members = Members::new(discovery.with_ready_names(&[NameKind::Dns]));

    for (timeout, loaded, wait_ms) in [
        (DEFAULT_TIMEOUT, Loaded::Nothing, None),
        (DEFAULT_TIMEOUT, Loaded::UnreadySnapshot, None),
        (DEFAULT_TIMEOUT, Loaded::Snapshot, Some(10_000)),
        (ReadyTimeout::Fixed(10_000), Loaded::Nothing, Some(10_000)),
    ] {
        let mut life = Lifecycle::new(timeout);
        life.end_loading(loaded, 0);

        let is_ready_at = |&now_ms: &u64| life.poll_readiness(&members, now_ms).is_some();
        assert_eq!((0..10_000_000).step_by(200).find(is_ready_at), wait_ms);
    }
}
