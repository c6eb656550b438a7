//! The peer's turn: which messages are allowed when, and what each of them does.

use super::claims::{EphemeralMark, Introductions};
use super::opening::{Opening, ShardCheck};
use super::turn::KeyAtPeer;
use super::{Completeness, Exchange, MAX_TURNS, NewsAgreement, NewsSupport, Next, Phase, Role};
use crate::core::store::{Bucket, END_OF_TIME_MS, Entry, EntryState, Merged, Store};
use crate::core::wire::{Hello, Message, Refusal};
use std::net::IpAddr;

impl Exchange {
    /// Handles one message of the peer's turn.
    ///
    /// A refusal ends the exchange. The caller sends it to the peer, unless it came from the peer.
    pub fn receive(
        &mut self,
        store: &mut Store,
        message: Message,
        wall_ms: u64,
    ) -> Result<Next, Refusal> {
        self.heard_at_ms = wall_ms;
        let awaits_hello = matches!(self.phase, Phase::AwaitingHello);

        match message {
            Message::Refuse(refusal) => Err(refusal),
            Message::Hello(hello) if awaits_hello => self.hear_hello(store, &hello),
            _ if awaits_hello => Err(Refusal::Grammar),
            Message::End if self.peer_turns < MAX_TURNS => {
                self.hear_end_of_turn(store);
                Ok(Next::Speak)
            }
            Message::Done { node, ahead_ms, taken } if self.role == Role::Initiator => {
                self.hear_done(store, node, ahead_ms, taken);
                Ok(Next::Over)
            }
            line => {
                self.hear_line(store, line)?;
                Ok(Next::Listen)
            }
        }
    }

    /// Handles a message in the middle of a turn. A message whose guard fails is refused.
    fn hear_line(&mut self, store: &mut Store, message: Message) -> Result<(), Refusal> {
        // Protocol version 1 marks an ephemeral record in the lines directly before that record.
        let mark = self.peer.ephemeral_mark.take();

        match message {
            // The peer's state.
            Message::Starting => self.summary.peer_is_starting = true,
            Message::Draining => self.summary.peer_is_draining = true,
            Message::Full(room) => self.hear_full(room),
            Message::Isolated(node) => self.hear_isolated(store, node),
            Message::Seen(seen) if seen.is_empty() => {
                self.peer.ephemeral_mark = Some(EphemeralMark::Plain);
            }
            Message::Seen(seen) => self.hear_seen(store, &seen),
            Message::At(revision) => self.hear_revision(revision),
            Message::Keeps(ms) => self.hear_keeps(ms, mark),
            Message::Legacy(ms) if self.allows_extensions() => self.peer.legacy_until_ms = Some(ms),
            Message::Name(name) if self.allows_extensions() => self.peer.name = Some(name),
            Message::Uptime(ms) if self.allows_extensions() => {
                self.summary.peer_uptime_ms = Some(ms)
            }

            // Other pods, and news.
            Message::Peers(addresses) if self.peer_turns == 0 => self.hear_peers(addresses)?,
            Message::Relay(subtree) => self.summary.subtree = Some(subtree),
            Message::News(height) if self.allows_extensions() => self.hear_news(height),
            Message::Ack(_) if self.may_get_late_ack() => {}

            // The comparison.
            Message::RecentUpdate { key, version } if self.accepts_announcement() => {
                self.compare_announced(store, &key, version);
            }
            Message::Check(shard, digest) if self.role == Role::Responder => {
                self.hear_check(ShardCheck { shard, digest });
            }
            Message::Row(bucket, children) => {
                self.admit_question(bucket)?;
                self.compare_row(store, bucket, &children);
            }
            Message::List(bucket, items) => {
                self.admit_question(bucket)?;
                self.compare_list(store, bucket, &items);
            }
            Message::Want(hashes) => self.hear_request(&hashes, KeyAtPeer::MayExist)?,
            Message::Lack(hashes) => self.hear_request(&hashes, KeyAtPeer::Absent)?,
            Message::Record(record) if self.accepts_record() => match mark {
                Some(mark) => self.hear_record(store, mark.apply_to(record)),
                None => self.hear_record(store, record),
            },
            Message::Missing => {
                self.peer_will_lack = true;
                self.summary.completeness = Completeness::CutShort;
            }
            Message::Withheld => self.we_will_lack = true,

            Message::Unknown(_) if self.summary.next_protocol_version > 1 => {}
            _ => return Err(Refusal::Grammar),
        }
        Ok(())
    }

    /// Whether an `ack` can still be the answer to news that we sent before the hello.
    fn may_get_late_ack(&self) -> bool {
        let awaits_first_answer = self.role == Role::Initiator && self.peer_turns == 0;
        awaits_first_answer && self.identity.news == NewsSupport::Agreed
    }

    fn accepts_announcement(&self) -> bool {
        matches!(&self.phase, Phase::FirstTurn(opening) if opening.has_room_for_update())
    }

    /// In the initiator's first turn a record is a recent update, and their number is limited.
    fn accepts_record(&self) -> bool {
        match &self.phase {
            Phase::AwaitingHello => false,
            Phase::FirstTurn(opening) => opening.has_room_for_update(),
            Phase::Comparing => true,
        }
    }

