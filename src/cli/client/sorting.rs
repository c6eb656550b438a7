//! Tells a sidecar that is sorting its keys from one that hangs.
//!
//! The first request by prefix has the sidecar sort all keys. For a million keys on a slow
//! processor, that takes longer than a command's timeout. The sidecar answers other requests
//! meanwhile, so after each timeout the command asks how many entries it has visited.

/// How many timeouts one request may outlast: ten minutes' worth. The readers of other prefixes
/// raise the count too, and so could hide for ever that this request hangs.
const MAX_TIMEOUTS: u32 = 60;

#[derive(Default)]
pub struct SortProgress {
    timeouts: u32,
    entries_visited: u64,
}

impl SortProgress {
    /// Takes the sidecar's count after a timeout, and returns whether to wait once more.
    pub fn goes_on(&mut self, entries_visited: Option<u64>) -> bool {
        let Some(entries_visited) = entries_visited else { return false };
        let has_advanced = entries_visited > self.entries_visited;

        self.entries_visited = entries_visited;
        self.timeouts += 1;
        has_advanced && self.timeouts < MAX_TIMEOUTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeouts_outlasted(counts: impl IntoIterator<Item = Option<u64>>) -> u32 {
        let mut progress = SortProgress::default();
        counts.into_iter().take_while(|&count| progress.goes_on(count)).count() as u32
    }

    #[test]
    fn the_wait_ends_with_silence_with_a_standstill_or_at_its_limit() {
        assert_eq!(timeouts_outlasted([None, Some(1)]), 0);
        assert_eq!(timeouts_outlasted([Some(1), Some(2), None, Some(3)]), 2);
        assert_eq!(timeouts_outlasted([Some(1), Some(2), Some(2), Some(3)]), 2);
        assert_eq!(timeouts_outlasted((1..).map(Some)), MAX_TIMEOUTS - 1);
    }
}
