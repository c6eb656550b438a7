//! The sharded hash table that holds a store's entries.
//!
//! The first two hex digits of a key's hash select one of 256 *shards*, each a table with its own
//! digest. The third digit selects one of the shard's 16 *slices*. Entries remember that digit, so
//! a slice can be scanned without reading the keys of the other slices.
//!
//! Only the whole store and the shards keep digests. The digest of a part of a shard is computed on
//! demand, so digests need no memory per entry.

use super::compaction::Compaction;
use super::digest::{Bucket, Digest, Item, SHARD_DEPTH, SHARDS, bits_below, digit_at};
use super::entry::Entry;
use super::prefetch::{PREFETCH_BATCH, prefetch_whole, visit_prefetched};
use super::quota::Totals;
use hashbrown::HashTable;

/// A shard with more entries is scanned one slice at a time.
const MAX_UNSLICED_ENTRIES: usize = 256;

/// A table with more slots per entry is shrunk. Its empty slots would take more memory than its
/// entries count against the quota.
const MAX_SLOTS_PER_ENTRY: usize = 4;

/// All entries of a store, with their digest and their totals.
pub struct Shards {
    shards: Vec<Shard>,
    /// The digest of all shards.
    root: Digest,
    totals: Totals,
    pub(super) compaction: Compaction,
}

/// Changing.
impl Shards {
    /// No entries. A secret `seed` keeps clients from choosing keys that collide.
    pub fn new(seed: u64, max_store_bytes: u64) -> Self {
        let shards = (0..SHARDS).map(|_| Shard::new(seed)).collect();
        let compaction = Compaction::new(max_store_bytes);
        Self { shards, root: Digest::default(), totals: Totals::default(), compaction }
    }

    /// Inserts an entry whose key has this `hash`, and returns the previous one for its key.
    pub fn replace(&mut self, hash: u64, entry: Entry) -> Option<Entry> {
        self.totals.add(&entry);

        let allocated_bytes = entry.allocation().len();
        let old = self.change_shard(hash, |shard| shard.replace(hash, entry));

        self.compaction.note_allocated(allocated_bytes);
        self.compact_due_shards();
        old
    }

    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let old = self.change_shard(hash, |shard| shard.remove(hash, key))?;
        self.compact_due_shards();
        Some(old)
    }

    /// Applies a `change` to the shard of `hash`, and returns the entry that it displaced.
    fn change_shard(
        &mut self,
        hash: u64,
        change: impl FnOnce(&mut Shard) -> Option<Entry>,
    ) -> Option<Entry> {
        let shard = &mut self.shards[shard_of(hash)];
        let digest_before = shard.digest;
        let displaced = change(shard);
        self.root.update(digest_before, shard.digest);

        let old = displaced?;
        self.totals.subtract(&old);
        self.compaction.note_freed(old.allocation().len());
        Some(old)
    }

    /// Moves keys and values to new allocations. Their slots in the tables stay the same.
    fn compact_due_shards(&mut self) {
        while let Some(due) = self.compaction.take_due_shard() {
            self.entries_mut(due).for_each(Entry::reallocate);
        }
    }
}

/// Reading.
impl Shards {
    pub fn get(&self, hash: u64, key: &[u8]) -> Option<&Entry> {
        let shard = self.shard(hash);
        shard.entries.find(shard.hasher.of(hash), |entry| entry.has_key(key))
    }

    /// The entries whose keys have this hash.
    pub fn with_hash(&self, hash: u64) -> impl Iterator<Item = &Entry> {
        let shard = self.shard(hash);
        let candidates = shard.entries.iter_hash(shard.hasher.of(hash));
        candidates.filter(move |entry| entry.hash() == hash)
    }

    /// The entry with this key hash and this version.
    pub fn find(&self, Item { hash, version }: Item) -> Option<&Entry> {
        self.with_hash(hash).find(|entry| entry.version == version)
    }

    /// The handle of the key with this hash.
    pub fn handle(&self, hash: u64) -> Handle {
        Handle(((shard_of(hash) as u32) << TABLE_BITS) | self.shard(hash).hasher.table_bits(hash))
    }

    /// The entries with this handle, and a few others that the table cannot tell from them.
    pub fn candidates(&self, Handle(bits): Handle) -> impl Iterator<Item = &Entry> {
        let shard = &self.shards[(bits >> TABLE_BITS) as usize];
        shard.entries.iter_hash(widen(bits & TABLE_BITS_MASK))
    }

    /// The entries of one shard, in no order.
    pub fn entries(&self, shard: usize) -> impl Iterator<Item = &Entry> {
        self.shards[shard].entries.iter()
    }

    /// The shard that holds the keys with this hash.
    pub fn shard(&self, hash: u64) -> &Shard {
        &self.shards[shard_of(hash)]
    }

    /// The digest of the shards that overlap a bucket.
    pub fn digest(&self, bucket: Bucket) -> Digest {
        self.shards[shards_of(bucket)].iter().map(|shard| shard.digest).sum()
    }

    pub fn root(&self) -> Digest {
        self.root
    }

