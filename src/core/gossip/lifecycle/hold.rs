//! Why a starting node is *held back*: kept unready, beyond its timeout, while other pods may have
//! the map.
//!
//! A timeout cannot tell dead pods from unreachable ones, but Kubernetes can, and says so in the
//! Service of `READY_DNS_NAME`. Waiting costs nothing while other pods serve, whereas becoming
//! ready would make the rollout terminate those pods. So the wait has no limit, unless the lists
//! in DNS seem *frozen*, as they are while the API server is down. They may then name pods that no
//! longer exist. Lists that show this very pod as starting are not frozen.

use super::degraded::Degraded;
use crate::core::gossip::membership::{Member, Members, group};
use crate::core::wire::MapStatus;

/// The longest that frozen lists hold a node back.
///
/// This must stay below the time that the startup probe allows in each manifest with
/// `READY_DNS_NAME`. Otherwise the probe restarts the sidecar, and the wait starts over for ever.
/// `tests/project/startup_probes.rs` lists those manifests.
pub const MAX_FROZEN_MS: u64 = 15 * 60_000;

/// What a starting node remembers of the answers that DNS has given it.
#[derive(Default)]
pub(super) struct Hold {
    /// Whether the node has restored the map from its own files.
    has_map_on_disk: bool,
    /// The last time at which nothing suggested that the lists are frozen.
    unfrozen_at_ms: u64,
    /// Whether the answer was [old](is_answer_old) at the last look.
    was_answer_old: bool,
    /// When the caches will have expired that have given an old answer.
    old_until_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HoldCause {
    /// `READY_DNS_NAME` lists a pod that has not given this node its keys.
    ServingPod,
    /// DNS does not say whether any pod is serving.
    SilentDns,
    /// DNS has given an answer from the time of former pods, which may lack those of today.
    OldAnswer,
}

impl Hold {
    /// The hold of a node that begins to wait for its peers now.
    pub fn begin(has_map_on_disk: bool, now_ms: u64) -> Self {
        Self { has_map_on_disk, unfrozen_at_ms: now_ms, ..Self::default() }
    }

    /// Takes note of the latest look-ups and calls.
    pub fn observe(&mut self, members: &Members, now_ms: u64) {
        let discovery = &members.discovery;
        if discovery.is_silent() || discovery.is_truncated() || is_listed_as_starting(members) {
            self.unfrozen_at_ms = now_ms;
        }

        // Frozen lists stay old, so only the first sight begins a wait.
        let is_old = is_answer_old(members);
        if is_old && !self.was_answer_old {
            self.old_until_ms = now_ms + discovery.lag_ms();
        }
        self.was_answer_old = is_old;
    }

    /// Why other pods may have the map, if they may.
    pub fn cause(&self, members: &Members, now_ms: u64) -> Option<HoldCause> {
        if !members.discovery.has_ready_names() {
            return None;
        }
        if are_others_serving(members, now_ms) {
            return Some(HoldCause::ServingPod);
        }

        // After a power cut, DNS may come up last. A pod that has the map on disk does not wait for
        // DNS.
        if self.has_map_on_disk {
            return None;
        }
        if is_dns_silent(members) {
            return Some(HoldCause::SilentDns);
        }

        // A request may come between a look-up and the next call of `observe`.
        let is_newly_old = !self.was_answer_old && is_answer_old(members);
        (is_newly_old || now_ms < self.old_until_ms).then_some(HoldCause::OldAnswer)
    }

    /// When the hold ends if nothing changes, and the lists seem frozen from now on.
    pub fn limit_ms(&self, members: &Members, now_ms: u64) -> u64 {
        if self.doubts_ready_list(members) {
            members.discovery.lag_ms()
        } else if self.cause(members, now_ms) == Some(HoldCause::OldAnswer) {
            self.old_until_ms
        } else {
            self.unfrozen_at_ms + MAX_FROZEN_MS
        }
    }

    /// What the node waits for, in the words of the readiness probe.
    pub fn describe(&self, cause: HoldCause, members: &Members) -> &'static str {
        match cause {
            _ if self.doubts_ready_list(members) => {
                "the map is restored, but other pods may be serving (the DNS cache has to expire)"
            }
            HoldCause::ServingPod => {
                "READY_DNS_NAME lists pods that are serving, and none has sent the map yet"
            }
            HoldCause::SilentDns => "DNS does not answer, so other pods may be serving",
            HoldCause::OldAnswer => {
                "DNS has answered with the addresses of former pods, so others may be serving \
                 (the DNS cache has to expire)"
            }
        }
    }

    /// Whether the node has the map on disk, and DNS does not show that the control plane has seen
    /// this pod start. Such a node takes the lists for frozen as soon as the caches have expired.
    fn doubts_ready_list(&self, members: &Members) -> bool {
        self.has_map_on_disk && !is_listed_as_starting(members)
    }
}

fn is_listed_as_starting(members: &Members) -> bool {
    members.discovery.lists_us() && !members.discovery.lists_us_as_ready()
}

/// Whether `READY_DNS_NAME` lists a pod that is only starting, be it this one or another. That
/// answer is from the time of a former process at the pod's address. The list of all pods may be
/// just as old, although it has this pod's address.
fn is_answer_old(members: &Members) -> bool {
    let is_starting = |pod: &Member| {
        let status = pod.staying_process().map(|process| process.map_status);
        matches!(status, Some(MapStatus::Starting | MapStatus::Unread))
    };

    let discovery = &members.discovery;
    let mut others = discovery.ready_addresses().filter_map(|address| members.get(address));
    discovery.may_lag() && (discovery.lists_us_as_ready() || others.any(is_starting))
}

/// Whether DNS has failed to say which pods are serving, and that could matter.
fn is_dns_silent(members: &Members) -> bool {
    // If every pod has answered, the ready Service could name no further pod.
    let discovery = &members.discovery;
    let has_asked_all = discovery.lists_us() && group::are_all_compared(members);

    let lacks_ready_list =
        discovery.awaits_ready_name() || (discovery.is_ready_name_silent() && !has_asked_all);
    lacks_ready_list || !discovery.is_answered()
}

/// Whether `READY_DNS_NAME` lists another pod whose keys this node may yet get.
fn are_others_serving(members: &Members, now_ms: u64) -> bool {
    // In a rollout the list names pods that have left. If a peer is degraded, the keys of those
    // pods count as taken over by the degraded group.
    let has_degraded_peer = Degraded::of_peers(members, now_ms).is_some();
    let is_taken_over = |pod: &Member| has_degraded_peer && members.has_left(pod, now_ms);

    // Waiting makes no room. A pod whose values do not fit blocks readiness by another rule.
    let has_given_what_fits =
        |pod: &Member| pod.staying_process().is_some_and(|process| process.lacks_only_room);

    let is_settled = |pod: &Member| is_taken_over(pod) || has_given_what_fits(pod);
    group::unreached_serving(members).any(|address| !members.get(address).is_some_and(is_settled))
}
