//! Our turn: works off the queued questions and records, and hands the bytes out in pieces.
//!
//! Between two pieces the caller releases the store's lock and writes to the connection.

use super::turn::Task;
use super::{Exchange, FULL_PIECE_BYTES, Next, Piece, Role};
use crate::core::store::Store;
use crate::core::wire::{MAX_LINE_ITEMS, Message};

/// A buffer that a large record has grown beyond this is not kept for the next piece.
const MAX_RECYCLED_BYTES: usize = 2 * FULL_PIECE_BYTES;

impl Exchange {
    /// Writes the next piece of our turn. One call scans at most one shard.
    pub fn reply(&mut self, store: &mut Store) -> Piece {
        let first_shard = self.turn.next_shard_to_scan();
        loop {
            if self.turn.is_full() {
                self.drop_queued_buckets();
            }
            let Some(task) = self.turn.next_task() else { return self.end_turn(store) };
            self.perform(store, task);

            if self.turn.is_piece_full() {
                return Piece { bytes: self.turn.take_piece(), next: Next::Speak };
            }

            // The small records get a write of their own, so that they share no packet with a long
            // record. They then arrive even on a path that drops large packets.
            if self.turn.has_only_deferred_left() && !self.turn.has_flushed_small_records {
                self.turn.has_flushed_small_records = true;
                return Piece { bytes: self.turn.take_piece(), next: Next::Speak };
            }

            // An empty piece lets the caller release the lock before the next scan.
            let next_shard = self.turn.next_shard_to_scan();
            if next_shard.is_some() && next_shard != first_shard {
                return Piece { bytes: Vec::new(), next: Next::Speak };
            }
        }
    }

    /// Takes back a piece that has been sent, to write the next piece into the same buffer. Returns
    /// what the caller does next.
    pub fn recycle(&mut self, piece: Piece) -> Next {
        let Piece { mut bytes, next } = piece;

        // After an empty piece our own buffer still holds what has been written so far.
        let is_reusable = !bytes.is_empty() && bytes.len() <= MAX_RECYCLED_BYTES;
        if next == Next::Speak && is_reusable {
            bytes.clear();
            self.turn.out = bytes;
        }
        next
    }

    /// Whether the next piece holds a large record, for which the caller must reserve memory first.
    pub fn sends_large_next(&self) -> bool {
        self.turn.sends_large_next
    }

    /// Leaves the rest of the turn's records, which are the longest, to a later exchange.
    pub fn withhold_deferred(&mut self) {
        self.turn.sends_large_next = false;
        self.turn.deferred.clear();
        self.say_withheld();
    }

    fn perform(&mut self, store: &mut Store, task: Task) {
        match task {
            Task::Ask(bucket) => {
                self.turn.to_ask.pop_front();
                let description = self.describe_bucket(store, bucket);
                self.say_question(description);
            }
            Task::RequestLacked => {
                let hashes = take_one_line(&mut self.turn.lacked);
                self.say_question(Message::Lack(hashes));
            }
            Task::RequestWanted => {
                let hashes = take_one_line(&mut self.turn.wanted);
                self.say_question(Message::Want(hashes));
            }
            Task::Send(to_send) => self.send_next_key(store, to_send),
            Task::SendDeferred { hash } => self.send_deferred(store, hash),
        }
    }

    fn say_question(&mut self, question: Message) {
        self.turn.has_question = true;
        self.say(question);
    }

    /// Leaves the queued buckets to the next exchange. Requests for hashes are short, so they stay.
    fn drop_queued_buckets(&mut self) {
        let dropped_questions = std::mem::take(&mut self.turn.to_ask);
        let dropped_records = std::mem::take(&mut self.turn.to_send);

        if !dropped_questions.is_empty() {
            self.say_missing();
        }
        if !dropped_questions.is_empty() || !dropped_records.is_empty() {
            self.cut_short();
        }
    }

    /// Returns the last piece of the turn. A responder without questions ends the exchange with it.
    fn end_turn(&mut self, store: &mut Store) -> Piece {
        let next = if self.role == Role::Responder && !self.turn.has_question {
            self.say_done(store);
            Next::Over
        } else {
            self.say(Message::End);
            Next::Listen
        };

        let ended_turn = std::mem::take(&mut self.turn);
        Piece { bytes: ended_turn.out, next }
    }
}

/// Removes as many hashes from the front as fit into one line.
fn take_one_line(hashes: &mut Vec<u64>) -> Vec<u64> {
    let count = hashes.len().min(MAX_LINE_ITEMS);
    hashes.drain(..count).collect()
}
