//! What the checker has found.

use super::excuses::Excuse;
use std::collections::BTreeMap;

#[derive(Default, Debug)]
pub struct Verdict {
    pub violations: Vec<Violation>,
    /// Acknowledged writes that are missing together with all processes that were seen to have
    /// them, which no promise forbids.
    pub within_promise: Vec<String>,
    /// The keys of which a deleted value came back in a way that the documentation admits.
    pub excused: BTreeMap<String, Excuse>,
    /// Reads that were compared with the writes: values, absences, and blocking queries that ended
    /// without a change.
    pub reads: usize,
    /// Processes that became ready and were asked for keys that all others had before.
    pub newcomers: usize,
}

impl Verdict {
    /// Whether all promises were kept.
    pub fn is_good(&self) -> bool {
        self.violations.is_empty()
    }

    /// How many violations of a kind there are.
    pub fn count(&self, kind: Broken) -> usize {
        self.violations.iter().filter(|violation| violation.kind == kind).count()
    }

    pub(super) fn excuse(&mut self, key: &str, excuse: Excuse) {
        self.excused.insert(key.to_owned(), excuse);
    }

    pub(super) fn found(&mut self, kind: Broken, text: String) {
        self.violations.push(Violation { kind, text });
    }
}

#[derive(Debug)]
pub struct Violation {
    pub kind: Broken,
    /// Shows the operations that contradict each other.
    pub text: String,
}

/// How a promise was broken.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Broken {
    /// An acknowledged write is missing.
    Lost,
    /// A value was read that nobody had written.
    Invented,
    /// A read returned something older than what the same process had returned or accepted before.
    Stale,
    /// A value is there although its deletion was acknowledged, or its TTL has run out.
    Resurrected,
    /// One version names two values.
    Ambiguous,
    /// Of two writes, the later one has the smaller version.
    Misordered,
    /// A write with `If-Match` was accepted or refused against the facts.
    Condition,
    /// A blocking query returned too early, or did not return although there was a change.
    Wait,
    /// A process lacked a key that all had before it started, and did not respond with 503.
    Early,
    /// A ready process lacked a write that had been confirmed with `replicas=ready`.
    Skipped,
}
