//! The store's side of replication: merging records, and what exchanges tell about peers.

use super::digest::Item;
use super::entry::{Entry, ceiling};
use super::expiry::{Countdown, EPHEMERAL_GRACE_MS, MAX_CLOCK_AGE_MS, Touch};
use super::isolation::Checkpoint;
use super::map::{Merged, Store};
use super::receipts::Receipt;
use super::recent_updates::Update;
use super::seen::{MAX_SEEN, MIDDLE};
use super::version::{END_OF_TIME_MS, MAX_CLOCK_LEAD_MS, Version};

/// How long one encounter with an older release makes a cluster age tombstones in the old way.
const LEGACY_AGEING_MS: u64 = 60_000;

impl Store {
    /// Stores an entry from another node if it is newer than ours.
    ///
    /// Merging is commutative, associative and idempotent: in whatever order a set of entries
    /// arrives, and however often, the outcome is the greatest version of each key. A value that
    /// has expired counts as a tombstone of the same version, here as on all other nodes.
    pub fn merge(&mut self, entry: Entry, wall_ms: u64) -> Merged {
        let mut entry = self.arrive(entry, wall_ms);

        // A deletion that a pod has kept while it was away must still reach all others, so its time begins anew.
        let now_ms = self.cluster_time_ms(wall_ms);
        let is_late = self.expiry_queue.is_late(&entry, now_ms);
        if is_late && self.entry(entry.key()).is_some_and(|ours| ours.has_value(now_ms)) {
            entry = entry.expired_at(now_ms.min(END_OF_TIME_MS - 1));
        }
        self.take(entry, wall_ms)
    }

    /// Shows a record to the clocks, and turns a value that has expired on its way into its tombstone.
    fn arrive(&mut self, entry: Entry, wall_ms: u64) -> Entry {
        self.clock.observe(entry.version, wall_ms);
        self.peer_clocks.meet_others(wall_ms);

        let purge_horizon_ms = self.peer_clocks.purge_horizon_ms(wall_ms);
        match entry.expires_ms().filter(|&ms| ms <= purge_horizon_ms) {
            Some(ms) => entry.expired_at(ms),
            None => entry,
        }
    }

    fn take(&mut self, mut entry: Entry, wall_ms: u64) -> Merged {
        let now_ms = self.cluster_time_ms(wall_ms);
        let purge_horizon_ms = self.peer_clocks.purge_horizon_ms(wall_ms);

        let hash = entry.hash();
        let current = self.shard(hash).get(hash, entry.key_bytes());
        let is_outdated = || {
            entry.is_tombstone() && self.expiry_queue.pending(&entry, purge_horizon_ms).is_none()
        };
        match current {
            Some(ours) if ours.version >= entry.version => return Merged::Known,
            Some(ours) => entry = outlast(entry, ours, now_ms),
            None if is_outdated() => return Merged::Outdated,
            None => {}
        }
        let ends_value = current.is_some_and(|ours| ours.has_value(now_ms));
        let is_early_end =
            entry.is_tombstone() && (ends_value || entry.expired_ms() > Some(now_ms));
        let entry = entry.early_end(is_early_end);

        let bytes = self.bytes - current.map_or(0, Entry::cost) + entry.cost();
        let is_expendable = current.is_none() && entry.is_ephemeral() && entry.is_tombstone();
        if is_expendable && bytes > self.limits.max_store_bytes {
            return Merged::Outdated;
        }
        if bytes > ceiling(self.limits.max_store_bytes) && bytes > self.bytes {
            let needed = bytes - self.bytes;
            let has_freed = self.reclaim(needed, ceiling(self.limits.max_store_bytes));
            return if has_freed { self.take(entry, wall_ms) } else { Merged::Full(needed) };
        }
        self.replace(hash, entry, now_ms);
        Merged::Taken
    }

    /// Records who sent the entry merged last, so that it is not sent back.
    pub fn learned_from(&mut self, node: u32) {
        if let Some(update) = self.recent_updates.latest(self.revision) {
            update.from = Some(node);
        }
    }

    /// Makes the entry merged last news for the levels of the tree up to `height`.
    pub fn pass_on_latest(&mut self, height: u8) {
        if let Some(update) = self.recent_updates.latest(self.revision) {
            update.height = height;
        }
    }

    /// The same for one that was stored earlier. It is listed again, as an update that changes nothing.
    pub fn pass_on_again(&mut self, Item { hash, version }: Item, height: u8) {
        if self.with_hash(hash).any(|entry| entry.version == version) {
            let before = Some(version);
            let revision = self.revision;
            self.recent_updates.push(Update {
                hash,
                version,
                before,
                revision,
                from: None,
                height,
            });
        }
    }

    /// The space left for records from other nodes.
    pub fn room(&self) -> u64 {
        ceiling(self.limits.max_store_bytes).saturating_sub(self.bytes)
    }

    /// Records that a member's record was refused, and the space that it needs.
    pub fn record_refused(&mut self, room: u64) {
        self.missing = self.missing.max(Some(room));
    }

    /// Whether a record was refused for lack of room, and may still be missing.
    pub fn is_full(&self) -> bool {
        self.missing.is_some()
    }

    /// Records that we have everything of a peer. A full peer may lack the same records as we do,
    /// so it proves nothing unless they would fit by now.
    pub fn clear_full_flag(&mut self, peer_is_full: bool) {
        if !peer_is_full || self.missing <= Some(self.room()) {
            self.missing = None;
        }
    }

