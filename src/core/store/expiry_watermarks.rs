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
use super::time::Timestamp;

/// The length of an era: 398 days, which is more than the longest TTL.
const ERA_MS: u64 = 1 << 35;

/// The number of eras until the end of time.
pub const MAX_EXPIRY_WATERMARKS: usize = (Timestamp::END_OF_TIME.unix_ms() / ERA_MS) as usize;

/// The watermarks only ever rise, and merging two sets of them is commutative and idempotent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExpiryWatermarks {
    /// Ascending, and at most one in each era.
    watermarks: Vec<Timestamp>,
}

impl ExpiryWatermarks {
    /// `None` unless each watermark lies in a later era than the one before.
    pub fn from_ascending(watermarks: Vec<Timestamp>) -> Option<Self> {
        let eras_ascend = watermarks.is_sorted_by(|&time, &next| era(time) < era(next));
        let are_in_range = watermarks.iter().all(|&time| time < Timestamp::END_OF_TIME);

        (eras_ascend && are_in_range).then_some(Self { watermarks })
    }

    /// Records that a value with this expiry was removed.
    pub fn raise(&mut self, expires_at: Timestamp) {
        match self.index_of_era(expires_at) {
            Ok(index) => self.watermarks[index] = self.watermarks[index].max(expires_at),
            Err(index) if expires_at < Timestamp::END_OF_TIME => {
                self.watermarks.insert(index, expires_at)
            }
            Err(_) => {}
        }
        debug_assert!(self.watermarks.len() <= MAX_EXPIRY_WATERMARKS);
    }

    pub fn merge(&mut self, other: &Self) {
        for &watermark in &other.watermarks {
            self.raise(watermark);
        }
    }

    /// Whether a value with this expiry may have been removed by a clock.
    pub fn may_have_removed(&self, expires_at: Timestamp) -> bool {
        self.index_of_era(expires_at).is_ok_and(|index| expires_at <= self.watermarks[index])
    }

    /// Whether the entry may go to a peer only behind these watermarks. An ephemeral tombstone that
    /// a fast clock has made looks like that of a deletion, whose purge raises no watermarks.
    pub fn must_precede(&self, entry: &Entry) -> bool {
        entry.is_ephemeral()
            && entry.tombstone_start().is_some_and(|start| self.may_have_removed(start))
    }

    /// The latest watermark that can concern a value which is written at `now`. Those in later
    /// eras are beyond the reach of any TTL.
    pub fn latest_within_reach(&self, now: Timestamp) -> Option<Timestamp> {
        self.watermarks.iter().copied().rfind(|&watermark| era(watermark) <= era(now) + 1)
    }

    /// A number that grows whenever a watermark rises.
    pub fn level(&self) -> u64 {
        self.watermarks.iter().map(|watermark| watermark.unix_ms()).sum()
    }

    pub fn all(&self) -> &[Timestamp] {
        &self.watermarks
    }

    fn index_of_era(&self, time: Timestamp) -> Result<usize, usize> {
        self.watermarks.binary_search_by_key(&era(time), |&watermark| era(watermark))
    }
}

fn era(time: Timestamp) -> u64 {
    time.unix_ms() / ERA_MS
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const IN_2027: Timestamp = Timestamp::from_unix_ms(1_800_000_000_000);
    const IN_2040: Timestamp = Timestamp::from_unix_ms(2_210_000_000_000);

    #[test]
    fn an_expiry_in_2040_spoils_nothing_in_2027() {
        let mut watermarks = ExpiryWatermarks::default();
        watermarks.raise(IN_2040);
        watermarks.raise(IN_2027);

        assert!(watermarks.may_have_removed(IN_2027) && watermarks.may_have_removed(IN_2040));
        assert!(!watermarks.may_have_removed(IN_2027 + 1));
        assert_eq!(watermarks.latest_within_reach(IN_2027), Some(IN_2027));
    }

    fn any_expiry() -> impl Strategy<Value = Timestamp> {
        (1..Timestamp::END_OF_TIME.unix_ms()).prop_map(Timestamp::from_unix_ms)
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(64))]

        #[test]
        fn no_removal_is_forgotten_wherever_it_was_recorded(
            removals in prop::collection::vec((any_expiry(), any::<bool>()), 1..300),
        ) {
            let mut ours = ExpiryWatermarks::default();
            let mut theirs = ExpiryWatermarks::default();
            for &(expires_at, is_ours) in &removals {
                let watermarks = if is_ours { &mut ours } else { &mut theirs };
                let before = watermarks.clone();
                watermarks.raise(expires_at);
                prop_assert_eq!(watermarks.level() > before.level(), *watermarks != before);
            }
            ours.merge(&theirs);

            prop_assert!(removals.iter().all(|&(expires_at, _)| ours.may_have_removed(expires_at)));
            prop_assert_eq!(ExpiryWatermarks::from_ascending(ours.all().to_vec()), Some(ours));
        }
    }
}
