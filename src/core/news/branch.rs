//! How far one peer has been sent the news, and what it has confirmed.
//!
//! A *position* is an index into the store's list of recent updates. A *head* is a peer that passes
//! news on, and a *leaf* is one that does not: see [`tree`](super::tree). The sender asks for a
//! confirmation with the line `ack POSITION`, which the peer repeats as its *answer*. A *repair* is
//! an exchange that brings the peer what its link cannot carry.

use super::tree::Fork;
use crate::core::exchange::{FULL_PIECE_BYTES, NewsAgreement, SMALL_SEGMENT_BYTES};
use crate::core::store::Store;
use crate::core::wire::{Message, write_record};

/// A longer record goes by an exchange, where it waits for memory and behind the small records.
pub const MAX_NEWS_RECORD_BYTES: usize = FULL_PIECE_BYTES - 1024;

/// Room for the `pass` and `ack` lines of a batch, and for the first line of one more record.
const LINES_BYTES: usize = 192;

/// Room in a segment for TCP's options and for encryption.
const SEGMENT_OVERHEAD_BYTES: usize = 32;

/// The longest batch that a leaf gets without an `ack`. A path with a small MTU might drop a longer
/// batch silently.
const MAX_UNACKNOWLEDGED_BYTES: usize = SMALL_SEGMENT_BYTES - SEGMENT_OVERHEAD_BYTES;

/// This long after its last batch, a leaf is asked whether the batch has arrived. Without further
/// batches, nothing else would reveal a broken link.
const CHECK_AFTER_MS: u64 = 3_000;

/// The exchanges that it takes to open a link: one to agree on protocol 2, one to agree on news.
const EXCHANGES_FOR_LINK: u8 = 2;

/// A head that has accepted neither news nor a repair in this many exchanges never will. That
/// happens behind a load balancer.
const MAX_FUTILE_EXCHANGES: u8 = 2 * EXCHANGES_FOR_LINK;

/// The state of our news for one peer.
pub(super) struct Branch<P> {
    pub fork: Fork<P>,
    /// The position of the next update to send.
    pub sent: u64,
    /// The updates before this position need not be sent again, even if the link is lost.
    pub delivered: u64,
    /// The end of the last batch and when it was sent, until it is known to have arrived.
    last_batch: Option<Mark>,
    /// The latest unanswered `ack`, and since when we have been waiting for any answer.
    pub awaited: Option<Mark>,
    /// Whether the peer lacks news that no link can carry, and the scheduler has yet to learn that.
    pub is_unserved: bool,
    /// Whether the next exchange is a repair, after which a head repairs the levels below it.
    needs_repair: bool,
    /// The exchange that is under way.
    pub attempt: Option<Attempt>,
    /// Exchanges since the peer last acknowledged news or took over a repair.
    futile_exchanges: u8,
}

/// A position whose arrival at the peer is not confirmed yet, and when that wait began.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    position: u64,
    pub since_ms: u64,
}

/// How things stood when an exchange with the peer began.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    /// The end of the list of updates.
    position: u64,
    /// Whether news was waiting for a link.
    had_news: bool,
    is_repair: bool,
}

/// What came of an exchange with a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delivery {
    /// The peer has all that we had.
    Whole,
    /// The peer still lacks something, and the exchange will be continued.
    Partial,
    /// Nothing is known, and what the link carried may be lost too.
    Failed,
    /// The peer counts as dead, and is left to the periodic exchanges.
    GivenUp,
}

/// Records for one write to a link: at most [`FULL_PIECE_BYTES`].
#[derive(Default)]
pub struct Batch {
    pub bytes: Vec<u8>,
    pub records: u64,
}

/// What is left for a peer after a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Backlog {
    Empty,
    More,
}

impl<P> Branch<P> {
    pub fn new(fork: Fork<P>, position: u64) -> Self {
        Self {
            fork,
            sent: position,
            delivered: position,
            last_batch: None,
            awaited: None,
            is_unserved: false,
            needs_repair: false,
            attempt: None,
            futile_exchanges: 0,
        }
    }

    pub fn is_leaf(&self) -> bool {
        self.fork.height == 0
    }

    /// Moves to the next update that is meant for this peer, or else to the end of the list.
    pub fn skip_to_next_news(&mut self, store: &Store) {
        let updates = store.recent_updates();
        if updates.has_dropped_news_since(self.sent) {
            self.ask_for_repair();
            self.skip_to(updates.end());
        }

        match updates.to_pass_on(self.sent, self.fork.level).next() {
            Some((position, _)) => self.skip_to(position),
            None => self.skip_to(updates.end()),
        }
    }

    /// Writes the next batch into `out`, which is empty, and counts it as sent.
    pub fn write_batch(&mut self, store: &Store, now_ms: u64, out: &mut Batch) -> Backlog {
        let updates = store.recent_updates();
        if updates.has_dropped_news_since(self.sent) {
            self.ask_for_repair();
        }

        let end = self.write_records(store, out);
        if self.needs_answer(out, now_ms) {
            Message::Ack(end).write(&mut out.bytes);
            let since_ms = self.awaited.map_or(now_ms, |earlier| earlier.since_ms);
            self.awaited = Some(Mark { position: end, since_ms });
        }

        if out.records > 0 {
            self.last_batch = Some(Mark { position: end, since_ms: now_ms });
        }
        self.skip_to(end);
        if end < updates.end() { Backlog::More } else { Backlog::Empty }
    }