    /// Ensures that later writes are not dated before this exchange, even if the clock is set back.
    ///
    /// Our wall clock is clamped to a range around the median. Far behind it, our tombstones would
    /// be purged at once; far ahead, our writes would win for years. The median itself is too
    /// imprecise to date writes by.
    pub fn begin_exchange(&mut self, wall_ms: u64) {
        let now_ms = self.cluster_time_ms(wall_ms);
        let earliest_ms = now_ms.saturating_sub(MAX_CLOCK_AGE_MS);
        self.clock.advance_to(wall_ms.clamp(earliest_ms, now_ms.saturating_add(MAX_CLOCK_LEAD_MS)));
    }

    /// Adopts a peer's tombstone TTL if it is longer than ours.
    pub fn keep_tombstones_like_peer(&mut self, ttl_ms: u64, wall_ms: u64) {
        self.expiry_queue.keep_tombstones_like_peer(ttl_ms, self.cluster_time_ms(wall_ms));
    }

    /// Whether an older release, which counts a tombstone's age from its version and not from the
    /// expiry, would have purged this entry.
    pub fn outlives_legacy(&self, entry: &Entry, wall_ms: u64) -> bool {
        let pending = self.expiry_queue.pending(entry, self.cluster_time_ms(wall_ms));
        matches!(pending, Some((Countdown::FromExpiry, _)))
    }

    /// Ages tombstones as older releases do, until `until_ms` but for a minute at most. Otherwise we
    /// would send such a peer the same tombstones in every exchange.
    pub fn age_like_legacy(&mut self, until_ms: u64, wall_ms: u64) {
        let limit_ms = self.cluster_time_ms(wall_ms).saturating_add(LEGACY_AGEING_MS);
        self.expiry_queue.legacy_until_ms = until_ms.max(self.legacy_until_ms()).min(limit_ms);
    }

    /// When [`Store::age_like_legacy`] ends.
    pub fn legacy_until_ms(&self) -> u64 {
        self.expiry_queue.legacy_until_ms
    }

    /// Sets a checkpoint at the current revision, and returns that.
    pub fn set_checkpoint(&mut self) -> u64 {
        self.checkpoints.set(self.revision);
        self.revision
    }

    /// How far this node has had everything of each process, beginning with itself.
    pub fn seen(&self) -> Vec<(u32, u64)> {
        let others = self.seen_revisions.all().filter(|&(node, _)| node != self.node());
        let mut seen = Vec::from_iter([(self.node(), self.revision)].into_iter().chain(others));
        if seen.len() > MAX_SEEN {
            seen.remove(MIDDLE);
        }
        seen
    }

    /// Records that we have everything that a responder had at `revision`.
    pub fn record_seen(&mut self, node: u32, revision: u64, wall_ms: u64) {
        self.seen_revisions.record(node, revision);
        self.seen_revisions.responded(
            node,
            self.uptime_ms(wall_ms),
            self.limits.tombstone_ttl_ms / 2,
        );
    }

    /// Records that a responder, at its `revision`, has had everything up to `our_revision`.
    pub fn record_receipt(&mut self, node: u32, revision: u64, our_revision: u64) {
        if let Some(&Checkpoint { oldest_since, .. }) = self.checkpoints.at(our_revision) {
            self.receipts.record(Receipt { node, revision, oldest_since });
        }
    }

    /// No entry is newer, unless its writer's clock was far ahead.
    pub fn newest_version(&self) -> Version {
        self.clock.last_version()
    }

    /// The latest time that this node has reason to believe in.
    pub(crate) fn clock_ms(&self, wall_ms: u64) -> u64 {
        self.clock.last_ms().max(self.cluster_time_ms(wall_ms))
    }

    /// Merges a record of a snapshot, with half as much room again. The shards of a file are copied at
    /// different moments, so together they may exceed what the store ever held.
    pub(crate) fn restore(&mut self, entry: Entry, wall_ms: u64) -> Merged {
        let quota = self.limits.max_store_bytes;
        self.limits.max_store_bytes = quota.saturating_add(quota / 2);
        let entry = self.arrive(entry, wall_ms);
        let merged = self.take(entry, wall_ms);
        self.limits.max_store_bytes = quota;
        merged
    }

    /// Continues the history of the process whose records have just been restored. Most batches of a
    /// journal have no checkpoints: restoring their records has brought the earlier ones up to date.
    pub(crate) fn resume_history(&mut self, revision: u64, checkpoints: Vec<Checkpoint>) {
        if !checkpoints.is_empty() {
            self.checkpoints.0 = checkpoints;
        }
        self.revision = self.checkpoints.0.last().map_or(0, |last| last.revision).max(revision);
        self.set_checkpoint();
    }

    /// Ends a restore. The writer's clock stands in for our wall clock, which may show 1970.
    pub(crate) fn resume_clock(&mut self, clock_ms: u64, newest: Option<Version>) {
        self.recent_updates = Default::default();
        self.seen_revisions.has_changed = false;
        self.receipts.has_changed = false;
        self.touch = Touch::Until(0);
        newest.into_iter().for_each(|newest| self.clock.observe(newest, clock_ms));
    }
}

/// Makes a record last long enough to keep the entry that it replaces from coming back. The writer may
/// not have known that entry, and other nodes may still have it.
fn outlast(record: Entry, ours: &Entry, now_ms: u64) -> Entry {
    let ends_ms = record.expires_ms().unwrap_or(now_ms.max(record.expired_ms().unwrap_or(0)));
    let is_enough = ours.vanishes_by(ends_ms.saturating_add(EPHEMERAL_GRACE_MS));
    if is_enough { record } else { record.ephemeral(false) }
}
