//! The scheduler's part in spreading news: it chooses the heads of the tree, and opens the exchanges
//! that stand in for a link.

use super::members::{DEAD_AFTER_FAILURES, Members};
use super::peers::Outcome;
use super::scheduler::{Purpose, Scheduler};
use crate::core::news::{Address, Delivery, MAX_DIRECT_PEERS, Outbox, forks};
use crate::core::wire::Subtree;

impl<P: Address> Scheduler<P> {
    /// Replaces heads that are late, and brings the outbox up to date with the peers.
    pub fn tend_tree(&mut self, members: &Members<P>, outbox: &mut Outbox<P>, now_ms: u64) {
        self.notice_late_exchanges(now_ms);
        let overdue = self.answers_due(outbox).filter(|&(_, due_ms)| now_ms >= due_ms);
        for (peer, _) in overdue.collect::<Vec<_>>() {
            self.note_late(peer);
            // Only an exchange tells a dead peer from a slow one, or from a small MTU.
            self.follow_up(peer);
        }

        if std::mem::take(&mut self.is_tree_outdated) {
            let twins = members.second_addresses();
            let mut peers = self.peers.active.clone();
            peers.retain(|peer| !twins.contains(peer));

            // A node that does not know its address is nobody's head, so any place will do.
            let own = self.peers.own_place().or(peers.first().copied());
            let may_forward = |peer: &P| self.peers.may_forward(peer);
            outbox.set_forks(own.map_or_else(Vec::new, |own| forks(own, &peers, &may_forward)));
        }
    }

    /// When the answers to `ack` are due, from the peers that are not late yet.
    pub(super) fn answers_due<'a>(
        &'a self,
        outbox: &'a Outbox<P>,
    ) -> impl Iterator<Item = (P, u64)> + 'a {
        outbox.unanswered().filter_map(|(address, since_ms)| {
            let peer = self.peers.get(&address).filter(|peer| !peer.is_late)?;
            Some((address, since_ms + self.flights.timeout_ms(peer.took_ms)))
        })
    }

    pub(super) fn notice_late_exchanges(&mut self, now_ms: u64) {
        while let Some(peer) = self.flights.next_late(now_ms) {
            self.note_late(peer);
        }
    }

    fn note_late(&mut self, peer: P) {
        self.peers.entry(peer).is_late = true;
        self.is_tree_outdated = true;
    }

    /// Calls a peer as soon as it is free.
    fn follow_up(&mut self, peer: P) {
        if !self.follow_ups.contains(&peer) {
            self.follow_ups.push(peer);
        }
    }

    /// Brings our news to the peers that a node of an older release has delegated to us.
    pub fn relay_known_update(&mut self, Subtree { tree, size }: Subtree) {
        let is_small_group = self.peers.active.len() <= MAX_DIRECT_PEERS;
        // The second tree only repeats the first, in an order that this node does not keep.
        let size = match tree {
            0 => size as usize,
            _ if size > 0 && is_small_group => MAX_DIRECT_PEERS,
            _ => 0,
        };

        for peer in self.peers.ring().take(size).collect::<Vec<_>>() {
            self.follow_up(peer);
        }
    }

    /// The next peer that needs an exchange at once.
    pub(super) fn next_delivery(&self, outbox: &Outbox<P>, now_ms: u64) -> Option<(Purpose, P)> {
        if !self.flights.has_room(0) {
            return None;
        }
        if let Some(peer) = outbox.peers_to_call().find(|peer| self.is_free(peer, now_ms)) {
            return Some((Purpose::Delivery, peer));
        }
        let peer = self.follow_ups.iter().find(|peer| self.is_free(peer, now_ms))?;
        Some((Purpose::FollowUp, *peer))
    }

    /// When the first of those that are waiting for their back-off can be called.
    pub(super) fn next_delivery_at_ms(&self, outbox: &Outbox<P>) -> Option<u64> {
        let waiting = outbox.peers_to_call().chain(self.follow_ups.iter().copied());
        let idle = waiting.filter(|peer| !self.flights.is_occupied(peer));
        idle.filter_map(|peer| Some(self.peers.get(&peer)?.back_off_until_ms)).min()
    }

    /// Tells the outbox how an exchange has ended, and notes what the peer is good for.
    pub(super) fn record_delivery(
        &mut self,
        members: &Members<P>,
        outbox: &mut Outbox<P>,
        (address, purpose): (P, Option<Purpose>),
        outcome: Outcome,
    ) {
        let peer = self.peers.entry(address);
        let delivery = match outcome {
            Outcome::Complete { .. } => Delivery::Whole,
            Outcome::Incomplete { .. } => Delivery::Partial,
            _ if peer.failures >= DEAD_AFTER_FAILURES => Delivery::GivenUp,
            _ => Delivery::Failed,
        };
        let member = members.get(address).filter(|_| outcome.is_success());
        let takes_news = member.and_then(|member| member.takes_news);
        let is_futile = outbox.exchange_ended(address, delivery, takes_news == Some(true));
        let Some(member) = member else { return };

        let was_leaf = peer.is_leaf;
        peer.is_leaf = match takes_news {
            Some(takes_news) => !takes_news || member.is_full,
            None => was_leaf || is_futile,
        };
        self.is_tree_outdated |= peer.is_leaf != was_leaf;

        // One more exchange turns the new connection into a link, before a write has to wait for it.
        let may_become_link = takes_news.is_none() && members.may_reuse_connection(address);
        let is_wanted = outbox.has_branch(address) && !self.is_resting();
        if may_become_link && is_wanted && purpose != Some(Purpose::FollowUp) {
            self.follow_up(address);
        }
    }
}
