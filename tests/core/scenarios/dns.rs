//! Clusters whose DNS fails, lags or denies that they exist.

use super::SECOND_US;
use crate::simulator::dns::DnsFault;
use crate::simulator::{Settings, Simulator};
use gossip_sidecar::internals::core::gossip::ReplicaCount;

/// Three nodes with a key. Node 1 is the only one under the second name.
fn two_names() -> Simulator {
    let mut simulator =
        Simulator::new(Settings { names: 2, starts_ready: false, ..Settings::default() });
    simulator.put(0, "older", b"something");
    simulator.run_for(20 * SECOND_US);
    simulator
}

/// Writes with `replicas=all`; returns whether that is confirmed within this time.
fn write_to_all(simulator: &mut Simulator, node: usize, seconds: u64) -> bool {
    let before = simulator.counters.confirmed_by_all;
    simulator.put(node, "key", b"value");
    simulator.await_replicas(node, "key", ReplicaCount::All);
    let end_us = simulator.now_us() + seconds * SECOND_US;
    simulator.run_while(end_us, |simulator| simulator.counters.confirmed_by_all == before);
    simulator.counters.confirmed_by_all > before
}

#[test]
fn the_pods_of_a_failing_name_still_count_for_replicas_all() {
    for fault in [DnsFault::Error, DnsFault::Silence, DnsFault::Denial] {
        let mut simulator = two_names();
        simulator.dns_faults[1] = Some(fault);
        simulator.run_for(60 * SECOND_US);
        assert!(simulator.counters.failed_look_ups > 0);
        assert!(write_to_all(&mut simulator, 0, 1), "{fault:?}");

        simulator.partition(&[1]);
        // A name that is denied looks like a Service scaled to zero, whose pods soon stop counting.
        let seconds = if fault == DnsFault::Denial { 2 } else { 19 };
        assert!(!write_to_all(&mut simulator, 0, seconds), "{fault:?}");
    }
}

#[test]
fn a_service_that_is_scaled_to_zero_stops_counting() {
    let mut simulator = two_names();
    simulator.drain(1, 5 * SECOND_US);
    assert!(write_to_all(&mut simulator, 0, 10));
}

#[test]
fn a_pod_is_not_alone_while_another_name_has_no_answer() {
    for fault in [DnsFault::Error, DnsFault::Silence] {
        let mut simulator = two_names();
        simulator.dns_faults[0] = Some(fault);
        simulator.restart(1, 0);
        simulator.run_for(SECOND_US);
        let is_confirmed = write_to_all(&mut simulator, 1, 3);
        assert!(!is_confirmed && !simulator.nodes[1].is_ready());

        simulator.repair_dns();
        simulator.run_for(5 * SECOND_US);
        assert!(simulator.nodes[1].is_ready() && simulator.is_equal());
    }
}

#[test]
fn new_pods_outwait_a_cached_nxdomain_and_then_start() {
    let mut simulator = Simulator::new(Settings { starts_ready: false, ..Settings::default() });
    simulator.dns_faults[0] = Some(DnsFault::Denial);
    simulator.put(0, "key", b"value");
    simulator.run_for(30 * SECOND_US);
    assert!(simulator.nodes.iter().all(|node| !node.is_ready()));

    simulator.repair_dns();
    assert!(simulator.run_until_equal(SECOND_US));
    simulator.run_for(SECOND_US);
    simulator.check_ready();
}

#[test]
fn a_new_pod_gets_pushes_a_second_after_dns_lists_it() {
    for seed in 0..3 {
        let settings =
            Settings { seed, nodes: 12, dns_lag_us: 2 * SECOND_US, ..Settings::default() };
        let mut simulator = Simulator::new(settings);
        simulator.run_for(102 * SECOND_US);

        simulator.join();
        simulator.run_for(31 * SECOND_US / 10);

        for writer in 0..12 {
            simulator.put_and_watch(writer, &format!("news {writer}"));
            simulator.run_for(20_000);
            assert_eq!(simulator.learned_at_us.len(), 13, "seed {seed}, writer {writer}");
        }
    }
}

#[test]
fn replicas_all_waits_for_a_listed_pod_that_has_not_called_yet() {
    let mut simulator = two_names();
    simulator.run_for(3 * SECOND_US);

    let newcomer = simulator.join();
    simulator.freeze(newcomer, 10 * SECOND_US);
    simulator.run_for(2 * SECOND_US);
    assert!(!write_to_all(&mut simulator, 0, 5));
}
