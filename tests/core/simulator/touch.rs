//! Checks that guests change nothing: only a replica keeps a pod in touch with its group.
//!
//! The simulator knows which nodes are guests, and what DNS has really answered. From that alone it
//! tells when a pod must say that it is isolated, and when the pod may purge a tombstone.

use super::{Simulator, node_at};
use gossip_sidecar::internals::core::exchange::{ExchangeParams, Summary};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// For how long DNS must list no other pod before a pod may take itself for alone.
const ALONE_AFTER_MS: u64 = 60_000;

/// For how long the `TOMBSTONE_TTL` of a pod binds the nodes that it has answered.
const BINDS_FOR_MS: u64 = 3_600_000;

/// When a process last had to do with other pods, by its uptime.
#[derive(Default)]
pub(super) struct Touch {
    /// The start of the latest call in which a replica took all entries of the process.
    delivered_ms: Option<u64>,
    /// The start of the latest such call that also brought all entries of the replica.
    compared_ms: Option<u64>,
    /// When DNS last listed another pod. Files count too, since their writer may have had peers.
    pub others_known_ms: Option<u64>,
    /// For each pod that has answered, the id of its process and the start of the latest call.
    answers: BTreeMap<usize, (u32, u64)>,
}

impl Simulator {
    pub(super) fn note_touch(&mut self, node: usize, peer: SocketAddr, summary: &Summary) {
        let is_guest = self.nodes[node_at(peer)].role.is_guest();
        let members = &self.nodes[node].state.members;
        let may_be_job = !members.is_listed(peer) && members.has_only_joined(peer);
        if let Some(id) = summary.claimed.node.filter(|_| !is_guest && !may_be_job) {
            let answers = &mut self.nodes[node].life.touch.answers;
            answers.insert(node_at(peer), (id, summary.began_at_uptime_ms));
        }

        let lacks_only_room = summary.verified.counts_as_complete;
        if is_guest || !(summary.verified.is_confirmed_by_peer || lacks_only_room) {
            self.counters.calls_to_guests += u64::from(is_guest);
            return;
        }

        let touch = &mut self.nodes[node].life.touch;
        let began_ms = Some(summary.began_at_uptime_ms);
        touch.delivered_ms = touch.delivered_ms.max(began_ms);
        if summary.is_complete() || lacks_only_room {
            touch.compared_ms = touch.compared_ms.max(began_ms);
        }
    }

    /// For how long a node must keep a tombstone. A pod is bound by its own `TOMBSTONE_TTL`, and by
    /// that of each pod that has answered within an hour and has not drained. A guest is bound only
    /// by the shortest setting that it has met.
    pub(super) fn binding_ttl_ms(&self, node: usize) -> u64 {
        let process = &self.nodes[node];
        let mut ttl_ms = process.limits.tombstone_ttl_ms;

        for (&peer, &(id, answered_ms)) in &process.life.touch.answers {
            let pod = &self.nodes[peer];
            let is_recent = self.uptime_ms(node) < answered_ms + BINDS_FOR_MS;
            if process.role.is_guest() {
                ttl_ms = ttl_ms.min(pod.limits.tombstone_ttl_ms);
            } else if is_recent && pod.store.node() == id && !pod.store.is_draining() {
                ttl_ms = ttl_ms.max(pod.limits.tombstone_ttl_ms);
            }
        }
        ttl_ms
    }

    /// Asserts that a node says that it is isolated, unless it has lately compared with a replica.
    pub(super) fn check_isolation(&self, node: usize, params: &ExchangeParams) {
        let compared_ms = self.nodes[node].life.touch.compared_ms;
        assert!(
            params.is_isolated || self.is_within_half_ttl(node, compared_ms),
            "node {node} believes that it is in touch, since {compared_ms:?} ms"
        );
    }

    /// Asserts that a node which purges an ordinary tombstone is in touch, has long been alone, or
    /// lacks room.
    pub(super) fn check_may_purge(&self, node: usize, key: &str) {
        let touch = &self.nodes[node].life.touch;
        let is_alone = touch
            .others_known_ms
            .is_none_or(|expiry| expiry + ALONE_AFTER_MS <= self.uptime_ms(node));

        assert!(
            is_alone
                || self.is_within_half_ttl(node, touch.delivered_ms)
                || self.nodes[node].store.is_full(),
            "node {node} has purged the tombstone of {key}, which no replica may have had"
        );
    }

    fn is_within_half_ttl(&self, node: usize, since_ms: Option<u64>) -> bool {
        let half_ttl_ms = self.nodes[node].limits.tombstone_ttl_ms / 2;
        since_ms.is_some_and(|since_ms| self.uptime_ms(node) <= since_ms + half_ttl_ms)
    }
}
