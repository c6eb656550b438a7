//! Rollouts to a shorter `TOMBSTONE_TTL`, and to a smaller map.

use super::volumes::SETTLES_WITHIN_MS;
use super::{ENTRY_BYTES, Group, SECOND_US, SHORT_TTL_MS, add_counts};
use gossip_sidecar::internals::core::store::{Capacity, Entry, Limits, ceiling};
use gossip_sidecar::internals::core::wire::USUAL_TOMBSTONE_TTL_MS;

impl Group<'_> {
    /// Tombstones of a day fill the map, and the operator does what the 507 says.
    pub(super) fn shorten_ttl(&mut self) {
        self.let_shared_files_heal();
        self.roll_out(Limits { tombstone_ttl_ms: USUAL_TOMBSTONE_TTL_MS, ..self.usual_limits() });
        let restored_bytes = self.simulator.nodes[self.pods[0]].store.size().tombstone_bytes;
        assert!(
            restored_bytes <= self.quota / 16,
            "purged tombstones are back\n{}",
            self.describe()
        );

        let guest = self.maybe_start_guest();
        let keys = self.fill(self.pods[0], self.quota);
        self.run_for_ms(5_000);
        self.maybe_fill_volumes();

        let has_bystander = self.pods.len() > 2;
        if has_bystander && self.happens("an old pod that is cut off before a rollout", 3) {
            self.shorten_ttl_without_one_pod(&keys);
        } else if has_bystander && self.happens("an old pod that vanishes in a rollout", 2) {
            self.shorten_ttl_while_one_pod_vanishes(&keys);
        } else {
            self.delete(self.pods[0], &keys);
            self.run_for_ms(SHORT_TTL_MS);
            self.roll_out(self.usual_limits());
        }

        self.run_until(60_000, "the room is free", |group| group.most_tombstones() == 0);
        self.check_traffic_is_idle();
        self.end_guest(guest);
    }

    /// No new pod ever meets the old pod, which still holds the keys and relies on tombstones.
    fn shorten_ttl_without_one_pod(&mut self, keys: &[String]) {
        let absent = self.pods.pop().expect("there are pods");
        self.simulator.partition(&[absent]);
        self.delete(self.pods[0], keys);

        for old in self.pods.clone() {
            let new = self.join(self.usual_limits());
            self.simulator.heal();
            self.simulator.partition(&[absent]);
            self.replace(old, new);
        }
        self.check_tombstones_stay(keys);

        self.simulator.heal();
        self.pods.push(absent);
        self.run_until_pods_agree();
        self.shut_down(absent);
    }

    /// Only the first new pod meets the old pod, which then loses its network, or DNS omits it.
    fn shorten_ttl_while_one_pod_vanishes(&mut self, keys: &[String]) {
        let first = self.join(self.usual_limits());
        self.run_for_ms(15_000);
        self.replace(self.pods[0], first);

        let vanished = self.pods.remove(0);
        self.simulator.partition(&[vanished]);
        self.simulator.unlist(vanished);
        self.delete(first, keys);

        for old in self.pods.clone().into_iter().filter(|&pod| pod != first) {
            let new = self.join(self.usual_limits());
            self.simulator.heal();
            self.simulator.partition(&[vanished]);
            self.replace(old, new);
        }
        self.check_tombstones_stay(keys);

        if self.happens("a restart of all pods, since the old pod is gone", 4) {
            self.simulator.kill(vanished);
            return self.roll_out(self.usual_limits());
        }

        // After an hour the tombstones are gone, and the old pod has to ask what was deleted.
        if self.happens("an old pod that is gone for an hour", 4) {
            self.simulator.run_for(3_600 * SECOND_US);
            assert_eq!(self.simulator.nodes[first].store.tombstones(), 0);
        }

        self.simulator.heal();
        self.simulator.list(vanished);
        self.pods.push(vanished);
        self.run_until_pods_agree();
        self.shut_down(vanished);
    }

    #[track_caller]
    fn check_tombstones_stay(&mut self, keys: &[String]) {
        self.run_for_ms(4 * SHORT_TTL_MS);
        self.check_traffic_is_idle();
        for &pod in &self.pods {
            let store = &self.simulator.nodes[pod].store;
            let has_tombstone = |key: &String| store.entry(key).is_some_and(Entry::is_tombstone);
            assert!(keys.iter().all(has_tombstone), "{}", self.describe());
        }
    }

    /// The map has grown under a larger limit, by values or by tombstones, and the limit is lowered
    /// again. The rollout must stall if the values do not fit, and otherwise keep them all.
    pub(super) fn roll_back(&mut self) {
        let larger = Limits { max_store_bytes: 3 * self.quota, tombstone_ttl_ms: 3_600_000 };
        self.roll_out(larger);

        let writer = self.pods[0];
        let bytes = self.draw.u64(self.quota..=larger.max_store_bytes);
        let mut keys = self.fill(writer, bytes);
        self.maybe_fill_volumes();
        let deleted = keys.split_off(self.draw.usize(..=keys.len()));
        self.delete(writer, &deleted);

        // A caller's hello carries its latest tombstones, which take much of so small a map.
        self.run_for_ms(SETTLES_WITHIN_MS);
        self.run_until_pods_agree();

        let smaller = Limits { max_store_bytes: self.quota, ..larger };
        let size = self.simulator.nodes[writer].store.size();
        let fits_whole = size.value_bytes + size.tombstone_bytes <= ceiling(self.quota);
        if size.value_bytes > ceiling(self.quota) {
            add_counts(self.tally, [("a roll-back that stalls", 1)]);
            self.stall_until_deleted(smaller, &keys);
            keys.clear();
        } else if !fits_whole {
            add_counts(self.tally, [("a roll-back without room for tombstones", 1)]);
        }

        self.roll_out(smaller);
        self.delete(self.pods[0], &keys);
        self.run_for_ms(10_000);
        self.roll_out(self.usual_limits());

        if !fits_whole {
            self.tidy_up_after_taking_only_values();
        }
    }

    /// The pods' memory limit is lowered in place, below what they hold. A new pod has their size,
    /// and must wait all the same.
    pub(super) fn shrink_in_place(&mut self) {
        self.roll_out(Limits { max_store_bytes: 3 * self.quota, ..self.usual_limits() });
        let keys = self.fill(self.pods[0], 2 * self.quota);
        self.run_for_ms(SETTLES_WITHIN_MS);
        self.run_until_pods_agree();

        for &pod in &self.pods {
            let store = &mut self.simulator.nodes[pod].store;
            store.resize(Capacity { bytes: self.quota, ..store.capacity() });
            assert!(store.exceeds_ceiling());
        }
        add_counts(self.tally, [("a rollout after a shrink in place", 1)]);

        self.stall_until_deleted(self.usual_limits(), &keys);
        self.check_room_returns();
        self.roll_out(self.usual_limits());
    }

    /// A guest becomes ready all the same. The operator deletes keys, and starts over.
    fn stall_until_deleted(&mut self, smaller: Limits, keys: &[String]) {
        let new = self.join(smaller);
        self.run_for_ms(90_000);

        // A shared volume may have given the pod all keys, but no room for the others' next writes.
        let pod = &self.simulator.nodes[new];
        assert!(!pod.is_ready() && self.simulator.is_outgrown(new), "{}", self.describe());

        let guest = self.maybe_start_guest();
        self.end_guest(guest);

        // The new pod's own tombstones of these keys would leave the other values no room.
        self.delete(self.pods[0], keys);
        self.shut_down(new);
        self.run_until_pods_agree();
        assert!(self.live.len() as u64 * ENTRY_BYTES < self.quota);
    }
}
