//! Clocks that jump, and processes that stand still.

use super::{HOUR_MS, SECOND_US};
use crate::simulator::{Settings, Simulator};
use crate::support::seeds;

/// How far the cluster time of a node is from its own wall clock, which is right in these tests.
fn error_ms(simulator: &Simulator, node: usize) -> u64 {
    let wall_ms = simulator.nodes[node].wall.ms(simulator.now_us());
    simulator.nodes[node].store.cluster_time_ms(wall_ms).abs_diff(wall_ms)
}

#[test]
fn a_process_that_was_halted_does_not_take_the_time_from_what_waited_meanwhile() {
    for seed in seeds(20) {
        println!("seed {seed}");
        let mut simulator =
            Simulator::new(Settings { seed, nodes: 8, latency_us: 5_000, ..Settings::default() });
        simulator.run_for(5 * SECOND_US);

        simulator.halt(3, (5 + seed) * SECOND_US);
        simulator.run_for((5 + seed) * SECOND_US);

        for _ in 0..1_000 {
            simulator.run_for(10_000);
            assert!(error_ms(&simulator, 3) < 100, "{} ms", error_ms(&simulator, 3));
        }
        assert!(
            simulator.counters.turns_to_halted_nodes > 0,
            "no message has waited for the halted node"
        );

        simulator.put_for(3, "key", b"value", Some(20_000));
        assert!(simulator.run_until_equal(10 * SECOND_US));
        for node in simulator.live() {
            assert_eq!(simulator.nodes[node].store.live(), 1, "node {node}");
        }
    }
}

/// Lets the clock of one of six nodes jump, while all are written to and some exchanges fail.
fn after_a_jump(seed: u64, by_ms: i64) -> Simulator {
    println!("seed {seed}, {by_ms} ms");
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes: 6,
        eager: false,
        fail: 0.2,
        writes_a_second: 50.0,
        deletes: 0.4,
        keys: 2_000,
        expiring: 0.3,
        ttl_ms: (20 * HOUR_MS, 30 * HOUR_MS),
        ..Settings::default()
    });
    simulator.run_for(20 * SECOND_US);

    simulator.jump_clock(3, by_ms);
    for _ in 0..20 {
        simulator.run_for(2 * SECOND_US);
        simulator.check_stores();
    }

    assert!(simulator.counters.deletes > 50 && simulator.counters.expiring > 50);
    simulator
}

#[test]
fn a_resting_cluster_follows_when_all_clocks_are_set() {
    for (seed, nodes) in seeds(24).zip([8, 9, 12, 20, 5, 40].into_iter().cycle()) {
        let mut simulator = Simulator::new(Settings { seed, nodes, ..Settings::default() });
        simulator.run_for(300 * SECOND_US);

        for node in &mut simulator.nodes {
            node.wall.ahead_ms += HOUR_MS as i64;
        }
        simulator.run_for(60 * SECOND_US);

        for node in simulator.live() {
            assert!(error_ms(&simulator, node) < 1_000, "node {node} of {nodes}, seed {seed}");
        }
    }
}

#[test]
fn a_clock_that_jumps_makes_nobody_forget() {
    for seed in seeds(10) {
        for hours in [13, 25, 1_000, -13, -1_000] {
            let mut simulator = after_a_jump(seed, hours * HOUR_MS as i64);
            assert_eq!(
                simulator.counters.dropped_after_isolation, 0,
                "purged as deleted elsewhere"
            );
            assert_eq!(simulator.counters.tombstones_purged, 0, "tombstones purged");
            assert_eq!(simulator.counters.expired + simulator.counters.expired_on_the_way, 0);

            simulator.stop_writing();
            let expected = simulator.expected();
            assert!(simulator.run_until_equal(60 * SECOND_US));
            simulator.check_all_hold(&expected);
        }
    }
}

/// Four nodes with the same hundred values, which expire in an hour. One node's clock is far ahead.
fn with_an_hour_to_live(interval_ms: u64) -> Simulator {
    let mut simulator = Simulator::new(Settings { nodes: 4, interval_ms, ..Settings::default() });
    simulator.nodes[3].wall.ahead_ms = 13 * HOUR_MS as i64;
    simulator.run_for(2 * interval_ms * 1_000);

    for number in 0..100 {
        simulator.put_for(0, &format!("key {number}"), b"value", Some(HOUR_MS));
    }
    assert!(simulator.run_until_equal(10 * SECOND_US));
    simulator
}

fn assert_all_live(simulator: &Simulator) {
    for node in simulator.live() {
        let wall_ms = simulator.nodes[node].wall.ms(simulator.now_us());
        let store = &simulator.nodes[node].store;
        assert_eq!(store.live(), 100, "node {node}");
        assert!(store.get("key 7", wall_ms).is_some(), "node {node}");
    }
}

#[test]
fn a_fast_clock_is_not_believed_alone_between_rare_rounds() {
    let mut simulator = with_an_hour_to_live(300_000);
    for _ in 0..10 {
        simulator.run_for(60 * SECOND_US);
        assert_all_live(&simulator);
    }
}

#[test]
fn a_fast_clock_is_not_believed_alone_by_a_node_that_is_isolated() {
    let mut simulator = with_an_hour_to_live(1_000);
    simulator.partition(&[3]);
    simulator.run_for(300 * SECOND_US);
    assert!(simulator.counters.unreachable > 0);
    assert_all_live(&simulator);
}

#[test]
fn newcomers_whose_clocks_are_fast_forget_nothing_before_they_have_heard_others() {
    let mut simulator = with_an_hour_to_live(1_000);
    for _ in 0..2 {
        let newcomer = simulator.join();
        simulator.nodes[newcomer].wall.ahead_ms = 13 * HOUR_MS as i64;
        assert!(simulator.run_until_equal(10 * SECOND_US));

        // At first the newcomer may hide the values from reads, but must keep them. After a second
        // it has heard enough clocks to show them.
        simulator.run_for(SECOND_US);
        assert_all_live(&simulator);
    }
}
