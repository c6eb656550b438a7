//! Finds a clock that does harm: one that makes values expire at the wrong time, or makes an
//! earlier write beat a later one.

use super::group;
use super::members::Members;
use crate::core::store::{Store, WallTime};

/// Clocks that differ by this much are reported.
pub const CLOCK_WARNING_MS: u64 = 60_000;

/// A difference of at least [`CLOCK_WARNING_MS`] between our wall clock and another time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockFault {
    /// The clock of a listed peer is this far ahead of ours, or behind it.
    ListedPeer { offset_ms: u64 },
    /// No listed peer answers, and the cluster time still counts a clock that is this far ahead of
    /// ours. The node cannot tell which clock is right.
    FormerPeer {
        ahead_ms: i64,
        /// Whether the node will forget that clock once it is alone.
        is_visitor: bool,
    },
    /// The versions of our writes are this far ahead of our wall clock. A hybrid clock never goes
    /// back, so the wall clock has to catch up.
    OwnVersions { ahead_ms: u64 },
    /// A fast clock has removed a value that expires this far in the future. Until then, the proof
    /// of deletion leaves out the values that expire no later.
    EarlyExpiry { ahead_ms: u64 },
}

impl ClockFault {
    /// The fault to mend first, if there is any. A wrong clock comes before the versions that it
    /// has caused.
    pub fn find(members: &Members, store: &Store, wall: WallTime) -> Option<Self> {
        let offset_ms = group::listed_clock_offset_ms(members);
        if offset_ms >= CLOCK_WARNING_MS {
            return Some(Self::ListedPeer { offset_ms });
        }

        // While peers answer, their clocks soon replace those of former peers.
        let is_on_its_own = !members.listed().any(|member| member.is_alive());
        if let Some(clock) = store.peer_clocks.furthest().filter(|_| is_on_its_own) {
            let ahead_ms = clock.ahead_ms;
            if ahead_ms.unsigned_abs() >= CLOCK_WARNING_MS {
                return Some(Self::FormerPeer { ahead_ms, is_visitor: clock.is_visitor });
            }
        }

        let own_time = wall.uncorrected();
        let ahead_ms = store.newest_version().timestamp().ms_since(own_time);
        if ahead_ms >= CLOCK_WARNING_MS {
            return Some(Self::OwnVersions { ahead_ms });
        }

        let ahead_ms = store.proof.watermarks.latest_within_reach(own_time)?.ms_since(own_time);
        (ahead_ms >= CLOCK_WARNING_MS).then_some(Self::EarlyExpiry { ahead_ms })
    }
}
