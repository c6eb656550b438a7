//! Reading by key prefix: the values with a prefix in the order of their keys, and their digest.
//!
//! The [order](super) divides the stored values into ranges of neighbouring keys. A walk reads one
//! range at a time, and mixes in the defaults, which are kept apart from the map.

use super::MAX_RANGE_KEYS;
use super::list_digest::{list_digest, sum};
use super::ranges::Place;
use crate::core::store::digest::Digest;
use crate::core::store::entry::Entry;
use crate::core::store::map::Store;
use std::cmp::Ordering;

/// Sorts after every character, since UTF-8 never uses this byte.
const AFTER_ALL_TEXT: u8 = 0xff;

/// A store whose order is completely built, and which can therefore be read by prefix.
#[derive(Clone, Copy)]
pub struct InOrder<'a> {
    store: &'a Store,
}

impl Store {
    /// Takes one short step in building the order of the keys. Returns whether the order is
    /// complete.
    pub fn extend_order(&mut self) -> bool {
        self.order.extend(&self.shards)
    }

    /// Completes the order at once, which can take long. A caller that shares the store should
    /// first build the order with [`Store::extend_order`], and unlock the store between the steps.
    pub fn in_order(&mut self) -> InOrder<'_> {
        while !self.extend_order() {}
        InOrder { store: self }
    }

    /// How many entries were visited to read by prefix, to keep the order, and to find the newest
    /// values.
    pub fn entries_visited(&self) -> u64 {
        self.order.visited() + self.newest.visited()
    }
}

impl<'a> InOrder<'a> {
    pub fn store(self) -> &'a Store {
        self.store
    }

    /// What readers see of the keys that start with `prefix` and sort after `after`: values, and
    /// defaults where there is no value.
    pub fn values(self, prefix: &'a str, after: Option<&'a str>, wall_ms: u64) -> Walk<'a> {
        self.walk(prefix, after, self.store.cluster_time_ms(wall_ms))
    }

    /// Like [`InOrder::values`], but includes expired values that are not tombstones yet.
    pub fn values_including_expired(self, prefix: &'a str, after: Option<&'a str>) -> Walk<'a> {
        const BEFORE_ANY_EXPIRY_MS: u64 = 0;
        self.walk(prefix, after, BEFORE_ANY_EXPIRY_MS)
    }

    fn walk(self, prefix: &'a str, after: Option<&'a str>, now_ms: u64) -> Walk<'a> {
        let span = Span { prefix: prefix.as_bytes(), after: after.map(str::as_bytes) };
        let start = span.prefix.max(span.after.unwrap_or_default());
        Walk {
            store: self.store,
            span,
            now_ms,
            next_range: Some(self.store.order.ranges.find(start)),
            values: Vec::with_capacity(MAX_RANGE_KEYS),
            defaults: span.within(self.store.defaults().sorted()),
        }
    }

    /// The digest of the versions that [`InOrder::values`] yields for a whole prefix. Only the
    /// ranges at its two ends are read.
    pub fn digest(self, prefix: &str, wall_ms: u64) -> Digest {
        let store = self.store;
        let span = Span { prefix: prefix.as_bytes(), after: None };

        let end_of_prefix = [span.prefix, &[AFTER_ALL_TEXT]].concat();
        let mut digest = self.digest_below(&end_of_prefix);
        digest.subtract(self.digest_below(span.prefix));

        // The order includes expired values and lacks defaults. Readers see it the other way round.
        for expired in store.unpurged_values(wall_ms).filter(|entry| span.contains(entry)) {
            digest.subtract(list_digest(expired));
        }
        for default in span.within(store.defaults().sorted()) {
            if !store.has_stored_value(default.key(), wall_ms) {
                digest.join(list_digest(default));
            }
        }
        digest
    }

    /// The digest of all values whose keys sort before `end`.
    fn digest_below(self, end: &[u8]) -> Digest {
        let Store { order, shards, .. } = self.store;
        let place = order.ranges.find(end);

        let mut below = Vec::with_capacity(MAX_RANGE_KEYS);
        let is_below = |entry: &Entry| entry.key_bytes() < end;
        order.read_sorted(shards, place, &is_below, &mut below);

        let mut digest = sum(below.into_iter().map(list_digest));
        digest.join(order.ranges.digest_before(place));
        digest
    }
}

/// The keys that start with `prefix` and sort after `after`.
#[derive(Clone, Copy)]
struct Span<'a> {
    prefix: &'a [u8],
    after: Option<&'a [u8]>,
}

impl Span<'_> {
    fn contains(self, entry: &Entry) -> bool {
        let key = entry.key_bytes();
        key.starts_with(self.prefix) && self.after.is_none_or(|after| after < key)
    }

    /// The part of a sorted list that lies in the span.
    fn within(self, sorted: &[Entry]) -> &[Entry] {
        let is_before = |entry: &Entry| {
            let key = entry.key_bytes();
            key < self.prefix || self.after.is_some_and(|after| key <= after)
        };
        let rest = &sorted[sorted.partition_point(is_before)..];
        &rest[..rest.partition_point(|entry| self.contains(entry))]
    }
}

/// An iterator over values and defaults, in the order of their keys.
pub struct Walk<'a> {
    store: &'a Store,
    span: Span<'a>,
    /// Values that have expired by this time are left out.
    now_ms: u64,
    next_range: Option<Place>,
    /// What is left of the current range, in reverse, so that the next value can be popped.
    values: Vec<&'a Entry>,
    /// The defaults that are still to come.
    defaults: &'a [Entry],
}

impl<'a> Walk<'a> {
    /// The next stored value. Reads further ranges until it finds one.
    fn peek_value(&mut self) -> Option<&'a Entry> {
        let Store { order, shards, .. } = self.store;
        while self.values.is_empty() {
            let place = self.next_range?;
            let is_wanted =
                |entry: &Entry| self.span.contains(entry) && entry.has_value(self.now_ms);
            order.read_sorted(shards, place, &is_wanted, &mut self.values);
            self.values.reverse();

            // The next range starts at `end`, which sorts after the bare prefix. Unless `end` has
            // the prefix, it also sorts after all keys with the prefix, and the walk is over.
            let (_, end) = order.ranges.bounds(place);
            let goes_on = end.is_some_and(|end| end.starts_with(self.span.prefix));
            self.next_range = if goes_on { order.ranges.next(place) } else { None };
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

        let default_to_value = match value {
            Some(value) => default.key_bytes().cmp(value.key_bytes()),
            None => Ordering::Less,
        };
        match default_to_value {
            Ordering::Less => {
                self.defaults = later_defaults;
                Some(default)
            }
            // A value hides the default of its key.
            Ordering::Equal => {
                self.defaults = later_defaults;
                self.values.pop()
            }
            Ordering::Greater => self.values.pop(),
        }
    }
}
