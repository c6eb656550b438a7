//! What the table of members says about the group as a whole.
//!
//! A node can be *alone* in eight senses, each named by what it permits. They cannot be ordered
//! from weak to strict, since each guards against another harm. A guest, for example, may have keys
//! that a start should wait for, but needs no tombstones.

use super::member::{Member, Process};
use super::members::{Members, unlisted_ms};
use crate::core::store::Size;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

/// Whether a starting node may say that a key is absent: DNS has answered with no other pod, and
/// nothing suggests that the answer is wrong.
pub(crate) fn may_answer_alone(members: &Members) -> bool {
    members.all().is_empty() && is_list_credible(members)
}

/// Whether the node may become ready at once: a complete answer lists this node and no other.
/// Outside a pod, DNS need never give that proof.
pub(crate) fn may_start_alone(members: &Members) -> bool {
    members.discovery.lists_us() && members.all().is_empty() && why_incomplete(members).is_none()
}

/// Whether a node that has waited in vain may claim the map, although DNS does not list it. Nobody
/// has told the node of a group, and it has found none.
pub(crate) fn may_claim_map_alone(members: &Members) -> bool {
    members.discovery.is_unconfigured() && members.all().is_empty()
}

/// Whether a write for all replicas needs no peer: every other pod that this node has heard of
/// lately has drained. Only a pod of the group can know that, since nobody introduces the
/// successors to any other node.
pub(super) fn may_confirm_alone(members: &Members, now_ms: u64) -> bool {
    members.discovery.is_pod() && undrained(members, now_ms).next().is_none()
}

/// Whether a write for the ready replicas needs no peer, provided that the ready Service lists no
/// peer that the write waits for. A cached answer may lack a pod that was heard within the DNS lag.
pub(super) fn may_serve_alone(members: &Members, now_ms: u64) -> bool {
    let discovery = &members.discovery;
    discovery.is_ready_list_current(now_ms)
        && discovery.lists_us_as_ready()
        && undrained(members, now_ms).all(|(_, heard_ms)| now_ms >= heard_ms + discovery.lag_ms())
}

/// The other pods that are not known to have drained, and when each was last heard.
pub fn undrained(members: &Members, now_ms: u64) -> impl Iterator<Item = (SocketAddr, u64)> + '_ {
    let staying = members.all().iter().filter(move |member| !members.has_left(member, now_ms));
    let given_up = members.unlisted_peers.silent(now_ms).filter(move |&(address, _)| {
        members.get(address).is_none() && !members.departures.has_drained(address, now_ms)
    });
    staying.map(|member| (member.address, member.heard_ms())).chain(given_up)
}

/// Whether a drain has nobody to wait for: no other node has been listed or met since the start.
pub fn may_exit_alone(members: &Members) -> bool {
    !members.has_known_others
}

/// Whether no member needs this node's tombstones at the moment, since none is a pod of the group.
/// An unlisted caller may be a guest until it answers.
pub(crate) fn owes_no_tombstones(members: &Members) -> bool {
    !members.all().iter().any(|member| {
        let may_be_replica = member.process().is_some() && !member.is_guest();
        member.is_listed() || may_be_replica || members.discovery.lists_as_ready(member.address)
    })
}

/// The time span in which every look-up, up to the latest, has shown no other pod.
#[derive(Default)]
pub struct SoleMemberWindow(Option<RangeInclusive<u64>>);

impl SoleMemberWindow {
    pub fn record(&mut self, members: &Members, now_ms: u64) {
        let first_ms = self.0.take().map_or(now_ms, |span| *span.start());
        if is_list_credible(members)
            && !members.discovery.is_silent()
            && owes_no_tombstones(members)
        {
            self.0 = Some(first_ms..=now_ms);
        }
    }

