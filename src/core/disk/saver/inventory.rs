//! What lies on the volume, and what may become of it.
//!
//! There is one rule: files are replaced or removed only if they hold nothing that this pod lacks.
//! That is found out by comparing their records with the store. A value that the store lacks does
//! not count if the store has [provably had it](crate::core::disk::history): it was deleted since.
//!
//! A good file is never given up for a fault outside it, such as a wrong setting. Such a file is
//! *set aside*: each start tries it again, and once it can be read, whatever was saved meanwhile is
//! merged into it. A damaged file is *rejected*: it is kept too, but never read again.

use super::host::{Occasion, SaverHost};
use crate::core::disk::contents::{Rejection, only_records};
use crate::core::disk::file_pair::{FilePair, Flaw};
use crate::core::disk::restore::{FoundFiles, Rejected};
use crate::core::disk::volume::{
    ASIDE, CURRENT, FileId, PLACES, UNTOLD_DAMAGE, Volume, free_aside_name, if_found, journal_of,
    next_journal_of,
};
use crate::core::store::{Entry, Item};
use std::io;

/// Files that must be kept are read again after this time, even if nothing hints at a change.
const EXAMINE_AGAIN_MS: u64 = 300_000;

/// For how long a process must have shown a problem before that counts as told.
const TOLD_AFTER_MS: u64 = 60_000;

/// The names for files that no setting can mend. If both are taken, the second is overwritten. The
/// first matters most: it holds the map as it was before the trouble began.
const REJECTED: [&str; 2] = [".rejected", ".rejected.2"];

pub(super) struct Inventory {
    cluster: Box<str>,
    /// The latest finding for each name, so that large files are not read again and again.
    examined: Vec<Examined>,
    /// When this process will have told of the damage that an empty file on the volume records.
    told_at_ms: Option<u64>,
    notices: Vec<Notice>,
}

/// What the files of one name hold.
pub(super) enum FileFinding {
    NoFiles,
    /// Nothing that this pod lacks.
    Known(FilePair),
    /// Something that this pod lacks, such as this entry.
    Unmerged {
        example: Item,
        writer: Option<u32>,
    },
    Unusable(Rejection),
}

/// Where a new snapshot would go.
#[derive(Clone, Copy)]
pub(super) struct SavePlace {
    pub name: &'static str,
    /// The files that it would replace, unless they are this pod's own.
    pub files: Option<FilePair>,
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

impl Inventory {
    /// Begins with the files that the store was restored from, or could not be.
    pub fn new(cluster: &str, found: FoundFiles, at_ms: u64) -> Self {
        let read = found.read.into_iter().map(|pair| {
            let snapshot = Some(pair.snapshot());
            Examined { name: pair.name(), finding: FileFinding::Known(pair), snapshot, at_ms }
        });
        let rejected = found.rejected.into_iter().map(|Rejected { name, snapshot, why }| {
            Examined { name, finding: FileFinding::Unusable(why), snapshot, at_ms }
        });

        Self {
            cluster: cluster.into(),
            examined: read.chain(rejected).collect(),
            told_at_ms: found.has_untold_damage.then_some(at_ms + TOLD_AFTER_MS),
            notices: Vec::new(),
        }
    }

