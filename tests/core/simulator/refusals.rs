//! Nodes that do not understand each other, since they have different gossip keys.

use super::node::Notice;
use super::session::{Side, refuse};
use super::{Event, Simulator, process_at};
use gossip_sidecar::Refusal;

/// A process that has been running for this long has told all others whether it refuses them.
const SETTLED_US: u64 = 20_000_000;

impl Simulator {
    /// Whether both sides of a connection have the same gossip key.
    pub(super) fn is_understood(&self, id: u64) -> bool {
        let key = |side| self.node_of(id, side).map(|node| self.nodes[node].gossip_key);
        key(Side::Initiator) == key(Side::Responder)
    }

    /// The first turn has reached a node that does not understand it, but for whether the caller is ready.
    pub(super) fn refuse_call(&mut self, id: u64) {
        self.counters.not_understood += 1;
        let [caller, node] = [Side::Initiator, Side::Responder]
            .map(|side| self.node_of(id, side).expect("the call has just arrived"));
        if self.nodes[caller].lifecycle.has_map() {
            self.note_refusal(node, caller);
        }
        if self.settings.refuses_in_words && self.nodes[node].lifecycle.has_map() {
            self.send(id, Side::Responder, refuse(Refusal::Protocol));
        } else {
            let after_us = self.leg_us();
            let to = Side::Initiator;
            let bytes = Vec::new();
            self.schedule(after_us, Event::Arrive { id, to, bytes, is_reset: true });
        }
        self.close(id, Side::Responder);
        self.notify(node, Notice::Refused(caller as u32));
    }

    /// A node and another process refuse each other.
    pub(super) fn note_refusal(&mut self, node: usize, other: usize) {
        let it = &mut self.nodes[node];
        let now_ms = it.now_ms(self.now_us);
        it.members.refused(|&address| process_at(address) == other, now_ms);
    }

    /// Asserts of a node that becomes ready since nobody has let it in, that no ready member in its reach refuses it.
    pub(super) fn check_not_refused(&self, node: usize) {
        let it = &self.nodes[node];
        for member in it.members.listed() {
            let is_in_reach = !self.is_blocked(node, process_at(member.address));
            let other = &self.nodes[process_at(member.address)];
            let is_settled = self.now_us - other.started_us > SETTLED_US;
            let refuses =
                other.is_up && other.lifecycle.has_map() && other.gossip_key != it.gossip_key;
            assert!(
                !is_settled || !is_in_reach || !refuses,
                "{node} is ready, though {} refuses it",
                member.address
            );
        }
    }
}
