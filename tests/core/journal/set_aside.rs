//! Files that a pod cannot use, because of a wrong setting, are set aside under another name. They
//! come back once the mistake is corrected. A lack of memory sets no file aside.

use super::pod::{Pod, ROOMY, SNAPSHOT, Start, USUAL};
use super::{let_witness_see_all, rejoin};
use crate::simulator::forgetful::ForgetfulDisk;
use crate::support::{WALL, store};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{LacksMemoryFor, SaveReason, restore};
use gossip_sidecar::internals::core::store::{Capacity, FileBound, Limits, Store, WallTime};

/// Leaves a snapshot, and a journal with one more key.
fn good_files() -> Pod {
    let mut pod = Pod::new();
    pod.fill(100, 100);
    pod.save();
    pod.put("flag", "on", None);
    pod.save();
    pod
}

/// A later start, with limits that are too small for [`good_files`].
const TOO_SMALL: Start = Start {
    limits: Limits { max_store_bytes: 2_000, ..ROOMY },
    wall: WallTime::from_unix_ms(WALL.unix_ms() + 1_000),
    ..USUAL
};

#[test]
fn files_that_were_set_aside_come_back_with_what_was_saved_meanwhile_whenever_the_power_fails() {
    for steps in 0.. {
        let good = good_files();
        let mut mistaken = Pod::start_as(&good.disk, 2, TOO_SMALL);
        assert_eq!(mistaken.rejected, [": it does not fit into MAX_STORE_BYTES"]);
        mistaken.put("key 0", "meanwhile", None);
        mistaken.save();
        assert_eq!(good.disk.names(), [SNAPSHOT, ".aside-1", ".aside-1.journal"]);

        let mut expected = good.values();
        expected.extend(mistaken.values());
        let mut corrected = Pod::start(&good.disk, 3);
        assert_eq!(corrected.values(), expected);

        good.disk.cut_after(steps);
        let is_done = corrected.try_save(SaveReason::Running);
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
            Pod::start_as(&good.disk, 2, Start { cluster: "typo", ..USUAL })
                .try_save(SaveReason::Running);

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

    let mut mistaken = Pod::start_as(&good.disk, 2, TOO_SMALL);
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

    for (id, cluster) in (2..).zip(["a", "b", "c", "d", "e", "f", "g", "h"]) {
        Pod::start_as(&good.disk, id, Start { cluster, ..USUAL }).save();
    }

    let mut corrected = Pod::start(&good.disk, 10);
    corrected.save();
    assert_eq!(corrected.values(), good.values());
    assert_eq!(good.disk.read(".rejected"), snapshot);
}

#[test]
fn files_of_this_cluster_are_not_overwritten_when_all_names_are_taken() {
    let mut good = good_files();
    let snapshot = good.disk.read(SNAPSHOT);
    for name in [".aside-1", ".aside-2", ".aside-3", ".aside-4"] {
        good.disk.replace(name, &snapshot);
    }
    let names = good.disk.names();

    let mut mistaken = Pod::start_as(&good.disk, 2, TOO_SMALL);
    let error = mistaken.save_as(SaveReason::Running).err().expect("there is no place to save to");
    assert!(error.to_string().contains("all four .aside files"));
    assert_eq!(good.disk.names(), names);
    good.assert_is_on_disk();
}

/// Restores into a store with a tiny size, in memory that has room for `memory_bytes`. Returns the
/// number of keys.
fn keys_within(disk: &ForgetfulDisk, memory_bytes: u64) -> Result<usize, LacksMemoryFor> {
    let empty = || {
        let mut store = store(9);
        let file_bound = FileBound::Memory(memory_bytes);
        store.resize(Capacity { file_bound, ..Capacity::of_setting(2_000) });
        store
    };

    let mut restored = empty();
    let with_store = &mut |step: &mut dyn FnMut(&mut Store)| step(&mut restored);
    restore(&mut disk.clone(), "default", with_store, &empty, WALL + 2_000)?;
    Ok(restored.live())
}

#[test]
fn a_snapshot_opens_whole_if_it_fits_into_the_memory_and_otherwise_not_at_all() {
    let good = good_files();
    let bytes = good.process.store.bytes();

    assert_eq!(keys_within(&good.disk, bytes), Ok(101));
    assert_eq!(keys_within(&good.disk, bytes - 1), Err(LacksMemoryFor(SNAPSHOT)));
}

#[test]
fn a_lack_of_memory_leaves_out_an_older_file_but_never_the_last_or_the_current_one() {
    let good = good_files();
    let mut mistaken = Pod::start_as(&good.disk, 2, TOO_SMALL);
    mistaken.put("meanwhile", "", None);
    mistaken.save();
    assert_eq!(keys_within(&good.disk, 2_000), Ok(1));
    assert_eq!(keys_within(&good.disk, good.process.store.bytes()), Ok(1));

    let (mut older, newer) = (good_files(), good.disk.read(SNAPSHOT));
    older.disk.replace(".aside-1", &newer);
    assert_eq!(keys_within(&older.disk, 2_000), Err(LacksMemoryFor(SNAPSHOT)));

    let mut only_aside = ForgetfulDisk::default();
    only_aside.replace(".aside-1", &older.disk.read(SNAPSHOT));
    assert_eq!(keys_within(&only_aside, 2_000), Err(LacksMemoryFor(".aside-1")));
}
