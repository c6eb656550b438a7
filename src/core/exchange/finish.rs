//! The end of an exchange: the responder's last lines, and what each side may then conclude.
//!
//! Anybody can call us, so most conclusions are drawn only by an initiator, and only if it called
//! the address of a member. A *receipt* is a revision at which the responder had all our entries;
//! [`super::isolation`] uses it to prove that a key was deleted.

use super::{Completeness, Exchange, NewsAgreement, NewsSupport, Role};
use crate::core::store::{END_OF_TIME_MS, MAX_CLOCK_AGE_MS, Store};
use crate::core::wire::{Message, USUAL_TOMBSTONE_TTL_MS};

impl Exchange {
    /// Ends the exchange on the responder's side.
    pub(super) fn say_done(&mut self, store: &mut Store) {
        self.finish(store);
        self.summary.given = self.summary.sent;

        // A responder says its state only now, after it has taken the initiator's records. A drain
        // that begins later hands those over too, so the initiator may count us as a replica.
        self.say_state(store);
        self.say_tombstone_ttl_and_version();
        if self.has_heard_expired_tombstone && self.allows_extensions() {
            self.say(Message::Legacy(store.legacy_until_ms()));
        }
        if self.peer.offers_news && self.identity.news == NewsSupport::Offered {
            // Only an initiator asks its peer to call further nodes.
            let height = 0;
            self.say_news(height);
            self.say(Message::Uptime(self.identity.uptime_ms));
        }
        self.say_revisions(store);

        let our_clock_ms = self.heard_at_ms.min(END_OF_TIME_MS - 1);
        let ahead_ms = our_clock_ms as i64 - self.hello_clock_ms as i64;
        self.say(Message::Done { node: store.node(), ahead_ms, taken: self.summary.taken });
    }

    fn say_tombstone_ttl_and_version(&mut self) {
        let ttl_ms = self.identity.tombstone_ttl_ms;
        if ttl_ms != USUAL_TOMBSTONE_TTL_MS {
            self.say(Message::Keeps(ttl_ms));
        }

        // A `keeps` line that tells the peer nothing new announces protocol version 2.
        if self.summary.next_protocol_version < self.identity.protocol_version {
            self.say(Message::Keeps(ttl_ms));
        }
    }

    /// Says our revision now, which the initiator keeps as a receipt for its entries, and then our
    /// revision at the hello. Older releases heed only the last of these lines.
    fn say_revisions(&mut self, store: &mut Store) {
        // After an exchange of several round trips that brought us records, another exchange
        // follows and says the revisions, unless the peer is about to exit.
        let is_last_chance = self.summary.peer_is_draining;
        let was_long_repair = self.peer_turns != 1 && self.summary.taken > 0;
        if was_long_repair && !is_last_chance {
            return;
        }

        // A connection's first exchange, which is in version 1, leaves the receipt to the next.
        if self.protocol_version > 1 || is_last_chance {
            self.say(Message::At(store.revision()));
            if !self.we_will_lack {
                store.receipts.last_given = store.revision();
            }
        }
        self.say(Message::At(self.summary.revision));
    }

    /// Ends the exchange on the initiator's side. The arguments are the words of the `done` line.
    pub(super) fn hear_done(&mut self, store: &mut Store, node: u32, ahead_ms: i64, taken: u64) {
        self.summary.peer = Some(node);
        self.summary.given = taken;
        self.finish(store);

        if self.trusts_peer() {
            self.summary.clock_offset_ms = self.clock_offset_ms(store, ahead_ms);
            self.conclude_whether_caught_up(store);
            self.record_seen_revisions(store, node);
            self.conclude_whether_confirmed(store, node);
            self.adopt_tombstone_ageing(store);
        }
    }

    /// Records what either side may conclude, whoever the peer is.
    fn finish(&mut self, store: &mut Store) {
        // News needs version 2. So if the peer has only just announced that version, the question
        // stays open until the next exchange.
        let is_upgrading = self.protocol_version == 1 && self.summary.next_protocol_version > 1;
        let may_agree_later = is_upgrading && self.identity.news != NewsSupport::None;
        if self.summary.news == NewsAgreement::Undecided && !may_agree_later {
            self.summary.news = NewsAgreement::Declined;
        }

        if !self.we_will_lack && !self.peer_will_lack {
            self.summary.completeness = match self.summary.postponed {
                0 => Completeness::Complete,
                _ => Completeness::OnlyPostponedLeft,
            };
        }
        // Postponed records count as lacking only from here on.
        self.we_will_lack |= self.summary.postponed > 0;

        self.record_tombstones_passed_on(store);
    }

