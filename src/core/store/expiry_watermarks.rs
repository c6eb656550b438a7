//! The *expiry watermarks* of a store: the latest expiries that have removed a value.
//!
//! A store whose clock is fast removes values before their time, and seconds later no trace of them
//! is left. The watermarks bound that harm. A value that expires after them cannot have been lost
//! to any clock, so the [proof of deletion](super::proof) may cover it.
//!
//! There is one watermark for each *era* of about a year. With a single one, one value that
//! expired on a machine whose clock said 2040 would keep the proof from covering any value until
//! then.

use super::entry::Entry;
use super::version::END_OF_TIME_MS;

/// The length of an era: 398 days, which is more than the longest TTL.
const ERA_MS: u64 = 1 << 35;

/// The number of eras until the end of time.
pub const MAX_EXPIRY_WATERMARKS: usize = (END_OF_TIME_MS / ERA_MS) as usize;

/// The watermarks only ever rise, and merging two sets of them is commutative and idempotent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExpiryWatermarks {
    /// Unix milliseconds, ascending, and at most one in each era.
    watermarks_ms: Vec<u64>,
}

impl ExpiryWatermarks {
    /// `None` unless each watermark lies in a later era than the one before.
    pub fn from_ascending(watermarks_ms: Vec<u64>) -> Option<Self> {
        let eras_ascend = watermarks_ms.is_sorted_by(|&ms, &next_ms| era(ms) < era(next_ms));
        let are_in_range = watermarks_ms.iter().all(|&ms| ms < END_OF_TIME_MS);

        (eras_ascend && are_in_range).then_some(Self { watermarks_ms })
    }

    /// Records that a value with this expiry was removed.
    pub fn raise(&mut self, expires_ms: u64) {
        match self.index_of_era(expires_ms) {
            Ok(index) => self.watermarks_ms[index] = self.watermarks_ms[index].max(expires_ms),
            Err(index) if expires_ms < END_OF_TIME_MS => {
                self.watermarks_ms.insert(index, expires_ms)
            }
            Err(_) => {}
        }
        debug_assert!(self.watermarks_ms.len() <= MAX_EXPIRY_WATERMARKS);
    }

    pub fn merge(&mut self, other: &Self) {
        for &ms in &other.watermarks_ms {
            self.raise(ms);
        }
    }

    /// Whether a value with this expiry may have been removed by a clock.
    pub fn may_have_removed(&self, expires_ms: u64) -> bool {
        self.index_of_era(expires_ms).is_ok_and(|index| expires_ms <= self.watermarks_ms[index])
    }

    /// Whether the entry may go to a peer only behind these watermarks. An ephemeral tombstone that
    /// a fast clock has made looks like that of a deletion, whose purge raises no watermarks.
    pub fn must_precede(&self, entry: &Entry) -> bool {
        entry.is_ephemeral()
            && entry.tombstone_start_ms().is_some_and(|ms| self.may_have_removed(ms))
    }

    /// The latest watermark that can concern a value which is written at `now_ms`. Those in later
    /// eras are beyond the reach of any TTL.
    pub fn latest_within_reach_ms(&self, now_ms: u64) -> Option<u64> {
        self.watermarks_ms.iter().copied().rfind(|&ms| era(ms) <= era(now_ms) + 1)
    }

    /// A number that grows whenever a watermark rises.
    pub fn level(&self) -> u64 {
        self.watermarks_ms.iter().sum()
    }

    pub fn all(&self) -> &[u64] {
        &self.watermarks_ms
    }

    fn index_of_era(&self, ms: u64) -> Result<usize, usize> {
        self.watermarks_ms.binary_search_by_key(&era(ms), |&watermark_ms| era(watermark_ms))
    }
}

fn era(ms: u64) -> u64 {
    ms / ERA_MS
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const IN_2027_MS: u64 = 1_800_000_000_000;
    const IN_2040_MS: u64 = 2_210_000_000_000;

    #[test]
    fn an_expiry_in_2040_spoils_nothing_in_2027() {
        let mut watermarks = ExpiryWatermarks::default();
        watermarks.raise(IN_2040_MS);
        watermarks.raise(IN_2027_MS);

        assert!(watermarks.may_have_removed(IN_2027_MS) && watermarks.may_have_removed(IN_2040_MS));
        assert!(!watermarks.may_have_removed(IN_2027_MS + 1));
        assert_eq!(watermarks.latest_within_reach_ms(IN_2027_MS), Some(IN_2027_MS));
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(64))]

        #[test]
        fn no_removal_is_forgotten_wherever_it_was_recorded(
            removals in prop::collection::vec((1..END_OF_TIME_MS, any::<bool>()), 1..300),
        ) {
            let mut ours = ExpiryWatermarks::default();
            let mut theirs = ExpiryWatermarks::default();
            for &(expires_ms, is_ours) in &removals {
                let watermarks = if is_ours { &mut ours } else { &mut theirs };
                let before = watermarks.clone();
                watermarks.raise(expires_ms);
                prop_assert_eq!(watermarks.level() > before.level(), *watermarks != before);
            }
            ours.merge(&theirs);

            prop_assert!(removals.iter().all(|&(expires_ms, _)| ours.may_have_removed(expires_ms)));
            prop_assert_eq!(ExpiryWatermarks::from_ascending(ours.all().to_vec()), Some(ours));
        }
    }
}
