//! A shared volume gets back to normal by itself: files are merged when they are found, and go once
//! their contents are saved elsewhere on the volume.

use super::pod::{JOURNAL, Pod, ROOMY, SNAPSHOT, Start, USUAL};
use super::sharing::{FEW_SECONDS_MS, FORGETFUL, OWN};
use super::volume_sharers::{Health, Locks, SURVEY_MS, Sharers};
use crate::support::{seen, sized};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{Rejection, SaveOutcome, SaveReason, Volume};
use gossip_sidecar::internals::core::store::{Limits, WallTime};

fn keys(pod: &Pod) -> Vec<String> {
    pod.values().into_keys().collect()
}

/// Three pods with the key `deleted`. The third is cut off, writes `new`, deletes `deleted`, saves
/// that under another name, and is gone. The first two are frozen meanwhile.
fn with_files_of_a_gone_pod(start: Start) -> Sharers {
    let mut group = Sharers::started_as(3, Locks::Work, start);
    group.pod(1).put("deleted", "value", None);
    group.run_for(2_000);

    group.sharer(1).health = Health::Frozen;
    group.sharer(2).health = Health::Frozen;
    group.pod(3).put("new", "value", None);
    group.pod(3).delete("deleted");
    group.stop(3);

    assert_eq!(group.snapshots(), [SNAPSHOT, OWN]);
    group
}

fn resume_all(group: &mut Sharers) {
    group.pods.values_mut().for_each(|sharer| sharer.health = Health::Well);
}

#[test]
fn an_idle_group_gets_what_a_gone_pod_has_saved() {
    let mut group = with_files_of_a_gone_pod(USUAL);
    resume_all(&mut group);
    group.run_for(SURVEY_MS);

    assert_eq!([keys(group.pod(1)), keys(group.pod(2))], [["new"]; 2]);
    group.assert_heals("");
}

#[test]
fn it_does_so_even_while_the_holder_hangs() {
    let mut group = with_files_of_a_gone_pod(USUAL);
    group.sharer(2).health = Health::Well;
    group.run_for(SURVEY_MS);

    assert_eq!(keys(group.pod(2)), ["new"]);
}

#[test]
fn the_next_holder_gets_what_a_cut_off_holder_has_saved() {
    let mut group = Sharers::new(2, Locks::Work);
    group.sharer(1).health = Health::CutOff;
    group.pod(1).put("theirs", "value", None);
    group.stop(1);
    group.run_for(100);

    assert_eq!(keys(group.pod(2)), ["theirs"]);
    assert_eq!(group.pod(2).moved_files(), [""; 0]);
    group.assert_heals("");
}

#[test]
fn old_writes_are_a_problem_in_every_pod_until_any_pod_starts() {
    let mut group = with_files_of_a_gone_pod(FORGETFUL);
    group.run_for(FORGETFUL.limits.tombstone_ttl_ms / 2);
    resume_all(&mut group);
    group.run_for(100_000);

    for id in [1, 2] {
        assert_eq!(group.pod(id).faults(), [format!("{OWN}: {}", Rejection::TooOld)]);
        assert_eq!(keys(group.pod(id)), [""; 0], "the deletion does not wait");
    }
    assert_eq!(group.snapshots(), [SNAPSHOT, OWN]);

    group.start_pod();
    group.run_for(SURVEY_MS);
    assert_eq!([group.pod(1).faults(), group.pod(2).faults()], [[""; 0]; 2]);
    assert_eq!(keys(group.pod(1)), ["new"]);
    group.assert_heals("");
}

#[test]
fn a_problem_ends_when_its_file_is_deleted() {
    let mut group = with_files_of_a_gone_pod(FORGETFUL);
    group.run_for(FORGETFUL.limits.tombstone_ttl_ms / 2);
    resume_all(&mut group);
    group.run_for(SURVEY_MS);
    assert_eq!(group.pod(2).faults().len(), 1);

    group.disk.remove(OWN).expect("it is there");
    group.run_for(SURVEY_MS);
    assert_eq!([group.pod(1).faults(), group.pod(2).faults()], [[""; 0]; 2]);
}

/// A pod that starts on an empty volume, and then finds the snapshot of `writer` there.
fn finding_files_of(writer: &mut Pod, start: Start) -> Pod {
    assert!(writer.try_save(SaveReason::Exit));

    let mut finder = Pod::start_as(&Default::default(), 9, start);
    finder.save();
    finder.disk.replace(OWN, &writer.disk.read(SNAPSHOT));
    finder
}

fn survey(pod: &mut Pod) {
    (0..SURVEY_MS.div_ceil(1_000)).for_each(|_| pod.tick());
}