    pub fn totals(&self) -> &Totals {
        &self.totals
    }
}

/// Changing the local flags of entries, which no digest or total depends on.
impl Shards {
    pub fn get_mut(&mut self, hash: u64, key: &[u8]) -> Option<&mut Entry> {
        let shard = &mut self.shards[shard_of(hash)];
        shard.entries.find_mut(shard.hasher.of(hash), |entry| entry.has_key(key))
    }

    pub fn entries_mut(&mut self, shard: usize) -> impl Iterator<Item = &mut Entry> {
        self.shards[shard].entries.iter_mut()
    }

    /// A shard's flushing entries: those that the last save picked up.
    pub fn flushing(&mut self, shard: usize) -> impl Iterator<Item = &mut Entry> {
        self.entries_mut(shard).filter(|entry| entry.is_flushing())
    }

    /// A shard's next dirty entry. If the table was rebuilt, the walk starts over.
    pub fn next_dirty(&mut self, shard: usize, cursor: &mut ShardCursor) -> Option<&mut Entry> {
        let shard = &mut self.shards[shard];
        let first_slot = if shard.was_rebuilt_since(cursor) { 0 } else { cursor.slot };
        let is_dirty = |&slot: &usize| shard.entries.get_bucket(slot).is_some_and(Entry::is_dirty);
        let slot = (first_slot..shard.entries.num_buckets()).find(is_dirty)?;

        *cursor = ShardCursor { slot: slot + 1, rebuilds: shard.rebuilds };
        shard.entries.get_bucket_mut(slot)
    }
}

/// The entries of one shard, and their digest.
pub struct Shard {
    entries: HashTable<Entry>,
    hasher: TableHasher,
    digest: Digest,
    /// How often the table was rebuilt, which moves entries to other slots.
    rebuilds: u64,
}

/// A place in a shard's table, from which a walk can resume after the store was unlocked.
#[derive(Default)]
pub struct ShardCursor {
    /// The next slot to look at.
    slot: usize,
    /// The shard's count of rebuilds when the cursor last advanced.
    rebuilds: u64,
}

impl Shard {
    fn new(seed: u64) -> Self {
        let hasher = TableHasher::new(seed);
        Self { entries: HashTable::new(), hasher, digest: Digest::default(), rebuilds: 0 }
    }

    /// Inserts an entry and returns the previous one for its key.
    fn replace(&mut self, hash: u64, mut entry: Entry) -> Option<Entry> {
        self.digest.add(Item { hash, version: entry.version });
        entry.set_slice(digit_at(SHARD_DEPTH, hash));

        let hasher = self.hasher;
        let has_same_key = |old: &Entry| old.has_key(entry.key_bytes());
        if let Some(old) = self.entries.find_mut(hasher.of(hash), has_same_key) {
            self.digest.remove(Item { hash, version: old.version });
            return Some(std::mem::replace(old, entry));
        }

        let has_to_grow = self.entries.len() == self.entries.capacity();
        if has_to_grow {
            self.rebuilds += 1;
        }
        self.entries.insert_unique(hasher.of(hash), entry, |entry| hasher.of(entry.hash()));
        None
    }

    fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let found = self.entries.find_entry(self.hasher.of(hash), |entry| entry.has_key(key));
        let (old, _) = found.ok()?.remove();
        self.digest.remove(Item { hash, version: old.version });

        if self.entries.len() * MAX_SLOTS_PER_ENTRY < self.entries.num_buckets() {
            let hasher = self.hasher;
            self.entries.shrink_to_fit(|entry| hasher.of(entry.hash()));
            self.rebuilds += 1;
        }
        Some(old)
    }

    /// The next entry in the table. A walk meets each entry that stays in the table exactly once,
    /// unless the table is rebuilt during the walk.
    pub fn advance(&self, cursor: &mut ShardCursor) -> Option<&Entry> {
        cursor.rebuilds = self.rebuilds;

        while cursor.slot < self.entries.num_buckets() {
            let slot = cursor.slot;
            cursor.slot += 1;

            if slot.is_multiple_of(PREFETCH_BATCH) {
                let slots_ahead = slot..slot + PREFETCH_BATCH;
                prefetch_whole(slots_ahead.filter_map(|slot| self.entries.get_bucket(slot)));
            }
            if let Some(entry) = self.entries.get_bucket(slot) {
                return Some(entry);
            }
        }
        None
    }

    /// Whether the table was rebuilt since the cursor last advanced.
    pub fn was_rebuilt_since(&self, cursor: &ShardCursor) -> bool {
        let has_started = cursor.slot > 0;
        has_started && cursor.rebuilds != self.rebuilds
    }

    /// The bucket around `hash` to scan in one step: the whole shard, or a slice of a large shard.
    pub fn slice_at(&self, hash: u64) -> Bucket {
        let is_large = self.entries.len() > MAX_UNSLICED_ENTRIES;
        Bucket::of(hash, if is_large { SHARD_DEPTH + 1 } else { SHARD_DEPTH })
    }

    /// Visits the entries of a bucket, which is this shard or one of its slices, in no order.
    pub fn scan<'a>(&'a self, bucket: Bucket, visit: &mut dyn FnMut(&'a Entry)) {
        let is_whole_shard = bucket.depth() == SHARD_DEPTH;
        let slice = digit_at(SHARD_DEPTH, bucket.first());
        let entries = self.entries.iter().filter(|entry| is_whole_shard || entry.slice() == slice);
        visit_prefetched(entries, visit);
    }

    /// The items of a bucket, which is this shard or one of its slices, sorted by their hashes.
    pub(super) fn items(&self, bucket: Bucket) -> Vec<Item> {
        let mut items = Vec::with_capacity(self.entries.len().min(MAX_UNSLICED_ENTRIES));
        self.scan(bucket, &mut |entry| items.push(entry.item()));
        items.sort_unstable();
        items
    }
}

