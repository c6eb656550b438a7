//! The sorted index of the keys, which serves everything that reads or deletes by key prefix.
//!
//! The keys that have a value are divided into *ranges* of a few dozen neighbours. A range holds a
//! [`Handle`] for each of its keys instead of a copy, so the index takes about 8 bytes a key.
//! Within a range the handles are unsorted: a write need not read any other key, and a reader sorts
//! just what it returns.
//!
//! The order is built when it is first needed, in short steps that go through the hash tables by
//! ascending hash. From then on it follows every change.

mod list_digest;
mod ranges;
mod walk;

pub use walk::InOrder;

use super::entry::Entry;
use super::prefetch::visit_prefetched;
use super::shards::{Handle, Shard, shard_of};
use list_digest::list_digest;
use ranges::{Place, Range, Ranges};
use std::cell::Cell;

/// A range of this many keys is split. A reader takes whole ranges, so it visits at most this many
/// unwanted keys at each end of a prefix.
pub const MAX_RANGE_KEYS: usize = 64;

/// Two neighbouring ranges are joined if they have no more keys than this together.
const MAX_JOINED_KEYS: usize = MAX_RANGE_KEYS * 3 / 4;

/// A step of the build ends once it has visited this many entries.
const ENTRIES_PER_STEP: usize = 256;

/// The *bound* at which a range starts is copied from a key, and stays when that key is deleted. If
/// all bounds together take more than the quota divided by this number, the order is discarded, and
/// built anew when it is next needed. The bounds of a new order always take less.
const QUOTA_PER_BOUND_BYTE: u64 = 8;

pub struct Order {
    extent: Extent,
    ranges: Ranges,
    max_bound_bytes: u64,
    /// How many entries were read to build the order, to keep it up, or by its readers.
    visited: Cell<u64>,
}

/// How far the build has come: which keys are in the order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// The keys whose hash is less than this one.
    Below(u64),
    All,
}

impl Extent {
    const NOTHING: Self = Self::Below(0);
}

impl Order {
    /// An order whose build has not begun. Until it does, changes cost nothing.
    pub fn new(max_store_bytes: u64) -> Self {
        Self {
            extent: Extent::NOTHING,
            ranges: Ranges::new(),
            max_bound_bytes: max_store_bytes / QUOTA_PER_BOUND_BYTE,
            visited: Cell::new(0),
        }
    }

    pub fn visited(&self) -> u64 {
        self.visited.get()
    }

    /// Takes one step of the build, if there is one left. Returns whether the order has all keys.
    pub fn extend(&mut self, shards: &[Shard]) -> bool {
        let step_ends_at = self.visited() + ENTRIES_PER_STEP as u64;
        while let Extent::Below(first_hash) = self.extent {
            if self.visited() >= step_ends_at {
                return false;
            }
            self.add_slice(shards, first_hash);
        }
        true
    }

    /// Adds the keys whose hashes lie between `first_hash` and the end of its [`Shard::slice_at`].
    fn add_slice(&mut self, shards: &[Shard], first_hash: u64) {
        let shard = &shards[shard_of(first_hash)];
        let slice = shard.slice_at(first_hash);

        let mut in_overfull_ranges = Vec::new();
        shard.scan(slice, &mut |entry| {
            *self.visited.get_mut() += 1;
            let hash = entry.hash();
            if hash < first_hash || entry.is_tombstone() {
                return;
            }

            let place = self.ranges.find(entry.key_bytes());
            self.ranges.add(place, shard.handle(hash), list_digest(entry));
            if self.ranges.handles(place).len() > MAX_RANGE_KEYS {
                in_overfull_ranges.push(entry);
            }
        });

        self.extent = match slice.next() {
            Some(next) => Extent::Below(next.first()),
            None => Extent::All,
        };

        // A split reads a range's keys from the tables, so it has to wait until the whole slice is
        // in the order.
        for entry in in_overfull_ranges {
            self.make_room(shards, entry.key_bytes());
        }
    }

    fn covers(&self, hash: u64) -> bool {
        match self.extent {
            Extent::Below(end) => hash < end,
            Extent::All => true,
        }
    }

    /// Follows the change of one key. A `new` entry must not be in its table yet.
    pub fn note_change(
        &mut self,
        shards: &[Shard],
        hash: u64,
        old: Option<&Entry>,
        new: Option<&Entry>,
    ) {
        if !self.covers(hash) {
            return;
        }

        let handle = shards[shard_of(hash)].handle(hash);
        let is_value = |entry: &&Entry| !entry.is_tombstone();
        match (old.filter(is_value), new.filter(is_value)) {
            (None, None) => {}
            (None, Some(new)) => {
                let place = self.make_room(shards, new.key_bytes());
                self.ranges.add(place, handle, list_digest(new));
            }
            (Some(old), Some(new)) => {
                let place = self.ranges.find(new.key_bytes());
                self.ranges.update_digest(place, list_digest(old), list_digest(new));
            }
            (Some(old), None) => {
                let place = self.ranges.find(old.key_bytes());
                self.ranges.remove(place, handle, list_digest(old));
                self.join_if_small(place);
            }
        }

        if self.ranges.bound_bytes() as u64 > self.max_bound_bytes {
            self.extent = Extent::NOTHING;
            self.ranges = Ranges::new();
        }
    }

