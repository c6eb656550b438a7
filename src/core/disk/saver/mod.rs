//! When the map is written, and whether to the journal or to a new snapshot.
//!
//! The store marks each changed entry as unsaved. A save usually appends the marked entries to the
//! journal. Once the journal has grown long, a new snapshot replaces both files. Whenever the power
//! fails, the volume holds a whole snapshot and a valid beginning of its journal.

mod host;
mod backlog;
mod append;
mod rewrite;

pub use host::Host;

use super::aside::set_aside;
use super::checksum_reader::ChecksumReader;
use super::sources::{Source, Sources};
use super::volume::{CURRENT, Volume, if_found, journal_of};
use super::{Rejection, snapshot};
use crate::core::store::{NodeRevision, Receipt, Store, Urgency};
use backlog::{Backlog, Method};
use std::io;

/// The least time between two saves, unless `SNAPSHOT_INTERVAL` is set. A write is to be on the
/// disk within a second, and this leaves the disk a quarter of that second.
const SOON_MS: u64 = 750;

/// Writes the files. Only the process that holds the volume's lock uses its saver.
pub struct Saver {
    cluster: Box<str>,
    /// The pause between saves for changes that can wait: `SNAPSHOT_INTERVAL`.
    interval_ms: u64,
    /// The pause between saves for urgent changes.
    soon_ms: u64,
    /// The uptime at which the last save began.
    saved_at_ms: u64,
    /// The pause before the next attempt, if the last save failed.
    retry_ms: Option<u64>,
    /// The files that the next changes are appended to. Without them, a new snapshot is due.
    base: Option<Base>,
    /// The current snapshot and journal as they were at the start, if they could be read.
    files_at_start: Option<Source>,
    /// Set if the current snapshot must not be overwritten, but has to be set aside first.
    reason_to_set_aside: Option<Rejection>,
    /// Files that were once [set aside](super::aside) and are now part of the map. They are removed
    /// once a new snapshot holds their entries.
    merged: Vec<Source>,
}

/// A snapshot and its journal that hold the whole map, except for the entries marked as unsaved.
struct Base {
    files: Source,
    /// The `seen` revisions that the files hold already, so that a save need not repeat them.
    seen: Vec<NodeRevision>,
    /// The receipts that the files hold.
    receipts: Vec<Receipt>,
    /// Whether this process has appended to the journal yet.
    has_own_batch: bool,
}

/// The pause between two saves: `SNAPSHOT_INTERVAL`.
#[derive(Clone, Copy)]
pub enum SaveInterval {
    /// The user has not set it. Urgent changes are saved sooner.
    Default { ms: u64 },
    /// The user has set it, so urgent changes wait that long too.
    Chosen { ms: u64 },
}

/// What a successful save has done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SaveOutcome {
    Written,
    NothingToWrite,
}

/// Why the map is being saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    Running,
    /// The last save leaves everything in the snapshot, since release 0.2.0 reads no journal.
    Exit,
}

impl Saver {
    /// `store` is what was restored from `sources`, or empty.
    pub fn new(cluster: &str, interval: SaveInterval, store: &Store, sources: Sources) -> Self {
        let Sources { read: mut merged, rejected } = sources;
        let files_at_start = merged.iter().copied().find(|source| source.name == CURRENT);
        merged.retain(|source| source.name != CURRENT);

        // If other files were merged in, the current files do not hold the whole map.
        let base = match files_at_start {
            Some(files) if merged.is_empty() => Some(Base {
                files,
                seen: store.seen_revisions.all().collect(),
                receipts: store.receipts.all().to_vec(),
                has_own_batch: false,
            }),
            _ => None,
        };

        let (interval_ms, soon_ms) = match interval {
            SaveInterval::Default { ms } => (ms, SOON_MS),
            SaveInterval::Chosen { ms } => (ms, ms),
        };

        let rejected_current = rejected.into_iter().find(|(name, _)| *name == CURRENT);
        Self {
            cluster: cluster.into(),
            interval_ms,
            soon_ms,
            saved_at_ms: 0,
            retry_ms: None,
            base,
            files_at_start,
            reason_to_set_aside: rejected_current.map(|(_, rejection)| rejection),
            merged,
        }
    }

    /// The uptime at which to save next, if there is anything to save.
    pub fn due_ms(&self, urgency: Urgency) -> Option<u64> {
        if self.base.is_none() {
            return Some(self.saved_at_ms + self.retry_ms.unwrap_or(self.soon_ms));
        }

        match urgency {
            Urgency::Soon => Some(self.saved_at_ms + self.soon_ms),
            Urgency::Eventually => Some(self.saved_at_ms + self.interval_ms),
            Urgency::Never => None,
        }
    }

