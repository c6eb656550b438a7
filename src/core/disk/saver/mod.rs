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
mod follower;
mod survey;
mod places;
mod rewrite;

pub use host::{Host, Occasion};

use super::Rejection;
use super::sources::{Source, Sources, Stray};
use super::volume::{CURRENT, Volume, is_overtaken, journal_of};
use crate::core::store::{SaveInterval, Store, Urgency};
use append::{Base, OpenSnapshot};
use backlog::{Backlog, Method, Pace};
use follower::Follower;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use survey::Survey;

/// A receipt waits this long after a save, so that under steady writes it needs no save of its own.
const SHORTLY_MS: u64 = 1_200;

/// The least time between two saves, unless `SNAPSHOT_INTERVAL` is set. A write is to be on the
/// disk within a second, and this leaves the disk a quarter of that second.
const SOON_MS: u64 = 750;

/// The pause before a pod looks again at files that another pod is working on.
const LOOK_AGAIN_MS: u64 = 250;

/// For how long a process must have shown a problem before that counts as told.
const TOLD_AFTER_MS: u64 = 60_000;

/// Sees this pod's changes onto the disk. All times are uptimes.
pub struct Saver {
    cluster: Box<str>,
    /// The pause between saves for changes that can wait: `SNAPSHOT_INTERVAL`.
    interval_ms: u64,
    /// The pause between saves for urgent changes.
    soon_ms: u64,
    /// When the last save began.
    saved_at_ms: u64,
    /// Set from a failure until a new snapshot has been written.
    retry: Option<Retry>,
    /// When to look at the files again, even if nothing changes.
    look_again_ms: Option<u64>,
    claim: Claim,
    /// The files that the next changes are appended to.
    base: Option<Base>,
    /// Set while other pods save. With neither a base nor a follower, a new snapshot is due.
    follower: Option<Follower>,
    survey: Survey,
    /// When this process will have told of the damage that an empty file on the volume records.
    told_at_ms: Option<u64>,
    notices: Vec<Notice>,
}

/// Who holds the lock of the volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum VolumeLock {
    Ours,
    Theirs,
}

/// This pod's claim to the current files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// It holds the lock.
    Holder { since_ms: u64 },
    /// It holds the lock, but another pod has written all the same. So locks do not work here.
    Rival,
    /// It does not hold the lock.
    Guest,
}

