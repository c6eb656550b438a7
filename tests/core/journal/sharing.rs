//! Pods that share a volume: one saves for all, and each answers for its own writes.

use super::pod::{Pod, ROOMY, SNAPSHOT, Start, USUAL};
use super::volume_sharers::{Health, Locks, SURVEY_MS, Sharers, TICK_MS};
use crate::support::sized;
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{Rejection, SaveOutcome, SaveReason};
use gossip_sidecar::internals::core::store::{Limits, SaveInterval};

/// By then a pod has saved its write itself.
pub const FEW_SECONDS_MS: u64 = 4_500;

/// The first name that a pod saves to by itself.
pub const OWN: &str = ".aside-4";

/// Tombstones last for ten seconds.
pub const FORGETFUL: Start =
    Start { limits: Limits { tombstone_ttl_ms: 10_000, ..ROOMY }, ..USUAL };

fn writers(group: &Sharers) -> Vec<u32> {
    group.pods.iter().filter(|(_, sharer)| sharer.writes > 0).map(|(&id, _)| id).collect()
}

fn forget_writes(group: &mut Sharers) {
    group.pods.values_mut().for_each(|sharer| sharer.writes = 0);
}

#[test]
fn while_all_is_well_one_pod_writes_and_nothing_is_overdue() {
    let chosen = Start { interval: SaveInterval::Chosen { ms: 40_000 }, ..USUAL };
    for (locks, start) in [(Locks::Work, USUAL), (Locks::Work, chosen), (Locks::Missing, USUAL)] {
        let mut group = Sharers::started_as(3, locks, start);
        group.pod(2).fill(200, 100);
        group.run_for(50_000);
        group.disk.set_capacity(2 * group.pods[&1].pod.process.store.bytes() + 100_000);
        forget_writes(&mut group);

        for tick in 0..2_400_u32 {
            let pod = group.pod(1 + tick % 3);
            match tick / 400 {
                0 => pod.put("hot", tick.to_string(), None),
                1 => pod.put("heartbeat", "", Some(60_000)),
                2 if tick % 7 == 0 => pod.put(&format!("brief {tick}"), "", Some(2_000)),
                3 if tick % 2 == 0 => pod.put("lease", "", Some(5_000)),
                3 => pod.delete("lease"),
                4 if tick % 37 == 0 => pod.put(&format!("key {tick}"), "", None),
                _ => {}
            }
            group.run_for(TICK_MS);

            for sharer in group.pods.values_mut() {
                assert!(sharer.pod.store().dirty.overdue_ms() <= 1_500, "{locks:?}, tick {tick}");
                assert_eq!(sharer.failures, 0);
            }
        }

        assert_eq!(writers(&group).len(), 1, "{locks:?}");
        assert_eq!(group.snapshots(), [SNAPSHOT]);
    }
}

#[test]
fn a_standby_reads_only_what_is_new_and_only_for_its_own_writes() {
    let mut group = Sharers::new(2, Locks::Work);
    let read_at_start = group.disk.read_bytes();
    group.pod(1).fill(1_000, 1_000);
    group.run_for(20_000);
    assert_eq!((group.disk.read_bytes(), group.pod(2).due_in_ms()), (read_at_start, None));

    for round in 0..20 {
        let read_before = group.disk.read_bytes();
        group.pod(2).put("key", round.to_string(), None);
        group.run_for(2_000);
        assert!(round == 0 || group.disk.read_bytes() - read_before < 1_000);
    }
}

#[test]
fn a_pod_saves_itself_what_the_holder_does_not_and_stops_when_that_is_back() {
    for (health, ttl_ms) in
        [(Health::Frozen, None), (Health::CutOff, None), (Health::Frozen, Some(60_000))]
    {
        let mut group = Sharers::new(3, Locks::Work);
        group.sharer(1).health = health;

        group.pod(2).put("first", "value", ttl_ms);
        group.run_for(FEW_SECONDS_MS);
        assert!(group.after_power_cut().contains_key("first"), "{health:?}");

        // From then on it takes a second, also for the writes of the third pod.
        for id in [2, 3, 2, 3] {
            let key = format!("at {}", group.wall().unix_ms());
            group.pod(id).put(&key, "value", None);
            group.run_for(1_000);
            assert!(group.after_power_cut().contains_key(&key), "{health:?}");
        }
        assert_eq!(group.snapshots(), [SNAPSHOT, OWN]);

        group.assert_heals(&format!("{health:?}"));
        assert_eq!(writers(&group), [1]);
    }
}

