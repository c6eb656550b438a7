//! The timeouts of an exchange: an idle timeout and a minimum throughput. There is no limit on the
//! total duration, so a large value can cross a slow link.
//!
//! The idle timeout limits how long the peer may be silent. For the minimum throughput, each byte
//! that is sent or received *earns* the exchange a little more time, so an exchange that only
//! trickles runs out of time. All times are uptimes.

use super::turn::ONE_PACKET_BYTES;

/// The time that an exchange has before it has earned any, and the usual limit on silence.
pub const EXCHANGE_GRACE_MS: u64 = 5_000;

/// The longest silence of any transfer.
pub const MAX_SILENCE_MS: u64 = 30_000;

/// A sixteenth of 64 kbit/s, since several connections may share such a link unevenly.
const MIN_BYTES_PER_S: u64 = 500;

/// A transfer may be silent for this multiple of the time for which it has made progress. On a
/// congested link a lost packet costs seconds, while on a fast link a dead peer is still noticed at
/// once.
const SILENCE_FACTOR: u64 = 4;

/// A transfer is slow if it has lasted this long, and stays below [`SLOW_BYTES_PER_S`].
const SLOW_AFTER_MS: u64 = 1_000;
const SLOW_BYTES_PER_S: u64 = 256 * 1024;

/// An exchange counts as a *transfer* from this much traffic on, and as a *conversation* below it.
const MIN_TRANSFER_BYTES: u64 = 3 * ONE_PACKET_BYTES as u64;

/// The deadline of one side of an exchange, which moves with the progress.
#[derive(Clone, Copy)]
pub struct ExchangeTimeouts {
    began_ms: u64,
    moved_at_ms: u64,
    earned_until_ms: u64,
    bytes: u64,
}

impl ExchangeTimeouts {
    pub fn new(now_ms: u64) -> Self {
        let earned_until_ms = now_ms + EXCHANGE_GRACE_MS;
        Self { began_ms: now_ms, moved_at_ms: now_ms, earned_until_ms, bytes: 0 }
    }

    /// Records that bytes have moved, in either direction.
    pub fn record_progress(&mut self, bytes: u64, now_ms: u64) {
        self.bytes += bytes;
        self.moved_at_ms = now_ms;

        self.earn(bytes * 1000 / MIN_BYTES_PER_S);
    }

    /// Records that the latest bytes begin the peer's answer to our turn, which earns extra time.
    /// On a congested link a round trip takes long however little it carries, and the number of
    /// round trips is limited.
    pub fn record_answer(&mut self) {
        self.earn(EXCHANGE_GRACE_MS);
    }

    /// Records a wait of our own, which says nothing about the link.
    pub fn record_own_delay(&mut self, delay_ms: u64) {
        self.began_ms += delay_ms;
        self.moved_at_ms += delay_ms;
    }

    /// Extends the deadline, but by no more than the longest allowed silence. So a fast start does
    /// not pay for a trickle afterwards.
    fn earn(&mut self, earned_ms: u64) {
        let most_ms = self.moved_at_ms + self.silence_ms(EXCHANGE_GRACE_MS);
        self.earned_until_ms = most_ms.min(self.earned_until_ms + earned_ms);
    }

    fn silence_ms(&self, stall_ms: u64) -> u64 {
        MAX_SILENCE_MS.min(stall_ms + SILENCE_FACTOR * self.transfer_ms())
    }

    /// When to give up a wait that began at `since_ms`. A conversation may be silent for
    /// `stall_ms`.
    pub fn deadline_ms(&self, since_ms: u64, stall_ms: u64) -> u64 {
        let silent_since_ms = since_ms.max(self.moved_at_ms);
        self.earned_until_ms.min(silent_since_ms + self.silence_ms(stall_ms))
    }

    /// Whether the exchange has run out of time although it still moves.
    pub fn is_trickling(&self, now_ms: u64) -> bool {
        now_ms >= self.earned_until_ms && now_ms < self.moved_at_ms + EXCHANGE_GRACE_MS
    }

    /// Whether this is a transfer that a slow link holds up.
    pub fn is_slow(&self) -> bool {
        let transfer_ms = self.transfer_ms();
        transfer_ms >= SLOW_AFTER_MS && self.bytes * 1000 / transfer_ms < SLOW_BYTES_PER_S
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// For how long a transfer has moved; 0 for a conversation.
    fn transfer_ms(&self) -> u64 {
        // A wait of our own may have begun before these timeouts did.
        let moved_for_ms = self.moved_at_ms.saturating_sub(self.began_ms);
        if self.bytes < MIN_TRANSFER_BYTES { 0 } else { moved_for_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many seconds a burst and then a steady flow is given up, if within an hour.
    fn given_up_after_s(burst_bytes: u64, bytes_per_s: u64) -> Option<u64> {
        let mut timeouts = ExchangeTimeouts::new(0);
        timeouts.record_progress(burst_bytes, 0);

        (1..3_600).find(|second| {
            let is_over = timeouts.deadline_ms(0, EXCHANGE_GRACE_MS) <= second * 1000;
            timeouts.record_progress(bytes_per_s, second * 1000);
            is_over
        })
    }

    #[test]
    fn a_steady_transfer_goes_on_and_a_trickle_ends_whatever_came_before() {
        assert_eq!(given_up_after_s(0, 1_000), None);
        assert_eq!(given_up_after_s(0, 1), Some(6));
        assert_eq!(given_up_after_s(1 << 24, 1), Some(6));
    }

    #[test]
    fn only_a_slow_transfer_may_be_silent_for_long() {
        for (took_ms, silence_ms, is_slow) in [(10, 1_040, false), (60_000, MAX_SILENCE_MS, true)] {
            let mut timeouts = ExchangeTimeouts::new(0);
            timeouts.record_progress(500_000, took_ms);

            assert_eq!(timeouts.deadline_ms(took_ms, 1_000), took_ms + silence_ms);
            assert_eq!(timeouts.is_slow(), is_slow);
        }
    }

    #[test]
    fn a_wait_from_before_the_beginning_makes_no_transfer_slow() {
        let mut timeouts = ExchangeTimeouts::new(30);
        timeouts.record_own_delay(30);
        timeouts.record_progress(MIN_TRANSFER_BYTES, 31);

        assert!(!timeouts.is_slow());
    }
}
