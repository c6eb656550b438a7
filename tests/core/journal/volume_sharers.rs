//! Several pods on one volume, with a lock and with gossip that can both fail.

use super::pod::{JOURNAL, Pod, SNAPSHOT, Start, USUAL};
use crate::simulator::disks::HEALS_WITHIN_MS;
use crate::simulator::forgetful::ForgetfulDisk;
use crate::support::{exchange_as, member};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{SaveOutcome, SaveReason, Volume, VolumeLock};
use gossip_sidecar::internals::core::exchange::ExchangeParams;
use gossip_sidecar::internals::core::store::{SHARDS, WallTime};
use std::collections::BTreeMap;

pub const TICK_MS: u64 = 50;

/// By then each pod that runs has surveyed the volume.
pub const SURVEY_MS: u64 = 5_100;

/// How the file system treats the lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Locks {
    Work,
    /// A process on a node that has died holds it for ever.
    HeldByTheDead,
    /// Everybody gets it.
    Missing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    Well,
    /// It neither saves nor gossips, and keeps the lock.
    Frozen,
    /// It saves, but reaches no peer.
    CutOff,
}

pub struct Sharer {
    pub pod: Pod,
    pub health: Health,
    /// How many of its saves have written something, and how many have lacked room or failed.
    pub writes: u64,
    pub failures: u64,
}

pub struct Sharers {
    pub disk: ForgetfulDisk,
    /// The running pods by their ids.
    pub pods: BTreeMap<u32, Sharer>,
    pub holder: Option<u32>,
    pub start: Start,
    pub locks: Locks,
    next_id: u32,
    /// What each key has cost in the store when it was first seen.
    first_costs: BTreeMap<String, u64>,
}

impl Sharers {
    /// Pods with the ids 1, 2, …, which have made their first saves and surveys.
    pub fn new(pods: usize, locks: Locks) -> Self {
        Self::started_as(pods, locks, USUAL)
    }

    pub fn started_as(pods: usize, locks: Locks, start: Start) -> Self {
        let disk = ForgetfulDisk::default();
        let mut group = Self {
            disk,
            pods: BTreeMap::new(),
            holder: None,
            start,
            locks,
            next_id: 1,
            first_costs: BTreeMap::new(),
        };
        for _ in 0..pods {
            group.start_pod();
        }
        group.run_for(SURVEY_MS);
        group
    }

    pub fn wall(&self) -> WallTime {
        self.start.wall
    }

    pub fn start_pod(&mut self) -> u32 {
        let id = self.next_id;
        self.next_id += 1;

        if self.locks == Locks::Work {
            self.holder.get_or_insert(id);
        }
        let has_lock = self.locks == Locks::Missing || self.holder == Some(id);
        let lock = if has_lock { VolumeLock::Ours } else { VolumeLock::Theirs };

        let pod = Pod::start_as(&self.disk, id, Start { lock, ..self.start });
        self.pods.insert(id, Sharer { pod, health: Health::Well, writes: 0, failures: 0 });
        id
    }

    pub fn sharer(&mut self, id: u32) -> &mut Sharer {
        self.pods.get_mut(&id).expect("the pod runs")
    }

    pub fn pod(&mut self, id: u32) -> &mut Pod {
        &mut self.sharer(id).pod
    }

    pub fn kill(&mut self, id: u32) {
        self.pods.remove(&id);
        if self.holder == Some(id) {
            self.pass_lock_on();
        }
    }

    fn pass_lock_on(&mut self) {
        self.holder = self.pods.keys().next().copied();
        if let Some(next) = self.holder {
            let Pod { saver, process, disk, .. } = self.pod(next);
            saver.take_over(process);
            disk.remove_unfinished(0);
        }
    }

    /// Lets a pod make its last save and exit. Returns how long that has taken.
    pub fn stop(&mut self, id: u32) -> u64 {
        let began_at = self.wall();
        while matches!(
            self.pod(id).save_as(SaveReason::Exit).expect("it works"),
            SaveOutcome::Awaited
        ) {
            self.run_for(TICK_MS);
        }
        self.kill(id);
        self.wall().ms_since(began_at)
    }

    pub fn run_for(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(TICK_MS) {
            self.gossip();
            self.pods.values_mut().for_each(Sharer::save_if_due);

            self.start.wall = self.start.wall + TICK_MS;
            self.pods.values_mut().for_each(|sharer| sharer.pod.process.uptime_ms += TICK_MS);
        }
    }