#[test]
fn a_key_that_keeps_changing_is_not_waited_for_without_end() {
    let mut group = Sharers::new(2, Locks::Work);
    group.sharer(1).health = Health::Frozen;
    for tick in 0..FEW_SECONDS_MS / TICK_MS {
        group.pod(2).put("hot", tick.to_string(), None);
        group.run_for(TICK_MS);
    }
    assert!(group.after_power_cut().contains_key("hot"));
    group.assert_heals("");
}

#[test]
fn renewals_reach_the_disk_whenever_the_holder_fails() {
    for health in [Health::Frozen, Health::CutOff] {
        for fails_after_s in (0..70).step_by(7) {
            let mut group = Sharers::new(2, Locks::Work);
            for _ in 0..=fails_after_s {
                group.pod(2).put("session", "old", Some(300_000));
                group.run_for(1_000);
            }
            assert_eq!(writers(&group), [1]);

            group.sharer(1).health = health;
            group.pod(2).put("session", "new", Some(300_000));
            group.pod(2).put("brief", "", Some(2_000));
            group.run_for(30_000 + FEW_SECONDS_MS);

            assert_eq!(group.after_power_cut()["session"], b"new", "after {fails_after_s} s");
            assert_eq!(group.pod(2).store().dirty.overdue_ms(), 0);
            group.assert_heals(&format!("after {fails_after_s} s"));
        }
    }
}

#[test]
fn a_renewal_that_nobody_can_save_is_overdue() {
    let mut group = Sharers::new(2, Locks::Work);
    group.pod(2).put("session", "old", Some(300_000));
    group.run_for(2_000);

    group.sharer(1).health = Health::Frozen;
    group.disk.fill_up_to(0);
    group.pod(2).put("session", "new", Some(300_000));
    group.run_for(70_000);

    assert!(group.sharer(2).failures > 0);
    assert_eq!(group.pod(2).store().dirty.overdue_ms(), 40_000);

    group.disk.set_capacity(1 << 20);
    group.assert_heals("");
}

#[test]
fn renewals_make_no_second_writer_whatever_becomes_of_their_keys() {
    let chosen = [100, 5_000, 40_000].map(|ms| SaveInterval::Chosen { ms });
    let intervals = [&chosen[..], &[USUAL.interval]].concat().repeat(sized(1, 4));
    for (seed, interval) in (0..).zip(intervals) {
        let mut rng = Rng::with_seed(seed);
        let mut group = Sharers::started_as(3, Locks::Work, Start { interval, ..FORGETFUL });

        for _ in 0..sized(30, 60) {
            let key = format!("key {}", rng.u8(..3));
            let ttl_ms = rng.choice([2_000, 31_000, 60_000, 300_000]);
            match rng.u8(..8) {
                0 => group.pod(1).delete(&key),
                // This replaces the journal by a snapshot.
                1 => assert!(group.pod(1).try_save(SaveReason::Exit)),
                _ => group.pod(rng.u32(1..=3)).put(&key, "", ttl_ms),
            }
            group.run_for(rng.u64(1..10_000));
        }
        assert_eq!(writers(&group), [1], "seed {seed}");
    }
}

#[test]
fn a_write_that_the_holder_has_not_synced_does_not_count_as_saved() {
    for steps in 0..6 {
        let mut group = Sharers::new(2, Locks::Work);
        group.pod(2).put("key", "value", None);
        let record = group.pod(2).store().entry("key").expect("just written").clone();
        let wall = group.wall();
        let _ = group.pod(1).store().merge(record, wall);

        // The holder hangs in the middle of its save, and never gets to undo it.
        group.disk.cut_after(steps);
        group.pod(1).try_save(SaveReason::Running);
        group.disk.resume();
        group.sharer(1).health = Health::Frozen;

        group.run_for(FEW_SECONDS_MS);
        for _ in 0..5 {
            group.run_for(TICK_MS);
            assert!(group.after_power_cut().contains_key("key"), "hangs after {steps} steps");
        }
        group.assert_heals(&format!("hangs after {steps} steps"));
    }
}

