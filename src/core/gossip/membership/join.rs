//! The *join*: before a new pod serves, it makes sure that its peers push their writes to it, and
//! that `replicas=ready` waits for it. DNS cannot do that, since a cache hides the pod for a while.
//!
//! Readiness waits for the pods that are known to be there, however distant they are. It waits only
//! a second more for the other addresses, since DNS may list any number of dead ones.
//!
//! Once the pod has the map, it runs two exchanges with each member, and with each pod that those
//! members name. It calls them all at once. Of the two exchanges:
//!
//! 1. The first tells the peer that the pod is there, and has the map. But the peer records that
//!    only after the exchange, and may confirm a write without the pod until then.
//! 2. The second follows on the same connection, and so after that record. It fetches any such
//!    write. It also names the pods that the peer has recorded by then, so of two pods that join at
//!    the same time, at least one learns of the other.
//!
//! A Job without `GUEST` joins like a pod. So a new pod's clock and tombstone TTL count only once
//! DNS lists the pod, or is evidently out of date.
//!
//! The join has these known limits:
//!
//! - A join that readiness no longer waits for goes on while the pod serves: after ten seconds, or
//!   if only addresses are left that no peer has named.
//! - If the first call between two pods is lost, their writes can skip each other until the next
//!   call, a second or two later.
//! - A write whose pod stops, or is cut off, in the middle of a join can reach the new pod only
//!   with the next round.
//! - A peer names 48 pods, and remembers 64 new ones. In a larger group, or with a larger surge,
//!   two new pods may not meet before DNS lists them.
//! - A new pod that is killed delays writes by one failed call, and one that cannot be called, as
//!   behind NAT, by three.
//! - Pods that have booted beside a dead pod withhold their keys from their first new peer for up
//!   to 5 s. Their writes can get 504 meanwhile.
//! - After a quick rollout, a second DNS server may list a pod whose drain no running pod has seen.
//!   Until that cache expires, the pod counts as unreachable: `replicas=ready` gets 504, and a
//!   drain to a single pod runs out of time.

use super::member::Member;
use crate::core::exchange::Summary;

const EXCHANGES_WITH_EACH: u8 = 2;

/// How far this node has come with its own join.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Join {
    /// The node is still looking for the map.
    NotBegun,
    /// The calls from this number on count.
    Calling { first_call: u64 },
    /// The join never begins again. A node that does not depend on a DNS cache starts here.
    Over,
}

impl Join {
    /// Begins the join of a node that is ready, and ends the join once no member is left to tell.
    pub fn advance(&mut self, members: &[Member], next_call: u64) {
        if *self == Self::NotBegun {
            *self = Self::Calling { first_call: next_call };
        }
        if self.is_calling() && !members.iter().any(|member| self.awaits(member)) {
            *self = Self::Over;
        }
    }

    pub fn is_calling(self) -> bool {
        matches!(self, Self::Calling { .. })
    }

    /// Whether the join needs another exchange with this member.
    pub fn awaits(self, member: &Member) -> bool {
        // One peer may report the drain of a former pod, while another names the successor.
        let seems_gone =
            if member.join.is_named() { member.is_suspect() } else { member.seems_gone() };
        self.is_calling() && member.join.exchanges() < EXCHANGES_WITH_EACH && !seems_gone
    }

    /// Whether the join awaits this member, and a pod is known to be there. A pod that is busy, or
    /// withholds records, may hold a confirmed write that this node lacks.
    pub fn expects_answer_of(self, member: &Member) -> bool {
        let has_answered = member.is_alive() || member.plan.has_unfinished_calls();
        let is_there = has_answered || member.join.is_named() || member.join.joined_ms().is_some();
        self.awaits(member) && is_there
    }

    /// Whether a successful call to this member counts toward the join: it must have begun during
    /// the join, and have fetched all that it could.
    pub fn counts_response(self, member: &Member, summary: &Summary) -> bool {
        let Self::Calling { first_call } = self else { return false };

        let has_fetched = summary.verified.has_all_of_peer || summary.is_either_side_full();
        has_fetched && member.plan.asked().call >= first_call
    }
}
