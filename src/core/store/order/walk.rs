//! Reading through the order: the values with a prefix, and their digest.

use super::compare::{compare, starts_with};
use super::ranges::{Place, sum};
use super::{MAX_RANGE_KEYS, list_digest};
use crate::core::store::digest::Digest;
use crate::core::store::entry::Entry;
use crate::core::store::map::Store;
use std::cmp::Ordering;

/// A store whose order has all keys.
#[derive(Clone, Copy)]
pub struct InOrder<'a>(&'a Store);

impl Store {
    /// Takes one short step towards the order of the keys. Returns whether that is complete.
    pub fn extend_order(&mut self) -> bool {
        self.order.extend(&self.shards)
    }

    /// Takes all remaining steps at once. A caller that holds a lock takes them one by one beforehand.
    pub fn in_order(&mut self) -> InOrder<'_> {
        while !self.extend_order() {}
        InOrder(self)
    }

    /// How many entries were visited to read by prefix, to keep the order, and to find the newest values.
    pub fn entries_visited(&self) -> u64 {
        self.order.visited() + self.newest.visited()
    }
}

impl<'a> InOrder<'a> {
    pub fn store(self) -> &'a Store {
        self.0
    }

    /// What readers see of the keys with a prefix that sort after a key: values, and defaults where
    /// there is none.
    pub fn values(self, prefix: &'a str, after: Option<&'a str>, wall_ms: u64) -> Walk<'a> {
        self.walk(prefix, after, self.0.cluster_time_ms(wall_ms))
    }

    /// The same, including expired values that are not tombstones yet.
    pub fn kept_values(self, prefix: &'a str, after: Option<&'a str>) -> Walk<'a> {
        self.walk(prefix, after, 0)
    }

    fn walk(self, prefix: &'a str, after: Option<&'a str>, now_ms: u64) -> Walk<'a> {
        let span = Span { prefix: prefix.as_bytes(), after: after.map(str::as_bytes) };
        let start = span.prefix.max(span.after.unwrap_or_default());
        Walk {
            store: self.0,
            span,
            now_ms,
            next_range: Some(self.0.order.ranges.find(start)),
            values: Vec::with_capacity(MAX_RANGE_KEYS),
            defaults: span.within(self.0.defaults().sorted()),
        }
    }

    /// The digest of the versions that [`InOrder::values`] yields for a whole prefix. It does not
    /// visit them.
    pub fn digest(self, prefix: &str, wall_ms: u64) -> Digest {
        let store = self.0;
        let span = Span { prefix: prefix.as_bytes(), after: None };

        // UTF-8 has no such byte, so this sorts right after the keys with the prefix.
        let mut digest = self.digest_below(&[span.prefix, &[0xff]].concat());
        digest.subtract(self.digest_below(span.prefix));

        for expired in store.unpurged_values(wall_ms).filter(|entry| span.has(entry)) {
            digest.subtract(list_digest(expired));
        }
        for default in span.within(store.defaults().sorted()) {
            if !store.holds(default.key(), wall_ms) {
                digest.join(list_digest(default));
            }
        }
        digest
    }

    fn digest_below(self, end: &[u8]) -> Digest {
        let Store { order, shards, .. } = self.0;
        let place = order.ranges.find(end);

        let mut below = Vec::with_capacity(MAX_RANGE_KEYS);
        let is_below = |entry: &Entry| compare(entry.key_bytes(), end).is_lt();
        order.read_sorted(shards, place, &is_below, &mut below);
        sum(below.into_iter().map(list_digest).chain([order.ranges.digest_before(place)]))
    }
}

/// The keys that a walk is for.
#[derive(Clone, Copy)]
struct Span<'a> {
    prefix: &'a [u8],
    after: Option<&'a [u8]>,
}

impl Span<'_> {
    fn has(self, entry: &Entry) -> bool {
        let key = entry.key_bytes();
        starts_with(key, self.prefix) && self.after.is_none_or(|after| compare(after, key).is_lt())
    }

    /// Its part of a sorted list.
    fn within(self, sorted: &[Entry]) -> &[Entry] {
        let is_before = |entry: &Entry| {
            let key = entry.key_bytes();
            key < self.prefix || Some(key) <= self.after
        };
        let rest = &sorted[sorted.partition_point(is_before)..];
        &rest[..rest.partition_point(|entry| self.has(entry))]
    }
}

/// Entries in the order of their keys. It reads one range at a time.
pub struct Walk<'a> {
    store: &'a Store,
    span: Span<'a>,
    /// Values that have expired by then are left out.
    now_ms: u64,
    next_range: Option<Place>,
    /// What is left of the current range; the next value is the last.
    values: Vec<&'a Entry>,
    defaults: &'a [Entry],
}

impl<'a> Walk<'a> {
    fn peek_value(&mut self) -> Option<&'a Entry> {
        let Store { order, shards, .. } = self.store;
        while self.values.is_empty() {
            let place = self.next_range?;
            let is_wanted = |entry: &Entry| self.span.has(entry) && entry.has_value(self.now_ms);
            order.read_sorted(shards, place, &is_wanted, &mut self.values);
            self.values.reverse();

            // The next range starts after the prefix itself, so it has such keys only if its start is one.
            let (_, end) = order.ranges.bounds(place);
            let goes_on = end.is_some_and(|end| starts_with(end, self.span.prefix));
            self.next_range = order.ranges.next(place).filter(|_| goes_on);
        }
        self.values.last().copied()
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a Entry;

    fn next(&mut self) -> Option<&'a Entry> {
        let value = self.peek_value();
        let Some((default, later_defaults)) = self.defaults.split_first() else {
            return self.values.pop();
        };

        let to_value = |value: &Entry| compare(default.key_bytes(), value.key_bytes());
        match value.map_or(Ordering::Less, to_value) {
            Ordering::Less => {
                self.defaults = later_defaults;
                Some(default)
            }
            Ordering::Equal => {
                self.defaults = later_defaults;
                self.values.pop()
            }
            Ordering::Greater => self.values.pop(),
        }
    }
}
