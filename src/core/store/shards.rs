//! The shards of a store: hash tables, each with its digest.

use super::digest::{Bucket, Digest, FAN_OUT, Item, digit_at};
use super::entry::{Entry, PREFETCH_BATCH, prefetch_whole, visit_prefetched};
use hashbrown::HashTable;

/// The number of hash tables. Each is small enough to grow or scan under the lock.
pub const SHARDS: usize = FAN_OUT * FAN_OUT;

/// The depth in the trie at which a bucket is a shard.
pub const SHARD_DEPTH: u8 = 2;

/// A larger shard has 16 slices, each of which can be scanned without reading the keys of the others.
pub const MAX_UNSLICED_ENTRIES: usize = 256;

/// An emptier table shrinks, since its slots would take more than its entries count against the quota.
const MAX_SLOTS_PER_ENTRY: usize = 4;

pub fn shard_of(hash: u64) -> usize {
    (hash >> (64 - 4 * SHARD_DEPTH)) as usize
}

/// The shards that overlap a bucket.
pub fn shards_of(prefix: Bucket) -> std::ops::Range<usize> {
    shard_of(prefix.first())..shard_of(prefix.last()) + 1
}

/// Splits a bucket at the shard boundaries.
pub fn within_shards(bucket: Bucket) -> impl Iterator<Item = Bucket> {
    let depth = bucket.depth().max(SHARD_DEPTH);
    shards_of(bucket).map(move |shard| {
        let first = (shard as u64) << (64 - 4 * SHARD_DEPTH);
        Bucket::of(first.max(bucket.first()), depth)
    })
}

/// The entries of one shard, and their digest.
pub struct Shard {
    entries: HashTable<Entry>,
    hasher: TableHasher,
    digest: Digest,
    /// Changes whenever entries may have moved to other slots.
    layout: u64,
}

/// A position in a shard's table, from which a walk can resume after the store was unlocked.
#[derive(Default)]
pub struct Cursor {
    slot: usize,
    layout: u64,
}

impl Shard {
    /// An empty shard. A secret `seed` keeps clients from choosing keys that collide.
    pub fn new(seed: u64) -> Self {
        Self {
            entries: HashTable::new(),
            hasher: TableHasher::new(seed),
            digest: Digest::default(),
            layout: 0,
        }
    }

    pub fn get(&self, hash: u64, key: &[u8]) -> Option<&Entry> {
        self.entries.find(self.hasher.of(hash), |entry| entry.key_bytes() == key)
    }

    /// The entries whose keys have this hash.
    pub fn with_hash(&self, hash: u64) -> impl Iterator<Item = &Entry> {
        let near = self.entries.iter_hash(self.hasher.of(hash));
        near.filter(move |entry| entry.hash() == hash)
    }

    /// Inserts an entry and returns the previous one for its key.
    pub fn replace(&mut self, hash: u64, mut entry: Entry) -> Option<Entry> {
        self.digest.add(Item { hash, version: entry.version });
        let hasher = self.hasher;
        let slot = self.hasher.of(hash);
        entry.set_slice(digit_at(SHARD_DEPTH, hash));
        let Some(old) = self.entries.find_mut(slot, |old| old.key_bytes() == entry.key_bytes())
        else {
            self.layout += u64::from(self.entries.len() == self.entries.capacity());
            self.entries.insert_unique(slot, entry, |entry| hasher.of(entry.hash()));
            return None;
        };
        self.digest.remove(Item { hash, version: old.version });
        Some(std::mem::replace(old, entry))
    }

    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let found = self.entries.find_entry(self.hasher.of(hash), |entry| entry.key_bytes() == key);
        let (old, _) = found.ok()?.remove();
        self.digest.remove(Item { hash, version: old.version });

