//! The log of recently changed keys, for *watchers*: blocking queries and feeds.
//!
//! A watcher takes the number of changes so far, reads the map, and later asks for the changes
//! since that number. So it misses nothing that happens between the two steps.

use super::entry::Entry;
use std::collections::VecDeque;

/// The most changes kept. They bridge the gap between a query's read and its registration, or a
/// feed client's reconnect.
const MAX_CHANGES: usize = 4096;

/// The most bytes of changed keys that are kept.
const MAX_CHANGED_BYTES: usize = 256 * 1024;

/// What has happened to a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeKind {
    /// The key was written or deleted.
    Changed,
    /// The key was written again with the same value.
    Rewritten,
    /// The key's value has expired.
    Expired,
}

/// A key whose value was written or is gone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub key: Box<str>,
    pub kind: ChangeKind,
}

/// The changes that a watcher is interested in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scope {
    /// Only keys that start with this text.
    pub prefix: String,
    /// Whether to skip writes that leave the value unchanged.
    pub changed_only: bool,
}

impl Scope {
    pub fn includes(&self, change: &Change) -> bool {
        let is_skipped = self.changed_only && change.kind == ChangeKind::Rewritten;
        !is_skipped && change.key.starts_with(&*self.prefix)
    }
}

/// Counts changes, and keeps the keys of the latest ones while somebody watches.
#[derive(Default)]
pub struct Changes {
    count: u64,
    is_watched: bool,
    /// Oldest first.
    latest: VecDeque<Change>,
    /// The length of all keys in `latest`.
    key_bytes: usize,
}

impl Changes {
    /// Notes what watchers are told, if anything, when `new` replaces `old`.
    pub(super) fn note_stored(&mut self, new: &Entry, old: Option<&Entry>, now_ms: u64) {
        // Watchers learn of an expiry when the value becomes a tombstone, and not by the clock.
        // Until then an expired value is not gone for them.
        let was_gone = old.is_none_or(Entry::is_tombstone);
        if was_gone && new.is_tombstone() {
            return;
        }

        // Readers no longer see an expired value, so writing it again is a change.
        let is_rewrite_of = |old: &Entry| old.has_value(now_ms) && old.value() == new.value();
        let kind = match old {
            Some(old) if old.version >= new.version => ChangeKind::Expired,
            // The values are compared only while somebody watches.
            Some(old) if self.is_watched && is_rewrite_of(old) => ChangeKind::Rewritten,
            _ => ChangeKind::Changed,
        };
        self.note(new.key(), kind);
    }

    /// Notes that an entry was removed without a tombstone.
    pub(super) fn note_purged(&mut self, old: &Entry) {
        if !old.is_tombstone() {
            self.note(old.key(), ChangeKind::Changed);
        }
    }

    pub(super) fn note(&mut self, key: &str, kind: ChangeKind) {
        self.count += 1;
        if !self.is_watched {
            return;
        }

        self.key_bytes += key.len();
        self.latest.push_back(Change { key: key.into(), kind });

        while self.latest.len() > MAX_CHANGES || self.key_bytes > MAX_CHANGED_BYTES {
            let Some(dropped) = self.latest.pop_front() else { break };
            self.key_bytes -= dropped.key.len();
        }
    }

    /// Keeps changed keys from now on; returns the number of changes so far.
    pub fn watch(&mut self) -> u64 {
        self.is_watched = true;
        self.count
    }

    /// Stops keeping changed keys, so that writes cost nothing extra while nobody watches.
    pub fn unwatch(&mut self) {
        *self = Self { count: self.count, ..Self::default() };
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether a watcher that has seen `seen` changes is far from losing any. That is so if the log
    /// is at most half full, or if the watcher needs only the newer half of it.
    pub fn has_headroom(&self, seen: u64) -> bool {
        let is_half_empty =
            self.latest.len() <= MAX_CHANGES / 2 && self.key_bytes <= MAX_CHANGED_BYTES / 2;
        let unseen = self.count.saturating_sub(seen);
        is_half_empty || unseen <= self.latest.len() as u64 / 2
    }

    /// The changes after the first `seen` of them; `None` if some are no longer kept.
    pub fn since(&self, seen: u64) -> Option<impl Iterator<Item = &Change>> {
        let unseen = usize::try_from(self.count.checked_sub(seen)?).ok()?;
        let first_unseen = self.latest.len().checked_sub(unseen)?;
        Some(self.latest.range(first_unseen..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(changes: &Changes, count: u64) -> Option<Vec<&str>> {
        Some(changes.since(count)?.map(|change| &*change.key).collect())
    }

    #[test]
    fn changed_keys_are_kept_only_while_somebody_watches() {
        let mut changes = Changes::default();
        changes.note("before", ChangeKind::Changed);
        assert_eq!(since(&changes, 1), Some(vec![]));
        assert_eq!(since(&changes, 0), None, "nobody watched");

        assert_eq!(changes.watch(), 1);
        changes.note("a", ChangeKind::Changed);
        changes.note("b", ChangeKind::Changed);
        assert_eq!(since(&changes, 1), Some(vec!["a", "b"]));
        assert_eq!(since(&changes, 2), Some(vec!["b"]));
        assert_eq!(since(&changes, 3), Some(vec![]));
        assert_eq!(since(&changes, 4), None, "that is yet to come");

        changes.unwatch();
        changes.note("c", ChangeKind::Changed);
        assert_eq!(since(&changes, 3), None);
        assert_eq!(changes.count(), 4);
    }

    #[test]
    fn a_scope_selects_by_prefix_and_may_skip_rewrites() {
        let change = |key: &str, kind| Change { key: key.into(), kind };
        for changed_only in [false, true] {
            let scope = Scope { prefix: "a/".into(), changed_only };

            assert!(scope.includes(&change("a/1", ChangeKind::Changed)));
            assert!(scope.includes(&change("a/1", ChangeKind::Expired)));
            assert_eq!(scope.includes(&change("a/1", ChangeKind::Rewritten)), !changed_only);
            assert!(!scope.includes(&change("b/1", ChangeKind::Changed)));
        }
    }

    #[test]
    fn the_number_of_kept_changes_is_limited() {
        let mut changes = Changes::default();
        changes.watch();
        for number in 0..=MAX_CHANGES {
            changes.note(&number.to_string(), ChangeKind::Changed);
        }

        assert_eq!(since(&changes, 0), None);
        let kept = since(&changes, 1).unwrap();
        assert_eq!(kept.len(), MAX_CHANGES);
        assert_eq!(kept[0], "1");

        let half_behind = changes.count() - MAX_CHANGES as u64 / 2;
        assert!(changes.has_headroom(half_behind));
        assert!(!changes.has_headroom(half_behind - 1));
    }

    #[test]
    fn the_bytes_of_kept_changes_are_limited() {
        let mut changes = Changes::default();
        changes.watch();
        for _ in 0..5 {
            changes.note(&"k".repeat(MAX_CHANGED_BYTES / 4), ChangeKind::Changed);
        }

        assert_eq!(since(&changes, 0), None);
        assert_eq!(since(&changes, 1).unwrap().len(), 4);

        assert!(changes.has_headroom(3));
        assert!(!changes.has_headroom(1));
    }
}
