//! The peer's turn: what each message does.

use super::{Attribute, Exchange, MAX_TURNS, NewsSupport, Next, Opening, Role};
use crate::core::store::{
    Bucket, END_OF_TIME_MS, Entry, MAX_CLOCK_AGE_MS, MAX_RECEIPTS, MAX_RECENT_UPDATES, MAX_SEEN,
    Merged, Store,
};
use crate::core::wire::{Hello, Message, Refusal, write_seen};
use std::net::IpAddr;

impl Exchange {
    /// Handles one message of the peer's turn.
    ///
    /// A refusal ends the exchange. The caller sends it to the peer, unless it came from there.
    pub fn receive(
        &mut self,
        store: &mut Store,
        message: Message,
        wall_ms: u64,
    ) -> Result<Next, Refusal> {
        self.heard_at_ms = wall_ms;
        let is_greeted = self.role == Role::Initiator || self.summary.peer.is_some();
        let updates = self.turn.opening.as_ref().map(|opening| opening.told.len());
        let may_update = updates != Some(MAX_RECENT_UPDATES);
        let attribute = self.turn.attribute.take();
        match message {
            Message::Refuse(refusal) => return Err(refusal),
            Message::Hello(hello) if !is_greeted => self.hear_hello(store, &hello)?,
            _ if !is_greeted => return Err(Refusal::Grammar),
            Message::Starting => self.summary.peer_is_starting = true,
            Message::Draining => self.summary.peer_is_draining = true,
            Message::Full(room) => {
                self.peer.room = Some(room);
                self.summary.is_full = true;
                self.summary.peer_is_full = true;
            }
            Message::Isolated(node) => self.hear_isolated(store, node),
            Message::Seen(seen) if seen.is_empty() => {
                self.turn.attribute = Some(Attribute::Ephemeral)
            }
            Message::Keeps(ms) if attribute.is_some() && ms < END_OF_TIME_MS => {
                self.turn.attribute = Some(Attribute::EphemeralUntil(ms));
            }
            Message::Seen(seen) => self.hear_seen(store, &seen),
            Message::Peers(addresses) if self.turns == 0 => self.hear_peers(addresses)?,
            Message::At(revision) => {
                // Of two, the first is the one at the end.
                self.peer.final_revision = self.peer.revision.replace(revision);
            }
            // A redundant `keeps` announces version 2: version 1 accepts it and never sends it.
            Message::Keeps(ms) if ms == self.peer.tombstone_ttl_ms => self.summary.peer_version = 2,
            Message::Keeps(ms) => self.peer.tombstone_ttl_ms = ms,
            Message::Relay(subtree) => self.summary.subtree = Some(subtree),
            Message::News(height) if self.version > 1 => self.hear_news(height),
            Message::Name(name) if self.version > 1 => self.peer.name = Some(name),
            // It answers news that was sent before the hello.
            Message::Ack(_) if self.is_before_first_answer() => {}
            Message::RecentUpdate { key, version } if updates.is_some() && may_update => {
                self.compare_announced(store, &key, version);
            }
            Message::Check(shard, digest) if self.role == Role::Responder => {
                if let Some(opening) = &mut self.turn.opening {
                    opening.check = Some((shard, digest));
                }
            }
            Message::Row(bucket, children) => {
                self.check_order(bucket)?;
                self.compare_row(store, bucket, &children);
            }
            Message::List(bucket, items) => {
                self.check_order(bucket)?;
                self.compare_list(store, bucket, &items);
            }
            Message::Want(hashes) => self.hear_request(&hashes, false)?,
            Message::Lack(hashes) => self.hear_request(&hashes, true)?,
            Message::Record(record) if may_update => {
                let record = match attribute {
                    Some(attribute) => attribute.apply(record),
                    None => record,
                };
                self.hear_record(store, record);
            }
            Message::Legacy(ms) if self.version > 1 => self.peer.legacy_until_ms = Some(ms),
            Message::Missing => (self.peer_misses, self.summary.is_cut_short) = (true, true),
            Message::Withheld => self.misses = true,
            Message::End if self.turns < MAX_TURNS => {
                self.turns += 1;
                self.compare_roots(store);
                self.begin_turn();
                return Ok(Next::Speak);
            }
            Message::Done { node, ahead_ms, taken } if self.role == Role::Initiator => {
                self.summary.peer = Some(node);
                self.summary.given = taken;
                self.finish(store);
                if self.trusts_peer() {
                    self.conclude(store, node, ahead_ms);
                }
                return Ok(Next::Over);
            }
            Message::Unknown(_) if self.summary.peer_version > 1 => {}
            _ => return Err(Refusal::Grammar),
        }
        Ok(Next::Listen)
    }

