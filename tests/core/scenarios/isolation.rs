//! Partitions that last longer than tombstones are kept.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};
use crate::support::seeds;
use gossip_sidecar::internals::core::store::Entry;

/// Ten nodes with the same hundred keys, and tombstones that are purged soon.
fn ten_nodes(seed: u64) -> Simulator {
    println!("seed {seed}");
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes: 10,
        tombstone_ttl_ms: 20_000,
        ..Settings::default()
    });

    for number in 0..100 {
        simulator.put(number % 10, &format!("old {number}"), b"old");
    }
    assert!(simulator.run_until_equal(10 * SECOND_US));

    // Long enough for each node to contact each other one after the stores have become equal.
    simulator.run_for(20 * SECOND_US);
    assert_eq!(simulator.nodes[3].store.live(), 100);
    simulator
}

#[test]
fn an_isolated_node_resurrects_nothing_and_keeps_its_own_writes() {
    for seed in seeds(5) {
        let mut simulator = ten_nodes(seed);
        simulator.partition(&[9]);
        simulator.run_for(SECOND_US);
        for number in 0..50 {
            simulator.delete(number % 9, &format!("old {number}"));
        }
        simulator.put(9, "old 60", b"written while isolated");
        simulator.run_for(12 * SECOND_US);

        simulator.put(9, "new", b"written while isolated");
        simulator.put(4, "elsewhere", b"written meanwhile");
        simulator.run_for(20 * SECOND_US);
        assert_eq!(simulator.counters.tombstones_purged, 9 * 50, "the tombstones are purged");
        assert_eq!(simulator.nodes[9].store.live(), 101);

        // Exchanges may break while node 9 reconnects.
        simulator.settings.fail = 0.3;
        simulator.heal();
        assert!(simulator.run_until_equal(90 * SECOND_US), "seed {seed}: no agreement");
        assert!(simulator.counters.dropped_after_isolation >= 50);

        for node in simulator.live() {
            let store = &simulator.nodes[node].store;
            let value = |key: &str| store.entry(key).and_then(Entry::value);
            let resurrected =
                (0..50).filter(|number| value(&format!("old {number}")).is_some()).count();
            assert_eq!(resurrected, 0, "seed {seed}, node {node}");
            assert_eq!(store.live(), 52, "seed {seed}, node {node}");
            assert_eq!(value("new"), Some(&b"written while isolated"[..]));
            assert_eq!(value("old 60"), Some(&b"written while isolated"[..]));
            assert_eq!(value("elsewhere"), Some(&b"written meanwhile"[..]));
        }
    }
}

#[test]
fn nothing_is_lost_when_every_node_is_isolated() {
    for seed in seeds(5) {
        let mut simulator = ten_nodes(seed);
        simulator.settings.deletes = 0.0;
        simulator.settings.writes_a_second = 20.0;
        simulator.settings.keys = 1_000;
        simulator.start_writing();
        simulator.run_for(2 * SECOND_US);

        simulator.break_dns();
        simulator.partition_all();
        simulator.run_for(30 * SECOND_US);

        simulator.stop_writing();
        let expected = simulator.expected();
        assert!(expected.len() > 300 && simulator.counters.failed_look_ups > 0);
        assert!(!simulator.is_equal());

        simulator.repair_dns();
        simulator.heal();
        assert!(simulator.run_until_equal(90 * SECOND_US), "seed {seed}: no agreement");
        simulator.check_all_hold(&expected);
    }
}

#[test]
fn a_write_right_before_a_partition_is_kept() {
    for seed in seeds(30) {
        let mut simulator = Simulator::new(Settings {
            seed,
            tombstone_ttl_ms: 20_000,
            writes_a_second: 1.0,
            write_between_steps: 0.3,
            latency_us: 20_000,
            deletes: 0.0,
            keys: 1_000,
            ..Settings::default()
        });

        // Each seed cuts the network at another moment of the exchanges.
        simulator.run_for(3 * SECOND_US + seed * 20_011);
        simulator.stop_writing();
        simulator.partition(&[2]);
        simulator.run_for(15 * SECOND_US);

        let expected = simulator.expected();
        simulator.heal();
        assert!(simulator.run_until_equal(90 * SECOND_US), "seed {seed}: no agreement");
        simulator.check_all_hold(&expected);
    }
}

