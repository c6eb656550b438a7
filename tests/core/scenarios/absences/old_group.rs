//! A group that has had more processes than a version vector holds.

use super::{SECOND_US, TOMBSTONE_TTL_US};
use crate::simulator::{Settings, Simulator};
use crate::support::sized;
use gossip_sidecar::internals::core::store::MAX_VECTOR_ITEMS;

const STAYING: [usize; 2] = [0, 1];

/// Restarts the pods in turn and without a volume, so that each inherits the version vector.
fn roll_out(simulator: &mut Simulator, times: usize) {
    for node in STAYING.repeat(times) {
        simulator.restart(node, 0);
        simulator.run_for(2 * SECOND_US);
        assert!(simulator.nodes[node].is_ready());
    }
}

#[test]
fn deleted_keys_stay_deleted_when_pods_return_to_a_group_that_has_had_thousands() {
    let mut simulator = Simulator::new(Settings {
        nodes: STAYING.len(),
        starts_ready: false,
        tombstone_ttl_ms: TOMBSTONE_TTL_US / 1000,
        ..Settings::default()
    });
    simulator.run_for(2 * SECOND_US);
    simulator.put(0, "kept", b"value");
    simulator.run_for(SECOND_US);

    roll_out(&mut simulator, MAX_VECTOR_ITEMS);
    assert_eq!(simulator.nodes[0].store.proof.version_vector.all().count(), MAX_VECTOR_ITEMS);

    let absent = simulator.join();
    for absence in 0..sized(2, 8) {
        let key = format!("deleted {absence}");
        simulator.put(0, &key, b"value");
        simulator.run_for(4 * SECOND_US);
        assert!(simulator.nodes[absent].has_value(&key));

        simulator.partition(&[absent]);
        simulator.delete(0, &key);
        simulator.run_for(SECOND_US);
        roll_out(&mut simulator, 50);
        assert_eq!(simulator.nodes[0].store.tombstones(), 0);

        simulator.heal();
        simulator.run_for(30 * SECOND_US);
        for node in &simulator.nodes {
            assert!(node.has_value("kept") && !node.has_value(&key), "{key}");
        }

        // No process may have been known for long, since those are remembered anyway.
        roll_out(&mut simulator, 1);
        simulator.restart(absent, 0);
    }
}
