//! Reads the wall clock, in a way that still works on 32-bit boards after January 2038.

use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Replaces `SystemTime::now`. On 32-bit musl that asks for 32 bits of seconds, and panics once
/// they no longer fit.
pub fn now() -> SystemTime {
    UNIX_EPOCH + since_1970()
}

/// A time before 1970 counts as 1970.
pub fn since_1970() -> Duration {
    // Where the C library serves, it is used: tools such as `faketime` can reach a program only
    // there.
    if cfg!(target_pointer_width = "64") {
        return SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    }

    Duration::try_from(clock_gettime(ClockId::Realtime)).unwrap_or_default()
}
