//! What the saver needs of the running node. Tests have their own implementations.

use crate::core::gossip::Recovery;
use crate::core::store::Store;

/// The node whose map is saved.
pub trait Host {
    /// Locks the store for one short step. The step is also given the wall clock in milliseconds.
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, u64));

    fn recovery(&self) -> Recovery;

    fn uptime_ms(&self) -> u64;

    /// Sleeps, to leave the store and the processor to requests.
    fn pause(&mut self, ms: u64);
}
