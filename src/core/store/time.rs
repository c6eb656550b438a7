//! The store's three kinds of time.
//!
//! - The *uptime* of the process measures waits, since it never jumps.
//! - The [cluster time](super::peer_clocks), a median of wall clocks, decides what has expired.
//! - The [hybrid clock](super::clock) dates writes.

use super::clock::MAX_CLOCK_LEAD_MS;
use super::map::Store;
use super::peer_clocks::MAX_CLOCK_AGE_MS;
use super::version::Version;

impl Store {
    /// Records the wall clock and the uptime. Call it before anything that depends on the time.
    pub fn note_time(&mut self, wall_ms: u64, uptime_ms: u64) {
        self.peer_clocks.note_time(wall_ms, uptime_ms);
        self.unsaved.now_ms = uptime_ms;
    }

    /// The uptime at this wall clock reading. Before the first [`Store::note_time`] the wall clock
    /// stands in for it, so that at least differences are right.
    pub fn uptime_ms(&self, wall_ms: u64) -> u64 {
        self.peer_clocks.uptime_ms(wall_ms).unwrap_or(wall_ms)
    }

    pub fn cluster_time_ms(&self, wall_ms: u64) -> u64 {
        self.peer_clocks.cluster_time_ms(wall_ms)
    }

    /// Ensures that later writes are not dated before an exchange that begins now, even if the wall
    /// clock is set back.
    ///
    /// The cluster time is too imprecise to date writes by, so this uses our wall clock, clamped to
    /// a range around the cluster time. Dated far behind, our tombstones would be purged at once.
    /// Dated far ahead, our writes would win for years.
    pub fn advance_clock_for_exchange(&mut self, wall_ms: u64) {
        let now_ms = self.cluster_time_ms(wall_ms);
        let earliest_ms = now_ms.saturating_sub(MAX_CLOCK_AGE_MS);
        let latest_ms = now_ms.saturating_add(MAX_CLOCK_LEAD_MS);
        self.clock.advance_to(wall_ms.clamp(earliest_ms, latest_ms));
    }

    /// A version that no entry exceeds, unless its writer's clock was far ahead.
    pub fn newest_version(&self) -> Version {
        self.clock.last_version()
    }

    /// The later of the hybrid clock and the cluster time.
    pub(crate) fn latest_known_time_ms(&self, wall_ms: u64) -> u64 {
        self.clock.last_ms().max(self.cluster_time_ms(wall_ms))
    }
}
