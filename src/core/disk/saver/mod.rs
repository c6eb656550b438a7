//! When the map is written, and whether to the journal or to a new snapshot.
//!
//! The store marks each changed entry as unsaved. A save usually appends the marked entries to the
//! journal. Once the journal has grown long, a new snapshot replaces both files. Whenever the power
//! fails, the volume holds a whole snapshot and a valid beginning of its journal.
//!
//! A failure destroys nothing. While no new snapshot fits onto the volume, the saver goes on
//! appending, and tries a snapshot again ever more seldom.

mod host;
mod backlog;
mod append;
mod rewrite;

pub use host::Host;

use super::aside::set_aside;
use super::checksum_reader::ChecksumReader;
use super::sources::{Source, Sources};
use super::volume::{
    CURRENT, NEXT_JOURNAL, Volume, if_found, journal_of, put_new_journal_in_place,
};
use super::{Rejection, snapshot};
use crate::core::store::{Store, Urgency};
use append::{Base, OpenSnapshot};
use backlog::{Backlog, Method, Pace};
use std::io::{self, ErrorKind};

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
    /// Set from a failure until a new snapshot has been written.
    retry: Option<Retry>,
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

/// The next attempt at a snapshot after a failure.
#[derive(Clone, Copy)]
struct Retry {
    at_ms: u64,
    /// Each failure in a row doubles this pause.
    pause_ms: u64,
    /// Whether changes are appended until then. After a failed append they wait too.
    appends_meanwhile: bool,
}

/// The pause between two saves: `SNAPSHOT_INTERVAL`.
#[derive(Clone, Copy)]
pub enum SaveInterval {
    /// The user has not set it. Urgent changes are saved sooner.
    Default { ms: u64 },
    /// The user has set it, so urgent changes wait that long too.
    Chosen { ms: u64 },
}

