//! What is back on the volume after a power cut at any step of a save.

use super::pod::{JOURNAL, Pod, SNAPSHOT};
use crate::support::{WALL, exchange, seeds, sized, store};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::SaveReason;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The values that each key has had since the last successful save; `None` stands for no value.
type AllowedValues = BTreeMap<String, Vec<Option<Vec<u8>>>>;

/// Writes or deletes some random keys.
fn change_some_keys(pod: &mut Pod, rng: &mut Rng, allowed: &mut AllowedValues) {
    for _ in 0..rng.usize(1..20) {
        let key = format!("key {}", rng.usize(..30));
        let value = vec![rng.alphanumeric() as u8; [1, 100, 9_000][rng.usize(..3)]];
        if rng.u8(..4) == 0 {
            pod.process.store.delete(&key, WALL);
        } else {
            pod.put(&key, value, None);
        }

        let current = pod.values().remove(&key);
        allowed.entry(key).or_insert(vec![None]).push(current);
    }
}

/// Writes, deletes, saves and restarts at random, with a power cut after `steps` disk operations,
/// and checks what is restored. Returns whether the history was long enough to reach the cut.
fn check_history(seed: u64, steps: u64) -> bool {
    let mut rng = Rng::with_seed(seed);
    let mut pod = Pod::new();
    let disk = pod.disk.clone();
    disk.cut_after(steps);

    let mut allowed = AllowedValues::new();
    for round in 0..12 {
        change_some_keys(&mut pod, &mut rng, &mut allowed);

        let reason = if rng.u8(..6) == 0 { SaveReason::Exit } else { SaveReason::Running };
        if !pod.try_save(reason) {
            break;
        }
        for states in allowed.values_mut() {
            states.drain(..states.len() - 1);
        }

        if rng.u8(..4) == 0 {
            pod = Pod::start(&disk, 2 + round);
        }
    }
    let was_cut = disk.is_cut();

    // Sometimes only the process dies at first, and its successor builds on what was never synced.
    if rng.bool() {
        disk.resume();
        pod = Pod::start(&disk, 50);
        pod.put("last", "word", None);
        pod.save();
        allowed.insert("last".into(), vec![Some(b"word".into())]);
    }

    disk.reboot(&mut Rng::with_seed(seed ^ steps));
    let next = Pod::start(&disk, 100);
    // A cut can leave a hole in the first batch of a save that has several, which looks like
    // damage.
    let is_hole = |why: &String| why.contains("the journal is damaged") && was_cut;
    assert!(
        next.rejected.iter().all(is_hole),
        "seed {seed}, cut after {steps}: {:?}",
        next.rejected
    );
    let mut values = next.values();
    for (key, states) in allowed {
        assert!(states.contains(&values.remove(&key)), "seed {seed}, cut after {steps}: {key}");
    }
    was_cut
}

#[test]
fn whatever_was_saved_is_back_after_a_power_cut_at_any_step() {
    for seed in seeds(sized(8, 40)) {
        let steps = (0..).find(|&steps| !check_history(seed, steps));
        assert!(steps > Some(40), "the history has only {steps:?} steps");
    }
}

/// A pod whose map takes some seconds to write, and whose next save must write a snapshot.
fn before_a_slow_snapshot() -> Pod {
    let mut pod = Pod::new();
    pod.fill(4_000, 1_100);
    pod.save();
    pod.fill(600, 1_100);
    pod
}