#[test]
fn each_record_is_judged_by_its_own_age() {
    let hour_ms = ROOMY.tombstone_ttl_ms;
    let mut writer = Pod::new();
    for (key, after_ms) in [("old", 0), ("recent", hour_ms / 2), ("future", hour_ms / 2)] {
        writer.process.uptime_ms += after_ms;
        writer.put(key, "value", None);
    }

    let start = Start { wall: USUAL.wall + hour_ms / 2 + 60_000, ..USUAL };
    let mut finder = finding_files_of(&mut writer, start);
    survey(&mut finder);
    assert_eq!((keys(&finder), finder.faults().len()), (vec!["recent".to_owned()], 1));

    let mut at_1970 =
        finding_files_of(&mut writer, Start { wall: WallTime::from_unix_ms(0), ..USUAL });
    survey(&mut at_1970);
    assert_eq!((keys(&at_1970).len(), at_1970.faults().len()), (0, 1));
}

#[test]
fn a_recent_value_stays_out_if_the_pod_has_provably_deleted_it() {
    let mut writer = Pod::new();
    writer.put("deleted", "value", None);
    let revision = writer.store().set_checkpoint();
    writer.process.uptime_ms += 10;
    writer.put("later", "value", None);

    let mut finder = finding_files_of(&mut writer, USUAL);
    finder.store().record_seen(seen(1, revision), USUAL.wall);
    survey(&mut finder);
    assert_eq!((keys(&finder), finder.faults()), (vec!["later".to_owned()], vec![]));
}

#[test]
fn nothing_is_merged_from_a_file_that_is_damaged_or_does_not_fit() {
    let mut writer = Pod::new();
    writer.fill(100, 1_000);

    let small = Start { limits: Limits { max_store_bytes: 50_000, ..ROOMY }, ..USUAL };
    let mut finder = finding_files_of(&mut writer, small);
    survey(&mut finder);
    assert_eq!(finder.faults(), [format!("{OWN}: {}", Rejection::CrowdedOut)]);
    assert_eq!(keys(&finder).len(), 0);

    let mut finder = finding_files_of(&mut writer, USUAL);
    let whole = finder.disk.read(OWN);
    finder.disk.replace(OWN, &whole[..whole.len() - 1]);
    survey(&mut finder);
    assert_eq!((keys(&finder).len(), finder.moved_files()), (0, vec![".rejected".to_owned()]));
}

#[test]
fn a_cut_off_pod_keeps_its_files_for_as_long_as_it_writes() {
    let mut group = Sharers::new(2, Locks::Work);
    group.sharer(2).health = Health::CutOff;
    group.pod(2).put("first", "value", None);
    group.run_for(FEW_SECONDS_MS);

    for second in 0..60 {
        let key = format!("second {second}");
        group.pod(2).put(&key, "value", None);
        group.run_for(1_000);
        assert!(group.after_power_cut().contains_key(&key), "{key}");
    }
    assert!(keys(group.pod(1)).len() > 50);
}

#[test]
fn an_idle_pod_notices_that_its_files_are_gone_and_that_a_journal_is_left_over() {
    let mut pod = Pod::new();
    pod.save();
    pod.put("key", "value", None);
    pod.save();

    pod.disk.rename(JOURNAL, ".aside-4.journal").expect("it is there");
    survey(&mut pod);
    assert_eq!(pod.disk.names(), [SNAPSHOT, ".aside-4.journal"], "the save comes first");
    survey(&mut pod);
    assert_eq!(pod.disk.names(), [SNAPSHOT]);
    pod.assert_is_on_disk();
}

#[test]
fn a_volume_of_twice_the_map_outlasts_a_holder_that_hangs_or_is_cut_off() {
    for health in [Health::Frozen, Health::CutOff] {
        let mut group = Sharers::new(2, Locks::Work);
        group.pod(1).fill(1_000, 950);
        group.run_for(2_000);
        group.fit_volume_to_map();

        group.sharer(1).health = health;
        for second in 0..20 {
            group.pod(2).fill(100 + 15 * second, 950);
            group.run_for(1_000);
        }
        group.pod(2).put("key 0", "last", None);
        group.run_for(FEW_SECONDS_MS);

        assert_eq!(group.after_power_cut()["key 0"], b"last", "{health:?}");
        assert_eq!(group.sharer(2).failures, 0, "{health:?}");
        group.assert_heals(&format!("{health:?}"));
    }
}

#[test]
fn the_holder_saves_again_once_the_pod_that_has_replaced_its_files_is_gone() {
    let mut group = Sharers::new(3, Locks::Work);
    group.pod(1).fill(100, 1_000);
    group.run_for(2_000);
    group.fit_volume_to_map();

    // Pod 2 replaces the current files. Pod 3 later has the room to save beside them.
    for (id, snapshots) in [(2, &[SNAPSHOT][..]), (3, &[SNAPSHOT, OWN])] {
        group.sharer(1).health = Health::Frozen;
        group.pod(id).put("key 0", id.to_string(), None);
        group.run_for(FEW_SECONDS_MS);
        assert_eq!(group.snapshots(), snapshots);

        group.sharer(1).health = Health::Well;
        group.run_for(SURVEY_MS);
        group.kill(2);
        group.disk.set_capacity(1 << 20);
    }
    group.assert_heals("");
}

