//! One situation at a time: what a join costs, who is waited for, and who is not.

use super::excuses::{LOST_MAP, SPLIT};
use super::group::{DEAD_BUT_READY_US, Group, usual_settings};
use crate::scenarios::serving_pods::CACHE_US;
use crate::scenarios::{SECOND_US, Tally};
use crate::simulator::addresses::{address_of, to_address, to_addresses};
use crate::simulator::dns::DnsFault;
use crate::simulator::{CONNECT_TIMEOUT_US, Role, Settings, Simulator};
use crate::support::{seeds, sized};
use gossip_sidecar::internals::core::gossip::ReplicaCount::{self, All, AtLeast, Ready};

/// A few round trips, and less than the time after which a call counts as slow.
const AT_ONCE_US: u64 = 40_000;

/// A running group whose DNS cache never shows a change of the gossip Service.
fn behind_stale_dns(settings: Settings) -> Simulator {
    let mut simulator = Group::new(settings).simulator;
    let addresses: Vec<u32> = simulator.live().map(|pod| pod as u32).collect();
    simulator.poison_dns_cache(&to_addresses(&addresses));
    simulator
}

/// Runs until the condition holds, and returns how long that took. Gives up after 10 s.
fn time_until_us(simulator: &mut Simulator, holds: impl Fn(&Simulator) -> bool) -> u64 {
    let began_us = simulator.now_us();
    while !holds(simulator) && simulator.now_us() < began_us + 10 * SECOND_US {
        simulator.run_for(1_000);
    }
    simulator.now_us() - began_us
}

fn start_us(simulator: &mut Simulator, pod: usize) -> u64 {
    time_until_us(simulator, |simulator| simulator.is_serving(pod))
}

/// How long a write to pod 0 waits for its replicas.
fn write_us(simulator: &mut Simulator, replicas: ReplicaCount) -> u64 {
    let key = format!("key at {} µs", simulator.now_us());
    simulator.put(0, &key, &[0; 1_000]);
    simulator.await_replicas(0, &key, replicas);

    let waited_us = time_until_us(simulator, |simulator| !simulator.awaits_replicas(0, &key));
    simulator.give_up_waiting(0);
    waited_us
}

/// How many of a hundred writes, spread over 20 s, are not confirmed at once.
fn delayed_writes(simulator: &mut Simulator, replicas: ReplicaCount) -> usize {
    let is_delayed = |_: &u32| {
        simulator.run_for(SECOND_US / 5);
        write_us(simulator, replicas) > AT_ONCE_US
    };
    (0..100).filter(is_delayed).count()
}

/// Whether a write waits for a pod that is slow to answer.
fn is_awaited(simulator: &mut Simulator, pod: usize, replicas: ReplicaCount) -> bool {
    let freeze_us = SECOND_US / 4;
    simulator.freeze(pod, freeze_us);
    let waited_us = write_us(simulator, replicas);

    simulator.run_for(freeze_us);
    waited_us >= freeze_us
}

fn fill(simulator: &mut Simulator, kilobytes: u32) {
    for key in 0..kilobytes {
        simulator.put(0, &format!("cart {key}"), &[0; 1_000]);
    }
    assert!(simulator.run_until_equal(5 * SECOND_US));
}

#[test]
fn a_join_among_healthy_pods_takes_a_few_round_trips_and_a_few_calls() {
    let mut simulator = behind_stale_dns(usual_settings(0, 8));
    let calls_before = simulator.counters.calls;
    let pod = simulator.join();
    assert!(start_us(&mut simulator, pod) < AT_ONCE_US);

    simulator.run_for(AT_ONCE_US);
    let calls = simulator.counters.calls - calls_before;
    assert!(calls <= 8 * 6, "{calls} calls, to and from eight peers");

    assert!(!simulator.nodes[0].lists(address_of(pod)));
    assert!(is_awaited(&mut simulator, pod, Ready));
    assert!(is_awaited(&mut simulator, pod, All));
}

