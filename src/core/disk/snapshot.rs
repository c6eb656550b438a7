//! The snapshot's format: the whole map in one file. It is a fuzzy snapshot, since writes go on
//! while it is written.
//!
//! The file has a header of three lines, then the records, an empty line, and a trailer. The last
//! line of the trailer is `end RECORDS CHECKSUM`, and the checksum covers every byte before it.

use super::contents::{Part, Rejection, Visitor, read_line, read_messages, read_terminated};
use super::progress::{Progress, checkpoint_lines, checkpoint_revision};
use crate::core::store::{
    Bucket, ExpiryWatermarks, NodeRevision, SHARD_DEPTH, ShardCursor, Store, VectorItem, WallTime,
    parse_hex,
};
use crate::core::wire::{parse_node, write_record, write_seen};
use siphasher::sip::SipHasher13;
use std::hash::Hasher;
use std::io::{self, BufRead, Read, Write};
use std::ops::Range;

const FIRST_LINE: &str = "gossip-sidecar snapshot 1";

pub(super) const CHECKSUM_DIGITS: usize = 16;

/// Enough for a verb or a number in the trailer, and for the space after it.
const MAX_WORD_BYTES: u64 = 24;

/// The size of the buffer for reading or writing a snapshot or a journal.
pub const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;

/// A step copies at most this much plus one record, so requests hardly wait for the store's lock.
pub const SNAPSHOT_STEP_BYTES: usize = 1024;

/// Writes a snapshot in short steps, between which requests may lock and change the store. The
/// caller alternates between [`Self::step`] and [`Self::flush`].
///
/// The file's metadata must not claim entries that the file lacks. The `seen` lines say whose
/// changes the store has had, so they are read from the store before the first record, when the
/// store already holds those changes. The checkpoints say which entries are new, so they are read
/// after the last record, when they account for every entry that arrived during the writing.
#[derive(Default)]
pub struct SnapshotWriter {
    next_step: NextStep,
    /// How far the current shard has been copied.
    cursor: ShardCursor,
    /// Key hashes to copy before going on: those of a shard whose table was rebuilt under `cursor`.
    pending_hashes: Vec<u64>,
    former_ids: Vec<NodeRevision>,
    records: u64,
    checksum: SipHasher13,
    /// What has been copied and not yet flushed.
    out: Vec<u8>,
}

/// What the next step writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextStep {
    Shard(Bucket),
    Trailer,
    Finished,
}

impl Default for NextStep {
    fn default() -> Self {
        Self::Shard(Bucket::of(0, SHARD_DEPTH))
    }
}

impl SnapshotWriter {
    pub fn new(store: &Store, cluster: &str, former_ids: &[NodeRevision]) -> Self {
        let node = store.node();
        let mut out = format!("{FIRST_LINE}\ncluster {cluster}\nnode {node:08x}\n").into_bytes();
        write_seen(&mut out, &vector_in_snapshot(store));

        Self { former_ids: former_ids.to_vec(), out, ..Self::default() }
    }

    /// Copies the next part of the store into memory. Returns whether another step has to follow.
    pub fn step(&mut self, store: &mut Store, wall: WallTime) -> bool {
        // A drain has little time, and each step may have to wait for the lock.
        let max_bytes =
            if store.is_draining() { SNAPSHOT_BUFFER_BYTES } else { SNAPSHOT_STEP_BYTES };

        match self.next_step {
            _ if !self.pending_hashes.is_empty() => self.copy_pending(store, max_bytes),
            NextStep::Shard(shard) => self.copy_shard(store, shard, max_bytes),
            NextStep::Trailer => self.write_trailer(store, wall),
            NextStep::Finished => {}
        }
        self.next_step != NextStep::Finished
    }

    fn copy_shard(&mut self, store: &Store, bucket: Bucket, max_bytes: usize) {
        let shard = store.shard(bucket.first());
        if shard.was_rebuilt_since(&self.cursor) {
            // The rebuild has made the cursor useless. Starting over might never end, since the
            // table can be rebuilt again. So the shard is copied by a list of its key hashes
            // instead. Some records get written twice, which is harmless.
            shard.scan(bucket, &mut |entry| self.pending_hashes.push(entry.hash()));
        } else {
            while let Some(entry) = shard.advance(&mut self.cursor) {
                write_record(&mut self.out, entry);
                self.records += 1;
                if self.out.len() >= max_bytes {
                    return;
                }
            }
        }

        self.cursor = ShardCursor::default();
        self.next_step = bucket.next().map_or(NextStep::Trailer, NextStep::Shard);
    }

    fn copy_pending(&mut self, store: &Store, max_bytes: usize) {
        while self.out.len() < max_bytes {
            let Some(hash) = self.pending_hashes.pop() else { break };
            for entry in store.with_hash(hash) {
                write_record(&mut self.out, entry);
                self.records += 1;
            }
        }
    }

    /// Writes the trailer up to the checksum, which [`Self::flush`] adds.
    fn write_trailer(&mut self, store: &mut Store, wall: WallTime) {
        let mut text = "\n".to_owned();
        text += &checkpoint_revision(store, &self.former_ids, wall);
        text += &checkpoint_lines(store);
        text += &format!("end {} ", self.records);

        self.out.extend_from_slice(text.as_bytes());
        self.next_step = NextStep::Finished;
    }

