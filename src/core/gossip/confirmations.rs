//! Which members hold our writes. The drain relies on this, and so do writes that await replicas.
//!
//! A peer *confirms* a revision of our store, and so becomes a *holder* of it, in a complete
//! exchange that we opened while the peer was not draining. A confirmation counts once per process,
//! and only while the process responds at a member's address.

use super::member::Member;
use super::members::Members;
use crate::core::store::Store;

/// How many other nodes must hold everything before a draining node exits, if that many exist.
const DRAIN_CONFIRMATIONS: usize = 2;

impl<P: Copy + Ord> Members<P> {
    /// How many other nodes count as holders of this revision, if `wanted` are needed.
    ///
    /// An unlisted node may belong to another group with the same `CLUSTER` name. So it counts only
    /// in the place of a listed node that is missing or cannot take the writes.
    pub fn confirmations(&self, revision: u64, wanted: usize) -> usize {
        let holds = |member: &Member<P>| self.holds(member, revision);
        let all_holders = self.count_nodes(&holds);
        let listed_holders = self.count_nodes(&|member| member.is_listed && holds(member));
        if listed_holders == all_holders {
            return all_holders;
        }

        let listed_able =
            self.count_nodes(&|member| member.is_listed && self.can_hold(member, revision));
        let places_for_unlisted = wanted.saturating_sub(listed_able);
        all_holders.min(listed_holders + places_for_unlisted)
    }

    /// The members that are not known to hold this revision. An unlisted member is waited for only
    /// while it responds.
    pub fn lacking(&self, revision: u64) -> impl Iterator<Item = P> + '_ {
        self.all()
            .iter()
            .filter(|member| member.is_listed || self.staying_process(member).is_some())
            .filter(move |member| !self.holds(member, revision) || self.needs_probe(member))
            .map(|member| member.address)
    }

    /// Whether every other pod holds this revision, going by a current list of pods.
    pub fn all_hold(&self, revision: u64, now_ms: u64) -> bool {
        let is_list_known = self.why_incomplete().is_none() && self.discovery.is_fresh(now_ms);
        let lists_anybody = self.discovery.lists_us() || self.listed().next().is_some();
        is_list_known && lists_anybody && self.lacking(revision).next().is_none()
    }

    /// Whether enough nodes hold this revision for us to exit: two, or else all that stay and have
    /// room. At least one holder is needed, even if all members are draining too.
    pub fn have_taken_over(&self, revision: u64) -> bool {
        let needs_no_more = |member: &Member<P>| {
            self.process(member).is_some_and(|process| process.is_draining)
                || self.has_taken_what_fits(member, revision)
                || self.holds(member, revision)
        };
        match self.confirmations(revision, DRAIN_CONFIRMATIONS) {
            0 => false,
            holders => holders >= DRAIN_CONFIRMATIONS || self.all().iter().all(needs_no_more),
        }
    }

    /// Tells the store which of its tombstones need not wait for peers any more.
    pub fn release_tombstones(&self, store: &mut Store) {
        if self.is_nobody_else() {
            store.note_alone();
        } else if store.awaits_confirmation() {
            let revisions = self.listed().map(|member| match self.process(member) {
                Some(process) => process.confirmed_revision,
                None => 0,
            });
            store.record_confirmed_by_all(revisions.min().unwrap_or(0));
        }
    }

    /// How many changes up to this revision no other node is known to hold.
    pub fn unconfirmed(&self, revision: u64) -> u64 {
        let staying = self.all().iter().filter_map(|member| self.staying_process(member));
        let confirmed = staying.map(|process| process.confirmed_revision).max();
        revision.saturating_sub(confirmed.unwrap_or(0))
    }

    fn holds(&self, member: &Member<P>, revision: u64) -> bool {
        let Some(process) = self.staying_process(member) else { return false };

        // A process that responds for the first time may be the replacement of a holder that was
        // killed. So a holder counts only if it has responded since the last newcomer appeared.
        let is_still_there =
            member.responded_in_call.is_some_and(|call| call >= self.last_newcomer_call);
        is_still_there && process.confirmed_revision >= revision
    }

    /// Whether the member holds this revision, or can be expected to confirm it.
    fn can_hold(&self, member: &Member<P>, revision: u64) -> bool {
        let may_confirm = !self.is_gone(member) && !self.has_taken_what_fits(member, revision);
        may_confirm || self.holds(member, revision)
    }

    /// Whether the member is full, and has taken all of this revision that it has room for.
    fn has_taken_what_fits(&self, member: &Member<P>, revision: u64) -> bool {
        self.staying_process(member).is_some_and(|process| process.filled_revision >= revision)
    }

    /// How many different processes the matching members are. A member that has never responded
    /// counts as a process of its own.
    fn count_nodes(&self, matches: &dyn Fn(&Member<P>) -> bool) -> usize {
        let mut nodes: Vec<u64> = Vec::new();
        let mut unknown = 0;
        for member in self.all().iter().filter(|member| matches(member)) {
            match member.node {
                Some(node) => nodes.push(node.into()),
                None => unknown += 1,
            }
        }

        nodes.sort_unstable();
        nodes.dedup();
        nodes.len() + unknown
    }
}
