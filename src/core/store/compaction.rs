//! Decides when a shard is *compacted*: its entries are copied to new allocations, so that the
//! allocator can give the memory of removed entries back.
//!
//! The allocator keeps entries of about one size together in blocks, and frees a block only when
//! all of it is unused. If a few keys outlive their neighbours, they pin many times their size, and
//! no value of another size can use that memory. Copying them fills the gaps in some blocks and
//! empties the rest.

use super::shards::SHARDS;

/// How often each shard is compacted while a whole quota's worth of memory is freed. So the gaps
/// stay below an eighth of the quota, and a freed byte costs at most eight copied bytes.
const ROUNDS_PER_QUOTA: u64 = 8;

/// Takes the shards in turn, at the pace at which memory is freed.
pub struct Compaction {
    /// How many freed bytes make the next shard due.
    bytes_per_shard: u64,
    /// Freed bytes for which no shard has been compacted yet.
    freed_bytes: u64,
    last_shard: usize,
}

impl Compaction {
    pub fn new(max_store_bytes: u64) -> Self {
        let bytes_per_shard = max_store_bytes.div_ceil(ROUNDS_PER_QUOTA * SHARDS as u64).max(1);
        Self { bytes_per_shard, freed_bytes: 0, last_shard: 0 }
    }

    /// Records that an entry has changed its size, or is gone. A value that is replaced by one of
    /// the same size does not count, since the next write of that size fills the gap.
    pub fn note_resized(&mut self, old_bytes: usize, new_bytes: usize) {
        let freed_bytes = old_bytes.abs_diff(new_bytes) as u64;

        // However large the entry, compacting each shard once is enough.
        let one_round_bytes = self.bytes_per_shard * SHARDS as u64;
        self.freed_bytes += freed_bytes.min(one_round_bytes);
    }

    /// The next shard to compact, if one is due.
    pub fn take_due_shard(&mut self) -> Option<usize> {
        if self.freed_bytes < self.bytes_per_shard {
            return None;
        }

        self.freed_bytes -= self.bytes_per_shard;
        self.last_shard = (self.last_shard + 1) % SHARDS;
        Some(self.last_shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const QUOTA: usize = 1 << 20;

    /// The shards that are due after entries have changed from one size to another.
    fn due_after(changes: &[(usize, usize)]) -> Vec<usize> {
        let mut compaction = Compaction::new(QUOTA as u64);
        for &(old_bytes, new_bytes) in changes {
            compaction.note_resized(old_bytes, new_bytes);
        }
        std::iter::from_fn(|| compaction.take_due_shard()).collect()
    }

    #[test]
    fn each_shard_has_had_one_turn_when_an_eighth_of_the_quota_is_freed() {
        let due = due_after(&[(128, 0); QUOTA / 8 / 128]);
        assert_eq!(due.len(), SHARDS);
        assert_eq!(BTreeSet::from_iter(due).len(), SHARDS);
    }

    #[test]
    fn one_change_causes_one_round_at_most() {
        assert_eq!(due_after(&[(QUOTA, 0)]).len(), SHARDS);
    }

    #[test]
    fn values_that_keep_their_size_cause_no_work() {
        assert!(due_after(&[(1000, 1000); 10_000]).is_empty());
    }
}
