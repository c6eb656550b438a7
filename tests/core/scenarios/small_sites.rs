//! Sites of one or two replicas: pods that start from their files, and the only ready pod.

use super::SECOND_US;
use super::serving_pods::{
    CACHE_US, DRAIN_US, MINUTE_US, is_confirmed, serving, settings, time_to_ready_us,
};
use crate::simulator::addresses::address_of;
use crate::simulator::disks::Disk;
use crate::simulator::dns::DnsFault;
use crate::simulator::{Role, Settings, Simulator};
use crate::support::{seeds, sized};
use gossip_sidecar::internals::core::gossip::DegradedCause;
use gossip_sidecar::internals::core::gossip::ReplicaCount::Ready;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Volume {
    SharedClaim,
    /// As in a StatefulSet.
    OwnClaim,
    /// Survives a reboot, but not an eviction.
    EmptyDir,
}

/// Pods that have long been serving a key, and have saved it.
fn saving(seed: u64, nodes: usize, volume: Volume) -> (Simulator, Vec<Disk>) {
    let dns_lag_us = 2 * SECOND_US;
    let mut simulator = serving(Settings { nodes, dns_lag_us, ..settings(seed, true) });
    let shared = Disk::default().volume;

    let mut disks = Vec::new();
    for pod in 0..nodes {
        let is_shared = volume == Volume::SharedClaim;
        disks.push(if is_shared { Disk::sharing(&shared) } else { Disk::default() });
        simulator.load(pod, &mut disks[pod]);
    }

    simulator.run_with_disks(&mut disks, 3 * SECOND_US, |_| {});
    (simulator, disks)
}

#[test]
fn after_each_offline_reboot_a_pod_serves_after_35_s_if_its_files_hold_the_map() {
    for (keeps_address, has_map) in [(false, true), (true, true), (false, false)] {
        let (mut simulator, mut disks) = saving(0, 2, Volume::EmptyDir);
        simulator.stop_control_plane();
        simulator.kill(1);
        if !has_map {
            disks[0] = Disk::default();
        }

        let mut pod = 0;
        for _ in 0..2 {
            let mut disk = std::mem::take(&mut disks[pod]);
            simulator.kill(pod);
            pod = simulator.boot(pod, keeps_address, &mut disk);

            let wait_us = if has_map { 35 * SECOND_US } else { 15 * MINUTE_US };
            let waited_us = time_to_ready_us(&mut simulator, pod, 20 * MINUTE_US).unwrap();
            assert!(waited_us.abs_diff(wait_us) < SECOND_US, "{waited_us} µs");
            assert_eq!(simulator.nodes[pod].has_value("key"), has_map);
            assert!(simulator.nodes[pod].degraded_cause().is_some());
            assert!(!is_confirmed(&mut simulator, pod, Ready));

            disks.resize_with(pod, Disk::default);
            disks.push(disk);
            simulator.run_with_disks(&mut disks, 3 * SECOND_US, |_| {});
        }
        assert!(simulator.nodes[pod].store.live() > 1, "the second boot has restored files");
    }
}

#[test]
fn a_pod_that_was_forgotten_under_frozen_dns_is_awaited_again_also_by_a_new_pod() {
    let mut simulator = serving(Settings { dns_cache_us: 0, ..settings(1, true) });

    // A dead member leaves room in the pool for a connection to a former member.
    simulator.kill(2);
    simulator.run_for(MINUTE_US);
    simulator.stop_control_plane();
    let hidden = simulator.join();
    simulator.run_for(MINUTE_US - SECOND_US);
    assert!(is_confirmed(&mut simulator, 0, Ready));
    simulator.run_for(10 * SECOND_US);
    assert!(!simulator.nodes[0].has_member(address_of(hidden)), "only the connection is left");

    simulator.start_control_plane();
    assert!(is_confirmed(&mut simulator, 0, Ready));
    assert!(simulator.nodes[0].lists(address_of(hidden)));

    simulator.freeze_serving_pods();
    let pod = simulator.join();
    simulator.cut_between(&[pod], &[hidden]);
    simulator.run_for(SECOND_US);
    assert!(!is_confirmed(&mut simulator, pod, Ready));
}

/// Two pods start from old files. They reach each other, but not the survivor, and a cached answer
/// may list their addresses in both Services. Once one is ready, the budget allows an eviction.
#[test]
fn old_files_do_not_let_kubernetes_evict_the_survivor() {
    let volumes = [Volume::SharedClaim, Volume::OwnClaim, Volume::EmptyDir];
    for (seed, volume) in seeds(sized(24, 120)).zip(volumes.into_iter().cycle()) {
        let (mut simulator, mut disks) = saving(seed, 3, volume);
        simulator.stop_control_plane();
        (1..3).for_each(|pod| simulator.kill(pod));
        simulator.delete(0, "key");
        simulator.put(0, "newer key", b"value");

        // A partition takes in only the addresses that exist.
        simulator.freeze(0, SECOND_US);
        let restored =
            [1, 2].map(|pod| simulator.boot(pod, seed & pod as u64 != 0, &mut disks[pod]));
        assert!(restored.iter().all(|&pod| simulator.nodes[pod].has_value("key")));
        simulator.partition(&[0]);

        // Kubernetes and the cache together take up to 33 s to show the start.
        simulator.settings.dns_cache_us = 0;
        simulator.run_with_disks(&mut disks[..1], (33 - seed / 4) * SECOND_US, |_| {});
        simulator.start_control_plane();
        simulator.run_with_disks(&mut disks[..1], MINUTE_US, |_| {});
        assert!(!restored.iter().any(|&pod| simulator.nodes[pod].is_ready()), "seed {seed}");

        simulator.heal();
        time_to_ready_us(&mut simulator, restored[0], MINUTE_US).expect("it reaches the survivor");
        simulator.shut_down(0, &mut disks[0]);
        if volume == Volume::EmptyDir {
            disks[0] = Disk::default();
        }
        simulator.boot(0, false, &mut disks[0]);

        simulator.run_for(MINUTE_US);
        for pod in simulator.live().map(|pod| &simulator.nodes[pod]) {
            assert!(pod.has_value("newer key") && !pod.has_value("key"), "seed {seed}");
        }
    }
}

