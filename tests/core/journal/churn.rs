//! A small map under churn. The files hold tombstones that the store has long purged, and must open
//! all the same.

use super::pod::{Pod, Start, USUAL};
use super::volume_sharers::{Locks, Sharers};
use crate::simulator::forgetful::ForgetfulDisk;
use crate::support::{seeds, sized, tombstone, value};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::SaveReason;
use gossip_sidecar::internals::core::store::{Entry, Limits, Merged, SaveInterval, Version};
use gossip_sidecar::internals::core::wire::USUAL_TOMBSTONE_TTL_MS;

const LIMITS: Limits = Limits { max_store_bytes: 30_000, tombstone_ttl_ms: 2_000 };

/// So many tombstones nearly fill the map.
const BURST: usize = 150;

/// Asserts that a pod could start from the files now, also after a roll-back of `TOMBSTONE_TTL`.
fn assert_files_open(group: &Sharers, seed: u64) {
    for tombstone_ttl_ms in [LIMITS.tombstone_ttl_ms, USUAL_TOMBSTONE_TTL_MS] {
        let start = Start { limits: Limits { tombstone_ttl_ms, ..LIMITS }, ..group.start };
        let pod = Pod::start_as(&group.disk.copy(), u32::MAX, start);
        assert_eq!(pod.rejected, [""; 0], "seed {seed}, with {tombstone_ttl_ms} ms");
        assert!(pod.values().contains_key("flag"), "seed {seed}");
    }
}

/// Without a group around it, a pod would wait for peers and clocks before it purges.
fn allow_purging(pod: &mut Pod) {
    pod.store().expiry.note_alone();
    pod.store().peer_clocks.record(0, 0, 0, 1);
}

/// Returns how many bytes of tombstones the pods have made.
fn churn(seed: u64) -> u64 {
    let mut rng = Rng::with_seed(seed);
    let interval = if rng.bool() { USUAL.interval } else { SaveInterval::Chosen { ms: 4_000 } };
    let start = Start { limits: LIMITS, interval, ..USUAL };
    let mut group = Sharers::started_as(rng.usize(1..=3), Locks::Work, start);
    if rng.bool() {
        // The least volume that the manual allows.
        group.disk.set_capacity(2 * LIMITS.max_store_bytes);
    }

    group.pod(1).put("flag", "on", None);
    group.run_for(5_000);

    let mut churned_bytes = 0;
    for burst in 0..20 {
        let id = *rng.choice(group.pods.keys()).expect("pods are replaced");
        for sharer in group.pods.values_mut() {
            allow_purging(&mut sharer.pod);
        }

        let pod = group.pod(id);
        let bytes_before = pod.store().bytes();
        for number in 0..BURST {
            let key = format!("{burst}/{number}");
            pod.put(&key, "", rng.bool().then_some(1_900));
            pod.delete(&key);
        }
        churned_bytes += pod.store().bytes().saturating_sub(bytes_before);

        for _ in 0..3 {
            group.run_for(1_000);
            assert_files_open(&group, seed);
        }
        if rng.u8(..4) == 0 {
            group.kill(id);
            group.start_pod();
        }
    }
    churned_bytes
}

#[test]
fn the_files_of_a_map_under_churn_open_under_the_same_limit() {
    for seed in seeds(sized(8, 24)) {
        let churned_bytes = churn(seed);
        assert!(churned_bytes > 10 * LIMITS.max_store_bytes, "seed {seed}: {churned_bytes}");
    }
}

/// The bytes that a pod writes in 90 s, while 200 keys a second expire beside 2 MB of lasting
/// values. Each second, `change` also gets one lasting key.
fn written_beside_expiring_keys(change: fn(&mut Pod, &str)) -> u64 {
    let limits = Limits { max_store_bytes: 4 << 20, tombstone_ttl_ms: 10_000 };
    let mut pod = Pod::start_as(&ForgetfulDisk::default(), 1, Start { limits, ..USUAL });
    allow_purging(&mut pod);
    pod.fill(2_000, 1_000);
    pod.save();

    let bytes_before = pod.disk.written_bytes();
    for second in 0..90 {
        for number in 0..200 {
            pod.put(&format!("rate/{second}/{number}"), "1", Some(2_000));
        }
        change(&mut pod, &format!("key {second}"));

        let wall = pod.process.wall();
        while pod.store().purge_expired(wall) > 0 {}
        pod.tick();
    }

    assert!(pod.store().entry("rate/70/0").is_none(), "expired keys were purged");
    assert!(pod.store().entry("key 70").is_none_or(|entry| !entry.is_tombstone()));
    pod.disk.written_bytes() - bytes_before
}

#[test]
fn a_few_deletions_among_expiring_keys_wear_the_disk_no_more_than_overwrites() {
    let overwriting = written_beside_expiring_keys(|pod, key| pod.put(key, "", None));
    let deleting = written_beside_expiring_keys(Pod::delete);
    assert!(deleting < overwriting * 11 / 10, "{deleting} bytes against {overwriting}");

    // The journal's own growth calls for three or four snapshots in that time.
    assert!(deleting < 12_000_000, "{deleting} bytes");
}

/// Fills the map with records of a peer, which may exceed the quota by a margin.
fn fill_from_peer(pod: &mut Pod, record: fn(&str, Version) -> Entry) {
    let wall = pod.process.wall();
    for number in 0.. {
        let record = record(
            &format!("{}/{number}", pod.process.uptime_ms),
            Version::new(wall.uncorrected(), 0, 9),
        );
        if pod.store().merge(record, wall) != Merged::Taken {
            break;
        }
    }
}

/// A large snapshot is usually preceded by an append. Here the appended values would not fit
/// beside the purged tombstones whose room they have taken.
#[test]
fn the_files_open_after_a_crash_in_the_save_that_drops_many_tombstones() {
    let limits = Limits { max_store_bytes: 2_500_000, ..LIMITS };
    let rolled_back = Limits { tombstone_ttl_ms: USUAL_TOMBSTONE_TTL_MS, ..limits };

    for steps in (0..).step_by(8) {
        let mut pod = Pod::start_as(&ForgetfulDisk::default(), 1, Start { limits, ..USUAL });
        allow_purging(&mut pod);
        pod.fill(13, 100_000);
        fill_from_peer(&mut pod, tombstone);
        pod.save();

        while pod.store().tombstones() > 0 {
            pod.process.uptime_ms += limits.tombstone_ttl_ms;
            let wall = pod.process.wall();
            pod.store().purge_expired(wall);
        }
        fill_from_peer(&mut pod, |key, version| value(key, version, b""));

        pod.disk.cut_after(steps);
        let is_saved = pod.try_save(SaveReason::Running);
        pod.disk.resume();

        let next = Pod::start_as(&pod.disk, 2, Start { limits: rolled_back, ..USUAL });
        assert_eq!(next.rejected, [""; 0], "cut after {steps}");
        if is_saved {
            assert!(steps > 0 && next.values() == pod.values());
            break;
        }
    }
}
