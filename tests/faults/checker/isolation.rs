//! What may come back through a node that was isolated.

use crate::history::{History, Operation};

/// Under load, all peers have seen a value at a node within this many microseconds.
pub const SEEN_AFTER: u64 = 2_000_000;

/// Whether a value that was deleted may come back: it was written so late that the peers which deleted it
/// need not have seen it at the node that was isolated.
pub fn may_come_back(history: &History, write: &Operation) -> bool {
    let isolates = |&(from, until): &(u64, u64)| {
        write.began <= until && (!write.is_acknowledged() || write.ended + SEEN_AFTER >= from)
    };
    history.forgets_deletions
        && !history.halted.contains(&write.began)
        && history.disturbed.iter().any(isolates)
}