#[test]
fn pods_that_hang_delay_the_probe_until_their_calls_fail_and_only_once() {
    let mut simulator = behind_stale_dns(usual_settings(0, 2));
    simulator.freeze(1, 4 * SECOND_US);
    simulator.settings.latency_us = 20_000;
    let pod = simulator.join();
    time_until_us(&mut simulator, |simulator| simulator.nodes[pod].has_map());
    assert!(!simulator.is_serving(pod) && !simulator.may_lack_keys(pod), "only the probe waits");

    simulator.freeze(0, 4 * SECOND_US);
    assert!(start_us(&mut simulator, pod) < 3 * SECOND_US);

    simulator.join();
    let fails_after_us = time_until_us(&mut simulator, |simulator| !simulator.is_serving(pod));
    assert_eq!(fails_after_us, 10 * SECOND_US);
}

/// A peer names only 48 pods, and a pod calls only 66 at a time.
#[test]
fn the_probe_waits_for_the_whole_of_a_distant_join_which_takes_a_few_round_trips() {
    const ROUND_TRIP_US: u64 = 450_000;

    for (pods, most_round_trips) in [(3, 3), (24, 3), (72, 6)] {
        let mut simulator = Simulator::new(Settings { nodes: pods, ..Settings::default() });
        simulator.poison_dns_cache(&to_addresses(&Vec::from_iter(0..pods as u32)));
        simulator.run_for(2 * SECOND_US);

        // A pod names only the peers that have answered it.
        simulator.put(0, "key", b"value");
        assert!(simulator.run_until_equal(SECOND_US));
        (0..pods).for_each(|old| simulator.await_replicas(old, "key", All));
        simulator.run_for(SECOND_US);

        simulator.settings.starts_ready = false;
        simulator.settings.latency_us = ROUND_TRIP_US / 2;
        simulator.settings.has_jitter = false;
        let pod = simulator.join();
        time_until_us(&mut simulator, |simulator| simulator.nodes[pod].has_map());

        let join_us = start_us(&mut simulator, pod);
        assert!(simulator.nodes[pod].has_joined(), "{pods} pods");
        assert!((0..pods).all(|old| simulator.nodes[old].has_member(address_of(pod))));
        assert!(!simulator.nodes[0].lists(address_of(pod)));
        assert!(join_us / ROUND_TRIP_US <= most_round_trips, "{pods} pods: {join_us} µs");
    }
}

/// A group of three pods, for which DNS lists 500 further addresses.
fn among_dead_addresses() -> Simulator {
    let mut simulator = behind_stale_dns(usual_settings(0, 3));
    for _ in 0..500 {
        let pod = simulator.join();
        simulator.kill(pod);
    }
    simulator.poison_dns_cache(&to_addresses(&Vec::from_iter(0..503)));
    simulator
}

#[test]
fn dead_addresses_delay_the_probe_of_a_pod_with_the_map_by_a_second_and_only_once() {
    let mut simulator = among_dead_addresses();
    let pod = simulator.join();
    simulator.run_while(simulator.now_us() + 2 * CACHE_US, |group| !group.nodes[pod].has_map());
    assert!(simulator.nodes[pod].has_map());

    assert!(start_us(&mut simulator, pod) < SECOND_US + AT_ONCE_US);
    assert!(!simulator.nodes[pod].has_joined(), "some addresses are still untried");
    assert!((0..3).all(|old| simulator.nodes[old].has_member(address_of(pod))));

    // The join awaits this pod too.
    simulator.join();
    let fails_after_us = time_until_us(&mut simulator, |simulator| !simulator.is_serving(pod));
    assert_eq!(fails_after_us, 10 * SECOND_US);
}

#[test]
fn a_new_pod_fetches_the_map_from_few_peers_even_if_a_write_waits_for_all() {
    const KEYS: u32 = 10;

    let mut simulator = behind_stale_dns(usual_settings(0, 24));
    fill(&mut simulator, KEYS);
    simulator.run_for(10 * SECOND_US);
    let records = simulator.counters.records;

    let pod = simulator.join();
    simulator.put(pod, "key", b"value");
    simulator.await_replicas(pod, "key", All);
    assert!(start_us(&mut simulator, pod) < AT_ONCE_US);

    // Each old pod gets the new key, perhaps both by a push and in a call.
    let records = simulator.counters.records - records;
    assert!(records <= u64::from(3 * KEYS + 3 * 24), "{records} records");
}

