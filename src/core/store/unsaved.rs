//! Which entries have changed since they were last written to disk, and how urgent that is.
//!
//! Each unsaved entry carries a mark in a spare bit, and its shard is marked too. That costs no
//! memory however many changes pile up, and a key that changes a thousand times is written once.

use super::entry::{Entry, EntryState};
use super::shards::SHARDS;

/// A new value with no more time to live than this would hardly outlast a reboot.
const FLEETING_MS: u64 = 30_000;

/// Up to this time to live, a value that is written again counts as the renewal of a heartbeat.
const MAX_HEARTBEAT_TTL_MS: u64 = 300_000;

/// An entry's record on disk is smaller than its cost against the quota by at least this much.
pub(super) const NOT_ON_DISK_BYTES: u64 = 56;

/// How soon the changes so far should be on disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Urgency {
    /// There are no changes.
    #[default]
    Never,
    /// Losing the changes would cost little: they are renewals, expiries, or knowledge about peers.
    Eventually,
    /// A lasting write or a deletion is among the changes.
    Soon,
}

/// The summary of all unsaved changes.
pub struct Unsaved {
    /// False for a store without a disk, in which nothing is marked.
    pub(super) is_tracked: bool,
    pub(super) urgency: Urgency,
    /// Whether an entry was purged that a restore would bring back. The journal has no record for
    /// that, so only a new snapshot can save it.
    pub(super) has_lost_entry: bool,
    /// About what the unsaved entries will take on disk.
    pub bytes: u64,
    /// For each shard, whether it may hold unsaved entries.
    pub(super) marked_shards: [bool; SHARDS],
}

impl Default for Unsaved {
    fn default() -> Self {
        Self {
            is_tracked: false,
            urgency: Urgency::Never,
            has_lost_entry: false,
            bytes: 0,
            marked_shards: [false; SHARDS],
        }
    }
}

impl Unsaved {
    /// Marks changes from now on.
    pub fn track(&mut self) {
        self.is_tracked = true;
    }

    /// Whether an entry was lost since the last call, so that a new snapshot is needed.
    pub fn take_lost_entry(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_entry)
    }

    /// Marks an entry that is about to replace `old`, if it has to be saved.
    pub(super) fn note_stored(
        &mut self,
        shard: usize,
        entry: &mut Entry,
        old: Option<&Entry>,
        now_ms: u64,
    ) {
        if !self.is_tracked {
            entry.set_unsaved(false);
            return;
        }

        let has_merely_expired = old.is_some_and(|old| old.version == entry.version);
        let can_wait = has_merely_expired || is_short_lived(entry, old, now_ms);
        let urgency = if can_wait { Urgency::Eventually } else { Urgency::Soon };
        self.urgency = self.urgency.max(urgency);

        // A saved value includes its expiry, so the tombstone follows from what is on disk.
        let follows_from_disk = has_merely_expired && !old.is_some_and(Entry::is_unsaved);
        entry.set_unsaved(!follows_from_disk);
        if entry.is_unsaved() {
            self.marked_shards[shard] = true;
        }

        self.bytes += unsaved_bytes(entry);
        self.bytes -= old.map_or(0, unsaved_bytes);
    }

    /// Notes that an entry was removed without a tombstone.
    pub(super) fn note_purged(&mut self, entry: &Entry) {
        self.bytes -= unsaved_bytes(entry);

        let is_harmless = match entry.state() {
            EntryState::Lasting | EntryState::Expiring { .. } => false,
            // A saved tombstone is purged again after a restore. In place of an unsaved one, the
            // disk may still hold the value.
            EntryState::Deleted | EntryState::Expired { .. } => !entry.is_unsaved(),
            // Whatever the disk holds of an ephemeral key expires by itself.
            EntryState::EphemeralTombstone { .. } | EntryState::EarlyTombstone { .. } => true,
        };
        if self.is_tracked && !is_harmless {
            self.has_lost_entry = true;
            self.urgency = Urgency::Soon;
        }
    }
}

/// Whether the entry is a value that expires soon, and either is new or renews an expiring value.
fn is_short_lived(entry: &Entry, old: Option<&Entry>, now_ms: u64) -> bool {
    let EntryState::Expiring { expires_ms } = entry.state() else { return false };
    let ttl_ms = expires_ms.saturating_sub(now_ms);

    match old {
        Some(old) if old.has_value(now_ms) => {
            let is_renewal = old.value_expires_ms().is_some_and(|old_ms| old_ms <= expires_ms);
            is_renewal && ttl_ms <= MAX_HEARTBEAT_TTL_MS
        }
        _ => ttl_ms <= FLEETING_MS,
    }
}

/// The entry's share of [`Unsaved::bytes`].
pub(super) fn unsaved_bytes(entry: &Entry) -> u64 {
    if entry.is_unsaved() { entry.cost() - NOT_ON_DISK_BYTES } else { 0 }
}
