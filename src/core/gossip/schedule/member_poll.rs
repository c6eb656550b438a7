//! The calls to all members that a start, a write, a drain or a rejoin waits for.
//!
//! Each member is asked once for what the waiters need. For as long as the wait lasts, all members
//! are then asked again and again. That repeats calls which have not helped, and notices members
//! that have died since they answered.
//!
//! The pause before they are asked again counts from the last of their first answers. Any earlier,
//! the repeated calls would keep the connections to distant peers busy when the next write comes.
//! That write would wait two round trips, which is long enough to repeat the calls once more.

use super::calls::OpenCalls;
use crate::core::gossip::membership::{Awaited, Member, Members, SyncPoint};

/// How often all members are asked again.
const ASK_AGAIN_MS: u64 = 200;

/// While writes wait, that interval is at least this long for each member that answers. So a write
/// that waits in vain costs a large group no more processor time than a small one.
const ASK_AGAIN_MS_PER_MEMBER: u64 = 8;

/// How urgently the node needs an exchange with every member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SyncDemand {
    #[default]
    None,
    /// The node is starting, or a write waits for replicas.
    Normal,
    /// The node is draining or is rejoining, and cannot wait for a back-off to end.
    LastChance,
}

#[derive(Default)]
pub(super) struct MemberPoll {
    pub demand: SyncDemand,
    /// What the waiters need. Its sync point never goes back.
    pub awaited: Awaited,
    /// The first call since the demand changed, or since the members changed.
    first_call: u64,
    /// The first call since all members were last asked again.
    first_repeated_call: u64,
    again_at_ms: u64,
}

impl MemberPoll {
    /// Records the demand, and what it is for. Returns whether all members are asked anew.
    pub fn set_demand(
        &mut self,
        demand: SyncDemand,
        awaited: Awaited,
        members: &Members,
        calls: &OpenCalls,
        now_ms: u64,
    ) -> bool {
        let next_call = members.next_call();
        debug_assert!(awaited.sync_point.call <= next_call, "the next call satisfies any waiter");

        let sync_point = self.awaited.sync_point.join(awaited.sync_point);
        self.awaited = Awaited { sync_point, ..awaited };

        if demand != self.demand {
            self.demand = demand;
            self.start_over(next_call);
        }
        if self.again_at_ms(calls).is_none_or(|again_at_ms| now_ms < again_at_ms) {
            return false;
        }

        self.first_repeated_call = next_call;
        self.again_at_ms = now_ms + self.interval_ms(members);
        true
    }

    /// Restarts the pause before all members are asked again.
    pub fn note_first_answer(&mut self, members: &Members, now_ms: u64) {
        if self.demand == SyncDemand::Normal {
            self.again_at_ms = now_ms + self.interval_ms(members);
        }
    }

    fn interval_ms(&self, members: &Members) -> u64 {
        let is_for_writes = self.demand == SyncDemand::Normal && self.awaited.peers > 0;
        if !is_for_writes {
            return ASK_AGAIN_MS;
        }

        let answering = members.all().iter().filter(|member| member.is_alive()).count();
        ASK_AGAIN_MS.max(answering as u64 * ASK_AGAIN_MS_PER_MEMBER)
    }

    /// Makes all members equally overdue, whatever they have answered so far.
    pub fn start_over(&mut self, next_call: u64) {
        self.first_call = next_call;
        self.again_at_ms = 0;
    }

    /// Whether the member has yet to be asked for what the waiters need.
    fn is_unasked(&self, member: &Member, members: &Members) -> bool {
        let SyncPoint { call, revision } = self.awaited.sync_point;
        let asked = member.plan.asked();
        let is_behind = asked.call < call.max(self.first_call) || asked.revision < revision;

        // A confirmation counts only if its member has responded after the latest new process did,
        // since that process may have replaced the member.
        let is_outdated = member.is_alive() && !members.is_still_there(member);
        is_behind || is_outdated
    }

    /// Whether somebody waits, and a call to the member would be the first on their behalf.
    pub fn wants_first_call(&self, member: &Member, members: &Members) -> bool {
        self.demand != SyncDemand::None && self.is_unasked(member, members)
    }

    /// Whether the member has yet to be asked, for the first time or again.
    pub fn wants_call(&self, member: &Member, members: &Members) -> bool {
        let is_due_again = member.plan.asked().call < self.first_repeated_call;
        self.demand != SyncDemand::None && (is_due_again || self.is_unasked(member, members))
    }

    /// Whether a call to the member is wanted, and can be expected to bring the wait nearer to its
    /// end. Other calls only check that nothing has changed.
    pub fn wants_urgent_call(&self, member: &Member, members: &Members) -> bool {
        let may_yet_confirm = member.is_alive() && self.lacks_confirmation_of(member);
        self.wants_call(member, members) && (may_yet_confirm || self.is_unasked(member, members))
    }

    /// Whether a write or a drain waits, and the member neither has confirmed it nor is unable to.
    pub fn lacks_confirmation_of(&self, member: &Member) -> bool {
        let is_pending = member.process().is_none_or(|process| {
            let is_able = !process.is_full && !process.is_draining;
            is_able && process.confirmed_revision < self.awaited.sync_point.revision
        });
        self.awaited.peers > 0 && is_pending
    }

    /// A member's place in the queue. Those that were called longest ago come first, so everybody
    /// is called before anybody is called again.
    pub fn place(&self, asked: SyncPoint) -> u64 {
        (asked.call + 1).max(self.first_call)
    }

    /// When all members are asked again. A first answer that is overdue does not put that off.
    pub fn again_at_ms(&self, calls: &OpenCalls) -> Option<u64> {
        match self.demand {
            SyncDemand::None => None,
            SyncDemand::Normal if calls.expect_first_answer() => None,
            SyncDemand::Normal | SyncDemand::LastChance => Some(self.again_at_ms),
        }
    }
}
