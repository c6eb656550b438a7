//! The two ways in which a node notices that it may have missed deletions.
//!
//! A node is *isolated* if it was cut off for so long that its peers may have purged tombstones
//! which the node has never seen.
//!
//! A process may also have been *frozen*: suspended for a while, and then resumed. Records that
//! waited in its sockets meanwhile look like fresh writes, although their keys may have been
//! deleted and purged since.

use crate::core::exchange::NotFrozen;
use crate::core::store::WallTime;
use std::fmt;

/// A running process calls [`FreezeDetector::heartbeat`] at least this often.
pub const HEARTBEAT_MS: u64 = 1_000;

/// A longer gap between two heartbeats means that the process was frozen.
const MAX_HEARTBEAT_GAP_MS: u64 = HEARTBEAT_MS * 3 / 2;

/// A reading of both of a node's clocks.
#[derive(Clone, Copy, Default)]
pub struct Now {
    pub wall: WallTime,
    pub uptime_ms: u64,
}

/// The time between two freezes of the process. A connection may be read only in the epoch in which
/// it was opened. The default is the first epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Epoch {
    began_at_uptime_ms: u64,
}

impl Epoch {
    /// Whether calls that queued up during the freeze may still be waiting to be accepted.
    fn has_just_begun(self, uptime_ms: u64) -> bool {
        uptime_ms < self.began_at_uptime_ms + HEARTBEAT_MS
    }
}

/// The process was frozen, so what waits in a socket may be arbitrarily old.
#[derive(Debug)]
pub struct Frozen;

impl fmt::Display for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this process was halted during the connection")
    }
}

impl std::error::Error for Frozen {}

/// When our latest complete call to a replica began. Its start counts and not its end,
/// because a frozen process may read the last message much later.
#[derive(Clone, Copy)]
pub(crate) struct LastReplicaSync {
    /// By our uptime, which never jumps, and by the wall clock, which also runs while the machine
    /// is suspended. `None` if there was no such exchange yet.
    began: Option<Now>,
    /// The shortest tombstone TTL in the group as of that exchange. The other pods may go by it
    /// during our absence, whatever our own is.
    pub(super) shortest_ttl_ms: u64,
}

impl LastReplicaSync {
    pub fn never(shortest_ttl_ms: u64) -> Self {
        Self { began: None, shortest_ttl_ms }
    }

    /// Records a complete exchange. Concurrent exchanges may end in any order.
    pub fn record(&mut self, began: Now) {
        if self.began.is_none_or(|last| last.uptime_ms <= began.uptime_ms) {
            self.began = Some(began);
        }
    }

    /// Whether no exchange was completed within half of the tombstone TTL. It is enough that one of
    /// the two clocks says so, since a false alarm does no harm.
    pub fn is_isolated(self, now: Now) -> bool {
        let Some(began) = self.began else { return true };

        let by_uptime_ms = now.uptime_ms.saturating_sub(began.uptime_ms);
        let by_wall_clock_ms = now.wall.ms_since(began.wall);
        let passed_ms = by_uptime_ms.max(by_wall_clock_ms);
        passed_ms > self.shortest_ttl_ms / 2
    }
}

/// Finds freezes as gaps between heartbeats. All times are uptimes.
#[derive(Default)]
pub struct FreezeDetector {
    last_heartbeat_ms: u64,
    epoch: Epoch,
}

impl FreezeDetector {
    /// Notes that the process is running, and returns the epoch of a connection that opens now.
    /// Without heartbeats the node takes every pause for a freeze, and closes its connections.
    pub fn heartbeat(&mut self, uptime_ms: u64) -> Epoch {
        if uptime_ms > self.last_heartbeat_ms + MAX_HEARTBEAT_GAP_MS {
            self.epoch = Epoch { began_at_uptime_ms: uptime_ms };
        }
        self.last_heartbeat_ms = self.last_heartbeat_ms.max(uptime_ms);

        self.epoch
    }

    /// Returns the epoch of a call that a listener has just accepted. `listener` is the epoch of
    /// that listener's previous call, and is updated.
    ///
    /// After an error, close this call and all others in the accept queue: they may have arrived
    /// during the freeze.
    pub fn accept(&mut self, listener: &mut Epoch, uptime_ms: u64) -> Result<Epoch, Frozen> {
        let epoch = self.heartbeat(uptime_ms);
        let is_first_since_freeze = std::mem::replace(listener, epoch) != epoch;

        let has_just_thawed = is_first_since_freeze && epoch.has_just_begun(uptime_ms);
        if has_just_thawed { Err(Frozen) } else { Ok(epoch) }
    }

    /// Vouches for what has just been read from a connection of this epoch.
    pub fn check_input(&mut self, connection: Epoch, uptime_ms: u64) -> Result<NotFrozen, Frozen> {
        if self.heartbeat(uptime_ms) == connection { Ok(NotFrozen::CHECKED) } else { Err(Frozen) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL_MS: u64 = 100;

    fn at(uptime_ms: u64, wall_ms: u64) -> Now {
        Now { wall: WallTime::from_unix_ms(wall_ms), uptime_ms }
    }

    #[test]
    fn half_of_the_tombstone_ttl_without_a_peer_isolates_a_node() {
        let mut last = LastReplicaSync::never(TTL_MS);
        assert!(last.is_isolated(at(5, 0)), "it never had a peer");

        last.record(at(1_000, 0));
        assert!(!last.is_isolated(at(1_050, 0)));
        assert!(last.is_isolated(at(1_051, 0)));
        assert!(!last.is_isolated(at(999, 0)), "another thread read the clock later");
    }

    #[test]
    fn an_exchange_that_began_before_an_isolation_does_not_end_it() {
        let mut last = LastReplicaSync::never(TTL_MS);
        last.record(at(1_000, 0));
        last.record(at(1_010, 0));
        last.record(at(1_005, 0));
        assert!(!last.is_isolated(at(1_060, 0)), "the latest counts, whichever ends last");
        assert!(last.is_isolated(at(9_000, 0)));

        last.record(at(1_011, 0));
        assert!(last.is_isolated(at(9_000, 0)), "its last message was only read now");

        last.record(at(8_999, 0));
        assert!(!last.is_isolated(at(9_000, 0)));
    }

    #[test]
    fn a_machine_that_was_suspended_is_isolated() {
        let mut last = LastReplicaSync::never(TTL_MS);
        last.record(at(1_000, 70_000));

        assert!(!last.is_isolated(at(1_001, 70_050)));
        assert!(last.is_isolated(at(1_001, 70_051)));
        assert!(!last.is_isolated(at(1_001, 5)), "its clock was set back");
    }
}
