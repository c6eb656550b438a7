//! The saver's interface to the running node: the [`SaverHost`] trait, the reason for a save, and
//! its outcome.

use crate::core::store::{DirtyCursor, NodeRevision, Store, WallTime};
use std::io;

/// The node whose map is saved. Tests have their own implementations.
pub trait SaverHost {
    /// Locks the store for one short step. The step is also given the wall clock.
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, WallTime));

    /// See [`Rejoin::ids_to_save`](crate::core::gossip::Rejoin::ids_to_save).
    fn former_ids(&self) -> Vec<NodeRevision>;

    fn uptime_ms(&self) -> u64;

    /// Sleeps, to leave the store and the processor to requests.
    fn pause(&mut self, ms: u64);
}

impl dyn SaverHost + '_ {
    /// Like [`SaverHost::with_store`], for a step with a result.
    pub(super) fn ask<T>(&mut self, mut step: impl FnMut(&mut Store, WallTime) -> T) -> T {
        let mut result = None;
        self.with_store(&mut |store, wall| result = Some(step(store, wall)));
        result.expect("the host runs the step")
    }

    /// Turns every dirty entry into a flushing one. The store is locked for one shard at a time.
    pub(super) fn flush_all(&mut self) -> DirtyCursor {
        let mut flushing = self.ask(|store, _| store.begin_saving());
        while self.ask(|store, _| store.flush_dirty(&mut flushing, &mut |_| true)) {}
        flushing
    }

    /// Marks the flushing entries of a failed save as dirty again, shard by shard.
    pub(super) fn abort_flush(&mut self, mut flushing: DirtyCursor) {
        while self.ask(|store, _| store.abort_flush(&mut flushing)) {}
    }
}

/// Why the map is being saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SaveReason {
    Running,
    /// The last save leaves everything in the snapshot. So the next start replays no journal, and a
    /// copy of that one file holds the whole map.
    Exit,
}

/// The result of a save that has not failed.
pub enum SaveOutcome {
    NothingToWrite,
    Written,
    /// The changes went to the journal, because a new snapshot failed with this error.
    AppendedInstead(io::Error),
    /// The changes went to the journal, and the next attempt at a snapshot is not due yet.
    AppendedMeanwhile,
    /// Another pod has saved the changes.
    LeftToAnother,
    /// The changes are not on disk yet, and the saver waits for another pod.
    Awaited,
}
