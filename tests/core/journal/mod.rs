//! One pod and its volume: what is written when, and what is back after a power cut at any step.

mod pod;
mod proof;

use crate::support::{WALL_MS, exchange, exchange_as, member, seeds, store};
use fastrand::Rng;
use gossip_sidecar::disk::{Occasion, SaveInterval, Saver, Volume, read_snapshot};
use gossip_sidecar::{Limits, Store, Urgency};
use pod::{INTERVAL_MS, Pod, ROOMY};
use std::collections::BTreeMap;

/// Writes, deletes, saves, restarts and stops, until the disk's power is cut after this many steps.
/// Returns false if the story was over before.
fn tell_a_story(seed: u64, steps: u64) -> bool {
    let mut rng = Rng::with_seed(seed);
    let mut pod = Pod::new();
    let disk = pod.disk.clone();
    disk.cut_after(steps);

    // The states that each key has had since the last save that was reported as done.
    let mut allowed: BTreeMap<String, Vec<Option<Vec<u8>>>> = BTreeMap::new();
    for round in 0..12 {
        for _ in 0..rng.usize(1..20) {
            let key = format!("key {}", rng.usize(..30));
            let value = vec![rng.alphanumeric() as u8; [1, 100, 9_000][rng.usize(..3)]];
            if rng.u8(..4) == 0 {
                pod.process.store.delete(&key, WALL_MS);
            } else {
                pod.put(&key, value, None);
            }
            allowed.entry(key.clone()).or_insert(vec![None]).push(pod.values().remove(&key));
        }

        let occasion = if rng.u8(..6) == 0 { Occasion::Exit } else { Occasion::Running };
        if !pod.try_save(occasion) {
            break;
        }
        allowed.values_mut().for_each(|states| drop(states.drain(..states.len() - 1)));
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
    assert_eq!(next.rejected, [""; 0], "seed {seed}, cut after {steps}");
    let mut values = next.values();
    for (key, states) in allowed {
        assert!(states.contains(&values.remove(&key)), "seed {seed}, cut after {steps}: {key}");
    }
    was_cut
}

#[test]
fn whatever_was_saved_is_back_after_a_power_cut_at_any_step() {
    for seed in seeds(40) {
        let steps = (0..).find(|&steps| !tell_a_story(seed, steps));
        assert!(steps > Some(40), "the story has only {steps:?} steps");
    }
}

/// A map that takes some seconds to write, and whose journal is about to be too long.
fn before_a_slow_snapshot() -> Pod {
    let mut pod = Pod::new();
    pod.fill(4_000, 1_100);
    pod.save();
    pod.fill(600, 1_100);
    pod
}

#[test]
fn the_journal_goes_on_while_a_large_snapshot_is_written() {
    for steps in (0..).step_by(3) {
        let mut pod = before_a_slow_snapshot();
        let disk = pod.disk.clone();
        let last_alive_ms = std::rc::Rc::new(std::cell::Cell::new(0));
        let noted_ms = last_alive_ms.clone();
        pod.process.meanwhile = Some(Box::new(move |store, wall_ms| {
            if !disk.is_cut() && wall_ms % 10 == 0 {
                let _ = store.put(&format!("at {wall_ms}"), Vec::new(), None, wall_ms);
                noted_ms.set(wall_ms);
            }
        }));
        pod.disk.cut_after(steps);
        let is_done = pod.try_save(Occasion::Running);
        let is_rewritten = pod.disk.names() == [""];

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
        ends.push(pod.disk.read(".journal").len());
    }

    let journal = pod.disk.read(".journal");
    for at in 0..journal.len() {
        let mut flipped = journal.clone();
        flipped[at] ^= 1 << (at % 8);
        for torn in [&journal[..at], &flipped] {
            pod.disk.replace(".journal", torn);
            let mut next = Pod::start(&pod.disk, 2);
            assert_eq!(
                next.values().len(),
                ends.iter().filter(|&&end| end <= at).count(),
                "at {at}"
            );

            next.put("d", "value", None);
            next.save();
            next.assert_is_on_disk();
        }
    }
}

#[test]
fn a_journal_counts_only_beside_its_own_snapshot() {
    let mut pod = Pod::new();
    pod.save();
    pod.put("key", "value", None);
    pod.save();

    let mut older_release = Pod::new();
    older_release.put("other", "value", None);
    older_release.save();
    pod.disk.replace("", &older_release.disk.read(""));
    assert_eq!(Pod::start(&pod.disk, 2).values(), older_release.values());

    // The pod notices, and does not write on for nothing.
    pod.put("next", "value", None);
    pod.save();
    pod.assert_is_on_disk();
}

#[test]
fn the_last_save_leaves_everything_in_the_snapshot() {
    let mut pod = Pod::new();
    pod.save();
    pod.put("key", "value", None);
    pod.save();
    assert_eq!(pod.disk.names(), ["", ".journal"]);

    assert!(pod.try_save(Occasion::Exit));
    assert_eq!(pod.disk.names(), [""]);
    let alone = read_snapshot(&mut &pod.disk.read("")[..], "default", store(2), WALL_MS);
    assert_eq!(alone.expect("it is whole").store.root(), pod.process.store.root());
}

#[test]
fn what_lasts_is_due_within_a_second_and_renewals_within_the_interval() {
    let [soon, later] = [Some(750), Some(INTERVAL_MS)];
    let minute = Some(60_000);
    for (before, ttl_ms, due_ms) in [
        (None, None, soon),
        (None, minute, soon),
        (None, Some(6_000), later),
        (Some(minute), minute, later),
        (Some(minute), Some(6_000), soon),
        (Some(minute), None, soon),
        (Some(None), Some(6_000), soon),
        (Some(Some(3_600_000)), Some(3_600_000), soon),
    ] {
        let mut pod = Pod::new();
        before.inspect(|&ttl_ms| pod.put("key", "before", ttl_ms));
        pod.save();
        assert_eq!(pod.due_in_ms(), None, "an idle pod writes nothing");

        pod.put("key", "after", ttl_ms);
        assert_eq!(pod.due_in_ms(), due_ms, "{before:?} {ttl_ms:?}");
        pod.process.store.delete("key", WALL_MS);
        assert_eq!(pod.due_in_ms(), soon);
    }

    let explicit =
        Saver::new("default", SaveInterval::Chosen { ms: 5_000 }, &store(1), Default::default());
    assert_eq!(explicit.due_ms(Urgency::Soon), Some(5_000));
}

#[test]
fn the_bytes_written_follow_the_changes_and_not_the_map() {
    let written_in_hours = |keys: usize| {
        let mut pod = Pod::new();
        pod.fill(keys, 1_000);
        pod.save();
        let before = pod.disk.written_bytes();
        for second in 0..4 * 3_600 {
            pod.put("alive", "10.0.0.17:9000", Some(6_000));
            if second % 60 == 0 {
                pod.put("flag", second.to_string(), None);
            }
            pod.tick();
        }
        pod.disk.written_bytes() - before
    };
    let small = written_in_hours(3_000);
    assert!(small < 200_000, "{small}");
    assert!(written_in_hours(30_000) < small * 11 / 10);
}

#[test]
fn a_volume_of_twice_the_map_is_enough() {
    for (keys, value_bytes) in [(5_000, 10), (3_000, 1_000), (30, 100_000)] {
        for is_limit_visible in [true, false] {
            let mut pod = Pod::new();
            pod.fill(keys, value_bytes);
            // With values this large, not even two snapshots fit without the room for their trailers.
            let twice = 2 * pod.process.store.bytes() + if keys < 100 { 8_000 } else { 0 };
            if is_limit_visible {
                pod.disk.set_capacity(twice);
            }

            for round in 0..100 {
                pod.fill(1 + round * keys / 2_000, value_bytes);
                pod.save();
            }
            pod.assert_is_on_disk();
            // A limit that only the kubelet knows is kept too, unless the values are large.
            assert!(pod.disk.peak_bytes() <= twice + twice / 16, "{keys} keys");
            assert!(pod.disk.peak_bytes() <= twice || value_bytes > 100, "{keys} keys");
        }
    }
}

#[test]
fn a_journal_gives_way_to_a_snapshot_for_which_there_is_no_other_room() {
    let mut pod = Pod::new();
    pod.fill(100, 1_000);
    pod.save();
    pod.fill(50, 1_000);
    pod.save();
    pod.disk.set_capacity(2 * pod.process.store.bytes());

    pod.put("key", "value", None);
    pod.save();
    assert_eq!(pod.disk.names(), [""]);
    pod.assert_is_on_disk();
}

#[test]
fn a_failed_save_keeps_the_files_and_is_repeated_ever_more_slowly() {
    let mut pod = Pod::new();
    pod.put("old", "value", None);
    pod.save();
    pod.disk.set_capacity(0);
    pod.put("new", "value", None);
    for pause_ms in [750, 1_500, 3_000, 6_000, 12_000, 24_000, 30_000, 30_000] {
        assert!(!pod.try_save(Occasion::Running));
        assert_eq!(pod.due_in_ms(), Some(pause_ms));
        assert_eq!(Pod::start(&pod.disk, 2).values().len(), 1);
    }

    pod.disk.set_capacity(1 << 20);
    pod.save();
    pod.assert_is_on_disk();
}

#[test]
fn an_entry_that_is_gone_without_a_record_stays_gone() {
    let mut pod = Pod::new();
    pod.fill(2, 10);
    pod.save();

    // Dropped after an isolation.
    pod.process.store.purge("key 0");
    pod.tick();
    pod.assert_is_on_disk();

    // Its tombstone runs out before the next save.
    pod.process.store.delete("key 1", WALL_MS);
    pod.process.uptime_ms += 2 * ROOMY.tombstone_ttl_ms;
    pod.tick();
    assert_eq!(pod.process.store.root().count, 0);
    pod.assert_is_on_disk();
}

#[test]
fn a_clock_at_1970_brings_no_expired_value_of_the_journal_back() {
    let mut pod = Pod::new();
    for second in 0..200 {
        if second < 100 {
            pod.put(&format!("window {second}"), "1", Some(40_000));
        }
        pod.tick();
    }
    assert!(pod.disk.read(".journal").len() > 5_000 && pod.due_in_ms().is_none());
    assert_eq!(Pod::start_as(&pod.disk, 2, "default", ROOMY, 0).values().len(), 0);
}

#[test]
fn a_deletion_that_no_peer_has_had_outlasts_its_time_and_a_power_cut() {
    let mut pod = Pod::new();
    pod.put("key", "value", None);
    pod.save();
    pod.process.store.record_all_delivered(0);
    assert!(pod.process.store.delete("key", WALL_MS).is_some());

    pod.process.uptime_ms += 2 * ROOMY.tombstone_ttl_ms;
    pod.put("later", "value", None);
    pod.tick();
    assert!(!pod.disk.read(".journal").is_empty() && pod.due_in_ms().is_none());

    let next = Pod::start_as(&pod.disk, 2, "default", ROOMY, pod.process.wall_ms());
    assert_eq!(next.process.store.tombstones(), 1);
}

#[test]
fn the_journal_vouches_for_no_entry_that_it_lacks() {
    for arrives_at in 0..12 {
        for steps in 0..12 {
            let mut pod = Pod::new();
            pod.save();
            pod.fill(4, 10_000);
            let mut writer = store(7);
            let _ = writer.put("late", Vec::new(), None, WALL_MS);
            let mut step = 0;
            pod.process.meanwhile = Some(Box::new(move |store, wall_ms| {
                step += 1;
                if step == arrives_at {
                    (0..2).for_each(|_| drop(exchange(store, &mut writer, wall_ms)));
                    assert!(store.seen_revisions.revision_of(7).is_some());
                }
            }));
            pod.disk.cut_after(steps);
            let is_done = pod.try_save(Occasion::Running) && pod.try_save(Occasion::Running);

            pod.disk.reboot(&mut Rng::with_seed(steps));
            let next = Pod::start(&pod.disk, 2);
            let vouches = next.process.store.seen_revisions.revision_of(7).is_some();
            assert!(!vouches || next.values().contains_key("late"), "{arrives_at} {steps}");
            assert!(vouches || !is_done || !(1..8).contains(&arrives_at), "{arrives_at} {steps}");
        }
    }
}

/// A restored pod calls a peer, and returns how many entries it has dropped.
fn rejoin(pod: &mut Pod, peer: &mut Store) -> u64 {
    let me = pod.process.recovery.amend_identity(member());
    exchange_as((&mut pod.process.store, me), (peer, member()), WALL_MS).initiator.purged
}

#[test]
fn a_pod_drops_from_its_journal_what_a_peer_has_had_and_deleted_and_nothing_else() {
    let mut pod = Pod::new();
    pod.save();
    pod.fill(3, 10);
    pod.save();
    let mut witness = store(7);
    (0..2).for_each(|_| drop(exchange(&mut witness, &mut pod.process.store, WALL_MS)));
    witness.purge("key 0");

    for id in 2..30 {
        pod = Pod::start(&pod.disk, id);
        pod.put(&format!("boot {id}"), "", None);
        pod.save();
    }
    assert!(pod.disk.read("").len() < 200, "all of it is in the journal");
    pod = Pod::start(&pod.disk, 100);
    assert_eq!(rejoin(&mut pod, &mut witness), 1);
    assert_eq!(pod.values().len(), 2 + 28);
}

/// Leaves a snapshot, and a journal with one more key.
fn good_files() -> Pod {
    let mut pod = Pod::new();
    pod.fill(100, 100);
    pod.save();
    pod.put("flag", "on", None);
    pod.save();
    pod
}

const TINY: Limits = Limits { max_store_bytes: 2_000, ..ROOMY };

#[test]
fn files_that_were_set_aside_come_back_with_what_was_saved_meanwhile_whenever_the_power_fails() {
    for steps in 0.. {
        let good = good_files();
        let mut mistaken = Pod::start_as(&good.disk, 2, "default", TINY, WALL_MS + 1_000);
        assert_eq!(mistaken.rejected, [": it does not fit into MAX_STORE_BYTES"]);
        mistaken.put("key 0", "meanwhile", None);
        mistaken.save();
        assert_eq!(good.disk.names(), ["", ".aside-1", ".aside-1.journal"]);

        let mut expected = good.values();
        expected.extend(mistaken.values());
        let mut corrected = Pod::start(&good.disk, 3);
        assert_eq!(corrected.values(), expected);
        good.disk.cut_after(steps);
        let is_done = corrected.try_save(Occasion::Running);
        corrected.assert_is_on_disk();
        if is_done {
            return assert_eq!(good.disk.names(), [""]);
        }
    }
}

#[test]
fn a_power_cut_while_files_are_set_aside_loses_neither() {
    for (steps, seed) in (0..8).flat_map(|steps| (0..20).map(move |seed| (steps, seed))) {
        let good = good_files();
        good.disk.cut_after(steps);
        Pod::start_as(&good.disk, 2, "typo", ROOMY, WALL_MS).try_save(Occasion::Running);
        good.disk.reboot(&mut Rng::with_seed(seed));
        assert!(Pod::start(&good.disk, 3).values() == good.values(), "{steps} {seed}");
    }
}

#[test]
fn a_file_that_comes_back_loses_what_peers_have_deleted_meanwhile() {
    let mut good = good_files();
    let mut witness = store(7);
    (0..2).for_each(|_| drop(exchange(&mut witness, &mut good.process.store, WALL_MS)));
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
    let snapshot = good.disk.read("");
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
