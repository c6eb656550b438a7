//! Files that a pod cannot use, because of a wrong setting or because another pod has changed them,
//! are set aside under another name. They come back once the mistake is corrected.

use super::pod::{Pod, ROOMY, SNAPSHOT};
use super::{let_witness_see_all, rejoin};
use crate::support::{WALL_MS, store};
use fastrand::Rng;
use gossip_sidecar::Limits;
use gossip_sidecar::disk::{Occasion, Volume};

/// Leaves a snapshot, and a journal with one more key.
fn good_files() -> Pod {
    let mut pod = Pod::new();
    pod.fill(100, 100);
    pod.save();
    pod.put("flag", "on", None);
    pod.save();
    pod
}

/// Limits that are too small for [`good_files`].
const TINY: Limits = Limits { max_store_bytes: 2_000, ..ROOMY };

#[test]
fn files_that_were_set_aside_come_back_with_what_was_saved_meanwhile_whenever_the_power_fails() {
    for steps in 0.. {
        let good = good_files();
        let mut mistaken = Pod::start_as(&good.disk, 2, "default", TINY, WALL_MS + 1_000);
        assert_eq!(mistaken.rejected, [": it does not fit into MAX_STORE_BYTES"]);
        mistaken.put("key 0", "meanwhile", None);
        mistaken.save();
        assert_eq!(good.disk.names(), [SNAPSHOT, ".aside-1", ".aside-1.journal"]);

        let mut expected = good.values();
        expected.extend(mistaken.values());
        let mut corrected = Pod::start(&good.disk, 3);
        assert_eq!(corrected.values(), expected);

        good.disk.cut_after(steps);
        let is_done = corrected.try_save(Occasion::Running);
        corrected.assert_is_on_disk();
        if is_done {
            assert_eq!(good.disk.names(), [SNAPSHOT]);
            return;
        }
    }
}

#[test]
fn a_power_cut_while_files_are_set_aside_loses_neither() {
    for steps in 0..8 {
        for seed in 0..20 {
            let good = good_files();
            good.disk.cut_after(steps);
            Pod::start_as(&good.disk, 2, "typo", ROOMY, WALL_MS).try_save(Occasion::Running);

            good.disk.reboot(&mut Rng::with_seed(seed));
            let restored = Pod::start(&good.disk, 3).values();
            assert!(restored == good.values(), "seed {seed}, cut after {steps}");
        }
    }
}

#[test]
fn a_file_that_comes_back_loses_what_peers_have_deleted_meanwhile() {
    let mut good = good_files();
    let mut witness = store(7);
    let_witness_see_all(&mut witness, &mut good);
    witness.purge("key 0");

    let mut mistaken = Pod::start_as(&good.disk, 2, "default", TINY, WALL_MS + 1_000);
    mistaken.put("meanwhile", "", None);
    mistaken.save();

    let mut corrected = Pod::start(&good.disk, 3);
    assert_eq!(rejoin(&mut corrected, &mut witness), 1);
    assert!(corrected.values().contains_key("meanwhile"));
}

#[test]
fn many_mistakes_in_a_row_keep_the_first_file_and_leave_older_rejects_alone() {
    let mut good = good_files();
    let snapshot = good.disk.read(SNAPSHOT);
    good.disk.replace(".rejected", &snapshot);

    for id in 2..10 {
        Pod::start_as(&good.disk, id, &format!("typo-{id}"), ROOMY, WALL_MS).save();
    }

    let mut corrected = Pod::start(&good.disk, 10);
    corrected.save();
    assert_eq!(corrected.values(), good.values());
    assert_eq!(good.disk.read(".rejected"), snapshot);
}

#[test]
fn a_pod_that_takes_over_replaces_only_a_file_whose_changes_it_has() {
    for (cluster, has_changed, has_met_peers, is_set_aside) in [
        ("default", false, false, false),
        ("default", true, true, false),
        ("default", true, false, true),
        ("other", true, true, true),
    ] {
        let mut holder = good_files();
        let mut next = Pod::start_as(&holder.disk, 2, cluster, ROOMY, WALL_MS);
        if has_changed {
            holder.put("last", "word", None);
            assert!(holder.try_save(Occasion::Exit));
        }

        next.saver.take_over(&mut next.disk, has_met_peers);
        next.put("first", "word", None);
        next.save();

        assert_eq!(next.disk.identify(".aside-1").is_some(), is_set_aside);
    }
}
