//! The scheduler's part in spreading [news](crate::core::news).
//!
//! A write is pushed to peers on kept connections, the *links*. In a large group, some peers are
//! *heads*, which forward it to others. A peer that cannot forward is a *leaf*.
//!
//! The scheduler chooses the heads. Where a link is missing or in doubt, it opens a full exchange
//! instead: a *delivery* if writes are waiting for that peer, otherwise a *follow-up*.

use super::events::Outcome;
use super::flights::Purpose;
use super::member::Member;
use super::members::Members;
use super::scheduler::Scheduler;
use crate::core::exchange::NewsAgreement;
use crate::core::news::{Address, Delivery, HeadVerdict, MAX_DIRECT_PEERS, Outbox, forks};
use crate::core::wire::Subtree;

impl<P: Address> Scheduler<P> {
    /// Replaces heads that are late, and brings the outbox's tree up to date with the peers.
    pub fn update_tree(&mut self, members: &Members<P>, outbox: &mut Outbox<P>, now_ms: u64) {
        self.notice_late_exchanges(now_ms);
        self.notice_late_acks(outbox, now_ms);

        if self.is_tree_outdated {
            self.is_tree_outdated = false;
            self.rebuild_tree(members, outbox);
        }
    }

    fn rebuild_tree(&self, members: &Members<P>, outbox: &mut Outbox<P>) {
        let second_addresses = members.second_addresses();
        let mut peers = self.peers.active.clone();
        peers.retain(|peer| !second_addresses.contains(peer));

        // The tree is built around our own address. If we do not know that address, no peer uses us
        // as a head, so our tree need not fit theirs and any address can stand in.
        let own_place = self.peers.own_place().or(peers.first().copied());
        let tree = match own_place {
            Some(own) => forks(own, &peers, &|peer: &P| self.peers.may_forward(peer)),
            None => Vec::new(),
        };
        outbox.set_forks(tree);
    }

    pub(super) fn notice_late_exchanges(&mut self, now_ms: u64) {
        while let Some(peer) = self.flights.mark_next_late(now_ms) {
            self.mark_late(peer);
        }
    }

    fn notice_late_acks(&mut self, outbox: &Outbox<P>, now_ms: u64) {
        let overdue: Vec<_> =
            self.acks_due(outbox).filter(|&(_, due_ms)| now_ms >= due_ms).collect();
        for (peer, _) in overdue {
            self.mark_late(peer);
            // An exchange has timeouts, and falls back to small packets. So it shows whether the
            // peer is dead, slow, or behind a path that drops large packets.
            self.queue_follow_up(peer);
        }
    }

    /// The peers that have yet to acknowledge news and are not late, each with its deadline.
    pub(super) fn acks_due<'a>(
        &'a self,
        outbox: &'a Outbox<P>,
    ) -> impl Iterator<Item = (P, u64)> + 'a {
        outbox.unanswered().filter_map(|(address, since_ms)| {
            let peer = self.peers.get(&address).filter(|peer| !peer.is_late)?;
            Some((address, since_ms + self.flights.timeout_ms(peer.last_duration_ms)))
        })
    }

    fn mark_late(&mut self, peer: P) {
        self.peers.get_or_add(peer).is_late = true;
        self.is_tree_outdated = true;
    }

    fn queue_follow_up(&mut self, peer: P) {
        if !self.follow_ups.contains(&peer) {
            self.follow_ups.push(peer);
        }
    }

    /// Calls the peers to which an older release has asked us to relay a write. We have that write
    /// already, so any exchange with those peers delivers it.
    pub fn relay_known_update(&mut self, subtree: Subtree) {
        let is_small_group = self.peers.active.len() <= MAX_DIRECT_PEERS;

        // Older releases relay each write along two trees. Tree 0 follows the ring of addresses.
        // Tree 1 carries the same write again, in an order that this node does not compute. Only
        // calling all peers would cover it, which is worth the cost only in a small group.
        let peer_count = if subtree.tree == 0 {
            subtree.size as usize
        } else if subtree.size > 0 && is_small_group {
            MAX_DIRECT_PEERS
        } else {
            0
        };

        let delegated: Vec<P> = self.peers.ring().take(peer_count).collect();
        for peer in delegated {
            self.queue_follow_up(peer);
        }
    }

    /// The next free peer that waits for a delivery or a follow-up.
    pub(super) fn next_delivery(&self, outbox: &Outbox<P>, now_ms: u64) -> Option<(P, Purpose)> {
        if !self.flights.has_room_for_delivery() {
            return None;
        }
        if let Some(peer) = outbox.peers_to_call().find(|peer| self.is_free(peer, now_ms)) {
            return Some((peer, Purpose::Delivery));
        }

        let peer = self.follow_ups.iter().find(|peer| self.is_free(peer, now_ms))?;
        Some((*peer, Purpose::FollowUp))
    }

    /// When the first back-off ends among the peers that wait for a delivery or a follow-up.
    pub(super) fn next_delivery_at_ms(&self, outbox: &Outbox<P>) -> Option<u64> {
        outbox
            .peers_to_call()
            .chain(self.follow_ups.iter().copied())
            .filter(|address| !self.flights.is_occupied(address))
            .filter_map(|address| self.peers.get(&address))
            .map(|peer| peer.back_off.until_ms())
            .min()
    }

    /// Tells the outbox how an exchange has ended, and notes whether the peer can be a head.
    pub(super) fn record_delivery(
        &mut self,
        address: P,
        purpose: Option<Purpose>,
        outcome: Outcome,
        members: &Members<P>,
        outbox: &mut Outbox<P>,
    ) {
        let delivery = match outcome {
            Outcome::Complete { .. } => Delivery::Whole,
            Outcome::Incomplete { .. } => Delivery::Partial,
            _ if self.peers.get_or_add(address).back_off.is_long() => Delivery::GivenUp,
            _ => Delivery::Failed,
        };
        let responder = if outcome.is_success() { members.get(address) } else { None };
        let news = responder.map_or(NewsAgreement::Undecided, |member| member.news);
        let verdict = outbox.note_exchange_ended(address, delivery, news);

        let Some(member) = responder else { return };
        self.update_leaf_status(member, verdict);

        // A new connection becomes a link only with its second exchange. That exchange is opened
        // now, so that no write has to wait for it.
        let may_become_link =
            member.news == NewsAgreement::Undecided && members.may_reuse_connection(address);
        let is_link_wanted = outbox.has_branch(address) && !self.is_resting();
        if may_become_link && is_link_wanted && purpose != Some(Purpose::FollowUp) {
            self.queue_follow_up(address);
        }
    }

    /// The outbox's `verdict` matters only while the peer has not said whether it takes news.
    fn update_leaf_status(&mut self, member: &Member<P>, verdict: HeadVerdict) {
        let peer = self.peers.get_or_add(member.address);
        let is_leaf = match member.news {
            // A peer whose store is full cannot forward what it cannot store.
            NewsAgreement::Agreed => member.is_full,
            NewsAgreement::Declined => true,
            NewsAgreement::Undecided => peer.is_leaf || verdict == HeadVerdict::Useless,
        };

        self.is_tree_outdated |= is_leaf != peer.is_leaf;
        peer.is_leaf = is_leaf;
    }
}
