//! How often each fault was caused, and what clients did meanwhile.

use crate::checker::{Excuse, Verdict};
use crate::history::{History, Kind};
use crate::load::Followed;
use std::collections::BTreeMap;

/// Counts over all scenarios or episodes of a run.
#[derive(Default)]
pub struct Tally {
    faults: BTreeMap<&'static str, u64>,
    operations: BTreeMap<&'static str, u64>,
    reads_checked: usize,
    newcomers: usize,
    changes_followed: usize,
    resumes: usize,
    resets: usize,
    violations: usize,
    within_promise: usize,
    excused: BTreeMap<Excuse, usize>,
}

impl Tally {
    /// Counts a fault that was seen to happen.
    pub fn fault(&mut self, name: &'static str) {
        self.faults(name, 1);
    }

    pub fn faults(&mut self, name: &'static str, count: usize) {
        *self.faults.entry(name).or_default() += count as u64;
    }

    /// Counts what a client of a feed has gone through.
    pub fn followed(&mut self, followed: &Followed) {
        self.changes_followed += followed.changes;
        self.resumes += followed.resumes;
        self.resets += followed.resets;
    }

    /// Counts what was checked.
    pub fn checked(&mut self, history: &History, verdict: &Verdict) {
        for operation in history.operations.iter().filter(|operation| operation.is_acknowledged()) {
            let name = match operation.kind {
                Kind::Put => "PUT",
                Kind::PutHeld(_) | Kind::PutReady => "PUT replicas",
                Kind::PutFor(_) => "PUT ttl",
                Kind::PutIf => "PUT If-Match",
                Kind::Delete | Kind::DeleteAbsent => "DELETE",
                Kind::Get => "GET",
                Kind::Watch => "GET wait",
            };
            *self.operations.entry(name).or_default() += 1;
        }

        self.reads_checked += verdict.reads;
        self.newcomers += verdict.newcomers;
        self.violations += verdict.violations.len();
        self.within_promise += verdict.within_promise.len();
        for &excuse in verdict.excused.values() {
            *self.excused.entry(excuse).or_default() += 1;
        }
    }
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = |counts: &BTreeMap<&'static str, u64>| {
            let counts = counts.iter().map(|(name, count)| format!("{count} {name}"));
            counts.collect::<Vec<_>>().join(", ")
        };

        if !self.faults.is_empty() {
            writeln!(f, "faults: {}", list(&self.faults))?;
        }
        writeln!(f, "acknowledged: {}", list(&self.operations))?;

        let Self { changes_followed, resumes, resets, .. } = self;
        writeln!(f, "feeds: {changes_followed} changes, {resumes} resumes, {resets} resets")?;

        let excused = |excuse| self.excused.get(&excuse).copied().unwrap_or(0);
        let unconfirmed = excused(Excuse::Unconfirmed);
        let two_parts = excused(Excuse::TwoParts);
        writeln!(
            f,
            "deleted keys that may be back: {unconfirmed} unconfirmed, {two_parts} two parts"
        )?;

        let Self { reads_checked, newcomers, within_promise, violations, .. } = self;
        write!(
            f,
            "checked: {reads_checked} reads, {newcomers} newcomers that were ready; \
             {within_promise} lost within the promise, {violations} violations"
        )
    }
}
