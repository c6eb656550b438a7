//! The journal's format: what has changed since the snapshot, in checksummed *batches*.
//!
//! Each checksum is keyed by the previous checksum, and the first by that of the snapshot. So a
//! batch is valid only after all earlier batches, and only beside the snapshot it was written for.
//!
//! One *save* appends one or more batches of records. Its last batch goes on, after an empty line,
//! with the writer's [`Progress`].

use super::Rejection;
use super::contents::{Ending, Part, Visitor, read_line, read_messages};
use super::progress::{Progress, parse_number};
use super::snapshot::CHECKSUM_DIGITS;
use crate::core::store::{NodeRevision, parse_hex};
use crate::core::wire::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use siphasher::sip::SipHasher13;
use std::io::{self, BufRead, Read, Write};

/// A batch ends once it is this long, since a reader holds a whole batch in memory to verify it.
pub(super) const FULL_BATCH_BYTES: usize = 32 * 1024;

/// Allows for an almost full batch, the longest possible record, and the progress lines.
const MAX_BATCH_BYTES: usize = 4 * FULL_BATCH_BYTES + MAX_KEY_BYTES + MAX_VALUE_BYTES;

/// The end of the valid part of a journal, where the next batch goes.
#[derive(Clone, Copy)]
pub(super) struct JournalEnd {
    /// The length of the valid part; 0 if the journal has no batch yet.
    pub bytes: u64,
    /// The checksum of the last batch, or of the snapshot if there is no batch.
    checksum: u64,
}

/// A batch that has been read and verified.
struct Batch {
    content: Vec<u8>,
    checksum: u64,
    /// What the batch takes up in the file, with its `batch` line.
    file_bytes: u64,
}

/// The process that wrote the previous save. A process names its predecessors only in its first
/// save, so the reader remembers them for the later saves.
#[derive(Default)]
struct Writer {
    node: u32,
    former_ids: Vec<NodeRevision>,
}

impl JournalEnd {
    /// The end of an empty journal, for the snapshot with this checksum.
    pub fn after_snapshot(checksum: u64) -> Self {
        Self { bytes: 0, checksum }
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub fn append(&mut self, file: &mut dyn Write, batch: &[u8]) -> io::Result<()> {
        let mut head = if self.is_empty() { self.first_line() + "\n" } else { String::new() };
        let checksum = self.checksum_of(batch);
        head += &format!("batch {} {checksum:016x}\n", batch.len());

        self.checksum = checksum;
        self.bytes += (head.len() + batch.len()) as u64;
        file.write_all(head.as_bytes())?;
        file.write_all(batch)
    }

    /// Reads a journal from its start, visits the parts of its valid batches, and moves this end
    /// behind them. A journal that belongs to another snapshot has no valid batch.
    pub fn replay(&mut self, input: &mut dyn BufRead, visit: Visitor<'_>) -> Result<(), Rejection> {
        let first_line = read_line(input)?;
        if first_line != self.first_line() {
            return Ok(());
        }

        let mut valid_bytes = first_line.len() as u64 + 1;
        let mut writer = Writer::default();
        while let Some(batch) = self.read_batch(input)? {
            visit_batch(&batch.content, &mut writer, visit)?;

            valid_bytes += batch.file_bytes;
            *self = Self { bytes: valid_bytes, checksum: batch.checksum };
        }
        Ok(())
    }

    /// Returns `None` at the end of the file, and for a batch that was written only in part.
    fn read_batch(&self, input: &mut dyn BufRead) -> io::Result<Option<Batch>> {
        let line = read_line(input)?;
        let Some((length, checksum)) = parse_batch_line(&line) else { return Ok(None) };

        let mut content = Vec::new();
        input.take(length).read_to_end(&mut content)?;
        if content.len() as u64 != length || self.checksum_of(&content) != checksum {
            return Ok(None);
        }

        let file_bytes = line.len() as u64 + 1 + length;
        Ok(Some(Batch { content, checksum, file_bytes }))
    }

    fn first_line(&self) -> String {
        format!("gossip-sidecar journal 1 {:016x}", self.checksum)
    }

    fn checksum_of(&self, batch: &[u8]) -> u64 {
        SipHasher13::new_with_keys(self.checksum, 0).hash(batch)
    }
}

/// Parses `batch LENGTH CHECKSUM`.
fn parse_batch_line(line: &str) -> Option<(u64, u64)> {
    let (length, checksum) = line.strip_prefix("batch ")?.split_once(' ')?;
    let length = parse_number(length).filter(|&length| length <= MAX_BATCH_BYTES as u64)?;
    Some((length, parse_hex(checksum, CHECKSUM_DIGITS)?))
}

fn visit_batch(
    mut unread: &[u8],
    writer: &mut Writer,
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
        *writer = Writer { node: progress.node, former_ids: progress.former_ids.clone() };
    }
    visit(Part::Progress(progress))
}
