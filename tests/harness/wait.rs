//! Waiting for a condition, under a time limit.

use std::time::{Duration, Instant};

/// Calls `check` every `interval` until it returns `Ok`. After `limit` its last error is returned.
pub fn poll<T, E>(
    limit: Duration,
    interval: Duration,
    mut check: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let began = Instant::now();
    loop {
        let outcome = check();
        if outcome.is_ok() || began.elapsed() > limit {
            return outcome;
        }
        std::thread::sleep(interval);
    }
}
