//! Crash recovery: when the process starts, loads the snapshots on the volume and replays their
//! journals.
//!
//! Besides `SNAPSHOT_FILE` there may be snapshots with `.aside-N` names. Either an earlier start
//! could not use them and renamed them, or a pod wrote them because the saving pod did not save its
//! writes. All snapshots that can be read now are merged into one store.

use super::contents::{Part, Rejection, only_records};
use super::file_pair::{FilePair, read_lone_journal};
use super::history::History;
use super::progress::Progress;
use super::volume::{ASIDE, CURRENT, DAMAGE_MARKER, FileId, Volume, journal_of};
use crate::core::store::{
    Entry, FileBound, Lineage, Merged, NodeRevision, SeenVersions, Store, Timestamp, Version,
    WallTime,
};

/// Runs one step on the store that is being filled. The volume is never touched within a step, so
/// the caller can free that store while the volume hangs, and skip all further steps.
pub type WithStore<'a> = &'a mut dyn FnMut(&mut dyn FnMut(&mut Store));

/// The snapshots that were found on the volume at the start.
#[derive(Default)]
pub struct FoundFiles {
    /// The snapshots that were read, in that order.
    pub(super) read: Vec<FilePair>,
    pub(super) rejected: Vec<Rejected>,
    /// Whether an earlier process has rejected files, and may have crashed before reporting that.
    pub has_damage_marker: bool,
}

/// A snapshot that could not be used.
pub(super) struct Rejected {
    pub name: &'static str,
    pub snapshot: Option<FileId>,
    pub why: Rejection,
}

impl FoundFiles {
    /// The names of the snapshots that were read.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.read.iter().map(|pair| pair.name())
    }

    /// Visits the names of the snapshots that could not be used, or only in part, and the reasons.
    pub fn for_each_fault(&self, mut visit: impl FnMut(&'static str, &Rejection)) {
        for rejected in &self.rejected {
            visit(rejected.name, &rejected.why);
        }
        for pair in &self.read {
            if let Some(flaw) = pair.flaw() {
                visit(pair.name(), &flaw.into());
            }
        }
    }
}

/// The name of a snapshot that the node cannot start without, and has no memory for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LacksMemoryFor(pub &'static str);

/// Reads all usable snapshots and their journals into a store that is empty at first. Changes
/// nothing on the volume. If there were any files, it returns the processes that wrote them, for
/// [`Rejoin::resume_from_disk`](crate::core::gossip::Rejoin::resume_from_disk).
pub fn restore(
    volume: &mut dyn Volume,
    cluster: &str,
    with_store: WithStore<'_>,
    empty_store: &dyn Fn() -> Store,
    wall: WallTime,
) -> Result<(Option<Vec<NodeRevision>>, FoundFiles), LacksMemoryFor> {
    // The current files are read last. If their writer removes an `.aside` file meanwhile, it has
    // first saved that file's entries in the current files.
    let mut names = ASIDE.to_vec();
    names.retain(|name| volume.may_exist(name));
    if volume.may_exist(CURRENT) || volume.may_exist(&journal_of(CURRENT)) {
        names.push(CURRENT);
    }

    // A file's checksum comes last, so the store may hold a part of the file by the time the file
    // is rejected. Each rejection therefore starts over, with an empty store and without that file.
    let mut rejected = Vec::new();
    let (loader, files) = loop {
        let ids: Vec<_> = names.iter().map(|name| volume.identify(name)).collect();
        let (index, why) = match load(volume, &names, cluster, with_store, wall) {
            Ok(loaded) => break loaded,
            Err(failure) => failure,
        };

        let lacks_memory = matches!(why, Rejection::ExceedsMemory);
        let (left_out, why) = match why {
            Rejection::TooLarge | Rejection::ExceedsMemory if index > 0 => {
                (find_oldest(volume, &names[..=index], cluster, with_store), Rejection::CrowdedOut)
            }
            why => (index, why),
        };

        // An old `.aside` file must not keep the application down, and stays where it is. Leaving
        // out the current files would set them aside, and serve a part of the map or none of it.
        if lacks_memory && (names[left_out] == CURRENT || names.len() == 1) {
            return Err(LacksMemoryFor(names[left_out]));
        }

        rejected.push(Rejected { name: names.remove(left_out), snapshot: ids[left_out], why });
        with_store(&mut |store| *store = empty_store());
    };

    if files.len() > 1 {
        drop_deleted_keys(volume, &files, cluster, with_store);
    }
    if !files.is_empty() {
        with_store(&mut |store| {
            store.finish_restore(loader.latest_time, loader.newest_version);
            store.lineage.restore(loader.lineage.unwrap_or_default());
        });
    }
    let former_ids = (!files.is_empty()).then_some(loader.former_ids);

    // After a crash in the middle of setting files aside, a lone journal is the current snapshot's.
    let is_current_rejected = rejected.iter().any(|files| files.name == CURRENT);
    for name in ASIDE {
        let is_lone = !is_current_rejected && !volume.may_exist(name);
        if is_lone && lacks_lone_journal(volume, name, with_store, wall) {
            rejected.push(Rejected { name, snapshot: None, why: Rejection::LoneJournal });
        }
    }

    let read = files.into_iter().map(|(pair, _)| pair).collect();
    let has_damage_marker = volume.identify(DAMAGE_MARKER).is_some();
    Ok((former_ids, FoundFiles { read, rejected, has_damage_marker }))
}