/// Pod 0 has long been cut off from its peers, so it withholds its keys from the new pod. The pods
/// that can give the map are slow to answer.
#[test]
fn a_join_returns_to_a_pod_on_which_the_new_pod_has_spent_its_retries() {
    const RETRIES: u64 = 32;

    for seed in seeds(sized(4, 20)) {
        let settings = Settings { tombstone_ttl_ms: 120_000, ..usual_settings(seed, 3) };
        let mut simulator = behind_stale_dns(settings);
        fill(&mut simulator, 1);

        // A pod withholds only the keys that it had at its last exchange.
        simulator.run_for(10 * SECOND_US);
        simulator.cut_between(&[0], &[1, 2]);
        simulator.run_for(70 * SECOND_US);

        // No round may make the call that the join needs.
        simulator.settings.interval_ms = 30_000;
        let pod = simulator.join();
        [1, 2].into_iter().for_each(|giver| simulator.freeze(giver, SECOND_US / 2));
        time_until_us(&mut simulator, |simulator| simulator.nodes[pod].has_map());

        let futile_calls = simulator.counters.futile_calls[&(pod, address_of(0))];
        assert!(futile_calls > RETRIES, "seed {seed}: {futile_calls} futile calls");
        assert!(simulator.nodes[0].awaits_deletion_reports(simulator.now_us()), "seed {seed}");
        assert!(simulator.nodes[pod].has_value("cart 0"), "seed {seed}");

        let join_us = time_until_us(&mut simulator, |simulator| simulator.nodes[pod].has_joined());
        assert!(join_us < SECOND_US, "seed {seed}: the join takes {join_us} µs");
    }
}

#[test]
fn addresses_of_drained_pods_do_not_prolong_a_join() {
    for seed in seeds(20) {
        let mut simulator = behind_stale_dns(usual_settings(seed, 12));
        for pod in 6..12 {
            simulator.drain(pod, 5 * SECOND_US);
        }
        simulator.run_for(2 * SECOND_US);

        let pod = simulator.join();
        time_until_us(&mut simulator, |simulator| simulator.nodes[pod].has_map());
        assert!(start_us(&mut simulator, pod) < CONNECT_TIMEOUT_US / 4, "seed {seed}");
    }
}

#[test]
fn pods_that_start_together_at_the_addresses_of_drained_pods_meet() {
    for seed in seeds(sized(8, 40)) {
        let mut group = Group::new(Settings { latency_us: 2_000, ..usual_settings(seed, 24) });
        group.simulator.poison_dns_cache(&to_addresses(&Vec::from_iter(0..24)));
        group.to_reuse = Some(Vec::new());
        (0..18).for_each(|pod| group.terminate(pod));
        group.serve_for(2 * SECOND_US);

        group.start_pods(4);
        assert_eq!(group.tally["reused addresses"], 4);
        assert!((0..4).all(|pod| group.simulator.nodes[pod].has_joined()), "seed {seed}");
    }
}

/// The manual names this loss. Each pod's node has its own DNS cache, which shows no other pod.
#[test]
fn a_rollout_that_is_undone_at_the_old_address_counts_as_a_lost_map() {
    let mut group = Group::new(usual_settings(0, 1));
    group.to_reuse = Some(Vec::new());
    group.start_pods(1);
    group.terminate(0);

    for pod in [0, 1] {
        group.simulator.nodes[pod].cached_answer = Some(vec![address_of(pod)]);
    }
    group.simulator.dns_faults[1] = Some(DnsFault::Denial);
    group.run_for(CACHE_US / 2);
    group.start_pods(1);
    group.terminate(1);

    let mut tally = Tally::new();
    group.finish(&mut tally);
    assert_eq!(tally.get(LOST_MAP.name), Some(&1), "{tally:?}");
}

