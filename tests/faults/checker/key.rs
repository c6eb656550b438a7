//! The part of a history that concerns one key.

use crate::history::{Kind, Micros, Operation, Outcome, ProcessId};
use std::collections::HashMap;

/// The requests for one key, except those that reveal nothing and have changed nothing.
#[derive(Default)]
pub struct Key<'a> {
    /// Writes and deletions that were executed, or may have been.
    pub writes: Vec<&'a Operation>,
    /// Reads that were answered with the value or its absence.
    pub reads: Vec<&'a Operation>,
    /// Requests that were answered only with whether the key still has the known version.
    pub comparisons: Vec<&'a Operation>,
}

impl<'a> Key<'a> {
    pub fn add(&mut self, operation: &'a Operation) {
        let is_read = operation.kind.is_read();
        match operation.outcome {
            Outcome::Refused(_) => {}
            Outcome::Unknown(_) if is_read => {}
            Outcome::Acknowledged if is_read => self.reads.push(operation),
            Outcome::Acknowledged | Outcome::Unknown(_) => self.writes.push(operation),
            Outcome::Changed | Outcome::Unchanged => self.comparisons.push(operation),
        }
    }

    pub fn write_of(&self, value: &str) -> Option<&'a Operation> {
        self.writes.iter().copied().find(|write| write.value.as_deref() == Some(value))
    }

    /// The write whose value a read has returned.
    pub fn write_seen_by(&self, read: &Operation) -> Option<&'a Operation> {
        self.write_of(read.value.as_deref()?)
    }

    /// Whether the write of this value had begun by this time.
    pub fn was_written_by(&self, value: &str, time: Micros) -> bool {
        self.write_of(value).is_some_and(|write| write.began <= time)
    }

    /// The operations that may have made the key absent: deletions, and writes with a TTL.
    pub fn removals(&self) -> impl Iterator<Item = &'a Operation> {
        let removes = |operation: &&Operation| {
            matches!(operation.kind, Kind::Delete | Kind::DeleteAbsent | Kind::PutFor(_))
        };
        self.writes.iter().chain(&self.reads).copied().filter(removes)
    }

    /// The reads and acknowledged writes of each process, in the order in which they began. Each
    /// of them shows what that process had at the time.
    pub fn by_process(&self) -> HashMap<ProcessId, Vec<&'a Operation>> {
        let acknowledged_writes = self.writes.iter().filter(|write| write.is_acknowledged());

        let mut by_process: HashMap<ProcessId, Vec<&Operation>> = HashMap::new();
        for &operation in self.reads.iter().chain(acknowledged_writes) {
            by_process.entry(operation.process()).or_default().push(operation);
        }
        for operations in by_process.values_mut() {
            operations.sort_unstable_by_key(|operation| operation.began);
        }
        by_process
    }
}

/// When a deletion, or a write with a TTL, can first have made its key absent.
pub fn earliest_effect(removal: &Operation) -> Micros {
    match removal.kind {
        Kind::PutFor(ttl_ms) => removal.began + ttl_ms * 1000,
        _ => removal.began,
    }
}

/// Whether the first write certainly loses against the second.
pub fn loses(first: &Operation, second: &Operation) -> bool {
    match (&first.version, &second.version) {
        (Some(first), Some(second)) => first < second,
        _ => first.is_acknowledged() && first.ended < second.began,
    }
}
