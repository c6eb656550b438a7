//! The pods' volumes: one each or one for all, and ample or at times full.

use super::{Group, SHORT_TTL_MS, add_counts};
use crate::simulator::disks::{Disk, HEALS_WITHIN_MS, SNAPSHOT_INTERVAL_US};
use crate::simulator::forgetful::{AMPLE_BYTES, ForgetfulDisk};
use gossip_sidecar::internals::core::disk::Volume;
use std::collections::BTreeSet;

/// By then peers have confirmed a write, and the files say so.
pub(super) const SETTLES_WITHIN_MS: u64 = 4_000 + SNAPSHOT_INTERVAL_US / 1000;

const LONGEST_FULL_MS: u64 = 20 * SHORT_TTL_MS;

/// The default is an ample volume for each pod.
#[derive(Default)]
pub(super) struct Volumes {
    shared: Option<ForgetfulDisk>,
    may_run_full: bool,
    full_until_us: Option<u64>,
}

impl Volumes {
    /// Shared, or at times full, or both.
    pub(super) fn difficult(seed: u64) -> Self {
        let kinds = [(true, false), (false, true), (true, true)];
        let (is_shared, may_run_full) = kinds[seed as usize % kinds.len()];
        Self { shared: is_shared.then(ForgetfulDisk::default), may_run_full, full_until_us: None }
    }

    pub(super) fn is_shared(&self) -> bool {
        self.shared.is_some()
    }
}

impl Group<'_> {
    pub(super) fn attach_volume(&mut self, node: usize) {
        if let Some(volume) = &self.volumes.shared {
            self.disks.resize_with(node, Disk::default);
            self.disks.push(Disk::sharing(volume));
        }
        self.simulator.attach_disk(node, &mut self.disks);
    }

    /// Call this before keys are deleted, so that the files keep those keys for longer than the
    /// pods keep the tombstones.
    ///
    /// The files settle first, since the proof does not cover a key that they show as unconfirmed.
    pub(super) fn maybe_fill_volumes(&mut self) {
        if !self.volumes.may_run_full || self.volumes.full_until_us.is_some() {
            return;
        }

        self.run_for_ms(SETTLES_WITHIN_MS);
        for &pod in &self.pods {
            if self.draw.bool() {
                self.disks[pod].volume.fill_up_to(0);
            }
        }

        let full_us = self.draw.u64(..LONGEST_FULL_MS) * 1000;
        self.volumes.full_until_us = Some(self.simulator.now_us() + full_us);
    }

    pub(super) fn free_volumes_if_due(&mut self) {
        let now_us = self.simulator.now_us();
        if self.volumes.full_until_us.take_if(|until_us| *until_us <= now_us).is_some() {
            self.disks.iter().for_each(|disk| disk.volume.set_capacity(AMPLE_BYTES));
        }
    }

    fn run_until_volumes_have_room(&mut self) {
        self.run_until(LONGEST_FULL_MS + 1_000, "the volumes have room", |group| {
            group.volumes.full_until_us.is_none()
        });
    }

    /// Until a snapshot fits, shared files keep the tombstones that the pods have purged.
    pub(super) fn let_shared_files_heal(&mut self) {
        if self.volumes.is_shared() {
            self.run_until_volumes_have_room();
            self.run_for_ms(HEALS_WITHIN_MS);
        }
    }

    /// Pods that took only the values cannot prove which keys of the files that they have set aside
    /// were deleted. Their own files keep all later pods degraded, and so from rest, for an hour.
    pub(super) fn tidy_up_after_taking_only_values(&mut self) {
        let Some(volume) = &mut self.volumes.shared else { return };
        for name in volume.names().iter().filter(|name| name.starts_with(".aside-1")) {
            volume.remove(name).expect("the disk works");
        }

        self.run_until(3_700_000, "no pod is degraded", |group| {
            group.pods.iter().all(|&pod| group.simulator.nodes[pod].degraded_cause().is_none())
        });
    }

    /// A pod that leaves the saving to others merges their `.aside` files, but not the deletions
    /// that follow in the current files. If that pod is cut off, such keys are unconfirmed, which
    /// is a documented exception. They are counted, and deleted again.
    pub(super) fn excuse_keys_taken_from_files(&mut self, absent: usize, had: &BTreeSet<String>) {
        if !self.disks[absent].is_standby() || !self.simulator.nodes[absent].is_up {
            return;
        }

        for key in self.simulator.visible(absent).into_keys() {
            if !had.contains(&key) && !self.live.contains(&key) {
                self.simulator.delete(absent, &key);
                add_counts(self.tally, [("deleted keys that a cut-off pod took from a file", 1)]);
            }
        }
    }

    /// Asserts that the files hold exactly the live keys soon after the volumes have room again.
    pub(super) fn check_group_survives_power_cut(&mut self) {
        self.run_until_volumes_have_room();
        self.run_for_ms(HEALS_WITHIN_MS);

        for &pod in &self.pods {
            self.simulator.power_off(pod, &mut self.disks[pod]);
        }
        for pod in self.pods.clone() {
            self.power_on(pod);
        }

        self.run_until(60_000, "all pods are ready", |group| {
            group.pods.iter().all(|&pod| group.simulator.nodes[pod].is_ready())
        });
        self.check_room_returns();

        let refused = self.disks.iter().map(|disk| disk.refused).sum();
        add_counts(self.tally, [("saves without room", refused)]);
    }
}