    /// Each pod that is well calls each other.
    fn gossip(&mut self) {
        let wall = self.wall();
        let params =
            || ExchangeParams { tombstone_ttl_ms: self.start.limits.tombstone_ttl_ms, ..member() };
        let is_well = |sharer: &&mut Sharer| sharer.health == Health::Well;
        let mut well: Vec<&mut Sharer> = self.pods.values_mut().filter(is_well).collect();

        for _ in 0..well.len() {
            well.rotate_left(1);
            let (caller, others) = well.split_first_mut().expect("there is one");
            for other in others {
                exchange_as((caller.pod.store(), params()), (other.pod.store(), params()), wall);
            }
        }
    }

    /// What a pod would restore if the power failed now. Only the disk is affected.
    #[track_caller]
    pub fn after_power_cut(&self) -> BTreeMap<String, Vec<u8>> {
        self.disk.reboot(&mut Rng::with_seed(self.wall().unix_ms()));
        let next = Pod::start_as(&self.disk, u32::MAX, self.start);
        assert_eq!(next.rejected, [""; 0]);
        next.values()
    }

    /// Makes the volume twice as large as the map has ever been, counting the keys of all pods.
    pub fn fit_volume_to_map(&mut self) {
        for sharer in self.pods.values() {
            for entry in (0..SHARDS).flat_map(|shard| sharer.pod.process.store.entries(shard)) {
                if !self.first_costs.contains_key(entry.key()) {
                    self.first_costs.insert(entry.key().into(), entry.cost());
                }
            }
        }
        self.disk.set_capacity(2 * self.first_costs.values().sum::<u64>());
    }

    /// Makes all pods well, and asserts that they get back to normal by themselves: one pod saves
    /// for all, to the only pair of files, and none has a problem.
    #[track_caller]
    pub fn assert_heals(&mut self, context: &str) {
        self.pods.values_mut().for_each(|sharer| sharer.health = Health::Well);
        if self.locks == Locks::HeldByTheDead {
            // The dead holder's lease ends.
            self.locks = Locks::Work;
            self.pass_lock_on();
        }
        self.run_for(HEALS_WITHIN_MS);

        let ids = Vec::from_iter(self.pods.keys().copied());
        self.pods.values_mut().for_each(|sharer| (sharer.writes, sharer.failures) = (0, 0));
        for &id in &ids {
            self.pod(id).put("healed", id.to_string(), None);
            self.run_for(HEALS_WITHIN_MS / 4);
        }

        let writers = self.pods.values().filter(|sharer| sharer.writes > 0).count();
        assert_eq!(writers, 1, "{context}");
        for sharer in self.pods.values_mut() {
            assert_eq!((sharer.failures, sharer.pod.faults()), (0, vec![]), "{context}");
            assert_eq!(sharer.pod.store().dirty.overdue_ms(), 0, "{context}");
        }

        let mut names = self.disk.names();
        names.retain(|name| !matches!(&name[..], SNAPSHOT | JOURNAL));
        assert_eq!(names, [""; 0], "{context}");
        assert!(self.after_power_cut() == self.pod(ids[0]).values(), "{context}");
    }

    /// The names of the snapshots on the volume.
    pub fn snapshots(&self) -> Vec<String> {
        self.disk.names().into_iter().filter(|name| !name.contains(".journal")).collect()
    }
}

impl Sharer {
    fn save_if_due(&mut self) {
        if self.health == Health::Frozen {
            return;
        }

        let wall = self.pod.process.wall();
        self.pod.store().purge_expired(wall);
        self.pod.survey_if_due();

        // A standby may read on and start over for the writes that it has taken, and for later
        // ones.
        for _ in 0..4 {
            if self.pod.due_in_ms() != Some(0) {
                return;
            }
            match self.pod.save_as(SaveReason::Running) {
                Ok(
                    SaveOutcome::NothingToWrite | SaveOutcome::LeftToAnother | SaveOutcome::Awaited,
                ) => {}
                Ok(SaveOutcome::Written) => self.writes += 1,
                Ok(SaveOutcome::AppendedInstead(_) | SaveOutcome::AppendedMeanwhile) | Err(_) => {
                    self.failures += 1
                }
            }
        }
        assert_ne!(self.pod.due_in_ms(), Some(0), "the saver spins");
    }
}
