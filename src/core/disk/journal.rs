//! The format of the journal, an append-only log like a write-ahead log: the changes since the
//! snapshot, in checksummed *batches*.
//!
//! The checksums form a hash chain: each is keyed by the previous checksum, and the first by the
//! snapshot's checksum. So a batch is valid only after all earlier batches, and only beside the
//! snapshot that it was written for.
//!
//! One *save* appends one or more batches of records. The last batch of a save ends with an empty
//! line and the writer's [`Progress`].
//!
//! An invalid batch at the very end is a *torn* write: its save never finished, so no saved change
//! is lost with it. An invalid batch with more data after it is *damage*, and so is a file that
//! does not begin like a journal.

use super::contents::{Ending, Part, Rejection, Visitor, read_line, read_messages};
use super::progress::{Progress, parse_number};
use super::snapshot::CHECKSUM_DIGITS;
use super::volume::WrittenFile;
use crate::core::store::{NodeRevision, parse_hex};
use crate::core::wire::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use siphasher::sip::SipHasher13;
use std::io::{self, BufRead, Read};

/// The first line is this, and the checksum of the snapshot.
const SIGNATURE: &str = "gossip-sidecar journal 1 ";

const FIRST_LINE_BYTES: u64 = (SIGNATURE.len() + CHECKSUM_DIGITS + 1) as u64;

/// Enough for any `batch` line.
const MAX_BATCH_LINE_BYTES: usize = 40;

/// A batch ends once it is this long, since a reader holds a whole batch in memory to verify it.
pub(super) const FULL_BATCH_BYTES: usize = 32 * 1024;

/// Allows for an almost full batch, the longest possible record, and the progress lines.
const MAX_BATCH_BYTES: usize = 4 * FULL_BATCH_BYTES + MAX_KEY_BYTES + MAX_VALUE_BYTES;

/// Whether a file that begins with these bytes is meant as a journal.
pub fn is_journal(start: &[u8]) -> bool {
    start.starts_with(SIGNATURE.as_bytes())
}

/// The end of the valid part of a journal, where the next batch goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct JournalEnd {
    /// The length of the valid part; 0 if the journal has no batch yet.
    pub bytes: u64,
    /// The checksum of the last batch, or of the snapshot if there is no batch.
    checksum: u64,
}

impl JournalEnd {
    /// The end of an empty journal, for the snapshot with this checksum.
    pub fn after_snapshot(checksum: u64) -> Self {
        Self { bytes: 0, checksum }
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub fn append(&mut self, file: &mut dyn WrittenFile, batch: &[u8]) -> io::Result<()> {
        let mut header = String::new();
        if self.is_empty() {
            header += &format!("{SIGNATURE}{:016x}\n", self.checksum);
        }
        let checksum = checksum_of(batch, self.checksum);
        header += &format!("batch {} {checksum:016x}\n", batch.len());

        self.checksum = checksum;
        self.bytes += (header.len() + batch.len()) as u64;
        file.write_all(header.as_bytes())?;
        file.write_all(batch)
    }
}

/// What reading a journal has found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JournalState {
    /// All batches are valid, except perhaps for a torn one.
    Whole,
    Damaged,
}

/// Reads a journal.
pub(super) struct JournalReader<'a> {
    input: &'a mut dyn BufRead,
    /// The checksum of the snapshot that the first line names, if that line was read and is valid.
    pub snapshot: Option<u64>,
    state: JournalState,
    next: NextBatch,
}

/// What stands where a batch should.
enum NextBatch {
    Complete(JournalBatch),
    /// The bytes that were read instead of a batch. There are none at the end of the file.
    Rest(Vec<u8>),
}

/// A batch that has its stated length, and is not verified yet.
struct JournalBatch {
    content: Vec<u8>,
    stated_checksum: u64,
    /// What the batch takes up in the file, with its `batch` line.
    file_bytes: u64,
}

/// The process that wrote the previous save. A process names its predecessors only in its first
/// save, so the reader remembers them for the later saves.
#[derive(Default)]
struct PreviousWriter {
    node: u32,
    former_ids: Vec<NodeRevision>,
}

impl<'a> JournalReader<'a> {
    /// For an input that is at the start of the journal.
    pub fn at_start(input: &'a mut dyn BufRead) -> io::Result<Self> {
        // The first line is read by its length and not up to its line feed, so that damage to it
        // does not shift the batches.
        let mut line = Vec::new();
        input.take(FIRST_LINE_BYTES).read_to_end(&mut line)?;

        let digits =
            line.strip_prefix(SIGNATURE.as_bytes()).and_then(|rest| rest.strip_suffix(b"\n"));
        let snapshot = digits.and_then(|digits| parse_hex(digits, CHECKSUM_DIGITS));
        let state = if is_garbled(&line) { JournalState::Damaged } else { JournalState::Whole };
        Ok(Self { snapshot, state, ..Self::at_batch(input)? })
    }

    /// For an input that is at the start of a batch.
    pub fn at_batch(input: &'a mut dyn BufRead) -> io::Result<Self> {
        let next = read_batch(input)?;
        Ok(Self { input, snapshot: None, state: JournalState::Whole, next })
    }

    /// Whether the input continues a journal that ends at `end`. The first batch shows that even if
    /// the first line is damaged.
    pub fn continues(&self, end: JournalEnd) -> bool {
        self.snapshot == Some(end.checksum)
            || matches!(&self.next, NextBatch::Complete(first) if first.is_valid_after(end.checksum))
    }

