//! The hybrid logical clock (HLC) that issues the versions of a node's writes.
//!
//! The clock follows the wall clock, but never goes back, and moves ahead of the versions that it
//! sees from other nodes (Kulkarni et al., "Logical Physical Clocks", 2014).

use super::time::{FRACTION_BITS, Timestamp, WallTime};
use super::version::Version;

/// How far received versions may advance our clock beyond the wall clock. A node that is years
/// ahead must not drag the others along.
pub const MAX_CLOCK_LEAD_MS: u64 = 10 * 60 * 1000;

/// A node's hybrid logical clock.
#[derive(Clone, Debug)]
pub struct Clock {
    /// The greatest time issued here, or observed within [`MAX_CLOCK_LEAD_MS`] of the wall clock.
    /// It counts in steps of 2^-16 ms, as versions do.
    last: u64,
    node: u32,
}

impl Clock {
    pub fn new(node: u32) -> Self {
        Self { last: 0, node }
    }

    /// Issues the version for a write that replaces `current`; `None` at the end of time.
    ///
    /// The version exceeds both our last reading and `current`, so a write beats the value that it
    /// replaces. If `current` is ahead of our clock, the version is one step after `current`, but
    /// the clock does not follow: writes to other keys are not dated in the future.
    pub fn next(&mut self, wall: WallTime, current: Option<Version>) -> Option<Version> {
        let wall_time = time_at(wall.uncorrected()) | u64::from(wall.fraction);
        let own_time = wall_time.max(self.last + 1);
        let time = match current {
            Some(current) => own_time.max(current.time + 1),
            None => own_time,
        };

        let version = Version { time, node: self.node };
        if version.timestamp() >= Timestamp::END_OF_TIME {
            return None;
        }

        debug_assert!(!self.has_reached(version) && Some(version) > current);
        self.last = own_time;
        Some(version)
    }

    /// Moves the clock forward to a version from another node, but not far beyond `anchor`: our
    /// own wall clock, or after a restore that of the files' writer.
    pub fn observe(&mut self, seen: Version, anchor: Timestamp) {
        let bound = time_at(anchor.saturating_add(MAX_CLOCK_LEAD_MS));
        self.last = self.last.max(seen.time.min(bound));
    }

    /// From now on no version is older than `earliest`, even if the wall clock is set back.
    pub fn advance_to(&mut self, earliest: Timestamp) {
        self.last = self.last.max(time_at(earliest));
    }

    /// Whether all versions issued from now on exceed `version`, even if the store forgets it.
    pub fn has_reached(&self, version: Version) -> bool {
        version.time <= self.last
    }

    /// The greatest version that any node can have issued at the clock's last reading.
    pub fn last_version(&self) -> Version {
        Version { time: self.last, node: u32::MAX }
    }

    pub fn node(&self) -> u32 {
        self.node
    }
}

/// Converts a timestamp to the clock's steps, stopping short of the end of time.
fn time_at(timestamp: Timestamp) -> u64 {
    timestamp.min(Timestamp::LAST_VALID).unix_ms() << FRACTION_BITS
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::time::Duration;

    const LAST_VALID_MS: u64 = Timestamp::LAST_VALID.unix_ms();

    fn wall(unix_ms: u64) -> WallTime {
        WallTime::from_unix_ms(unix_ms)
    }

    fn timestamp(unix_ms: u64) -> Timestamp {
        Timestamp::from_unix_ms(unix_ms)
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(512))]

        #[test]
        fn a_write_beats_what_its_writer_knew(
            walls in prop::collection::vec(0..LAST_VALID_MS, 1..20),
            current in prop::option::of((0..LAST_VALID_MS, any::<u16>(), any::<u32>())),
        ) {
            let current =
                current.map(|(ms, fraction, node)| Version::new(timestamp(ms), fraction, node));
            let mut clock = Clock::new(7);
            let mut previous = None;

            for wall_ms in walls {
                let version = clock.next(wall(wall_ms), current).unwrap();
                prop_assert!(Some(version) > current);
                prop_assert!(Some(version) > previous);

                // Versions must ascend only without a `current`. If `current` is ahead of the
                // clock, every write here gets the same version: one step after `current`.
                if current.is_none() {
                    previous = Some(version);
                }
            }
        }
    }

    #[test]
    fn no_version_is_issued_past_the_end_of_time() {
        let last = Version::new(Timestamp::LAST_VALID, u16::MAX, 0);
        assert_eq!(Clock::new(1).next(wall(0), Some(last)), None);
        assert!(
            Clock::new(1).next(wall(u64::MAX), None).is_some(),
            "an absurd wall clock is bounded"
        );
    }

    #[test]
    fn of_two_nodes_on_one_machine_the_later_write_wins() {
        let write = |node, ns: u64| {
            let since_epoch = Duration::from_nanos(1_800_000_000_000_000_000 + ns);
            Clock::new(node).next(WallTime::from_unix_time(since_epoch), None).unwrap()
        };

        for (earlier_ns, later_ns) in [(0, 16), (500_000, 500_016), (999_984, 1_000_000)] {
            assert!(write(2, earlier_ns) < write(1, later_ns), "{earlier_ns} and {later_ns} ns");
        }
        assert_eq!(write(1, 999_999).timestamp().unix_ms() % 1000, 0);
        assert_eq!(write(1, 1_000_000).timestamp().unix_ms() % 1000, 1);
    }

    #[test]
    fn a_full_fraction_carries_into_the_milliseconds() {
        let mut clock = Clock::new(1);
        let full = Version::new(timestamp(1000), u16::MAX, 9);
        assert_eq!(clock.next(wall(500), Some(full)), Some(Version::new(timestamp(1001), 0, 1)));
    }

    #[test]
    fn a_future_version_moves_the_clock_only_so_far() {
        let mut clock = Clock::new(1);
        let wall = wall(1_000_000);
        let now = wall.uncorrected();

        clock.observe(Version::new(now + 10 * MAX_CLOCK_LEAD_MS, 0, 2), now);
        let own = clock.clone().next(wall, None).unwrap();
        assert_eq!(own.timestamp(), now + MAX_CLOCK_LEAD_MS);

        // Overwriting one value from the future does not date later writes in the future.
        let future = Version::new(now + 100 * MAX_CLOCK_LEAD_MS, 0, 2);
        assert!(clock.next(wall, Some(future)).unwrap() > future);
        assert!(clock.next(wall, None).unwrap() < future);
    }

    #[test]
    fn a_wall_clock_that_is_set_back_does_not_take_the_clock_back() {
        let mut clock = Clock::new(1);
        clock.advance_to(timestamp(1_000_000));
        assert!(clock.next(wall(995_000), None).unwrap().timestamp() >= timestamp(1_000_000));

        clock.advance_to(timestamp(900_000));
        assert!(clock.next(wall(995_000), None).unwrap().timestamp() >= timestamp(1_000_000));

        clock.advance_to(Timestamp::INFINITY);
        assert_eq!(clock.next(wall(0), None).unwrap().timestamp(), Timestamp::LAST_VALID);
    }
}
