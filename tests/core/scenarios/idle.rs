//! What a cluster costs while nothing happens, and how quickly it wakes up.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};

fn idle_cluster(settings: Settings) -> Simulator {
    let mut simulator = Simulator::new(Settings { starts_ready: false, ..settings });
    simulator.put(0, "older", b"something");
    simulator.run_for(180 * SECOND_US);
    simulator
}

/// What each node does in ten minutes, on average.
#[derive(Debug)]
struct Cost {
    calls: u64,
    connections: u64,
    look_ups: u64,
}

fn cost(simulator: &mut Simulator) -> Cost {
    let before = simulator.counters.clone();
    simulator.run_for(600 * SECOND_US);

    let after = &simulator.counters;
    let nodes = simulator.nodes.len() as u64;
    Cost {
        calls: (after.calls - before.calls) / nodes,
        connections: (after.connections - before.connections) / nodes,
        look_ups: (after.look_ups - before.look_ups) / nodes,
    }
}

#[test]
fn at_rest_a_node_looks_up_and_calls_every_30_s_on_a_pooled_connection() {
    for nodes in [2, 3, 40] {
        let cost = cost(&mut idle_cluster(Settings { nodes, ..Settings::default() }));
        println!("{nodes} nodes: {cost:?}");
        assert!(
            matches!(cost, Cost { calls: 20..=24, connections: 0..=3, look_ups: 20 }),
            "{nodes} nodes: {cost:?}"
        );
    }
}

#[test]
fn a_short_tombstone_ttl_limits_the_interval() {
    let Cost { calls, .. } =
        cost(&mut idle_cluster(Settings { tombstone_ttl_ms: 40_000, ..Settings::default() }));
    assert!((150..175).contains(&calls), "{calls}");
}

#[test]
fn a_write_into_a_partition_arrives_within_seconds_of_its_end() {
    for seed in 0..10 {
        let mut simulator = idle_cluster(Settings { seed, ..Settings::default() });
        simulator.partition(&[0]);
        simulator.put(0, "key", b"value");
        simulator.run_for((20 + 10 * seed) * SECOND_US);
        assert!(!simulator.is_equal());

        simulator.heal();
        assert!(simulator.run_until_equal(7 * SECOND_US), "seed {seed}");
    }
}

#[test]
fn a_dead_node_is_noticed_within_one_interval() {
    for seed in 0..10 {
        let mut simulator = idle_cluster(Settings { seed, nodes: 8, ..Settings::default() });
        simulator.kill(3);
        simulator.run_for(35 * SECOND_US);
        assert!(simulator.counters.unreachable > 0, "seed {seed}");
    }
}

#[test]
fn a_node_that_nobody_can_call_keeps_polling() {
    let mut simulator = idle_cluster(Settings::default());
    simulator.partition_one_way(&[0, 1]);
    simulator.run_for(120 * SECOND_US);

    simulator.put(0, "key", b"value");
    assert!(simulator.run_until_equal(12 * SECOND_US / 10));
}

/// After an isolation, a node drops deleted keys only up to the revision that its peer has seen.
#[test]
fn no_node_rests_before_it_has_seen_the_last_revision_of_every_peer() {
    for seed in 0..10 {
        let mut simulator = idle_cluster(Settings { seed, nodes: 10, ..Settings::default() });
        for number in 0..100 {
            simulator.put(number % 10, &format!("key {number}"), b"");
        }
        simulator.run_for(25 * SECOND_US);

        let stores = || simulator.nodes.iter().map(|node| &node.store);
        for store in stores() {
            for peer in stores().filter(|peer| peer.node() != store.node()) {
                assert_eq!(
                    store.proof.version_vector.revision_of(peer.node()),
                    Some(peer.revision()),
                    "seed {seed}"
                );
            }
        }
    }
}
