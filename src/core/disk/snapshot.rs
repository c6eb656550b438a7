//! The snapshot's format: the whole map in one file.

use super::contents::{
    Part, Progress, Rejection, Visitor, checkpoint_lines, progress_lines, read_line, read_messages,
};
use crate::core::gossip::Recovery;
use crate::core::store::{Bucket, Cursor, SHARD_DEPTH, Store, parse_hex};
use crate::core::wire::{write_record, write_seen};
use siphasher::sip::SipHasher13;
use std::hash::Hasher;
use std::io::{self, BufRead, Read, Write};

const FIRST_LINE: &str = "gossip-sidecar snapshot 1";

/// A step copies at most this much plus one record, so requests hardly wait.
pub const SNAPSHOT_STEP_BYTES: usize = 1024;

/// The buffer for reading or writing the file.
pub const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;

/// Serializes a store in short steps, between which it may change.
///
/// The file must not claim too much. So the seen revisions are taken before the first record, when the
/// store already holds all that they vouch for, and the checkpoints after the last one, when they
/// account for every entry that arrived meanwhile.
#[derive(Default)]
pub struct SnapshotWriter {
    former_ids: Vec<(u32, u64)>,
    /// The shard that is being copied.
    next: Option<Bucket>,
    cursor: Cursor,
    /// The hashes left of the previous shard, if its table was rebuilt while it was being copied.
    deferred: Vec<u64>,
    records: u64,
    is_finished: bool,
    checksum: SipHasher13,
    out: Vec<u8>,
}

impl SnapshotWriter {
    pub fn new(store: &Store, cluster: &str, recovery: &Recovery) -> Self {
        let node = store.node();
        let mut out = format!("{FIRST_LINE}\ncluster {cluster}\nnode {node:08x}\n").into_bytes();
        write_seen(&mut out, &store.seen());
        let former_ids = recovery.ids_to_save();
        Self { former_ids, out, next: Some(Bucket::of(0, SHARD_DEPTH)), ..Self::default() }
    }

    /// Copies the next part of the store; returns whether there is more. Call [`Self::flush`] next.
    pub fn step(&mut self, store: &mut Store, wall_ms: u64) -> bool {
        // A drain has little time, and each step may have to wait for the lock.
        let limit = if store.is_draining() { SNAPSHOT_BUFFER_BYTES } else { SNAPSHOT_STEP_BYTES };
        if !self.deferred.is_empty() {
            while self.out.len() < limit {
                let Some(hash) = self.deferred.pop() else { break };
                for entry in store.with_hash(hash) {
                    write_record(&mut self.out, entry);
                    self.records += 1;
                }
            }
        } else if let Some(next) = self.next {
            let shard = store.shard(next.first());
            if shard.has_lost(&self.cursor) {
                // Starting over might never end. Some records are now written twice, which is harmless.
                shard.scan(next, &mut |entry| self.deferred.push(entry.hash()));
            } else {
                while let Some(entry) = shard.advance(&mut self.cursor) {
                    write_record(&mut self.out, entry);
                    self.records += 1;
                    if self.out.len() >= limit {
                        return true;
                    }
                }
            }
            self.next = next.next();
            self.cursor = Cursor::default();
        } else {
            self.write_trailer(store, wall_ms);
        }
        !self.is_finished
    }

    fn write_trailer(&mut self, store: &mut Store, wall_ms: u64) {
        let mut text = "\n".to_owned() + &progress_lines(store, &self.former_ids, wall_ms);
        text += &checkpoint_lines(store);
        text += &format!("end {} ", self.records);
        self.out.extend_from_slice(text.as_bytes());
        self.is_finished = true;
    }

    /// Writes what the last step has copied, and returns its length. Needs no lock on the store.
    pub fn flush(&mut self, file: &mut dyn Write) -> io::Result<usize> {
        self.checksum.write(&self.out);
        if self.is_finished {
            self.out.extend_from_slice(format!("{:016x}\n", self.checksum()).as_bytes());
        }
        file.write_all(&self.out)?;
        let length = self.out.len();
        self.out.clear();
        self.out.shrink_to(2 * SNAPSHOT_BUFFER_BYTES);
        Ok(length)
    }