/// The manual names this split. The new pod's cached answers show no pod that is serving.
#[test]
fn a_new_pod_that_sees_only_its_reused_address_and_a_dead_pod_is_degraded_until_dns_is_fresh() {
    let mut group = Group::new(usual_settings(0, 3));
    group.to_reuse = Some(Vec::new());
    group.serve_for(SECOND_US);
    group.kill(1);
    group.run_for(DEAD_BUT_READY_US);
    group.terminate(0);
    group.run_for(2 * CACHE_US);

    group.simulator.nodes[0].cached_answer = Some(vec![address_of(0), address_of(1)]);
    group.simulator.nodes[2].cached_answer = Some(vec![address_of(2)]);
    group.simulator.dns_faults[1] = Some(DnsFault::Denial);
    group.run_for(CACHE_US);
    group.start_pods(1);
    assert!(group.simulator.nodes[0].degraded_cause().is_some());
    assert!(!group.simulator.nodes[0].has_value("key 0"));

    group.simulator.nodes[0].cached_answer = None;
    group.run_for(CACHE_US);
    assert!(group.simulator.nodes[0].has_map() && group.simulator.nodes[0].has_value("key 0"));

    let mut tally = Tally::new();
    group.finish(&mut tally);
    assert_eq!(tally.get(SPLIT.name), Some(&1), "{tally:?}");
}

/// A write waits for the Job until a call to the Job has failed.
#[test]
fn the_call_to_a_job_that_cannot_be_called_does_not_queue_behind_drained_pods() {
    for seed in 0..10 {
        let tally = scale_in_beside_a_job(seed);
        assert!(tally["confirmed writes"] > 0, "seed {seed}: {tally:?}");
    }
}

fn scale_in_beside_a_job(seed: u64) -> Tally {
    let mut group = Group::new(usual_settings(seed, 24));
    group.simulator.poison_dns_cache(&to_addresses(&Vec::from_iter(0..24)));

    let job = group.simulator.visit(Role::Pod);
    group.simulator.partition_one_way(&Vec::from_iter(0..24));
    group.unknown_job_us = Some(group.simulator.now_us());
    group.run_for(CONNECT_TIMEOUT_US);

    (2..24).for_each(|pod| group.terminate(pod));
    group.run_for(SECOND_US);

    // The Job calls again after the first failure, so writes wait for a second one.
    group.simulator.put(job, "the result of a Job", b"value");
    group.simulator.await_replicas(job, "the result of a Job", Ready);
    group.serve_for(3 * SECOND_US);

    let mut tally = Tally::new();
    group.finish(&mut tally);
    tally
}

#[test]
fn plain_writes_reach_every_ready_pod_promptly_during_a_rollout() {
    for (seed, (pods, surge)) in seeds(sized(4, 16)).zip([(3, 1), (24, 6)].into_iter().cycle()) {
        let mut group = Group::new(usual_settings(seed, pods));
        for batch in group.ready.clone().chunks(surge) {
            group.start_pods(surge);
            check_plain_writes_are_prompt(&mut group);

            batch.iter().for_each(|&pod| group.terminate(pod));
            check_plain_writes_are_prompt(&mut group);
        }
    }
}

fn check_plain_writes_are_prompt(group: &mut Group) {
    for writer in group.ready.clone() {
        let key = format!("key at {} µs", group.simulator.now_us());
        group.simulator.put(writer, &key, b"value");
        group.run_for(SECOND_US / 10);

        let late = group.ready.iter().find(|&&pod| !group.simulator.nodes[pod].has_value(&key));
        assert_eq!(late, None, "seed {}: {key} of {writer}", group.simulator.settings.seed);
    }
}

#[test]
fn a_new_pod_at_a_reused_address_is_a_member_for_a_minute_of_its_own() {
    for reused_after_s in [5, 59, 61, 119] {
        let mut simulator = behind_stale_dns(usual_settings(0, 3));
        simulator.freeze_serving_pods();
        let pod = simulator.join();
        simulator.run_for((reused_after_s - 4) * SECOND_US);
        simulator.remove(pod);
        write_us(&mut simulator, Ready);
        simulator.run_for(5 * SECOND_US / 2);

        simulator.join_at(pod);
        start_us(&mut simulator, pod);
        assert!(is_awaited(&mut simulator, pod, Ready), "after {reused_after_s} s");

        simulator.run_for(55 * SECOND_US);
        assert!(is_awaited(&mut simulator, pod, Ready), "after {reused_after_s} s");

        simulator.run_for(10 * SECOND_US);
        assert!(!is_awaited(&mut simulator, pod, Ready), "contact has prolonged the minute");
    }
}