    /// Writes what the last step has copied, and returns its length. Needs no lock on the store.
    pub fn flush(&mut self, file: &mut dyn Write) -> io::Result<usize> {
        self.checksum.write(&self.out);
        if self.next_step == NextStep::Finished {
            self.out.extend_from_slice(format!("{:016x}\n", self.checksum()).as_bytes());
        }
        file.write_all(&self.out)?;

        let length = self.out.len();
        self.out.clear();
        // One large value must not leave a large buffer behind.
        self.out.shrink_to(2 * SNAPSHOT_BUFFER_BYTES);
        Ok(length)
    }

    /// Adds `count` serialized records, for entries that may have changed after their shard was
    /// copied. Call this only directly after a flush.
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

/// The version vector as a snapshot holds it. The snapshot has no line for expiry watermarks, so
/// the first save in the journal repeats the items that came with watermarks.
pub(super) fn vector_in_snapshot(store: &Store) -> Vec<VectorItem> {
    store.vector_including_self().into_iter().map(VectorItem::without_watermarks).collect()
}

/// Whether a file that begins with these bytes is meant as a snapshot, in whichever format.
pub fn is_snapshot(start: &[u8]) -> bool {
    start.starts_with(b"gossip-sidecar snapshot ")
}

/// Like [`read`], for an input that has nothing but the snapshot.
pub(super) fn read_file(
    input: &mut ChecksumReader<'_>,
    cluster: &str,
    visit: Visitor<'_>,
) -> Result<u64, Rejection> {
    let checksum = read(input, Some(cluster), visit)?;
    let is_at_end = input.fill_buf()?.is_empty();
    if is_at_end { Ok(checksum) } else { Err(Rejection::Damaged) }
}

/// Visits the parts of a snapshot, and returns its checksum. The checksum comes last, so after an
/// error the caller must discard the parts. With no `cluster`, any cluster's snapshot is accepted.
pub(super) fn read(
    input: &mut ChecksumReader<'_>,
    cluster: Option<&str>,
    visit: Visitor<'_>,
) -> Result<u64, Rejection> {
    let node = read_header(input, cluster)?;

    let mut records = 0;
    read_messages(input, &mut |part| {
        if matches!(part, Part::Record(_)) {
            records += 1;
        }
        visit(part)
    })?;

    let progress = read_progress(input, node).ok_or(Rejection::Damaged)?;
    let checksum = verify_end(input, records)?;
    visit(Part::Progress(progress))?;
    Ok(checksum)
}

/// Checks the header of a snapshot, and returns the id of the process that wrote the file.
fn read_header(input: &mut dyn BufRead, cluster: Option<&str>) -> Result<u32, Rejection> {
    if read_line(input)? != FIRST_LINE {
        return Err(Rejection::UnknownFormat);
    }
    let cluster_line = read_line(input)?;
    let node_line = read_line(input)?;

    let digits = node_line.strip_prefix("node ").ok_or(Rejection::Damaged)?;
    let node = parse_node(digits.as_bytes()).ok_or(Rejection::Damaged)?;
    if cluster.is_some() && cluster_line.strip_prefix("cluster ") != cluster {
        return Err(Rejection::OtherCluster);
    }
    Ok(node)
}

/// Reads the trailer up to and including the word `end`.
fn read_progress(input: &mut dyn BufRead, node: u32) -> Option<Progress> {
    let mut progress =
        Progress { node, watermarks: Some(ExpiryWatermarks::default()), ..Progress::default() };
    loop {
        let verb = read_word(input).ok()?;
        if verb == "end" {
            break;
        }
        let arguments = read_line(input).ok()?;
        progress.apply_line(&verb, &arguments)?;
    }

    // The writer always sets a checkpoint at the revision that it saves.
    let is_consistent = progress.checkpoints.last()?.revision == progress.revision;
    is_consistent.then_some(progress)
}

/// Reads and checks the two words after `end`. Returns the checksum.
fn verify_end(input: &mut ChecksumReader<'_>, records: u64) -> Result<u64, Rejection> {
    if read_word(input)? != records.to_string() {
        return Err(Rejection::Damaged);
    }

    let checksum = input.checksum();
    let stated_checksum = parse_hex(read_line(input)?, CHECKSUM_DIGITS);
    if stated_checksum != Some(checksum) {
        return Err(Rejection::Damaged);
    }
    Ok(checksum)
}

/// Reads a word and its trailing space. An overlong or unfinished word comes back empty.
fn read_word(input: &mut dyn BufRead) -> io::Result<String> {
    read_terminated(input, b' ', MAX_WORD_BYTES)
}

/// A buffered reader that computes the checksum while the snapshot is parsed. It hashes whole
/// buffers as they are used up, which is faster than hashing each consumed line.
pub(super) struct ChecksumReader<'a> {
    file: &'a mut dyn Read,
    buffer: Vec<u8>,
    /// The part of `buffer` that has been filled but not consumed.
    unread: Range<usize>,
    /// Has been fed all the bytes that came before those in `buffer`.
    hasher: SipHasher13,
}

impl<'a> ChecksumReader<'a> {
    pub fn new(file: &'a mut dyn Read) -> Self {
        Self {
            file,
            buffer: vec![0; SNAPSHOT_BUFFER_BYTES],
            unread: 0..0,
            hasher: SipHasher13::new(),
        }
    }

    /// The checksum of the bytes that have been consumed.
    fn checksum(&self) -> u64 {
        let mut hasher = self.hasher;
        hasher.write(&self.buffer[..self.unread.start]);
        hasher.finish()
    }
}

impl BufRead for ChecksumReader<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.hasher.write(&self.buffer[..self.unread.end]);
            // If the read fails, the old bytes must not be hashed again.
            self.unread = 0..0;
            self.unread.end = self.file.read(&mut self.buffer)?;
        }
        Ok(&self.buffer[self.unread.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }
}

impl Read for ChecksumReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
