//! A snapshot together with its journal: reads both files, and remembers their identity and length.
//!
//! The saver needs that state to append to the journal, and to notice if another process changes
//! either file.

use super::contents::{Part, Rejection, Visitor};
use super::history::History;
use super::journal::{JournalEnd, JournalReader, JournalState};
use super::snapshot::{self, ChecksumReader, SNAPSHOT_BUFFER_BYTES};
use super::volume::{
    CURRENT, FileId, Volume, WrittenFile, free_aside_name, if_found, journal_of, next_journal_of,
    overtaken, put_new_journal_in_place,
};
use std::io::{self, BufRead, BufReader, Read};

/// A snapshot and its journal, as they were when this process last read or wrote them.
#[derive(Clone, Copy)]
pub(super) struct FilePair {
    name: &'static str,
    snapshot: FileId,
    /// The file that has the name of the snapshot's journal.
    journal: Option<FileId>,
    journal_end: JournalEnd,
    /// Set if the journal must be kept, since a part of it could not be used.
    flaw: Option<Flaw>,
    /// Set if the snapshot's journal was found under another name.
    stray: Option<Stray>,
    /// The process that has written last.
    writer: Option<u32>,
}

/// What is wrong with the journal beside a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The journal is the snapshot's own, and its valid batches were used.
    Damaged,
    /// The journal was written for another snapshot, and is not known to be older than this one.
    Foreign,
}

/// A snapshot and its journal are renamed one after the other, both when they are put in place and
/// when they are set aside. A crash in between leaves them with names that do not match.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stray {
    /// The journal still has the name under which it was begun.
    Next,
    /// The journal has been set aside, and the snapshot has not.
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

impl FilePair {
    /// A snapshot with this checksum, before its journal has been read or begun.
    pub fn new(name: &'static str, snapshot: FileId, checksum: u64, writer: Option<u32>) -> Self {
        let journal_end = JournalEnd::after_snapshot(checksum);
        Self { name, snapshot, journal: None, journal_end, flaw: None, stray: None, writer }
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    pub fn snapshot(&self) -> FileId {
        self.snapshot
    }

    /// What the snapshot and the valid part of the journal take on the volume.
    pub fn bytes(&self) -> u64 {
        self.snapshot.bytes + self.journal_end.bytes
    }

    pub fn journal_end(&self) -> JournalEnd {
        self.journal_end
    }

    pub fn flaw(&self) -> Option<Flaw> {
        self.flaw
    }

    pub fn writer(&self) -> Option<u32> {
        self.writer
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
        if volume.identify(self.name) != Some(self.snapshot) {
            return false;
        }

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
            // Under an `.aside` name, a journal without a snapshot may be harmless. Only a starting
            // process checks whether it is.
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

        let mut pair = Self::new(name, id, checksum, None);
        if let Some((journal, id)) = journal {
            pair.journal = Some(id);
            let end = &mut pair.journal_end;
            let journal = &mut journal.take(journal_bytes);
            pair.flaw = read_journal(journal, end, &mut history, visit, &mut |_| Ok(()))?;
        }
        if pair.journal_end.is_empty() && pair.flaw != Some(Flaw::Damaged) {
            pair.read_stray_journal(volume, &mut history, visit)?;
        }

        pair.writer = history.writer();
        Ok(Some((pair, history)))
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

    /// Visits what has been appended to the journal since. Returns `None`, perhaps after some
    /// visits, if the files have changed in any other way.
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

        let state = reader.replay(&mut self.journal_end, &mut |part| {
            if let Part::Progress(progress) = &part {
                self.writer = Some(progress.node);
            }
            visit(part)
        });
        let is_whole = matches!(state, Ok(JournalState::Whole));
        is_whole.then_some(Self { journal: Some(id), flaw: None, stray: None, ..self })
    }

    /// Whether these files have the same content as `other` had, and can be appended to.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.journal_end == other.journal_end && self.flaw.is_none() && self.stray.is_none()
    }

    /// Whether nobody else has touched the two files since.
    pub fn is_unchanged(&self, volume: &mut dyn Volume) -> bool {
        let mut is = |name: &str, expected| volume.look_up(name).is_ok_and(|id| id == expected);
        is(self.name, Some(self.snapshot)) && is(&journal_of(self.name), self.journal)
    }

