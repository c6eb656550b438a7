//! Pods that have no room for what their peers hold.

use super::{ENTRY_BYTES, Group};
use gossip_sidecar::internals::core::store::{Limits, ceiling};

impl Group<'_> {
    /// Both parts of a split group fill their maps, so that no pod can hold the whole afterwards.
    pub(super) fn split_and_fill(&mut self) {
        self.roll_out(self.usual_limits());
        let (left, right) = (self.pods[0], self.pods[1]);
        self.simulator.partition(&[left]);
        let keys = [left, right].map(|node| self.fill(node, self.quota));

        let split_ms = self.draw.u64(1_000..3 * self.longest_ttl_ms());
        self.run_for_ms(split_ms);
        self.simulator.heal();
        self.run_until(60_000, "all pods are full", |group| {
            group.pods.iter().all(|&pod| group.simulator.nodes[pod].store.is_full())
        });

        self.check_full_pods_rest();

        // A group in which all pods are full must still roll.
        let new = self.join(self.usual_limits());
        self.run_until(30_000, "a pod with the same limit is ready", |group| {
            group.simulator.nodes[new].is_ready()
        });
        self.shut_down(new);

        self.delete(left, &keys[0]);
        self.delete(right, &keys[1]);
    }

    /// The other pods have a larger limit, and use it.
    pub(super) fn outgrow_one_pod(&mut self) {
        self.roll_out(Limits { max_store_bytes: 3 * self.quota, ..self.usual_limits() });
        let small = self.join(self.usual_limits());
        self.replace(self.pods[1], small);

        let writer = self.pods[0];
        let mut keys = self.fill(writer, 2 * self.quota);
        self.run_until(60_000, "the small pod is full", |group| {
            group.simulator.nodes[small].store.is_full()
        });
        self.check_full_pods_rest();

        // Tombstones still end on time, and the small pod takes other values into their room.
        self.draw.shuffle(&mut keys);
        let deleted = keys.split_off(keys.len() - 4);
        self.delete(writer, &deleted);
        self.run_until(self.longest_ttl_ms() + 60_000, "the room is used again", |group| {
            let bytes = group.simulator.nodes[small].store.bytes();
            group.most_tombstones() == 0 && bytes + ENTRY_BYTES > ceiling(group.quota)
        });
        self.delete(writer, &keys);
    }

    #[track_caller]
    fn check_full_pods_rest(&mut self) {
        self.run_for_ms(2 * self.longest_ttl_ms());
        self.check_traffic_is_idle();

        let isolated = self.pods.iter().find(|&&pod| self.simulator.is_isolated(pod));
        assert_eq!(isolated, None, "a pod counts as isolated\n{}", self.describe());
    }
}
