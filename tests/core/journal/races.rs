//! One pod is frozen at each step of a save in turn, while the others go on and save.

use super::pod::{JOURNAL, Pod};
use super::sharing::FEW_SECONDS_MS;
use super::volume_sharers::{Health, Locks, SURVEY_MS, Sharers};
use crate::support::sized;
use gossip_sidecar::internals::core::disk::{SaveOutcome, SaveReason};
use std::cell::RefCell;
use std::rc::Rc;

/// Freezes the pod `slow` within its next save that writes, while the pod `quick` saves a write.
/// Both writes have to be on disk soon afterwards, although the two pods cannot reach each other.
fn race(prepare: fn() -> Sharers, slow: u32, quick: u32) {
    for steps in (0..).step_by(sized(3, 1)) {
        let mut group = prepare();
        group.sharer(quick).health = Health::CutOff;
        let mut frozen = group.pods.remove(&slow).expect("the pod runs");
        let disk = group.disk.clone();

        let group = Rc::new(RefCell::new(group));
        let others = group.clone();
        let meanwhile = move || {
            let group = &mut *others.borrow_mut();
            group.pod(quick).put("quick", "value", None);
            group.run_for(FEW_SECONDS_MS);
        };

        frozen.pod.put("slow", "value", None);
        disk.pause_after(steps, Box::new(meanwhile));
        for _ in 0..FEW_SECONDS_MS / 250 {
            if matches!(frozen.pod.save_as(SaveReason::Running), Ok(SaveOutcome::Written)) {
                break;
            }
            frozen.pod.process.uptime_ms += 250;
        }
        if disk.call_off_pause() {
            return assert!(steps > 3, "the save has only {steps} steps");
        }

        let group = &mut *group.borrow_mut();
        group.pods.insert(slow, frozen);
        group.run_for(2 * FEW_SECONDS_MS);

        let saved = group.after_power_cut();
        assert!(
            saved.contains_key("slow") && saved.contains_key("quick"),
            "frozen at step {steps}"
        );
        group.assert_heals(&format!("frozen at step {steps}"));
    }
}

fn with_a_frozen_holder() -> Sharers {
    let mut group = Sharers::new(3, Locks::Work);
    group.sharer(1).health = Health::Frozen;
    group
}

#[test]
fn two_pods_race_for_a_free_name() {
    race(with_a_frozen_holder, 2, 3);
}

#[test]
fn two_pods_race_to_replace_the_files_of_a_dead_one() {
    let prepare = || {
        let mut group = with_a_frozen_holder();
        let dead = group.start_pod();
        group.pod(dead).put("last", "word", None);
        group.run_for(FEW_SECONDS_MS);
        group.kill(dead);
        group
    };
    race(prepare, 2, 3);
}

/// The holder is back, and has all that the second pod has saved by itself meanwhile.
fn with_superfluous_files() -> Sharers {
    let mut group = with_a_frozen_holder();
    group.pod(2).put("first", "value", None);
    group.run_for(FEW_SECONDS_MS);

    let record = group.pod(2).store().entry("first").expect("it was written").clone();
    let wall = group.wall();
    let _ = group.pod(1).store().merge(record, wall);
    group.sharer(1).health = Health::Well;
    group.pod(1).process.uptime_ms += SURVEY_MS;
    group.pod(1).survey_if_due();
    group
}

#[test]
fn the_holder_removes_files_while_their_writer_appends() {
    race(with_superfluous_files, 1, 2);
}

#[test]
fn files_that_grow_during_the_holders_save_stay_though_their_writer_is_gone() {
    let mut group = with_superfluous_files();
    let mut writer = group.pods.remove(&2).expect("the pod runs").pod;
    let last_save = move || {
        writer.put("last", "word", None);
        writer.save();
    };

    group.disk.pause_after(0, Box::new(last_save));
    group.pod(1).save();
    assert!(!group.disk.call_off_pause(), "the writer has not saved");
    assert!(group.after_power_cut().contains_key("last"));
    group.assert_heals("");
}

