//! Restores the map from `SNAPSHOT_FILE` at the start, and keeps saving it there.
//!
//! One thread does all of this. No other thread touches the volume, so a disk that hangs cannot
//! stall requests, gossip or the exit. `core::disk` decides what is written and when; this folder
//! supplies the thread, the real files and the clock.

mod requests;
mod worker;
mod load;
mod pacer;
mod folder;

pub use requests::SaveStatus;

use super::state::Node;
use crate::core::disk::Occasion;
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use requests::Requests;
use std::io;
use std::sync::{Arc, Mutex};
use worker::Worker;

/// A handle to the snapshot thread.
pub struct Snapshots {
    node: Arc<Node>,
    requests: Mutex<Requests>,
}

impl Snapshots {
    /// Starts the thread, if `SNAPSHOT_FILE` is set. The node counts as loading until the thread
    /// has read the files.
    pub fn start(node: &Arc<Node>) -> io::Result<Option<Arc<Self>>> {
        let Some(path) = node.config.snapshot_file.clone() else { return Ok(None) };
        node.lifecycle().begin_loading();

        let requests = Mutex::new(Requests { pending: None, latest_save: SaveStatus::Done });
        let snapshots = Arc::new(Self { node: node.clone(), requests });

        let shared = snapshots.clone();
        supervise("snapshot", move || {
            Worker::start(&shared.node, &shared.requests, &path).keep_saving();
        })?;
        Ok(Some(snapshots))
    }

    /// Asks the thread to save all changes now, even those that are not due yet.
    pub fn save_now(&self, occasion: Occasion) {
        lock(&self.requests).pending = Some(occasion);
        self.node.shared_store.wake_snapshot_thread();
    }

    /// What has become of the last [`Self::save_now`].
    pub fn save_status(&self) -> SaveStatus {
        lock(&self.requests).status()
    }
}
