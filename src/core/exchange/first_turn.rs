//! The initiator's first turn: the hello, the node's state, and its recent updates.
//!
//! The turn fits into one packet. A recent update goes in it either as a whole record, or as an
//! *announcement*: a `recent` line with only the key and the version.

use super::{Errand, Exchange, NewsSupport, ONE_PACKET_BYTES};
use crate::core::store::{
    Bucket, END_OF_TIME_MS, Entry, KnownToHave, MAX_RECENT_KEY_BYTES, SHARD_DEPTH, SHARDS, Store,
};
use crate::core::wire::{Hello, Message, announcement_bytes, write_record_in};

/// One exchange in this many checks a shard by its salted digest.
const EXCHANGES_PER_CHECK: u64 = 64;

impl Exchange {
    pub(super) fn say_first_turn(
        &mut self,
        store: &mut Store,
        wall_ms: u64,
        errand: Errand,
        known: KnownToHave,
    ) {
        let root = store.root();
        let hello = Hello {
            version: self.identity.protocol_version,
            cluster: self.identity.cluster.clone(),
            node: store.node(),
            clock_ms: wall_ms.min(END_OF_TIME_MS - 1),
            count: root.count as u64,
            root: root.xor,
        };
        self.begin(store, &hello, wall_ms);
        self.say(Message::Hello(hello));

        self.say_state(store);
        self.say_if_isolated(store);
        if self.asks_for_addresses() {
            self.say(Message::Peers(Vec::new()));
        }
        self.offer_news(errand.height());

        if root.count == 0 {
            // An empty list asks for everything. It is written now and not queued, because by the
            // time of `reply` the store may hold more entries than a list takes.
            self.say(Message::List(Bucket::ROOT, Vec::new()));
        } else {
            self.say_occasional_check(store);
            self.say_recent_updates(recent_entries(store, wall_ms, errand, known));
        }
    }

    /// Says `?news` until the peer has agreed, and afterwards only to state a `height` above 0.
    fn offer_news(&mut self, height: u8) {
        let is_needed = match self.identity.news {
            NewsSupport::None => false,
            NewsSupport::Offered => true,
            NewsSupport::Agreed => height > 0,
        };
        if is_needed && self.allows_extensions() {
            self.say_news(height);
        }
    }

    /// Now and then sends the salted digest of a random shard. Keys can be crafted so that two
    /// different stores have equal unsalted digests. Only this check reveals such a difference.
    fn say_occasional_check(&mut self, store: &Store) {
        let salt = self.trie.salt;
        if salt % EXCHANGES_PER_CHECK != 0 {
            return;
        }

        // The number of a shard is the leading bits of its hashes.
        let shard_number = salt / EXCHANGES_PER_CHECK % SHARDS as u64;
        let shard = Bucket::of(shard_number << (u64::BITS - SHARDS.ilog2()), SHARD_DEPTH);
        let digest = self.trie.check_digest(store, shard);
        self.say(Message::Check(shard, digest));
    }

    /// Fills the packet with these entries: as whole records while they fit, else as announcements.
    fn say_recent_updates(&mut self, entries: Vec<&Entry>) {
        // An isolated node's entries may have been deleted elsewhere, so they are compared first.
        let may_send_whole = !self.identity.is_isolated;
        let mut later_bytes: usize = entries.iter().map(|entry| announcement_bytes(entry)).sum();

        for entry in entries {
            later_bytes -= announcement_bytes(entry);
            let is_sent_whole = may_send_whole && self.try_say_whole(entry, later_bytes);
            if !is_sent_whole {
                self.announce_if_room(entry);
            }
        }
    }

    /// Writes the record if it fits into the packet, and returns whether it did. `later_bytes` is
    /// what the announcements of the remaining updates would take.
    fn try_say_whole(&mut self, entry: &Entry, later_bytes: usize) -> bool {
        if entry.size() >= ONE_PACKET_BYTES {
            return false;
        }

        let start = self.turn.out.len();
        write_record_in(self.protocol_version, &mut self.turn.out, entry);
        let end = self.turn.out.len();

        // A record that is no longer than its announcement takes no room from the later updates.
        let reserved_bytes = if end - start > announcement_bytes(entry) { later_bytes } else { 0 };
        if end + reserved_bytes >= ONE_PACKET_BYTES {
            self.turn.out.truncate(start);
            return false;
        }

        self.summary.sent += 1;
        true
    }

    fn announce_if_room(&mut self, entry: &Entry) {
        if self.turn.out.len() + announcement_bytes(entry) < ONE_PACKET_BYTES {
            self.say(Message::RecentUpdate { key: entry.key().into(), version: entry.version });
            self.offered_records += 1;
        }
    }
}

/// The recently updated entries that the peer is not `known` to have. The smallest come first, and
/// entries of equal size keep the order of the updates.
fn recent_entries(store: &Store, wall_ms: u64, errand: Errand, known: KnownToHave) -> Vec<&Entry> {
    let mut entries: Vec<&Entry> = Vec::new();
    for update in store.recent_updates().for_hello(known, wall_ms, errand.max_update_age_ms()) {
        let Some(entry) = store.entry_stored_by(update) else { continue };
        if entry.key_bytes().len() <= MAX_RECENT_KEY_BYTES {
            let place = entries.partition_point(|other| other.size() <= entry.size());
            entries.insert(place, entry);
        }
    }
    entries
}