    pub fn examine(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> &FileFinding {
        let snapshot = volume.identify(name);
        let earlier = self.take(name).filter(|earlier| earlier.snapshot == snapshot);

        let examined =
            earlier.and_then(|earlier| earlier.update(volume, host)).unwrap_or_else(|| {
                let finding = read_whole(name, &self.cluster, volume, host);
                Examined { name, finding, snapshot, at_ms: host.uptime_ms() }
            });
        self.examined.insert(0, examined);
        &self.examined[0].finding
    }

    /// Forgets files that were moved away, and returns why they had to be kept.
    fn forget(&mut self, name: &str) -> Rejection {
        match self.take(name) {
            Some(Examined { finding: FileFinding::Unusable(why), .. }) => why,
            _ => Rejection::Unmerged,
        }
    }

    fn take(&mut self, name: &str) -> Option<Examined> {
        let index = self.examined.iter().position(|examined| examined.name == name)?;
        Some(self.examined.remove(index))
    }

    /// The place with this name, if its files may be replaced.
    pub fn replaceable(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> Option<SavePlace> {
        match self.examine(name, volume, host) {
            FileFinding::NoFiles => Some(SavePlace { name, files: None }),
            FileFinding::Known(files) => Some(SavePlace { name, files: Some(*files) }),
            FileFinding::Unmerged { .. } | FileFinding::Unusable(_) => None,
        }
    }

    /// Sets the current files aside. If no name is free, the last files of another cluster make room,
    /// since the first are the map from before a series of mistakes. Failing that, nothing is moved.
    pub fn set_aside(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        if free_aside_name(volume).is_none() {
            let is_of_other_cluster = |name: &&'static str| {
                let finding = self.examine(name, volume, host);
                matches!(finding, FileFinding::Unusable(Rejection::OtherCluster))
            };
            if let Some(name) = ASIDE.into_iter().rfind(is_of_other_cluster) {
                remove_files(volume, name)?;
                self.notices.push(Notice::Discarded(name));
            }
        }
        let Some(to) = free_aside_name(volume) else { return Ok(()) };

        move_files(volume, CURRENT, to, Moved::Both)?;
        let why = self.forget(CURRENT);
        self.notices.push(Notice::Moved { name: CURRENT, to: to.to_owned(), why });
        Ok(())
    }

    pub fn reject_both(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        self.told_at_ms = Some(host.uptime_ms() + TOLD_AFTER_MS);
        let to = move_to_rejected(volume, name, Moved::Both)?;
        let why = self.forget(name);
        self.notices.push(Notice::Moved { name, to, why });
        Ok(())
    }

    pub fn reject_journal(
        &mut self,
        name: &'static str,
        flaw: Flaw,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        self.told_at_ms = Some(host.uptime_ms() + TOLD_AFTER_MS);
        let to = move_to_rejected(volume, name, Moved::Journal)?;
        self.notices.push(Notice::Moved { name, to, why: flaw.into() });
        Ok(())
    }

    /// The files in later places than this one that will be superfluous once this pod has saved all
    /// that it has now. Only later ones, or two pods could remove each other's at the same time.
    pub fn find_superfluous(
        &mut self,
        own: &str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<Vec<FilePair>> {
        let mut superfluous = Vec::new();
        for name in PLACES.into_iter().skip_while(|&name| name != own).skip(1) {
            if volume.identify(name).is_none() && volume.identify(&journal_of(name)).is_none() {
                continue;
            }

            match self.examine(name, volume, host) {
                FileFinding::Known(files) => superfluous.push(*files),
                FileFinding::Unusable(why) if !why.is_worth_retrying() => {
                    self.reject_both(name, volume, host)?;
                }
                _ => {}
            }
        }
        Ok(superfluous)
    }

    /// Returns whether all of them are gone. Those that have changed since they were found stay.
    pub fn remove_superfluous(
        &mut self,
        superfluous: Vec<FilePair>,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<bool> {
        let mut are_all_gone = true;
        for files in superfluous {
            if !files.is_unchanged(volume) {
                are_all_gone = false;
                continue;
            }

            if let Some(flaw) = files.flaw() {
                self.reject_journal(files.name(), flaw, volume, host)?;
            }
            remove_files(volume, files.name())?;
            self.notices.push(Notice::Absorbed(files.name()));
        }
        Ok(are_all_gone)
    }

    /// When [`Self::note_damage_as_told`] has something to do.
    pub fn told_at_ms(&self) -> Option<u64> {
        self.told_at_ms
    }

    /// Removes the sign of [untold damage](UNTOLD_DAMAGE) once this process has had time to tell.
    pub fn note_damage_as_told(
        &mut self,
        volume: &mut dyn Volume,
        uptime_ms: u64,
        occasion: Occasion,
    ) {
        let Some(told_at_ms) = self.told_at_ms else { return };
        if occasion == Occasion::Exit || uptime_ms >= told_at_ms {
            // Should this fail, the next process tells it once more.
            let _ = volume.remove(UNTOLD_DAMAGE);
            self.told_at_ms = None;
        }
    }

    pub fn add_notice(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }
}

struct Examined {
    name: &'static str,
    finding: FileFinding,
    snapshot: Option<FileId>,
    at_ms: u64,
}

impl Examined {
    /// Brings a finding up to date whose snapshot is still there. `None` if that takes reading it.
    fn update(self, volume: &mut dyn Volume, host: &mut dyn SaverHost) -> Option<Self> {
        let is_recent = host.uptime_ms() < self.at_ms + EXAMINE_AGAIN_MS;
        match self.finding {
            FileFinding::NoFiles => None,
            FileFinding::Known(pair) => {
                let mut lack = Lack::default();
                let pair =
                    pair.read_on(volume, &mut only_records(|record| lack.compare(record, host)))?;
                let lacks_nothing = lack.newer.or(lack.absent).is_none();
                lacks_nothing.then_some(Self { finding: FileFinding::Known(pair), ..self })
            }
            FileFinding::Unmerged { example, .. } => {
                let has_arrived = host.ask(|store, _| {
                    store.with_hash(example.hash).any(|entry| entry.version >= example.version)
                });
                (is_recent && !has_arrived).then_some(self)
            }
            FileFinding::Unusable(Rejection::LoneJournal) => {
                volume.may_exist(&journal_of(self.name)).then_some(self)
            }
            FileFinding::Unusable(_) => is_recent.then_some(self),
        }
    }
}

fn read_whole(
    name: &'static str,
    cluster: &str,
    volume: &mut dyn Volume,
    host: &mut dyn SaverHost,
) -> FileFinding {
    let seen = host.ask(|store, _| store.seen_including_self());

    let mut lack = Lack::default();
    let read = FilePair::read(
        volume,
        name,
        cluster,
        &mut only_records(|record| lack.compare(record, host)),
    );
    let (pair, history) = match read {
        Ok(Some(files)) => files,
        Ok(None) => return FileFinding::NoFiles,
        Err(rejection) => return FileFinding::Unusable(rejection),
    };

    let had = history.had_by(&seen);
    match lack.newer.or(lack.absent.filter(|newest| !had.covers(newest.version))) {
        Some(example) => FileFinding::Unmerged { example, writer: pair.writer() },
        None => FileFinding::Known(pair),
    }
}

/// The records of some files that the store lacks.
#[derive(Default)]
struct Lack {
    /// One of those for whose keys the store has older entries.
    newer: Option<Item>,
    /// The newest of those whose keys are absent.
    absent: Option<Item>,
}

impl Lack {
    fn compare(&mut self, record: &Entry, host: &mut dyn SaverHost) {
        host.with_store(&mut |store, wall_ms| {
            if !store.lacks(record, wall_ms) {
                return;
            }

            if store.entry(record.key()).is_some() {
                self.newer = Some(record.item());
            } else if self.absent.is_none_or(|newest| newest.version < record.version) {
                self.absent = Some(record.item());
            }
        });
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
    if volume.look_up(UNTOLD_DAMAGE)?.is_none() {
        volume.create(UNTOLD_DAMAGE)?;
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

/// The snapshot goes first, since without its journal it would bring back what was deleted since.
fn remove_files(volume: &mut dyn Volume, name: &str) -> io::Result<()> {
    if_found(volume.remove(name))?;
    volume.sync_folder()?;

    if_found(volume.remove(&journal_of(name)))?;
    if_found(volume.remove(&next_journal_of(name)))?;
    volume.sync_folder()
}
