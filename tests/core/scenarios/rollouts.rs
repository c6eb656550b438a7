//! Rollouts of pods that the old pods refuse. The new pods never become ready, so the rollout
//! stalls before any old pod is ended, and nothing is lost.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};
use crate::support::sized;

/// The startup probe that is shipped kills a container that is not ready by then.
const STARTUP_PROBE_US: u64 = 30 * SECOND_US;

/// A cluster that has a map, and some newcomers with another gossip key.
fn roll_out(seed: u64, nodes: usize, newcomers: usize) -> (Simulator, Vec<usize>) {
    println!("seed {seed}, {nodes} nodes, {newcomers} newcomers");
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes,
        latency_us: [500, 5_000, 20_000][rng.usize(..3)],
        fail: [0.0, 0.05][rng.usize(..2)],
        dns_lag_us: rng.u64(..3 * SECOND_US),
        knows_own_address: rng.bool(),
        refuses_in_words: rng.bool(),
        ..Settings::default()
    });

    for key in 0..100 {
        simulator.put(key % nodes, &format!("key{key}"), b"value");
    }
    simulator.run_for(30 * SECOND_US);

    simulator.settings.starts_ready = false;
    let join = |_| {
        let newcomer = simulator.join();
        simulator.nodes[newcomer].gossip_key = 1;
        newcomer
    };
    let newcomers = (0..newcomers).map(join).collect();
    (simulator, newcomers)
}

#[test]
fn a_rollout_of_nodes_that_the_others_refuse_stalls_and_is_undone_without_a_loss() {
    for seed in 0..sized(6, 40) {
        let nodes = 1 + seed as usize % 3;
        let newcomers = 1 + seed as usize % 2;
        let (mut simulator, newcomers) = roll_out(seed, nodes, newcomers);
        let expected = simulator.expected();
        assert_eq!(expected.len(), 100);

        for _ in 0..4 {
            simulator.run_for(STARTUP_PROBE_US);
            for &newcomer in &newcomers {
                assert!(!simulator.nodes[newcomer].is_ready(), "an old node would be ended for it");
                simulator.restart(newcomer, SECOND_US);
            }
        }
        assert!(simulator.counters.not_understood > 0);

        for newcomer in newcomers {
            simulator.kill(newcomer);
        }
        simulator.check_all_hold(&expected);
    }
}

#[test]
fn newcomers_that_are_refused_hold_up_nobody_else() {
    for seed in 0..sized(6, 40) {
        let (mut simulator, newcomers) = roll_out(seed, 1, 2);
        simulator.run_for(20 * SECOND_US);

        simulator.restart(0, SECOND_US);
        simulator.run_for(15 * SECOND_US);
        assert!(simulator.nodes[0].is_ready(), "node 0 has lost its map, but serves again");

        simulator.run_for(30 * SECOND_US);
        assert!(newcomers.iter().all(|&newcomer| !simulator.nodes[newcomer].is_ready()));

        // Once node 0 is gone and forgotten, the newcomers become ready as a new cluster.
        simulator.drain(0, SECOND_US);
        simulator.run_for(15 * SECOND_US);
        assert!(newcomers.iter().all(|&newcomer| simulator.nodes[newcomer].is_ready()));
    }
}

#[test]
fn a_newcomer_that_did_not_hear_of_the_refusal_lets_no_other_become_ready() {
    for seed in 0..sized(6, 40) {
        let nodes = 1 + seed as usize % 3;
        let (mut simulator, newcomers) = roll_out(seed, nodes, 1);
        simulator.partition(&newcomers);
        simulator.run_for(15 * SECOND_US);
        assert!(simulator.nodes[newcomers[0]].is_ready(), "the newcomer has heard no refusal");

        simulator.heal();
        let next = simulator.join();
        simulator.nodes[next].gossip_key = 1;
        simulator.run_for(60 * SECOND_US);
        assert!(!simulator.nodes[next].is_ready(), "another old node would be ended for it");
    }
}
