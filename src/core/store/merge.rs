//! Merging the *records* that arrive from peers: of two entries for a key, the newer one stays.
//!
//! Records are accepted up to the [`ceiling`], which lies above the quota for local writes. A store
//! that has refused a record counts as *full* until it is known to lack nothing again.

use super::countdown::EPHEMERAL_GRACE_MS;
use super::entry::{Entry, EntryState};
use super::map::Store;
use super::quota::ceiling;
use super::version::END_OF_TIME_MS;

/// The result of merging a record from another node.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Merged {
    /// The record was newer and is now stored.
    Taken,
    /// We already had this version or a newer one.
    Known,
    /// The record is a tombstone for an absent key, and would be purged at once.
    Outdated,
    /// The record needs this many more bytes, which would exceed the ceiling.
    Full(u64),
}

impl Store {
    /// Stores a record from another node if it is newer than our entry.
    ///
    /// Merging is commutative, associative and idempotent: in whatever order a set of records
    /// arrives, and however often, the outcome is the greatest version of each key. A value that
    /// has expired counts as its tombstone.
    pub fn merge(&mut self, record: Entry, wall_ms: u64) -> Merged {
        let mut record = self.note_arrival(record, wall_ms);

        // A pod that was cut off delivers its deletions late. They must still reach all other
        // nodes, so the TTL of such a tombstone starts again.
        let now_ms = self.cluster_time_ms(wall_ms);
        let is_late = self.expiry_queue.is_late_tombstone(&record, now_ms);
        if is_late && self.has_stored_value(record.key(), wall_ms) {
            record = record.to_tombstone_from(now_ms.min(END_OF_TIME_MS - 1));
        }

        self.store_if_newer(record, wall_ms)
    }

    /// Updates the clocks from a record. Returns the record, or its tombstone if it is a value that
    /// has expired on its way.
    pub(super) fn note_arrival(&mut self, record: Entry, wall_ms: u64) -> Entry {
        self.clock.observe(record.version, wall_ms);
        self.peer_clocks.note_entry_from_peer(wall_ms);

        let purge_horizon_ms = self.peer_clocks.purge_horizon_ms(wall_ms);
        match record.state() {
            EntryState::Expiring { expires_ms } if expires_ms <= purge_horizon_ms => {
                self.tombstone_of_expired(&record, expires_ms)
            }
            _ => record,
        }
    }

    pub(super) fn store_if_newer(&mut self, mut record: Entry, wall_ms: u64) -> Merged {
        let now_ms = self.cluster_time_ms(wall_ms);
        let hash = record.hash();
        let current = self.shard(hash).get(hash, record.key_bytes());

        match current {
            Some(ours) if ours.version >= record.version => return Merged::Known,
            Some(ours) => record = make_outlast(record, ours, now_ms),
            None if self.is_due_tombstone(&record, wall_ms) => return Merged::Outdated,
            None => {}
        }
        // An early tombstone is kept until the peers have confirmed it.
        record.set_early(is_early_deletion(&record, current, now_ms));

        let limit = ceiling(self.limits.max_store_bytes);
        let bytes_after = self.bytes - current.map_or(0, Entry::cost) + record.cost();
        if let Some(needed) = self.forbidden_growth(bytes_after, limit) {
            let has_freed = self.reclaim(needed, limit);
            if !has_freed {
                return Merged::Full(needed);
            }
            return self.store_if_newer(record, wall_ms);
        }

        self.replace(hash, record, now_ms);
        Merged::Taken
    }

    /// Whether merging the record would change anything that has not expired.
    pub fn lacks(&self, record: &Entry, wall_ms: u64) -> bool {
        let has_value = record.has_value(self.peer_clocks.purge_horizon_ms(wall_ms));
        match self.entry(record.key()) {
            Some(ours) if has_value => ours.version < record.version,
            // A revocable tombstone is as good as the value that has expired.
            Some(ours) => ours.version < record.version.just_below(),
            None if record.is_tombstone() => !self.is_due_tombstone(record, wall_ms),
            None => has_value,
        }
    }

    /// Whether the record is a tombstone whose time is over.
    fn is_due_tombstone(&self, record: &Entry, wall_ms: u64) -> bool {
        let purge_horizon_ms = self.peer_clocks.purge_horizon_ms(wall_ms);
        record.is_tombstone() && self.expiry_queue.pending(record, purge_horizon_ms).is_none()
    }

    /// The bytes left for records from other nodes.
    pub fn room(&self) -> u64 {
        ceiling(self.limits.max_store_bytes).saturating_sub(self.bytes)
    }

    /// Notes that a peer's record was refused, which needed this many more bytes.
    pub fn record_refused(&mut self, needed: u64) {
        self.refused_bytes = self.refused_bytes.max(Some(needed));
    }

    /// Whether a record was refused for lack of room, and may still be missing.
    pub fn is_full(&self) -> bool {
        self.refused_bytes.is_some()
    }

    /// Ends [`Store::is_full`] after an exchange that left us with everything of a peer.
    ///
    /// A peer that is full itself may lack the same records as we do. An exchange with such a peer
    /// counts only if those records would fit by now.
    pub fn clear_full_flag(&mut self, peer_is_full: bool) {
        let would_fit = self.refused_bytes.is_none_or(|needed| needed <= self.room());
        if !peer_is_full || would_fit {
            self.refused_bytes = None;
        }
    }
}

/// Makes sure that the record is kept for at least as long as `ours`, the entry that it replaces,
/// by taking its ephemeral flag off if necessary. Other nodes may still hold `ours`, and could
/// otherwise bring it back once the record is purged.
fn make_outlast(record: Entry, ours: &Entry, now_ms: u64) -> Entry {
    let ends_ms = match record.state() {
        EntryState::Expiring { expires_ms } => expires_ms,
        _ => record.tombstone_start_ms().unwrap_or(0).max(now_ms),
    };

    let lasts_long_enough = ours.vanishes_by(ends_ms.saturating_add(EPHEMERAL_GRACE_MS));
    if lasts_long_enough { record } else { record.with_ephemeral(false) }
}

/// Whether the record deletes a value that can still be read, here or on other nodes.
fn is_early_deletion(record: &Entry, current: Option<&Entry>, now_ms: u64) -> bool {
    if !record.is_tombstone() {
        return false;
    }

    let removes_our_value = current.is_some_and(|ours| ours.has_value(now_ms));
    // The tombstone of a short-lived key starts to age when the deleted value would have expired.
    let precedes_expiry = record.tombstone_start_ms().is_some_and(|expiry_ms| now_ms < expiry_ms);
    removes_our_value || precedes_expiry
}
