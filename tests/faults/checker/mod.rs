//! Checks whether a history keeps the sidecar's promises. The same history always leads to the same
//! verdict.
//!
//! All nodes of a run share one clock. So of two writes, the one that began after the other was
//! acknowledged must win, whichever nodes accepted them. All checks follow from that order, and
//! from the versions that nodes report. Every written value is unique, so a value that is read
//! identifies its write.

mod verdict;
mod key;
mod order;
mod overdue;
mod conditions;
mod contents;
mod readiness;
mod confirmations;
mod survival;
mod excuses;

pub use excuses::{Excuse, JOURNAL_DELAY, SEEN_AFTER};
pub use verdict::{Broken, Verdict};

use crate::history::{Contents, History};
use key::Key;
use std::collections::BTreeMap;

/// Checks a history, and the nodes' contents at its end.
pub fn check(history: &History, contents: &[Contents]) -> Verdict {
    let mut keys: BTreeMap<&str, Key> = BTreeMap::new();
    for operation in &history.operations {
        keys.entry(&operation.key).or_default().add(operation);
    }

    let mut verdict = Verdict::default();
    for (name, key) in &keys {
        verdict.reads += key.reads.len() + key.comparisons.len();
        check_reads_were_written(key, &mut verdict);
        order::check(history, key, &mut verdict);
        overdue::check(history, key, &mut verdict);
        conditions::check(history, key, &mut verdict);
        confirmations::check(history, key, &mut verdict);
        contents::check(history, name, key, contents, &mut verdict);
    }

    readiness::check(history, &keys, &mut verdict);
    check_keys_were_written(&keys, contents, &mut verdict);
    verdict
}

fn check_reads_were_written(key: &Key, verdict: &mut Verdict) {
    for read in &key.reads {
        if read.value.as_deref().is_some_and(|value| !key.was_written_by(value, read.ended)) {
            verdict.found(Broken::Invented, format!("nothing had written what was read: {read}"));
        }
    }
}

fn check_keys_were_written(
    keys: &BTreeMap<&str, Key>,
    contents: &[Contents],
    verdict: &mut Verdict,
) {
    for Contents { node, values, .. } in contents {
        for (name, value) in values {
            if !keys.contains_key(name.as_str()) {
                let text = format!("node {node} has {name}={value}, a key never written");
                verdict.found(Broken::Invented, text);
            }
        }
    }
}

#[cfg(test)]
mod tests;