    /// Adds this many records after a flush: those of a shard that may have been copied already.
    pub(super) fn add_records(
        &mut self,
        file: &mut dyn Write,
        records: &[u8],
        count: u64,
    ) -> io::Result<()> {
        self.checksum.write(records);
        self.records += count;
        file.write_all(records)
    }

    pub(super) fn checksum(&self) -> u64 {
        self.checksum.finish()
    }
}

/// Whether a file that begins like this is meant as a snapshot, in whichever format.
pub fn is_snapshot(start: &[u8]) -> bool {
    start.starts_with(b"gossip-sidecar snapshot ")
}

/// Visits the parts of a snapshot, and returns its checksum. They are valid only if it succeeds.
pub(super) fn read(
    input: &mut Input<'_>,
    cluster: Option<&str>,
    visit: Visitor<'_>,
) -> Result<u64, Rejection> {
    let node = read_head(input, cluster)?;
    let mut records = 0;
    read_messages(input, &mut |part| {
        records += u64::from(matches!(part, Part::Record(_)));
        visit(part)
    })?;

    let progress = read_trailer(input, node).ok_or(Rejection::Damaged)?;
    let mut count = Vec::new();
    input.take(24).read_until(b' ', &mut count)?;
    let checksum = input.checksum();
    if count != format!("{records} ").as_bytes()
        || parse_hex(read_line(input)?, 16) != Some(checksum)
    {
        return Err(Rejection::Damaged);
    }

    visit(Part::Progress(progress))?;
    Ok(checksum)
}

/// Returns the id of the process that wrote the file.
pub(super) fn read_head(input: &mut Input<'_>, cluster: Option<&str>) -> Result<u32, Rejection> {
    if read_line(input)? != FIRST_LINE {
        return Err(Rejection::UnknownFormat);
    }
    let cluster_line = read_line(input)?;
    let node_line = read_line(input)?;

    let node = node_line.strip_prefix("node ").and_then(|id| parse_hex(id, 8));
    let node = node.ok_or(Rejection::Damaged)?;
    if cluster.is_some() && cluster_line.strip_prefix("cluster ") != cluster {
        return Err(Rejection::OtherCluster);
    }
    Ok(node as u32)
}

/// Reads up to the word `end`.
fn read_trailer(input: &mut dyn BufRead, node: u32) -> Option<Progress> {
    let mut progress = Progress { node, ..Progress::default() };
    loop {
        let mut verb = Vec::new();
        input.take(16).read_until(b' ', &mut verb).ok()?;
        let verb = std::str::from_utf8(&verb).ok()?.strip_suffix(' ')?;
        let latest = progress.checkpoints.last().map(|checkpoint| checkpoint.revision);
        if verb == "end" {
            return (latest? == progress.revision).then_some(progress);
        }

        let words = read_line(input).ok()?;
        let (first, second) = words.split_once(' ')?;
        progress.read(verb, first, second)?;
    }
}

/// A buffered reader that knows the checksum of what has been consumed.
pub(super) struct Input<'a> {
    file: &'a mut dyn Read,
    buffer: Vec<u8>,
    unread: std::ops::Range<usize>,
    /// Of all that came before the buffer.
    earlier: SipHasher13,
}

impl<'a> Input<'a> {
    pub fn new(file: &'a mut dyn Read) -> Self {
        Self {
            file,
            buffer: vec![0; SNAPSHOT_BUFFER_BYTES],
            unread: 0..0,
            earlier: SipHasher13::new(),
        }
    }

    fn checksum(&self) -> u64 {
        let mut all = self.earlier;
        all.write(&self.buffer[..self.unread.start]);
        all.finish()
    }
}

impl BufRead for Input<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.earlier.write(&self.buffer[..self.unread.end]);
            self.unread = 0..0;
            self.unread.end = self.file.read(&mut self.buffer)?;
        }
        Ok(&self.buffer[self.unread.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?.read(buffer).inspect(|&count| self.consume(count))
    }
}
