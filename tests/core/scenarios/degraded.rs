//! How the degraded state passes from pod to pod and over a restart, and what ends it.

use super::SECOND_US;
use super::serving_pods::{CACHE_US, DRAIN_US, MINUTE_US, serving, settings, time_to_ready_us};
use crate::simulator::addresses::{address_of, to_address, to_addresses};
use crate::simulator::disks::Disk;
use crate::simulator::dns::DnsFault;
use crate::simulator::{Role, Settings, Simulator};
use crate::support::seeds;
use gossip_sidecar::internals::core::gossip::DegradedCause;

/// The index of the ready Service among the DNS names.
const READY_NAME: usize = 1;

pub fn degraded_causes(simulator: &Simulator) -> Vec<Option<DegradedCause>> {
    simulator.live().map(|pod| simulator.nodes[pod].degraded_cause()).collect()
}

/// A pod that has just become ready in the place of a dead one, which stays listed.
fn after_a_loss(settings: Settings) -> (Simulator, usize) {
    let mut simulator = serving(Settings { nodes: 1, ..settings });
    simulator.kill(0);

    let pod = simulator.join();
    time_to_ready_us(&mut simulator, pod, 3 * MINUTE_US).expect("the timeout passes");
    assert!(simulator.nodes[pod].degraded_cause().is_some());
    (simulator, pod)
}

#[test]
fn a_degraded_group_scales_and_rolls_without_waiting() {
    for (seed, has_ready_service) in seeds(20).zip([false, true].into_iter().cycle()) {
        let (mut simulator, first) = after_a_loss(settings(seed, has_ready_service));
        let start = |simulator: &mut Simulator| {
            let pod = simulator.join();
            assert!(time_to_ready_us(simulator, pod, SECOND_US).is_some(), "seed {seed}: {pod}");
            assert_eq!(simulator.nodes[pod].degraded_cause(), Some(DegradedCause::Inherited));
            pod
        };

        // The caches of both Services list the old pods throughout the rollout.
        simulator.run_for(2 * CACHE_US);
        let old_pods = [first, start(&mut simulator), start(&mut simulator)];
        simulator.run_for(2 * CACHE_US);
        for old in old_pods {
            start(&mut simulator);
            simulator.drain(old, DRAIN_US);
            simulator.run_for(SECOND_US);
        }
    }
}

#[test]
fn the_degraded_state_ends_an_hour_after_the_first_timeout_however_many_pods_inherit_it() {
    let (mut simulator, mut pod) = after_a_loss(settings(1, true));
    let ends_us = simulator.now_us() + 60 * MINUTE_US;

    for _ in 0..5 {
        simulator.run_for(10 * MINUTE_US);
        let successor = simulator.join();
        time_to_ready_us(&mut simulator, successor, SECOND_US).expect("it does not wait");
        simulator.drain(pod, DRAIN_US);
        pod = successor;
    }

    simulator.run_for(ends_us - SECOND_US - simulator.now_us());
    assert_eq!(degraded_causes(&simulator), [Some(DegradedCause::Inherited)]);

    simulator.run_for(3 * SECOND_US);
    assert_eq!(degraded_causes(&simulator), [None]);
}

#[test]
fn a_degraded_pod_does_not_keep_a_newcomer_from_a_pod_that_has_the_map() {
    for seed in seeds(40) {
        let mut simulator = serving(Settings { nodes: 1, ..settings(seed, false) });
        let degraded_pod = simulator.join();
        simulator.cut_between(&[0], &[degraded_pod]);
        simulator.run_for(2 * MINUTE_US);

        simulator.freeze(0, SECOND_US / 4);
        let newcomer = simulator.join();
        time_to_ready_us(&mut simulator, newcomer, MINUTE_US).expect("it reaches both");
        assert!(simulator.nodes[newcomer].has_value("key"), "seed {seed}");

        // The newcomer is evidence, although it is the younger pod.
        simulator.run_for(MINUTE_US);
        assert_eq!(degraded_causes(&simulator), [None; 3], "seed {seed}");
    }
}

