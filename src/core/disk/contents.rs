//! What the readers of snapshots and journals share: the parts that they hand to their caller, and
//! the reading of records, which have the same form as on the wire.

use super::Rejection;
use super::progress::Progress;
use crate::core::store::{Entry, NodeRevision};
use crate::core::wire::{MAX_LINE_BYTES, Message, ReadError};
use std::io::{self, BufRead, Read};

/// One part of a file.
pub(super) enum Part {
    Record(Entry),
    /// Processes, each with the revision up to which the file's writer had all of its changes.
    Seen(Vec<NodeRevision>),
    /// The state of the writer after the records that precede this part.
    Progress(Progress),
    /// A batch is missing here. Later records are real, but nothing later proves what the writer had.
    Gap,
}

/// Is given the parts of a file in order. An error stops the reading.
pub(super) type Visitor<'a> = &'a mut dyn FnMut(Part) -> Result<(), Rejection>;

/// A visitor that looks at nothing but the records.
pub(super) fn only_records(
    mut visit: impl FnMut(&Entry),
) -> impl FnMut(Part) -> Result<(), Rejection> {
    move |part| {
        if let Part::Record(record) = part {
            visit(&record);
        }
        Ok(())
    }
}

/// What has ended a run of records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    EmptyLine,
    EndOfInput,
}

/// Visits a run of records and `seen` lines.
pub(super) fn read_messages(
    input: &mut dyn BufRead,
    visit: Visitor<'_>,
) -> Result<Ending, Rejection> {
    loop {
        match Message::read(input) {
            Ok(Message::Record(entry)) => visit(Part::Record(entry))?,
            Ok(Message::Seen(seen)) => visit(Part::Seen(seen))?,
            Ok(Message::End) => return Ok(Ending::EmptyLine),
            Err(ReadError::Closed) => return Ok(Ending::EndOfInput),
            Err(ReadError::Io(error)) => return Err(error.into()),
            _ => return Err(Rejection::Damaged),
        }
    }
}

/// Reads a line, and returns it without its line feed. A line that is overlong or lacks its line
/// feed comes back empty.
pub(super) fn read_line(input: &mut dyn BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    input.take(MAX_LINE_BYTES as u64).read_until(b'\n', &mut line)?;

    let text = line.strip_suffix(b"\n").unwrap_or_default();
    Ok(String::from_utf8_lossy(text).into_owned())
}