    fn hear_hello(&mut self, store: &mut Store, hello: &Hello) -> Result<(), Refusal> {
        if hello.cluster != self.me.cluster {
            return Err(Refusal::Cluster);
        }
        if hello.node == store.node() {
            return Err(Refusal::OwnAddress);
        }
        self.begin(store, hello, self.heard_at_ms);
        self.summary.peer = Some(hello.node);
        self.peer.node = Some(hello.node);
        let root = (hello.root, hello.count);
        self.turn.opening = Some(Opening { root, told: Vec::new(), check: None });
        self.say_isolated(store);
        if store.is_full() {
            self.say_full(store);
        }
        Ok(())
    }

    fn hear_news(&mut self, height: u8) {
        if self.me.news == NewsSupport::None {
            return;
        }

        self.peer.offers_news = true;
        self.summary.takes_news = Some(true);
        if self.role == Role::Responder {
            self.summary.height_to_repair = height;
        }
    }

    fn is_before_first_answer(&self) -> bool {
        self.role == Role::Initiator && self.turns == 0 && self.me.news == NewsSupport::Agreed
    }

    /// Tells an isolated peer how far we have seen it. An initiator also gets our revisions of all
    /// other processes, to inherit; a responder only if it asks with a second line.
    fn hear_isolated(&mut self, store: &Store, node: u32) {
        if self.peer.has_all_seen {
            return;
        }

        let is_second = std::mem::replace(&mut self.summary.peer_is_isolated, true);
        self.peer.has_all_seen = self.role == Role::Responder || is_second;
        let mut seen = store.seen();
        seen.retain(|&(other, _)| self.peer.has_all_seen || other == node);
        write_seen(&mut self.turn.out, &seen);
    }

    fn hear_seen(&mut self, store: &Store, seen: &[(u32, u64)]) {
        for &(node, revision) in seen {
            // Beyond its snapshot, a former process counted other changes than we do.
            let former = self.me.former_ids.iter().find(|(former, _)| *former == node);
            let saw_former_at = former.map(|&(_, last)| revision.min(last));
            self.peer.saw_us_at = self.peer.saw_us_at.max(saw_former_at);

            let is_witness = store.receipts.honoured_by((node, revision)).is_some();
            if is_witness && self.peer.saw_witnesses_at.len() < MAX_RECEIPTS {
                self.peer.saw_witnesses_at.push((node, revision));
            }

            if node == store.node() {
                self.peer.saw_us_at = self.peer.saw_us_at.max(Some(revision));
            } else if self.trusts_peer() && self.peer.saw_others_at.len() < MAX_SEEN {
                self.peer.saw_others_at.push((node, revision));
            }
        }
    }

    /// A responder is asked for addresses, or an initiator that has asked is told some.
    fn hear_peers(&mut self, addresses: Vec<IpAddr>) -> Result<(), Refusal> {
        match self.role {
            Role::Responder if addresses.is_empty() => self.peer.wants_addresses = true,
            Role::Initiator if self.asks_for_addresses() => self.peer.addresses = addresses,
            _ => return Err(Refusal::Grammar),
        }
        Ok(())
    }

    /// Questions must ascend without overlap, which bounds the work that one turn can cause.
    fn check_order(&mut self, bucket: Bucket) -> Result<(), Refusal> {
        let before = self.turn.asked_up_to.replace(bucket.last());
        if before < Some(bucket.first()) { Ok(()) } else { Err(Refusal::Grammar) }
    }