#[test]
fn pods_of_a_first_installation_that_reach_each_other_late_have_lost_nothing() {
    for seed in seeds(20) {
        let mut simulator = Simulator::new(Settings { dns_cache_us: 0, ..settings(seed, false) });
        simulator.partition_all();
        simulator.run_for(seed * SECOND_US);
        simulator.restart(2, 0);
        simulator.run_for(MINUTE_US);
        assert_eq!(degraded_causes(&simulator), [Some(DegradedCause::UnreachedPod); 3]);

        simulator.heal();
        simulator.run_for(MINUTE_US);
        assert_eq!(degraded_causes(&simulator), [None; 3], "seed {seed}");
    }
}

#[test]
fn a_later_pod_that_never_saw_the_missed_pod_does_not_end_the_degraded_state() {
    let mut simulator = serving(Settings { nodes: 1, dns_cache_us: 0, ..settings(1, false) });
    let first = simulator.join();
    simulator.partition(&[first]);
    simulator.run_for(MINUTE_US);
    simulator.drain(0, DRAIN_US);
    simulator.run_for(MINUTE_US);

    let second = simulator.join();
    simulator.partition(&[second]);
    simulator.run_for(MINUTE_US);
    assert_eq!(
        degraded_causes(&simulator),
        [Some(DegradedCause::MissedPod), Some(DegradedCause::UnreachedPod)]
    );

    simulator.heal();
    simulator.run_for(MINUTE_US);
    assert_eq!(
        degraded_causes(&simulator),
        [Some(DegradedCause::MissedPod), Some(DegradedCause::Inherited)]
    );
}

#[test]
fn a_pod_that_is_held_back_until_the_serving_one_is_deleted_says_so() {
    let mut simulator = serving(Settings { nodes: 1, ..settings(1, true) });
    let pod = simulator.join();
    simulator.partition(&[pod]);
    assert_eq!(time_to_ready_us(&mut simulator, pod, 2 * MINUTE_US), None);

    simulator.drain(0, DRAIN_US);
    time_to_ready_us(&mut simulator, pod, MINUTE_US).expect("nobody serves any more");
    simulator.run_for(MINUTE_US);
    assert_eq!(degraded_causes(&simulator), [Some(DegradedCause::MissedPod)]);
}

#[test]
fn a_job_that_has_found_no_service_gives_nobody_the_map() {
    let mut simulator = Simulator::new(Settings { nodes: 0, ..settings(1, false) });
    let job = simulator.visit(Role::ReplicaJob);
    simulator.run_for(5 * MINUTE_US);

    let job = &simulator.nodes[job];
    assert!(job.is_ready() && job.degraded_cause().is_none() && !job.has_map());
}

#[test]
fn a_file_that_a_degraded_pod_has_saved_keeps_that_state_until_it_ends() {
    /// Restarts the only pod, which finds itself alone. Returns why it is degraded, if it is.
    fn degraded_after_restart(
        simulator: &mut Simulator,
        disks: &mut [Disk],
    ) -> Option<DegradedCause> {
        simulator.run_with_disks(disks, 5 * SECOND_US, |_| {});
        simulator.power_off(0, &mut disks[0]);
        simulator.power_on(0, &mut disks[0]);

        simulator.run_with_disks(disks, SECOND_US, |_| {});
        assert!(simulator.nodes[0].is_ready() && simulator.nodes[0].has_value("key"));
        simulator.nodes[0].degraded_cause()
    }

    for minutes_off in [0, 60] {
        let mut simulator = Simulator::new(Settings { nodes: 1, ..settings(1, false) });
        simulator.break_dns();
        let mut disks = simulator.attach_disks();
        simulator.put(0, "key", b"value");
        simulator.run_with_disks(&mut disks, MINUTE_US, |_| {});

        simulator.repair_dns();
        assert_eq!(
            degraded_after_restart(&mut simulator, &mut disks),
            Some(DegradedCause::Inherited)
        );

        simulator.jump_clock(0, minutes_off * 60_000);
        let is_degraded = degraded_after_restart(&mut simulator, &mut disks).is_some();
        assert_eq!(is_degraded, minutes_off == 0);
    }
}

