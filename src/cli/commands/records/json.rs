//! Reads JSON: splits the input into documents, finds the records in each document, and passes the
//! records on.
//!
//! A document is a JSON value at the top level of the input. A record is a key with its value.

use super::item::{BATCH_BYTES, Item};
use super::options::Purpose;
use super::requests::too_long;
use super::shapes::{self, Extracted, OBJECT_ADVICE, RECORD, Record};
use super::splitter::{JsonPiece, LineCounter, NextPiece, Splitter, invalid_line};
use super::writer::BatchWriter;
use crate::api::MAX_TTL_MS;
use crate::cli::commands::input::unreadable;
use crate::cli::error::CommandResult;
use crate::core::duration::{parse_duration, unit_advice};
use crate::sys::text::as_utf8;
use std::io::{BufReader, Read};
use std::time::Duration;

pub fn read(input: &mut dyn Read, writer: &mut BatchWriter<'_>) -> CommandResult {
    let mut text = as_utf8(input, BATCH_BYTES).map_err(unreadable)?;
    let mut splitter =
        Splitter::new(BufReader::with_capacity(BATCH_BYTES, &mut text), writer.client());
    loop {
        // The lines of a slow producer are written as they arrive.
        if splitter.may_block() {
            writer.flush()?;
        }

        let next = splitter.next();
        let is_cut_backup =
            writer.options.purpose == Purpose::Restore && writer.report.open_exports > 0;
        if next.is_err() && is_cut_backup && splitter.has_ended_within_line()? {
            return Ok(());
        }

        match next? {
            NextPiece::Found(piece) => read_piece(&piece, &mut splitter, writer)?,
            NextPiece::TooLong { line_number, max_value_bytes } => {
                writer
                    .report
                    .reject(line_number, &format!("the key {}", too_long(max_value_bytes)));
            }
            NextPiece::End => return Ok(()),
        }
    }
}

fn read_piece(
    piece: &JsonPiece,
    splitter: &mut Splitter<'_>,
    writer: &mut BatchWriter<'_>,
) -> CommandResult {
    // This is all that shows of broken UTF-16. An intact export may have the character too.
    if let Some(line_number) = piece.first_line_with(char::REPLACEMENT_CHARACTER) {
        let warning = "the input has the character U+FFFD, which stands for text that could not \
                       be decoded; check the keys and values that have it";
        writer.report.warn_once(line_number, warning);
    }

    let format = writer.options.format;
    let mut line_counter = LineCounter::new(piece);
    for document in piece.documents() {
        // An object of keys and values has to be the whole input. Several such objects are more
        // likely to be records whose members have unusual names.
        if shapes::is_plain_object(document, format) {
            let has_others = splitter.read_ahead_for_other_documents(piece)?;
            if has_others {
                let mistake = format!(
                    "is one of several objects, and not {RECORD}: rename its members with jq; \
                     {OBJECT_ADVICE}"
                );
                return Err(invalid_line(line_counter.line_of(document), &mistake));
            }
            if writer.options.purpose == Purpose::Restore {
                let mistake = format!(
                    "is not {RECORD}, as a backup has it, and may be a server's error: look at the \
                     file; {OBJECT_ADVICE}"
                );
                return Err(invalid_line(line_counter.line_of(document), &mistake));
            }
        }

        shapes::read_document(document, format, &mut |part, extracted| {
            let line_number = line_counter.line_of(part);
            match extracted {
                Extracted::Record(record) => add_record(record, line_number, writer),
                Extracted::Warning(warning) => {
                    writer.report.warn_once(line_number, &warning);
                    Ok(())
                }
                Extracted::Mistake(mistake) => Err(invalid_line(line_number, &mistake)),
            }
        })?;
    }
    Ok(())
}

fn add_record(record: Record, line_number: usize, writer: &mut BatchWriter<'_>) -> CommandResult {
    writer.report.open_exports +=
        isize::from(record.begins_export) - isize::from(record.ends_export);
    let Some(key) = writer.key_in_map(&record.key, line_number)? else { return Ok(()) };

    if record.is_typed_as_string
        && let Some(warning) = writer.options.flag_check.warning_for_string(&key, &record.value)
    {
        writer.report.note(line_number, &warning);
    }

    let ttl = record.ttl.map(|text| parse_ttl(&text, line_number, writer)).transpose()?;
    let time_left =
        record.expires_at.map(|expires_at| writer.time_until(expires_at)).transpose()?;

    let item = Item {
        position: writer.next_position(),
        line_number,
        key,
        value: record.value,
        // The TTL still bounds the key's life if the sidecar's clock is behind that of the export.
        ttl: ttl.into_iter().chain(time_left).min(),
        has_fixed_end: time_left.is_some(),
        written_at: record.written_at,
    };
    if record.is_default { writer.add_default(item) } else { writer.add(item) }
}

fn parse_ttl(
    text: &str,
    line_number: usize,
    writer: &mut BatchWriter<'_>,
) -> CommandResult<Duration> {
    // `export` writes the milliseconds that are left by its sidecar's clock. Those can exceed the
    // limit if the key was written by a clock that is ahead, and the export still has to open.
    let exported_ms = text.strip_suffix("ms").and_then(|digits| digits.parse::<u64>().ok());
    if exported_ms.is_some_and(|ms| ms > MAX_TTL_MS) {
        writer.report.note(line_number, "shortening its ttl to 366 days, which is the limit");
        return Ok(Duration::from_millis(MAX_TTL_MS));
    }

    let allowed_ms = 1..=u128::from(MAX_TTL_MS);
    let ttl = parse_duration(text).filter(|ttl| allowed_ms.contains(&ttl.as_millis()));
    ttl.ok_or_else(|| {
        let mistake = format!(
            "has an invalid ttl: expected a duration from 1ms to 366d, such as \"30s\"{}; leave it \
             out for a key that never expires",
            unit_advice(text)
        );
        invalid_line(line_number, &mistake)
    })
}
