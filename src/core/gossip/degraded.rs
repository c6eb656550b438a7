//! The state of a node that cannot be sure that it has the map.
//!
//! A timeout makes a node ready, but gives it no keys. So each timeout begins a *doubt*, and a node
//! that fetches the store of a doubting peer inherits that doubt. It ends on evidence:
//!
//! - The node has fetched the store of a peer that has the map.
//! - The node has been compared with every pod, and knows of no other place where keys could be.
//!
//! Otherwise it ends an hour after the first timeout. If several nodes doubt, the one that began
//! first decides for all, since the others may not have seen the pods that it has missed.

use super::member::{Member, Process, Release};
use super::members::Members;
use crate::core::wire::Claim;

/// After this time a node stops saying that keys may be missing: their pods will not come back.
pub const MAX_DEGRADED_MS: u64 = 3_600_000;

/// A peer's doubt counts as an earlier one only by this margin. Otherwise a node could inherit its
/// own doubt back, since no two clocks run at the same rate.
const SAME_ORIGIN_MS: u64 = 1_000;

#[derive(Clone, Copy)]
pub(super) struct Degraded {
    grounds: Grounds,
    /// The uptime at which the doubt expires.
    ends_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Grounds {
    /// DNS has until this uptime to say whether there are other pods.
    Undecided {
        until_ms: u64,
    },
    /// Nothing suggests that keys are missing. Such a doubt is no problem, and is not inherited. It
    /// only keeps the node from claiming the map.
    None,
    Found(Cause),
}

/// Why a node may lack keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A listed pod has not answered yet.
    UnreachedPod,
    /// A listed pod cannot read its volume.
    UnreadFiles,
    /// A pod that has not answered was serving, or may have been deleted.
    MissedPod,
    /// DNS did not say which pods there were.
    SilentDns,
    /// The keys have come from a pod, or from a file, that was in doubt.
    Inherited,
}

/// How a doubt has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// A peer has given the map.
    MapFetched,
    /// No pod has more, or the hour is over.
    NothingToFetch,
}

// How a doubt begins.
impl Degraded {
    /// The doubt of a node that becomes ready now, and has fetched the map from nobody. DNS has
    /// until `answer_due_ms` for its first answer.
    pub fn begin(answer_due_ms: u64, now_ms: u64) -> Self {
        let grounds = Grounds::Undecided { until_ms: answer_due_ms };
        Self { grounds, ends_ms: now_ms + MAX_DEGRADED_MS }
    }

    /// The doubt of a node that is not ready yet, if a serving pod is out of its reach, or a pod
    /// has left unreached. A newer node may never see that pod, and would conclude that there is no
    /// map.
    pub fn while_waiting<P: Copy + Ord>(members: &Members<P>, now_ms: u64) -> Option<Self> {
        let is_missed = |address| members.get(address).is_some_and(Member::is_missed);
        let is_map_out_of_reach =
            members.has_missed_pod() || members.discovery.ready_addresses().any(is_missed);

        let grounds = Grounds::Found(Cause::UnreachedPod);
        is_map_out_of_reach.then_some(Self { grounds, ends_ms: now_ms + MAX_DEGRADED_MS })
    }

    /// The doubt that a peer or a file had at `then_ms`, with `left_ms` to go.
    pub fn inherit(left_ms: u64, then_ms: u64) -> Self {
        let grounds = Grounds::Found(Cause::Inherited);
        Self { grounds, ends_ms: then_ms + left_ms.min(MAX_DEGRADED_MS) }
    }

    /// The earliest current doubt among the peers whose stores the node has fetched.
    pub fn of_peers<P: Copy + Ord>(members: &Members<P>, now_ms: u64) -> Option<Self> {
        let states = fetched_processes(members).filter_map(|process| match process.claim {
            Claim::Degraded { left_ms } => Some(Self::inherit(left_ms, process.responded_ms)),
            Claim::Starting | Claim::Unread | Claim::Whole => None,
        });
        states
            .filter(|degraded| degraded.left_ms(now_ms) > 0)
            .min_by_key(|degraded| degraded.ends_ms)
    }

