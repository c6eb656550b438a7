//! The interval between rounds, which grows while there is nothing to do.
//!
//! While all peers agree, a node *rests*: its interval doubles with each round, up to a limit. Any
//! news, failure or change of peers ends the rest.

/// Rounds without news before a node may rest. They catch any news that it has missed.
const QUIET_ROUNDS: u32 = 5;

/// The longest interval at rest: well below the 60 s for which an idle connection is kept.
const MAX_REST_MS: u64 = 30_000;

/// At least this many rounds fit into the tombstone TTL, so that a resting node never counts as
/// isolated.
const MIN_ROUNDS_PER_TOMBSTONE_TTL: u64 = 10;

pub(super) struct Rest {
    /// The configured interval.
    pub base_interval_ms: u64,
    /// The current interval.
    pub interval_ms: u64,
    /// The longest interval at rest.
    max_interval_ms: u64,
    /// Rounds since the last news, failure or change of peers.
    pub quiet_rounds: u32,
}

impl Rest {
    /// An interval that stays fixed unless [`Rest::allow`] is called.
    pub fn new(interval_ms: u64) -> Self {
        Self {
            base_interval_ms: interval_ms,
            interval_ms,
            max_interval_ms: interval_ms,
            quiet_rounds: 0,
        }
    }

    pub fn allow(&mut self, tombstone_ttl_ms: u64) {
        let longest_ms = MAX_REST_MS.min(tombstone_ttl_ms / MIN_ROUNDS_PER_TOMBSTONE_TTL);
        self.max_interval_ms = longest_ms.max(self.base_interval_ms);
    }

    pub fn is_resting(&self) -> bool {
        self.interval_ms > self.base_interval_ms
    }

    pub fn count_round(&mut self) {
        self.quiet_rounds = self.quiet_rounds.wrapping_add(1);
    }

    /// Whether resting is allowed, and enough rounds have been quiet.
    pub fn is_quiet_enough(&self) -> bool {
        self.max_interval_ms > self.base_interval_ms && self.quiet_rounds > QUIET_ROUNDS
    }

    /// Whether this time lies within the last one and a half of the longest intervals.
    pub fn is_recent(&self, time_ms: u64, now_ms: u64) -> bool {
        now_ms < time_ms + 3 * self.max_interval_ms / 2
    }

    pub fn double_interval(&mut self) {
        self.interval_ms = self.max_interval_ms.min(2 * self.interval_ms);
    }

    pub fn reset_interval(&mut self) {
        self.interval_ms = self.base_interval_ms;
    }
}
