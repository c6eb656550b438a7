//! Keeps track of the files on the volume that this pod does not write, and removes them once they
//! are redundant.
//!
//! Files are replaced or removed only once this pod has [merged](super::merge) all that they hold.
//! All other files are kept. If `SNAPSHOT_FILE` and its journal (the *current files*) must be kept,
//! but a new snapshot needs their names, they are renamed:
//!
//! - Undamaged files that cannot be used now, for example because of a wrong setting, are *set
//!   aside* as `.aside-N`. Each start tries them again.
//! - Damaged files are *rejected*: they are quarantined as `.rejected`, and never read again.

use super::host::{SaveReason, SaverHost};
use super::merge::MergedFiles;
use crate::core::disk::contents::Rejection;
use crate::core::disk::file_pair::Flaw;
use crate::core::disk::restore::{FoundFiles, Rejected, lacks_lone_journal};
use crate::core::disk::volume::{
    ASIDE, CURRENT, DAMAGE_MARKER, FileId, PLACES, Volume, free_aside_name, if_found, journal_of,
    next_journal_of,
};
use crate::core::store::Store;
use std::io;

/// Files that could not be merged are read again after this time, even if they have not changed.
/// Half of the tombstone TTL applies if that is shorter, or a deletion could come and go unseen.
const RETRY_AFTER_MS: u64 = 60_000;

/// The [damage marker file](DAMAGE_MARKER) stays until a process has reported the damage for this
/// long, which gives monitoring the time to notice.
const REPORT_DAMAGE_FOR_MS: u64 = 60_000;

/// The names for damaged files. If both are taken, the second is overwritten. The first matters
/// most: it holds the map as it was before the trouble began.
const REJECTED: [&str; 2] = [".rejected", ".rejected.2"];

pub(super) struct Inventory {
    cluster: Box<str>,
    /// The latest finding for each name, so that large files are not read again and again.
    examined: Vec<Examined>,
    /// When to remove the damage marker file, if there is one.
    remove_marker_ms: Option<u64>,
    notices: Vec<Notice>,
}

struct Examined {
    name: &'static str,
    /// `Ok(None)` if there are no files with this name.
    finding: Result<Option<MergedFiles>, Rejection>,
    snapshot: Option<FileId>,
    at_ms: u64,
    /// Whether this process found the files under the name `SNAPSHOT_FILE`, even if it has set them
    /// aside since.
    was_current: bool,
}

/// Where a new snapshot goes.
#[derive(Clone, Copy)]
pub(super) struct SavePlace {
    pub name: &'static str,
    /// The files that the snapshot replaces; `None` if there are none, or if they are this pod's
    /// own.
    pub files: Option<MergedFiles>,
}