    fn hear_hello(&mut self, store: &mut Store, hello: &Hello) -> Result<Next, Refusal> {
        if hello.cluster != self.identity.cluster {
            return Err(Refusal::Cluster);
        }
        if hello.node == store.node() {
            return Err(Refusal::OwnAddress);
        }

        self.begin(store, hello, self.heard_at_ms);
        self.summary.peer = Some(hello.node);
        self.peer.node = Some(hello.node);
        self.phase = Phase::FirstTurn(Opening::new(hello));

        self.say_if_isolated(store);
        if store.is_full() {
            self.say_full(store);
        }
        Ok(Next::Listen)
    }

    fn hear_end_of_turn(&mut self, store: &Store) {
        self.peer_turns += 1;
        self.peer.ephemeral_mark = None;
        self.offered_records = 0;

        if let Phase::FirstTurn(opening) = std::mem::replace(&mut self.phase, Phase::Comparing) {
            self.compare_roots(store, opening);
        }
        self.turn.sort_queues(self.trie.salt);
    }

    fn hear_full(&mut self, room: u64) {
        self.peer.room = Some(room);
        self.summary.is_either_side_full = true;
        self.summary.peer_is_full = true;
    }

    /// The last `at` line has the peer's revision at the hello. If another `at` line came before,
    /// that earlier line had the revision at the end of the exchange.
    fn hear_revision(&mut self, revision: u64) {
        self.peer.final_revision = self.peer.revision;
        self.peer.revision = Some(revision);
    }

    /// A `keeps` line states a tombstone TTL. Older releases refuse unknown lines, so `keeps` has
    /// been given two more meanings, in forms that those releases accept but never send.
    fn hear_keeps(&mut self, ms: u64, mark: Option<EphemeralMark>) {
        if mark.is_some() && ms < END_OF_TIME_MS {
            // After a mark, the line gives the expiry of the value that the next record deletes.
            self.peer.ephemeral_mark = Some(EphemeralMark::WithExpiry(ms));
        } else if ms == self.peer.tombstone_ttl_ms() {
            // A line that tells us nothing new announces protocol version 2.
            self.summary.next_protocol_version = 2;
        } else {
            self.peer.stated_tombstone_ttl_ms = Some(ms);
        }
    }

    /// A responder is asked for addresses, or an initiator that has asked is sent some.
    fn hear_peers(&mut self, addresses: Vec<IpAddr>) -> Result<(), Refusal> {
        self.peer.introductions = match self.role {
            Role::Responder if addresses.is_empty() => Introductions::Requested,
            Role::Initiator if self.asks_for_addresses() => Introductions::Received(addresses),
            _ => return Err(Refusal::Grammar),
        };
        Ok(())
    }

    fn hear_news(&mut self, height: u8) {
        if self.identity.news == NewsSupport::None {
            return;
        }

        self.peer.offers_news = true;
        self.summary.news = NewsAgreement::Agreed;
        if self.role == Role::Responder {
            self.summary.height_to_repair = height;
        }
    }

    fn hear_check(&mut self, check: ShardCheck) {
        if let Phase::FirstTurn(opening) = &mut self.phase {
            opening.check = Some(check);
        }
    }

    /// The questions of a turn must ascend without overlap, which bounds the work that they cause.
    fn admit_question(&mut self, bucket: Bucket) -> Result<(), Refusal> {
        if self.turn.answers_up_to.is_some_and(|last_hash| bucket.first() <= last_hash) {
            return Err(Refusal::Grammar);
        }

        self.turn.answers_up_to = Some(bucket.last());
        Ok(())
    }

    fn hear_request(&mut self, hashes: &[u64], at_peer: KeyAtPeer) -> Result<(), Refusal> {
        let still_offered = self.offered_records.checked_sub(hashes.len());
        self.offered_records = still_offered.ok_or(Refusal::Grammar)?;

        for &hash in hashes {
            self.queue_records(Bucket::leaf(hash), at_peer);
        }
        Ok(())
    }

    fn hear_record(&mut self, store: &mut Store, record: Entry) {
        if matches!(record.state(), EntryState::Expired { .. }) {
            self.has_heard_expired_tombstone = true;
        }

        // A recent update is compared after the merge, which consumes the record.
        let is_recent_update = matches!(self.phase, Phase::FirstTurn(_));
        let updated_key = is_recent_update.then(|| record.key().to_owned());
        let version = record.version;

        if self.identity.postpones(store, &record, self.summary.peer_is_draining) {
            self.postpone_record();
        } else {
            self.merge_record(store, record);
        }

        if let Some(key) = updated_key {
            self.compare_update(store, &key, version);
        }
    }

    /// The peer is told at once that we will lack something. But `we_will_lack` is set only when
    /// the exchange ends, so that the summary can tell whether anything else was left out.
    fn postpone_record(&mut self) {
        if self.summary.postponed == 0 {
            self.say(Message::Missing);
        }
        self.summary.postponed += 1;
    }

    fn merge_record(&mut self, store: &mut Store, record: Entry) {
        let version = record.version;
        match store.merge(record, self.heard_at_ms) {
            Merged::Taken => {
                self.summary.count_taken(&self.identity, version, self.heard_at_ms);
                if let Some(peer) = self.peer.node {
                    store.set_sender_of_latest(peer);
                }
            }
            Merged::Full(needed_bytes) => {
                self.summary.refused += 1;
                // A stranger must not make the store count as full: perhaps no member has the
                // record, and then we lack nothing of the cluster's map.
                if self.trusts_peer() {
                    store.record_refused(needed_bytes);
                }
                self.say_full(store);
                self.say_missing();
            }
            Merged::Known | Merged::Outdated => {}
        }
    }
}