#[test]
fn a_write_that_has_waited_for_the_old_holder_does_not_wait_again_at_the_take_over() {
    let mut group = Sharers::new(2, Locks::Work);
    group.sharer(1).health = Health::CutOff;
    group.pod(1).put("theirs", "value", None);
    group.pod(2).put("ours", "value", None);
    group.run_for(2_000);

    group.kill(1);
    group.run_for(1_000);
    assert_eq!(group.after_power_cut().len(), 2);
    group.assert_heals("");
}

#[test]
fn a_slow_holder_makes_no_second_writer() {
    let mut group = Sharers::new(2, Locks::Work);
    forget_writes(&mut group);

    // The holder gets to save every 1.5 s, as on a slow card.
    for tick in 0..1_200 {
        let is_saving = (tick * TICK_MS).is_multiple_of(1_500);
        group.sharer(1).health = if is_saving { Health::Well } else { Health::Frozen };
        group.pod(2).put(&format!("key {tick}"), "", None);
        group.run_for(TICK_MS);
    }
    assert_eq!(writers(&group), [1]);
}

#[test]
fn a_write_that_looks_like_a_renewal_to_the_holder_makes_no_second_writer() {
    let mut group = Sharers::new(2, Locks::Work);
    for _ in 0..2 {
        // Of these two, only the second reaches the holder.
        group.pod(2).delete("lease");
        group.pod(2).put("lease", "", Some(60_000));
        group.run_for(10_000);
    }
    assert_eq!(group.sharer(2).writes, 0);
}

#[test]
fn a_deletion_that_only_the_old_holder_has_saved_is_kept() {
    let mut group = Sharers::new(2, Locks::Work);
    group.pod(1).put("key", "value", None);
    group.run_for(2_000);
    group.sharer(1).health = Health::CutOff;
    group.pod(1).delete("key");
    group.stop(1);

    group.run_for(FEW_SECONDS_MS);
    assert_eq!(group.after_power_cut().len(), 0);
    group.assert_heals("");
}

#[test]
fn a_rollout_sets_nothing_aside() {
    for locks in [Locks::Work, Locks::Missing] {
        let mut group = Sharers::started_as(2, locks, FORGETFUL);
        for old in 1..10 {
            let new = group.start_pod();
            group.pod(new).put(&format!("by {new}"), "", None);
            group.pod(old).delete(&format!("by {old}"));
            group.run_for(3_000);

            group.pod(old).put("last word", old.to_string(), None);
            group.run_for(TICK_MS);
            assert!(group.stop(old) <= 2_100);
            group.run_for(FEW_SECONDS_MS);

            assert_eq!(group.snapshots(), [SNAPSHOT], "{locks:?}");
            assert_eq!(group.after_power_cut(), group.pod(new).values());
        }
        group.assert_heals(&format!("{locks:?}"));
    }
}

#[test]
fn a_standby_exits_only_once_its_writes_are_on_disk() {
    let chosen = Start { interval: SaveInterval::Chosen { ms: 3_600_000 }, ..USUAL };
    for (health, start) in [(Health::Well, USUAL), (Health::Frozen, USUAL), (Health::Well, chosen)]
    {
        let mut group = Sharers::started_as(2, Locks::Work, start);
        group.sharer(1).health = health;
        group.pod(2).put("key", "value", None);

        assert!(group.stop(2) <= 2_100);
        assert!(group.after_power_cut().contains_key("key"), "{health:?}");
        if matches!(start.interval, SaveInterval::Default { .. }) {
            group.assert_heals(&format!("{health:?}"));
        }
    }
}

#[test]
fn a_stale_file_brings_no_deleted_key_back() {
    // The stale files are the current ones if their writer hangs, and others if theirs does.
    for (stale, fresh) in [(1, 2), (2, 1)] {
        let mut group = Sharers::started_as(2, Locks::Work, FORGETFUL);
        group.pod(1).put("deleted", "value", None);
        group.pod(1).put("kept", "value", None);
        group.run_for(2_000);

        group.sharer(stale).health = Health::CutOff;
        group.pod(stale).put("only in the stale file", "value", None);
        group.run_for(FEW_SECONDS_MS);
        group.sharer(stale).health = Health::Frozen;

        group.pod(fresh).delete("deleted");
        for is_rewritten in [false, true] {
            group.pod(fresh).store().expiry.note_alone();
            group.run_for(45_000);
            assert_eq!(group.pod(fresh).store().tombstones(), 0);
            group.pod(fresh).put("later", "value", None);
            let reason = if is_rewritten { SaveReason::Exit } else { SaveReason::Running };
            assert!(matches!(group.pod(fresh).save_as(reason), Ok(SaveOutcome::Written)));

            let keys = Vec::from_iter(group.after_power_cut().into_keys());
            assert_eq!(keys, ["kept", "later", "only in the stale file"], "pod {stale} is stale");
        }

        // Only a start may merge what the stale files alone have, which is old by now.
        group.kill(stale);
        group.start_pod();
        group.assert_heals(&format!("pod {stale} is stale"));
    }
}