    fn hear_request(&mut self, hashes: &[u64], peer_lacks_key: bool) -> Result<(), Refusal> {
        self.offered = self.offered.checked_sub(hashes.len()).ok_or(Refusal::Grammar)?;
        hashes.iter().for_each(|&hash| self.send(Bucket::leaf(hash), peer_lacks_key));
        Ok(())
    }

    fn hear_record(&mut self, store: &mut Store, record: Entry) {
        let version = record.version;
        self.heard_expired |= record.expired_ms().is_some() && !record.is_ephemeral();
        let updated_key = self.turn.opening.is_some().then(|| record.key().to_owned());
        if self.me.puts_off(store, &record, self.summary.peer_is_draining) {
            self.summary.put_off += 1;
            if self.summary.put_off == 1 {
                self.say(Message::Missing);
            }
        } else {
            self.merge(store, record);
        }

        if let Some(key) = updated_key {
            self.compare_update(store, &key, version);
        }
    }

    fn merge(&mut self, store: &mut Store, record: Entry) {
        let version = record.version;
        match store.merge(record, self.heard_at_ms) {
            Merged::Taken => {
                self.summary.count_taken(&self.me, version, self.heard_at_ms);
                if let Some(peer) = self.peer.node {
                    store.learned_from(peer);
                }
            }
            Merged::Full(room) => {
                self.summary.refused += 1;
                // A stranger may send what no member has.
                if self.trusts_peer() {
                    store.record_refused(room);
                }
                self.say_full(store);
                self.say_missing();
            }
            Merged::Known | Merged::Outdated => {}
        }
    }

    /// Records what a finished exchange with a trusted responder proves.
    fn conclude(&mut self, store: &mut Store, responder: u32, ahead_ms: i64) {
        self.summary.clock_offset_ms = self.clock_offset_ms(store, ahead_ms);
        let summary = &mut self.summary;
        summary.caught_up = !summary.peer_is_starting && !self.misses;
        // An incomplete exchange that dropped or withheld entries may have left deleted keys here.
        summary.caught_up &=
            summary.complete || summary.purged == 0 && self.me.withholds_up_to.is_none();
        summary.confirmed = !summary.peer_is_draining && !self.peer_misses;
        if summary.caught_up {
            store.clear_full_flag(summary.peer_is_full);
        }
        if !self.misses {
            // In a longer exchange, news may have brought the responder what it lacked at that revision.
            summary.is_peer_seen = self.peer.revision.is_some() && self.turns == 0;
            store.seen_revisions.inherit(&self.peer.saw_others_at);
            if let Some(revision) = self.peer.revision {
                store.record_seen(responder, revision, self.heard_at_ms);
            }
        }
        if let Some(revision) = self.peer.final_revision.filter(|_| summary.confirmed) {
            store.record_receipt(responder, revision, summary.revision);
        }
        store.keep_tombstones_like_peer(self.peer.tombstone_ttl_ms, self.heard_at_ms);
        // No `?legacy` means an older release, unless the connection is only now being upgraded.
        if self.sent_overdue && self.version == self.summary.peer_version {
            store.age_like_legacy(self.peer.legacy_until_ms.unwrap_or(u64::MAX), self.heard_at_ms);
        }
    }

    /// Assumes that the responder read its clock halfway through the exchange, and allows for ours
    /// having been set meanwhile. A slow exchange gives no usable reading.
    fn clock_offset_ms(&self, store: &Store, ahead_ms: i64) -> Option<i64> {
        let took_ms = store.uptime_ms(self.heard_at_ms).saturating_sub(self.hello_at_age_ms);
        let passed_ms = self.heard_at_ms.wrapping_sub(self.hello_clock_ms) as i64;
        let set_by_ms = passed_ms.saturating_sub_unsigned(took_ms);
        (took_ms < MAX_CLOCK_AGE_MS).then(|| ahead_ms - set_by_ms - took_ms as i64 / 2)
    }
}
