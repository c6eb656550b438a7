//! Heap defragmentation: decides when a shard is *compacted*. Its entries are then copied to new
//! allocations, so that the allocator can return the memory of removed entries to the system.
//!
//! The allocator keeps entries of about one size together in blocks, and frees a block only when
//! the whole block is unused. If a few entries outlive their neighbours, they pin many times their
//! size, and no value of another size can use that memory. Copying the surviving entries fills the
//! gaps in some blocks and empties the other blocks.
//!
//! Only lasting gaps trigger a compaction. The next entry of about the same size fills a gap, so
//! keys that come and go at a steady rate cause no copying.
//!
//! The static binary keeps musl's allocator. dlmalloc is as fast, but does not return the memory
//! that a large purge has freed.

use super::digest::SHARDS;
use super::entry::OWN_MAPPING_BYTES;

/// How often each shard is compacted while removed entries leave gaps that add up to the quota. So
/// the gaps stay below about an eighth of the quota, and a byte of a gap costs at most eight copied
/// bytes.
const SWEEPS_PER_QUOTA: u64 = 8;

/// This much in gaps is left for later entries to fill. It is enough for any one entry.
const TOLERATED_GAP_BYTES: u64 = OWN_MAPPING_BYTES as u64;

/// The allocator rounds every size to a multiple of this.
const UNIT_BYTES: usize = 16;

/// Sizes count as alike if they differ by less than about an eighth.
const CLASSES_PER_DOUBLING: usize = 8;

const CLASSES: usize = size_class(OWN_MAPPING_BYTES);

/// Picks the shards to compact round-robin, at a rate proportional to the rate at which gaps
/// appear.
pub struct Compaction {
    /// How many bytes of gaps make the next shard due.
    bytes_per_shard: u64,
    /// For each size class, the gaps that no entry has filled and that have not yet triggered a
    /// compaction.
    gap_bytes: [u64; CLASSES],
    /// The sum of `gap_bytes`.
    total_gap_bytes: u64,
    last_shard: usize,
}

impl Compaction {
    pub fn new(max_store_bytes: u64) -> Self {
        let bytes_per_shard = bytes_per_shard(max_store_bytes);
        Self { bytes_per_shard, gap_bytes: [0; CLASSES], total_gap_bytes: 0, last_shard: 0 }
    }

    pub fn set_quota(&mut self, quota_bytes: u64) {
        self.bytes_per_shard = bytes_per_shard(quota_bytes);
    }

    /// Records that an entry's allocation was freed. One with its own mapping leaves no gap.
    pub fn note_freed(&mut self, bytes: usize) {
        if bytes >= OWN_MAPPING_BYTES {
            return;
        }

        // However large the entry, compacting each shard once is enough.
        let one_sweep_bytes = self.bytes_per_shard * SHARDS as u64;
        let gap_bytes = one_sweep_bytes.min(bytes as u64);
        self.gap_bytes[size_class(bytes)] += gap_bytes;
        self.total_gap_bytes += gap_bytes;
    }

    /// Records a new entry's allocation, which fills a gap of its size if there is one.
    pub fn note_allocated(&mut self, bytes: usize) {
        if bytes < OWN_MAPPING_BYTES {
            self.close_gaps(size_class(bytes), bytes as u64);
        }
    }

    /// The next shard to compact, if one is due.
    pub fn take_due_shard(&mut self) -> Option<usize> {
        if self.total_gap_bytes < TOLERATED_GAP_BYTES + self.bytes_per_shard {
            return None;
        }

        // The large sizes come last, since a few such entries that come and go make large gaps.
        let mut left_bytes = self.bytes_per_shard;
        for class in 0..CLASSES {
            left_bytes -= self.close_gaps(class, left_bytes);
        }

        self.last_shard = (self.last_shard + 1) % SHARDS;
        Some(self.last_shard)
    }

    /// Takes up to `bytes` off the gaps of a class, and returns how much that was.
    fn close_gaps(&mut self, class: usize, bytes: u64) -> u64 {
        let closed_bytes = bytes.min(self.gap_bytes[class]);
        self.gap_bytes[class] -= closed_bytes;
        self.total_gap_bytes -= closed_bytes;
        closed_bytes
    }
}

fn bytes_per_shard(quota_bytes: u64) -> u64 {
    quota_bytes.div_ceil(SWEEPS_PER_QUOTA * SHARDS as u64).max(1)
}

/// Numbers the sizes that count as alike, from 0 for the smallest.
const fn size_class(bytes: usize) -> usize {
    let units = bytes / UNIT_BYTES;
    if units < CLASSES_PER_DOUBLING {
        return units;
    }

    let doublings = (units / CLASSES_PER_DOUBLING).ilog2() as usize;
    doublings * CLASSES_PER_DOUBLING + (units >> doublings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const QUOTA: usize = 4 << 20;

    /// The shards that become due while entries change from one size to another.
    fn due_during(quota: usize, changes: &[(usize, usize)]) -> Vec<usize> {
        let mut compaction = Compaction::new(quota as u64);
        let mut due = Vec::new();
        for &(old_bytes, new_bytes) in changes {
            compaction.note_freed(old_bytes);
            compaction.note_allocated(new_bytes);
            due.extend(std::iter::from_fn(|| compaction.take_due_shard()));
        }
        due
    }

    #[test]
    fn each_shard_has_had_one_turn_when_an_eighth_of_the_quota_lies_in_further_gaps() {
        let gaps = (TOLERATED_GAP_BYTES as usize + QUOTA / 8) / 128;

        // Entries of other sizes do not fill the gaps.
        for new_bytes in [0, 100, 150, 10_000, OWN_MAPPING_BYTES] {
            let due = due_during(QUOTA, &vec![(128, new_bytes); gaps]);
            assert_eq!(due.len(), SHARDS);
            assert_eq!(BTreeSet::from_iter(due).len(), SHARDS);
        }
    }

    #[test]
    fn one_change_causes_one_sweep_at_most() {
        let changes = [(100_000, 0); 100];
        let due_after = |count: usize| due_during(128 * 1024, &changes[..count]).len();
        assert_eq!(due_after(100) - due_after(99), SHARDS);
    }

    #[test]
    fn gaps_that_are_filled_again_cause_no_work() {
        for (small, large) in [(1_000, 1_000), (10, 1_000), (10, OWN_MAPPING_BYTES - 1)] {
            let back_and_forth = [(small, large), (large, small)].repeat(10_000);
            assert!(due_during(QUOTA, &back_and_forth).is_empty());
        }
    }

    #[test]
    fn entries_with_their_own_mapping_leave_no_gap() {
        assert!(due_during(QUOTA, &[(OWN_MAPPING_BYTES, 10); 100]).is_empty());
    }

    #[test]
    fn no_class_is_skipped_and_none_spans_more_than_an_eighth_of_its_sizes() {
        let mut first_of_class = 0;
        for bytes in 1..=OWN_MAPPING_BYTES {
            match size_class(bytes) - size_class(bytes - 1) {
                0 => assert!(bytes - first_of_class < UNIT_BYTES.max(first_of_class / 8)),
                1 => first_of_class = bytes,
                _ => panic!("a class is skipped at {bytes} bytes"),
            }
        }
        assert_eq!(first_of_class, OWN_MAPPING_BYTES);
    }
}
