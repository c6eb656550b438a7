//! Damaged and mismatched files: what is whole comes back, the rest is kept, and people are told.

use super::pod::{JOURNAL, Pod, SNAPSHOT, Start, USUAL};
use super::{let_witness_see_all, rejoin};
use crate::simulator::forgetful::ForgetfulDisk;
use crate::support::{WALL, exchange, sized, store};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{
    BadJournal, Rejection, SaveReason, Volume, read_records,
};
use std::collections::BTreeMap;

type Values = BTreeMap<String, Vec<u8>>;

/// A pod with a snapshot and four saves in its journal, and where the last of them begins.
fn with_four_saves() -> (Pod, usize) {
    let mut pod = Pod::new();
    pod.put("withdrawn", "on", None);
    pod.put("snapshot", "value", None);
    pod.save();

    // With a receipt, a rewrite has the most steps.
    exchange(&mut pod.process.store, &mut store(7), WALL);
    for key in ["first", "second"] {
        pod.put(key, "value", None);
        pod.save();
    }
    pod.delete("withdrawn");
    pod.save();

    let last_batch = pod.disk.read(JOURNAL).len();
    pod.put("last", "value", None);
    pod.save();
    (pod, last_batch)
}

/// A copy of the disk on which one byte of a file differs.
fn damage(
    disk: &ForgetfulDisk,
    name: &str,
    position: usize,
    change: fn(u8) -> u8,
) -> ForgetfulDisk {
    let mut bytes = disk.read(name);
    bytes[position] = change(bytes[position]);

    let mut copy = disk.copy();
    copy.replace(name, &bytes);
    copy
}

fn flip_in(disk: &ForgetfulDisk, name: &str, word: &str) -> ForgetfulDisk {
    let position = String::from_utf8_lossy(&disk.read(name)).find(word).expect("the word is there");
    damage(disk, name, position, |byte| byte ^ 1)
}

fn is_somewhere(disk: &ForgetfulDisk, bytes: &[u8]) -> bool {
    disk.names().iter().any(|name| disk.read(name) == bytes)
}

/// Asserts the promise for a start from this disk, whose files were `originals` at first: every
/// saved write is back, or else the pod tells, and the files' bytes are still there.
#[track_caller]
fn assert_back_or_told(disk: &ForgetfulDisk, saved: &Values, originals: &[Vec<u8>], context: &str) {
    let next = Pod::start(disk, 99);
    let mut values = next.values();
    values.remove("next");
    if values == *saved {
        return;
    }

    assert!(!next.rejected.is_empty(), "{context}: writes are lost in silence");
    let damaged = &originals[0];
    assert!(is_somewhere(disk, damaged), "{context}: the damaged file is gone");
    for other in &originals[1..] {
        assert!(is_somewhere(disk, other), "{context}: a file that was not read is gone");
    }
}

/// What goes wrong during the recovery.
#[derive(Clone, Copy, Debug)]
enum Mishap {
    PowerCut,
    /// One operation fails, the pod tries again, and then the power fails.
    Error,
    FullDisk,
}

/// Lets a pod recover from the disk, with the mishap at each step in turn.
fn check_recoveries(disk: &ForgetfulDisk, saved: &Values, originals: &[Vec<u8>], context: &str) {
    for mishap in [Mishap::PowerCut, Mishap::Error, Mishap::FullDisk] {
        for step in 0.. {
            let context = format!("{context}, {mishap:?} at step {step}");
            let disk = disk.copy();
            match mishap {
                Mishap::PowerCut => disk.cut_after(step),
                Mishap::Error => disk.fail_after(step),
                Mishap::FullDisk => disk.fill_up_to(step * 50),
            }

            let mut pod = Pod::start(&disk, 2);
            pod.put("next", "value", None);
            let is_saved = pod.try_save(SaveReason::Running);
            let has_struck = match mishap {
                Mishap::PowerCut | Mishap::FullDisk => !is_saved,
                Mishap::Error => !disk.call_off_fault(),
            };
            if matches!(mishap, Mishap::Error) && step % 2 == 0 {
                pod.save();
            }

            disk.reboot(&mut Rng::with_seed(step));
            assert_back_or_told(&disk, saved, originals, &context);
            if !has_struck {
                assert!(step > 2, "{context}: nothing has gone wrong");
                assert!(Pod::start(&disk, 3).values().contains_key("next"), "{context}");
                break;
            }
        }
    }
}

const CHANGES: [fn(u8) -> u8; 4] =
    [|byte| byte ^ 1, |byte| byte ^ 8, |_| 0, |byte| if byte == b'\n' { b' ' } else { b'\n' }];