    /// A store purges tombstones only while it knows that a peer has them and can pass them on.
    fn record_tombstones_passed_on(&self, store: &mut Store) {
        // Two isolated nodes may be cut off together, and then cannot pass anything on.
        let are_both_isolated = self.identity.is_isolated && self.summary.peer_is_isolated;
        if self.peer_will_lack || are_both_isolated {
            return;
        }

        // A responder speaks last, so it does not learn whether its records have arrived.
        if self.role == Role::Responder && self.summary.sent > 0 {
            store.record_all_offered(self.hello_uptime_ms);
        } else {
            store.record_all_delivered(self.hello_uptime_ms);
        }
    }

    /// How far the responder's clock is ahead of ours. `ahead_ms` is its lead over our hello.
    fn clock_offset_ms(&self, store: &Store, ahead_ms: i64) -> Option<i64> {
        // A slow exchange gives no usable reading.
        let took_ms = store.uptime_ms(self.heard_at_ms).saturating_sub(self.hello_uptime_ms);
        if took_ms >= MAX_CLOCK_AGE_MS {
            return None;
        }

        // If our wall clock has moved by more or less than our uptime, it was set meanwhile.
        let wall_clock_moved_ms = self.heard_at_ms.wrapping_sub(self.hello_clock_ms) as i64;
        let set_forward_ms = wall_clock_moved_ms.saturating_sub_unsigned(took_ms);

        // We assume that the responder read its clock halfway through the exchange.
        Some(ahead_ms - set_forward_ms - took_ms as i64 / 2)
    }

    fn conclude_whether_caught_up(&mut self, store: &mut Store) {
        let has_all_of_ready_peer = !self.summary.peer_is_starting && !self.we_will_lack;

        // A node that purges or withholds entries is recovering from an isolation. Only a complete
        // exchange shows that no deleted keys are left in its store.
        let is_recovering = self.summary.purged > 0 || self.identity.withholds_up_to.is_some();
        let may_hold_deleted_keys = is_recovering && !self.summary.is_complete();

        let has_caught_up = has_all_of_ready_peer && !may_hold_deleted_keys;
        self.summary.has_caught_up = has_caught_up;
        if has_caught_up {
            store.clear_full_flag(self.summary.peer_is_full);
        }
    }

    /// If we now have all that the responder had, we have seen the responder and all that it saw.
    fn record_seen_revisions(&mut self, store: &mut Store, responder: u32) {
        if self.we_will_lack {
            return;
        }

        store.seen_revisions.inherit(&self.peer.saw_others_at);
        if let Some(revision) = self.peer.revision {
            store.record_seen(responder, revision, self.heard_at_ms);

            // In an exchange of several round trips, news may reach the responder after the hello,
            // so that this revision is out of date by now.
            let took_one_round_trip = self.peer_turns == 0;
            self.summary.has_seen_current_revision = took_one_round_trip;
        }
    }

    fn conclude_whether_confirmed(&mut self, store: &mut Store, responder: u32) {
        let is_confirmed = !self.summary.peer_is_draining && !self.peer_will_lack;
        self.summary.is_confirmed_by_peer = is_confirmed;
        if !is_confirmed {
            return;
        }

        if let Some(final_revision) = self.peer.final_revision {
            store.record_receipt(responder, final_revision, self.summary.revision);
        }
    }

    /// Makes our store keep tombstones as long as the responder does. Otherwise the side that
    /// keeps them longer would send the same tombstones in every exchange.
    fn adopt_tombstone_ageing(&self, store: &mut Store) {
        store.keep_tombstones_like_peer(self.peer.tombstone_ttl_ms(), self.heard_at_ms);

        // A responder that has not answered our tombstone with `?legacy` runs an older release,
        // unless it has only just announced version 2 and so could not say that line yet.
        let is_upgrading = self.protocol_version != self.summary.next_protocol_version;
        if self.has_sent_overdue_tombstone && !is_upgrading {
            let until_ms = self.peer.legacy_until_ms.unwrap_or(u64::MAX);
            store.age_like_legacy(until_ms, self.heard_at_ms);
        }
    }
}