        if self.entries.len() * MAX_SLOTS_PER_ENTRY < self.entries.num_buckets() {
            let hasher = self.hasher;
            self.entries.shrink_to_fit(|entry| hasher.of(entry.hash()));
            self.layout += 1;
        }
        Some(old)
    }

    /// Moves the keys and values to new allocations. Their slots in the table stay the same.
    pub fn compact(&mut self) {
        self.entries.iter_mut().for_each(Entry::reallocate);
    }

    /// All entries, in no order.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The next entry in the table. A walk meets each lasting entry once, unless it loses its position.
    pub fn advance(&self, cursor: &mut Cursor) -> Option<&Entry> {
        let mut slots = cursor.slot..self.entries.num_buckets();
        let entry = slots.find_map(|slot| {
            if slot % PREFETCH_BATCH == 0 {
                let ahead =
                    (slot..slot + PREFETCH_BATCH).filter_map(|it| self.entries.get_bucket(it));
                prefetch_whole(ahead);
            }
            self.entries.get_bucket(slot)
        });
        *cursor = Cursor { slot: slots.start, layout: self.layout };
        entry
    }

    /// The next entry that is marked as unsaved. If the table was rebuilt, the walk starts over.
    pub fn next_unsaved(&mut self, cursor: &mut Cursor) -> Option<&mut Entry> {
        let first = if self.has_lost(cursor) { 0 } else { cursor.slot };
        let is_unsaved =
            |&slot: &usize| self.entries.get_bucket(slot).is_some_and(Entry::is_unsaved);
        let slot = (first..self.entries.num_buckets()).find(is_unsaved)?;
        *cursor = Cursor { slot: slot + 1, layout: self.layout };
        self.entries.get_bucket_mut(slot)
    }

    /// Whether the table was rebuilt since the cursor last advanced.
    pub fn has_lost(&self, cursor: &Cursor) -> bool {
        cursor.slot > 0 && cursor.layout != self.layout
    }

    /// The bucket around `hash` that is scanned at once: the shard, or a sixteenth of a large one.
    pub fn slice_at(&self, hash: u64) -> Bucket {
        Bucket::of(hash, SHARD_DEPTH + u8::from(self.entries.len() > MAX_UNSLICED_ENTRIES))
    }

    /// Visits the entries of the shard or of one slice, in no order. Other keys are not read.
    pub fn scan<'a>(&'a self, bucket: Bucket, visit: &mut dyn FnMut(&'a Entry)) {
        let is_whole = bucket.depth() == SHARD_DEPTH;
        let slice = digit_at(SHARD_DEPTH, bucket.first());
        visit_prefetched(self.entries().filter(|entry| is_whole || entry.slice() == slice), visit);
    }

    /// The handle of the key with this hash.
    pub fn handle(&self, hash: u64) -> Handle {
        Handle((shard_of(hash) as u32) << TABLE_BITS | self.hasher.bits(hash))
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }
}

/// How many bits decide where an entry is in its table.
const TABLE_BITS: u32 = 24;

/// Leads to an entry without its key, wherever the table has moved it: its shard, and its bits for the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Handle(u32);

impl Handle {
    /// The entries with this handle, and a few that the table cannot tell from them.
    pub fn candidates(self, shards: &[Shard]) -> impl Iterator<Item = &Entry> {
        let shard = &shards[(self.0 >> TABLE_BITS) as usize];
        shard.entries.iter_hash(widen(self.0 % (1 << TABLE_BITS)))
    }
}

/// Multiply-shift hashing with a secret odd factor (Dietzfelbinger et al., 1997): any two key
/// hashes collide at most twice as often as random ones. The best bits of the product are the high
/// ones and the table uses the low ones, hence the reversal.
#[derive(Clone, Copy)]
struct TableHasher(u64);

impl TableHasher {
    fn new(seed: u64) -> Self {
        // The constant spreads small seeds, as tests use them, over all bits.
        Self(seed ^ 0x9e37_79b9_7f4a_7c15 | 1)
    }

    fn bits(self, hash: u64) -> u32 {
        hash.wrapping_mul(self.0).reverse_bits() as u32 % (1 << TABLE_BITS)
    }

    fn of(self, hash: u64) -> u64 {
        widen(self.bits(hash))
    }
}

/// The table takes a position from the low bits of a hash and a tag from the high ones. An odd factor
/// keeps the former distinct, and makes the latter depend on all.
fn widen(bits: u32) -> u64 {
    u64::from(bits).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::digest::key_hash;
    use crate::core::store::version::Version;
    use std::collections::BTreeSet;

    #[test]
    fn hashes_that_are_equal_but_for_a_few_bits_do_not_collide() {
        for shift in [0, 5, 30, 54] {
            let different = |seed| {
                let hasher = TableHasher::new(seed);
                let lowest_bits = (0..1024).map(|number| hasher.of(number << shift) % 1024);
                lowest_bits.collect::<BTreeSet<_>>().len()
            };
            // Of 1024 random numbers 650 would differ.
            let different: usize = (0..100).map(|seed| different((seed * seed) << 40)).sum();
            assert!(different > 100 * 400, "{shift}: {different}");
        }
    }

    #[test]
    fn a_table_shrinks_with_its_entries_and_a_walk_is_told() {
        let keys: Vec<String> = (0..1000).map(|number| number.to_string()).collect();
        let mut shard = Shard::new(1);
        for key in &keys {
            shard.replace(key_hash(key), Entry::lasting(key, Version::new(1, 2, 3), []));
        }

        for (removed, key) in (1..).zip(&keys) {
            let mut cursor = Cursor::default();
            shard.advance(&mut cursor);
            let slots_before = shard.entries.num_buckets();

            assert!(shard.remove(key_hash(key), key.as_bytes()).is_some());
            let slots = shard.entries.num_buckets();
            assert!(slots <= 4 * (keys.len() - removed).max(1), "{slots} after {removed}");
            assert_eq!(shard.has_lost(&cursor), slots != slots_before);
        }
    }
}