/// The index of the shard that holds the keys with this hash.
pub fn shard_of(hash: u64) -> usize {
    (hash >> bits_below(SHARD_DEPTH)) as usize
}

/// The shards that overlap a bucket.
pub fn shards_of(bucket: Bucket) -> std::ops::Range<usize> {
    shard_of(bucket.first())..shard_of(bucket.last()) + 1
}

/// Splits a bucket at the shard boundaries.
pub fn within_shards(bucket: Bucket) -> impl Iterator<Item = Bucket> {
    let depth = bucket.depth().max(SHARD_DEPTH);
    shards_of(bucket).map(move |shard| {
        let first_hash = (shard as u64) << bits_below(SHARD_DEPTH);
        Bucket::of(first_hash.max(bucket.first()), depth)
    })
}

/// How many bits of a hash decide where an entry is in its table.
const TABLE_BITS: u32 = 24;
const TABLE_BITS_MASK: u32 = (1 << TABLE_BITS) - 1;

/// 2^64 divided by the golden ratio: an odd number with well-mixed bits.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// A four-byte reference to an entry, which stays valid when the table is rebuilt. It consists of
/// the shard's index and the [`TABLE_BITS`] of the entry's key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Handle(u32);

/// Turns a key's hash, which anybody can compute, into a secret one for the table.
///
/// This is multiply-shift hashing (Dietzfelbinger et al., 1997): any two key hashes collide at most
/// twice as often as random ones.
#[derive(Clone, Copy)]
struct TableHasher {
    /// Secret and odd.
    factor: u64,
}

impl TableHasher {
    fn new(seed: u64) -> Self {
        // The constant spreads small seeds, as tests use them, over all bits.
        Self { factor: (seed ^ GOLDEN_RATIO) | 1 }
    }

    /// The hash by which the table places the key with this `key_hash`.
    fn of(self, key_hash: u64) -> u64 {
        widen(self.table_bits(key_hash))
    }

    fn table_bits(self, key_hash: u64) -> u32 {
        // The best bits of the product are the high ones, but the table uses the low ones.
        let product = key_hash.wrapping_mul(self.factor);
        product.reverse_bits() as u32 & TABLE_BITS_MASK
    }
}

/// Spreads table bits over a 64-bit hash. The table picks a slot by the low bits of a hash, and
/// tells neighbouring entries apart by a tag from the high bits. An odd factor keeps distinct slots
/// distinct, and makes the tag depend on all table bits.
fn widen(table_bits: u32) -> u64 {
    u64::from(table_bits).wrapping_mul(GOLDEN_RATIO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::digest::key_hash;
    use crate::core::store::time::Timestamp;
    use crate::core::store::version::Version;
    use std::collections::BTreeSet;

    #[test]
    fn hashes_that_are_equal_but_for_a_few_bits_do_not_collide() {
        for shift in [0, 5, 30, 54] {
            let distinct_slots = |seed| {
                let hasher = TableHasher::new(seed);
                let slots = (0..1024).map(|number| hasher.of(number << shift) % 1024);
                slots.collect::<BTreeSet<_>>().len()
            };

            // 1024 random hashes would take about 650 distinct slots.
            let total: usize = (0..100).map(|seed| distinct_slots((seed * seed) << 40)).sum();
            assert!(total > 100 * 400, "{shift}: {total}");
        }
    }

    #[test]
    fn a_table_shrinks_with_its_entries_and_a_cursor_notices() {
        let keys: Vec<String> = (0..1000).map(|number| number.to_string()).collect();
        let mut shard = Shard::new(1);
        for key in &keys {
            shard.replace(
                key_hash(key),
                Entry::lasting(key, Version::new(Timestamp::from_unix_ms(1), 2, 3), []),
            );
        }

        for (removed, key) in (1..).zip(&keys) {
            let mut cursor = ShardCursor::default();
            shard.advance(&mut cursor);
            let slots_before = shard.entries.num_buckets();

            assert!(shard.remove(key_hash(key), key.as_bytes()).is_some());
            let slots = shard.entries.num_buckets();
            assert!(slots <= 4 * (keys.len() - removed).max(1), "{slots} after {removed}");
            assert_eq!(shard.was_rebuilt_since(&cursor), slots != slots_before);
        }
    }
}
