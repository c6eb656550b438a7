//! Path MTU black hole detection: falls back to small packets on a path that silently drops large
//! ones.
//!
//! With a misconfigured MTU (a "black hole", RFC 2923) short turns arrive, but the first long turn
//! hangs and blocks every write behind it. Holding large records back would not help: many small
//! records at once, or the map that a new node fetches, fill packets too.

use std::net::SocketAddr;

/// After this much silence an exchange with full-size packets counts as stalled.
pub const STALL_MS: u64 = 1_000;

/// The segment size after a stall: TCP's default for an unknown IPv4 path.
pub const SMALL_SEGMENT_BYTES: usize = 536;

/// How long the first fallback to small packets lasts.
const MIN_FALLBACK_MS: u64 = 60_000;

const MAX_FALLBACK_MS: u64 = 24 * 3_600_000;

/// Each further fallback lasts this many times as long as the previous one, since every failed
/// attempt with full-size packets delays writes by [`STALL_MS`].
const BACKOFF_FACTOR: u64 = 4;

/// The most peers that are remembered.
const MAX_PATHS: usize = 1024;

/// Remembers the peers whose exchanges have stalled.
#[derive(Default)]
pub struct PathMtu {
    /// The latest fallback of each such peer, the least recent first.
    fallbacks: Vec<Fallback>,
}

/// A period in which a peer is sent only small packets.
struct Fallback {
    peer: SocketAddr,
    since_ms: u64,
    duration_ms: u64,
}

impl PathMtu {
    /// Records a timeout on an established connection, and begins a fallback.
    pub fn record_stall(&mut self, peer: SocketAddr, now_ms: u64) {
        if self.is_limited(peer, now_ms) {
            // Small packets failed too, so the size of the packets is not the cause.
            return;
        }

        let mut duration_ms = MIN_FALLBACK_MS;
        if let Some(index) = self.fallbacks.iter().position(|fallback| fallback.peer == peer) {
            let previous = self.fallbacks.remove(index);
            let longer_ms = BACKOFF_FACTOR * previous.duration_ms;

            // A stall long after the previous one is a new incident, such as a peer that paused.
            let is_recurring = now_ms < previous.since_ms + longer_ms;
            if is_recurring {
                duration_ms = longer_ms.min(MAX_FALLBACK_MS);
            }
        }

        if self.fallbacks.len() == MAX_PATHS {
            self.fallbacks.remove(0);
        }
        self.fallbacks.push(Fallback { peer, since_ms: now_ms, duration_ms });
    }

    /// Whether connections to `peer` use segments of [`SMALL_SEGMENT_BYTES`].
    pub fn is_limited(&self, peer: SocketAddr, now_ms: u64) -> bool {
        now_ms < self.limited_until_ms(peer)
    }

    /// When full-size packets are tried again; 0 if they have never stalled.
    pub fn limited_until_ms(&self, peer: SocketAddr) -> u64 {
        let fallback = self.fallbacks.iter().find(|fallback| fallback.peer == peer);
        fallback.map_or(0, |fallback| fallback.since_ms + fallback.duration_ms)
    }
}
