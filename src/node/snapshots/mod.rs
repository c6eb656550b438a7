//! Restores the map from `SNAPSHOT_FILE` at the start, and keeps saving it there.
//!
//! One thread does all of this. No other thread touches the volume, so a disk that hangs cannot
//! stall requests, gossip or the exit. `core::disk` decides what is written and when; this folder
//! supplies the thread, the real files and the clock.

mod thread;
mod load;
mod folder;
mod report;

pub use thread::SaveStatus;

use super::metrics::Counter;
use super::problems::describe_overdue_save;
use super::state::Node;
use crate::api::problems::ProblemKind;
use crate::core::disk::SaveReason;
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use load::{Loading, save_interval};
use report::NEVER_MS;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use thread::{Requests, SnapshotThread};

/// A handle to the snapshot thread.
pub struct Snapshots {
    node: Arc<Node>,
    requests: Mutex<Requests>,
    loading: Loading,
}

impl Snapshots {
    /// Starts the thread, if `SNAPSHOT_FILE` is set. The node counts as loading until the thread
    /// has read the files.
    pub fn start(node: &Arc<Node>) -> io::Result<Option<Arc<Self>>> {
        let Some(path) = node.config.snapshot_file.clone() else { return Ok(None) };
        node.state().lifecycle.begin_loading();
        node.store().dirty.track(save_interval(&node.config));

        let loading = Loading::default();
        let snapshots = Arc::new(Self { node: node.clone(), requests: Mutex::default(), loading });

        let shared = snapshots.clone();
        supervise("snapshot", move || {
            let Self { node, requests, loading } = &*shared;
            SnapshotThread::start(node, requests, loading, &path).keep_saving();
        })?;
        Ok(Some(snapshots))
    }

    /// Call this regularly. It speaks for the snapshot thread while a hanging volume holds that up.
    pub fn watch(&self) {
        let node = &*self.node;
        self.loading.give_up_if_stalled(node, || {
            let message = "SNAPSHOT_FILE cannot be read, since its volume hangs";
            node.metrics.count(Counter::SnapshotsFailed);
            node.incidents.note(ProblemKind::SnapshotFailing, message.to_owned(), NEVER_MS);
            node.state().lifecycle.note_stalled_loading();
            log::warn!("{message}; this pod waits for the volume, or for a peer that has the map");
        });

        let overdue = describe_overdue_save(node);
        let was_overdue = node.is_save_overdue.swap(overdue.is_some(), Relaxed);
        if let Some(message) = overdue.filter(|_| !was_overdue) {
            node.metrics.count(Counter::SnapshotsFailed);
            log::warn!("{message}");
        }
    }

    /// Asks the thread to save all changes now, even those that are not due yet.
    pub fn save_now(&self, reason: SaveReason) {
        lock(&self.requests).request(reason);
        self.node.shared_store.wake_snapshot_thread();
    }

    /// What has become of the last [`Self::save_now`].
    pub fn save_status(&self) -> SaveStatus {
        lock(&self.requests).status()
    }
}
