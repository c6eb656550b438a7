//! Our turn: the queued questions and records, written piece by piece.

use super::{
    Errand, Exchange, FULL_PIECE_BYTES, FULL_TURN_BYTES, LARGE_VALUE_BYTES, MAX_NEWS_TURN_BYTES,
    MAX_REST_BYTES, NewsSupport, Next, Piece, Role, ToSend,
};
use crate::core::sort::{sort, sort_by};
use crate::core::store::{
    Bucket, END_OF_TIME_MS, Entry, Known, MAX_DEPTH, MAX_RECENT_KEY_BYTES, SHARD_DEPTH, Store,
    Version, shard_of,
};
use crate::core::wire::{
    MAX_LINE_ITEMS, Message, USUAL_TOMBSTONE_TTL_MS, announcement_bytes, write_record_in,
};

impl Exchange {
    /// Writes the next piece of our turn. One call scans at most one shard.
    pub fn reply(&mut self, store: &mut Store) -> Piece {
        let shard = self.next_shard();
        while self.write_more(store) {
            let is_full = self.turn.out.len() >= FULL_PIECE_BYTES || self.turn.sends_large_next;
            let is_due = is_full || self.ends_small_records();
            if is_due || self.next_shard().is_some_and(|next| Some(next) != shard) {
                let bytes = if is_due { std::mem::take(&mut self.turn.out) } else { Vec::new() };
                self.turn.bytes_sent += bytes.len();
                return Piece { bytes, next: Next::Speak };
            }
        }
        let next = if self.role == Role::Responder && !self.turn.has_question {
            self.say_done(store);
            Next::Over
        } else {
            self.say(Message::End);
            Next::Listen
        };
        Piece { bytes: std::mem::take(&mut self.turn).out, next }
    }

    /// Takes back a piece that has been sent, to write the next one into the same buffer.
    pub fn recycle(&mut self, Piece { mut bytes, next }: Piece) -> Next {
        if next == Next::Speak && (1..=2 * FULL_PIECE_BYTES).contains(&bytes.len()) {
            bytes.clear();
            self.turn.out = bytes;
        }
        next
    }

    /// Whether the next piece holds a large record, for which the caller must reserve memory first.
    pub fn sends_large_next(&self) -> bool {
        self.turn.sends_large_next
    }

    /// Fills the first packet with recent updates: small ones whole, others by key and version.
    pub(super) fn say_recent_updates(
        &mut self,
        store: &Store,
        wall_ms: u64,
        errand: Errand,
        known: Known,
    ) {
        let updates = store.recent_updates().for_hello(known, wall_ms, errand.max_update_age_ms());
        let entries = updates.into_iter().filter_map(|it| store.updated(it));
        // Smallest first, and otherwise in the order of the updates.
        let mut news: Vec<&Entry> = Vec::new();
        for entry in entries.filter(|entry| entry.key_bytes().len() <= MAX_RECENT_KEY_BYTES) {
            news.insert(news.partition_point(|other| other.size() <= entry.size()), entry);
        }

        // An isolated node's entries may have been deleted elsewhere, so they are compared first.
        let may_send = !self.me.is_isolated;
        let mut reserved: usize = news.iter().map(|entry| announcement_bytes(entry)).sum();
        for entry in news {
            let start = self.turn.out.len();
            let announcement = announcement_bytes(entry);
            reserved -= announcement;
            if may_send && entry.size() < MAX_NEWS_TURN_BYTES {
                write_record_in(self.version, &mut self.turn.out, entry);
                let end = self.turn.out.len();
                // A record longer than its announcement must leave room for the later ones.
                let reserved = if end > start + announcement { reserved } else { 0 };
                if end + reserved < MAX_NEWS_TURN_BYTES {
                    self.summary.sent += 1;
                    continue;
                }
                self.turn.out.truncate(start);
            }
            if start + announcement < MAX_NEWS_TURN_BYTES {
                self.say(Message::RecentUpdate { key: entry.key().into(), version: entry.version });
                self.offered += 1;
            }
        }
    }

    /// Sorts the queues and removes duplicates.
    pub(super) fn begin_turn(&mut self) {
        self.offered = 0;
        for hashes in [&mut self.turn.lacked, &mut self.turn.wanted] {
            sort(hashes);
            hashes.dedup();
        }
        // Several peers may fill a newcomer at once, so each starts with a different shard.
        let first = Bucket::of(self.salt, SHARD_DEPTH).first();
        let to_send = &mut self.turn.to_send;
        let rank = |next: &ToSend| (next.bucket.first() ^ first, *next);
        sort_by(to_send, |one, other| rank(one) < rank(other));
        to_send.dedup_by(|next, whole| whole.bucket.contains(next.bucket.first()));
        to_send.reverse();
    }

