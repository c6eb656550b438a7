//! When the next save is due. All times are uptimes.
//!
//! While no new snapshot fits onto the volume, the saver goes on appending, and retries the
//! snapshot with an exponential back-off.

use super::host::SaveOutcome;
use crate::core::store::{SaveInterval, Store, Urgency};
use std::io;

/// A receipt is saved this long after the previous save, so that under steady writes it joins the
/// next save and needs none of its own.
const SHORTLY_MS: u64 = 1_200;

/// The least time between two saves, unless `SNAPSHOT_INTERVAL` is set. A write is to be on the
/// disk within a second, and this leaves the disk a quarter of that second.
const SOON_MS: u64 = 750;

/// The pause before a pod looks again at files that another pod is working on.
const LOOK_AGAIN_MS: u64 = 250;

pub(super) struct Schedule {
    /// The pause between saves for changes that can wait: `SNAPSHOT_INTERVAL`.
    interval_ms: u64,
    /// The pause between saves for urgent changes.
    soon_ms: u64,
    /// When the last save began.
    saved_at_ms: u64,
    /// Set from a failure until a new snapshot has been written.
    retry: Option<SnapshotRetry>,
    /// When to look at the files again, even if nothing changes.
    look_again_ms: Option<u64>,
}

/// The next attempt at a snapshot after a failure.
#[derive(Clone, Copy)]
struct SnapshotRetry {
    at_ms: u64,
    /// Each failure in a row doubles this pause.
    pause_ms: u64,
    /// Whether changes are appended until then. After a failed append they wait too.
    appends_meanwhile: bool,
}

impl Schedule {
    pub fn new(interval: SaveInterval) -> Self {
        let (interval_ms, soon_ms) = match interval {
            SaveInterval::Default { ms } => (ms, SOON_MS),
            SaveInterval::Chosen { ms } => (ms, ms),
        };
        Self { interval_ms, soon_ms, saved_at_ms: 0, retry: None, look_again_ms: None }
    }

    /// The end of the pause after a failure, if nothing at all is to be tried until then.
    pub fn paused_until_ms(&self) -> Option<u64> {
        self.retry.filter(|retry| !retry.appends_meanwhile).map(|retry| retry.at_ms)
    }

    /// When the next save is due, for a pod that writes files of its own.
    pub fn writer_due_ms(&self, store: &Store) -> Option<u64> {
        let retry_ms = self.retry.map(|retry| retry.at_ms);
        let append_ms = self.append_due_ms(store.urgency());
        [retry_ms, append_ms, self.look_again_ms].into_iter().flatten().min()
    }

    /// When a standby next has to check the saving pod's files.
    pub fn standby_due_ms(&self, store: &Store) -> Option<u64> {
        let at_once_ms = (store.urgency() == Urgency::Soon).then_some(0);
        self.look_again_ms.or(at_once_ms).or(store.dirty.deferred_due_ms())
    }

    /// When the first snapshot is due, for a pod that has to save and has no files of its own yet.
    pub fn first_snapshot_due_ms(&self) -> u64 {
        self.look_again_ms.unwrap_or(self.saved_at_ms + self.soon_ms)
    }

    pub fn append_due_ms(&self, urgency: Urgency) -> Option<u64> {
        match urgency {
            Urgency::Soon => Some(self.saved_at_ms + self.soon_ms),
            Urgency::Shortly => {
                Some(self.saved_at_ms + SHORTLY_MS.max(self.soon_ms).min(self.interval_ms))
            }
            Urgency::Eventually => Some(self.saved_at_ms + self.interval_ms),
            Urgency::Never => None,
        }
    }

    /// Whether a save has failed, and no new snapshot has been written since.
    pub fn has_failed(&self) -> bool {
        self.retry.is_some()
    }

    /// Whether changes are only appended for now, since a snapshot has failed a short while ago.
    pub fn is_snapshot_put_off(&self, now_ms: u64) -> bool {
        self.retry.is_some_and(|retry| retry.appends_meanwhile && now_ms < retry.at_ms)
    }

    pub fn look_again_at(&mut self, at_ms: u64) {
        self.look_again_ms = Some(at_ms);
    }

    /// Plans another look soon at files that another pod is working on.
    pub fn look_again_shortly(&mut self, now_ms: u64) {
        self.look_again_at(now_ms + LOOK_AGAIN_MS);
    }

    /// Plans another look at files that another pod may change at any time, unless a look is
    /// planned already.
    pub fn keep_looking(&mut self, now_ms: u64) {
        self.look_again_ms.get_or_insert(now_ms + self.soon_ms);
    }

    /// Ends the pause after a failure, since the next attempt has a better chance.
    pub fn retry_now(&mut self, now_ms: u64) {
        if let Some(retry) = &mut self.retry {
            retry.at_ms = now_ms;
        }
    }

    pub fn begin_save(&mut self) {
        self.look_again_ms = None;
    }

    pub fn begin_append(&mut self, now_ms: u64) {
        self.saved_at_ms = now_ms;
    }

    /// A pause after a failure counts from `ended_ms`, since the attempt may have taken longer than
    /// the pause.
    pub fn end_save(&mut self, outcome: &io::Result<SaveOutcome>, began_ms: u64, ended_ms: u64) {
        match outcome {
            Ok(SaveOutcome::NothingToWrite) => return,
            Ok(SaveOutcome::LeftToAnother | SaveOutcome::Awaited) => {
                self.retry = None;
                return;
            }
            Ok(SaveOutcome::Written) => self.retry = None,
            Ok(SaveOutcome::AppendedMeanwhile) => {}
            Ok(SaveOutcome::AppendedInstead(_)) => {
                self.retry =
                    Some(SnapshotRetry { appends_meanwhile: true, ..self.next_retry(ended_ms) });
            }
            Err(_) => self.record_failure(ended_ms),
        }

        // An append during a long rewrite may have recorded a later time.
        self.saved_at_ms = self.saved_at_ms.max(began_ms);
    }

    pub fn record_failure(&mut self, now_ms: u64) {
        self.retry = Some(self.next_retry(now_ms));
    }

    fn next_retry(&self, now_ms: u64) -> SnapshotRetry {
        let pause_ms = match self.retry {
            None => self.soon_ms,
            Some(previous) => self.interval_ms.min(2 * previous.pause_ms),
        };
        SnapshotRetry { at_ms: now_ms + pause_ms, pause_ms, appends_meanwhile: false }
    }
}