/// How a save has got all unsaved entries onto the disk.
pub enum SaveOutcome {
    NothingToWrite,
    Written,
    /// They went to the journal, because a new snapshot failed with this error.
    AppendedInstead(io::Error),
    /// They went to the journal, while an earlier snapshot that failed waits for its next attempt.
    AppendedMeanwhile,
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
            Some(files) if merged.is_empty() => {
                let seen = store.seen_revisions.all().collect();
                Some(Base::new(files, seen, store.receipts.all().to_vec()))
            }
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
            retry: None,
            base,
            files_at_start,
            reason_to_set_aside: rejected_current.map(|(_, rejection)| rejection),
            merged,
        }
    }

    /// The uptime at which to save next, if there is anything to save.
    pub fn due_ms(&self, urgency: Urgency) -> Option<u64> {
        match self.retry {
            Some(Retry { at_ms, appends_meanwhile: true, .. }) => {
                Some(at_ms.min(self.append_due_ms(urgency).unwrap_or(u64::MAX)))
            }
            Some(Retry { at_ms, .. }) => Some(at_ms),
            None if self.base.is_none() => Some(self.saved_at_ms + self.soon_ms),
            None => self.append_due_ms(urgency),
        }
    }

    fn append_due_ms(&self, urgency: Urgency) -> Option<u64> {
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
        let outcome = self.write(volume, host, occasion);

        // A pause counts from the end of the attempt, which may have taken longer than the pause.
        let ended_ms = host.uptime_ms();
        match outcome {
            Ok(SaveOutcome::NothingToWrite) => return outcome,
            Ok(SaveOutcome::Written) => self.retry = None,
            Ok(SaveOutcome::AppendedMeanwhile) => {}
            Ok(SaveOutcome::AppendedInstead(_)) => {
                self.retry = Some(Retry { appends_meanwhile: true, ..self.next_retry(ended_ms) });
            }
            Err(_) => self.record_failure(ended_ms),
        }

        // An append during a long rewrite may have recorded a later time.
        self.saved_at_ms = self.saved_at_ms.max(began_ms);
        outcome
    }

    /// Records that a save has failed, or could not even begin.
    pub fn record_failure(&mut self, uptime_ms: u64) {
        self.retry = Some(self.next_retry(uptime_ms));
    }

    fn next_retry(&self, uptime_ms: u64) -> Retry {
        let pause_ms = match self.retry {
            None => self.soon_ms,
            Some(previous) => self.interval_ms.min(2 * previous.pause_ms),
        };
        Retry { at_ms: uptime_ms + pause_ms, pause_ms, appends_meanwhile: false }
    }

    fn write(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<SaveOutcome> {
        self.check_base(volume)?;
        let mut backlog = Backlog::take(host);

        let Some(Base { files, .. }) = &self.base else {
            self.rewrite(Pace::InOneGo, volume, host)?;
            return Ok(SaveOutcome::Written);
        };

        if let Some(retry) = self.retry {
            let is_early = retry.appends_meanwhile && host.uptime_ms() < retry.at_ms;
            if is_early && occasion == Occasion::Running {
                // If the backlog needs a snapshot, the retry will see to that.
                self.append_any_changes(volume, host)?;
                return Ok(SaveOutcome::AppendedMeanwhile);
            }
            backlog.needs_snapshot = true;
        }

        let must_empty_journal = occasion == Occasion::Exit && !files.journal_end.is_empty();
        if !backlog.has_changes && !backlog.needs_snapshot && !must_empty_journal {
            return Ok(SaveOutcome::NothingToWrite);
        }

        let method = match occasion {
            Occasion::Running => backlog.method(files, volume.free_bytes()),
            Occasion::Exit => Method::Rewrite(Pace::InOneGo),
        };
        match method {
            Method::Append => self.append(volume, host, None).map(|()| SaveOutcome::Written),
            Method::Rewrite(pace) => self.rewrite_or_append(pace, occasion, volume, host),
        }
    }

    /// Gives up the files if nothing can be appended to them.
    fn check_base(&mut self, volume: &mut dyn Volume) -> io::Result<()> {
        let Some(Base { files, .. }) = &self.base else { return Ok(()) };
        if files.is_unchanged(volume) {
            return Ok(());
        }

        // A crash in the middle of a rewrite leaves the journal under the name that the next
        // rewrite would overwrite.
        if files.journal.is_some() && files.journal == volume.identify(NEXT_JOURNAL) {
            // Its snapshot must be in place for good before the previous journal goes.
            volume.sync_folder()?;
            put_new_journal_in_place(volume)?;
        }

        // An older release, a pod on a file system without locks, or a person may have changed the
        // files.
        if !files.is_unchanged(volume) {
            self.base = None;
        }
        Ok(())
    }

    fn rewrite_or_append(
        &mut self,
        pace: Pace,
        occasion: Occasion,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<SaveOutcome> {
        let Err(error) = self.rewrite(pace, volume, host) else { return Ok(SaveOutcome::Written) };

        // An append may take the snapshot's room for good. So after an error that may pass, the
        // snapshot is tried again instead, if there is still time for that.
        let lacks_room = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let is_only_way = lacks_room || occasion == Occasion::Exit;
        if !is_only_way || self.base.is_none() {
            return Err(error);
        }

        self.append_any_changes(volume, host)?;
        Ok(SaveOutcome::AppendedInstead(error))
    }

    fn append_any_changes(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        let mut urgency = Urgency::Never;
        host.with_store(&mut |store, _| urgency = store.urgency());
        if urgency == Urgency::Never { Ok(()) } else { self.append(volume, host, None) }
    }

    fn append(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        snapshot: Option<OpenSnapshot<'_>>,
    ) -> io::Result<()> {
        let base = self.base.as_mut().expect("appending is chosen only where there is a base");
        self.saved_at_ms = host.uptime_ms();
        base.append(&journal_of(CURRENT), volume, host, snapshot)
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