    /// Writes the next line or record; returns false if there is none.
    fn write_more(&mut self, store: &mut Store) -> bool {
        self.drop_rest_if_full();
        let question = if let Some(bucket) = self.turn.to_ask.pop_front() {
            self.question(store, bucket)
        } else if !self.turn.lacked.is_empty() {
            Message::Lack(take_line(&mut self.turn.lacked))
        } else if !self.turn.wanted.is_empty() {
            Message::Want(take_line(&mut self.turn.wanted))
        } else if let Some(&to_send) = self.turn.to_send.last() {
            self.send_next(store, to_send);
            return true;
        } else if let Some(&(_, hash)) = self.turn.deferred.first() {
            self.send_deferred(store, hash);
            return true;
        } else {
            return false;
        };
        self.turn.has_question = true;
        self.say(question);
        true
    }

    /// True once per turn: small records leave in their own write, so they share no packet with a
    /// deferred one.
    fn ends_small_records(&mut self) -> bool {
        let is_rest_deferred = self.turn.to_send.is_empty() && !self.turn.deferred.is_empty();
        is_rest_deferred && !std::mem::replace(&mut self.turn.is_flushed, true)
    }

    /// The shard that the next task has to scan, if any.
    fn next_shard(&self) -> Option<usize> {
        let bucket = match self.turn.to_ask.front() {
            Some(&bucket) => Some(bucket).filter(|bucket| bucket.depth() >= SHARD_DEPTH),
            None => Some(self.turn.to_send.last()?.bucket).filter(|it| it.depth() < MAX_DEPTH),
        };
        bucket.map(|bucket| shard_of(bucket.first()))
    }

    /// A full turn leaves its remaining buckets to the next exchange. Requests are short and stay.
    fn drop_rest_if_full(&mut self) {
        let turn = &mut self.turn;
        let room_for_rest = if turn.is_within_bucket() { MAX_REST_BYTES } else { 0 };
        if turn.bytes_sent + turn.out.len() + turn.deferred_bytes < FULL_TURN_BYTES + room_for_rest
        {
            return;
        }
        let had_questions = !std::mem::take(&mut turn.to_ask).is_empty();
        let had_records = !std::mem::take(&mut turn.to_send).is_empty();
        if had_questions {
            self.say_missing();
        }
        if had_questions || had_records {
            self.cut_short();
        }
    }

    /// Sends the next key of a bucket, unless it was deleted at the peer or does not fit there.
    fn send_next(&mut self, store: &mut Store, ToSend { bucket, peer_lacks_key }: ToSend) {
        if self.turn.rest_of_bucket.is_empty() && bucket.depth() < MAX_DEPTH {
            let first_slice = bucket.max(store.shard(bucket.first()).slice_at(bucket.first()));
            let slice = self.turn.next_slice.unwrap_or(first_slice);
            self.turn.next_slice = slice.next().filter(|next| bucket.contains(next.first()));
            let items = self.items(store, slice).iter().rev();
            self.turn.rest_of_bucket = items.map(|item| item.hash).collect();
            self.turn.rest_of_bucket.dedup();
        }
        // A leaf is its own hash.
        let hash = self.turn.rest_of_bucket.pop().unwrap_or(bucket.first());
        if !self.turn.is_within_bucket() {
            self.turn.to_send.pop();
        }

        // A tombstone has run out since the comparison, and the peer still has its value.
        let is_gone = !peer_lacks_key && store.with_hash(hash).next().is_none();
        if is_gone && self.summary.peer_is_isolated {
            self.say_withheld();
        }

        let mut deleted: Vec<Box<str>> = Vec::new();
        for entry in store.with_hash(hash) {
            if peer_lacks_key && !entry.is_tombstone() && self.was_deleted(store, entry.version) {
                deleted.push(entry.key().into());
            } else if self.me.withholds(store, entry)
                || (peer_lacks_key && !self.reserve_at_peer(entry.cost()))
            {
                self.say_withheld();
            } else if entry.value().is_some_and(|value| value.len() > MAX_NEWS_TURN_BYTES) {
                self.turn.deferred.insert((entry.size() as u64, hash));
                // Capped, so that a few huge records cannot crowd the small ones out of the turn.
                self.turn.deferred_bytes += entry.size().min(FULL_PIECE_BYTES);
            } else {
                self.sent_overdue |= store.outlives_legacy(entry, self.heard_at_ms);
                self.say_record(entry);
            }
        }
        if self.trusts_peer() {
            self.summary.purged += deleted.len() as u64;
            deleted.iter().for_each(|key| store.purge(key));
        }
    }

