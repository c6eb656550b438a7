//! Reads a snapshot together with its journal, and remembers the state in which it found them.
//!
//! The saver needs that state to go on with the files, and to notice if anybody else changes them.

use super::aside::free_aside_name;
use super::checksum_reader::{ChecksumReader, SNAPSHOT_BUFFER_BYTES};
use super::contents::{Part, Visitor};
use super::history::History;
use super::journal::{Condition, JournalEnd, JournalReader};
use super::volume::{CURRENT, FileId, Volume, if_found, journal_of, next_journal_of};
use super::{Rejection, snapshot};
use std::io::{BufRead, BufReader, Read};

/// The snapshots that were found on the volume at the start.
#[derive(Default)]
pub struct Sources {
    /// The snapshots that were read, in that order.
    pub(super) read: Vec<Source>,
    pub(super) rejected: Vec<Rejected>,
    /// Whether an earlier process has moved damaged files away, and may not have lived to tell.
    pub has_untold_damage: bool,
}

/// A snapshot that could not be used.
pub(super) struct Rejected {
    pub name: &'static str,
    pub snapshot: Option<FileId>,
    pub why: Rejection,
}

impl Sources {
    /// The names of the snapshots that were read.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.read.iter().map(|source| source.name)
    }

    /// Visits the names of the snapshots that could not be used, or only in part, and the reasons.
    pub fn for_each_fault(&self, mut visit: impl FnMut(&'static str, &Rejection)) {
        for rejected in &self.rejected {
            visit(rejected.name, &rejected.why);
        }
        for source in &self.read {
            if let Some(flaw) = source.flaw {
                visit(source.name, &flaw.into());
            }
        }
    }
}

/// A snapshot and its journal, as they were when this process last read or wrote them.
#[derive(Clone, Copy)]
pub(super) struct Source {
    pub name: &'static str,
    pub snapshot: FileId,
    /// The file that has the name of the snapshot's journal.
    pub journal: Option<FileId>,
    pub journal_end: JournalEnd,
    /// Set if that file must be kept, since it has more than could be used.
    pub flaw: Option<Flaw>,
    /// Set if the snapshot's journal was found under another name.
    pub stray: Option<Stray>,
    /// The process that has written last.
    pub writer: Option<u32>,
}

/// What is wrong with the journal beside a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    /// It is the snapshot's own, and its valid batches were used.
    Damaged,
    /// It was written for another snapshot, and is not known to be older than this one.
    Foreign,
}

/// A snapshot and its journal are renamed one after the other, both when they are put in place and
/// when they are set aside. A crash in between leaves them with names that do not match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stray {
    /// The journal only has yet to get its name.
    Next,
    Elsewhere,
}

impl From<Flaw> for Rejection {
    fn from(flaw: Flaw) -> Self {
        match flaw {
            Flaw::Damaged => Self::DamagedJournal,
            Flaw::Foreign => Self::NewerJournal,
        }
    }
}

impl Source {
    /// A snapshot with this checksum, before its journal has been read or begun.
    pub fn without_journal(name: &'static str, snapshot: FileId, checksum: u64) -> Self {
        let journal_end = JournalEnd::after_snapshot(checksum);
        Self { name, snapshot, journal: None, journal_end, flaw: None, stray: None, writer: None }
    }

    /// Visits the parts of the snapshot with this name and of its journal. Returns `None` if there
    /// are no such files.
    pub fn read(
        volume: &mut dyn Volume,
        name: &'static str,
        cluster: &str,
        visit: Visitor<'_>,
    ) -> Result<Option<(Self, History)>, Rejection> {
        Self::read_up_to(u64::MAX, volume, name, cluster, visit)
    }

