//! What a node records when an exchange has succeeded. The daemon and the simulator share this.
//!
//! In the daemon, each part of the node's state has a lock of its own. So there is one step for
//! each part, to be called in the order of this file. A step that must not hold a lock throughout
//! takes a function that acquires the lock.

use super::events::Event;
use super::member::Member;
use super::members::Members;
use super::recovery::Recovery;
use crate::core::exchange::Summary;
use crate::core::store::{LastComplete, MAX_CLOCKS, Store};
use std::ops::DerefMut;

/// An exchange that has succeeded.
pub struct FinishedExchange<'a, P> {
    /// The member that we called, if we opened the exchange.
    pub contacted: Option<P>,
    pub summary: &'a Summary,
}

/// What an exchange that we opened has shown of the peer's clock.
pub struct ClockReading<P> {
    address: P,
    node: u32,
    offset_ms: i64,
    /// How many members there are, and so how many clocks to expect.
    member_count: usize,
    /// The members' process ids, in a group so small that each clock has a vote.
    voters: Option<Vec<u32>>,
}

impl<P: Copy + Ord> FinishedExchange<'_, P> {
    /// Ends the node's isolation, if the exchange was complete and we opened it.
    ///
    /// This step comes first, because the next may end the node's [return](super::recovery) from
    /// an absence. If the node still counted as isolated then, another thread could begin a new
    /// return.
    pub fn update_isolation<L: DerefMut<Target = LastComplete>>(
        &self,
        lock_last_complete: impl FnOnce() -> L,
    ) {
        let summary = self.summary;
        if summary.is_complete() && self.contacted.is_some() {
            lock_last_complete().record(summary.began_at_uptime_ms, summary.began_at_wall_ms);
        }
    }

    /// Records what the exchange has shown of the peer, and what that means for the node's return.
    /// Returns the reading of the peer's clock, if there is one.
    pub fn update_members<R: DerefMut<Target = Recovery>>(
        &self,
        members: &mut Members<P>,
        lock_recovery: impl FnOnce() -> R,
        uptime_ms: u64,
    ) -> Option<ClockReading<P>> {
        members.record_exchange(self.contacted, self.summary, uptime_ms);

        let is_trusted = self.contacted.is_some_and(|address| members.is_listed(address));
        lock_recovery().record_exchange(members, is_trusted, self.summary);

        let member_count = members.all().len();
        let ids = members.all().iter().filter_map(Member::node);
        Some(ClockReading {
            address: self.contacted?,
            node: self.summary.peer?,
            offset_ms: self.summary.clock_offset_ms?,
            member_count,
            voters: (member_count <= MAX_CLOCKS).then(|| ids.collect()),
        })
    }
}

impl<P> ClockReading<P> {
    /// Adds the reading to the store's peer clocks, which know an address only by its hash. Returns
    /// the event for the scheduler if a clock has jumped.
    pub fn update_store(&self, store: &mut Store, hash: fn(&P) -> u64) -> Option<Event<P>> {
        if let Some(voters) = &self.voters {
            store.peer_clocks.keep_only(voters);
        }

        let address = hash(&self.address);
        let was_set =
            store.peer_clocks.record(address, self.node, self.offset_ms, self.member_count);
        was_set.then_some(Event::ClockWasSet)
    }
}