#[test]
fn damage_at_any_byte_before_the_last_batch_is_told_and_the_file_is_kept() {
    let (pod, last_batch) = with_four_saves();
    let snapshot_bytes = pod.disk.read(SNAPSHOT).len();

    for (name, bytes) in [(JOURNAL, last_batch), (SNAPSHOT, snapshot_bytes)] {
        for position in 0..bytes {
            for change in CHANGES {
                let disk = damage(&pod.disk, name, position, change);
                let damaged = disk.read(name);
                let context = format!("{name:?}, byte {position}");

                let mut next = Pod::start(&disk, 2);
                assert_eq!(next.rejected.len(), 1, "{context}");
                next.save();
                assert!(is_somewhere(&disk, &damaged), "{context}");
                assert_eq!(next.moved_files().len(), 1, "{context}");
                assert_eq!(Pod::start(&disk, 3).values(), next.values(), "{context}");
            }
        }
    }
}

#[test]
fn a_journal_in_which_no_batch_can_be_made_out_is_no_torn_write() {
    let (pod, _) = with_four_saves();
    let snapshot = pod.disk.read(SNAPSHOT);
    let journal = String::from_utf8(pod.disk.read(JOURNAL)).expect("all values are text");

    for (what, garbled) in [
        ("erased flash", vec![0xff; journal.len()]),
        ("copied as text", journal.replace('\n', "\r\n").into()),
        ("later format", journal.replace("journal 1", "journal 2").replace("batch", "save").into()),
    ] {
        let input = [&snapshot[..], &garbled].concat();
        assert!(import(&input, BadJournal::Refuse).1.is_err(), "{what}");

        let disk = disk_with(&[(SNAPSHOT, &snapshot), (JOURNAL, &garbled)]);
        check_recoveries(&disk, &pod.values(), &[garbled], what);
    }
}

#[test]
fn whatever_goes_wrong_in_the_recovery_every_write_is_back_or_its_loss_is_told() {
    let (pod, last_batch) = with_four_saves();
    let saved = pod.values();

    // An odd stride still meets each of the four changes.
    let stride = sized(29, 1);
    for position in (0..last_batch).step_by(stride) {
        let disk = damage(&pod.disk, JOURNAL, position, CHANGES[position % CHANGES.len()]);
        check_recoveries(&disk, &saved, &[disk.read(JOURNAL)], &format!("journal byte {position}"));
    }
    for position in (0..pod.disk.read(SNAPSHOT).len()).step_by(stride) {
        let disk = damage(&pod.disk, SNAPSHOT, position, CHANGES[position % CHANGES.len()]);
        let originals = [disk.read(SNAPSHOT), disk.read(JOURNAL)];
        check_recoveries(&disk, &saved, &originals, &format!("snapshot byte {position}"));
    }
}

#[test]
fn an_error_at_any_step_of_a_start_from_sound_files_loses_nothing() {
    let (pod, _) = with_four_saves();
    for step in 0.. {
        let disk = pod.disk.copy();
        disk.fail_after(step);
        let mut unlucky = Pod::start(&disk, 2);
        unlucky.put("next", "value", None);
        unlucky.try_save(SaveReason::Exit);
        let has_struck = !disk.call_off_fault();

        disk.reboot(&mut Rng::with_seed(step));
        let mut values = Pod::start(&disk, 3).values();
        values.remove("next");
        assert_eq!(values, pod.values(), "error at step {step}");
        if !has_struck {
            return assert!(step > 5);
        }
    }
}

#[test]
fn the_batches_after_a_damaged_one_are_used_where_the_lengths_chain() {
    let (pod, _) = with_four_saves();
    let mut expected = pod.values();
    expected.remove("first");

    let journal = String::from_utf8_lossy(&pod.disk.read(JOURNAL)).into_owned();
    let first_checksum = &journal.lines().nth(1).expect("a batch line").rsplit(' ').next().unwrap();
    for word in ["first", first_checksum] {
        let position = journal.find(word).expect("the word is there");
        let disk =
            damage(&pod.disk, JOURNAL, position, |byte| if byte == b'a' { b'b' } else { b'a' });
        assert_eq!(Pod::start(&disk, 2).values(), expected, "{word}");
    }
}

