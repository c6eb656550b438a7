//! A node's wall clock, which need not agree with any other.

use super::BEGIN_MS;
use gossip_sidecar::internals::core::store::WallTime;
use std::time::Duration;

/// The default is a clock that shows the right time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wall {
    /// How far the clock is ahead of the simulated time.
    pub ahead_ms: i64,
    /// How much too fast the clock runs, in millionths.
    pub drift_ppm: i64,
    /// What the clock shows while it is stopped.
    pub frozen_ms: Option<u64>,
}

impl Wall {
    /// The Unix time that the clock shows, in milliseconds.
    pub fn ms(&self, now_us: u64) -> u64 {
        if let Some(frozen_ms) = self.frozen_ms {
            return frozen_ms;
        }

        let drift_ms = now_us as i64 / 1000 * self.drift_ppm / 1_000_000;
        (BEGIN_MS + now_us / 1000).saturating_add_signed(self.ahead_ms + drift_ms)
    }

    /// The time that the clock shows, to the millisecond.
    pub fn coarse_time(&self, now_us: u64) -> WallTime {
        WallTime::from_unix_ms(self.ms(now_us))
    }

    /// The time that the clock shows, to the microsecond.
    pub fn time(&self, now_us: u64) -> WallTime {
        let fraction_us = if self.frozen_ms.is_some() { 0 } else { now_us % 1000 };
        let whole_ms = Duration::from_millis(self.ms(now_us));
        WallTime::from_unix_time(whole_ms + Duration::from_micros(fraction_us))
    }
}