    /// Sends the shortest deferred record.
    fn send_deferred(&mut self, store: &Store, hash: u64) {
        let mut values = store.with_hash(hash).filter_map(Entry::value);
        let is_large = values.any(|value| value.len() > LARGE_VALUE_BYTES);
        let limit = FULL_TURN_BYTES + if is_large { 0 } else { MAX_REST_BYTES };
        if self.turn.bytes_sent + self.turn.out.len() >= limit {
            self.turn.deferred.clear();
            return self.say_withheld();
        }
        // A large record takes two calls. The first ends the piece, so that memory can be reserved.
        self.turn.sends_large_next = is_large && !self.turn.sends_large_next;
        if !self.turn.sends_large_next {
            self.turn.deferred.pop_first();
            store.with_hash(hash).for_each(|entry| self.say_record(entry));
        }
    }

    fn say_record(&mut self, entry: &Entry) {
        write_record_in(self.version, &mut self.turn.out, entry);
        self.summary.sent += 1;
    }

    /// Whether a value that the peer lacks was deleted there while we were isolated.
    fn was_deleted(&self, store: &Store, version: Version) -> bool {
        let has_seen_it = |revision| store.checkpoints.had(revision, version);
        let has_receipt = |&witness: &(u32, u64)| {
            store.receipts.honoured_by(witness).is_some_and(|receipt| receipt.covers(version))
        };
        let had_it = || {
            self.peer.saw_us_at.is_some_and(has_seen_it)
                || self.peer.saw_witnesses_at.iter().any(has_receipt)
        };
        self.me.is_isolated && had_it()
    }

    /// Deducts `cost` from a full peer's free space; returns false if it does not fit.
    fn reserve_at_peer(&mut self, cost: u64) -> bool {
        let Some(room) = self.peer.room else { return true };
        self.peer.room = room.checked_sub(cost).or(Some(room));
        cost <= room
    }

    fn say_done(&mut self, store: &mut Store) {
        self.finish(store);
        self.summary.given = self.summary.sent;
        // Sent last: without `draining`, everything taken so far is part of a later hand-over.
        self.say_state(store);
        if self.me.tombstone_ttl_ms != USUAL_TOMBSTONE_TTL_MS {
            self.say(Message::Keeps(self.me.tombstone_ttl_ms));
        }
        if self.summary.peer_version < self.me.version {
            // The redundant line announces version 2.
            self.say(Message::Keeps(self.me.tombstone_ttl_ms));
        }
        if self.heard_expired && self.version > 1 {
            self.say(Message::Legacy(store.legacy_until_ms()));
        }
        if self.peer.offers_news && self.me.news == NewsSupport::Offered {
            self.say(Message::News(0));
            self.say_name();
        }
        self.say_revisions(store);
        let ahead_ms = self.heard_at_ms.min(END_OF_TIME_MS - 1) as i64 - self.hello_clock_ms as i64;
        self.say(Message::Done { node: store.node(), ahead_ms, taken: self.summary.taken });
    }

    /// Gives the peer a receipt, and our revision at its hello. Older releases heed only the last line.
    fn say_revisions(&mut self, store: &Store) {
        // A connection's first exchange and a long one that has mended something save these bytes, since
        // another will follow.
        let is_last = self.summary.peer_is_draining;
        let is_usual = self.turns == 1 || self.summary.taken == 0;
        if is_last || is_usual && self.version > 1 {
            self.say(Message::At(store.revision()));
        }
        if is_last || is_usual {
            self.say(Message::At(self.summary.revision));
        }
    }
}

fn take_line(hashes: &mut Vec<u64>) -> Vec<u64> {
    hashes.drain(..hashes.len().min(MAX_LINE_ITEMS)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::exchange::Identity;
    use crate::core::store::Limits;

    #[test]
    fn a_node_that_was_not_isolated_drops_nothing_whatever_a_peer_says() {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
        let mut store = Store::new(1, 1, limits);
        let _ = store.put("key", vec![1], None, 1_000);
        let revision = store.set_checkpoint();
        let version = store.entry("key").expect("it was just written").version;
        for is_isolated in [true, false] {
            let mut exchange = Exchange::respond(Identity { is_isolated, ..Identity::default() });
            assert!(!exchange.was_deleted(&store, version), "the peer may never have had it");
            exchange.peer.saw_us_at = Some(revision);
            assert_eq!(exchange.was_deleted(&store, version), is_isolated);
        }
    }
}
