//! A Prometheus-style histogram: values are counted in buckets with fixed upper bounds.

/// The upper bounds of the buckets for the time that a write takes to reach this node.
pub const DELAY_BOUNDS_MS: [u64; 12] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000];

/// One bucket for each bound, and one for the values above the last bound.
const MAX_BUCKETS: usize = DELAY_BOUNDS_MS.len() + 1;

/// Counts by bucket, and the sum of all values. The caller chooses the bounds and the unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Histogram {
    counts: [u64; MAX_BUCKETS],
    pub sum: u64,
}

impl Histogram {
    /// Counts a value. The `bounds` ascend, and are the same in every call.
    pub fn record(&mut self, value: u64, bounds: &[u64]) {
        let bucket = bounds.iter().take_while(|&&bound| bound < value).count();
        self.counts[bucket] += 1;
        self.sum = self.sum.saturating_add(value);
    }

    /// Adds the values of a histogram with the same bounds.
    pub fn add(&mut self, other: &Self) {
        for (count, other_count) in self.counts.iter_mut().zip(other.counts) {
            *count += other_count;
        }
        self.sum = self.sum.saturating_add(other.sum);
    }

    /// The number of values up to each bound, followed by the total.
    pub fn cumulative(&self) -> [u64; MAX_BUCKETS] {
        let mut total = 0;
        self.counts.map(|count| {
            total += count;
            total
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_counts_in_the_first_bucket_that_it_fits_and_in_all_above() {
        let mut delays = Histogram::default();
        for delay_ms in [0, 1, 2, 3, 10_000, 10_001] {
            delays.record(delay_ms, &DELAY_BOUNDS_MS);
        }
        assert_eq!(delays.cumulative(), [2, 3, 4, 4, 4, 4, 4, 4, 4, 4, 4, 5, 6]);
        assert_eq!(delays.sum, 20_007);

        let mut twice = delays;
        twice.add(&delays);
        assert_eq!(twice.cumulative().last(), Some(&12));
        assert_eq!(twice.sum, 40_014);

        delays.record(u64::MAX, &DELAY_BOUNDS_MS);
        assert_eq!(delays.sum, u64::MAX, "the sum saturates");
    }
}