#[test]
fn the_journal_goes_on_while_a_large_snapshot_is_written() {
    for steps in (0..).step_by(sized(17, 3)) {
        let mut pod = before_a_slow_snapshot();
        let disk = pod.disk.clone();
        let last_alive_ms = Rc::new(Cell::new(0));
        let noted_ms = last_alive_ms.clone();
        pod.process.meanwhile = Some(Box::new(move |store, wall| {
            if !disk.is_cut() && wall.unix_ms() % 10 == 0 {
                let _ = store.put(&format!("at {}", wall.unix_ms()), Vec::new(), None, wall);
                noted_ms.set(wall.unix_ms());
            }
        }));

        pod.disk.cut_after(steps);
        let is_done = pod.try_save(SaveReason::Running);
        let is_rewritten = pod.disk.names() == [SNAPSHOT];

        pod.disk.reboot(&mut Rng::with_seed(steps));
        let restored = Pod::start(&pod.disk, 2).values();
        let is_old =
            |key: &&String| **key <= format!("at {}", last_alive_ms.get().saturating_sub(2_000));
        for key in pod.values().keys().filter(is_old) {
            assert!(restored.contains_key(key), "{key} is lost, cut after {steps}");
        }

        if is_done {
            assert!(pod.process.uptime_ms > 3_000 && is_rewritten);
            return;
        }
    }
}

#[test]
fn a_torn_tail_is_dropped_and_written_over() {
    let mut pod = Pod::new();
    pod.save();
    let mut ends = Vec::new();
    for key in ["a", "b", "c"] {
        pod.put(key, "value", None);
        pod.save();
        ends.push(pod.disk.read(JOURNAL).len());
    }

    let journal = pod.disk.read(JOURNAL);
    for position in 0..journal.len() {
        let cut = journal[..position].to_vec();
        let padded = [&cut, &[0; 4_096][..]].concat();
        for torn in [cut, padded] {
            pod.disk.replace(JOURNAL, &torn);
            let mut next = Pod::start(&pod.disk, 2);
            let whole_saves = ends.iter().filter(|&&end| end <= position).count();
            assert_eq!(next.values().len(), whole_saves, "torn at byte {position}");
            assert_eq!(next.rejected, [""; 0], "torn at byte {position}");

            next.put("d", "value", None);
            next.save();
            next.assert_is_on_disk();
        }
    }
}

#[test]
fn a_second_power_cut_does_not_turn_a_torn_tail_into_damage() {
    let mut pod = Pod::new();
    pod.save();
    pod.put("a", "value", None);
    pod.save();
    pod.put("torn", "long ".repeat(100), None);
    pod.save();
    let journal = pod.disk.read(JOURNAL);
    pod.disk.replace(JOURNAL, &journal[..journal.len() - 1]);

    for seed in seeds(40) {
        for steps in 0.. {
            let disk = pod.disk.copy();
            let mut next = Pod::start(&disk, 2);
            next.put("b", "value", None);
            disk.cut_after(steps);
            if next.try_save(SaveReason::Running) {
                assert!(steps > 2, "the save has only {steps} steps");
                break;
            }

            disk.reboot(&mut Rng::with_seed(seed));
            assert_eq!(Pod::start(&disk, 3).rejected, [""; 0], "seed {seed}, cut after {steps}");
        }
    }
}

#[test]
fn the_journal_vouches_for_no_entry_that_it_lacks() {
    for arrives_at in 0..12 {
        for steps in 0..12 {
            let mut pod = Pod::new();
            pod.save();
            pod.fill(4, 10_000);
            let mut writer = store(7);
            let _ = writer.put("late", Vec::new(), None, WALL);

            let mut step = 0;
            pod.process.meanwhile = Some(Box::new(move |store, wall| {
                step += 1;
                if step == arrives_at {
                    for _ in 0..2 {
                        exchange(store, &mut writer, wall);
                    }
                    assert!(store.proof.version_vector.revision_of(7).is_some());
                }
            }));

            pod.disk.cut_after(steps);
            let is_done = pod.try_save(SaveReason::Running) && pod.try_save(SaveReason::Running);

            pod.disk.reboot(&mut Rng::with_seed(steps));
            let next = Pod::start(&pod.disk, 2);
            // To have seen a revision of the writer is to vouch for having its entry.
            let vouches = next.process.store.proof.version_vector.revision_of(7).is_some();
            let context = format!("arrives at step {arrives_at}, cut after {steps}");
            if vouches {
                assert!(next.values().contains_key("late"), "{context}");
            }
            if is_done && (1..8).contains(&arrives_at) {
                assert!(vouches, "{context}");
            }
        }
    }
}
