//! No node shows a value once its deletion or replacement has had the time to get there.
//!
//! This finds what the other checks miss: a value that comes back and is gone again by the end, or
//! one that comes back to a new process.

use super::excuses::excuse;
use super::key::{Key, loses};
use super::survival::{must_survive, spread_by};
use super::verdict::{Broken, Verdict};
use crate::history::{Absence, History, Micros, Operation};

pub fn check(history: &History, key: &Key, verdict: &mut Verdict) {
    // Only scenarios that purge tombstones record every fault that delays a write.
    if history.tombstone_ttl.is_none() {
        return;
    }

    for &read in &key.reads {
        let Some(write) = key.write_seen_by(read) else {
            continue;
        };
        let Some(successor) = overdue_successor(history, key, write, read) else { continue };

        match excuse(history, key, write, successor) {
            Some(excuse) => verdict.excuse(&read.key, excuse),
            None => {
                let text = format!("{read}\n      from {write}\n      although {successor}");
                verdict.found(Broken::Resurrected, text);
                // All further reads of the key would repeat this violation.
                return;
            }
        }
    }
}

/// The latest write that beats `write`, and that the reader should have had.
fn overdue_successor<'a>(
    history: &History,
    key: &Key<'a>,
    write: &Operation,
    read: &Operation,
) -> Option<&'a Operation> {
    let is_overdue = |later: &&Operation| {
        later.is_acknowledged()
            && loses(write, later)
            && arrives_by(history, later, read.node) < read.began
            && must_survive(history, key, later)
    };
    key.writes.iter().copied().filter(is_overdue).max_by_key(|later| later.began)
}

/// When a write has reached a node, even if that node or the writer was absent.
fn arrives_by(history: &History, write: &Operation, reader: usize) -> Micros {
    let separates = |absence: &&Absence| {
        absence.nodes.contains(&reader) != absence.nodes.contains(&write.node)
            && absence.rejoined >= write.ended
    };
    let mut absences: Vec<&Absence> = history.absences.iter().filter(separates).collect();
    absences.sort_unstable_by_key(|absence| absence.left);

    let mut deadline = spread_by(history, write.ended);
    for absence in absences {
        if absence.left <= deadline {
            deadline = deadline.max(spread_by(history, absence.rejoined));
        }
    }
    deadline
}
