//! A volume that is tight, or that something else fills.

use super::let_witness_see_all;
use super::pod::{JOURNAL, Pod, SNAPSHOT};
use crate::support::{WALL, exchange, seeds, sized, store};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{SaveOutcome, SaveReason};

const AMPLE_BYTES: u64 = 1 << 30;

/// A pod with 100 kB of values, of which a half is only in the journal.
fn with_a_journal() -> Pod {
    let mut pod = Pod::new();
    pod.fill(50, 1_000);
    pod.save();
    for key in 0..50 {
        pod.put(&format!("journal {key}"), vec![b'j'; 1_000], None);
    }
    pod.save();

    assert_eq!(pod.disk.names(), [SNAPSHOT, JOURNAL]);
    pod
}

/// Gives the pod a receipt, which only a journal can hold.
fn confirm(pod: &mut Pod) {
    let mut witness = store(7);
    let_witness_see_all(&mut witness, pod);
    exchange(&mut pod.process.store, &mut witness, WALL);
    assert!(!pod.process.store.proof.receipts.all().is_empty());
}

#[test]
fn a_disk_on_which_deleting_makes_no_room_loses_only_what_was_written_since() {
    for reason in [SaveReason::Running, SaveReason::Exit] {
        let mut pod = with_a_journal();
        pod.fill(50, 10);
        pod.save();
        let saved = pod.values();

        // As on ext4, where the blocks that a user frees go to root's reserve.
        pod.disk.set_capacity(0);
        pod.put("unsaved", "value", None);
        assert!(!pod.try_save(reason));

        pod.disk.reboot(&mut Rng::with_seed(0));
        assert!(Pod::start(&pod.disk, 2).values() == saved, "{reason:?}");
    }
}

#[test]
fn without_room_for_a_snapshot_changes_are_appended_on_time_until_there_is_room() {
    let mut pod = with_a_journal();
    pod.disk.fill_up_to(70_000);

    let mut attempts = 0;
    for second in 0..120 {
        pod.process.uptime_ms += 1_000;
        pod.put("counter", second.to_string(), None);
        assert_eq!(pod.due_in_ms(), Some(0));

        match pod.save_as(SaveReason::Running) {
            Ok(SaveOutcome::AppendedInstead(_)) => attempts += 1,
            Ok(SaveOutcome::AppendedMeanwhile) if second > 0 => {}
            _ => panic!("second {second}: the save fails, or hides that no snapshot fits"),
        }
        pod.assert_is_on_disk();
    }
    assert_eq!(attempts, 9, "after 1, 2, 3, 6, 12, 24, and then every 30 s");

    // Even an idle pod notices that there is room again.
    pod.disk.set_capacity(AMPLE_BYTES);
    pod.process.uptime_ms += pod.due_in_ms().expect("a snapshot is still to be tried");
    assert!(matches!(pod.save_as(SaveReason::Running), Ok(SaveOutcome::Written)));
    assert_eq!(pod.disk.names(), [SNAPSHOT]);
    assert_eq!(pod.due_in_ms(), None);
    pod.assert_is_on_disk();
}

#[test]
fn without_room_for_a_snapshot_the_last_save_is_appended_and_the_next_process_goes_on() {
    let mut pod = with_a_journal();
    pod.disk.fill_up_to(70_000);

    for id in 2..5 {
        pod.put(&format!("before {id}"), "value", None);
        assert!(matches!(pod.save_as(SaveReason::Exit), Ok(SaveOutcome::AppendedInstead(_))));
        pod.assert_is_on_disk();
        pod = Pod::start(&pod.disk, id);
    }
}

#[test]
fn what_a_failed_save_has_taken_is_appended_once_it_fits_and_nothing_else() {
    let mut pod = with_a_journal();
    let journal_bytes = pod.disk.read(JOURNAL).len();
    pod.disk.fill_up_to(2_000);
    pod.fill(5, 1_000);
    pod.put("key 5", "expires during the save", Some(3));
    pod.process.meanwhile = Some(Box::new(|store, wall| {
        store.purge_expired(wall);
    }));

    assert!(!pod.try_save(SaveReason::Running));
    assert_eq!(pod.process.store.tombstones(), 1);
    assert_eq!(pod.disk.read(JOURNAL).len(), journal_bytes, "the torn batch takes no room");

    pod.disk.fill_up_to(6_000);
    assert!(matches!(pod.save_as(SaveReason::Running), Ok(SaveOutcome::AppendedInstead(_))));
    pod.assert_is_on_disk();
}

