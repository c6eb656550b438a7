//! The journal's format: what has changed since the snapshot, in checksummed batches.
//!
//! Each checksum is keyed by the one before, and the first by the snapshot's. So a batch counts only
//! after all earlier ones, and only beside the snapshot that it was written for.

use super::contents::{
    Part, Progress, Rejection, Visitor, number, parse_version_word, read_line, read_messages,
    version_word,
};
use crate::core::store::{Receipt, Store, parse_hex};
use crate::core::wire::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use siphasher::sip::SipHasher13;
use std::io::{self, BufRead, Read, Write};

/// A batch ends once it is this long, since a reader holds a whole one before it believes any of it.
pub(super) const FULL_BATCH_BYTES: usize = 32 * 1024;

/// The record that fills a batch may be the longest, and its progress follows.
const MAX_BATCH_BYTES: usize = 4 * FULL_BATCH_BYTES + MAX_KEY_BYTES + MAX_VALUE_BYTES;

const OUT_OF_TOUCH: &str = "out-of-touch";

/// Where the next batch of a journal goes.
#[derive(Clone, Copy)]
pub(super) struct JournalEnd {
    /// The length of all that is valid; 0 if there is no journal yet.
    pub bytes: u64,
    /// That of the last batch, or else of the snapshot.
    checksum: u64,
}

impl JournalEnd {
    pub fn after_snapshot(checksum: u64) -> Self {
        Self { bytes: 0, checksum }
    }

    pub fn append(&mut self, file: &mut dyn Write, batch: &[u8]) -> io::Result<()> {
        let mut head = if self.bytes == 0 { self.first_line() + "\n" } else { String::new() };
        self.checksum = self.checksum_of(batch);
        head += &format!("batch {} {:016x}\n", batch.len(), self.checksum);

        self.bytes += (head.len() + batch.len()) as u64;
        file.write_all(head.as_bytes())?;
        file.write_all(batch)
    }

    /// Visits the batches up to the first that is torn, and moves behind them. A journal of another
    /// snapshot has none.
    pub fn read(&mut self, input: &mut dyn BufRead, visit: Visitor<'_>) -> Result<(), Rejection> {
        let first_line = read_line(input)?;
        if first_line != self.first_line() {
            return Ok(());
        }

        let mut bytes = first_line.len() + 1;
        let mut progress = Progress::default();
        loop {
            let head = read_line(input)?;
            let Some((length, checksum)) = parse_head(&head) else { return Ok(()) };
            let mut batch = Vec::new();
            input.take(length).read_to_end(&mut batch)?;
            if batch.len() as u64 != length || self.checksum_of(&batch) != checksum {
                return Ok(());
            }

            let mut rest = &batch[..];
            if read_messages(&mut rest, visit)? {
                progress = read_progress(rest, progress).ok_or(Rejection::Damaged)?;
                let former_ids = progress.former_ids.clone();
                visit(Part::Progress(Progress {
                    former_ids,
                    checkpoints: std::mem::take(&mut progress.checkpoints),
                    receipts: std::mem::take(&mut progress.receipts),
                    ..progress
                }))?;
            }
            self.bytes += (std::mem::take(&mut bytes) + head.len() + 1) as u64 + length;
            self.checksum = checksum;
        }
    }

    fn first_line(&self) -> String {
        format!("gossip-sidecar journal 1 {:016x}", self.checksum)
    }

    fn checksum_of(&self, batch: &[u8]) -> u64 {
        SipHasher13::new_with_keys(self.checksum, 0).hash(batch)
    }
}

/// The lines that begin the progress in a batch, as of the beginning of the save.
pub(super) fn node_lines(store: &Store, wall_ms: u64) -> String {
    let expired_ms = store.peer_clocks.purge_horizon_ms(wall_ms);
    let lines = format!("\nnode {:08x} {expired_ms:012x}\n", store.node());
    if store.is_out_of_touch(wall_ms) { lines + OUT_OF_TOUCH + "\n" } else { lines }
}

pub(super) fn receipt_line(Receipt { node, revision, oldest_since }: &Receipt) -> String {
    format!("receipt {node:08x}:{revision} {}\n", version_word(*oldest_since))
}

fn parse_head(line: &str) -> Option<(u64, u64)> {
    let (length, checksum) = line.strip_prefix("batch ")?.split_once(' ')?;
    let length = number(length).filter(|&length| length <= MAX_BATCH_BYTES as u64)?;
    Some((length, parse_hex(checksum, 16)?))
}

/// A process names its predecessors only once, so they carry over from its `previous` batch.
fn read_progress(mut lines: &[u8], previous: Progress) -> Option<Progress> {
    let mut progress = Progress::default();
    while !lines.is_empty() {
        let line = read_line(&mut lines).ok()?;
        if line == OUT_OF_TOUCH {
            progress.was_out_of_touch = true;
            continue;
        }

        let (verb, words) = line.split_once(' ')?;
        let (first, second) = words.split_once(' ')?;
        if verb == "node" {
            progress.node = parse_hex(first, 8)? as u32;
            progress.expired_ms = parse_hex(second, 12)?;
        } else if verb == "receipt" {
            let (node, revision) = first.split_once(':')?;
            progress.receipts.push(Receipt {
                node: parse_hex(node, 8)? as u32,
                revision: number(revision)?,
                oldest_since: parse_version_word(second)?,
            });
        } else {
            progress.read(verb, first, second)?;
        }
    }

    if progress.node == previous.node {
        progress.former_ids = previous.former_ids;
    }
    Some(progress)
}
