//! Nodes that do not understand each other, since they have different gossip keys.

use super::addresses::address_of;
use super::node::Notice;
use super::session::Side;
use super::{Event, Simulator, node_at};
use gossip_sidecar::internals::core::wire::Refusal;

/// After a process has run for this long, each peer has had time to learn whether it is refused.
const SETTLED_US: u64 = 20_000_000;

impl Simulator {
    /// Whether both sides of a session have the same gossip key.
    pub(super) fn is_understood(&self, id: u64) -> bool {
        let key_of = |side| self.node_of(id, side).map(|node| self.nodes[node].gossip_key);
        key_of(Side::Initiator) == key_of(Side::Responder)
    }

    /// The first turn has reached a responder with another key. All that the responder can tell
    /// from the turn is whether the caller has the map.
    pub(super) fn refuse_call(&mut self, id: u64) {
        self.counters.not_understood += 1;
        let caller = self.sessions[&id].party(Side::Initiator).node;
        let responder = self.sessions[&id].party(Side::Responder).node;
        if self.nodes[caller].state.lifecycle.has_map() {
            self.note_refusal(responder, caller);
        }

        if self.settings.refuses_in_words && self.nodes[responder].is_ready() {
            self.send_refusal(id, Side::Responder, Refusal::Protocol);
        } else {
            let after_us = self.draw_latency_us();
            let reset =
                Event::Arrive { id, to: Side::Initiator, bytes: Vec::new(), is_reset: true };
            self.schedule(after_us, reset);
        }

        self.close(id, Side::Responder);
        self.notify(responder, Notice::Refused(address_of(caller)));
    }

    /// A node learns that it and another node refuse each other.
    pub(super) fn note_refusal(&mut self, node: usize, other: usize) {
        let uptime_ms = self.uptime_ms(node);
        self.nodes[node]
            .state
            .members
            .record_mutual_refusal(|&address| node_at(address) == other, uptime_ms);
    }

    /// A node has become ready by timeout. That is wrong if a member within its reach has the map
    /// and refuses the node, so asserts that there is no such member.
    pub(super) fn check_not_refused(&self, node: usize) {
        let process = &self.nodes[node];
        for member in process.state.members.listed() {
            let peer = member.address;
            let other = &self.nodes[node_at(peer)];

            let is_in_reach = other.is_up && !self.is_blocked(node, node_at(peer));
            let is_settled = self.now_us - other.started_us > SETTLED_US;
            let refuses = other.state.lifecycle.has_map() && other.gossip_key != process.gossip_key;
            assert!(
                !(is_in_reach && is_settled && refuses),
                "{node} is ready, though {peer} refuses it"
            );
        }
    }
}