#[test]
fn a_map_that_grows_to_half_the_volume_always_has_room_for_its_snapshot() {
    const VALUE_BYTES: usize = 20_000;
    for growth in [1, 2, 5, 20] {
        let mut pod = Pod::new();
        pod.fill(300 + growth, VALUE_BYTES);
        let twice = 2 * pod.process.store.bytes();

        for rewritten in (0..2 * growth).step_by(sized(7, 1)) {
            let mut pod = Pod::new();
            pod.disk.set_capacity(twice);
            pod.fill(300, VALUE_BYTES);
            pod.save();
            pod.fill(rewritten, VALUE_BYTES);
            pod.save();

            pod.fill(300 + growth, VALUE_BYTES);
            let outcome = pod.save_as(SaveReason::Running);
            assert!(matches!(outcome, Ok(SaveOutcome::Written)), "{growth} {rewritten}");
        }
    }
}

/// Writes on while the free space keeps changing, with a power cut after `steps` operations of the
/// disk. Returns how often each outcome came, and whether the history reached the cut.
fn check_history(seed: u64, steps: u64, outcomes: &mut [u32; 3]) -> bool {
    let mut rng = Rng::with_seed(seed);
    let mut pod = with_a_journal();
    confirm(&mut pod);
    let mut saved = pod.values();
    pod.disk.cut_after(steps);

    for round in 0..8 {
        match rng.u8(..4) {
            0 => pod.disk.set_capacity(0),
            1 => pod.disk.set_capacity(AMPLE_BYTES),
            _ => pod.disk.fill_up_to(rng.u64(..160_000)),
        }
        for key in 0..rng.usize(1..40) {
            pod.put(&format!("round {round} {key}"), vec![b'v'; 1_000], None);
        }

        pod.process.uptime_ms += 1_000;
        let reason = if rng.u8(..4) == 0 { SaveReason::Exit } else { SaveReason::Running };
        let outcome = pod.save_as(reason);
        if outcome.is_ok() {
            saved = pod.values();
        }
        if pod.disk.is_cut() {
            break;
        }

        match outcome {
            Ok(SaveOutcome::Written) => outcomes[0] += 1,
            Ok(_) => outcomes[1] += 1,
            Err(_) => outcomes[2] += 1,
        }
    }
    let was_cut = pod.disk.is_cut();

    pod.disk.reboot(&mut Rng::with_seed(seed ^ steps));
    let restored = Pod::start(&pod.disk, 2).values();
    for key in saved.keys() {
        assert!(restored.contains_key(key), "seed {seed}, cut after {steps}: {key} is lost");
    }
    was_cut
}

#[test]
fn whatever_was_saved_is_back_after_a_power_cut_at_any_step_on_a_disk_that_runs_full() {
    let mut outcomes = [0; 3];
    for seed in seeds(sized(8, 20)) {
        let steps = (0..).find(|&steps| !check_history(seed, steps, &mut outcomes));
        assert!(steps > Some(20), "the history has only {steps:?} steps");
    }
    assert!(!outcomes.contains(&0), "written, only appended, failed: {outcomes:?}");
}

#[test]
fn a_journal_that_a_crash_has_left_under_its_next_name_is_kept_on_a_full_disk() {
    let mut strays = 0;
    for steps in 0..40 {
        let mut pod = with_a_journal();
        confirm(&mut pod);
        pod.disk.cut_after(steps);
        pod.try_save(SaveReason::Exit);
        pod.disk.resume();

        let has_stray = pod.disk.names() == [SNAPSHOT, JOURNAL, ".journal-next"];
        strays += u32::from(has_stray);

        let mut next = Pod::start(&pod.disk, 2);
        next.disk.fill_up_to(2_000);
        next.put("later", "value", None);
        assert!(next.try_save(SaveReason::Running), "cut after {steps}");
        next.assert_is_on_disk();
    }
    assert!(strays > 0);
}

#[test]
fn a_passing_fault_does_not_make_the_journal_take_the_room_of_the_snapshot() {
    let mut pod = Pod::new();
    pod.fill(100, 1_000);
    pod.disk.set_capacity(2 * pod.process.store.bytes());
    pod.save();

    pod.fill(90, 1_000);
    pod.disk.cut_after(0);
    assert!(!pod.try_save(SaveReason::Running));
    pod.disk.resume();

    pod.save();
    pod.assert_is_on_disk();
}

#[test]
fn receipts_that_fit_only_once_the_old_files_are_gone_are_saved_then() {
    let mut measured = with_a_journal();
    confirm(&mut measured);
    assert!(measured.try_save(SaveReason::Exit));

    let mut pod = with_a_journal();
    confirm(&mut pod);
    pod.disk.fill_up_to(measured.disk.read(SNAPSHOT).len() as u64 + 10);
    assert!(matches!(pod.save_as(SaveReason::Exit), Ok(SaveOutcome::Written)));

    pod.assert_is_on_disk();
    assert!(!Pod::start(&pod.disk, 2).process.store.proof.receipts.all().is_empty());
}
