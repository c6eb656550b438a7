//! How much there is to save, and whether that calls for an append or for a new snapshot.
//!
//! Appending to the journal wears the disk least. But all files together should fit into twice the
//! size of the map, even while a new snapshot is being written beside the old one.

use super::Host;
use crate::core::disk::sources::Source;
use crate::core::store::Urgency;

/// A journal is always allowed to grow to this length.
const MIN_JOURNAL_BYTES: u64 = 64 * 1024;

/// A journal is also allowed to grow to the snapshot's length divided by this. Otherwise a few
/// changes could cause a large snapshot to be written again and again.
const MIN_JOURNAL_DIVISOR: u64 = 16;

/// What the files take beyond their records: heads, trailers, and the rounding to whole blocks.
const OVERHEAD_BYTES: u64 = 32 * 1024;

/// A snapshot in the background pauses after each burst of this length. Bursts are few and long,
/// because each wake-up of the saver may push a request off its core.
pub(super) const BURST_BYTES: usize = 2 * 1024 * 1024;

/// How the changes get onto the disk.
#[derive(Clone, Copy)]
pub(super) enum Method {
    /// They are appended to the journal.
    Append,
    /// A new snapshot replaces the old one and its journal.
    Rewrite(Pace),
}

/// How a new snapshot is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Without pauses, and nothing else meanwhile.
    InOneGo,
    /// With pauses. That takes a while, so the journal is kept up before and meanwhile.
    InBackground,
}

/// The state of the store at the beginning of a save.
#[derive(Default)]
pub(super) struct Backlog {
    pub has_changes: bool,
    /// Whether an append is not enough. The journal has no record for an entry that the store has
    /// dropped without a tombstone, and a restore would bring that entry back.
    pub needs_snapshot: bool,
    /// About what the unsaved entries would add to the journal.
    changed_bytes: u64,
    /// About how long a new snapshot would be.
    snapshot_bytes: u64,
    /// The size of the map as the quota counts it.
    store_bytes: u64,
}

impl Backlog {
    /// Measures the store, and clears the store's note of a lost entry.
    pub fn take(host: &mut dyn Host) -> Self {
        let mut backlog = Self::default();
        host.with_store(&mut |store, _| {
            backlog = Self {
                has_changes: store.urgency() > Urgency::Never,
                needs_snapshot: store.unsaved.take_lost_entry(),
                changed_bytes: store.unsaved.bytes,
                snapshot_bytes: store.disk_bytes(),
                store_bytes: store.bytes(),
            };
        });
        backlog
    }

    /// How a running node best brings these files up to date.
    pub fn method(&self, files: &Source, free_bytes: u64) -> Method {
        let journal_bytes = files.journal_end.bytes + self.changed_bytes;

        // The journal must not take the room that the next snapshot will need, since it cannot be
        // removed before that snapshot is written. The map may grow to half the volume by then, so
        // the files must leave as much free as they take.
        let next_snapshot_bytes = self.snapshot_bytes.max(files.snapshot.bytes + journal_bytes);
        let needed_bytes = self.changed_bytes + next_snapshot_bytes + OVERHEAD_BYTES;
        let Some(spare_bytes) = free_bytes.checked_sub(needed_bytes) else {
            return Method::Rewrite(Pace::InOneGo);
        };

        if journal_bytes <= self.max_journal_bytes(files.snapshot.bytes) && !self.needs_snapshot {
            return Method::Append;
        }

        let is_large = self.snapshot_bytes > BURST_BYTES as u64;
        let is_mostly_saved = 2 * self.changed_bytes < self.snapshot_bytes;
        let has_room_for_more_changes = spare_bytes > self.snapshot_bytes;
        if is_large && is_mostly_saved && has_room_for_more_changes {
            Method::Rewrite(Pace::InBackground)
        } else {
            Method::Rewrite(Pace::InOneGo)
        }
    }

    /// The journal gets what the old and a new snapshot leave of the budget, but at most the length
    /// of a snapshot. The minimum overrides both limits.
    fn max_journal_bytes(&self, old_snapshot_bytes: u64) -> u64 {
        let budget_bytes = 2 * self.store_bytes;
        let left_bytes = budget_bytes.saturating_sub(old_snapshot_bytes + self.snapshot_bytes);

        let min_bytes = MIN_JOURNAL_BYTES.max(self.snapshot_bytes / MIN_JOURNAL_DIVISOR);
        left_bytes.min(self.snapshot_bytes).max(min_bytes)
    }
}
