//! A top-N index of the values with the greatest versions. With it, the status page can show the
//! latest writes without a scan of the whole map, which takes about 8 ms for a million keys.

use super::digest::{Item, SHARDS};
use super::entry::Entry;
use super::shards::Shards;
use super::version::Version;

/// When the index has this many values, its older half is dropped. The rest is still several times
/// what the page shows, so that deletions seldom leave too few.
const MAX_NEWEST: usize = 128;

/// All values that are newer than `dropped_up_to`.
#[derive(Default)]
pub struct Newest {
    /// The oldest first.
    items: Vec<Item>,
    /// Values up to this version are left out of the index. `None` if no value is.
    dropped_up_to: Option<Version>,
    /// How many shards the current search has yet to read.
    unsearched_shards: usize,
    /// How many entries all searches have read.
    visited: u64,
}

impl Newest {
    /// The values, from the greatest version down.
    pub fn values<'a>(&'a self, shards: &'a Shards) -> impl Iterator<Item = &'a Entry> {
        self.items.iter().rev().filter_map(|&item| shards.find(item))
    }

    /// Follows the change of one key.
    pub fn note_change(&mut self, hash: u64, old: Option<&Entry>, new: Option<&Entry>) {
        if let Some(old) = old.filter(|old| self.belongs(old)) {
            self.remove(Item { hash, version: old.version });
        }
        if let Some(new) = new.filter(|new| self.belongs(new)) {
            self.insert(Item { hash, version: new.version });
        }
    }

    /// If deletions have left fewer values than `wanted`, refills the index from one more shard.
    /// Returns whether nothing is left to search.
    pub fn refill(&mut self, wanted: usize, shards: &Shards) -> bool {
        if self.unsearched_shards == 0 {
            if self.items.len() >= wanted {
                return true;
            }
            self.dropped_up_to = None;
            self.unsearched_shards = SHARDS;
        }

        self.unsearched_shards -= 1;
        for entry in shards.entries(self.unsearched_shards) {
            self.visited += 1;
            if self.belongs(entry) {
                self.insert(entry.item());
            }
        }
        self.unsearched_shards == 0
    }

    pub fn visited(&self) -> u64 {
        self.visited
    }

    fn belongs(&self, entry: &Entry) -> bool {
        let is_new_enough = self.dropped_up_to.is_none_or(|dropped| entry.version > dropped);
        is_new_enough && !entry.is_tombstone()
    }

    fn remove(&mut self, item: Item) {
        if let Ok(index) = self.binary_search(item) {
            self.items.remove(index);
        }
    }

    fn insert(&mut self, item: Item) {
        let Err(index) = self.binary_search(item) else { return };
        self.items.insert(index, item);

        if self.items.len() == MAX_NEWEST {
            let middle = self.items[MAX_NEWEST / 2].version;
            self.items.retain(|item| item.version > middle);
            self.dropped_up_to = Some(middle);
        }
    }

    fn binary_search(&self, item: Item) -> Result<usize, usize> {
        let sort_key = |item: &Item| (item.version, item.hash);
        self.items.binary_search_by_key(&sort_key(&item), sort_key)
    }
}
