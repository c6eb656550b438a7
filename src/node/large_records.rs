//! Keeps large records from saturating a slow network.
//!
//! Two nodes can each open an exchange with the other at the same time. Both exchanges would then
//! carry the same large record, each at half the speed. So a node sends each peer only one large
//! record at a time, which also keeps the second connection free for small records. All times in
//! this file are the node's uptime.

use crate::sys::sync::lock;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// After a slow transfer has failed, the peer is sent no large record for this long. Most likely it
/// is getting the record from others, which need the bandwidth.
const PAUSE_MS: u64 = 30_000;

/// For this long after a slow transfer has last moved, the network counts as slow. That spans a
/// pause.
const SLOW_FOR_MS: u64 = PAUSE_MS + 15_000;

/// The time until which a peer is occupied by a transfer that has not ended.
const WHILE_SENDING: u64 = u64::MAX;

#[derive(Default)]
pub struct LargeRecordThrottle {
    /// The peers that are sent no further large record, each until the given time.
    occupied: Mutex<Vec<(IpAddr, u64)>>,
    ended: Condvar,
    slow_until_ms: AtomicU64,
}

/// The right to send a large record to a peer, given back on drop.
pub struct SendSlot<'a> {
    throttle: &'a LargeRecordThrottle,
    peer: IpAddr,
    pause_until_ms: u64,
}

impl LargeRecordThrottle {
    /// Waits up to `timeout` until the peer may be sent a large record.
    pub fn begin(&self, peer: IpAddr, now_ms: u64, timeout: Duration) -> Option<SendSlot<'_>> {
        let is_occupied = |occupied: &mut Vec<(IpAddr, u64)>| {
            occupied.retain(|&(_, until_ms)| now_ms < until_ms);
            occupied.iter().any(|&(other, _)| other == peer)
        };
        let waited = self.ended.wait_timeout_while(lock(&self.occupied), timeout, is_occupied);
        let (mut occupied, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        if wait.timed_out() {
            return None;
        }

        // Nodes on one machine all call from the same loopback address.
        if !peer.is_loopback() {
            occupied.push((peer, WHILE_SENDING));
        }
        Some(SendSlot { throttle: self, peer, pause_until_ms: 0 })
    }

    /// Lets the peers whose transfers have failed be sent large records again.
    pub fn end_pauses(&self) {
        lock(&self.occupied).retain(|&(_, until_ms)| until_ms == WHILE_SENDING);
    }

    /// Notes that a slow transfer with a member has moved, in either direction.
    pub fn note_slow_progress(&self, now_ms: u64) {
        self.slow_until_ms.store(now_ms + SLOW_FOR_MS, Relaxed);
    }

    /// Whether other traffic may be queueing behind a transfer, and so take seconds.
    pub fn is_network_slow(&self, now_ms: u64) -> bool {
        now_ms < self.slow_until_ms.load(Relaxed)
    }
}

impl SendSlot<'_> {
    pub fn end_with_pause(mut self, now_ms: u64) {
        self.pause_until_ms = now_ms + PAUSE_MS;
    }
}

impl Drop for SendSlot<'_> {
    fn drop(&mut self) {
        let mut occupied = lock(&self.throttle.occupied);
        if let Some((_, until_ms)) = occupied.iter_mut().find(|(peer, _)| *peer == self.peer) {
            *until_ms = self.pause_until_ms;
        }
        self.throttle.ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_gets_one_record_at_a_time_and_none_during_a_pause() {
        let transfers = LargeRecordThrottle::default();
        let begin = |peer, now_ms| transfers.begin([10, 0, 0, peer].into(), now_ms, Duration::ZERO);

        let first = begin(1, 0).unwrap();
        assert!(begin(1, 0).is_none() && begin(2, 0).is_some());

        drop(first);
        begin(1, 0).unwrap().end_with_pause(0);
        assert!(begin(1, PAUSE_MS - 1).is_none() && begin(1, PAUSE_MS).is_some());
    }

    #[test]
    fn ending_the_pauses_leaves_a_running_transfer_its_peer() {
        let transfers = LargeRecordThrottle::default();
        let begin = |peer| transfers.begin([10, 0, 0, peer].into(), 0, Duration::ZERO);
        let _running = begin(1).unwrap();
        begin(2).unwrap().end_with_pause(0);

        transfers.end_pauses();
        assert!(begin(1).is_none() && begin(2).is_some());
    }
}
