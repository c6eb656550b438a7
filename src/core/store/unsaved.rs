//! Which entries have changed since they were last written to disk, and how urgent that is.
//!
//! Each unsaved entry carries a mark in a spare bit, and its shard is marked too. That costs no
//! memory however many changes pile up, and a key that changes a thousand times is written once.

use super::entry::{Entry, EntryState};
use super::shards::SHARDS;

/// Saving a new key can wait if its time to live is at most this: it would hardly outlast a reboot.
const SHORT_NEW_TTL_MS: u64 = 30_000;

/// Saving a *renewal*, a write that extends the life of an expiring value, can wait if its time to
/// live is at most this. The client is likely to renew the value again soon.
const SHORT_RENEWAL_TTL_MS: u64 = 300_000;

/// The part of an entry's [cost](Entry::cost) that only memory needs. Subtracting it gives an upper
/// bound for the size of the entry's record on disk.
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
    /// Whether an entry was *lost*: purged here, while a restore would bring a value of its key
    /// back. The journal cannot express a purge, so a new snapshot is needed.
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

        // Every write has a new version. Only an expiry replaces an entry and keeps the version.
        let has_merely_expired = old.is_some_and(|old| old.version == entry.version);
        let can_wait = has_merely_expired || is_short_lived(entry, old, now_ms);
        let urgency = if can_wait { Urgency::Eventually } else { Urgency::Soon };
        self.urgency = self.urgency.max(urgency);

        // An expiry needs saving only if the value itself is still unsaved. A value on disk has its
        // expiry time with it, so a restore turns it into the same tombstone.
        let is_old_unsaved = old.is_some_and(Entry::is_unsaved);
        let needs_saving = !has_merely_expired || is_old_unsaved;
        entry.set_unsaved(needs_saving);
        if needs_saving {
            self.marked_shards[shard] = true;
        }

        // The save that has taken the value may still fail.
        entry.set_taken(old.is_some_and(Entry::was_taken));

        self.bytes += unsaved_bytes(entry);
        self.bytes -= old.map_or(0, unsaved_bytes);
    }

    /// Notes that an entry was removed without a tombstone.
    pub(super) fn note_purged(&mut self, entry: &Entry) {
        self.bytes -= unsaved_bytes(entry);

        let restore_could_revive_key = match entry.state() {
            EntryState::Lasting | EntryState::Expiring { .. } => true,
            // If the tombstone never reached the disk, the value that it replaced is still there.
            EntryState::Deleted | EntryState::Expired { .. } => entry.is_unsaved(),
            // These follow only values with an expiry, so a value on disk ends by itself.
            EntryState::EphemeralTombstone { .. } | EntryState::EarlyTombstone { .. } => false,
        };
        if self.is_tracked && restore_could_revive_key {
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
            is_renewal && ttl_ms <= SHORT_RENEWAL_TTL_MS
        }
        _ => ttl_ms <= SHORT_NEW_TTL_MS,
    }
}

/// The entry's share of [`Unsaved::bytes`].
pub(super) fn unsaved_bytes(entry: &Entry) -> u64 {
    if entry.is_unsaved() { entry.cost() - NOT_ON_DISK_BYTES } else { 0 }
}
