//! Jobs with `GUEST=true`, beside the present pods or beside a pod that is cut off.

use super::{Group, SECOND_US};
use crate::simulator::Role;

/// A running guest.
pub(super) struct Guest {
    pub node: usize,
    /// The offline pod with which the guest is cut off, if any.
    pub host: Option<usize>,
}

impl Group<'_> {
    /// Starts a guest, which writes a key once it has the map.
    pub(super) fn start_guest(&mut self, host: Option<usize>) {
        let node = self.simulator.visit(Role::Guest);
        self.guests.push(Guest { node, host });
        self.cut_off();

        self.run_until("the guest is ready", |group| group.simulator.nodes[node].is_ready());
        let key = self.write_for(node, None);
        let pod = host.unwrap_or(self.present[0]);
        self.run_until("the guest's write has arrived", |group| group.has_value(pod, &key));
    }

    pub(super) fn end_guests(&mut self) {
        for Guest { node, .. } in std::mem::take(&mut self.guests) {
            self.simulator.drain(node, 5 * SECOND_US);
            self.run_until("the guest has left", |group| !group.simulator.nodes[node].is_up);
        }
    }

    /// Lets a guest visit an offline pod at some time before the rejoin. The guest leaves a moment
    /// before the network is repaired, or stays and meets the other pods.
    pub(super) fn maybe_visit(&mut self, host: usize) {
        if !self.happens("a guest at a pod that is cut off", 2) {
            return;
        }

        let left_us = self.rejoin_us.saturating_sub(self.simulator.now_us());
        let before_us = self.draw.u64(..=left_us);
        self.run_for(before_us);
        self.start_guest(Some(host));

        self.rejoin_us = self.rejoin_us.max(self.simulator.now_us() + 2 * SECOND_US);
        if !self.happens("a guest that outlasts the cut", 2) {
            self.run_for(self.rejoin_us - self.simulator.now_us());
            self.end_guests();
        }
    }
}
