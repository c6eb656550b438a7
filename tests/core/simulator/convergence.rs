//! Checks on whole stores: each has exactly what it should, and together they have lost nothing.

use super::Simulator;
use super::node::Held;
use super::oracle::end_of_life;
use gossip_sidecar::internals::core::store::{
    EPHEMERAL_GRACE_MS, Entry, SHARDS, Timestamp, Version,
};
use std::collections::{BTreeMap, BTreeSet};

/// A clock or an expiry that is further than this from the true time is *absurd*.
const PLAUSIBLE_MS: u64 = 12 * 3_600_000;

/// The keys and values that a node's readers get.
pub type Visible = BTreeMap<String, Vec<u8>>;

impl Simulator {
    pub fn visible(&self, node: usize) -> Visible {
        let store = &self.nodes[node].store;
        let read = |key: &str| Some((key.to_owned(), store.get(key, self.wall(node))?.to_vec()));
        (0..SHARDS)
            .flat_map(|shard| store.entries(shard))
            .filter_map(|entry| read(entry.key()))
            .collect()
    }

    /// The greatest version of each key that any live node holds.
    pub fn expected(&self) -> BTreeMap<String, Version> {
        let mut expected = BTreeMap::new();
        for node in self.live() {
            for (key, held) in &self.nodes[node].held {
                let greatest = expected.entry(key.clone()).or_insert(held.version);
                *greatest = held.version.max(*greatest);
            }
        }
        expected
    }

    /// Asserts that each live store has exactly what was written and merged there, with tombstones
    /// for what has expired: nothing is invented, and no version goes back.
    pub fn check_stores(&self) {
        for node in self.live() {
            let held = self.nodes[node].held.iter();
            let expected = held.map(|(key, held)| (key.clone(), held.version)).collect();
            self.check_store(node, &expected);
        }
    }

    /// Asserts that each live store has exactly these versions.
    pub fn check_all_hold(&self, expected: &BTreeMap<String, Version>) {
        for node in self.live() {
            self.check_store(node, expected);
        }
    }

    /// Asserts that all nodes agree, and have lost nothing of what they had `before`.
    pub fn check_kept(&self, before: &BTreeMap<String, Version>) {
        self.check_all_hold(&self.expected());
        self.check_none_lost(before);
    }

    /// Asserts that each key still has its version from `before`, or a later one. A tombstone that
    /// a node has purged does not count as lost, even if an older version of its key has come back.
    fn check_none_lost(&self, before: &BTreeMap<String, Version>) {
        let after = self.expected();
        for (key, &version) in before {
            let is_kept = after.get(key).is_some_and(|&kept| kept >= version);
            assert!(is_kept || self.oracle.was_purged(key, version), "{key} {version} is lost");
        }
    }

    /// Asserts that the nodes differ only because their times do: nodes that hear different clocks
    /// purge an [ephemeral](super::oracle) entry at different moments.
    pub fn check_differ_only_by_time(&self, before: &BTreeMap<String, Version>) {
        let mut differences = 0;
        for (key, version) in self.expected() {
            let copy_at = |node: usize| {
                self.nodes[node].store.entry(&key).filter(|entry| entry.version == version)
            };

            for node in self.live().filter(|&node| copy_at(node).is_none()) {
                let is_due_here = |entry: &Entry| {
                    let end = end_of_life(entry).unwrap_or(version.timestamp());
                    entry.is_ephemeral() && end + EPHEMERAL_GRACE_MS <= self.cluster_time(node)
                };
                let is_excused = self.live().filter_map(copy_at).any(is_due_here);
                assert!(is_excused, "the nodes do not converge: node {node} lacks {key} {version}");
                differences += 1;
            }
        }

        assert!(differences > 0, "equal maps have different digests");
        self.check_none_lost(before);
    }

    fn check_store(&self, node: usize, expected: &BTreeMap<String, Version>) {
        for (key, &version) in expected {
            self.check_key(node, key, version);
        }

        let process = &self.nodes[node];
        let values = expected.keys().filter(|&key| process.held[key].is_value).count();
        assert_eq!(process.store.root().count, expected.len(), "node {node} has surplus entries");
        assert_eq!(process.store.live(), values, "node {node} has surplus values");
    }

    fn check_key(&self, node: usize, key: &str, version: Version) {
        let process = &self.nodes[node];
        let Some(entry) = process.store.entry(key) else {
            panic!("node {node}, {key}: there is no entry")
        };
        self.oracle.check_entry(entry, format_args!("node {node}"));
        assert_eq!(entry.version, version, "node {node}, {key}");

        let held = Held { version, is_value: entry.value().is_some() };
        assert_eq!(process.held.get(key), Some(&held), "node {node}, {key}");

        // An expired value is not returned, whether or not it is a tombstone already.
        let has_expired =
            entry.value_expiry().is_some_and(|expiry| expiry <= self.cluster_time(node));
        let visible = if has_expired { None } else { entry.value() };
        assert_eq!(process.store.get(key, self.wall(node)), visible, "node {node}, {key}");
    }

    /// Asserts that the cluster time of each running node is at most this far from the true time.
    pub fn check_times(&self, most_ms: u64) {
        let true_time = self.true_time();
        for node in self.live().filter(|&node| self.nodes[node].frozen_until_us < self.now_us) {
            let cluster_time = self.cluster_time(node);
            assert!(
                cluster_time.ms_apart_from(true_time) <= most_ms,
                "node {node} is at {cluster_time:?}, and the world at {true_time:?}"
            );
        }
    }

    /// Sets all clocks so far ahead that every TTL is over.
    pub fn expire_all(&mut self) {
        let true_time = self.true_time();
        let is_plausible = |time: &Timestamp| time.ms_apart_from(true_time) <= PLAUSIBLE_MS;

        // A grace period may count from the version instead of the expiry: see `may_vanish`.
        let ends = self
            .oracle
            .all_writes()
            .filter_map(|entry| Some([entry.value_expiry()?, entry.version.timestamp()]))
            .flatten();
        let clocks = self.live().map(|node| self.wall(node).uncorrected());
        let Some(last_end) = ends.filter(is_plausible).max() else { return };
        let Some(slowest_clock) = clocks.filter(is_plausible).min() else { return };

        let jump_ms = (last_end + 1).ms_since(slowest_clock) as i64;
        for process in &mut self.nodes {
            process.wall.ahead_ms += jump_ms;
        }
    }

    /// The keys that readers do not see alike on all live nodes, and those that still have a value
    /// with a TTL, unless an absurd clock wrote it to last for years.
    pub fn unsettled(&self) -> BTreeSet<String> {
        let maps: Vec<Visible> = self.live().map(|node| self.visible(node)).collect();
        let differs = |key: &str| maps.iter().any(|map| map.get(key) != maps[0].get(key));
        let latest_plausible = self.true_time() + PLAUSIBLE_MS;

        let mut unsettled = BTreeSet::new();
        for process in self.live().map(|node| &self.nodes[node]) {
            for key in process.held.keys() {
                let expires_at = process.store.entry(key).and_then(Entry::value_expiry);
                if differs(key) || expires_at.is_some_and(|expiry| expiry <= latest_plausible) {
                    unsettled.insert(key.clone());
                }
            }
        }
        unsettled
    }
}