#[test]
fn two_pods_without_locks_append_to_one_journal() {
    let prepare = || {
        let mut group = Sharers::new(1, Locks::Missing);
        group.pod(1).put("first", "value", None);
        group.run_for(1_000);
        group.start_pod();
        group
    };
    race(prepare, 1, 2);
}

#[test]
fn two_pods_without_locks_begin_one_journal() {
    let prepare = || {
        let mut group = Sharers::new(1, Locks::Missing);
        group.start_pod();
        group
    };
    race(prepare, 1, 2);
}

/// As when a lease runs out: the lock has passed on, and its former holder does not know.
#[test]
fn the_next_holder_replaces_the_files_while_the_previous_one_saves() {
    let prepare = || {
        let mut group = Sharers::new(2, Locks::Work);
        group.pod(1).put("first", "value", None);
        group.run_for(1_000);

        let Pod { saver, process, .. } = group.pod(2);
        saver.take_over(process);
        group
    };
    race(prepare, 1, 2);
}

#[test]
fn a_pod_replaces_the_current_files_of_a_tight_volume_while_the_holder_does() {
    let prepare = || {
        let mut group = Sharers::new(2, Locks::Work);
        group.pod(1).fill(10, 100);
        group.run_for(1_000);

        // This is room for both new snapshots, and not for two pairs with their successors.
        let map_bytes = group.pod(1).store().bytes();
        group.disk.fill_up_to(2 * map_bytes - 1);
        group
    };
    race(prepare, 1, 2);
}

/// After leases have run out, several pods believe that they hold the lock.
#[test]
fn two_pods_that_replace_the_current_files_at_once_leave_no_mismatched_pair() {
    let pairs = (0..20).flat_map(|i| (0..20).map(move |j| (i, j)));
    for (first_steps, second_steps) in pairs.step_by(sized(7, 1)) {
        let mut group = with_a_frozen_holder();
        let [mut first, mut second] = [2, 3].map(|id| {
            let mut sharer = group.pods.remove(&id).expect("the pod runs");
            let Pod { saver, process, .. } = &mut sharer.pod;
            saver.take_over(process);
            sharer
        });
        second.pod.process.uptime_ms += 1;
        assert!(!first.pod.store().proof.receipts.all().is_empty());

        // The second pod hangs in the middle of its save, and never gets to undo it.
        let disk = group.disk.clone();
        let meanwhile = move || {
            second.pod.put("second", "value", None);
            disk.cut_after(second_steps);
            second.pod.try_save(SaveReason::Running);
            disk.resume();
        };
        group.disk.pause_after(first_steps, Box::new(meanwhile));
        first.pod.try_save(SaveReason::Running);
        group.disk.call_off_pause();

        let rejected = Pod::start_as(&group.disk, 9, group.start).rejected;
        assert_eq!(rejected, [""; 0], "after {first_steps} and {second_steps} steps");
    }
}

#[test]
fn a_pod_that_hangs_before_it_opens_its_journal_leaves_that_of_its_successor_alone() {
    let mut group = Sharers::new(2, Locks::Work);
    group.pod(1).put("first", "value", None);
    group.run_for(1_000);

    let mut successor = group.pods.remove(&2).expect("the pod runs").pod;
    let take_over = move || {
        successor.saver.take_over(&mut successor.process);
        successor.save();
        successor.put("second", "value", None);
        successor.save();
    };
    group.disk.pause_after(0, Box::new(take_over));
    group.pod(1).put("late", "value", None);
    group.pod(1).try_save(SaveReason::Running);
    assert!(!group.disk.call_off_pause(), "the successor has not saved");

    let journal = String::from_utf8_lossy(&group.disk.read(JOURNAL)).into_owned();
    assert!(journal.contains("second") && !journal.contains("late"), "{journal}");
    group.assert_heals("");
}
