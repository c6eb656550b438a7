//! The scheduler's table of addresses: which to contact, and a [`Peer`] for each one contacted.
//!
//! An address is *active* if DNS lists it or it is an [acquaintance](super::acquaintances), and it
//! is not one of our own.

use super::events::Outcome;
use super::peer::{Peer, SETTLED_MS, Transition};

pub(super) struct Peers<P> {
    /// The addresses at which others are known to reach us.
    pub own: Vec<P>,
    /// What DNS lists, including our own addresses. Sorted.
    listed: Vec<P>,
    /// Whom to contact even if DNS does not list them.
    pub acquaintances: Vec<P>,
    /// Whom to contact, as of the last [`Peers::refresh_active`]. Sorted.
    pub active: Vec<P>,
    /// Sorted by address.
    records: Vec<(P, Peer)>,
}

impl<P: Copy + Ord> Peers<P> {
    pub fn new() -> Self {
        Self {
            own: Vec::new(),
            listed: Vec::new(),
            acquaintances: Vec::new(),
            active: Vec::new(),
            records: Vec::new(),
        }
    }

    pub fn get(&self, address: &P) -> Option<&Peer> {
        let (_, peer) = &self.records[self.search(address).ok()?];
        Some(peer)
    }

    pub fn get_or_add(&mut self, address: P) -> &mut Peer {
        let index = self.search(&address).unwrap_or_else(|index| {
            self.records.insert(index, (address, Peer::default()));
            index
        });
        let (_, peer) = &mut self.records[index];
        peer
    }

    /// The index at which the address has its record, or else would have it.
    fn search(&self, address: &P) -> Result<usize, usize> {
        self.records.binary_search_by_key(address, |(address, _)| *address)
    }

    pub fn set_listed(&mut self, mut listed: Vec<P>) {
        listed.sort_unstable();
        listed.dedup();

        for (address, peer) in &mut self.records {
            let was_listed = self.listed.binary_search(address).is_ok();
            let is_listed = listed.binary_search(address).is_ok();
            if was_listed && !is_listed {
                // If the address comes back, it may be another pod's.
                peer.reset();
            }
        }
        self.listed = listed;
    }

    /// Recomputes whom to contact, and returns whether that has changed.
    pub fn refresh_active(&mut self) -> bool {
        let mut active = [&self.listed[..], &self.acquaintances].concat();
        active.retain(|address| !self.is_own(address));
        active.sort_unstable();
        active.dedup();

        let has_changed = active != self.active;
        self.active = active;
        has_changed
    }

    /// Records how an exchange that we opened has ended.
    pub fn record(&mut self, address: P, outcome: Outcome, now_ms: u64) {
        self.get_or_add(address).record(outcome, now_ms);
        if outcome == Outcome::OwnAddress && self.own.is_empty() {
            self.own.push(address);
        }
    }

    pub fn end_back_off(&mut self, address: P) {
        if self.get(&address).is_some() {
            self.get_or_add(address).back_off.reset();
        }
    }

    fn is_own(&self, address: &P) -> bool {
        self.own.contains(address) || self.get(address).is_some_and(|peer| peer.is_own)
    }

    pub fn lists_us(&self) -> bool {
        self.listed.iter().any(|address| self.is_own(address))
    }

    pub fn is_listed(&self, address: &P) -> bool {
        self.listed.binary_search(address).is_ok()
    }

    pub fn is_active(&self, address: &P) -> bool {
        self.active.binary_search(address).is_ok()
    }

    pub fn is_responsive(&self, address: &P) -> bool {
        self.get(address).is_some_and(Peer::is_responsive)
    }

    pub fn is_backed_off(&self, address: &P, now_ms: u64) -> bool {
        self.get(address).is_some_and(|peer| now_ms < peer.back_off.until_ms())
    }

    /// Whether the peer can be relied on to pass news on. A peer that was never contacted can.
    pub fn may_forward(&self, address: &P) -> bool {
        self.get(address).is_none_or(Peer::may_forward)
    }

    /// The active peers in the order of their addresses, as a ring that begins after our own.
    pub fn ring(&self) -> impl Iterator<Item = P> + '_ {
        let start = match self.own.last() {
            Some(own) => self.active.partition_point(|address| address < own),
            None => 0,
        };
        let (before, after) = self.active.split_at(start);
        after.iter().chain(before).copied()
    }

    /// The address by which others place us in their trees: the lowest of ours that DNS lists.
    pub fn own_place(&self) -> Option<P> {
        let listed = self.listed.iter().find(|address| self.is_own(address));
        listed.or(self.own.last()).copied()
    }

    /// The free peer whose incomplete exchange is continued next. Peers take turns: the one with
    /// the fewest incomplete exchanges goes first.
    pub fn next_to_continue(&self, is_free: impl Fn(&P) -> bool) -> Option<P> {
        self.records
            .iter()
            .filter(|(_, peer)| peer.needs_continuation())
            .filter(|(address, _)| self.is_active(address) && is_free(address))
            .min_by_key(|(_, peer)| peer.incomplete_exchanges)
            .map(|(address, _)| *address)
    }

    /// The active peers that have begun to fail, but not for long enough to be reported.
    pub fn suspects(&self) -> impl Iterator<Item = P> + '_ {
        self.records
            .iter()
            .filter(|(address, peer)| peer.is_suspect() && self.is_active(address))
            .map(|(address, _)| *address)
    }

    /// What has changed since the last call. Drops the records of addresses that have left.
    pub fn take_transitions(&mut self, now_ms: u64) -> Vec<(Transition, P)> {
        let mut transitions = Vec::new();
        self.records.retain_mut(|(address, peer)| {
            if self.acquaintances.contains(address) || self.listed.binary_search(address).is_ok() {
                if let Some(transition) = peer.take_transition() {
                    transitions.push((transition, *address));
                }
                return true;
            }

            let unlisted_for_ms = peer.note_unlisted(now_ms);
            let has_left = unlisted_for_ms >= SETTLED_MS;
            if has_left && peer.was_reported() {
                transitions.push((Transition::Left, *address));
            }
            !has_left
        });
        transitions
    }
}