#[test]
fn a_failing_ready_service_holds_nobody_back_once_all_pods_have_answered() {
    for fault in [DnsFault::Error, DnsFault::Silence] {
        let mut simulator = Simulator::new(settings(1, true));
        simulator.dns_faults[READY_NAME] = Some(fault);
        simulator.partition(&[2]);
        assert_eq!(time_to_ready_us(&mut simulator, 0, MINUTE_US), None, "2 may be serving");

        simulator.heal();
        simulator.run_for(10 * SECOND_US);
        simulator.check_ready();
        assert_eq!(degraded_causes(&simulator), [None; 3]);
    }
}

#[test]
fn a_pod_that_the_ready_service_listed_last_still_holds_back() {
    let mut simulator = serving(Settings { nodes: 1, ..settings(1, true) });
    let pod = simulator.join();
    simulator.nodes[pod].cached_answer = Some(vec![address_of(pod)]);
    simulator.partition(&[pod]);
    simulator.run_for(SECOND_US);

    simulator.dns_faults[READY_NAME] = Some(DnsFault::Error);
    assert_eq!(time_to_ready_us(&mut simulator, pod, 2 * MINUTE_US), None);
}

#[test]
fn a_pod_whose_peer_cannot_read_its_files_is_degraded_until_the_volume_answers() {
    let mut simulator = Simulator::new(Settings { nodes: 1, dns_cache_us: 0, ..settings(1, true) });
    let mut disks = simulator.attach_disks();
    simulator.put(0, "key", b"value");
    simulator.run_with_disks(&mut disks, 5 * SECOND_US, |_| {});
    simulator.power_off(0, &mut disks[0]);
    simulator.run_for(2 * MINUTE_US);

    let stalled = simulator.start_with_hanging_volume(0, &mut disks);
    let empty = simulator.join();
    time_to_ready_us(&mut simulator, empty, 5 * SECOND_US).expect("both are starting");
    simulator.put(empty, "new", &[0; 10_000]);
    simulator.run_for(SECOND_US);

    let bytes_before = simulator.counters.bytes;
    simulator.run_for(10 * SECOND_US);
    assert!(simulator.counters.bytes < bytes_before + 50_000, "the value is sent again and again");
    assert_eq!(degraded_causes(&simulator), [None, Some(DegradedCause::UnreadFiles)]);
    assert!(!simulator.nodes[stalled].is_ready());

    simulator.load(stalled, &mut disks[stalled]);
    simulator.run_for(10 * SECOND_US);
    assert!(simulator.is_equal() && simulator.nodes[empty].has_value("key"));
    assert_eq!(degraded_causes(&simulator), [None; 2]);
}

#[test]
fn a_pod_that_has_fetched_the_map_does_not_inherit_from_files_that_it_reads_late() {
    let mut simulator = Simulator::new(Settings { nodes: 1, ..settings(1, false) });
    simulator.break_dns();
    let mut disks = simulator.attach_disks();
    simulator.put(0, "key", b"value");
    simulator.run_with_disks(&mut disks, MINUTE_US, |_| {});
    assert!(simulator.nodes[0].degraded_cause().is_some());

    simulator.power_off(0, &mut disks[0]);
    simulator.repair_dns();
    simulator.unlist(0);
    simulator.run_for(2 * MINUTE_US);

    // The peer's map is empty, so the files are still restored after it has been fetched.
    let peer = simulator.join();
    simulator.run_for(2 * MINUTE_US);
    assert!(simulator.nodes[peer].has_map());
    let stalled = simulator.start_with_hanging_volume(0, &mut disks);
    time_to_ready_us(&mut simulator, stalled, MINUTE_US).expect("the peer has the map");

    simulator.load(stalled, &mut disks[stalled]);
    assert!(simulator.nodes[stalled].has_value("key"));
    assert!(simulator.nodes[stalled].has_map());
}

