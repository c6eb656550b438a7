//! Checks on entries that leave a store: each must have had a reason to go.
//!
//! Each check compares a node's store with what the node [held](super::Node::held) before, and then
//! brings that record up to date.

use super::Simulator;
use super::node::Held;
use gossip_sidecar::internals::core::store::{Entry, MAX_PURGED_AT_ONCE, Timestamp, Version};

impl Simulator {
    /// After a purge of this many entries, asserts that only expired values have become tombstones,
    /// and that only tombstones which were due are gone.
    pub(super) fn check_purged(&mut self, node: usize, purged: usize) {
        let may_have_left_some = purged == MAX_PURGED_AT_ONCE || !self.has_heard_clocks(node);
        self.check_expiries(node, may_have_left_some);

        let now = self.cluster_time(node);
        for (key, Held { version, .. }) in self.take_missing(node) {
            self.oracle.record_purge(&key, version);
            if self.oracle.may_vanish(&key, version, now) {
                self.counters.ephemeral_purged += 1;
                continue;
            }

            let until = version.timestamp() + self.binding_ttl_ms(node);
            assert!(until < now, "node {node}, {key} {version}: purged too early");

            // No replica needs the tombstone of a value that has expired there too.
            if !self.oracle.has_outlived_its_values(&key, version, now) {
                self.check_may_purge(node, &key);
            }
            self.counters.tombstones_purged += 1;
            if self.settings.deletes_stay {
                self.check_stays_deleted(&key, version);
            }
        }
    }

    /// Asserts that only expired values have become tombstones, and that all of them have, unless
    /// the purge `may_have_left_some`.
    fn check_expiries(&mut self, node: usize, may_have_left_some: bool) {
        let now = self.cluster_time(node);
        let process = &mut self.nodes[node];
        for (key, held) in &mut process.held {
            let version = held.version;
            let expires_at = self.oracle.written(key, version).and_then(Entry::value_expiry);
            let has_expired = expires_at.is_some_and(|expires_at| expires_at <= now);
            let is_value = process.store.entry(key).is_some_and(|entry| !entry.is_tombstone());

            if is_value && has_expired {
                assert!(may_have_left_some, "node {node}, {key} {version}: expired, not purged");
            }
            if held.is_value && !is_value {
                assert!(has_expired, "node {node}, {key} {version}: expired before its time");
                self.counters.expired += 1;
                if process.store.peer_clocks.may_be_fast() {
                    held.version = self.oracle.record_revocable_expiry(key, version).version;
                } else {
                    self.oracle.record_expiry(key, version);
                }
            }
            held.is_value = is_value;
        }
    }

    /// Asserts that no node still has an older value of a key whose tombstone was just purged.
    /// That value would come back.
    fn check_stays_deleted(&self, key: &str, version: Version) {
        for node in self.live() {
            let held = self.nodes[node].held.get(key);
            assert!(
                held.is_none_or(|held| !held.is_value || held.version >= version),
                "{key} was deleted with {version}, and comes back from node {node}: {held:?}"
            );
        }
    }

    /// Asserts that a node with a quota has made room only by purging tombstones that are due, or
    /// that are [ephemeral](super::oracle).
    pub(super) fn check_reclaimed(&mut self, node: usize) {
        if !self.nodes[node].can_run_out_of_room() {
            return;
        }

        let now = self.cluster_time(node);
        for (key, held) in self.take_missing(node) {
            let is_due = held.version.timestamp() + self.binding_ttl_ms(node) < now;
            let is_ephemeral = self.oracle.may_vanish(&key, held.version, Timestamp::INFINITY);
            let may_go = !held.is_value && (is_due || is_ephemeral);
            assert!(may_go, "node {node} has evicted {key} {held:?}");
            self.oracle.record_purge(&key, held.version);
        }
    }

    /// Asserts that each value which a node has dropped on rejoining after an isolation was deleted
    /// meanwhile, was overwritten by one with a TTL, or has expired by the true time.
    pub(super) fn check_dropped_after_isolation(&mut self, node: usize) {
        let ends_the_key = |entry: &Entry| entry.is_tombstone() || entry.value_expiry().is_some();

        for (key, Held { version, is_value }) in self.take_missing(node) {
            let expires_at = self.oracle.written(&key, version).and_then(Entry::value_expiry);
            let has_expired = expires_at.is_some_and(|expiry| expiry <= self.true_time());
            self.counters.dropped_with_ttl += u64::from(expires_at.is_some());

            assert!(
                !is_value
                    || has_expired
                    || self.oracle.written_since(&key, version.just_above()).any(ends_the_key),
                "node {node} has dropped {key} {version}, which nobody has deleted"
            );
            self.oracle.record_purge(&key, version);
        }
    }

    /// Removes and returns the entries that the node held and that are no longer in its store.
    fn take_missing(&mut self, node: usize) -> Vec<(String, Held)> {
        let process = &mut self.nodes[node];
        let mut missing = Vec::new();
        process.held.retain(|key, held| {
            let is_in_store = process.store.entry(key).is_some();
            if !is_in_store {
                missing.push((key.clone(), *held));
            }
            is_in_store
        });
        missing
    }
}