#[test]
fn a_pod_that_has_its_map_from_a_draining_pod_confirms_writes_at_once() {
    let mut simulator =
        behind_stale_dns(Settings { has_ready_service: false, ..usual_settings(0, 3) });
    fill(&mut simulator, 10);

    // The drain lasts for as long as the other pods are frozen. The new pod finds only pod 1.
    simulator.freeze(0, AT_ONCE_US);
    simulator.freeze(2, AT_ONCE_US);
    simulator.drain(1, 5 * SECOND_US);
    let pod = simulator.join();
    simulator.nodes[pod].cached_answer = Some(vec![to_address(1)]);
    assert!(time_until_us(&mut simulator, |simulator| simulator.nodes[pod].has_map()) < AT_ONCE_US);

    // Pod 1 may exit at any moment, and no other listed pod could then end the withholding.
    time_until_us(&mut simulator, |simulator| {
        assert!(!simulator.nodes[pod].awaits_deletion_reports(simulator.now_us()));
        simulator.is_serving(pod)
    });
    assert_eq!(delayed_writes(&mut simulator, Ready), 0);
}

#[test]
fn guests_right_after_a_rollout_outwait_the_dns_cache_at_any_address() {
    for (pods, has_old_addresses) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut group = Group::new(usual_settings(0, pods));
        group.simulator.put(0, "key", b"value");
        group.start_pods(pods);
        (0..pods).for_each(|old| group.terminate(old));
        group.run_for(2 * CACHE_US);

        let simulator = &mut group.simulator;
        let guests: Vec<usize> = (0..pods).map(|_| simulator.visit(Role::Guest)).collect();
        let listed = if has_old_addresses { guests.clone() } else { Vec::from_iter(0..pods) };
        for &guest in &guests {
            simulator.nodes[guest].cached_answer =
                Some(listed.iter().copied().map(address_of).collect());
        }
        simulator.run_for(CACHE_US);
        assert!(!guests.iter().any(|&guest| simulator.nodes[guest].is_ready()), "{listed:?}");

        for guest in guests {
            simulator.nodes[guest].cached_answer = None;
            assert!(start_us(simulator, guest) < 2 * SECOND_US);
            assert!(simulator.nodes[guest].has_value("key"), "{listed:?}");
        }
    }
}

#[test]
fn a_guest_that_reaches_nobody_waits_five_seconds_longer_than_the_cache_time() {
    let mut simulator = behind_stale_dns(usual_settings(0, 1));
    let guest = simulator.visit(Role::Guest);
    simulator.partition(&[guest]);

    simulator.run_for(34 * SECOND_US);
    assert!(!simulator.nodes[guest].is_ready());
    simulator.run_for(2 * SECOND_US);
    assert!(simulator.nodes[guest].degraded_cause().is_some());

    simulator.run_for(3_600 * SECOND_US);
    assert!(!simulator.nodes[guest].has_map(), "time gives a guest no map");
}

#[test]
fn a_pod_that_only_calls_us_confirms_nothing() {
    let mut simulator = behind_stale_dns(usual_settings(0, 1));
    let pod = simulator.join();
    simulator.run_for(SECOND_US);

    // The pod fetches the write well before our own call to it has failed.
    simulator.partition_one_way(&[0]);
    simulator.put(0, "key", b"value");
    simulator.await_replicas(0, "key", AtLeast(1));
    simulator.put(pod, "other key", b"value");
    simulator.await_replicas(pod, "other key", AtLeast(2));
    simulator.run_for(5 * SECOND_US);

    assert!(simulator.nodes[pod].has_value("key"));
    assert!(simulator.awaits_replicas(0, "key"));
}

#[test]
fn a_new_pod_is_awaited_again_after_one_lost_packet_or_after_many() {
    for (outage_s, recovery_s) in [(0, 2), (10, 15)] {
        let mut simulator = behind_stale_dns(usual_settings(0, 8));
        simulator.freeze_serving_pods();
        let pod = simulator.join();
        simulator.partition_one_way(&[0]);
        simulator.run_for(AT_ONCE_US + outage_s * SECOND_US);
        assert!(simulator.counters.unreachable > 0);

        simulator.heal();
        simulator.run_for(recovery_s * SECOND_US);
        assert!(is_awaited(&mut simulator, pod, Ready), "after {outage_s} s");
    }
}

