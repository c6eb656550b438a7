//! What versions, `If-Match` and blocking queries promise.

use super::key::Key;
use super::verdict::{Broken, Verdict};
use crate::history::{History, Kind, Micros, Operation, Outcome, Span};
use crate::load::WATCH_FOR;
use std::collections::HashMap;

/// A process that gets a new version answers a blocking query within this time.
const WAKE_LIMIT: Micros = 1_000_000;

/// A blocking query may seem this much too short, since client and node read their clocks at
/// different moments.
const EARLY_SLACK: Micros = 20_000;

pub fn check(history: &History, key: &Key, verdict: &mut Verdict) {
    check_one_value_a_version(key, verdict);

    let by_process = key.by_process();
    for &request in key.comparisons.iter().chain(&key.writes).chain(&key.reads) {
        let Some(known_version) = request.known_version.as_deref() else { continue };
        let shown = by_process.get(&request.process()).map(Vec::as_slice).unwrap_or_default();
        let conditional = Conditional { request, known_version, shown };

        match (request.kind, &request.outcome) {
            (Kind::PutIf, Outcome::Acknowledged) => conditional.check_accepted_write(verdict),
            (Kind::PutIf, Outcome::Changed) => conditional.check_refused_write(key, verdict),
            (Kind::Watch, Outcome::Acknowledged | Outcome::Unchanged) => {
                conditional.check_did_not_return_early(verdict);
                conditional.check_did_not_return_late(history, verdict);
            }
            _ => {}
        }
    }
}

fn check_one_value_a_version(key: &Key, verdict: &mut Verdict) {
    let mut first_with_version: HashMap<&str, &Operation> = HashMap::new();
    for &operation in key.reads.iter().chain(&key.writes) {
        let (Some(version), Some(_)) = (&operation.version, &operation.value) else { continue };

        let first = first_with_version.entry(version).or_insert(operation);
        if first.value != operation.value {
            verdict.found(Broken::Ambiguous, format!("{first}\n      and {operation}"));
        }
    }
}

/// A request that names the version which its client knows.
struct Conditional<'a> {
    request: &'a Operation,
    known_version: &'a str,
    /// The reads and writes that show what the process that answered had of the key.
    shown: &'a [&'a Operation],
}

impl Conditional<'_> {
    fn check_accepted_write(&self, verdict: &mut Verdict) {
        let write = self.request;
        if let Some(newer) = self.newer_version_shown_before(write.began) {
            verdict.found(Broken::Condition, format!("{newer}\n      then it accepted {write}"));
        }
    }

    /// A process that had the known version may refuse only if the key may have changed since.
    fn check_refused_write(&self, key: &Key, verdict: &mut Verdict) {
        let refused = self.request;
        let had_known_version = self.shown.iter().any(|seen| {
            seen.ended < refused.began && seen.version.as_deref() == Some(self.known_version)
        });
        let may_be_removed = key.removals().next().is_some();
        let may_be_replaced = key.writes.iter().any(|write| {
            let may_be_newer = write.version.is_none() || self.is_newer(write);
            may_be_newer && write.began < refused.ended
        });

        if had_known_version && !may_be_removed && !may_be_replaced {
            verdict.found(Broken::Condition, format!("nothing had changed: {refused}"));
        }
    }

    fn check_did_not_return_early(&self, verdict: &mut Verdict) {
        let watch = self.request;
        if watch.outcome == Outcome::Unchanged {
            if watch.ended - watch.began + EARLY_SLACK < WATCH_FOR.as_micros() as Micros {
                verdict.found(Broken::Wait, format!("it ended too early: {watch}"));
            }
        } else if watch.version.as_deref() == Some(self.known_version) {
            verdict.found(Broken::Wait, format!("nothing had changed: {watch}"));
        }
    }

    fn check_did_not_return_late(&self, history: &History, verdict: &mut Verdict) {
        let watch = self.request;
        let overdue_from = watch.ended.saturating_sub(WAKE_LIMIT);
        let Some(newer) = self.newer_version_shown_before(overdue_from) else { return };

        // The process may have been frozen during a disturbance.
        let overlaps = |span: &Span| span.from < watch.ended && watch.began < span.until;
        if newer.ended > watch.began && !history.disturbances.iter().any(overlaps) {
            verdict.found(Broken::Wait, format!("{newer}\n      but {watch}"));
        }
    }

    /// The first proof that the process had a newer version than the known one before this time.
    fn newer_version_shown_before(&self, time: Micros) -> Option<&Operation> {
        self.shown.iter().copied().find(|seen| seen.ended < time && self.is_newer(seen))
    }

    fn is_newer(&self, operation: &Operation) -> bool {
        operation.version.as_deref().is_some_and(|version| version > self.known_version)
    }
}
