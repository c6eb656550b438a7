//! The change log behind blocking queries and feeds: a queue of changed keys, which remembers up to
//! which change it has dropped older ones.

use std::collections::VecDeque;

/// What has happened to a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeKind {
    /// The key was written or deleted.
    Changed,
    /// The key was written again with the same value.
    Rewritten,
    /// The key's value has expired.
    Expired,
}

/// A key whose value was written or is gone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The store's count of changes right after this one.
    pub number: u64,
    pub key: Box<str>,
    pub kind: ChangeKind,
}

/// The changes that a watcher is interested in.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Scope {
    /// Only keys that start with this text.
    pub prefix: String,
    /// Whether to skip writes that leave the value unchanged.
    pub changed_only: bool,
}

impl Scope {
    pub fn includes(&self, key: &str, kind: ChangeKind) -> bool {
        let is_skipped = self.changed_only && kind == ChangeKind::Rewritten;
        !is_skipped && key.starts_with(&*self.prefix)
    }
}

/// Changes in the order of their numbers.
#[derive(Default)]
pub(super) struct ChangeLog {
    changes: VecDeque<Change>,
    key_bytes: usize,
    complete_after: u64,
}

impl ChangeLog {
    /// An empty log for the changes after this number.
    pub fn starting_after(number: u64) -> Self {
        Self { complete_after: number, ..Self::default() }
    }

    pub fn push(&mut self, change: Change) {
        self.key_bytes += change.key.len();
        self.changes.push_back(change);
    }

    pub fn pop_oldest(&mut self) -> Option<Change> {
        let oldest = self.changes.pop_front()?;
        self.key_bytes -= oldest.key.len();
        self.complete_after = oldest.number;
        Some(oldest)
    }

    pub fn drop_older_half(&mut self) {
        for _ in 0..self.len().div_ceil(2) {
            self.pop_oldest();
        }
        self.changes.shrink_to_fit();
    }

    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// The length of all keys together.
    pub fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    /// No change with a higher number has been dropped.
    pub fn complete_after(&self) -> u64 {
        self.complete_after
    }

    pub fn after(&self, number: u64) -> impl Iterator<Item = &Change> {
        let first = self.changes.partition_point(|change| change.number <= number);
        self.changes.range(first..)
    }
}
