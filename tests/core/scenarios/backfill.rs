//! `restore` on pods that have not heard of the latest writes: it fills the gaps, and undoes nothing.

use super::{MINUTE_MS, SECOND_US, Tally, add_counts, settle, swarm};
use crate::simulator::{Settings, Simulator};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::internals::core::exchange::MAX_PENDING;
use gossip_sidecar::internals::core::gossip::ReplicaCount::Ready;
use std::collections::BTreeSet;

const BACKUP: &[u8] = b"from the backup";
const KEYS: usize = 40;
const HOUR_MS: u64 = 3_600_000;

fn key(number: usize) -> String {
    format!("key {number}")
}

/// The applications write and delete keys, while pods restore all keys from a backup. The network is
/// lossy and often split, and the clocks differ.
fn restore_under_writes(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(seed);
    let nodes = draw.usize(2..=5);
    let mut simulator = Simulator::new(Settings { seed, nodes, fail: 0.1, ..Settings::default() });
    simulator.run_for(2 * SECOND_US);
    simulator.jump_clock(0, draw.i64(-5 * MINUTE_MS..5 * MINUTE_MS));
    if draw.bool() {
        simulator.partition(&[0]);
    }

    let mut touched = BTreeSet::new();
    for _ in 0..3 {
        for number in [0; 5].map(|_| draw.usize(..KEYS)) {
            let writer = draw.usize(..nodes);
            simulator.put(writer, &key(number), b"from the application");
            if draw.bool() {
                simulator.delete(writer, &key(number));
            }
            touched.insert(number);
        }

        let restorer = draw.usize(..nodes);
        for number in 0..KEYS {
            // A backup may be of an earlier map, or of this one.
            let age_ms = [HOUR_MS, 0][draw.usize(..2)];
            let written_at = simulator.true_time().saturating_sub(age_ms);

            let is_written = simulator.backfill_dated(restorer, &key(number), BACKUP, written_at);
            let has_raced = is_written && touched.contains(&number);
            add_counts(tally, [("restored before a write arrived", u64::from(has_raced))]);
        }
        simulator.run_for(draw.u64(..SECOND_US));
    }

    settle(&mut simulator, 180 * SECOND_US);
    for node in 0..nodes {
        let store = &simulator.nodes[node].store;
        for number in 0..KEYS {
            let is_restored = store.get(&key(number), simulator.wall(node)) == Some(BACKUP);
            assert_eq!(is_restored, !touched.contains(&number), "node {node}, key {number}");
        }
    }
}

#[test]
fn a_restored_value_loses_against_any_write_or_deletion_on_any_pod() {
    let tally = swarm("restores", 0..30, restore_under_writes);
    assert!(tally["restored before a write arrived"] > 30, "{tally:?}");
}

#[test]
fn a_node_that_has_been_away_does_not_undo_a_restore() {
    let mut simulator = Simulator::new(Settings { nodes: 2, ..Settings::default() });
    simulator.run_for(2 * SECOND_US);
    simulator.put(0, "price", b"monday");
    assert!(simulator.run_until_equal(10 * SECOND_US));

    simulator.partition(&[1]);
    simulator.run_for(10 * SECOND_US);
    simulator.put(0, "price", b"friday");
    let written_at = simulator.true_time();
    simulator.run_for(10 * SECOND_US);

    simulator.restart(0, SECOND_US);
    simulator.run_for(10 * SECOND_US);
    assert!(simulator.backfill_dated(0, "price", b"friday", written_at), "the map was not lost");

    simulator.heal();
    assert!(simulator.run_until_equal(120 * SECOND_US));
    assert_eq!(simulator.nodes[1].store.get("price", simulator.wall(1)), Some(&b"friday"[..]));
}

/// The proof of deletion relies on the order of versions, in which restored values come first.
#[test]
fn after_a_long_absence_a_restored_key_is_gone_only_if_it_was_deleted() {
    let settings = Settings { nodes: 3, tombstone_ttl_ms: 60_000, ..Settings::default() };
    let mut simulator = Simulator::new(settings);
    simulator.run_for(2 * SECOND_US);
    for key in ["stays", "deleted"] {
        simulator.backfill(0, key, BACKUP);
    }
    simulator.run_for(10 * SECOND_US);

    simulator.partition(&[2]);
    simulator.delete(0, "deleted");
    simulator.backfill(1, "restored meanwhile", BACKUP);
    simulator.run_for(180 * SECOND_US);
    assert!(simulator.nodes[0].store.entry("deleted").is_none(), "the tombstone is still there");

    simulator.heal();
    assert!(simulator.run_until_equal(120 * SECOND_US));
    let has = |key| simulator.nodes[2].store.get(key, simulator.wall(2)).is_some();
    assert_eq!(["stays", "restored meanwhile", "deleted"].map(has), [true, true, false]);
}

/// The pods have the application's new keys, so they compare their maps with the restored one, in
/// parts. Meanwhile keys are written and deleted, and exchanges break.
#[test]
fn a_large_restore_is_confirmed_only_once_every_pod_has_it() {
    const RESTORER: usize = 0;
    const RESTORED_KEYS: usize = 3 * MAX_PENDING;
    let restored_key = |number: usize| format!("restored {number}");

    for seed in seeds(2) {
        println!("seed {seed}");
        let mut simulator = Simulator::new(Settings {
            seed,
            fail: 0.3,
            writes_a_second: 200.0,
            keys: 2_000,
            mixed_programs: seed % 2 == 1,
            ..Settings::default()
        });
        simulator.start_writing();
        simulator.run_for(5 * SECOND_US);

        for number in 0..RESTORED_KEYS {
            simulator.backfill(RESTORER, &restored_key(number), BACKUP);
        }
        simulator.put(1, &restored_key(0), b"from the application");
        simulator.delete(1, &restored_key(0));

        let broken_before = simulator.counters.broken_between_turns;
        simulator.put(RESTORER, "last", b"value");
        simulator.await_replicas(RESTORER, "last", Ready);

        let deadline_us = simulator.now_us() + 50 * SECOND_US;
        simulator.run_while(deadline_us, |cluster| cluster.awaits_replicas(RESTORER, "last"));
        assert_eq!(simulator.counters.replicas_confirmed, 1);
        for pod in &simulator.nodes {
            assert!((1..RESTORED_KEYS).all(|number| pod.has_value(&restored_key(number))));
        }

        simulator.run_for(SECOND_US);
        assert!(simulator.counters.broken_between_turns > broken_before);

        simulator.stop_writing();
        settle(&mut simulator, 180 * SECOND_US);
        assert!(simulator.nodes.iter().all(|pod| !pod.has_value(&restored_key(0))));
    }
}