#[test]
fn writes_made_while_isolated_are_kept_though_the_clock_was_set_back() {
    for seed in seeds(5) {
        let mut simulator = ten_nodes(seed);
        simulator.partition(&[9]);
        simulator.jump_clock(9, -5_000);
        for number in 0..500 {
            simulator.put(9, &format!("new {number}"), b"written while isolated");
        }
        simulator.run_for(40 * SECOND_US);

        let expected = simulator.expected();
        simulator.heal();
        assert!(simulator.run_until_equal(90 * SECOND_US), "seed {seed}: no agreement");
        simulator.check_all_hold(&expected);
    }
}

/// Nodes 0 and 9 are cut off from the rest. Node 0 confirms the writes of node 9, and then dies.
#[test]
fn what_only_a_dead_partner_has_confirmed_is_kept() {
    for seed in seeds(10) {
        let mut simulator = ten_nodes(seed);
        simulator.partition(&[0, 9]);
        for number in 0..40 {
            simulator.put(9, &format!("new {number}"), b"written in the smaller half");
        }
        simulator.delete(1, "old 7");

        let lacks_writes =
            |simulator: &Simulator| simulator.nodes[0].store.entry("new 39").is_none();
        simulator.run_while(simulator.now_us() + 30 * SECOND_US, lacks_writes);
        assert!(!lacks_writes(&simulator), "node 0 has the writes");

        simulator.kill(0);
        simulator.run_for(30 * SECOND_US);
        assert_eq!(simulator.counters.tombstones_purged, 8, "the tombstone is purged");

        let mut expected = simulator.expected();
        expected.remove("old 7");
        simulator.heal();
        assert!(simulator.run_until_equal(90 * SECOND_US), "seed {seed}: no agreement");
        simulator.check_all_hold(&expected);
    }
}

#[test]
fn a_node_that_has_been_alone_keeps_its_tombstones_for_a_peer_that_it_cannot_reach() {
    let settings = Settings { nodes: 1, tombstone_ttl_ms: 20_000, ..Settings::default() };
    let mut simulator = Simulator::new(settings);
    simulator.run_for(SECOND_US);

    let peer = simulator.join();
    simulator.partition(&[peer]);
    simulator.put(0, "key", b"value");
    simulator.delete(0, "key");
    simulator.run_for(60 * SECOND_US);
    assert_eq!(simulator.nodes[0].store.tombstones(), 1);

    simulator.heal();
    simulator.run_for(60 * SECOND_US);
    assert_eq!(simulator.nodes[0].store.tombstones(), 0);
}

#[test]
fn records_that_waited_for_a_frozen_node_bring_no_deleted_key_back() {
    for seed in seeds(5) {
        let mut simulator = ten_nodes(seed);
        simulator.freeze(9, 40 * SECOND_US);
        for node in 0..9 {
            simulator.put(node, &format!("new {node}"), b"value");
        }
        simulator.run_for(2 * SECOND_US);

        // The tombstones do not reach the sockets of the frozen node.
        simulator.partition(&[9]);
        for node in 0..9 {
            simulator.delete(node, &format!("new {node}"));
        }
        simulator.run_for(37 * SECOND_US);
        assert!(simulator.counters.pushes_to_frozen_nodes > 0, "records wait in the sockets");
        assert_eq!(simulator.nodes[0].store.tombstones(), 0);

        simulator.heal();
        simulator.run_for(10 * SECOND_US);
        assert!(simulator.nodes.iter().all(|node| node.store.live() == 100));
    }
}
