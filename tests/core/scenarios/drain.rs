//! Nodes that exit in order lose nothing, even if all of them are replaced at once.

use super::SECOND_US;
use crate::simulator::{Role, Settings, Simulator};
use crate::support::sized;
use gossip_sidecar::internals::config::Config;

/// The times that the manual gives for the default settings.
const HAND_OVER_US: u64 = 5 * SECOND_US;
const LAST_COPY_US: u64 = 25 * SECOND_US;

/// The `DRAIN_TIMEOUT` of a sidecar whose user has not set one.
pub fn default_drain_timeout_us() -> u64 {
    Config::new(|_| None).unwrap().drain_timeout.as_micros() as u64
}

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

    for seed in 0..sized(10, 50) {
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
    for seed in 0..sized(1, 3) {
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
fn a_pod_without_keys_that_has_never_met_another_exits_without_waiting_for_its_timeout() {
    let mut simulator = Simulator::new(Settings { nodes: 1, ..Settings::default() });
    simulator.run_for(SECOND_US);
    simulator.put(0, "key", b"value");
    simulator.delete(0, "key");

    simulator.drain(0, 60 * SECOND_US);
    simulator.run_for(10 * SECOND_US);
    assert_eq!(simulator.counters.left_alone, 1);
}

/// Ready pods behind a DNS cache that has just been filled, with these keys.
fn group_with(keys: &[&str], settings: Settings) -> Simulator {
    let mut simulator = Simulator::new(Settings {
        starts_ready: false,
        has_ready_service: true,
        dns_cache_us: 30 * SECOND_US,
        declares_dns_cache: true,
        ..settings
    });
    simulator.run_for(2 * SECOND_US);
    simulator.check_ready();

    for key in keys {
        simulator.put(0, key, b"value");
    }
    simulator.run_for(SECOND_US);
    simulator
}

/// Drains a node with the default settings, and returns after how many whole seconds it exits.
fn seconds_to_exit(simulator: &mut Simulator, node: usize) -> u64 {
    let began_us = simulator.now_us();
    simulator.drain(node, default_drain_timeout_us());
    simulator.run_while(began_us + 2 * LAST_COPY_US, |simulator| simulator.nodes[node].is_up);
    (simulator.now_us() - began_us) / SECOND_US
}

/// The simulator also asserts that no write is accepted after half of the hand-over.
#[test]
fn the_last_pods_wait_for_replacements_that_are_slow_to_start() {
    for seed in 0..40 {
        println!("seed {seed}");
        let mut rng = fastrand::Rng::with_seed(seed);
        let nodes = rng.usize(1..5);
        let mut simulator = group_with(&["key"], Settings { seed, nodes, ..Settings::default() });

        for node in 0..nodes {
            simulator.put(node, &format!("last write of {node}"), b"value");
            simulator.drain(node, default_drain_timeout_us());
        }
        let expected = simulator.expected();

        simulator.run_for(rng.u64(HAND_OVER_US..LAST_COPY_US - 2 * SECOND_US));
        for node in 0..nodes {
            assert!(simulator.nodes[node].store.is_closed_to_writes());
            simulator.join();
        }

        simulator.run_for(2 * SECOND_US);
        assert!(
            simulator.live().all(|node| node >= nodes),
            "an old pod waits although it need not"
        );
        assert!(simulator.run_until_equal(60 * SECOND_US), "the new pods do not converge");
        simulator.check_all_hold(&expected);
    }
}

#[test]
fn the_wait_for_a_replacement_ends() {
    let mut alone = group_with(&["key"], Settings { nodes: 1, ..Settings::default() });
    assert_eq!(seconds_to_exit(&mut alone, 0), 25);

    let mut survivor = group_with(&["key"], Settings { nodes: 2, ..Settings::default() });
    survivor.kill(1);
    assert_eq!(seconds_to_exit(&mut survivor, 0), 25);
}

#[test]
fn a_pod_whose_peer_stays_waits_for_no_replacement() {
    let mut healthy = group_with(&["key"], Settings::default());
    assert_eq!(seconds_to_exit(&mut healthy, 0), 0);

    // The hand-over waits for a second confirmation.
    let mut damaged = group_with(&["key"], Settings::default());
    damaged.kill(2);
    assert_eq!(seconds_to_exit(&mut damaged, 0), 5);
}

#[test]
fn a_pod_without_keys_waits_for_no_replacement() {
    let mut simulator = group_with(&["key"], Settings { nodes: 2, ..Settings::default() });
    simulator.kill(1);
    simulator.delete(0, "key");
    assert_eq!(seconds_to_exit(&mut simulator, 0), 5);
}

#[test]
fn a_node_that_is_no_pod_of_the_group_waits_for_no_replacement() {
    for role in [Role::Guest, Role::ReplicaJob] {
        let mut simulator = group_with(&["key"], Settings { nodes: 1, ..Settings::default() });
        let visitor = simulator.visit(role);
        simulator.run_for(SECOND_US);

        simulator.kill(0);
        simulator.put(visitor, "unconfirmed", b"value");
        assert_eq!(seconds_to_exit(&mut simulator, visitor), 5, "{role:?}");
    }
}

#[test]
fn a_guest_with_a_large_import_goes_on_while_a_pod_is_taking_it() {
    let mut simulator = group_with(&["key"], Settings { nodes: 1, ..Settings::default() });
    let guest = simulator.visit(Role::Guest);
    simulator.run_for(SECOND_US);

    // These values are too large to be pushed.
    simulator.nodes[guest].link_bytes_per_s = Some(40_000);
    for index in 0..4 {
        simulator.put(guest, &format!("imported {index}"), &vec![0; 100_000]);
    }
    let expected = simulator.expected();

    let seconds = seconds_to_exit(&mut simulator, guest);
    assert!((6..25).contains(&seconds), "the hand-over took {seconds} s");
    simulator.check_all_hold(&expected);
}
