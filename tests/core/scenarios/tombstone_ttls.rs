//! Pods that keep tombstones for different times, as in a rollout that changes `TOMBSTONE_TTL`.

use super::{HOUR_MS, MINUTE_MS, SECOND_US};
use crate::simulator::addresses::to_address;
use crate::simulator::{Settings, Simulator};
use crate::support::sized;
use gossip_sidecar::internals::core::wire::USUAL_TOMBSTONE_TTL_MS;

const NODES: usize = 6;

/// How many keys are deleted at the beginning.
const DELETED: usize = 500;

/// The bytes of an idle exchange that takes place once a second.
const IDLE_BYTES: f64 = 110.0;

/// Bytes per node and second.
#[derive(Debug)]
struct Traffic {
    at_rest: f64,
    /// With ten writes a second.
    under_load: f64,
}

/// Lets the cluster settle for 20 s, and measures the next 20 s.
fn bytes_a_node_and_second(simulator: &mut Simulator) -> f64 {
    simulator.run_for(20 * SECOND_US);
    let before = simulator.counters.bytes;
    simulator.run_for(20 * SECOND_US);
    (simulator.counters.bytes - before) as f64 / NODES as f64 / 20.0
}

/// The traffic of a cluster whose odd nodes keep tombstones for `odd_ttl_ms`, and whose even nodes
/// keep them for ten minutes.
fn traffic(odd_ttl_ms: u64) -> Traffic {
    let mut simulator = Simulator::new(Settings {
        seed: 7,
        nodes: NODES,
        tombstone_ttl_ms: 10 * MINUTE_MS as u64,
        odd_tombstone_ttl_ms: Some(odd_ttl_ms),
        writes_a_second: 10.0,
        deletes: 0.5,
        keys: 1_000,
        ..Settings::default()
    });
    simulator.stop_writing();

    for number in 0..DELETED {
        simulator.put(number % NODES, &format!("deleted {number}"), b"value");
        simulator.delete(number % NODES, &format!("deleted {number}"));
    }
    assert!(simulator.run_until_equal(10 * SECOND_US));
    simulator.run_for(30 * SECOND_US);

    let at_rest = bytes_a_node_and_second(&mut simulator);
    simulator.start_writing();
    let under_load = bytes_a_node_and_second(&mut simulator);

    simulator.stop_writing();
    assert!(simulator.run_until_equal(10 * SECOND_US), "they never agree");
    let store = &simulator.nodes[1].store;
    assert!(store.tombstones() >= DELETED, "the longest tombstone TTL of all pods applies");
    simulator.check_stores();
    Traffic { at_rest, under_load }
}

#[test]
fn tombstones_that_some_pods_would_purge_earlier_are_not_sent_again_and_again() {
    let same = traffic(10 * MINUTE_MS as u64);
    let mixed = traffic(5_000);
    println!("bytes a node and second: same {same:?}, mixed {mixed:?}");
    assert!(mixed.at_rest < IDLE_BYTES, "{} bytes a second at rest", mixed.at_rest);
    assert!(
        mixed.under_load < 1.2 * same.under_load,
        "{} bytes a second under load",
        mixed.under_load
    );
}

#[test]
fn a_pod_that_has_missed_a_drain_learns_of_it_from_a_peer() {
    let mut simulator = Simulator::new(Settings {
        tombstone_ttl_ms: 10_000,
        odd_tombstone_ttl_ms: Some(HOUR_MS),
        ..Settings::default()
    });
    simulator.put(0, "key", b"value");
    simulator.delete(0, "key");
    simulator.run_for(30 * SECOND_US);
    assert_eq!(simulator.nodes[0].store.tombstones(), 1);

    simulator.partition(&[0]);
    simulator.drain(1, 5 * SECOND_US);
    simulator.run_for(20 * SECOND_US);
    assert!(!simulator.nodes[0].has_member(to_address(1)), "DNS has dropped the old pod");

    simulator.heal();
    simulator.run_for(30 * SECOND_US);
    assert!(simulator.live().all(|node| simulator.nodes[node].store.tombstones() == 0));
}

/// Neither half of a split group counts as isolated, so only the tombstone keeps the key deleted.
#[test]
fn with_the_usual_ttl_a_deletion_outlasts_a_split_of_a_whole_night() {
    let settings =
        Settings { nodes: 4, tombstone_ttl_ms: USUAL_TOMBSTONE_TTL_MS, ..Settings::default() };
    let mut simulator = Simulator::new(settings);
    simulator.put(0, "login", b"value");
    assert!(simulator.run_until_equal(10 * SECOND_US));

    simulator.partition(&[2, 3]);
    simulator.delete(0, "login");
    simulator.run_for(sized(2, 8) * 3_600 * SECOND_US);
    assert!(simulator.nodes[2].has_value("login"), "the group was not split");

    simulator.heal();
    assert!(simulator.run_until_equal(60 * SECOND_US));
    assert!(!simulator.nodes[2].has_value("login"));
}