    /// Brings the files up to date.
    pub fn save(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<SaveOutcome> {
        let began_ms = host.uptime_ms();
        let backlog = Backlog::take(host);
        let Some(method) = self.choose_method(volume, &backlog, occasion) else {
            return Ok(SaveOutcome::NothingToWrite);
        };

        if let Err(error) = self.write(volume, host, method, &backlog) {
            self.record_failure(began_ms);
            return Err(error);
        }

        // An append during a long rewrite may have recorded a later time.
        self.saved_at_ms = self.saved_at_ms.max(began_ms);
        Ok(SaveOutcome::Written)
    }

    /// Records that a save has failed, or could not even begin. The next save is then a new
    /// snapshot, and each failure in a row doubles the pause before it.
    pub fn record_failure(&mut self, uptime_ms: u64) {
        self.base = None;
        self.saved_at_ms = uptime_ms;
        self.retry_ms = match self.retry_ms {
            None => Some(self.soon_ms),
            Some(previous_ms) => Some(self.interval_ms.min(2 * previous_ms)),
        };
    }

    /// Returns `None` if there is nothing to write.
    fn choose_method(
        &mut self,
        volume: &mut dyn Volume,
        backlog: &Backlog,
        occasion: Occasion,
    ) -> Option<Method> {
        // An older release, a pod on a file system without locks, or a person may have changed the
        // files. Nothing can be appended to them then.
        if self.base.as_ref().is_some_and(|base| !base.files.is_unchanged(volume)) {
            self.base = None;
        }
        let Some(Base { files, .. }) = &self.base else { return Some(Method::Rewrite) };

        let must_empty_journal = occasion == Occasion::Exit && !files.journal_end.is_empty();
        if !backlog.has_changes && !must_empty_journal {
            return None;
        }

        match occasion {
            Occasion::Running => Some(backlog.method(files, volume.free_bytes())),
            Occasion::Exit => Some(Method::Rewrite),
        }
    }

    fn write(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        method: Method,
        backlog: &Backlog,
    ) -> io::Result<()> {
        match method {
            Method::Append => self.append(&journal_of(CURRENT), volume, host, None),
            Method::Rewrite => self.rewrite_in_one_go(volume, host, backlog),
            Method::RewriteInBackground => {
                self.append(&journal_of(CURRENT), volume, host, None)?;
                self.rewrite(volume, host)
            }
        }
    }

    /// Call this on getting the volume's lock from another pod, which may have written anything
    /// since our start. It decides anew whether the current snapshot may be overwritten.
    pub fn take_over(&mut self, volume: &mut dyn Volume, has_met_peers: bool) {
        // The check below reads only the file's head, and cannot tell whether the file would fit
        // into the store now. So a rejection for its size stays.
        let is_too_large = matches!(self.reason_to_set_aside, Some(Rejection::TooLarge));
        if is_too_large || self.files_at_start.is_some_and(|files| files.is_unchanged(volume)) {
            return;
        }

        self.reason_to_set_aside = self.check_other_pods_snapshot(volume, has_met_peers).err();
    }

    /// Fails if overwriting the current snapshot could lose entries that this pod does not have.
    fn check_other_pods_snapshot(
        &self,
        volume: &mut dyn Volume,
        has_met_peers: bool,
    ) -> Result<(), Rejection> {
        let opened = if_found(volume.open(CURRENT)).map_err(Rejection::Unreadable)?;
        let Some((mut file, _)) = opened else { return Ok(()) };

        snapshot::read_head(&mut ChecksumReader::new(&mut *file), Some(&self.cluster))?;
        if has_met_peers { Ok(()) } else { Err(Rejection::Unmerged) }
    }

    /// Why the current snapshot is still to be set aside, if it is.
    pub fn reason_to_set_aside(&self) -> Option<&Rejection> {
        self.reason_to_set_aside.as_ref()
    }

    /// Sets the current snapshot aside if it must not be overwritten. Returns its new name and the
    /// reason, if it was moved.
    pub fn set_aside_if_needed(
        &mut self,
        volume: &mut dyn Volume,
    ) -> io::Result<Option<(&'static str, Rejection)>> {
        let Some(rejection) = &self.reason_to_set_aside else { return Ok(None) };

        let new_name = if_found(set_aside(volume, rejection))?;
        let rejection = self.reason_to_set_aside.take();
        Ok(new_name.zip(rejection))
    }
}
