//! Decides whether a write is sent at once, or held back to travel with others.
//!
//! In a *flood* of writes, sending each one costs more than storing it, so they leave together once
//! per window.

/// The length of a window, and so the longest time for which a write is held back.
pub const BATCH_MS: u64 = 4;

/// A flood begins with more updates than this in one window.
const FLOOD_BEGINS_ABOVE: u64 = 12;

/// A flood ends with at most this many updates in one window. With a single threshold, a client
/// that is slowed down by the sending would swing in and out of the flood.
const FLOOD_ENDS_AT: u64 = FLOOD_BEGINS_ABOVE / 2;

/// Counts updates in windows of [`BATCH_MS`].
#[derive(Default)]
pub struct Batching {
    window_ends_ms: u64,
    /// How many updates there had been when the window began.
    updates_before_window: u64,
    is_holding: bool,
}

impl Batching {
    /// Notes the number of updates since the start, and returns whether news is to be sent now.
    pub fn poll_send(&mut self, total_updates: u64, now_ms: u64) -> bool {
        let limit = if self.is_holding { FLOOD_ENDS_AT } else { FLOOD_BEGINS_ABOVE };
        let is_flood = total_updates.saturating_sub(self.updates_before_window) > limit;

        if now_ms < self.window_ends_ms {
            // Holding back begins only after the write that reveals the flood.
            let was_holding = self.is_holding;
            self.is_holding |= is_flood;
            return !was_holding;
        }

        // A new window begins. Outside a flood, the old window may have ended long ago. Its count
        // then spans that whole time, and does not show a flood.
        let is_count_recent = self.is_holding || now_ms < self.window_ends_ms + BATCH_MS;
        self.is_holding = is_flood && is_count_recent;
        self.window_ends_ms = now_ms + BATCH_MS;
        self.updates_before_window = total_updates;
        true
    }

    /// When to ask again, if writes are being held back.
    pub fn holds_until_ms(&self) -> Option<u64> {
        self.is_holding.then_some(self.window_ends_ms)
    }
}
