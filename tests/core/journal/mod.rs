//! One pod and its volume: what is written when, and what is back after a restart.
//!
//! A pod keeps a snapshot of its whole map, and a journal of the changes since that snapshot.

mod pod;
mod power_cuts;
mod full_disks;
mod churn;
mod set_aside;
mod proof;
mod watermarks;
mod damage;
mod volume_sharers;
mod sharing;
mod healing;
mod sharing_at_random;
mod races;

use crate::support::{NOW, WALL, exchange, exchange_as, member, params_at, store};
use gossip_sidecar::internals::core::disk::SaveReason;
use gossip_sidecar::internals::core::store::{
    Entry, Merged, SaveInterval, Store, Version, WallTime,
};
use pod::{INTERVAL_MS, JOURNAL, Pod, ROOMY, SNAPSHOT, Start, USUAL};

/// Has the witness call the pod until it has all entries and has seen the pod's latest revision.
fn let_witness_see_all(witness: &mut Store, pod: &mut Pod) {
    for _ in 0..2 {
        exchange(witness, &mut pod.process.store, WALL);
    }
}

/// A restored pod calls a peer. Returns how many entries the pod has dropped.
fn rejoin(pod: &mut Pod, peer: &mut Store) -> u64 {
    let params = params_at(&mut pod.process.rejoin, 0);
    exchange_as((&mut pod.process.store, params), (peer, member()), WALL).initiator.counted.purged
}

#[test]
fn the_last_save_leaves_everything_in_the_snapshot() {
    let mut pod = Pod::new();
    pod.save();
    pod.put("key", "value", None);
    pod.save();
    assert_eq!(pod.disk.names(), [SNAPSHOT, JOURNAL]);

    assert!(pod.try_save(SaveReason::Exit));
    assert_eq!(pod.disk.names(), [SNAPSHOT]);
    let restarted = Pod::start(&pod.disk, 2);
    assert_eq!(restarted.process.store.root(), pod.process.store.root());
}

#[test]
fn what_lasts_is_due_within_a_second_and_renewals_within_the_interval() {
    let soon = Some(750);
    let later = Some(INTERVAL_MS);
    let minute = Some(60_000);

    // `before` is `None` for a new key, and otherwise holds the TTL of the saved value, if any.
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
        if let Some(saved_ttl_ms) = before {
            pod.put("key", "before", saved_ttl_ms);
        }
        pod.save();
        assert_eq!(pod.due_in_ms(), None, "an idle pod writes nothing");

        pod.put("key", "after", ttl_ms);
        assert_eq!(pod.due_in_ms(), due_ms, "{before:?} {ttl_ms:?}");
        pod.process.store.delete("key", WALL);
        assert_eq!(pod.due_in_ms(), soon);
    }

    let chosen = Start { interval: SaveInterval::Chosen { ms: 5_000 }, ..USUAL };
    let mut pod = Pod::start_as(&Default::default(), 1, chosen);
    pod.save();
    pod.put("key", "value", None);
    assert_eq!(pod.due_in_ms(), Some(5_000));
}

#[test]
fn a_change_is_overdue_from_when_it_is_due_until_a_save_succeeds() {
    let chosen = SaveInterval::Chosen { ms: 40_000 };
    for (interval, ttl_ms, overdue_ms) in [
        (USUAL.interval, None, 50_000),
        (USUAL.interval, Some(6_000), 20_000),
        (chosen, None, 10_000),
    ] {
        let mut pod = Pod::start_as(&Default::default(), 1, Start { interval, ..USUAL });
        pod.save();
        pod.process.uptime_ms += 100_000;
        assert_eq!(pod.store().dirty.overdue_ms(), 0, "an idle pod has nothing to save");

        // Neither later writes nor failed saves make the change any younger.
        for _ in 0..50 {
            pod.put("key", "value", ttl_ms);
            pod.disk.cut_after(0);
            assert!(!pod.try_save(SaveReason::Running));
            pod.disk.resume();
            pod.process.uptime_ms += 1_000;
        }
        assert_eq!(pod.store().dirty.overdue_ms(), overdue_ms);

        pod.save();
        assert_eq!(pod.store().dirty.overdue_ms(), 0);
    }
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
            // With few, large values two snapshots fit only with extra room for their trailers.
            let trailer_bytes = if keys < 100 { 8_000 } else { 0 };
            let twice = 2 * pod.process.store.bytes() + trailer_bytes;
            if is_limit_visible {
                pod.disk.set_capacity(twice);
            }

            for round in 0..100 {
                pod.fill(1 + round * keys / 2_000, value_bytes);
                pod.save();
            }
            pod.assert_is_on_disk();
            // The pod keeps to the limit even if it cannot see it; with large values only roughly.
            assert!(pod.disk.peak_bytes() <= twice + twice / 16, "{keys} keys");
            assert!(pod.disk.peak_bytes() <= twice || value_bytes > 100, "{keys} keys");
        }
    }
}

