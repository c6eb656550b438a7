//! Keys come and go, many times more than the map holds.

use super::volumes::SETTLES_WITHIN_MS;
use super::{ENTRY_BYTES, Group, LOGIN_TTL_MS, add_counts};
use gossip_sidecar::internals::core::store::EPHEMERAL_GRACE_MS;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Absence {
    Offline,
    /// Offline, and DNS omits the pod.
    Unlisted,
    PowerCut,
}

impl Group<'_> {
    /// Deletes keys of ten times the limit, at the rate that the manual allows. Meanwhile one pod
    /// is away, and misses the deletion of keys that it holds.
    pub(super) fn churn(&mut self) {
        let guest = self.maybe_start_guest();
        let ttl_ms = self.longest_ttl_ms();
        let refused_before = self.simulator.counters.writes_refused;
        self.churn_for_ms(ttl_ms, 6 * ttl_ms);

        let doomed: Vec<String> = (0..4).filter_map(|_| self.write_short(self.pods[0])).collect();
        self.run_for_ms(SETTLES_WITHIN_MS);
        self.maybe_fill_volumes();
        let (node, absence) = self.leave();
        let live_at_departure = self.live.clone();
        self.delete(self.pods[0], &doomed);

        // Just before or after the pod counts as isolated, or the tombstones end, or much later.
        let thresholds_ms = [ttl_ms / 2, ttl_ms, 6 * ttl_ms];
        let away_ms = thresholds_ms[self.draw.usize(..3)] - 2_000 + self.draw.u64(..4_000);
        self.churn_for_ms(ttl_ms, away_ms);
        self.excuse_keys_taken_from_files(node, &live_at_departure);
        self.come_back(node, absence);
        self.churn_for_ms(ttl_ms, 25 * ttl_ms - away_ms);

        assert_eq!(self.simulator.counters.writes_refused, refused_before, "{}", self.describe());
        self.check_room_returns();
        self.check_traffic_is_idle();
        self.end_guest(guest);
    }

    /// Within each `ttl_ms`, the new tombstones take a third of the limit.
    fn churn_for_ms(&mut self, ttl_ms: u64, ms: u64) {
        let pause_ms = ttl_ms * ENTRY_BYTES * 3 / self.quota;
        for _ in 0..ms / pause_ms {
            let node = self.any_pod();
            let key = self.write_short(node);
            self.run_for_ms(pause_ms);
            self.delete(node, key.as_slice());
        }
        self.run_for_ms(ms % pause_ms);
    }

    fn leave(&mut self) -> (usize, Absence) {
        let node = self.pods.swap_remove(self.draw.usize(..self.pods.len()));
        let (name, absence) = [
            ("offline during churn", Absence::Offline),
            ("unlisted during churn", Absence::Unlisted),
            ("a power cut during churn", Absence::PowerCut),
        ][self.draw.usize(..3)];
        add_counts(self.tally, [(name, 1)]);

        match absence {
            Absence::PowerCut => self.simulator.power_off(node, &mut self.disks[node]),
            Absence::Offline | Absence::Unlisted => self.simulator.partition(&[node]),
        }
        if absence == Absence::Unlisted {
            self.simulator.unlist(node);
        }
        (node, absence)
    }

    fn come_back(&mut self, node: usize, absence: Absence) {
        self.simulator.heal();
        self.simulator.list(node);
        if absence == Absence::PowerCut {
            self.power_on(node);
        }

        // A pod that has started from its files purges nothing until it has heard a peer's clock.
        // On a shared volume, those files may have all tombstones of a pod with a larger limit.
        self.run_until(30_000, "the pod is ready, and has room", |group| {
            let pod = &group.simulator.nodes[node];
            let has_room = pod.store.bytes() + ENTRY_BYTES <= pod.limits.max_store_bytes;
            pod.is_ready() && (has_room || !group.volumes.is_shared())
        });
        self.pods.push(node);
    }

    /// Codes that are rewritten with the time that they have left leave nothing behind. A code that
    /// is written over a lasting value does.
    pub(super) fn rewrite_codes(&mut self) {
        let node = self.any_pod();
        let lasting = self.write(node, 1, None).expect("there is room");
        let codes = Vec::from_iter((0..8).filter_map(|_| self.write(node, 1, Some(2_000))));
        self.run_for_ms(100);

        for key in codes.iter().chain([&lasting]) {
            let node = self.any_pod();
            self.simulator.put_for(node, key, b"used", Some(1_000));
            self.live.remove(key);
        }
        self.run_for_ms(1_000 + EPHEMERAL_GRACE_MS + 2_000);
        assert_eq!(self.most_tombstones(), 1, "{}", self.describe());
    }

    /// Logins fill the map, and may be deleted again. A flag can still be set, and nothing else
    /// makes way for the flag.
    pub(super) fn flood_with_logins(&mut self) {
        let smallest =
            self.pods.iter().min_by_key(|&&pod| self.simulator.nodes[pod].limits.max_store_bytes);
        let node = *smallest.expect("there are pods");
        let logins: Vec<String> =
            std::iter::from_fn(|| self.write(node, 0, Some(LOGIN_TTL_MS))).collect();

        let are_logged_out = self.happens("a flood that is deleted", 2);
        if are_logged_out {
            self.delete(node, &logins);
        }

        assert_eq!(self.write(node, 0, Some(LOGIN_TTL_MS)), None, "the map is not full");
        let flag = self.write(node, 1, None).expect("the flood has locked a lasting key out");
        self.run_until_pods_agree();
        assert!(self.pods.iter().all(|&pod| self.simulator.nodes[pod].has_value(&flag)));

        self.delete(node, &[flag]);
        if !are_logged_out {
            self.maybe_fill_volumes();
            self.delete(node, &logins);
        }
    }
}
