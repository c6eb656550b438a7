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

use super::member::{Process, Release};
use super::members::Members;
use crate::core::wire::Claim;

/// After this time a node stops saying that keys may be missing: their pods will not come back.
pub const MAX_DOUBT_MS: u64 = 3_600_000;

/// A peer's doubt counts as an earlier one only by this margin. Otherwise a node could inherit its
/// own doubt back, since no two clocks run at the same rate.
const SAME_DOUBT_MS: u64 = 1_000;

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

#[derive(Clone, Copy)]
pub(super) struct Doubt {
    /// `None` if nothing suggests that there ever was a map. Such a doubt is no problem, and is not
    /// inherited. It only keeps the node from claiming the map.
    pub cause: Option<Cause>,
    /// The uptime at which the doubt expires.
    pub ends_ms: u64,
}

impl Doubt {
    /// A doubt whose hour begins now.
    pub fn begin(cause: Option<Cause>, now_ms: u64) -> Self {
        Self { cause, ends_ms: now_ms + MAX_DOUBT_MS }
    }

    /// The doubt that a peer or a file had at `then_ms`, with `left_ms` to go.
    pub fn inherit(left_ms: u64, then_ms: u64) -> Self {
        Self { cause: Some(Cause::Inherited), ends_ms: then_ms + left_ms.min(MAX_DOUBT_MS) }
    }

    /// The earliest current doubt among the peers whose stores the node has fetched.
    pub fn of_peers<P: Copy + Ord>(members: &Members<P>, now_ms: u64) -> Option<Self> {
        let doubts = members.fetched_processes().filter_map(|process| match process.claim {
            Claim::Doubted { left_ms } => Some(Self::inherit(left_ms, process.responded_ms)),
            Claim::Starting | Claim::Unread | Claim::Whole => None,
        });
        doubts.filter(|doubt| !doubt.has_expired(now_ms)).min_by_key(|doubt| doubt.ends_ms)
    }

    pub fn has_expired(self, now_ms: u64) -> bool {
        now_ms >= self.ends_ms
    }

    /// Whether this doubt takes the place of the node's `own`.
    pub fn replaces(self, own: Self) -> bool {
        own.cause.is_none() || self.ends_ms + SAME_DOUBT_MS < own.ends_ms
    }

    /// Whether the node has fetched the store of a peer that has the map.
    pub fn is_ended_by_peer<P: Copy + Ord>(self, members: &Members<P>) -> bool {
        let is_believable = |process: &Process| match process.release {
            Release::Current | Release::Earlier { is_older: true } => true,
            // Such a peer may claim the map for having met us.
            Release::Unknown | Release::Earlier { is_older: false } => self.cause.is_none(),
        };

        let mut processes = members.fetched_processes();
        processes.any(|process| process.claim == Claim::Whole && is_believable(process))
    }

    /// Whether all pods that may have the keys are still listed, so that they can yet turn up.
    pub fn awaits_listed_pods(self) -> bool {
        matches!(self.cause, None | Some(Cause::UnreachedPod | Cause::UnreadFiles))
    }
}

impl Cause {
    /// Why a node that has fetched the map from nobody may lack keys, if it may.
    pub(super) fn find<P: Copy + Ord>(members: &Members<P>) -> Option<Self> {
        let is_any_unreached = members.listed().any(|member| !member.is_compared());
        let is_any_serving = members.unreached_serving().next().is_some();

        // After an outdated answer, the node would not notice that an unreached pod is deleted.
        let may_go_unnoticed = is_any_unreached && !members.is_list_credible();
        if members.has_missed_pod() || is_any_serving || may_go_unnoticed {
            Some(Self::MissedPod)
        } else if is_any_unreached {
            Some(Self::UnreachedPod)
        } else if members.has_peer_with_unread_files() {
            Some(Self::UnreadFiles)
        } else if members.discovery.is_silent() && !members.are_all_compared() {
            Some(Self::SilentDns)
        } else {
            None
        }
    }
}
