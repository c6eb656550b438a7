//! Spaces out the writes of a feed under a steady stream of changes, so that each write carries
//! many events and feeds cannot take all of the processor.

use crate::node::Node;
use std::time::{Duration, Instant};

/// The interval between a feed's writes grows by this much for each open feed. That caps all feeds
/// together at 2 000 writes a second.
const INTERVAL_PER_FEED: Duration = Duration::from_micros(500);
const MIN_INTERVAL: Duration = Duration::from_millis(2);

/// After a quiet spell this many writes need no pause, so occasional changes are never delayed.
const BURST_WRITES: u32 = 4;

/// How often a pausing feed checks that the store is not about to forget its unsent changes.
const MAX_SLEEP: Duration = Duration::from_millis(16);

pub struct Pacer {
    began: Instant,
    /// When the next write is due, counted from `began`.
    due: Duration,
}

impl Pacer {
    pub fn new(began: Instant) -> Self {
        Self { began, due: Duration::ZERO }
    }

    /// Sleeps until the next write is due, and schedules the one after it. Wakes early if the
    /// store's log of changes is filling up, and might soon drop some that the feed has not seen.
    pub fn wait_for_turn(&mut self, node: &Node, seen_changes: u64) {
        while let Some(remaining) = self.due.checked_sub(self.began.elapsed()) {
            if !node.store().changes.has_headroom(seen_changes) {
                break;
            }
            std::thread::sleep(remaining.min(MAX_SLEEP));
        }

        let now = self.began.elapsed();
        let open_feeds = node.memory.feeds.taken() as u32;
        let interval = MIN_INTERVAL.max(INTERVAL_PER_FEED * open_feeds);

        // After a quiet spell, `due` stays up to one burst in the past. So the next few writes are
        // due already, and do not sleep.
        let earliest = now.saturating_sub(interval * BURST_WRITES);
        self.due = self.due.clamp(earliest, now) + interval;
    }
}