    /// Visits the same parts once more. Returns false if the files no longer have them.
    pub fn read_again(&self, volume: &mut dyn Volume, cluster: &str, visit: Visitor<'_>) -> bool {
        let journal_bytes = self.journal.map_or(0, |journal| journal.bytes);
        let read = Self::read_up_to(journal_bytes, volume, self.name, cluster, visit);
        matches!(read, Ok(Some((again, _))) if again.journal_end == self.journal_end)
    }

    fn read_up_to(
        journal_bytes: u64,
        volume: &mut dyn Volume,
        name: &'static str,
        cluster: &str,
        visit: Visitor<'_>,
    ) -> Result<Option<(Self, History)>, Rejection> {
        // The journal is opened first. If another pod replaces both files in between, we get its
        // new snapshot, which has all that the old journal had.
        let journal = open_journal(volume, &journal_of(name), 0);
        let Some((mut file, id)) = if_found(volume.open(name, 0)).map_err(Rejection::Unreadable)?
        else {
            // In other places a lone journal may be harmless, which only a start looks into.
            let is_lone = name == CURRENT && may_hold_saves(journal);

            // Another pod may just have set both files aside.
            let is_still_there = is_lone && volume.may_exist(&journal_of(name));
            return if is_still_there { Err(Rejection::LoneJournal) } else { Ok(None) };
        };
        let journal = journal?;

        let mut history = History::default();
        let checksum =
            snapshot::read_file(&mut ChecksumReader::new(&mut *file), cluster, &mut |part| {
                history.note(&part);
                visit(part)
            })?;

        let mut source = Self::without_journal(name, id, checksum);
        if let Some((journal, id)) = journal {
            source.journal = Some(id);
            let end = &mut source.journal_end;
            source.flaw = read_journal(
                &mut journal.take(journal_bytes),
                end,
                &mut history,
                visit,
                &mut |_| Ok(()),
            )?;
        }
        if source.journal_end.is_empty() && source.flaw != Some(Flaw::Damaged) {
            source.read_stray_journal(volume, &mut history, visit)?;
        }

        source.writer = history.writer();
        Ok(Some((source, history)))
    }

    fn read_stray_journal(
        &mut self,
        volume: &mut dyn Volume,
        history: &mut History,
        visit: Visitor<'_>,
    ) -> Result<(), Rejection> {
        let aside = free_aside_name(volume).filter(|_| self.name == CURRENT).map(journal_of);
        let next = next_journal_of(self.name);

        for name in [Some(&next), aside.as_ref()].into_iter().flatten() {
            let Ok(Some((mut file, _))) = open_journal(volume, name, 0) else { continue };
            let flaw =
                read_journal(&mut file, &mut self.journal_end, history, visit, &mut |_| Ok(()))?;

            if !self.journal_end.is_empty() || flaw == Some(Flaw::Damaged) {
                let is_next = *name == next && flaw.is_none();
                self.stray = Some(if is_next { Stray::Next } else { Stray::Elsewhere });
                break;
            }
        }
        Ok(())
    }

    /// Visits what has been appended to the journal since. Returns `None`, perhaps after some visits,
    /// if the files have changed in any other way.
    pub fn read_on(mut self, volume: &mut dyn Volume, visit: Visitor<'_>) -> Option<Self> {
        let offset = self.journal_end.bytes;
        let journal = open_journal(volume, &journal_of(self.name), offset).ok()?;
        if volume.identify(self.name) != Some(self.snapshot) {
            return None;
        }
        if journal.as_ref().map(|(_, id)| *id) == self.journal {
            return Some(self);
        }

        let (mut file, id) = journal?;
        let reader = match offset {
            0 => JournalReader::at_start(&mut file),
            _ => JournalReader::at_batch(&mut file),
        };
        let reader = reader.ok().filter(|reader| reader.continues(self.journal_end))?;

        let condition = reader.replay(&mut self.journal_end, &mut |part| {
            if let Part::Progress(progress) = &part {
                self.writer = Some(progress.node);
            }
            visit(part)
        });
        let is_whole = matches!(condition, Ok(Condition::Whole));
        is_whole.then_some(Self { journal: Some(id), flaw: None, stray: None, ..self })
    }