    /// Whether this inherited doubt takes the place of the node's `own`.
    pub fn replaces(self, own: Self) -> bool {
        own.cause().is_none() || self.ends_ms + SAME_ORIGIN_MS < own.ends_ms
    }
}

// How a doubt goes on, and ends.
impl Degraded {
    /// Why keys may be missing, if there is a reason to think so.
    pub fn cause(self) -> Option<Cause> {
        match self.grounds {
            Grounds::Found(cause) => Some(cause),
            Grounds::Undecided { .. } | Grounds::None => None,
        }
    }

    pub fn left_ms(self, now_ms: u64) -> u64 {
        self.ends_ms.saturating_sub(now_ms)
    }

    /// Weighs what a ready node knows now. Returns how the doubt has ended, if it has.
    pub fn follow<P: Copy + Ord>(
        &mut self,
        members: &Members<P>,
        has_restored_map: bool,
        now_ms: u64,
    ) -> Option<End> {
        if let Grounds::Undecided { until_ms } = self.grounds {
            if !members.discovery.is_answered() && now_ms < until_ms {
                return None;
            }
            self.grounds = find_cause(members).map_or(Grounds::None, Grounds::Found);
        }
        if self.awaits_listed_pods() && members.has_missed_pod() {
            self.grounds = Grounds::Found(Cause::MissedPod);
        }

        let is_nothing_elsewhere = self.awaits_listed_pods() && !has_unread_files(members);
        let is_complete = members.are_all_compared() && (has_restored_map || is_nothing_elsewhere);

        if fetched_processes(members).any(|process| self.is_ended_by(process)) {
            Some(End::MapFetched)
        } else if is_complete || self.left_ms(now_ms) == 0 {
            Some(End::NothingToFetch)
        } else {
            None
        }
    }

    /// Stops saying that keys may be missing, without claiming the map.
    pub fn drop_cause(&mut self) {
        self.grounds = Grounds::None;
    }

    /// Whether all pods that may have the keys are still listed, so that they can yet turn up.
    fn awaits_listed_pods(self) -> bool {
        matches!(self.cause(), None | Some(Cause::UnreachedPod | Cause::UnreadFiles))
    }

    fn is_ended_by(self, peer: &Process) -> bool {
        let is_believable = match peer.release {
            Release::Current | Release::Earlier { is_older: true } => true,
            // Such a peer may claim the map for having met us.
            Release::Unknown | Release::Earlier { is_older: false } => self.cause().is_none(),
        };
        peer.claim == Claim::Whole && is_believable
    }
}

/// Why a node that has fetched the map from nobody may lack keys, if it may.
fn find_cause<P: Copy + Ord>(members: &Members<P>) -> Option<Cause> {
    let is_any_unreached = members.listed().any(|member| !member.is_compared());
    let is_any_serving = members.unreached_serving().next().is_some();

    // After an outdated answer, the node would not notice that an unreached pod is deleted.
    let may_go_unnoticed = is_any_unreached && !members.is_list_credible();
    if members.has_missed_pod() || is_any_serving || may_go_unnoticed {
        Some(Cause::MissedPod)
    } else if is_any_unreached {
        Some(Cause::UnreachedPod)
    } else if has_unread_files(members) {
        Some(Cause::UnreadFiles)
    } else if members.discovery.is_silent() && !members.are_all_compared() {
        Some(Cause::SilentDns)
    } else {
        None
    }
}

fn has_unread_files<P: Copy + Ord>(members: &Members<P>) -> bool {
    fetched_processes(members).any(|process| process.claim == Claim::Unread)
}

/// The processes whose stores this node has fetched, even if they are gone by now.
fn fetched_processes<P: Copy + Ord>(members: &Members<P>) -> impl Iterator<Item = &Process> {
    members.all().iter().filter_map(Member::fetched_process)
}
