//! Reads a snapshot file, as a sidecar with `SNAPSHOT_FILE` writes it.
//!
//! The file is a sequence of records. If a key has several records, the last one wins.

use super::item::Item;
use super::writer::BatchWriter;
use crate::cli::commands::input::MAX_HELD_BYTES;
use crate::cli::error::{CommandError, CommandResult, usage};
use crate::core::disk::{BadJournal, Rejection, read_records};
use crate::core::store::{Entry, Sentinel};
use std::io::{self, Read};

type VisitRecord<'a> = &'a mut dyn FnMut(&Entry) -> CommandResult;

pub fn read(input: &mut dyn Read, writer: &mut BatchWriter<'_>) -> CommandResult {
    writer.begin_snapshot();

    let mut record_number = 0;
    let salvaged = visit_records(input, writer.options.bad_journal, &mut |entry| {
        record_number += 1;
        add_record(entry, record_number, writer)
    })?;

    if let Some(why) = salvaged {
        writer.report.say(&format!("salvaging the snapshot: {why}"));
    }
    Ok(())
}

fn add_record(entry: &Entry, line_number: usize, writer: &mut BatchWriter<'_>) -> CommandResult {
    // A sentinel is no key of the user's.
    if Sentinel::of_key(entry.key().as_bytes()).is_some() {
        return Ok(());
    }

    let Some(key) = writer.key_in_map(entry.key(), line_number)? else { return Ok(()) };
    let was_taken = writer.withdraw(&key);

    let ttl = entry.value_expiry().map(|expires_at| writer.time_until(expires_at)).transpose()?;
    let item = entry.value().map(|value| Item {
        position: writer.next_position(),
        line_number,
        key: key.clone(),
        value: value.into(),
        ttl,
        has_fixed_end: ttl.is_some(),
        written_at: entry.version.timestamp(),
    });

    if was_taken && item.as_ref().is_none_or(Item::has_expired) {
        writer.delete(&key)?;
    }
    item.map_or(Ok(()), |item| writer.add(item))
}

/// Visits the records in the order in which they were saved. Returns what `--salvage` has passed over.
fn visit_records(
    input: &mut dyn Read,
    bad_journal: BadJournal,
    visit: VisitRecord<'_>,
) -> CommandResult<Option<Rejection>> {
    let mut beginning = Vec::new();
    let read = input.take(MAX_HELD_BYTES as u64).read_to_end(&mut beginning);
    read.map_err(|error| unusable(error.into()))?;

    // A file that fits in memory is verified first, so that nothing is imported from a damaged one.
    let is_whole_file = beginning.len() < MAX_HELD_BYTES;
    if is_whole_file {
        read_records(&mut beginning.as_slice(), bad_journal, &mut |_| Ok(())).map_err(unusable)?;
    }

    // `read_records` can be stopped only by an I/O error, so the real error is kept here.
    let mut visit_error = None;
    let read = read_records(&mut beginning.chain(input), bad_journal, &mut |entry| {
        visit(&entry).map_err(|error| {
            visit_error = Some(error);
            io::ErrorKind::Other.into()
        })
    });

    visit_error.map_or_else(|| read.map_err(unusable), Err)
}

fn unusable(why: Rejection) -> CommandError {
    let way_out = match why {
        Rejection::DamagedJournal | Rejection::NewerJournal | Rejection::LoneJournal => {
            "; --salvage takes the intact records"
        }
        _ => "",
    };
    usage(format!("cannot use the snapshot: {why}{way_out}"))
}