#[test]
fn a_caller_that_cannot_be_called_delays_a_write_for_each_of_three_calls_and_a_guest_none() {
    // A single pod calls its guests, since it has no other peers.
    let cases = [(3, Role::Pod, 3), (3, Role::Guest, 0), (1, Role::Guest, 0)];
    for (seed, (pods, role, most_delayed)) in seeds(120).zip(cases.into_iter().cycle()) {
        let mut simulator = behind_stale_dns(usual_settings(seed, pods));
        let caller = simulator.visit(role);
        simulator.partition_one_way(&Vec::from_iter(0..pods));

        let delayed = delayed_writes(&mut simulator, Ready);
        assert!(delayed <= most_delayed, "seed {seed}, {pods} pods, {role:?}: {delayed}");
        assert!(simulator.nodes[caller].store.live() > 0, "the caller has never called");
    }
}

#[test]
fn a_pod_that_is_killed_before_dns_lists_it_delays_one_write_and_holds_up_no_purge() {
    let settings = Settings { tombstone_ttl_ms: 60_000, ..usual_settings(0, 3) };
    let mut simulator = behind_stale_dns(settings);
    simulator.settings.tombstone_ttl_ms = 3_600_000;
    let job = simulator.visit(Role::Pod);
    simulator.run_for(SECOND_US);
    assert!(simulator.nodes[0].has_member(address_of(job)));

    simulator.kill(job);
    simulator.put(0, "key", b"value");
    simulator.delete(0, "key");
    assert!(write_us(&mut simulator, Ready) < 2 * SECOND_US);
    assert_eq!(delayed_writes(&mut simulator, Ready), 0);

    simulator.run_for(60 * SECOND_US);
    assert_eq!(simulator.nodes[0].store.tombstones(), 0);
}

#[test]
fn a_pod_that_drains_before_dns_lists_it_hands_its_writes_over_and_is_not_called_again() {
    for (seed, pods) in seeds(12).zip([2, 3, 6].into_iter().cycle()) {
        let mut simulator = behind_stale_dns(usual_settings(seed, pods));
        simulator.freeze_serving_pods();
        let pod = simulator.join();
        simulator.run_for(3 * SECOND_US);
        assert!((0..pods).all(|old| simulator.nodes[old].has_member(address_of(pod))));

        // The value is too large for a push.
        simulator.put(pod, "last", &[0; 20_000]);
        simulator.drain(pod, 5 * SECOND_US);
        time_until_us(&mut simulator, |simulator| !simulator.nodes[pod].is_up);
        simulator.run_for(SECOND_US);
        assert!((0..pods).all(|old| simulator.nodes[old].has_value("last")), "seed {seed}");

        let failed_calls = simulator.counters.unreachable;
        assert_eq!(delayed_writes(&mut simulator, Ready), 0);
        assert_eq!(simulator.counters.unreachable, failed_calls, "seed {seed}");
    }
}

#[test]
fn the_tombstone_ttl_of_a_pod_that_has_joined_counts_as_soon_as_dns_lists_it() {
    let settings = Settings { tombstone_ttl_ms: 600_000, ..usual_settings(0, 8) };
    let mut simulator = behind_stale_dns(settings);
    simulator.freeze_serving_pods();
    simulator.settings.tombstone_ttl_ms = 3_600_000;
    let pod = simulator.join();
    simulator.run_for(CACHE_US / 2);

    let follows_ttl = |simulator: &Simulator, old: usize| {
        simulator.nodes[old].store.expiry.ttl_source().is_some()
    };
    assert!(!(0..pod).any(|old| follows_ttl(&simulator, old)));

    simulator.poison_dns_cache(&to_addresses(&Vec::from_iter(0..=pod as u32)));
    simulator.run_while(simulator.now_us() + CACHE_US, |simulator| {
        !(0..pod).all(|old| simulator.nodes[old].lists(address_of(pod)))
    });
    simulator.run_for(AT_ONCE_US);
    assert!((0..pod).all(|old| follows_ttl(&simulator, old)));
}

