//! A pod without a network: a store, its saver, and a disk that forgets what was not synced.

use crate::simulator::forgetful::ForgetfulDisk;
use crate::support::{WALL, assert_consistent, new_rejoin};
use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{
    Notice, SaveOutcome, SaveReason, Saver, SaverHost, VolumeLock, restore,
};
use gossip_sidecar::internals::core::gossip::Rejoin;
use gossip_sidecar::internals::core::store::{
    Limits, NodeRevision, SHARDS, SaveInterval, Store, WallTime,
};
use gossip_sidecar::internals::core::wire::USUAL_TOMBSTONE_TTL_MS;
use std::collections::BTreeMap;
use std::io;

/// The volume's files, named by what follows the snapshot's path.
pub const SNAPSHOT: &str = "";
pub const JOURNAL: &str = ".journal";

pub const INTERVAL_MS: u64 = 30_000;
pub const ROOMY: Limits = Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: 3_600_000 };

/// What the application does between two steps of a save, given the store and the wall time.
type Meanwhile = Box<dyn FnMut(&mut Store, WallTime)>;

/// The part of a pod that is lost with a restart.
pub struct Process {
    pub store: Store,
    pub rejoin: Rejoin,
    started_at: WallTime,
    pub uptime_ms: u64,
    pub meanwhile: Option<Meanwhile>,
}

impl Process {
    pub fn wall(&self) -> WallTime {
        self.started_at + self.uptime_ms
    }
}

impl SaverHost for Process {
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, WallTime)) {
        let wall = self.wall();
        if let Some(meanwhile) = &mut self.meanwhile {
            self.uptime_ms += 1;
            meanwhile(&mut self.store, wall);
        }
        self.store.note_time(self.wall(), self.uptime_ms);
        step(&mut self.store, wall);
    }

    fn former_ids(&self) -> Vec<NodeRevision> {
        self.rejoin.ids_to_save()
    }

    fn uptime_ms(&self) -> u64 {
        self.uptime_ms
    }

    fn pause(&mut self, ms: u64) {
        self.uptime_ms += ms;
    }
}

pub struct Pod {
    pub process: Process,
    pub saver: Saver,
    pub disk: ForgetfulDisk,
    /// What the start has found wrong with the files.
    pub rejected: Vec<String>,
}

/// How a pod is started.
#[derive(Clone, Copy)]
pub struct Start {
    pub cluster: &'static str,
    pub limits: Limits,
    pub wall: WallTime,
    pub interval: SaveInterval,
    pub lock: VolumeLock,
}

pub const USUAL: Start = Start {
    cluster: "default",
    limits: ROOMY,
    wall: WALL,
    interval: SaveInterval::Default { ms: INTERVAL_MS },
    lock: VolumeLock::Ours,
};

impl Pod {
    pub fn new() -> Self {
        Self::start(&ForgetfulDisk::default(), 1)
    }

    pub fn start(disk: &ForgetfulDisk, id: u32) -> Self {
        Self::start_as(disk, id, USUAL)
    }

    pub fn start_as(disk: &ForgetfulDisk, id: u32, start: Start) -> Self {
        let Start { cluster, limits, wall, interval, lock } = start;
        let mut disk = disk.clone();
        let empty = || Store::new(id, id.into(), limits);
        let mut restored = empty();
        let with_store = &mut |step: &mut dyn FnMut(&mut Store)| step(&mut restored);
        let (former_ids, sources) =
            restore(&mut disk, cluster, with_store, &empty, wall).expect("memory has no bound");
        assert_consistent(&restored);

        let mut rejected = Vec::new();
        sources.for_each_fault(|name, why| rejected.push(format!("{name}: {why}")));
        if sources.has_damage_marker {
            rejected.push("untold damage".to_owned());
        }

        let mut store = empty();
        let mut rejoin = new_rejoin(USUAL_TOMBSTONE_TTL_MS);
        if let Some(former_ids) = former_ids {
            rejoin.resume_from_disk(&mut store, restored, former_ids, interval);
        }

        let mut process =
            Process { store, rejoin, started_at: wall, uptime_ms: 0, meanwhile: None };
        let saver = Saver::new(cluster, interval, sources, lock, &mut process);
        Self { process, saver, disk, rejected }
    }

    /// The store, which knows the time.
    pub fn store(&mut self) -> &mut Store {
        self.process.store.note_time(self.process.wall(), self.process.uptime_ms);
        &mut self.process.store
    }

    pub fn put(&mut self, key: &str, value: impl Into<Vec<u8>>, ttl_ms: Option<u64>) {
        let wall = self.process.wall();
        let _ = self.store().put(key, value.into(), ttl_ms, wall);
    }

    pub fn delete(&mut self, key: &str) {
        let wall = self.process.wall();
        self.store().delete(key, wall);
    }

    /// The files that the saves have moved since this was last asked, by their new names.
    pub fn moved_files(&mut self) -> Vec<String> {
        let new_name = |notice| match notice {
            Notice::SetAside(to) => Some(to.to_owned()),
            Notice::Rejected { to, .. } => Some(to),
            _ => None,
        };
        self.saver.take_notices().into_iter().filter_map(new_name).collect()
    }

    pub fn fill(&mut self, keys: usize, value_bytes: usize) {
        for key in 0..keys {
            self.put(&format!("key {key}"), vec![b'v'; value_bytes], None);
        }
    }

    pub fn save_as(&mut self, reason: SaveReason) -> io::Result<SaveOutcome> {
        self.saver.save(&mut self.disk, &mut self.process, reason)
    }

    /// Returns whether all changes are on the disk.
    pub fn try_save(&mut self, reason: SaveReason) -> bool {
        self.save_as(reason).is_ok()
    }

    /// Saves, and asserts that nothing fails.
    #[track_caller]
    pub fn save(&mut self) {
        let outcome = self.save_as(SaveReason::Running);
        assert!(matches!(outcome, Ok(SaveOutcome::Written | SaveOutcome::NothingToWrite)));
    }

    pub fn due_in_ms(&self) -> Option<u64> {
        let due_ms = self.saver.due_ms(&self.process.store)?;
        Some(due_ms.saturating_sub(self.process.uptime_ms))
    }

    pub fn survey_if_due(&mut self) {
        if self.saver.survey_due_ms() <= self.process.uptime_ms {
            self.saver.survey(&mut self.disk, &mut self.process);
        }
    }

    /// The files that the pod reports as a problem at present, with the reasons.
    pub fn faults(&self) -> Vec<String> {
        self.saver.faults().map(|(name, why)| format!("{name}: {why}")).collect()
    }

    /// Lets a second pass, and saves if that is due.
    pub fn tick(&mut self) {
        self.process.uptime_ms += 1_000;
        let wall = self.process.wall();
        self.process.store.purge_expired(wall);
        self.survey_if_due();
        if self.due_in_ms() == Some(0) {
            self.save();
        }
    }

    pub fn values(&self) -> BTreeMap<String, Vec<u8>> {
        let entries = (0..SHARDS).flat_map(|shard| self.process.store.entries(shard));
        entries.filter_map(|entry| Some((entry.key().into(), entry.value()?.into()))).collect()
    }

    /// Cuts the power, and asserts that a new pod restores all values of this one.
    #[track_caller]
    pub fn assert_is_on_disk(&self) {
        self.disk.reboot(&mut Rng::with_seed(0));
        let next = Self::start(&self.disk, u32::MAX);
        assert!(next.rejected.iter().all(|why| why == "untold damage"), "{:?}", next.rejected);
        assert!(next.values() == self.values());
    }
}