#[test]
fn what_follows_damage_proves_nothing() {
    let mut pod = Pod::new();
    pod.save();
    let mut writer = store(7);
    let _ = writer.put("theirs", Vec::new(), None, WALL);
    for _ in 0..2 {
        exchange(&mut pod.process.store, &mut writer, WALL);
    }
    pod.save();
    let _ = writer.put("later", Vec::new(), None, WALL);
    for _ in 0..2 {
        exchange(&mut pod.process.store, &mut writer, WALL);
    }
    pod.save();
    assert!(Pod::start(&pod.disk, 2).process.store.proof.version_vector.revision_of(7).is_some());

    // To have seen the writer would tell it that its key was deleted here.
    let next = Pod::start(&flip_in(&pod.disk, JOURNAL, "theirs"), 2);
    assert_eq!(Vec::from_iter(next.values().keys()), ["later"]);
    assert_eq!(next.process.store.proof.version_vector.revision_of(7), None);
}

#[test]
fn what_precedes_damage_still_proves_deletions() {
    let mut pod = Pod::new();
    pod.put("deleted", "value", None);
    pod.save();
    let mut witness = store(7);
    let_witness_see_all(&mut witness, &mut pod);
    witness.purge("deleted");
    for key in ["lost", "kept"] {
        pod.put(key, "value", None);
        pod.save();
    }

    let mut next = Pod::start(&flip_in(&pod.disk, JOURNAL, "lost"), 2);
    assert_eq!(rejoin(&mut next, &mut witness), 1);
    assert_eq!(Vec::from_iter(next.values().keys()), ["kept"]);
}

#[test]
fn a_value_that_looks_like_a_journal_is_never_taken_for_one() {
    let (inner, _) = with_four_saves();
    let mut pod = Pod::new();
    pod.save();
    for (key, value) in [("backup", inner.disk.read(JOURNAL)), ("later", Vec::new())] {
        pod.put(key, value, None);
        pod.save();
    }

    let next = Pod::start(&flip_in(&pod.disk, JOURNAL, "batch"), 2);
    assert_eq!((next.values().len(), next.rejected.len()), (0, 1));
}

#[test]
fn damage_is_told_again_after_a_crash_but_not_after_a_minute_or_a_clean_stop() {
    let (pod, _) = with_four_saves();
    for (uptime_ms, reason, is_told_again) in [
        (1_000, SaveReason::Running, true),
        (61_000, SaveReason::Running, false),
        (1_000, SaveReason::Exit, false),
    ] {
        let mut next = Pod::start(&flip_in(&pod.disk, JOURNAL, "first"), 2);
        next.save();
        next.process.uptime_ms = uptime_ms;
        assert!(next.try_save(reason));
        assert_eq!(!Pod::start(&next.disk, 3).rejected.is_empty(), is_told_again);
    }
}

#[test]
fn repeated_damage_keeps_the_first_file_and_the_last() {
    let mut pod = Pod::new();
    let mut damaged = Vec::new();
    for id in 2..6 {
        pod.save();
        for key in ["lost", "kept"] {
            pod.put(key, id.to_string(), None);
            pod.save();
        }
        pod = Pod::start(&flip_in(&pod.disk, JOURNAL, "lost"), id);
        damaged.push(pod.disk.read(JOURNAL));
    }

    assert!(pod.try_save(SaveReason::Exit));
    assert_eq!(pod.disk.names(), [SNAPSHOT, ".rejected.2.journal", ".rejected.journal"]);
    assert!(is_somewhere(&pod.disk, &damaged[0]) && is_somewhere(&pod.disk, &damaged[3]));
}

/// Who writes the newer of two snapshots.
#[derive(Clone, Copy, Debug)]
enum Successor {
    SameProcess,
    Restarted,
    /// It has started from the older snapshot alone, as version 0.2.0 does.
    RolledBack,
    /// It has never read the files, but has met their writer.
    Peer,
}

/// The snapshot and the journal of two generations of files. All writes go to the same key.
fn two_generations(successor: Successor) -> [(Vec<u8>, Vec<u8>); 2] {
    let write_journal = |pod: &mut Pod| {
        for value in ["one", "two"] {
            pod.put("key", value, None);
            pod.save();
        }
        (pod.disk.read(SNAPSHOT), pod.disk.read(JOURNAL))
    };

    let mut first = Pod::new();
    first.save();
    let mut pod = Pod::start(&first.disk, 2);
    let older = write_journal(&mut pod);

    let later = Start { wall: WALL + 1_000, ..USUAL };
    match successor {
        Successor::SameProcess => {}
        Successor::Restarted => pod = Pod::start_as(&pod.disk, 3, later),
        Successor::RolledBack => {
            pod.disk.remove(JOURNAL).expect("it is there");
            pod = Pod::start_as(&pod.disk, 3, later);
        }
        Successor::Peer => {
            let mut peer = Pod::start_as(&ForgetfulDisk::default(), 3, later);
            pod.process.uptime_ms += 1_000;
            for _ in 0..2 {
                exchange(peer.store(), pod.store(), later.wall);
            }
            pod = peer;
        }
    }

    pod.put("key", "between", None);
    assert!(pod.try_save(SaveReason::Exit));
    [older, write_journal(&mut pod)]
}

