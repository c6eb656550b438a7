//! Random histories of pods on one volume, which hang, are cut off, exit and are killed.

use super::sharing::FEW_SECONDS_MS;
use super::volume_sharers::{Health, Locks, Sharers, TICK_MS};
use crate::support::{seeds, sized};
use fastrand::Rng;
use std::collections::BTreeMap;

/// A write whose pod has yet to run for so long before it must be on disk.
struct Unproven {
    pod: u32,
    key: String,
    is_deletion: bool,
    left_ms: u64,
}

#[derive(Default)]
struct Promises {
    unproven: Vec<Unproven>,
    /// For each key that has to be on disk, whether it has a value there.
    saved: BTreeMap<String, bool>,
}

impl Promises {
    fn prove(&mut self, is_due: impl Fn(&Unproven) -> bool) {
        for write in self.unproven.iter().filter(|write| is_due(write)) {
            self.saved.insert(write.key.clone(), !write.is_deletion);
        }
        self.unproven.retain(|write| !is_due(write));
    }

    /// Writes a new key, or deletes one that is on disk.
    fn write(&mut self, group: &mut Sharers, pod: u32, rng: &mut Rng) {
        let is_saved = |key: &String| self.saved.get(key) == Some(&true);
        let victim =
            group.pod(pod).values().into_keys().find(is_saved).filter(|_| rng.u8(..3) == 0);

        let is_deletion = victim.is_some();
        let key = victim.unwrap_or_else(|| format!("at {}", group.wall().unix_ms()));
        if is_deletion {
            self.saved.remove(&key);
            group.pod(pod).delete(&key);
        } else {
            group.pod(pod).put(&key, vec![b'v'; rng.usize(..3_000)], None);
        }
        self.unproven.push(Unproven { pod, key, is_deletion, left_ms: FEW_SECONDS_MS });
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Room {
    Ample,
    TwiceTheMap,
}

/// Returns the most snapshots that the volume has had at once.
fn check_history(seed: u64, locks: Locks, room: Room) -> usize {
    let mut rng = Rng::with_seed(seed);
    let mut group = Sharers::new(3, locks);
    group.pod(1).fill(100, 1_000);
    let mut promises = Promises::default();
    let mut most_snapshots = 0;

    for _ in 0..1_200 {
        let pod = *rng.choice(group.pods.keys()).expect("pods are replaced");
        let is_running = group.sharer(pod).health != Health::Frozen;
        match rng.u16(..400) {
            0 => group.sharer(pod).health = Health::Frozen,
            1..=4 => group.sharer(pod).health = Health::CutOff,
            5..=8 => group.sharer(pod).health = Health::Well,
            9 if is_running => {
                group.stop(pod);
                promises.prove(|write| write.pod == pod);
                group.start_pod();
            }
            10 => {
                group.kill(pod);
                promises.unproven.retain(|write| write.pod != pod);
                group.start_pod();
            }
            11..=60 if is_running => promises.write(&mut group, pod, &mut rng),
            _ => {}
        }

        if room == Room::TwiceTheMap {
            group.fit_volume_to_map();
        }
        group.run_for(TICK_MS);
        for write in &mut promises.unproven {
            if group.sharer(write.pod).health != Health::Frozen {
                write.left_ms -= TICK_MS;
            }
        }
        promises.prove(|write| write.left_ms == 0);
        most_snapshots = most_snapshots.max(group.snapshots().len());

        if rng.u8(..20) == 0 {
            let restored = group.after_power_cut();
            for (key, &has_value) in &promises.saved {
                assert_eq!(restored.contains_key(key), has_value, "seed {seed}, {locks:?}: {key}");
            }
        }
    }

    group.assert_heals(&format!("seed {seed}, {locks:?}"));
    most_snapshots
}

#[test]
fn every_write_is_on_disk_within_a_few_seconds_whatever_the_other_pods_do() {
    for locks in [Locks::Work, Locks::HeldByTheDead, Locks::Missing] {
        let most_snapshots =
            seeds(sized(12, 40)).map(|seed| check_history(seed, locks, Room::Ample)).max();
        assert!(most_snapshots > Some(2), "{locks:?}: hardly a pod had to save for itself");
    }
}

#[test]
fn a_volume_of_twice_the_map_is_enough_for_that() {
    for locks in [Locks::Work, Locks::HeldByTheDead, Locks::Missing] {
        for seed in seeds(sized(4, 20)) {
            check_history(seed, locks, Room::TwiceTheMap);
        }
    }
}