#[test]
fn pods_that_have_drained_or_failed_delay_no_write_and_no_drain() {
    for has_drained in [true, false] {
        let mut simulator = behind_stale_dns(usual_settings(0, 30));
        for pod in 3..30 {
            if has_drained { simulator.drain(pod, 5 * SECOND_US) } else { simulator.kill(pod) }
        }
        simulator.run_for(SECOND_US);

        if has_drained {
            assert_eq!(delayed_writes(&mut simulator, Ready), 0);
        } else {
            assert!(write_us(&mut simulator, All) > 2 * SECOND_US, "each dead pod is tried");
        }
        assert_eq!(delayed_writes(&mut simulator, AtLeast(2)), 0);
        assert!(simulator.counters.unreachable > 27);

        simulator.drain(0, 5 * SECOND_US);
        let is_handed_over = |simulator: &Simulator| simulator.nodes[0].store.is_closed_to_writes();
        assert!(time_until_us(&mut simulator, is_handed_over) < AT_ONCE_US);

        simulator.run_for(2 * SECOND_US);
        assert!(!simulator.nodes[0].is_up);
        assert_eq!(simulator.counters.drains_timed_out, 0);
    }
}

#[test]
fn untried_addresses_leave_room_for_the_calls_to_pods_that_answer() {
    let mut simulator = among_dead_addresses();
    for _ in 0..50 {
        assert!(write_us(&mut simulator, AtLeast(2)) < CONNECT_TIMEOUT_US / 2);
        simulator.run_for(SECOND_US / 10);
    }
    assert!(simulator.nodes[0].lists(to_address(502)));

    simulator.drain(0, 5 * SECOND_US);
    assert!(time_until_us(&mut simulator, |simulator| !simulator.nodes[0].is_up) < 2 * SECOND_US);
}

/// Starts and returns a pod that has no room for the group's map.
fn roll_back(simulator: &mut Simulator) -> usize {
    fill(simulator, 100);
    simulator.settings.quota = Some(50_000);
    let pod = simulator.join();
    simulator.run_for(SECOND_US);

    assert!(simulator.is_outgrown(pod));
    pod
}

#[test]
fn an_unlisted_pod_without_the_map_is_a_member_but_is_not_awaited() {
    let mut simulator = behind_stale_dns(usual_settings(0, 3));
    let pod = roll_back(&mut simulator);

    assert!(simulator.nodes[0].has_member(address_of(pod)));
    assert!(!is_awaited(&mut simulator, pod, Ready));
    assert!(!is_awaited(&mut simulator, pod, All));
}

#[test]
fn a_listed_pod_that_is_stalled_for_room_blocks_only_writes_to_all() {
    for pods in [1, 3] {
        let mut simulator = Group::new(usual_settings(0, pods)).simulator;
        let pod = roll_back(&mut simulator);
        simulator.run_for(2 * CACHE_US);
        assert!(simulator.nodes[0].lists(address_of(pod)) && !simulator.is_serving(pod));

        assert_eq!(delayed_writes(&mut simulator, Ready), 0);
        assert!(is_awaited(&mut simulator, pod, Ready), "only an answer after the write counts");
        assert!(write_us(&mut simulator, All) > 2 * SECOND_US);

        simulator.break_dns();
        simulator.run_for(2 * SECOND_US);
        assert!(write_us(&mut simulator, Ready) > 2 * SECOND_US, "the pod may count as ready");
    }
}

#[test]
fn a_pod_without_room_that_serves_all_the_same_is_awaited() {
    // The ready Service lists nobody, and so holds nobody back.
    let mut simulator = Simulator::new(usual_settings(0, 3));
    simulator.freeze_serving_pods();
    simulator.run_for(2 * CACHE_US);
    let pod = roll_back(&mut simulator);

    simulator.partition(&[pod]);
    simulator.run_for(2 * CACHE_US);
    simulator.heal();
    simulator.run_for(CACHE_US);
    assert!(simulator.is_serving(pod) && simulator.nodes[pod].degraded_cause().is_some());

    assert!(write_us(&mut simulator, Ready) > 2 * SECOND_US);
}
