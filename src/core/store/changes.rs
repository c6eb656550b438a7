//! The log of recently changed keys, for blocking queries and feeds.

use std::collections::VecDeque;

/// The most changes kept. They bridge the gap between a query's read and its registration, or a
/// feed client's reconnect.
const MAX_CHANGES: usize = 4096;

/// The most bytes of changed keys that are kept.
const MAX_CHANGED_BYTES: usize = 256 * 1024;

/// What has happened to a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// It was written or deleted.
    Changed,
    /// It was written again with the same value.
    Rewritten,
    /// Its value has expired.
    Expired,
}

/// A key whose value was written or is gone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub key: Box<str>,
    pub kind: Kind,
}

/// A filter for changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scope {
    pub prefix: String,
    /// Whether to skip writes that leave the value unchanged.
    pub changed_only: bool,
}

impl Scope {
    pub fn has(&self, change: &Change) -> bool {
        let is_wanted = !self.changed_only || change.kind != Kind::Rewritten;
        is_wanted && change.key.starts_with(&*self.prefix)
    }
}

/// Counts changes, and keeps the keys of the latest ones while somebody watches.
///
/// A watcher takes the count, reads the map, and later asks for the changes since that count. So it
/// misses nothing that happens between the two steps.
#[derive(Default)]
pub struct Changes {
    count: u64,
    is_watched: bool,
    /// Oldest first.
    latest: VecDeque<Change>,
    bytes: usize,
}

impl Changes {
    pub fn note(&mut self, key: &str, kind: Kind) {
        self.count += 1;
        if self.is_watched {
            self.bytes += key.len();
            self.latest.push_back(Change { key: key.into(), kind });
            while self.latest.len() > MAX_CHANGES || self.bytes > MAX_CHANGED_BYTES {
                self.bytes -= self.latest.pop_front().map_or(0, |change| change.key.len());
            }
        }
    }

    /// Keeps changed keys from now on; returns the number of changes so far.
    pub fn watch(&mut self) -> u64 {
        self.is_watched = true;
        self.count
    }

    /// Stops keeping changed keys: while nobody watches, writes pay nothing for it.
    pub fn unwatch(&mut self) {
        *self = Self { count: self.count, ..Self::default() };
    }

    pub fn is_watched(&self) -> bool {
        self.is_watched
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the log can take half its capacity again before it drops a change after `count`.
    pub fn has_headroom(&self, count: u64) -> bool {
        let is_half_empty =
            self.latest.len() <= MAX_CHANGES / 2 && self.bytes <= MAX_CHANGED_BYTES / 2;
        is_half_empty || self.count.saturating_sub(count) <= self.latest.len() as u64 / 2
    }

    /// The changes after the first `count` of them; `None` if some are no longer kept.
    pub fn since(&self, count: u64) -> Option<impl Iterator<Item = &Change>> {
        let number = usize::try_from(self.count.checked_sub(count)?).ok()?;
        let known = self.latest.len().checked_sub(number)?;
        Some(self.latest.range(known..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(changes: &Changes, count: u64) -> Option<Vec<&str>> {
        Some(changes.since(count)?.map(|change| &*change.key).collect())
    }

    #[test]
    fn what_changed_since_is_told_while_it_is_watched() {
        let mut changes = Changes::default();
        changes.note("before", Kind::Changed);
        assert_eq!(since(&changes, 1), Some(vec![]));
        assert_eq!(since(&changes, 0), None, "nobody watched");
        assert_eq!(changes.watch(), 1);
        changes.note("a", Kind::Changed);
        changes.note("b", Kind::Changed);
        assert_eq!(since(&changes, 1), Some(vec!["a", "b"]));
        assert_eq!(since(&changes, 2), Some(vec!["b"]));
        assert_eq!(since(&changes, 3), Some(vec![]));
        assert_eq!(since(&changes, 4), None, "that is yet to come");
        changes.unwatch();
        changes.note("c", Kind::Changed);
        assert_eq!(since(&changes, 3), None);
        assert_eq!(changes.count(), 4);
    }

    #[test]
    fn a_value_that_was_rewritten_is_told_to_those_who_want_it() {
        let change = |key: &str, kind| Change { key: key.into(), kind };
        for (changed_only, wanted) in [(false, [true, true, true]), (true, [true, false, true])] {
            let scope = Scope { prefix: "a/".into(), changed_only };
            let told = [Kind::Changed, Kind::Rewritten, Kind::Expired]
                .map(|kind| scope.has(&change("a/1", kind)));
            assert_eq!(told, wanted);
            assert!(!scope.has(&change("b/1", Kind::Changed)));
        }
    }

    #[test]
    fn too_many_changes_are_said_to_be_too_many() {
        let mut changes = Changes::default();
        let _ = changes.watch();
        for number in 0..=MAX_CHANGES {
            changes.note(&number.to_string(), Kind::Changed);
        }
        assert_eq!(since(&changes, 0), None);
        let mut long = Changes::default();
        let _ = long.watch();
        (0..5).for_each(|_| long.note(&"k".repeat(MAX_CHANGED_BYTES / 4), Kind::Changed));
        assert_eq!(since(&long, 1).map(|keys| keys.len()), Some(4), "in bytes too");
        assert_eq!(since(&long, 0), None);
        assert_eq!(since(&changes, 1).map(|keys| (keys.len(), keys[0])), Some((MAX_CHANGES, "1")));
        let count = changes.count();
        assert!(changes.has_headroom(count - MAX_CHANGES as u64 / 2));
        assert!(!changes.has_headroom(count - MAX_CHANGES as u64 / 2 - 1));
        assert!(long.has_headroom(3) && !long.has_headroom(1), "four of five are kept");
    }
}
