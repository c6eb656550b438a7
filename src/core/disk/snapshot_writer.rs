//! Writes a snapshot in short steps, between which requests may lock and change the store.
//!
//! The file must not claim more than it holds. Its `seen` lines say whose changes the store has
//! had, so they are taken before the first record, when the store already holds those changes. Its
//! checkpoints say which entries are new, so they are taken after the last record, when they
//! account for every entry that arrived during the writing.

use super::SNAPSHOT_BUFFER_BYTES;
use super::progress::{checkpoint_lines, mark_revision};
use super::snapshot::FIRST_LINE;
use crate::core::gossip::Recovery;
use crate::core::store::{Bucket, Cursor, NodeRevision, SHARD_DEPTH, Store};
use crate::core::wire::{write_record, write_seen};
use siphasher::sip::SipHasher13;
use std::hash::Hasher;
use std::io::{self, Write};

/// A step copies at most this much plus one record, so requests hardly wait for the store's lock.
pub const SNAPSHOT_STEP_BYTES: usize = 1024;

/// Serializes a store. The caller alternates between [`Self::step`] and [`Self::flush`].
#[derive(Default)]
pub struct SnapshotWriter {
    stage: Stage,
    /// The position within the shard that is being copied.
    cursor: Cursor,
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
enum Stage {
    Shard(Bucket),
    Trailer,
    Finished,
}

impl Default for Stage {
    fn default() -> Self {
        Self::Shard(Bucket::of(0, SHARD_DEPTH))
    }
}

impl SnapshotWriter {
    pub fn new(store: &Store, cluster: &str, recovery: &Recovery) -> Self {
        let node = store.node();
        let mut out = format!("{FIRST_LINE}\ncluster {cluster}\nnode {node:08x}\n").into_bytes();
        write_seen(&mut out, &store.seen_including_self());

        Self { former_ids: recovery.ids_to_save(), out, ..Self::default() }
    }

    /// Copies the next part of the store into memory. Returns whether another step has to follow.
    pub fn step(&mut self, store: &mut Store, wall_ms: u64) -> bool {
        // A drain has little time, and each step may have to wait for the lock.
        let max_bytes =
            if store.is_draining() { SNAPSHOT_BUFFER_BYTES } else { SNAPSHOT_STEP_BYTES };

        match self.stage {
            _ if !self.pending_hashes.is_empty() => self.copy_pending(store, max_bytes),
            Stage::Shard(shard) => self.copy_shard(store, shard, max_bytes),
            Stage::Trailer => self.write_trailer(store, wall_ms),
            Stage::Finished => {}
        }
        self.stage != Stage::Finished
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

        self.cursor = Cursor::default();
        self.stage = match bucket.next() {
            Some(next) => Stage::Shard(next),
            None => Stage::Trailer,
        };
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
    fn write_trailer(&mut self, store: &mut Store, wall_ms: u64) {
        let mut text = "\n".to_owned();
        text += &mark_revision(store, &self.former_ids, wall_ms);
        text += &checkpoint_lines(store);
        text += &format!("end {} ", self.records);

        self.out.extend_from_slice(text.as_bytes());
        self.stage = Stage::Finished;
    }

    /// Writes what the last step has copied, and returns its length. Needs no lock on the store.
    pub fn flush(&mut self, file: &mut dyn Write) -> io::Result<usize> {
        self.checksum.write(&self.out);
        if self.stage == Stage::Finished {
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