/// An event on the volume, for the log.
pub enum Notice {
    /// The files with this name had changes that the store lacked, and those were merged.
    Merged(&'static str),
    /// The current files were set aside under this name.
    SetAside(&'static str),
    /// The snapshot with this name or its journal is damaged, and was renamed.
    Rejected { name: &'static str, to: String, why: Rejection },
    /// This pod writes the files with this name from now on.
    Claimed(&'static str),
    /// Another pod has replaced or removed the files that this pod wrote, and now saves this pod's
    /// writes too.
    Displaced(&'static str),
    /// These files were removed, since this pod has saved all that they held.
    Absorbed(&'static str),
    /// These files of another cluster were removed, since their name was needed.
    Discarded(&'static str),
}

/// Reading.
impl Inventory {
    /// Begins with the files that the restore has found.
    pub fn new(cluster: &str, found: FoundFiles, at_ms: u64) -> Self {
        let read = found.read.into_iter().map(|pair| {
            let finding = Ok(Some(MergedFiles::new(pair)));
            Examined::new(pair.name(), finding, Some(pair.snapshot()), at_ms)
        });
        let rejected = found
            .rejected
            .into_iter()
            .map(|Rejected { name, snapshot, why }| Examined::new(name, Err(why), snapshot, at_ms));

        Self {
            cluster: cluster.into(),
            examined: read.chain(rejected).collect(),
            remove_marker_ms: found.has_damage_marker.then_some(at_ms + REPORT_DAMAGE_FOR_MS),
            notices: Vec::new(),
        }
    }

    /// Examines all files but this pod's `own`. A pod without files of its own reads the current
    /// files only until it has merged them once: gossip brings their changes much sooner.
    pub fn survey(&mut self, own: Option<&str>, volume: &mut dyn Volume, host: &mut dyn SaverHost) {
        let is_current_merged = self.get(CURRENT).is_some_and(|current| current.fault().is_none());
        let skips_current = own.is_none() && is_current_merged;

        for name in PLACES {
            if Some(name) == own {
                self.take(name);
            } else if name != CURRENT || !skips_current {
                let _ = self.examine(name, volume, host);
            }
        }
    }

    /// Merges what is new in the files with this name. Returns their state, or why they cannot be
    /// merged.
    pub fn examine(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> Result<Option<MergedFiles>, &Rejection> {
        let began_ms = host.uptime_ms();
        let snapshot = volume.identify(name);
        let earlier = self.take(name).filter(|earlier| earlier.snapshot == snapshot);

        let examined =
            earlier.and_then(|earlier| earlier.update(volume, host)).unwrap_or_else(|| {
                let finding = MergedFiles::read(name, &self.cluster, volume, host);
                Examined::new(name, finding, snapshot, host.uptime_ms())
            });
        if examined.files().is_some_and(|files| files.merged_ms >= Some(began_ms)) {
            self.notices.push(Notice::Merged(name));
        }

        self.examined.insert(0, examined);
        self.examined[0].finding.as_ref().copied()
    }

    /// The place with this name, if a snapshot may go there: any files there hold nothing that this
    /// pod lacks.
    pub fn replaceable(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> Option<SavePlace> {
        let files = self.examine(name, volume, host).ok()?;
        files.is_none_or(|files| files.waiting.is_none()).then_some(SavePlace { name, files })
    }

    /// Whether a pod that is cut off seems to be writing the files with this name.
    pub fn is_in_use(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> bool {
        let files = self.examine(name, volume, host).ok().flatten();
        files.is_some_and(|files| files.is_in_use(host.uptime_ms()))
    }

    /// Whether a pod has saved to the files of this place since the place was chosen.
    pub fn has_grown(
        &mut self,
        place: SavePlace,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> bool {
        let now = self.examine(place.name, volume, host).ok().flatten();
        now.zip(place.files)
            .is_some_and(|(now, before)| now.pair.journal_end() != before.pair.journal_end())
    }

    /// The files that held nothing that this pod lacks when they were last examined.
    pub fn fully_merged(&self) -> Vec<MergedFiles> {
        let files = PLACES.into_iter().filter_map(|name| self.get(name)?.files());
        files.filter(|files| files.waiting.is_none()).collect()
    }

    /// The undamaged files that hold keys which this pod may lack, each with the reason.
    pub fn faults(&self) -> impl Iterator<Item = (&'static str, &Rejection)> {
        PLACES.into_iter().filter_map(|name| {
            let examined = self.get(name)?;
            let why = examined.fault().filter(|why| why.is_worth_retrying())?;

            // A setting such as `CLUSTER` may have been changed on purpose. So files that were set
            // aside because of a setting are a problem only in the pod that has moved them.
            let is_problem = examined.was_current || !why.is_due_to_setting();
            is_problem.then_some((name, why))
        })
    }

    pub fn add_notice(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    fn get(&self, name: &str) -> Option<&Examined> {
        self.examined.iter().find(|examined| examined.name == name)
    }

    fn take(&mut self, name: &str) -> Option<Examined> {
        let index = self.examined.iter().position(|examined| examined.name == name)?;
        Some(self.examined.remove(index))
    }
}

/// Renaming and removing.
impl Inventory {
    /// Renames the current files if they have to be kept, so that a new snapshot can go there.
    pub fn clear_current(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        match self.examine(CURRENT, volume, host) {
            Ok(files) if files.is_none_or(|files| files.waiting.is_none()) => Ok(()),
            Err(why) if !why.is_worth_retrying() => self.reject_both(CURRENT, volume, host),
            _ => self.set_aside(volume, host),
        }
    }

    /// Renames the current files to a free `.aside` name. If no name is free, it first removes the
    /// files of another cluster that have the highest number: the lowest number holds the map from
    /// before a series of mistakes. If there are no such files either, nothing is moved.
    fn set_aside(&mut self, volume: &mut dyn Volume, host: &mut dyn SaverHost) -> io::Result<()> {
        if free_aside_name(volume).is_none() {
            let is_of_other_cluster = |name: &&'static str| {
                matches!(self.examine(name, volume, host), Err(Rejection::OtherCluster))
            };
            if let Some(name) = ASIDE.into_iter().rfind(is_of_other_cluster) {
                remove_files(volume, name)?;
                self.notices.push(Notice::Discarded(name));
            }
        }
        let Some(to) = free_aside_name(volume) else { return Ok(()) };

        move_files(volume, CURRENT, to, Moved::Both)?;
        self.take(to);
        if let Some(mut moved) = self.take(CURRENT) {
            if let Ok(Some(files)) = &mut moved.finding {
                files.pair.rename(to);
            }
            self.examined.push(Examined { name: to, ..moved });
        }
        self.notices.push(Notice::SetAside(to));
        Ok(())
    }

    fn reject_both(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        self.remove_marker_ms = Some(host.uptime_ms() + REPORT_DAMAGE_FOR_MS);
        let to = move_to_rejected(volume, name, Moved::Both)?;

        if let Some(Examined { finding: Err(why), .. }) = self.take(name) {
            self.notices.push(Notice::Rejected { name, to, why });
        }
        Ok(())
    }

    pub fn reject_journal(
        &mut self,
        name: &'static str,
        flaw: Flaw,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        self.remove_marker_ms = Some(host.uptime_ms() + REPORT_DAMAGE_FOR_MS);
        let to = move_to_rejected(volume, name, Moved::Journal)?;
        self.notices.push(Notice::Rejected { name, to, why: flaw.into() });
        Ok(())
    }

    /// Whether [`Self::tidy`] would remove or reject the files with this name.
    pub fn is_untidy(&self, name: &str, uptime_ms: u64) -> bool {
        self.get(name).is_some_and(|examined| match &examined.finding {
            Ok(Some(files)) => files.waiting.is_none() && !files.is_in_use(uptime_ms),
            Ok(None) => false,
            Err(why) => !why.is_worth_retrying(),
        })
    }

    /// Removes [untidy](Self::is_untidy) files, or rejects them if they are damaged. The store must
    /// have been saved since they were last examined. Returns whether they were removed.
    pub fn tidy(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<bool> {
        let Some(MergedFiles { pair, .. }) = self.get(name).and_then(Examined::files) else {
            self.reject_both(name, volume, host)?;
            return Ok(false);
        };
        // Their writer has added to the files, so they stay. The next survey merges the additions.
        if !pair.is_unchanged(volume) {
            return Ok(false);
        }

        if let Some(flaw) = pair.flaw() {
            self.reject_journal(name, flaw, volume, host)?;
        }
        remove_files(volume, name)?;
        self.take(name);
        self.notices.push(Notice::Absorbed(name));
        Ok(true)
    }

    /// Removes the [damage marker file](DAMAGE_MARKER) if its time is over, or at a clean stop.
    pub fn remove_damage_marker(
        &mut self,
        volume: &mut dyn Volume,
        uptime_ms: u64,
        reason: SaveReason,
    ) {
        let Some(due_ms) = self.remove_marker_ms else { return };
        if reason == SaveReason::Exit || uptime_ms >= due_ms {
            // If this fails, the next process reports the damage once more.
            let _ = volume.remove(DAMAGE_MARKER);
            self.remove_marker_ms = None;
        }
    }
}

impl Examined {
    fn new(
        name: &'static str,
        finding: Result<Option<MergedFiles>, Rejection>,
        snapshot: Option<FileId>,
        at_ms: u64,
    ) -> Self {
        Self { name, finding, snapshot, at_ms, was_current: name == CURRENT }
    }

    fn files(&self) -> Option<MergedFiles> {
        *self.finding.as_ref().ok()?
    }

    /// Why the store does not have all that the files hold.
    fn fault(&self) -> Option<&Rejection> {
        match &self.finding {
            Ok(files) => files.and_then(|files| files.waiting).map(|_| &Rejection::TooOld),
            Err(why) => Some(why),
        }
    }

    /// Brings the finding up to date, given that the snapshot is still the same file. Returns
    /// `None` if the files have to be read from their start.
    fn update(self, volume: &mut dyn Volume, host: &mut dyn SaverHost) -> Option<Self> {
        let retry_after_ms = RETRY_AFTER_MS.min(host.ask(|store, _| store.expiry.own_ttl_ms()) / 2);
        let is_retry_due = host.uptime_ms() >= self.at_ms + retry_after_ms;
        let still_holds = match &self.finding {
            Ok(None) => false,
            Ok(Some(MergedFiles { waiting: None, .. })) => true,
            Ok(Some(MergedFiles { waiting: Some(item), .. })) => {
                let has_arrived = host.ask(|store, _| {
                    store.with_hash(item.hash).any(|entry| entry.version >= item.version)
                });
                !has_arrived && !is_retry_due
            }
            Err(Rejection::LoneJournal) => volume.may_exist(&journal_of(self.name)),
            Err(why) => why.is_due_to_setting() || !is_retry_due,
        };
        if !still_holds {
            return None;
        }

        let Some(files) = self.files() else { return Some(self) };
        Some(Self { finding: Ok(Some(files.read_on(volume, host)?)), ..self })
    }
}

/// Removes a journal that a crash has left in the middle of [`remove_files`].
pub(super) fn remove_lone_journal(name: &str, volume: &mut dyn Volume, host: &mut dyn SaverHost) {
    let journal = journal_of(name);
    let Some(found) = volume.identify(&journal) else { return };

    let wall = host.ask(|_, wall| wall);
    let with_store =
        &mut |step: &mut dyn FnMut(&mut Store)| host.with_store(&mut |store, _| step(store));
    let is_superfluous =
        !volume.may_exist(name) && !lacks_lone_journal(volume, name, with_store, wall);

    if is_superfluous && volume.identify(&journal) == Some(found) {
        let _ = volume.remove(&journal);
    }
}

/// Which of the files of a place are moved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moved {
    Journal,
    Both,
}

/// Moves files to the names for rejected ones. Returns the new name of the snapshot, or else that
/// of the journal.
fn move_to_rejected(volume: &mut dyn Volume, name: &str, moved: Moved) -> io::Result<String> {
    if volume.look_up(DAMAGE_MARKER)?.is_none() {
        volume.create(DAMAGE_MARKER)?;
    }
    volume.sync_folder()?;

    let has_journal = volume.look_up(&journal_of(name))?.is_some();
    let has_snapshot = moved == Moved::Both && volume.look_up(name)?.is_some();
    let is_first_taken = (has_journal && volume.look_up(&journal_of(REJECTED[0]))?.is_some())
        || (has_snapshot && volume.look_up(REJECTED[0])?.is_some());
    let target = if is_first_taken { REJECTED[1] } else { REJECTED[0] };

    move_files(volume, name, target, moved)?;
    Ok(if has_snapshot { target.to_owned() } else { journal_of(target) })
}

fn move_files(volume: &mut dyn Volume, from: &str, to: &str, moved: Moved) -> io::Result<()> {
    if_found(volume.rename(&journal_of(from), &journal_of(to)))?;
    volume.sync_folder()?;

    if moved == Moved::Both {
        if_found(volume.rename(from, to))?;
        volume.sync_folder()?;
    }
    Ok(())
}

/// Removes a snapshot and its journal. The snapshot goes first, since a snapshot without its
/// journal would bring back the keys that the journal deletes.
fn remove_files(volume: &mut dyn Volume, name: &str) -> io::Result<()> {
    if_found(volume.remove(name))?;
    volume.sync_folder()?;

    if_found(volume.remove(&journal_of(name)))?;
    if_found(volume.remove(&next_journal_of(name)))?;
    volume.sync_folder()
}
