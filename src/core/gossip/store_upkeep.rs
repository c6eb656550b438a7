//! The changes to the store that follow from the membership list: whose clocks decide what has
//! expired, whose tombstone TTL applies, which tombstones need not wait for peers any more, and how
//! much a guest may write.
//!
//! The store knows no members, and the table of members knows no store. The methods here read the
//! table, and update the store.

use super::membership::{Member, Members, group};
use super::state::GossipState;
use crate::core::exchange::Summary;
use crate::core::store::{MAX_CLOCKS, Store, WallTime};

impl GossipState {
    /// Gives the store the clock of a member that we have called. The store knows an address only
    /// by its hash. Returns whether a clock has jumped.
    pub(super) fn record_clock(
        &self,
        store: &mut Store,
        address_hash: u64,
        summary: &Summary,
    ) -> bool {
        let Some(node) = summary.claimed.node else { return false };
        let Some(offset_ms) = summary.verified.clock_offset_ms else { return false };

        let mut rows = self.members.all().iter().filter(|peer| peer.node() == Some(node));
        let has_left_during_call = rows.clone().next().is_none();
        if has_left_during_call || rows.clone().any(|peer| !has_vote(&self.members, peer)) {
            return false;
        }

        // In a group so small that each clock has a vote, a process that is no longer a member
        // loses its vote.
        let voter_count = clock_voters(&self.members).count();
        if voter_count <= MAX_CLOCKS {
            let voters: Vec<u32> = clock_voters(&self.members).filter_map(Member::node).collect();
            store.peer_clocks.keep_only(&voters);
        }

        let has_jumped = store.peer_clocks.record(address_hash, node, offset_ms, voter_count);
        if let Some(is_younger) = rows.find_map(|peer| peer.process()?.is_younger) {
            store.peer_clocks.record_start(node, is_younger);
        }
        has_jumped
    }

    /// Tells the store which clocks have left, and whether there is any clock to wait for.
    fn release_clocks(&self, store: &mut Store) {
        let draining = self.members.all().iter().filter(|peer| peer.is_draining());
        for node in draining.filter_map(Member::node) {
            store.peer_clocks.record_drain(node);
        }

        let has_no_voter = clock_voters(&self.members).next().is_none();
        if has_no_voter
            && self.members.discovery.lists_us()
            && group::why_incomplete(&self.members).is_none()
        {
            store.peer_clocks.stop_waiting();
            store.peer_clocks.forget_drained_visitors();
        }

        if self.may_purge_alone() {
            store.peer_clocks.forget_visitors();
        }
    }

    /// Like [`Store::purge_expired`], but also purges the tombstones that have only been waiting
    /// for these peers.
    pub fn purge_store(&mut self, store: &mut Store, wall: WallTime) -> usize {
        self.apply_tombstone_ttl(store, store.uptime_ms(wall));
        self.release_clocks(store);
        self.release_tombstones(store);
        store.purge_expired(wall)
    }

    /// Tells the store whose tombstone TTL applies now.
    pub(super) fn apply_tombstone_ttl(&mut self, store: &mut Store, now_ms: u64) {
        let ttl_source = self.members.poll_ttl_source(store.expiry.own_ttl_ms(), now_ms);
        store.expiry.follow(ttl_source);
    }

    /// A guest may have far more room than the pods, which have to keep what it writes. While no
    /// pod answers, the last known limit stays.
    pub(super) fn limit_writes_of_guest(&self, store: &mut Store) {
        if self.lifecycle.is_guest()
            && let Some(bytes) = group::smallest_write_limit(&self.members)
        {
            store.limit_writes_to_pods(bytes);
        }
    }

    /// Tells the store which of its tombstones need not wait for peers any more.
    fn release_tombstones(&self, store: &mut Store) {
        if self.may_purge_alone() {
            store.expiry.note_alone();
            store.clear_full_flag(false);
            return;
        }

        if !group::owes_no_tombstones(&self.members) {
            store.expiry.note_others_listed();
        }
        if store.expiry.awaits_confirmation() {
            let processes = self.members.listed().map(Member::process);
            let revisions = processes.map(|known| known.map_or(0, |peer| peer.confirmed_revision));
            store.record_confirmed_by_all(revisions.min().unwrap_or(0));
        }
    }
}

fn clock_voters(members: &Members) -> impl Iterator<Item = &Member> {
    members.all().iter().filter(|member| has_vote(members, member))
}

/// A guest's clock does not count, or any Job could shift the expiry of a single replica's keys.
/// A join gives no vote either: a pod that was killed would vote beside its replacement, which
/// may have the same wrong clock.
///
/// A guest does count its own clock. So beside a single replica, a slow guest gives its writes too
/// short a TTL.
fn has_vote(members: &Members, member: &Member) -> bool {
    member.is_listed() || !(member.is_guest() || members.has_only_joined(member.address))
}
