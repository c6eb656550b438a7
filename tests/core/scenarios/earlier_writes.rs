//! A confirmation covers the earlier writes and deletions of the same pod. A login relies on that: it
//! writes two keys, and waits only for the second.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};
use crate::support::seeds;
use gossip_sidecar::internals::core::gossip::ReplicaCount::{All, AtLeast, Ready};
use std::cell::Cell;

const NODES: usize = 5;
const WRITER: usize = 0;

/// More than an exchange carries in its first turn.
const SMALL_KEYS: usize = 40;
/// Too long for a push, so that later writes overtake it.
const LARGE_BYTES: usize = 100_000;

fn write_without_waiting(simulator: &mut Simulator) {
    simulator.put(WRITER, "large", &vec![b'x'; LARGE_BYTES]);
    simulator.delete(WRITER, "deleted");
    for number in 0..SMALL_KEYS {
        simulator.put_for(WRITER, &format!("small {number}"), b"", Some(60_000));
    }
}

fn has_earlier_writes(simulator: &Simulator, pod: usize) -> bool {
    let pod = &simulator.nodes[pod];
    let has_small_keys = (0..SMALL_KEYS).all(|number| pod.has_value(&format!("small {number}")));
    has_small_keys && pod.has_value("large") && !pod.has_value("deleted")
}

#[test]
fn a_pod_that_confirms_a_write_has_the_earlier_ones() {
    let was_overtaken = Cell::new(false);

    for seed in seeds(20) {
        for (replicas, count) in [(AtLeast(2), 2), (Ready, NODES - 1), (All, NODES - 1)] {
            println!("seed {seed}, {replicas:?}");
            let settings = Settings { seed, nodes: NODES, fail: 0.2, ..Settings::default() };
            let mut simulator = Simulator::new(settings);
            simulator.put(WRITER, "deleted", b"value");
            simulator.run_for(30 * SECOND_US);
            assert!(simulator.is_equal());

            write_without_waiting(&mut simulator);
            simulator.put(WRITER, "last", b"value");
            simulator.await_replicas(WRITER, "last", replicas);

            let others = || (0..NODES).filter(|&pod| pod != WRITER);
            simulator.run_while(simulator.now_us() + 20 * SECOND_US, |cluster| {
                let has_gap = |pod: usize| {
                    cluster.nodes[pod].has_value("last") && !has_earlier_writes(cluster, pod)
                };
                was_overtaken.set(was_overtaken.get() || others().any(has_gap));
                cluster.awaits_replicas(WRITER, "last")
            });

            assert_eq!(simulator.counters.replicas_confirmed, 1);
            assert!(others().filter(|&pod| has_earlier_writes(&simulator, pod)).count() >= count);
        }
    }

    assert!(was_overtaken.get(), "the last write has never arrived before an earlier one");
}
