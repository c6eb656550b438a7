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

/// How many other pods must hold a write: the value of the `replicas` parameter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaCount {
    /// This many, no matter which.
    AtLeast(usize),
    /// Every pod that DNS lists.
    All,
    /// The pods that are serving, and those that answer, unless they have drained.
    Ready,
}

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

    /// Whether the wanted pods hold this revision. `all` and `ready` go by a current list of pods.
    pub fn is_replicated(&self, wanted: ReplicaCount, revision: u64, now_ms: u64) -> bool {
        if let ReplicaCount::AtLeast(wanted) = wanted {
            return self.confirmations(revision, wanted) >= wanted;
        }
        if self.lacking(wanted, revision, now_ms).next().is_some() {
            return false;
        }

        // A pod that reaches nobody cannot tell whether the others are dead or it is cut off.
        let is_alone = self.discovery.lists_us() && self.listed().next().is_none();
        let has_holder = self.all().iter().any(|member| self.holds(member, revision));
        let is_anybody_listed = self.discovery.lists_us() || self.listed().next().is_some();

        let is_list_known = self.why_incomplete().is_none() && self.discovery.is_fresh(now_ms);
        is_list_known && is_anybody_listed && (is_alone || has_holder)
    }

    /// The members for which a write waits that wants all pods, or all ready ones.
    pub fn lacking(
        &self,
        wanted: ReplicaCount,
        revision: u64,
        now_ms: u64,
    ) -> impl Iterator<Item = P> + '_ {
        self.all()
            .iter()
            .filter(move |member| !self.holds(member, revision) || self.needs_probe(member))
            .filter(move |member| match wanted {
                ReplicaCount::Ready => self.may_be_serving(member, now_ms),
                // An unlisted member is waited for only while it responds.
                _ => member.is_listed || member.staying_process().is_some(),
            })
            .map(|member| member.address)
    }

    /// Whether the member answers, or else may be serving its application out of our reach.
    fn may_be_serving(&self, member: &Member<P>, now_ms: u64) -> bool {
        if member.is_draining() {
            return false;
        }
        if !member.is_silent() {
            return true;
        }

        // After a roll-out, a cache lists pods that had left before this one could meet them.
        let may_have_left = member.process.is_none() && self.may_ready_list_predate_us(now_ms);
        let is_vouched_for = member.is_listed || self.discovery.lists_as_ready(member.address);
        is_vouched_for && !may_have_left && !self.is_known_not_to_serve(member, now_ms)
    }

    /// Whether every member that answers promptly has been told that this node is draining.
    pub(super) fn know_of_our_drain(&self) -> bool {
        self.all().iter().all(|member| {
            let knows = member.process.as_ref().is_some_and(|process| process.knows_of_our_drain);
            knows || member.is_draining() || member.is_silent() || member.is_late
        })
    }

    /// Whether enough nodes hold this revision for us to exit: two, or else all that stay and have
    /// room. At least one holder is needed, even if all members are draining too.
    pub fn have_taken_over(&self, revision: u64) -> bool {
        let needs_no_more = |member: &Member<P>| {
            member.is_draining()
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
        if self.is_alone() {
            store.peer_clocks.stop_waiting();
        }

        if self.is_nobody_else() {
            store.note_alone();
        } else if store.awaits_confirmation() {
            let revisions = self.listed().map(|member| match &member.process {
                Some(process) => process.confirmed_revision,
                None => 0,
            });
            store.record_confirmed_by_all(revisions.min().unwrap_or(0));
        }
    }

    /// How many changes up to this revision no other node is known to hold.
    pub fn unconfirmed(&self, revision: u64) -> u64 {
        let staying = self.all().iter().filter_map(Member::staying_process);
        let confirmed = staying.map(|process| process.confirmed_revision).max();
        revision.saturating_sub(confirmed.unwrap_or(0))
    }

    fn holds(&self, member: &Member<P>, revision: u64) -> bool {
        let Some(process) = member.staying_process() else { return false };

        // A process that responds for the first time may be the replacement of a holder that was
        // killed. So a holder counts only if it has responded since the last newcomer appeared.
        let is_still_there = member.has_responded_since(self.newcomer_response);
        is_still_there && process.confirmed_revision >= revision
    }

    /// Whether the member holds this revision, or can be expected to confirm it.
    fn can_hold(&self, member: &Member<P>, revision: u64) -> bool {
        let may_confirm = !member.is_gone() && !self.has_taken_what_fits(member, revision);
        may_confirm || self.holds(member, revision)
    }

    /// Whether the member is full, and has taken all of this revision that it has room for.
    fn has_taken_what_fits(&self, member: &Member<P>, revision: u64) -> bool {
        member.staying_process().is_some_and(|process| process.filled_revision >= revision)
    }

    /// How many different processes the matching members are. A member that has never responded
    /// counts as a process of its own.
    fn count_nodes(&self, matches: &dyn Fn(&Member<P>) -> bool) -> usize {
        let mut nodes: Vec<u64> = Vec::new();
        let mut unknown = 0;
        for member in self.all().iter().filter(|member| matches(member)) {
            match member.node() {
                Some(node) => nodes.push(node.into()),
                None => unknown += 1,
            }
        }

        nodes.sort_unstable();
        nodes.dedup();
        nodes.len() + unknown
    }
}