    /// Whether the journal is sound and in its place, so that it can be appended to.
    pub fn can_be_continued(&self) -> bool {
        self.flaw.is_none() && self.stray != Some(Stray::Elsewhere)
    }

    /// Renames a journal that still has its temporary name, where the next rewrite would overwrite
    /// it.
    pub fn finish_renaming(&mut self, volume: &mut dyn Volume) -> io::Result<()> {
        if self.stray == Some(Stray::Next) {
            // The new snapshot's name must be durable before the previous journal is replaced.
            volume.sync_folder()?;
            put_new_journal_in_place(volume, self.name)?;
            self.journal = volume.identify(&journal_of(self.name));
            self.stray = None;
        }
        Ok(())
    }

    /// Opens the journal, whose present name is `name`, at the end of its valid part. Fails if
    /// another pod has changed the files. The check comes after the opening, since a name may lead
    /// to another file from one moment to the next.
    pub fn open_for_appending(
        &self,
        name: &str,
        volume: &mut dyn Volume,
    ) -> io::Result<Box<dyn WrittenFile>> {
        let opened = if self.journal.is_some() { volume.append(name) } else { volume.create(name) };
        let mut file = if_found(opened)?.ok_or_else(overtaken)?;

        // The times are not compared: a network file system may change them after a write.
        let found = file.id()?;
        let is_other_journal =
            self.journal.is_some_and(|own| (own.inode, own.bytes) != (found.inode, found.bytes));
        let is_in_place = name == journal_of(self.name);
        if is_other_journal || (is_in_place && volume.look_up(self.name)? != Some(self.snapshot)) {
            return Err(overtaken());
        }

        // Another pod may have just created this file, and must not write into the same one.
        if self.journal.is_some() && self.journal_end.is_empty() {
            if_found(volume.remove(name))?;
            return volume.create(name);
        }

        if found.bytes > self.journal_end.bytes {
            file.truncate(self.journal_end.bytes)?;

            // A power cut could otherwise leave the old tail behind a new batch, as if damaged.
            file.sync()?;
        }
        Ok(file)
    }

    /// Notes that `writer` has appended up to `end`, and that the file was then `synced`.
    pub fn note_append(&mut self, end: JournalEnd, synced: FileId, writer: u32) {
        // Without working locks, another pod may have appended at the same time. The file then
        // counts as changed by that pod.
        self.journal = Some(synced).filter(|journal| journal.bytes == end.bytes);
        self.journal_end = end;
        self.writer = Some(writer);
    }

    /// Tries to cut off what a failed append has left in the journal.
    pub fn undo_append(&mut self, journal: &mut dyn WrittenFile) {
        let _ = journal.truncate(self.journal_end.bytes);
        self.journal = journal.id().ok();
    }

    /// Notes that both files have been renamed.
    pub fn rename(&mut self, name: &'static str) {
        self.name = name;
    }

    /// These files after their journal has been moved away.
    pub fn without_journal(self) -> Self {
        Self { journal: None, ..self }
    }
}

/// Reads the journal that lies beside a snapshot. `history` is the snapshot's, and `end` is the end
/// of an empty journal for that snapshot. The parts go to `visit`, or to `visit_foreign` if the
/// journal was written for another snapshot.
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

    let state = reader.replay(end, &mut |part| {
        history.note(&part);
        visit(part)
    })?;
    Ok((state == JournalState::Damaged).then_some(Flaw::Damaged))
}

/// A journal that is older than the snapshot is no flaw. A crash, a roll-back or a backup leaves
/// one.
pub(super) fn judge_foreign_journal(
    reader: JournalReader<'_>,
    snapshot: &History,
    visit: Visitor<'_>,
) -> Result<Option<Flaw>, Rejection> {
    let (history, state) = replay_by_itself(reader, visit)?;
    let is_outdated = state == JournalState::Whole && history.precedes(snapshot);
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
) -> Result<(History, JournalState), Rejection> {
    let mut history = History::default();
    let mut end = JournalEnd::after_snapshot(reader.snapshot.unwrap_or_default());
    let state = reader.replay(&mut end, &mut |part| {
        history.note(&part);
        visit(part)
    })?;
    Ok((history, state))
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

/// Opens a journal up to its present length. A batch that is being appended could look like damage.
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