type ReadFiles = Vec<(FilePair, History)>;

/// Merges the files with these names. An error comes with the index of the name.
fn load(
    volume: &mut dyn Volume,
    names: &[&'static str],
    cluster: &str,
    with_store: WithStore<'_>,
    wall: WallTime,
) -> Result<(Loader, ReadFiles), (usize, Rejection)> {
    let mut loader = Loader { wall, ..Loader::default() };
    let mut files = Vec::new();
    for (index, &name) in names.iter().enumerate() {
        let read = FilePair::read(volume, name, cluster, &mut |part| {
            let mut part = Some(part);
            let mut merged = Ok(());
            with_store(&mut |store| {
                merged = part.take().map_or(Ok(()), |part| loader.merge(store, part));
            });
            merged
        });

        // Another pod may have removed the files since they were listed.
        if let Some(found) = read.map_err(|rejection| (index, rejection))? {
            files.push(found);
            loader.end_files();
        }
    }
    Ok((loader, files))
}

/// The index of the files that were last written longest ago. That may be the current ones, if the
/// lock's holder hangs.
fn find_oldest(
    volume: &mut dyn Volume,
    names: &[&'static str],
    cluster: &str,
    with_store: WithStore<'_>,
) -> usize {
    let written_at = |&index: &usize| {
        // The empty steps show the caller that the volume does not hang.
        let visit = &mut only_records(|_| with_store(&mut |_| {}));
        let (_, history) = FilePair::read(volume, names[index], cluster, visit).ok()??;
        Some(history.latest_time)
    };
    (0..names.len()).min_by_key(written_at).unwrap_or_default()
}

/// Whether the journal for this name, which has no snapshot, may have records that the store has
/// never had. A crash in the middle of removing both files leaves a journal without such records.
pub(super) fn lacks_lone_journal(
    volume: &mut dyn Volume,
    name: &str,
    with_store: WithStore<'_>,
    wall: WallTime,
) -> bool {
    let mut newest_lacking = None;
    let compare = |record: &Entry| {
        with_store(&mut |store| {
            if store.lacks(record, wall) {
                newest_lacking = newest_lacking.max(Some(record.version));
            }
        });
    };
    let Ok(history) = read_lone_journal(volume, name, &mut only_records(compare)) else {
        return true;
    };

    let mut had = SeenVersions::default();
    with_store(&mut |store| had = history.had_by(&store.vector_including_self()));
    newest_lacking.is_some_and(|version| !had.includes(version))
}

/// Drops the keys that one pair of files has brought back, although the writer of another pair, the
/// *witness*, had deleted them. If all pods start from these files, no peer is left to prove the
/// deletions.
fn drop_deleted_keys(
    volume: &mut dyn Volume,
    files: &ReadFiles,
    cluster: &str,
    with_store: WithStore<'_>,
) {
    for (witness, witness_history) in files {
        let seen = witness_history.seen();
        let mut are_files_the_same = true;

        for (other, history) in files.iter().filter(|(other, _)| other.name() != witness.name()) {
            let had = history.had_by(&seen);
            if had == SeenVersions::default() {
                continue;
            }

            let witness_watermarks = Some(witness_history.watermarks());
            let mark = &mut only_records(|record| {
                if had.proves_deletion(record, history.watermarks(), witness_watermarks) {
                    let this_version = |stored| (stored == record.version).then_some(true);
                    with_store(&mut |store| store.mark_deleted(record, this_version));
                }
            });
            are_files_the_same &= other.read_again(volume, cluster, mark);
        }

        // The witness's last record for a key decides. If that is newer than the stored entry, it
        // was a tombstone whose time is over.
        let correct_mark = |record: &Entry| {
            let older_version =
                |stored| (stored <= record.version).then_some(stored < record.version);
            with_store(&mut |store| store.mark_deleted(record, older_version));
        };
        are_files_the_same &= witness.read_again(volume, cluster, &mut only_records(correct_mark));

        let finish = if are_files_the_same { Store::purge_marked } else { Store::unmark_deleted };
        with_store(&mut |store| finish(store));
    }
}

/// Merges snapshots and their journals into a store.
///
/// The store continues the history of the first snapshot and its journal: their revision,
/// checkpoints and receipts, which tell what the peers once had. The records of any later files
/// count as new changes to that store.
#[derive(Default)]
struct Loader {
    wall: WallTime,
    reading: Reading,
    /// The writer of the first files and its predecessors, each with its last revision.
    former_ids: Vec<NodeRevision>,
    /// The newest version among all records so far.
    newest_version: Option<Version>,
    /// The latest [`Progress::latest_time`] among all files so far.
    latest_time: Timestamp,
    /// The earliest lineage in all files so far.
    lineage: Option<Lineage>,
    /// Whether a batch is missing from the journal that is being read.
    has_gap: bool,
}

/// Which file is being read.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Reading {
    #[default]
    FirstSnapshot,
    FirstJournal,
    /// Also what follows a gap in the first journal.
    LaterFiles,
}

impl Loader {
    /// Merges the next part of a snapshot or of its journal.
    fn merge(&mut self, store: &mut Store, part: Part) -> Result<(), Rejection> {
        match part {
            Part::Record(record) => self.merge_record(store, record)?,
            // Peers would take the keys of the missing batch for deleted.
            Part::Seen(_) if self.has_gap => {}
            Part::Seen(seen) => store.proof.version_vector.restore(&seen),
            Part::Progress(progress) => self.follow_progress(store, &progress),
            Part::Gap => {
                self.has_gap = true;
                self.reading = Reading::LaterFiles;
            }
        }
        Ok(())
    }

    /// Call this after each snapshot and its journal.
    fn end_files(&mut self) {
        self.reading = Reading::LaterFiles;
        self.has_gap = false;
    }

    fn merge_record(&mut self, store: &mut Store, record: Entry) -> Result<(), Rejection> {
        self.newest_version = self.newest_version.max(Some(record.version));

        // The journal's writer can have stored an older version of a key only after purging the
        // newer one. That purge is repeated here, or else the newer version would win the merge.
        if self.reading == Reading::FirstJournal {
            let stored = store.entry(record.key());
            if stored.is_some_and(|stored| stored.version > record.version) {
                store.purge(record.key());
            }
        }

        match store.restore(record, self.wall) {
            // A part of the map is worse than none. The file's `seen` lines would tell the peers
            // that we once had the other keys too, so the peers would take those for deleted.
            Merged::Full(_) => Err(match store.capacity().file_bound {
                FileBound::Setting(_) => Rejection::TooLarge,
                FileBound::Memory(_) => Rejection::ExceedsMemory,
            }),
            _ => Ok(()),
        }
    }

    fn follow_progress(&mut self, store: &mut Store, progress: &Progress) {
        // Entries expire by the writer's clock here. Our own may show 1970, and would bring back
        // every expired value in the journal.
        store.replay_purges(progress.purged_until, progress.was_out_of_touch);
        store.proof.restore_watermarks(progress.watermarks.as_ref());
        self.latest_time = self.latest_time.max(progress.latest_time);
        self.lineage = Some(self.lineage.unwrap_or(progress.lineage).min(progress.lineage));

        if self.reading == Reading::LaterFiles {
            return;
        }

        store.resume_history(progress.revision, &progress.checkpoints);
        for &receipt in &progress.receipts {
            store.proof.receipts.record(receipt);
        }
        self.former_ids = progress.writers();

        // A snapshot ends with its only progress.
        self.reading = Reading::FirstJournal;
    }
}
