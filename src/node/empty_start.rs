//! Notices that the map has begun empty. Otherwise the loss of all pods would look like a healthy
//! start. Whether the group is new, only the backups, Prometheus or a person can tell.

use super::state::Node;
use super::wall_time;
use crate::core::gossip::Ready;
use crate::core::store::{SHARDS, Store, Timestamp};
use std::sync::atomic::Ordering::Relaxed;
use std::time::UNIX_EPOCH;

impl Node {
    /// How long ago the map began empty, in whichever pod; `None` if it was restored since.
    pub fn empty_start_age_ms(&self) -> Option<u64> {
        // A pod that is starting may yet give its lineage up.
        let state = self.state();
        let has_group_map =
            state.lifecycle.is_ready() && !state.lifecycle.is_guest() && !self.config.is_solitary;
        drop(state);

        let store = self.store();
        if self.has_started_empty(&store) {
            // Unlike the lineage's time, this holds if the clock has been set since.
            return Some(self.uptime_ms());
        }

        let age_ms = store.cluster_time(wall_time()).ms_apart_from(store.began_at());
        (has_group_map && !store.has_met_earlier_map()).then_some(age_ms)
    }

    /// Whether this process has found no map, and nothing from before its start has turned up
    /// since, as it does when a partition heals or a pod with a snapshot comes late.
    pub fn has_started_empty(&self, store: &Store) -> bool {
        self.has_found_no_map.load(Relaxed) && !self.has_earlier_record(store)
    }

    /// Call this when the node has become ready. Returns whether it has started empty.
    pub(super) fn record_start(&self, ready: Ready) -> bool {
        let store = self.store();
        let is_guest = self.state().lifecycle.is_guest();
        if is_guest || self.has_earlier_map(&store) {
            return false;
        }

        let has_found_no_map = match ready {
            Ready::Alone | Ready::AllAreStarting | Ready::TimedOut => true,
            // If pods start together, the first write looks like an earlier map to the pods that
            // start after it. So the writer's pod reports, even if another pod was ready first.
            Ready::CaughtUp | Ready::CaughtUpDegraded => has_own_write(&store),
        };
        self.has_found_no_map.store(has_found_no_map, Relaxed);
        has_found_no_map
    }

    /// The number of keys would not tell: all may have expired, or have just been written.
    fn has_earlier_map(&self, store: &Store) -> bool {
        // A watermark is the only trace of a peer's snapshot in which all keys have expired.
        let watermarks = store.proof.watermarks.all();
        let has_earlier_expiry = watermarks.iter().any(|&time| self.began_after(time));

        let has_restored_map = self.state().lifecycle.has_restored_map();
        has_restored_map || has_earlier_expiry || self.has_earlier_record(store)
    }

    fn has_earlier_record(&self, store: &Store) -> bool {
        store.oldest_arrival().is_some_and(|time| self.began_after(time))
    }

    fn began_after(&self, time: Timestamp) -> bool {
        let start = self.started_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        time.unix_ms() < start.as_millis() as u64
    }
}

fn has_own_write(store: &Store) -> bool {
    (0..SHARDS).any(|shard| store.entries(shard).any(|entry| entry.version.node() == store.node()))
}