    /// Whether these files are as `other` was, and can be appended to.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.journal_end == other.journal_end && self.flaw.is_none() && self.stray.is_none()
    }

    /// Whether nobody else has touched the two files since.
    pub fn is_unchanged(&self, volume: &mut dyn Volume) -> bool {
        let mut is = |name: &str, expected| volume.look_up(name).is_ok_and(|id| id == expected);
        is(self.name, Some(self.snapshot)) && is(&journal_of(self.name), self.journal)
    }
}

/// Reads the journal that lies beside a snapshot, whose `history` and empty journal's `end` are
/// given. The parts go to `visit`, or to `visit_foreign` if the journal is another snapshot's.
pub(super) fn read_journal(
    input: &mut dyn BufRead,
    end: &mut JournalEnd,
    history: &mut History,
    visit: Visitor<'_>,
    visit_foreign: Visitor<'_>,
) -> Result<Option<Flaw>, Rejection> {
    let reader = JournalReader::at_start(input)?;
    if !reader.continues(*end) {
        return judge_foreign_journal(reader, history, visit_foreign);
    }

    let condition = reader.replay(end, &mut |part| {
        history.note(&part);
        visit(part)
    })?;
    Ok((condition == Condition::Damaged).then_some(Flaw::Damaged))
}

/// A journal that is older than the snapshot is no flaw. A crash, a roll-back or a backup leaves one.
pub(super) fn judge_foreign_journal(
    reader: JournalReader<'_>,
    snapshot: &History,
    visit: Visitor<'_>,
) -> Result<Option<Flaw>, Rejection> {
    let (history, condition) = replay_by_itself(reader, visit)?;
    let is_outdated = condition == Condition::Whole && history.precedes(snapshot);
    Ok((!is_outdated).then_some(Flaw::Foreign))
}

/// Visits the valid batches of the journal for this name, without a snapshot.
pub(super) fn read_lone_journal(
    volume: &mut dyn Volume,
    name: &str,
    visit: Visitor<'_>,
) -> Result<History, Rejection> {
    let Some((mut file, _)) = open_journal(volume, &journal_of(name), 0)? else {
        return Ok(History::default());
    };
    let (history, _) = replay_by_itself(JournalReader::at_start(&mut file)?, visit)?;
    Ok(history)
}

fn replay_by_itself(
    reader: JournalReader<'_>,
    visit: Visitor<'_>,
) -> Result<(History, Condition), Rejection> {
    let mut history = History::default();
    let mut end = JournalEnd::after_snapshot(reader.snapshot.unwrap_or_default());
    let condition = reader.replay(&mut end, &mut |part| {
        history.note(&part);
        visit(part)
    })?;
    Ok((history, condition))
}

/// False only if there is no such journal, or if it was read and has no finished save.
fn may_hold_saves(journal: Result<Option<(impl BufRead, FileId)>, Rejection>) -> bool {
    let flaw = journal.and_then(|journal| {
        let Some((mut file, _)) = journal else { return Ok(None) };
        let reader = JournalReader::at_start(&mut file)?;
        judge_foreign_journal(reader, &History::default(), &mut |_| Ok(()))
    });
    !matches!(flaw, Ok(None))
}

/// Opens a journal as it is now. Were it read on while it grows, a torn end could look like damage.
fn open_journal(
    volume: &mut dyn Volume,
    name: &str,
    offset: u64,
) -> Result<Option<(impl BufRead + use<>, FileId)>, Rejection> {
    let opened = if_found(volume.open(name, offset)).map_err(Rejection::Unreadable)?;
    Ok(opened.map(|(file, id)| {
        let file = file.take(id.bytes.saturating_sub(offset));
        (BufReader::with_capacity(SNAPSHOT_BUFFER_BYTES, file), id)
    }))
}