/// Where a new snapshot would go.
#[derive(Clone, Copy)]
struct Place {
    name: &'static str,
    /// The files that it would replace, unless they are this pod's base.
    files: Option<Source>,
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

/// How a save has ended that has not failed.
pub enum SaveOutcome {
    NothingToWrite,
    Written,
    /// The changes went to the journal, because a new snapshot failed with this error.
    AppendedInstead(io::Error),
    /// They went to the journal, while an earlier snapshot that failed waits for its next attempt.
    AppendedMeanwhile,
    /// Another pod has saved them.
    LeftToAnother,
    /// They are not on disk yet, and the saver waits for another pod.
    Awaited,
}

/// Something that a save has done to the files, and that people should hear of.
pub enum Notice {
    /// The snapshot with this name or its journal has been moved, so that it is not overwritten.
    Moved { name: &'static str, to: String, why: Rejection },
    /// This pod writes the files with this name from now on.
    Claimed(&'static str),
    /// Another pod has replaced or removed the files that this pod wrote, and saves in its place.
    Displaced(&'static str),
    /// These files are removed, since this pod has saved all that they held.
    Absorbed(&'static str),
    /// These files of another cluster are removed, since their name was needed.
    Discarded(&'static str),
}

impl Saver {
    /// The host's store was restored from `sources`, and has tracked its changes since.
    pub fn new(
        cluster: &str,
        interval: SaveInterval,
        sources: Sources,
        lock: VolumeLock,
        host: &mut dyn Host,
    ) -> Self {
        let (interval_ms, soon_ms) = match interval {
            SaveInterval::Default { ms } => (ms, SOON_MS),
            SaveInterval::Chosen { ms } => (ms, ms),
        };

        host.with_store(&mut |store, _| store.unsaved.track(interval));

        let now_ms = host.uptime_ms();
        let read = sources.read.clone();
        let mut saver = Self {
            cluster: cluster.into(),
            interval_ms,
            soon_ms,
            saved_at_ms: 0,
            retry: None,
            look_again_ms: None,
            claim: Claim::Holder { since_ms: now_ms },
            base: None,
            follower: None,
            told_at_ms: sources.has_untold_damage.then_some(now_ms + TOLD_AFTER_MS),
            survey: Survey::new(cluster, sources, now_ms),
            notices: Vec::new(),
        };

        if lock == VolumeLock::Theirs {
            saver.claim = Claim::Guest;
            saver.follow(read, host);
            host.with_store(&mut |store, _| store.unsaved.restart_wait());
        } else if let [files] = read[..] {
            // If other files were merged in, the current files would not hold the whole map.
            let is_sound = files.flaw.is_none() && files.stray != Some(Stray::Elsewhere);
            saver.base = (files.name == CURRENT && is_sound).then(|| {
                host.ask(|store, _| {
                    let seen = store.seen_revisions.all().collect();
                    Base::new(files, seen, store.receipts.all().to_vec())
                })
            });
        }
        saver
    }

    /// Call this once the volume's lock has passed to this pod.
    pub fn take_over(&mut self, host: &mut dyn Host) {
        let now_ms = host.uptime_ms();
        self.claim = Claim::Holder { since_ms: now_ms };
        self.look_again_ms = Some(now_ms);
        self.retry = None;
        self.stop_following(host);
    }

    fn stop_following(&mut self, host: &mut dyn Host) {
        if let Some(follower) = self.follower.take() {
            follower.end(host);
        }
    }

    /// What the saves have done since this was last asked.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// The uptime at which to save next, if there is anything to save.
    pub fn due_ms(&self, store: &Store) -> Option<u64> {
        let urgency = store.urgency();
        let retry_ms = self.retry.map(|retry| retry.at_ms);
        if self.retry.is_some_and(|retry| !retry.appends_meanwhile) {
            return retry_ms;
        }

        if self.base.is_some() {
            let times_ms =
                [retry_ms, self.append_due_ms(urgency), self.look_again_ms, self.told_at_ms];
            times_ms.into_iter().flatten().min()
        } else if self.follower.is_some() {
            let at_once_ms = (urgency == Urgency::Soon).then_some(0);
            self.look_again_ms.or(at_once_ms).or(store.unsaved.deferred_due_ms())
        } else {
            self.look_again_ms.or(Some(self.saved_at_ms + self.soon_ms))
        }
    }

    fn append_due_ms(&self, urgency: Urgency) -> Option<u64> {
        match urgency {
            Urgency::Soon => Some(self.saved_at_ms + self.soon_ms),
            Urgency::Shortly => {
                Some(self.saved_at_ms + SHORTLY_MS.max(self.soon_ms).min(self.interval_ms))
            }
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
        self.look_again_ms = None;
        let outcome = self.write_or_follow(volume, host, occasion);

        // A pause counts from the end of the attempt, which may have taken longer than the pause.
        let ended_ms = host.uptime_ms();
        match outcome {
            Ok(SaveOutcome::NothingToWrite) => return outcome,
            Ok(SaveOutcome::LeftToAnother | SaveOutcome::Awaited) => {
                self.retry = None;
                return outcome;
            }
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

    fn write_or_follow(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<SaveOutcome> {
        self.check_base(volume, host)?;
        let place = match self.choose_place(volume, host, occasion)? {
            ControlFlow::Continue(place) => place,
            ControlFlow::Break(outcome) => return Ok(outcome),
        };
        let superfluous = self.find_superfluous(place.name, volume, host)?;

        self.stop_following(host);
        let written = self.write(place, volume, host, occasion);
        let checked = self.check_base(volume, host);

        // Should the lock's holder recover, a pod that cannot save has to notice that.
        let is_holder = matches!(self.claim, Claim::Holder { .. });
        let is_displaced = self.follower.is_some();
        if self.base.is_none() && !is_holder && !is_displaced {
            self.follow(Vec::new(), host);
        }

        if is_displaced || written.as_ref().is_err_and(is_overtaken) {
            self.look_again_ms = Some(host.uptime_ms() + LOOK_AGAIN_MS);
            return Ok(SaveOutcome::Awaited);
        }
        let outcome = written?;
        checked?;

        // No lock protects these files, so another pod may remove or replace them at any time.
        if place.name != CURRENT {
            self.look_again_ms.get_or_insert(host.uptime_ms() + self.soon_ms);
        }
        if self.base.is_some() {
            self.remove_superfluous(superfluous, volume, host)?;
            self.note_damage_as_told(volume, host.uptime_ms(), occasion);
        }
        Ok(outcome)
    }

    fn write(
        &mut self,
        place: Place,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<SaveOutcome> {
        let mut backlog = Backlog::take(host);

        let Some(Base { files, .. }) = &self.base else {
            // The store may hold changes that it did not mark while it followed.
            host.with_store(&mut |store, _| store.unsaved.note_change(Urgency::Soon));
            self.rewrite(place, Pace::InOneGo, volume, host)?;
            return Ok(SaveOutcome::Written);
        };

        backlog.needs_snapshot |= place.name != files.name;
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
            Method::Rewrite(pace) => match self.rewrite(place, pace, volume, host) {
                Ok(()) => Ok(SaveOutcome::Written),
                Err(error) => self.append_instead(error, occasion, volume, host),
            },
        }
    }

    /// Saves the changes although a new snapshot has failed with this error, if that is wise.
    fn append_instead(
        &mut self,
        error: io::Error,
        occasion: Occasion,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<SaveOutcome> {
        // An append may take the snapshot's room for good. So after an error that may pass, the
        // snapshot is tried again instead, if there is still time for that.
        let lacks_room = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let is_only_way = lacks_room || occasion == Occasion::Exit;
        if !is_only_way || self.base.is_none() || is_overtaken(&error) {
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
        let urgency = host.ask(|store, _| store.urgency());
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
        base.append(&journal_of(base.files.name), volume, host, snapshot)?;

        host.with_store(&mut |store, _| store.unsaved.note_saved());
        Ok(())
    }
}
