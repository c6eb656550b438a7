//! A point in the history of one process's store.

/// A process id, and a *revision* of that process's store: a count of the store's changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeRevision {
    pub node: u32,
    pub revision: u64,
}
