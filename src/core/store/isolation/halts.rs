//! Detects that the process was *halted*: stopped or frozen for a while, and then resumed.
//!
//! Records that waited in its sockets during a halt look like fresh writes, although their keys
//! may have been deleted and purged since.

/// A running process calls [`Halts::observe`] at least this often.
pub const HEARTBEAT_MS: u64 = 1_000;

/// A longer gap between two heartbeats means that the process was halted.
const MAX_HEARTBEAT_GAP_MS: u64 = HEARTBEAT_MS * 3 / 2;

/// Finds halts as gaps between heartbeats. All times are uptimes.
#[derive(Default)]
pub struct Halts {
    last_heartbeat_ms: u64,
    resumed_at_ms: u64,
}

impl Halts {
    /// Records a heartbeat. Returns the uptime at which the latest halt ended, or 0 if there was
    /// none. Connections from before that time must be closed unread.
    pub fn observe(&mut self, uptime_ms: u64) -> u64 {
        if uptime_ms > self.last_heartbeat_ms + MAX_HEARTBEAT_GAP_MS {
            self.resumed_at_ms = uptime_ms;
        }
        self.last_heartbeat_ms = self.last_heartbeat_ms.max(uptime_ms);

        self.resumed_at_ms
    }
}
