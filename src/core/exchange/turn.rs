//! The queues of our next turn: filled while the peer's turn comes in, emptied as ours is written.
//!
//! A turn has its questions first, then the small records, and last the *deferred* records: those
//! longer than a packet. It is handed to the caller in *pieces*.

use super::{FULL_PIECE_BYTES, FULL_TURN_BYTES, MAX_PENDING, MAX_TURN_OVERRUN_BYTES};
use crate::core::store::{Bucket, MAX_DEPTH, SHARD_DEPTH, shard_of};
use std::collections::{BTreeSet, VecDeque};

#[derive(Default)]
pub(super) struct Turn {
    /// The highest hash that the peer has asked about so far in its turn. Its next question must
    /// begin above this hash.
    pub answers_up_to: Option<u64>,

    /// Differing buckets to ask about, in ascending order.
    pub to_ask: VecDeque<Bucket>,
    /// Hashes to request with `lack`, which also tells the peer that we have no version of the key.
    pub lacked: Vec<u64>,
    /// Hashes to request with `want`.
    pub wanted: Vec<u64>,
    /// Whether a question has been written. A responder's turn without one ends the exchange.
    pub has_question: bool,

    /// Buckets whose records are to be sent. The last goes first.
    pub to_send: Vec<ToSend>,
    /// The hashes that were scanned from the last bucket in `to_send` and are still to be sent, in
    /// descending order.
    pub rest_of_bucket: Vec<u64>,
    /// The next part of that bucket to scan, if its shard is too large for one scan.
    pub next_slice: Option<Bucket>,

    /// The size and the key hash of each deferred record. The shortest goes first.
    pub deferred: BTreeSet<(usize, u64)>,
    /// How much of the turn's length is set aside for the deferred records.
    pub deferred_bytes: usize,
    /// Whether a piece has been ended to separate the small records from the deferred ones.
    pub has_flushed_small_records: bool,
    /// Whether the next piece holds a large record, for which the caller reserves memory.
    pub sends_large_next: bool,

    /// The piece that is being written.
    pub out: Vec<u8>,
    /// The length of the pieces before `out`.
    earlier_bytes: usize,
}

/// A bucket within one shard whose records are to be sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ToSend {
    pub bucket: Bucket,
    pub at_peer: KeyAtPeer,
}

/// What we know about the peer's copy of a key that we are to send.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyAtPeer {
    /// The peer may have an older version.
    MayExist,
    /// The peer has no version at all.
    Absent,
}

/// What is written next.
pub(super) enum Task {
    Ask(Bucket),
    RequestLacked,
    RequestWanted,
    Send(ToSend),
    SendDeferred { hash: u64 },
}

impl Turn {
    pub fn can_queue(&self) -> bool {
        self.to_ask.len() + self.lacked.len() + self.wanted.len() + self.to_send.len() < MAX_PENDING
    }

    /// Sorts the queues and removes duplicates, once the peer's turn has ended.
    pub fn sort_queues(&mut self, salt: u64) {
        for hashes in [&mut self.lacked, &mut self.wanted] {
            hashes.sort_unstable();
            hashes.dedup();
        }

        // Several peers may fill a new node at once. The salt makes each start with another shard.
        let first_shard = Bucket::of(salt, SHARD_DEPTH).first();
        let rank = |to_send: &ToSend| (to_send.bucket.first() ^ first_shard, *to_send);
        self.to_send.sort_unstable_by_key(rank);

        // A bucket sorts before the buckets within it, which it makes redundant.
        self.to_send.dedup_by(|inner, outer| outer.bucket.contains(inner.bucket.first()));
        self.to_send.reverse();
    }

    /// The first task in the queues. It stays queued until it has been done.
    pub fn next_task(&self) -> Option<Task> {
        if let Some(&bucket) = self.to_ask.front() {
            Some(Task::Ask(bucket))
        } else if !self.lacked.is_empty() {
            Some(Task::RequestLacked)
        } else if !self.wanted.is_empty() {
            Some(Task::RequestWanted)
        } else if let Some(&to_send) = self.to_send.last() {
            Some(Task::Send(to_send))
        } else {
            self.deferred.first().map(|&(_size, hash)| Task::SendDeferred { hash })
        }
    }

    /// The shard that has to be scanned for the next queued bucket, if any.
    pub fn next_shard_to_scan(&self) -> Option<usize> {
        if let Some(bucket) = self.to_ask.front() {
            // The store keeps the digests above the shards, so those need no scan.
            let needs_scan = bucket.depth() >= SHARD_DEPTH;
            return needs_scan.then(|| shard_of(bucket.first()));
        }

        // A bucket of a single hash is looked up directly.
        let bucket = self.to_send.last()?.bucket;
        let needs_scan = bucket.depth() < MAX_DEPTH;
        needs_scan.then(|| shard_of(bucket.first()))
    }

    /// Whether the last bucket in `to_send` has been sent in part.
    pub fn is_within_bucket(&self) -> bool {
        !self.rest_of_bucket.is_empty() || self.next_slice.is_some()
    }

    pub fn written_bytes(&self) -> usize {
        self.earlier_bytes + self.out.len()
    }

    /// Whether the turn has no room for further buckets.
    pub fn is_full(&self) -> bool {
        let overrun_bytes = if self.is_within_bucket() { MAX_TURN_OVERRUN_BYTES } else { 0 };
        self.written_bytes() + self.deferred_bytes >= FULL_TURN_BYTES + overrun_bytes
    }

    pub fn is_piece_full(&self) -> bool {
        self.out.len() >= FULL_PIECE_BYTES || self.sends_large_next
    }

    pub fn has_only_deferred_left(&self) -> bool {
        self.to_send.is_empty() && !self.deferred.is_empty()
    }

    /// Hands out what has been written since the last piece.
    pub fn take_piece(&mut self) -> Vec<u8> {
        self.earlier_bytes += self.out.len();
        std::mem::take(&mut self.out)
    }
}