    /// Writes as many records as fit, and returns the position at which the next batch begins.
    fn write_records(&mut self, store: &Store, out: &mut Batch) -> u64 {
        let updates = store.recent_updates();
        for (position, update) in updates.to_pass_on(self.sent, self.fork.level) {
            let Some(entry) = store.entry_stored_by(update) else { continue };
            if entry.size() > MAX_NEWS_RECORD_BYTES {
                self.ask_for_repair();
                continue;
            }
            if out.bytes.len() + entry.size() + LINES_BYTES > FULL_PIECE_BYTES {
                return position;
            }

            if out.records == 0 && !self.is_leaf() {
                Message::Pass(self.fork.height).write(&mut out.bytes);
            }
            write_record(&mut out.bytes, entry);
            out.records += 1;
        }
        updates.end()
    }

    fn needs_answer(&self, batch: &Batch, now_ms: u64) -> bool {
        if batch.records == 0 {
            return self.is_check_due(now_ms);
        }
        !self.is_leaf() || batch.bytes.len() > MAX_UNACKNOWLEDGED_BYTES
    }

    /// When to ask whether the last batch has arrived.
    pub fn check_at_ms(&self) -> Option<u64> {
        let last_batch = self.last_batch?;
        let will_learn_anyway = self.awaited.is_some() || self.attempt.is_some();
        if will_learn_anyway { None } else { Some(last_batch.since_ms + CHECK_AFTER_MS) }
    }

    pub fn is_check_due(&self, now_ms: u64) -> bool {
        self.check_at_ms().is_some_and(|check_at_ms| now_ms >= check_at_ms)
    }

    pub fn receive_answer(&mut self, position: u64, now_ms: u64) {
        let Some(awaited) = self.awaited else { return };

        self.futile_exchanges = 0;
        self.confirm(position.min(awaited.position));
        if position < awaited.position {
            // The answer to an earlier `ack` restarts the wait for the latest.
            self.awaited = Some(Mark { since_ms: now_ms, ..awaited });
        } else {
            self.awaited = None;
        }
    }

    /// Goes back, to send again what is not known to have arrived.
    pub fn rewind(&mut self) {
        self.sent = self.delivered;
        self.last_batch = None;
        self.awaited = None;
    }

    /// Moves past updates that are not to be sent, or not again. They count as delivered unless a
    /// batch is still unconfirmed.
    fn skip_to(&mut self, position: u64) {
        self.sent = self.sent.max(position);
        if self.last_batch.is_none() {
            self.delivered = self.sent;
        }
    }

    /// Notes that the peer has everything before this position.
    fn confirm(&mut self, position: u64) {
        self.delivered = self.delivered.max(position);
        if self.last_batch.is_some_and(|batch| batch.position <= position) {
            self.last_batch = None;
        }
        self.skip_to(position);
    }
}

/// Exchanges with the peer.
impl<P> Branch<P> {
    /// Asks for an exchange to open a link, or for a repair if earlier exchanges have opened none.
    pub fn ask_for_link(&mut self) {
        if self.attempt.is_some() {
            return;
        }

        self.rewind();
        self.is_unserved = true;

        let is_link_unlikely = self.futile_exchanges >= EXCHANGES_FOR_LINK;
        self.needs_repair |= is_link_unlikely;
    }

    pub fn ask_for_repair(&mut self) {
        self.is_unserved = true;
        self.needs_repair = true;
    }

    pub fn is_being_repaired(&self) -> bool {
        self.needs_repair || self.attempt.is_some_and(|attempt| attempt.is_repair)
    }

    pub fn begin_attempt(&mut self, position: u64) {
        let is_repair = std::mem::take(&mut self.needs_repair);
        self.attempt = Some(Attempt { position, had_news: self.sent < position, is_repair });
        self.is_unserved = false;
    }

    pub fn end_attempt(&mut self, attempt: Attempt, delivery: Delivery, news: NewsAgreement) {
        // A head passes on what an exchange has brought only if it has accepted a repair.
        let has_accepted_repair = attempt.is_repair && news == NewsAgreement::Agreed;
        let serves_whole_level = self.is_leaf() || has_accepted_repair;

        match delivery {
            Delivery::Failed => self.rewind(),
            Delivery::Whole | Delivery::Partial if !serves_whole_level => {
                if attempt.had_news || attempt.is_repair {
                    self.futile_exchanges = self.futile_exchanges.saturating_add(1);
                }
            }
            Delivery::Whole | Delivery::Partial | Delivery::GivenUp => {
                self.futile_exchanges = 0;
                self.confirm(attempt.position);
                // The scheduler continues an incomplete exchange at its own pace.
                self.needs_repair |= delivery == Delivery::Partial;
                return;
            }
        }

        if attempt.is_repair {
            self.ask_for_repair();
        }
    }

    pub fn is_useless_as_head(&self) -> bool {
        self.futile_exchanges >= MAX_FUTILE_EXCHANGES
    }
}