    /// Whether there is no other pod that could need this node's tombstones, or give a deletion
    /// report. A single DNS answer does not show that: it may be wrong, or the only peer may be
    /// restarting. A list of plain addresses cannot be out of date, and counts at once.
    pub fn may_purge_alone(&self, members: &Members) -> bool {
        let discovery = &members.discovery;
        let lone_for_ms = self.0.as_ref().map_or(0, |ms| ms.end() - ms.start());
        let has_lasted = discovery.has_only_literals() || lone_for_ms >= unlisted_ms(discovery);

        has_lasted && is_list_credible(members) && owes_no_tombstones(members)
    }
}

pub(crate) fn is_list_credible(members: &Members) -> bool {
    members.discovery.is_answered() && !members.discovery.omits_us()
}

/// A reason to suspect that some pods are not listed, if there is one.
pub fn why_incomplete(members: &Members) -> Option<&'static str> {
    if !members.discovery.is_answered() {
        Some("DNS has not answered for a name in SERVICE_DNS_NAME")
    } else if members.discovery.is_truncated() {
        Some("the DNS answer is truncated, and DNS over TCP fails")
    } else if members.load_balanced().is_some() {
        Some("several pods answer at one address, so the Service is not headless")
    } else {
        None
    }
}

/// Whether DNS may be hiding the group from this pod: DNS omits the pod, and no member with
/// the map has answered us yet.
pub fn may_dns_hide_peers(members: &Members) -> bool {
    members.discovery.omits_us() && members.admitted_ms().is_none()
}

/// When a member and this node last refused each other. Refusals no longer matter once a member
/// with the map has answered us.
pub fn refused_at_ms(members: &Members) -> Option<u64> {
    if members.admitted_ms().is_some() {
        return None;
    }
    members.all().iter().filter_map(|member| member.health.refused_at_ms()).max()
}

/// The lowest write limit that a staying pod of the group has stated.
pub fn smallest_write_limit(members: &Members) -> Option<u64> {
    members.all().iter().filter_map(|member| member.staying_process()?.write_limit_bytes).min()
}

/// A pod whose limit is larger than this node's, and whose values do not fit here.
pub struct LargerPod {
    pub address: SocketAddr,
    pub size: Size,
    pub(crate) responded_ms: u64,
}

/// Of the pods whose values this node has no room for, the one that has answered last.
pub(crate) fn larger_pod(members: &Members) -> Option<LargerPod> {
    let staying = members.all().iter().filter(|member| !member.is_draining());
    let larger = staying.filter_map(|member| {
        let Process { larger_peer_size, responded_ms, .. } = *member.process()?;
        Some(LargerPod { address: member.address, size: larger_peer_size?, responded_ms })
    });
    larger.max_by_key(|pod| pod.responded_ms)
}

/// Whether DNS has shown all pods, if any, and none of them has anything that we lack.
pub fn are_all_compared(members: &Members) -> bool {
    if members.all().is_empty() {
        return may_start_alone(members);
    }
    is_list_credible(members) && members.all().iter().all(|member| is_compared_pod(members, member))
}

fn is_compared_pod(members: &Members, member: &Member) -> bool {
    let is_one_pod = members.may_reuse_connection(member.address);
    is_one_pod && member.is_compared()
}

/// The other pods that `READY_DNS_NAME` lists, and that may have keys which we lack.
pub(crate) fn unreached_serving(members: &Members) -> impl Iterator<Item = SocketAddr> + '_ {
    let is_compared =
        |address| members.get(address).is_some_and(|pod| is_compared_pod(members, pod));
    let ready = members.discovery.ready_addresses();
    ready.filter(move |&address| !members.discovery.is_own(address) && !is_compared(address))
}

/// The largest known clock offset of a listed peer, or 0.
pub fn listed_clock_offset_ms(members: &Members) -> u64 {
    let processes = members.listed().filter_map(Member::process);
    let offsets = processes.filter_map(|process| process.clock_offset_ms);
    offsets.map(i64::unsigned_abs).max().unwrap_or(0)
}