#[test]
fn a_failed_save_keeps_the_files_and_is_repeated_ever_more_slowly() {
    let mut pod = Pod::new();
    pod.put("old", "value", None);
    pod.save();
    pod.disk.set_capacity(0);
    pod.put("new", "value", None);

    for pause_ms in [750, 1_500, 3_000, 6_000, 12_000, 24_000, 30_000, 30_000] {
        assert!(!pod.try_save(SaveReason::Running));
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

    // A tombstone that runs out before the next save.
    pod.process.store.delete("key 1", WALL);
    pod.process.uptime_ms += 2 * ROOMY.tombstone_ttl_ms;
    pod.tick();
    assert_eq!(pod.process.store.root().count, 0);
    pod.assert_is_on_disk();
}

#[test]
fn a_deleted_login_stays_gone_if_its_tombstone_ends_before_the_next_save() {
    let expires_at = NOW + 10 * ROOMY.tombstone_ttl_ms;
    let mut pod = Pod::new();
    pod.put("login", "user", Some(expires_at.ms_since(NOW)));
    pod.save();

    let deletion = Entry::tombstone("login", Version::new(NOW + 1, 0, 9));
    let logout = deletion.to_tombstone_from(expires_at).with_ephemeral(true);
    assert_eq!(pod.store().merge(logout, WALL), Merged::Taken);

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

    assert!(pod.disk.read(JOURNAL).len() > 5_000 && pod.due_in_ms().is_none());
    assert_eq!(
        Pod::start_as(&pod.disk, 2, Start { wall: WallTime::from_unix_ms(0), ..USUAL })
            .values()
            .len(),
        0
    );
}

#[test]
fn a_deletion_that_no_peer_has_had_outlasts_its_time_and_a_power_cut() {
    let mut pod = Pod::new();
    pod.put("key", "value", None);
    pod.save();
    pod.process.store.expiry.record_all_delivered(0);
    assert!(pod.process.store.delete("key", WALL).is_some());

    pod.process.uptime_ms += 2 * ROOMY.tombstone_ttl_ms;
    pod.put("later", "value", None);
    pod.tick();
    assert!(!pod.disk.read(JOURNAL).is_empty() && pod.due_in_ms().is_none());

    let next = Pod::start_as(&pod.disk, 2, Start { wall: pod.process.wall(), ..USUAL });
    assert_eq!(next.process.store.tombstones(), 1);
}

#[test]
fn a_pod_drops_from_its_journal_what_a_peer_has_had_and_deleted_and_nothing_else() {
    let mut pod = Pod::new();
    pod.save();
    pod.fill(3, 10);
    pod.save();
    let mut witness = store(7);
    let_witness_see_all(&mut witness, &mut pod);
    witness.purge("key 0");

    for id in 2..30 {
        pod = Pod::start(&pod.disk, id);
        pod.put(&format!("boot {id}"), "", None);
        pod.save();
    }
    assert!(pod.disk.read(SNAPSHOT).len() < 200, "all of it is in the journal");

    pod = Pod::start(&pod.disk, 100);
    assert_eq!(rejoin(&mut pod, &mut witness), 1);
    assert_eq!(pod.values().len(), 2 + 28);
}
