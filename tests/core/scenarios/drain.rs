//! Nodes that exit in order lose nothing, even if all of them are replaced at once.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};

/// How the drains of some nodes ended.
struct Drains {
    handed_over: u64,
    timed_out: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Join,
    Drain { node: usize },
}

/// Drains each old node within a second, and starts as many new ones within two.
fn drain_and_join(simulator: &mut Simulator, rng: &mut fastrand::Rng, nodes: usize) {
    let mut schedule = Vec::new();
    for node in 0..nodes {
        schedule.push((rng.u64(..SECOND_US), Event::Drain { node }));
        schedule.push((rng.u64(..2 * SECOND_US), Event::Join));
    }
    schedule.sort_unstable();

    let began_us = simulator.now_us();
    for (after_us, event) in schedule {
        simulator.run_for(began_us + after_us - simulator.now_us());
        match event {
            Event::Drain { node } => simulator.drain(node, 20 * SECOND_US),
            Event::Join => {
                simulator.join();
            }
        }
    }
}

/// Replaces all nodes of a cluster at once while clients write and DNS lags, and asserts that
/// nothing is lost.
fn replace_all(seed: u64) -> Drains {
    let mut rng = fastrand::Rng::with_seed(seed);
    let nodes = rng.usize(1..7);
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes,
        writes_a_second: 20.0,
        write_between_steps: if rng.bool() { 0.01 } else { 0.0 },
        keys: 1_000,
        deletes: 0.0,
        latency_us: [500, 5_000, 20_000][rng.usize(..3)],
        fail: [0.0, 0.0, 0.05, 0.2][rng.usize(..4)],
        silent: 0.2,
        dns_lag_us: rng.u64(..3 * SECOND_US),
        knows_own_address: rng.bool(),
        ..Settings::default()
    });
    simulator.run_for(4 * SECOND_US);
    drain_and_join(&mut simulator, &mut rng, nodes);
    simulator.run_for(22 * SECOND_US);

    assert!(simulator.live().all(|node| node >= nodes), "all old nodes have exited");
    let counters = &simulator.counters;
    assert_eq!(counters.drained + counters.drains_timed_out + counters.left_alone, nodes as u64);
    let drains = Drains { handed_over: counters.drained, timed_out: counters.drains_timed_out };

    simulator.stop_writing();
    simulator.settings.fail = 0.0;
    let expected = simulator.expected();
    assert!(simulator.run_until_equal(60 * SECOND_US), "the new nodes do not converge");
    simulator.check_all_hold(&expected);
    drains
}

#[test]
fn nodes_that_are_all_replaced_at_once_hand_over_everything() {
    let mut drained = 0;
    let mut timed_out = 0;

    for seed in 0..50 {
        println!("seed {seed}");
        let drains = replace_all(seed);
        drained += drains.handed_over;
        timed_out += drains.timed_out;
    }

    println!("{drained} have handed over everything, {timed_out} ran out of time");
    assert!(timed_out * 20 < drained, "{timed_out} of {} ran out of time", drained + timed_out);
}

/// Other processes keep the processors busy, so that each step has to wait. Clients go on writing.
#[test]
fn nodes_on_busy_processors_hand_over_everything_in_time() {
    const NODES: usize = 6;
    for seed in 0..3 {
        let mut simulator = Simulator::new(Settings {
            seed,
            nodes: NODES,
            writes_a_second: 500.0,
            keys: 1_000_000,
            step_us: 300,
            ..Settings::default()
        });
        simulator.run_for(2 * SECOND_US);

        for node in 0..NODES {
            simulator.join();
            simulator.run_for(SECOND_US);

            simulator.drain(node, 5 * SECOND_US);
            let in_time_us = simulator.now_us() + SECOND_US;
            simulator.run_while(in_time_us, |simulator| simulator.nodes[node].is_up);
            let counters = &simulator.counters;
            let steps = counters.steps / counters.exchanges;
            assert!(!simulator.nodes[node].is_up, "node {node}: {steps} steps an exchange");
        }
        assert_eq!(simulator.counters.drained, NODES as u64);

        simulator.stop_writing();
        let expected = simulator.expected();
        assert!(simulator.run_until_equal(10 * SECOND_US), "the new nodes do not converge");
        simulator.check_all_hold(&expected);
    }
}

#[test]
fn a_node_that_has_never_met_another_exits_without_waiting_for_its_timeout() {
    let mut simulator = Simulator::new(Settings { nodes: 1, ..Settings::default() });
    simulator.run_for(SECOND_US);
    simulator.put(0, "key", b"value");

    simulator.drain(0, 60 * SECOND_US);
    simulator.run_for(10 * SECOND_US);
    assert_eq!(simulator.counters.left_alone, 1);
}