#[test]
fn of_files_that_do_not_fit_together_the_newer_are_restored_and_the_older_kept() {
    let tight = Start { limits: Limits { max_store_bytes: 100_000, ..ROOMY }, ..USUAL };
    for (older, newer, left_out) in [(1, 2, SNAPSHOT), (2, 1, OWN)] {
        let mut group = Sharers::started_as(2, Locks::Work, tight);
        group.sharer(1).health = Health::CutOff;
        for id in [older, newer] {
            group.pod(id).put(&format!("by {id}"), [0; 99_000], None);
            group.run_for(FEW_SECONDS_MS);
        }

        let mut next = Pod::start_as(&group.disk, 3, group.start);
        assert_eq!(Vec::from_iter(next.values().into_keys()), [format!("by {newer}")]);
        assert_eq!(next.rejected, [format!("{left_out}: {}", Rejection::CrowdedOut)]);

        next.put("next", "", None);
        next.save();
        assert_eq!(Pod::start(&group.disk, 4).values().len(), 3);
    }
}

/// No peer has confirmed a value that came from a file, so none could prove its deletion later.
#[test]
fn a_cut_off_pod_takes_deletions_from_files_that_it_has_no_room_for() {
    let limits = Limits { max_store_bytes: 100_000, ..FORGETFUL.limits };
    let mut group = Sharers::started_as(2, Locks::Work, Start { limits, ..USUAL });
    group.sharer(1).health = Health::CutOff;
    group.pod(2).put("login", "alice", None);
    group.run_for(FEW_SECONDS_MS + SURVEY_MS);
    assert!(group.pod(1).values().contains_key("login"), "the files were not merged");

    group.pod(1).put("large", vec![b'v'; 90_000], None);
    group.pod(2).put("also large", vec![b'v'; 90_000], None);
    group.run_for(FEW_SECONDS_MS + SURVEY_MS);
    assert_eq!(group.pod(1).faults(), [format!("{OWN}: {}", Rejection::CrowdedOut)]);

    group.pod(2).delete("login");
    group.run_for(limits.tombstone_ttl_ms);
    assert_eq!(Vec::from_iter(group.pod(1).values().into_keys()), ["large"]);
}

#[test]
fn files_that_hold_only_deleted_keys_are_replaced() {
    let mut group = Sharers::started_as(2, Locks::Work, FORGETFUL);
    group.pod(1).put("deleted", "value", None);
    group.run_for(2_000);

    group.sharer(1).health = Health::Frozen;
    group.pod(2).delete("deleted");
    group.pod(2).store().expiry.note_alone();
    group.run_for(45_000);
    assert_eq!(group.pod(2).store().root().count, 0);

    group.kill(1);
    group.run_for(FEW_SECONDS_MS);
    assert_eq!((group.snapshots().len(), group.after_power_cut().len()), (1, 0));
    group.assert_heals("");
}

#[test]
fn a_pod_without_a_place_or_room_fails_until_it_has_both() {
    for has_room in [false, true] {
        let mut group = Sharers::new(6, Locks::Work);
        if !has_room {
            group.disk.fill_up_to(0);
        }
        for id in 1..=6 {
            group.sharer(id).health = Health::CutOff;
            group.pod(id).put(&format!("by {id}"), "value", None);
        }
        group.run_for(40_000);

        // With room, the holder removes what the others have saved, and so frees their names.
        assert_eq!(group.after_power_cut().len(), if has_room { 6 } else { 0 });
        assert!(group.sharer(6).failures > 0);
        assert_eq!(group.pod(6).store().dirty.overdue_ms(), if has_room { 0 } else { 40_000 });

        group.disk.set_capacity(1 << 20);
        group.assert_heals(&format!("{has_room}"));
        assert_eq!(group.after_power_cut().len(), 7);
    }
}
