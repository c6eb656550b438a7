//! Receipts and checkpoints prove that peers have had a pod's entries. A new snapshot keeps both.

use super::pod::Pod;
use crate::support::values;
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::SaveReason;
use gossip_sidecar::internals::core::store::NodeRevision;
/// The peer that gives a receipt, and its revision at that time.
const WITNESS: NodeRevision = NodeRevision { node: 7, revision: 70 };

#[test]
fn receipts_outlast_a_power_cut_at_any_step_of_a_rewrite() {
    for steps in 0.. {
        let mut is_finished = false;
        for seed in 0..8 {
            let mut pod = Pod::new();
            pod.fill(10, 10);
            let revision = pod.process.store.set_checkpoint();
            pod.process.store.proof.record_receipt(WITNESS.node, WITNESS.revision, revision);
            pod.save();
            pod.put("later", "value", None);

            pod.disk.cut_after(steps);
            is_finished = pod.try_save(SaveReason::Exit);
            pod.disk.reboot(&mut Rng::with_seed(seed));

            let mut next = Pod::start(&pod.disk, 2);
            assert!(
                next.process.store.proof.receipts.implied_by(WITNESS).is_some(),
                "step {steps}"
            );

            next.put("afterwards", "value", None);
            next.save();
            next.assert_is_on_disk();
        }

        if is_finished {
            assert!(steps > 5, "the power never failed");
            return;
        }
    }
}

#[test]
fn old_entries_that_arrive_during_a_snapshot_are_covered_by_its_checkpoint() {
    let mut pod = Pod::new();
    pod.fill(100, 10);
    let mut arriving = values("old", 50);
    pod.process.meanwhile = Some(Box::new(move |store, wall| {
        if let Some(record) = arriving.pop() {
            let _ = store.merge(record, wall);
        }
    }));
    pod.save();
    pod.process.meanwhile = None;
    let revision = pod.process.store.revision();
    assert_eq!(revision, 150, "all have arrived before the snapshot ended");

    pod.put("later", "value", None);
    pod.save();
    pod.disk.reboot(&mut Rng::with_seed(0));
    let mut next = Pod::start(&pod.disk, 2);

    // A receipt takes over what the checkpoint at its revision covers.
    let store = &mut next.process.store;
    store.proof.record_receipt(WITNESS.node, WITNESS.revision, revision);
    let receipt = store.proof.receipts.implied_by(WITNESS).expect("there is a checkpoint");
    assert!(values("old", 50).iter().all(|record| receipt.covers(record.version)));
}