/// Two pairs of files of 100 kB, on a volume with so much room. Their writers are gone. The current
/// files lack `changed` values of 1 kB, and the others lack one small key.
fn two_pairs_on_a_tight_volume(changed: usize, free_bytes: u64) -> Sharers {
    let mut group = Sharers::new(3, Locks::Work);
    group.pod(1).fill(100, 1_000);
    group.run_for(2_000);

    group.sharer(3).health = Health::Frozen;
    group.sharer(1).health = Health::CutOff;
    group.pod(1).put("only in the current files", "value", None);
    group.pod(1).save();
    group.sharer(1).health = Health::Frozen;

    for key in 0..changed {
        group.pod(2).put(&format!("key {key}"), [b'n'; 1_000], None);
    }
    group.run_for(FEW_SECONDS_MS);
    assert_eq!(group.snapshots(), [SNAPSHOT, OWN]);

    group.disk.fill_up_to(free_bytes);
    group.kill(2);
    group
}

#[test]
fn without_room_for_a_third_pair_the_difference_is_appended_to_either() {
    for (changed, is_holder_back) in [(5, false), (50, false), (5, true), (50, true)] {
        let mut group = two_pairs_on_a_tight_volume(changed, 20_000);
        let saved = group.after_power_cut();

        if !is_holder_back {
            group.kill(1);
        }
        group.assert_heals(&format!("{changed} changes, {is_holder_back}"));
        group.pod(3).delete("healed");
        assert!(group.pod(3).values() == saved);
    }
}

#[test]
fn a_power_cut_at_any_step_of_that_loses_nothing() {
    for changed in [5, 50] {
        let saved = two_pairs_on_a_tight_volume(changed, 20_000).after_power_cut();
        for steps in (0..).step_by(sized(5, 1)) {
            assert!(steps < 200, "{changed} changes: the recovery never ends");
            let group = two_pairs_on_a_tight_volume(changed, 20_000);
            let mut pod = Pod::start_as(&group.disk, 4, group.start);

            group.disk.cut_after(steps);
            for _ in 0..2 {
                pod.try_save(SaveReason::Running);
                pod.process.uptime_ms += SURVEY_MS;
                pod.survey_if_due();
            }
            pod.put("key 99", [b'v'; 1_000], None);
            let is_done = matches!(pod.save_as(SaveReason::Running), Ok(SaveOutcome::Written));

            group.disk.reboot(&mut Rng::with_seed(steps));
            let restored = Pod::start_as(&group.disk, 5, group.start).values();
            assert!(restored == saved, "{changed} changes, cut after {steps} steps");
            if is_done {
                assert!(steps > 10, "the recovery has only {steps} steps");
                break;
            }
        }
    }
}

#[test]
fn if_not_even_the_difference_fits_both_pairs_stay_and_saving_fails() {
    let mut group = two_pairs_on_a_tight_volume(50, 0);
    let saved = group.after_power_cut();
    group.kill(1);
    group.sharer(3).health = Health::Well;
    group.run_for(60_000);

    assert!(group.sharer(3).failures > 0);
    assert_eq!(group.snapshots(), [SNAPSHOT, OWN]);
    assert!(group.after_power_cut() == saved);

    group.disk.fill_up_to(20_000);
    group.assert_heals("");
}

#[test]
fn files_with_a_key_that_was_deleted_since_are_not_continued() {
    let mut group = Sharers::started_as(2, Locks::Work, FORGETFUL);
    group.pod(1).fill(100, 1_000);
    group.run_for(2_000);

    group.sharer(1).health = Health::Frozen;
    group.pod(2).delete("key 0");
    group.pod(2).store().expiry.note_alone();
    group.run_for(45_000);
    assert!(group.pod(2).try_save(SaveReason::Exit));

    group.disk.fill_up_to(20_000);
    let mut pod = Pod::start_as(&group.disk, 3, group.start);
    assert!(matches!(pod.save_as(SaveReason::Running), Ok(SaveOutcome::AppendedInstead(_))));
    assert_eq!((group.snapshots().len(), group.after_power_cut().len()), (1, 99));
}

#[test]
fn a_pod_that_saves_nothing_also_removes_the_marker_of_damage_that_it_has_reported() {
    let mut group = Sharers::new(1, Locks::Work);
    group.disk.replace(".damage", b"");

    let standby = group.start_pod();
    assert_eq!(group.pod(standby).rejected, ["untold damage"]);
    group.run_for(60_000);
    group.assert_heals("");
}

#[test]
fn adopted_files_prove_no_more_than_their_new_writer_has_had() {
    let group = two_pairs_on_a_tight_volume(5, 20_000);
    let mut pod = Pod::start_as(&group.disk, 4, group.start);
    assert!(matches!(pod.save_as(SaveReason::Running), Ok(SaveOutcome::AppendedInstead(_))));

    let checkpoint_lines = |name| {
        let text = String::from_utf8_lossy(&group.disk.read(name)).into_owned();
        let last_save = text.rsplit("\nnode ").next().expect("there is a save").to_owned();
        last_save.lines().filter(|line| line.starts_with("checkpoint ")).count()
    };
    assert!(checkpoint_lines(JOURNAL) > 0, "those of the previous writer would go on to apply");
}
