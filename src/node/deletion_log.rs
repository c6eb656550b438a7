//! The log's record of deletions by prefix, each of which may remove the whole map.
//!
//! Only a few get a line of their own each minute. The others are summed up when the minute ends, so
//! that a client which deletes all the time neither floods the log nor hides somebody's mistake.

use crate::api::encoding::format_key_count;
use crate::sys::limiter::MAX_LINES_A_MINUTE;
use crate::sys::logger::abridged;

const MINUTE_MS: u64 = 60_000;

/// The current minute, which begins with its first deletion.
#[derive(Default)]
pub struct DeletionLog {
    ends_at_ms: Option<u64>,
    lines: u32,
    unlogged: Unlogged,
}

#[derive(Default)]
struct Unlogged {
    deletions: u64,
    keys: usize,
    largest_keys: usize,
    largest_prefix: String,
}

impl DeletionLog {
    pub fn note(&mut self, prefix: &str, keys: usize, uptime_ms: u64) {
        // A deletion that found nothing would only take the line of one that matters.
        if keys == 0 {
            return;
        }

        self.ends_at_ms.get_or_insert(uptime_ms + MINUTE_MS);
        if self.lines < MAX_LINES_A_MINUTE {
            self.lines += 1;
            log::info!("a client deleted {}", describe(keys, &abridged(prefix)));
        } else {
            self.unlogged.add(prefix, keys);
        }
    }

    /// Call this every second.
    pub fn tend(&mut self, uptime_ms: u64) {
        if self.ends_at_ms.is_some_and(|ends_at_ms| uptime_ms >= ends_at_ms) {
            self.end_minute();
        }
    }

    /// Logs the sum of the deletions that have had no line.
    pub fn end_minute(&mut self) {
        let Unlogged { deletions, keys, largest_keys, largest_prefix } =
            std::mem::take(self).unlogged;

        if deletions > 0 {
            log::info!(
                "further deletions by prefix in the last minute: {deletions}, of {keys} keys in \
                 all; the largest was of {}",
                describe(largest_keys, &largest_prefix)
            );
        }
    }
}

impl Unlogged {
    fn add(&mut self, prefix: &str, keys: usize) {
        self.deletions += 1;
        self.keys += keys;

        if keys > self.largest_keys {
            self.largest_keys = keys;
            self.largest_prefix = abridged(prefix);
        }
    }
}

fn describe(keys: usize, abridged_prefix: &str) -> String {
    format!("{} with the prefix {abridged_prefix}", format_key_count(keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_holds_for_a_minute_from_the_first_deletion() {
        let mut log = DeletionLog::default();
        for number in 0..=MAX_LINES_A_MINUTE {
            log.note("a", 1, 1_000 + u64::from(number));
        }

        log.tend(1_000 + MINUTE_MS - 1);
        assert_eq!((log.lines, log.unlogged.deletions), (MAX_LINES_A_MINUTE, 1));

        log.tend(1_000 + MINUTE_MS);
        log.note("a", 1, 1_000 + MINUTE_MS);
        assert_eq!((log.lines, log.unlogged.deletions), (1, 0));
    }
}