fn disk_with(files: &[(&str, &[u8])]) -> ForgetfulDisk {
    let mut disk = ForgetfulDisk::default();
    files.iter().for_each(|(name, bytes)| disk.replace(name, bytes));
    disk
}

/// The values of the records that an import would write, and what it says about them.
fn import(
    input: &[u8],
    bad_journal: BadJournal,
) -> (Vec<String>, Result<Option<Rejection>, Rejection>) {
    let mut values = Vec::new();
    let read = read_records(&mut &*input, bad_journal, &mut |record| {
        values.extend(record.value().map(|value| String::from_utf8_lossy(value).into_owned()));
        Ok(())
    });
    (values, read)
}

const SUCCESSORS: [Successor; 4] =
    [Successor::SameProcess, Successor::Restarted, Successor::RolledBack, Successor::Peer];

#[test]
fn an_older_journal_is_ignored_in_silence() {
    for successor in SUCCESSORS {
        let [(_, journal), (snapshot, _)] = two_generations(successor);
        let mut pod = Pod::start(&disk_with(&[(SNAPSHOT, &snapshot), (JOURNAL, &journal)]), 9);
        assert_eq!(pod.rejected, [""; 0], "{successor:?}");
        assert_eq!(pod.values()["key"], b"between");

        pod.put("next", "value", None);
        pod.save();
        assert_eq!(pod.disk.names(), [SNAPSHOT, JOURNAL]);
        pod.assert_is_on_disk();

        for bad_journal in [BadJournal::Refuse, BadJournal::Salvage] {
            let (values, read) = import(&[&snapshot[..], &journal].concat(), bad_journal);
            assert!(values == ["between"] && matches!(read, Ok(None)), "{successor:?}");
        }
    }
}

#[test]
fn a_journal_that_is_newer_than_its_snapshot_or_has_none_is_told_and_kept() {
    for successor in SUCCESSORS {
        let [(snapshot, _), (_, journal)] = two_generations(successor);
        let saved = Values::from([("key".into(), b"two".into())]);

        let beside_older = disk_with(&[(SNAPSHOT, &snapshot), (JOURNAL, &journal)]);
        for disk in [beside_older, disk_with(&[(JOURNAL, &journal)])] {
            check_recoveries(&disk, &saved, &[disk.read(JOURNAL)], &format!("{successor:?}"));

            let input = [disk.read(SNAPSHOT), journal.clone()].concat();
            assert!(import(&input, BadJournal::Refuse).1.is_err());
            let (values, read) = import(&input, BadJournal::Salvage);
            assert!(values == ["one", "two"] && matches!(read, Ok(Some(_))), "{successor:?}");
        }
    }
}

#[test]
fn a_journal_without_its_aside_snapshot_is_told_and_kept_unless_the_map_has_all_of_it() {
    let (mut pod, _) = with_four_saves();
    let journal = pod.disk.read(JOURNAL);
    let beside_snapshot_of = |pod: &Pod| {
        disk_with(&[(SNAPSHOT, &pod.disk.read(SNAPSHOT)), (".aside-4.journal", &journal)])
    };

    let disk = beside_snapshot_of(&pod);
    check_recoveries(&disk, &pod.values(), &[pod.disk.read(JOURNAL)], "a lone journal");
    let mut next = Pod::start(&disk, 2);
    next.put("next", "value", None);
    next.save();
    assert_eq!(next.moved_files(), [".rejected.journal"]);

    pod.store().purge("first");
    assert!(pod.try_save(SaveReason::Exit));
    assert_eq!(Pod::start(&beside_snapshot_of(&pod), 3).rejected, [""; 0]);
}

#[test]
fn an_import_refuses_damage_at_any_byte_before_the_last_batch() {
    let (pod, last_batch) = with_four_saves();
    for position in 0..last_batch {
        let disk = damage(&pod.disk, JOURNAL, position, CHANGES[position % CHANGES.len()]);
        let input = [disk.read(SNAPSHOT), disk.read(JOURNAL)].concat();
        assert!(import(&input, BadJournal::Refuse).1.is_err(), "byte {position}");
        assert!(matches!(import(&input, BadJournal::Salvage).1, Ok(Some(_))), "byte {position}");
    }
}
