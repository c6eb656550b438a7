//! Measures a client's transfer rate. A client that sends or reads too slowly loses its memory
//! reservation if other clients are waiting for memory.
//!
//! A transfer also stands still while the worker thread gets no CPU time, and that is not the
//! client's fault. So if a periodic check runs late, the delay does not count against the client.

use std::time::{Duration, Instant};

/// How often a connection that holds memory or waits for it checks whether it has to give up.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);

const MIN_BYTES_PER_SECOND: u64 = 256 * 1024;

/// No transfer counts as slow before this time: a client in a burst has much else to do.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

pub struct RateMeter {
    bytes_at_start: u64,
    checked_at: Instant,
    /// The time that counts against the client.
    elapsed: Duration,
}

impl RateMeter {
    pub fn start(bytes_at_start: u64, now: Instant) -> Self {
        Self { bytes_at_start, checked_at: now, elapsed: Duration::ZERO }
    }

    /// Whether the client is slow, having moved this much in all. Call it at every pause of the
    /// transfer, and after each [`CHECK_INTERVAL`].
    pub fn is_slow(&mut self, total_bytes: u64, now: Instant) -> bool {
        self.elapsed += (now - self.checked_at).min(CHECK_INTERVAL);
        self.checked_at = now;

        let expected_bytes = MIN_BYTES_PER_SECOND * self.elapsed.as_millis() as u64 / 1000;
        self.elapsed >= GRACE_PERIOD && total_bytes - self.bytes_at_start < expected_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the first check, of a hundred, that finds the client slow.
    fn slow_at_check(interval: Duration, bytes_per_check: u64) -> Option<u32> {
        let began = Instant::now();
        let mut meter = RateMeter::start(0, began);
        (1..=100).find(|&check| {
            meter.is_slow(u64::from(check) * bytes_per_check, began + check * interval)
        })
    }

    #[test]
    fn a_client_is_slow_only_after_the_grace_period_and_below_the_rate() {
        assert_eq!(slow_at_check(CHECK_INTERVAL, 63 * 1024), Some(8));
        assert_eq!(slow_at_check(CHECK_INTERVAL / 2, 0), Some(16));
        assert_eq!(slow_at_check(CHECK_INTERVAL, 64 * 1024), None);
    }

    #[test]
    fn late_checks_spare_a_quick_client_but_not_a_stalled_one() {
        assert_eq!(slow_at_check(GRACE_PERIOD, 64 * 1024), None);
        assert_eq!(slow_at_check(GRACE_PERIOD, 0), Some(8));
    }
}