#[test]
fn a_job_that_reaches_only_the_new_pod_does_not_end_its_wait_for_the_old_one() {
    for role in [Role::Guest, Role::ReplicaJob] {
        let mut simulator = serving(Settings { nodes: 1, ..settings(1, true) });
        let pod = simulator.join();
        let job = simulator.visit(role);
        simulator.partition(&[0]);
        simulator.run_for(CACHE_US + MINUTE_US);

        assert!(
            simulator.nodes[job].is_ready() && simulator.nodes[pod].has_member(address_of(job))
        );
        assert!(!simulator.nodes[pod].is_ready(), "{role:?}");
    }
}

#[test]
fn a_pod_that_waits_for_the_map_keeps_a_newer_one_from_claiming_that_there_is_none() {
    for is_first_told_first in [false, true] {
        let mut simulator = serving(Settings { nodes: 1, dns_cache_us: 0, ..settings(1, true) });
        let first = simulator.join();
        simulator.partition(&[first]);
        simulator.run_for(2 * SECOND_US);

        // The cache on the first pod's machine may still list the old pod, which the second never
        // sees.
        let stale = vec![0, first as u32];
        simulator.nodes[first].cached_answer =
            (!is_first_told_first).then_some(to_addresses(&stale));
        simulator.drain(0, DRAIN_US);
        simulator.run_for(DRAIN_US + SECOND_US / 2);

        simulator.heal();
        simulator.join();
        simulator.run_for(3 * SECOND_US);
        simulator.nodes[first].cached_answer = None;
        simulator.run_for(MINUTE_US);
        assert!(
            degraded_causes(&simulator).iter().all(Option::is_some),
            "{:?}",
            degraded_causes(&simulator)
        );
    }
}

#[test]
fn pods_that_restart_one_by_one_while_they_are_listed_as_serving_do_not_stay_degraded() {
    for seed in seeds(20) {
        let mut simulator = serving(settings(seed, true));
        simulator.freeze_serving_pods();
        for pod in 0..3 {
            simulator.restart(pod, pod as u64 * seed * SECOND_US);
        }

        simulator.run_for(2 * MINUTE_US);
        simulator.check_ready();
        assert_eq!(degraded_causes(&simulator), [None; 3], "seed {seed}");
    }
}

#[test]
fn a_pod_that_is_deleted_behind_an_outdated_answer_is_missed() {
    for was_answer_fresh_once in [false, true] {
        let mut simulator = serving(Settings { nodes: 1, dns_cache_us: 0, ..settings(1, false) });
        let pod = simulator.join();
        simulator.partition(&[pod]);
        if was_answer_fresh_once {
            simulator.run_for(MINUTE_US);
        }

        simulator.nodes[pod].cached_answer = Some(vec![to_address(0)]);
        simulator.run_for(MINUTE_US);
        assert!(simulator.nodes[pod].is_ready() && simulator.nodes[pod].is_omitted_by_dns());
        simulator.drain(0, DRAIN_US);
        simulator.run_for(2 * DRAIN_US);

        simulator.nodes[pod].cached_answer = None;
        simulator.run_for(MINUTE_US);
        assert_eq!(degraded_causes(&simulator), [Some(DegradedCause::MissedPod)]);
    }
}

#[test]
fn a_pod_that_has_restored_the_map_beside_a_silent_pod_is_degraded_and_so_is_its_copy() {
    let mut simulator = Simulator::new(Settings { nodes: 2, ..settings(1, false) });
    let mut disks = simulator.attach_disks();
    simulator.put(0, "key", b"value");
    simulator.run_with_disks(&mut disks, MINUTE_US, |_| {});

    // The second pod stays off, and stays listed.
    simulator.kill(1);
    simulator.power_off(0, &mut disks[0]);
    simulator.power_on(0, &mut disks[0]);
    simulator.run_for(MINUTE_US);
    let copy = simulator.join();
    simulator.run_for(MINUTE_US);

    assert!(simulator.nodes[copy].has_value("key"));
    assert_eq!(
        degraded_causes(&simulator),
        [Some(DegradedCause::UnreachedPod), Some(DegradedCause::Inherited)]
    );
}
