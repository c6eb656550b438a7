//! On a healthy network, whatever a client waits for takes a few round trips and no timer.
//!
//! The rounds are an hour apart. Every bound is far below the shortest timer that stands in for a
//! lost answer, which is 50 ms.

use super::{HOUR_MS, SECOND_US};
use crate::simulator::{Node, Settings, Simulator};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount;

const ROUND_TRIP_US: u64 = 400;

/// A cluster of ready nodes at rest, and a source of chance for its clients.
fn healthy(seed: u64) -> (Simulator, Rng) {
    println!("seed {seed}");
    let mut rng = Rng::with_seed(seed);
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes: rng.usize(3..=6),
        latency_us: ROUND_TRIP_US / 2,
        interval_ms: HOUR_MS,
        starts_ready: false,
        ..Settings::default()
    });

    // The nodes start at random times within the first interval.
    simulator.run_for(HOUR_MS * 1_000 + rng.u64(..60 * SECOND_US));
    simulator.check_ready();
    (simulator, rng)
}

/// Runs until `is_done`, and fails if that takes more than so many round trips.
#[track_caller]
fn assert_within(
    simulator: &mut Simulator,
    round_trips: u64,
    is_done: impl Fn(&Simulator) -> bool,
) {
    let began_us = simulator.now_us();
    while !is_done(simulator) && simulator.now_us() < began_us + 10 * SECOND_US {
        simulator.run_for(ROUND_TRIP_US);
    }

    let taken = (simulator.now_us() - began_us) / ROUND_TRIP_US;
    assert!(taken <= round_trips, "it took {taken} round trips");
}

/// Clients of `writers` nodes write with `replicas`, each while earlier ones are still waiting.
fn write_with_replicas(simulator: &mut Simulator, rng: &mut Rng, writers: usize) {
    for _ in 0..50 {
        let node = rng.usize(..writers);
        let key = format!("at {}", simulator.now_us());
        let replicas = Simulator::REPLICA_COUNTS[rng.usize(..Simulator::REPLICA_COUNTS.len())];
        simulator.put(node, &key, b"value");
        simulator.await_replicas(node, &key, replicas);
        simulator.run_for(rng.u64(1..2 * ROUND_TRIP_US));
    }
}

#[track_caller]
fn assert_all_confirmed_within(simulator: &mut Simulator, round_trips: u64) {
    simulator.run_for(10 * SECOND_US);
    let counters = &simulator.counters;
    assert_eq!(counters.replicas_confirmed, counters.replicas_awaited);

    let taken = counters.longest_confirmation_us / ROUND_TRIP_US;
    assert!(taken <= round_trips, "a write waited for {taken} round trips");
}

#[test]
fn writes_are_confirmed_while_others_wait() {
    for seed in seeds(50) {
        let (mut simulator, mut rng) = healthy(seed);
        for writers in [1, 3] {
            write_with_replicas(&mut simulator, &mut rng, writers);
            assert_all_confirmed_within(&mut simulator, 20);
        }
    }
}

#[test]
fn a_write_that_cannot_be_confirmed_delays_no_other_and_keeps_nobody_busy() {
    for seed in seeds(20) {
        let (mut simulator, mut rng) = healthy(seed);
        let nodes = simulator.nodes.len();
        simulator.put(0, "hopeless", b"value");
        simulator.await_replicas(0, "hopeless", ReplicaCount::AtLeast(nodes));
        simulator.counters.replicas_awaited -= 1;

        let calls_before = simulator.counters.calls;
        simulator.run_for(SECOND_US);
        let calls = simulator.counters.calls - calls_before;
        assert!(calls <= 8 * nodes as u64, "{calls} calls in a second");

        write_with_replicas(&mut simulator, &mut rng, 1);
        assert_all_confirmed_within(&mut simulator, 20);
    }
}

#[test]
fn a_write_is_confirmed_by_peers_that_have_only_just_been_met() {
    for seed in seeds(50) {
        let (mut simulator, _) = healthy(seed);
        let newcomer = simulator.join();
        assert_within(&mut simulator, 10, |cluster| cluster.nodes[newcomer].is_ready());

        let peers = newcomer;
        simulator.put(newcomer, "key", b"value");
        simulator.await_replicas(newcomer, "key", ReplicaCount::AtLeast(peers));
        assert_all_confirmed_within(&mut simulator, 20);
    }
}

/// The newcomer might replace a replica, so those that have confirmed must be asked again.
#[test]
fn a_write_that_lacks_one_ack_is_confirmed_once_a_newcomer_is_met() {
    for seed in seeds(50) {
        let (mut simulator, mut rng) = healthy(seed);
        simulator.put(0, "key", b"value");
        simulator.await_replicas(0, "key", ReplicaCount::AtLeast(simulator.nodes.len()));
        simulator.run_for(rng.u64(..SECOND_US));

        let newcomer = simulator.join();
        let id = simulator.nodes[newcomer].store.node();
        let is_unmet = |cluster: &Simulator| {
            cluster.nodes[0].store.proof.version_vector.revision_of(id).is_none()
        };
        simulator.run_while(simulator.now_us() + 10 * SECOND_US, is_unmet);

        assert_within(&mut simulator, 20, |cluster| cluster.counters.replicas_confirmed == 1);
    }
}

/// A blocking query or a feed is woken by the thread that stores the change.
#[test]
fn writes_reach_the_clients_that_wait_on_other_nodes() {
    for seed in seeds(50) {
        let (mut simulator, mut rng) = healthy(seed);
        for burst in 0..5 {
            for client in 0..8 {
                let node = rng.usize(..simulator.nodes.len());
                simulator.put(node, &format!("key {burst} {client}"), b"value");
                simulator.run_for(rng.u64(..ROUND_TRIP_US));
            }

            assert_within(&mut simulator, 15, Simulator::is_equal);
            simulator.run_for(rng.u64(..SECOND_US));
        }
    }
}

#[test]
fn several_newcomers_become_ready() {
    for seed in seeds(50) {
        let (mut simulator, mut rng) = healthy(seed);
        write_with_replicas(&mut simulator, &mut rng, 3);

        for _ in 0..3 {
            simulator.join();
            simulator.run_for(rng.u64(..ROUND_TRIP_US));
        }
        assert_within(&mut simulator, 20, |cluster| cluster.nodes.iter().all(Node::is_ready));
    }
}

#[test]
fn a_cluster_that_starts_all_at_once_becomes_ready() {
    for seed in seeds(50) {
        let (mut simulator, _) = healthy(seed);
        let after_us = 0;
        for node in 0..simulator.nodes.len() {
            simulator.restart(node, after_us);
        }

        simulator.run_for(after_us);
        assert!(!simulator.nodes.iter().any(Node::is_ready));
        assert_within(&mut simulator, 30, |cluster| cluster.nodes.iter().all(Node::is_ready));
    }
}

#[test]
fn nodes_drain_while_their_clients_write() {
    for seed in seeds(50) {
        let (mut simulator, mut rng) = healthy(seed);
        write_with_replicas(&mut simulator, &mut rng, 2);

        for node in [0, 1] {
            simulator.drain(node, 5 * SECOND_US);
            for _ in 0..3 {
                simulator.run_for(rng.u64(..ROUND_TRIP_US / 2));
                simulator.write_at(node);
            }
        }
        assert_within(&mut simulator, 20, |cluster| cluster.counters.drained == 2);
    }
}
