//! Reads a backup for `import`: a snapshot of any cluster, and its journal if the journal follows
//! in the same input. If a key has several records, the last is the newest.

use super::contents::{Part, Rejection};
use super::file_pair::{judge_foreign_journal, read_journal};
use super::history::History;
use super::journal::{JournalEnd, JournalReader, is_journal};
use super::snapshot::{self, ChecksumReader};
use crate::core::store::Entry;
use std::io::{self, BufRead, Read};

/// What to do about a journal that is damaged, newer than the snapshot, or without one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BadJournal {
    /// Fail, and visit none of its records that follow the fault.
    Refuse,
    /// Visit the records of its valid batches.
    Salvage,
}

/// Visits the records. Returns what was wrong with a journal that it has salvaged.
pub fn read_records(
    input: &mut dyn Read,
    bad_journal: BadJournal,
    visit: &mut dyn FnMut(Entry) -> io::Result<()>,
) -> Result<Option<Rejection>, Rejection> {
    let input = &mut ChecksumReader::new(input);
    let is_salvaging = bad_journal == BadJournal::Salvage;
    let visit = std::cell::RefCell::new(visit);
    let visit_record = |part| match part {
        Part::Record(entry) => visit.borrow_mut()(entry).map_err(Rejection::Unreadable),
        Part::Seen(_) | Part::Progress(_) | Part::Gap => Ok(()),
    };

    let mut history = History::default();
    if is_journal(input.fill_buf()?) {
        if !is_salvaging {
            return Err(Rejection::LoneJournal);
        }
        judge_foreign_journal(JournalReader::at_start(input)?, &history, &mut { visit_record })?;
        return Ok(Some(Rejection::LoneJournal));
    }

    let mut newest = None;
    let checksum = snapshot::read(input, None, &mut |part| {
        if let Part::Record(record) = &part {
            newest = newest.max(Some(record.version));
        }
        history.note(&part);
        visit_record(part)
    })?;

    let mut has_gap = false;
    let visit_own = &mut |part| {
        has_gap |= matches!(part, Part::Gap);
        if has_gap && !is_salvaging { Ok(()) } else { visit_record(part) }
    };
    // Whether a journal of another snapshot is newer than this snapshot shows only at the journal's
    // end. So only records newer than the whole snapshot are visited, which is harmless if the
    // journal is the older file.
    let visit_foreign = &mut |part| match &part {
        Part::Record(record) if is_salvaging && Some(record.version) > newest => visit_record(part),
        _ => Ok(()),
    };

    let end = &mut JournalEnd::after_snapshot(checksum);
    match read_journal(input, end, &mut history, visit_own, visit_foreign)? {
        Some(flaw) if !is_salvaging => Err(flaw.into()),
        flaw => Ok(flaw.map(Rejection::from)),
    }
}
