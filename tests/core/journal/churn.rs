//! A small map under churn. The files hold tombstones that the store has long purged, and must open
//! all the same.

use super::pod::{Pod, Start, USUAL};
use super::volume_sharers::{Locks, Sharers};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::disk::SaveInterval;
use gossip_sidecar::{Limits, USUAL_TOMBSTONE_TTL_MS};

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
            // Without a group around it, a pod would wait for peers and clocks before it purges.
            sharer.pod.store().expiry.note_alone();
            sharer.pod.store().peer_clocks.record(0, 0, 0, 1);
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
    for seed in seeds(24) {
        let churned_bytes = churn(seed);
        assert!(churned_bytes > 10 * LIMITS.max_store_bytes, "seed {seed}: {churned_bytes}");
    }
}
