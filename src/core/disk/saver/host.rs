//! What the saver needs of the running node. Tests have their own implementations.

use crate::core::gossip::Recovery;
use crate::core::store::{Store, UnsavedCursor};

/// Why the map is being saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    Running,
    /// The last save leaves everything in the snapshot, since release 0.2.0 reads no journal.
    Exit,
}

/// The node whose map is saved.
pub trait Host {
    /// Locks the store for one short step. The step is also given the wall clock in milliseconds.
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, u64));

    fn recovery(&self) -> Recovery;

    fn uptime_ms(&self) -> u64;

    /// Whether the node has stopped waiting for the map of its peers.
    fn is_ready(&self) -> bool;

    /// Sleeps, to leave the store and the processor to requests.
    fn pause(&mut self, ms: u64);
}

impl dyn Host + '_ {
    /// Like [`Host::with_store`], for a step with a result.
    pub(super) fn ask<T>(&mut self, mut step: impl FnMut(&mut Store, u64) -> T) -> T {
        let mut result = None;
        self.with_store(&mut |store, wall_ms| result = Some(step(store, wall_ms)));
        result.expect("the host runs the step")
    }

    /// Takes every unsaved entry, one shard for each lock of the store.
    pub(super) fn take_all(&mut self) -> UnsavedCursor {
        let mut taken = self.ask(|store, _| store.begin_saving());
        while self.ask(|store, _| store.take_unsaved(&mut taken, &mut |_| true)) {}
        taken
    }

    /// Marks the entries that a failed save has taken as unsaved again, shard by shard.
    pub(super) fn put_back(&mut self, mut taken: UnsavedCursor) {
        while self.ask(|store, _| store.put_back(&mut taken)) {}
    }
}