#[test]
fn the_only_ready_pod_needs_an_answer_that_names_it() {
    let mut simulator = serving(Settings { nodes: 2, ..settings(1, true) });
    simulator.kill(1);
    simulator.run_for(75 * SECOND_US);

    for fault in [None, Some(DnsFault::Error), Some(DnsFault::Denial), None] {
        simulator.dns_faults[1] = fault;
        simulator.run_for(DRAIN_US);
        assert_eq!(is_confirmed(&mut simulator, 0, Ready), fault.is_none(), "{fault:?}");
    }
}

#[test]
fn a_pod_is_not_the_only_ready_one_by_an_answer_that_may_be_older_than_its_peer() {
    let mut simulator = serving(Settings { nodes: 1, ..settings(1, true) });
    simulator.freeze_serving_pods();
    let peer = simulator.join();
    simulator.run_for(3 * MINUTE_US);
    assert!(is_confirmed(&mut simulator, 0, Ready));

    simulator.partition(&[peer]);
    simulator.run_for(CACHE_US - DRAIN_US);
    assert!(!is_confirmed(&mut simulator, 0, Ready));

    simulator.run_for(2 * DRAIN_US);
    assert!(is_confirmed(&mut simulator, 0, Ready), "frozen DNS cannot be recognised");
}

/// Pod 0 of two, once the ready Service has dropped the dead pod.
fn survivor() -> Simulator {
    let mut simulator = serving(Settings { nodes: 2, ..settings(1, true) });
    simulator.kill(1);
    simulator.run_for(2 * MINUTE_US);
    assert!(is_confirmed(&mut simulator, 0, Ready));
    simulator
}

/// Runs a guest that writes, and then ends cleanly.
fn run_job(simulator: &mut Simulator, duration_us: u64) -> usize {
    let job = simulator.visit(Role::Guest);
    simulator.run_for(duration_us);
    simulator.put(job, "result", b"value");
    simulator.drain(job, DRAIN_US);
    simulator.run_for(DRAIN_US + SECOND_US);

    assert!(!simulator.nodes[job].is_up, "the guest has exited");
    assert!(simulator.nodes[0].has_value("result"));
    job
}

#[test]
fn a_guest_that_has_ended_holds_up_no_write_of_the_only_ready_pod() {
    for duration_s in [1, 10, 55, 100] {
        let mut simulator = survivor();
        run_job(&mut simulator, duration_s * SECOND_US);
        assert!(simulator.counters.calls_to_guests > 0);

        for second in 0..40 {
            assert!(is_confirmed(&mut simulator, 0, Ready), "{second} s after {duration_s} s");
            simulator.run_for(SECOND_US);
        }
    }
}

#[test]
fn a_guest_that_the_only_ready_pod_cannot_call_holds_up_writes_until_the_dns_lag_has_passed() {
    let mut simulator = survivor();
    let job = simulator.visit(Role::Guest);
    simulator.partition_one_way(&[0]);
    simulator.run_for(DRAIN_US);
    simulator.kill(job);
    assert!(!is_confirmed(&mut simulator, 0, Ready));

    simulator.run_for(35 * SECOND_US);
    assert!(is_confirmed(&mut simulator, 0, Ready));
}

#[test]
fn a_new_pod_at_the_address_of_a_guest_is_awaited() {
    let mut simulator = survivor();
    simulator.freeze_serving_pods();
    let job = run_job(&mut simulator, 2 * SECOND_US);

    simulator.nodes[job].role = Role::Pod;
    simulator.join_at(job);
    simulator.partition_one_way(&[0]);
    time_to_ready_us(&mut simulator, job, MINUTE_US).expect("the pod copies the map");
    assert!(!is_confirmed(&mut simulator, 0, Ready));

    simulator.heal();
    simulator.run_for(15 * SECOND_US);
    assert!(is_confirmed(&mut simulator, 0, Ready));
}

#[test]
fn the_only_ready_pod_confirms_that_a_key_is_absent_only_if_it_has_the_map() {
    for (nodes, cause) in [(2, None), (1, Some(DegradedCause::UnreachedPod))] {
        let mut simulator = serving(Settings { nodes, ..settings(1, true) });
        simulator.kill(0);
        simulator.run_for(2 * MINUTE_US);
        let pod = if nodes == 1 { simulator.join() } else { 1 };
        simulator.run_for(2 * MINUTE_US);
        assert_eq!(simulator.nodes[pod].degraded_cause(), cause);

        simulator.put(pod, "session", b"value");
        for (key, is_expected) in [("session", true), ("absent", cause.is_none())] {
            let confirmed_before = simulator.counters.deletes_confirmed;
            simulator.delete_with_replicas(pod, key, Ready);
            simulator.run_for(2 * SECOND_US);
            assert_eq!(
                simulator.counters.deletes_confirmed > confirmed_before,
                is_expected,
                "{key}"
            );
        }
    }
}