    /// Splits the range of a key until it has room, and returns the place of the key's range.
    fn make_room(&mut self, shards: &[Shard], key: &[u8]) -> Place {
        loop {
            let place = self.ranges.find(key);
            if self.ranges.handles(place).len() < MAX_RANGE_KEYS {
                return place;
            }
            self.split(shards, place);
        }
    }

    /// Splits a range in two, near its middle.
    fn split(&mut self, shards: &[Shard], place: Place) {
        let mut entries = Vec::with_capacity(MAX_RANGE_KEYS);
        self.read_sorted(shards, place, &|entry| self.covers(entry.hash()), &mut entries);

        // The length of the shortest bound that separates an entry from the one before it.
        let bound_len = |index: usize| {
            1 + common_prefix_len(entries[index - 1].key_bytes(), entries[index].key_bytes())
        };

        // The shortest bound wins. Among equally short ones the last wins, since keys are often
        // written in ascending order, and then the lower range gets no more of them.
        let middle_half = entries.len() / 4..=entries.len() * 3 / 4;
        let first_upper =
            middle_half.rev().min_by_key(|&index| bound_len(index)).expect("a full range has keys");
        let bound = &entries[first_upper].key_bytes()[..bound_len(first_upper)];

        let mut upper = Range::new(bound);
        for entry in &entries[first_upper..] {
            let hash = entry.hash();
            upper.add(shards[shard_of(hash)].handle(hash), list_digest(entry));
        }
        self.ranges.split(place, upper);
    }

    /// Joins a range with one of its neighbours, if the two are small enough together.
    fn join_if_small(&mut self, place: Place) {
        let keys = self.ranges.handles(place).len();
        let can_join = |other: Place| keys + self.ranges.handles(other).len() <= MAX_JOINED_KEYS;

        if let Some(previous) = self.ranges.previous(place).filter(|&other| can_join(other)) {
            self.ranges.join_with_next(previous);
        } else if self.ranges.next(place).is_some_and(can_join) {
            self.ranges.join_with_next(place);
        }
    }

    /// Replaces the contents of `sorted` with the wanted values of one range, in the order of their
    /// keys.
    fn read_sorted<'a>(
        &self,
        shards: &'a [Shard],
        place: Place,
        is_wanted: &dyn Fn(&Entry) -> bool,
        sorted: &mut Vec<&'a Entry>,
    ) {
        let handles = self.ranges.handles(place);
        self.visited.set(self.visited() + handles.len() as u64);

        // A handle leads to its own entry, and now and then to others as well. Those are skipped if
        // they are outside the range. If they are inside, they are met twice but inserted once.
        let candidates = handles.iter().flat_map(|&handle| Handle::candidates(handle, shards));
        let (start, end) = self.ranges.bounds(place);

        sorted.clear();
        visit_prefetched(candidates, &mut |entry| {
            let key = entry.key_bytes();
            let is_in_range = || start <= key && end.is_none_or(|end| key < end);
            if entry.is_tombstone() || !is_wanted(entry) || !is_in_range() {
                return;
            }

            if let Err(index) = sorted.binary_search_by(|other| other.key_bytes().cmp(key)) {
                sorted.insert(index, entry);
            }
        });
    }
}

/// How many bytes the two keys have in common at their start.
fn common_prefix_len(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

#[cfg(test)]
mod tests {
    use crate::core::store::{Limits, Store};

    #[test]
    fn the_bounds_of_keys_that_are_gone_do_not_pile_up() {
        const QUOTA: u64 = 1 << 20;
        let mut store = Store::new(1, 1, Limits { max_store_bytes: QUOTA, tombstone_ttl_ms: 1 });
        let mut was_discarded = false;

        // In each round, long keys cause a split with a long bound. They are then removed, but
        // short keys on both sides keep the two ranges from being joined.
        for round in 0..60 {
            let _ = store.in_order();
            let long_key = |number| format!("{round:02}/m{}{number:02}", "-".repeat(5_000));
            for number in 0..65 {
                let _ = store.put(&long_key(number), Vec::new(), None, 1);
            }
            for number in 0..25 {
                let _ = store.put(&format!("{round:02}/a{number}"), Vec::new(), None, 1);
                let _ = store.put(&format!("{round:02}/z{number}"), Vec::new(), None, 1);
            }
            for number in 0..65 {
                store.purge(&long_key(number));
            }

            assert!(store.order.ranges.bound_bytes() as u64 <= QUOTA / 8);
            was_discarded |= store.order.extent != super::Extent::All;
        }

        assert!(was_discarded);
        assert_eq!(store.in_order().values("", None, 1).count(), 60 * 50);
    }
}
