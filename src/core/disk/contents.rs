//! What the parsers of snapshots and journals share: the [`Part`]s that they pass to their caller,
//! the reasons for which they reject a file, and the parsing of records, which have the same format
//! as on the wire.

use super::progress::Progress;
use crate::core::store::{Entry, VectorItem};
use crate::core::wire::{MAX_LINE_BYTES, Message, ReadError};
use std::fmt;
use std::io::{self, BufRead, Read};

/// One part of a file.
pub(super) enum Part {
    Record(Entry),
    /// Processes, each with the revision up to which the file's writer had all of its changes.
    Seen(Vec<VectorItem>),
    /// The state of the writer after the records that precede this part.
    Progress(Progress),
    /// A batch is missing here. Later records are valid, but later `seen` and progress lines no
    /// longer prove which entries the writer had.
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

/// Why a file cannot be used. The text completes the sentence "cannot use the snapshot:".
#[derive(Debug)]
pub enum Rejection {
    Damaged,
    UnknownFormat,
    OtherCluster,
    TooLarge,
    /// The map in the file does not fit into the container's memory.
    ExceedsMemory,
    /// The file does not fit into the store beside the newer files, or beside the running map.
    CrowdedOut,
    Unreadable(io::Error),
    /// The file has values that the store lacks, and that only a start may merge.
    TooOld,
    /// The snapshot is usable, and so are some batches of its journal.
    DamagedJournal,
    /// The journal may hold changes that the snapshot lacks, but was not written for it.
    NewerJournal,
    /// There is a journal, but no snapshot.
    LoneJournal,
}

impl Rejection {
    /// Whether the file itself may be good, so that it is worth another try once the pod's settings
    /// or surroundings have changed.
    pub fn is_worth_retrying(&self) -> bool {
        self.is_due_to_setting()
            || matches!(self, Self::CrowdedOut | Self::Unreadable(_) | Self::TooOld)
    }

    /// Whether the file cannot be used until the pod is started with other settings.
    pub fn is_due_to_setting(&self) -> bool {
        matches!(self, Self::OtherCluster | Self::TooLarge | Self::ExceedsMemory)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Damaged => "it is damaged or truncated",
            Self::UnknownFormat => "it is not a snapshot in a format that this version knows",
            Self::OtherCluster => "it belongs to another CLUSTER",
            Self::TooLarge => "it does not fit into MAX_STORE_BYTES",
            Self::ExceedsMemory => "it does not fit into the container's memory limit",
            Self::CrowdedOut => "it does not fit into the map beside the newer keys",
            Self::TooOld => "it has writes that this pod lacks, and only a start can merge them, \
                             since they are not dated within the last half of TOMBSTONE_TTL",
            Self::DamagedJournal => "the journal is damaged, so some changes are missing",
            Self::NewerJournal => "the journal belongs to a newer snapshot or to another map, or its beginning is damaged",
            Self::LoneJournal => "it is missing, although its journal is there",
            Self::Unreadable(error) => return error.fmt(f),
        })
    }
}

impl From<io::Error> for Rejection {
    fn from(error: io::Error) -> Self {
        // An error that does not come from the operating system says that the file ended too early.
        if error.raw_os_error().is_some() { Self::Unreadable(error) } else { Self::Damaged }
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
    let mut next_line_has_watermarks = false;
    loop {
        let has_watermarks = std::mem::take(&mut next_line_has_watermarks);

        match Message::read(input) {
            Ok(Message::Record(entry)) => visit(Part::Record(entry))?,
            Ok(Message::Seen(seen)) if seen.is_empty() => next_line_has_watermarks = true,
            Ok(Message::Seen(seen)) => {
                let items = seen.into_iter().map(|item| VectorItem::new(item, has_watermarks));
                visit(Part::Seen(items.collect()))?;
            }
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
    read_terminated(input, b'\n', MAX_LINE_BYTES as u64)
}

/// Reads the text before `end`. It is empty if `end` does not come within `max_bytes`.
pub fn read_terminated(input: &mut dyn BufRead, end: u8, max_bytes: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(max_bytes).read_until(end, &mut bytes)?;
    let text = bytes.strip_suffix(&[end]).unwrap_or_default();
    Ok(String::from_utf8_lossy(text).into_owned())
}