    /// Visits the parts of the valid batches that follow `end`, and moves `end` behind them.
    ///
    /// After damage it visits a [`Part::Gap`], and then the valid batches to which the stated
    /// lengths lead. It does not search for further ones, since a value may look like a batch.
    pub fn replay(
        self,
        end: &mut JournalEnd,
        visit: Visitor<'_>,
    ) -> Result<JournalState, Rejection> {
        let Self { input, snapshot, mut state, mut next } = self;
        let has_bad_first_line = end.is_empty() && snapshot != Some(end.checksum);
        let mut writer = PreviousWriter::default();

        // After a bad batch, either its stated checksum or its content may be right.
        let mut keys = vec![end.checksum];
        let mut has_gap = false;
        loop {
            let batch = match next {
                NextBatch::Complete(batch) => batch,
                NextBatch::Rest(rest) => {
                    let rest = &mut rest.as_slice().chain(input);
                    let is_damaged = if has_gap { holds_data(rest)? } else { holds_batch(rest)? };
                    return Ok(if is_damaged { JournalState::Damaged } else { state });
                }
            };

            let is_valid = keys.iter().any(|&key| batch.is_valid_after(key));
            let hides_batch = !is_valid && holds_batch(&mut batch.content.as_slice())?;
            if has_gap || hides_batch || (is_valid && has_bad_first_line) {
                state = JournalState::Damaged;
            }

            if is_valid {
                visit_batch(&batch.content, &mut writer, visit)?;
                keys = vec![batch.stated_checksum];
            } else {
                visit(Part::Gap)?;
                keys = vec![batch.stated_checksum, checksum_of(&batch.content, keys[0])];
                has_gap = true;
            }

            if !has_gap {
                let bytes = end.bytes.max(FIRST_LINE_BYTES) + batch.file_bytes;
                *end = JournalEnd { bytes, checksum: batch.stated_checksum };
            }
            drop(batch);
            next = read_batch(input)?;
        }
    }
}

impl JournalBatch {
    fn is_valid_after(&self, previous_checksum: u64) -> bool {
        checksum_of(&self.content, previous_checksum) == self.stated_checksum
    }
}

fn checksum_of(batch: &[u8], previous_checksum: u64) -> u64 {
    SipHasher13::new_with_keys(previous_checksum, 0).hash(batch)
}

/// Whether this first line is damaged in a way that no torn write explains. A torn write would
/// leave it short, or with zeros in it.
fn is_garbled(line: &[u8]) -> bool {
    let Some(last_byte) = line.get(FIRST_LINE_BYTES as usize - 1) else { return false };

    let mut fixed_bytes = line.iter().zip(SIGNATURE.bytes()).chain([(last_byte, b'\n')]);
    fixed_bytes.any(|(&found, written)| found != written && found != 0)
}

fn read_batch(input: &mut dyn BufRead) -> io::Result<NextBatch> {
    let mut line = Vec::new();
    input.take(MAX_BATCH_LINE_BYTES as u64).read_until(b'\n', &mut line)?;
    let Some((length, stated_checksum)) = parse_batch_line(&line) else {
        return Ok(NextBatch::Rest(line));
    };

    let mut content = Vec::new();
    input.take(length).read_to_end(&mut content)?;
    if content.len() as u64 != length {
        // A line feed shows that there was a `batch` line, which must not pass for a further one.
        content.insert(0, b'\n');
        return Ok(NextBatch::Rest(content));
    }

    let file_bytes = line.len() as u64 + length;
    Ok(NextBatch::Complete(JournalBatch { content, stated_checksum, file_bytes }))
}

/// Parses `batch LENGTH CHECKSUM` and its line feed.
fn parse_batch_line(line: &[u8]) -> Option<(u64, u64)> {
    let words = std::str::from_utf8(line.strip_prefix(b"batch ")?.strip_suffix(b"\n")?).ok()?;
    let (length, checksum) = words.split_once(' ')?;
    let length = parse_number(length).filter(|&length| length <= MAX_BATCH_BYTES as u64)?;
    Some((length, parse_hex(checksum, CHECKSUM_DIGITS)?))
}

/// Whether a `batch` line stands anywhere in the input.
fn holds_batch(input: &mut dyn BufRead) -> io::Result<bool> {
    let mut line_end = Vec::new();
    for byte in input.bytes() {
        let byte = byte?;
        if line_end.len() == 2 * MAX_BATCH_LINE_BYTES {
            line_end.drain(..MAX_BATCH_LINE_BYTES);
        }
        line_end.push(byte);

        if byte == b'\n' {
            if (0..line_end.len()).any(|start| parse_batch_line(&line_end[start..]).is_some()) {
                return Ok(true);
            }
            line_end.clear();
        }
    }
    Ok(false)
}

/// Whether the input has more than zeros, with which a file system may pad a torn write.
fn holds_data(input: &mut dyn BufRead) -> io::Result<bool> {
    let first_data = input.bytes().find(|byte| !matches!(byte, Ok(0)));
    Ok(first_data.transpose()?.is_some())
}

fn visit_batch(
    mut unread: &[u8],
    writer: &mut PreviousWriter,
    visit: Visitor<'_>,
) -> Result<(), Rejection> {
    if read_messages(&mut unread, visit)? == Ending::EndOfInput {
        // The save goes on in the next batch.
        return Ok(());
    }

    let mut progress = Progress::default();
    while !unread.is_empty() {
        let line = read_line(&mut unread)?;
        progress.apply_journal_line(&line).ok_or(Rejection::Damaged)?;
    }

    if progress.node == writer.node {
        progress.former_ids = writer.former_ids.clone();
    } else {
        *writer = PreviousWriter { node: progress.node, former_ids: progress.former_ids.clone() };
    }
    visit(Part::Progress(progress))
}
