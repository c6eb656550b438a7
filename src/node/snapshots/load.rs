//! Restores the map from the snapshot files when the node starts, and notices if the volume hangs.
//!
//! The files are read into a temporary store, which the node adopts when the reading is complete.
//! If the reading stalls, the temporary store is freed, so that there is room to fetch the map from
//! a peer instead.

use super::folder::SnapshotFolder;
use crate::config::Config;
use crate::core::disk::{FoundFiles, LacksMemoryFor, Volume, restore};
use crate::core::store::{SaveInterval, Store};
use crate::node::from_config::empty_store;
use crate::node::state::{Node, wall_time};
use crate::sys::sync::lock;
use std::sync::Mutex;
use std::time::Duration;

/// How long the reading may stand still. The rest of a startup probe's 30 s is for the peers.
const STALL_MS: u64 = 5_000;

const LOOK_AGAIN_EVERY: Duration = Duration::from_secs(1);

/// The store that is being filled, shared between the snapshot thread and the main thread.
#[derive(Default)]
pub struct Loading {
    state: Mutex<LoadingState>,
}

#[derive(Default)]
struct LoadingState {
    /// `None` while no files are being read, and once the reading was given up.
    store: Option<Store>,
    has_advanced: bool,
    /// The uptime at which the main thread last saw the reading advance.
    advanced_ms: u64,
}

impl Loading {
    /// Call this before touching the volume. From now on, standing still counts as a stall.
    pub fn begin(&self, node: &Node) {
        let id = node.store().node();
        let store = Some(empty_store(&node.config, &node.memory, id));
        *lock(&self.state) =
            LoadingState { store, has_advanced: false, advanced_ms: node.uptime_ms() };
    }

    /// Reads the files into the node's store. Returns `None` if peers have filled that store first.
    /// The saver then merges the files like those of another pod.
    pub fn finish(
        &self,
        node: &Node,
        folder: &mut SnapshotFolder,
    ) -> Result<Option<FoundFiles>, LacksMemoryFor> {
        while is_untouched(&node.store()) {
            if let Some(result) = self.read(node, folder) {
                return result.map(Some);
            }
            self.begin(node);
        }

        lock(&self.state).store = None;
        Ok(None)
    }

    /// Returns `None` if the attempt was given up.
    fn read(
        &self,
        node: &Node,
        folder: &mut SnapshotFolder,
    ) -> Option<Result<FoundFiles, LacksMemoryFor>> {
        // The clocks are read once. To a store that knew a later time, this one would precede its
        // start, and a later uptime would look like a step of the wall clock.
        let wall = wall_time();
        let uptime_ms = node.uptime_ms();

        let id = node.store().node();
        let empty = || {
            let mut store = empty_store(&node.config, &node.memory, id);
            store.note_time(wall, uptime_ms);
            store
        };
        lock(&self.state).store.as_mut()?.note_time(wall, uptime_ms);

        let with_store = &mut |step: &mut dyn FnMut(&mut Store)| {
            let mut state = lock(&self.state);
            state.has_advanced = true;
            state.store.as_mut().map(step);
        };
        let result = restore(folder, &node.config.cluster, with_store, &empty, wall);

        let restored = lock(&self.state).store.take()?;
        let (former_ids, found) = match result {
            Ok(read) => read,
            Err(lack) => return Some(Err(lack)),
        };
        let mut store = Some(node.store()).filter(|store| is_untouched(store))?;
        if let Some(former_ids) = former_ids {
            let interval = save_interval(&node.config);
            node.state().rejoin.resume_from_disk(&mut store, restored, former_ids, interval);
        }
        Some(Ok(found))
    }

    /// Frees the store if the reading stands still, or if peers have been quicker. In the first
    /// case it calls `report_stall`, before the snapshot thread can go on.
    pub fn give_up_if_stalled(&self, node: &Node, report_stall: impl FnOnce()) {
        let has_other_entries = !is_untouched(&node.store());
        let now_ms = node.uptime_ms();

        let mut state = lock(&self.state);
        if std::mem::take(&mut state.has_advanced) {
            state.advanced_ms = now_ms;
        }
        let is_stalled = now_ms >= state.advanced_ms + STALL_MS;
        if is_stalled && state.store.is_some() {
            report_stall();
        }
        if is_stalled || has_other_entries {
            state.store = None;
        }
    }
}

/// Returns when the pod was resized from `limit_bytes`, or the snapshot that did not fit is gone.
/// After a stall, a peer may also bring the map, which then has to be saved.
pub fn wait_for_another_try(
    node: &Node,
    folder: &mut SnapshotFolder,
    name: &str,
    limit_bytes: Option<u64>,
) {
    while node.memory.limit_bytes() == limit_bytes
        && folder.may_exist(name)
        && is_untouched(&node.store())
    {
        std::thread::sleep(LOOK_AGAIN_EVERY);
    }
}

/// Whether the store can still be replaced. Peers know the revisions of one that has changed, so it
/// could not go on with the revisions of the files.
fn is_untouched(store: &Store) -> bool {
    store.revision() == 0 && !store.is_draining()
}

/// The pause between saves of short-lived keys with `SNAPSHOT_INTERVAL=auto`.
const SHORT_LIVED_SAVE_INTERVAL_MS: u64 = 30_000;

pub fn save_interval(config: &Config) -> SaveInterval {
    match config.snapshot_interval {
        Some(interval) => SaveInterval::Chosen { ms: interval.as_millis() as u64 },
        None => SaveInterval::Default { ms: SHORT_LIVED_SAVE_INTERVAL_MS },
    }
}
