//! Lets large transfers run one after the other, without letting a slow one block the rest.
//!
//! Each transfer holds a copy of a large value, and transfers that share a link all take longer. So
//! a transfer normally waits until the previous one has ended. But it may begin beside one that has
//! turned out to be slow. The wait for that doubles with each transfer that is running, which keeps
//! their number small even if it is our own link that is slow.

use crate::sys::sync::lock;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// After this time, a second transfer may begin beside the first.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);

const MAX_TRANSFERS: usize = 8;

pub struct LargeValueLimit {
    /// When each running transfer began, the latest last.
    running: Mutex<Vec<Instant>>,
    ended: Condvar,
}

/// A running transfer, which ends on drop.
pub struct LargeValueSlot<'a> {
    limit: &'a LargeValueLimit,
    began: Instant,
}

impl LargeValueLimit {
    pub const fn new() -> Self {
        Self { running: Mutex::new(Vec::new()), ended: Condvar::new() }
    }

    /// Waits up to `timeout` until a transfer may begin.
    pub fn begin(&self, timeout: Duration) -> Option<LargeValueSlot<'_>> {
        let deadline = Instant::now() + timeout;
        let mut running = lock(&self.running);
        loop {
            let now = Instant::now();
            let wait = time_until_next(&running, now);
            if wait.is_zero() {
                running.push(now);
                return Some(LargeValueSlot { limit: self, began: now });
            }

            let time_left = deadline.checked_duration_since(now)?;
            let woken = self.ended.wait_timeout(running, wait.min(time_left));
            (running, _) = woken.unwrap_or_else(PoisonError::into_inner);
        }
    }
}

/// How long the next transfer has to wait, unless one of the `running` ones ends.
fn time_until_next(running: &[Instant], now: Instant) -> Duration {
    let Some((&latest, earlier)) = running.split_last() else { return Duration::ZERO };
    if running.len() == MAX_TRANSFERS {
        return Duration::MAX;
    }

    let backoff = INITIAL_BACKOFF * (1 << earlier.len());
    backoff.saturating_sub(now - latest)
}

impl Drop for LargeValueSlot<'_> {
    fn drop(&mut self) {
        lock(&self.limit.running).retain(|&began| began != self.began);
        self.limit.ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_with_each_running_transfer_up_to_a_limit() {
        let now = Instant::now();
        let wait_beside = |count| time_until_next(&vec![now; count], now);

        assert_eq!([0, 1, 2, 3].map(wait_beside), [0, 100, 200, 400].map(Duration::from_millis));
        assert_eq!(wait_beside(MAX_TRANSFERS - 1), Duration::from_millis(6_400));
        assert_eq!(wait_beside(MAX_TRANSFERS), Duration::MAX);
    }

    #[test]
    fn beside_a_slow_transfer_quick_ones_follow_each_other_at_once() {
        let limit = LargeValueLimit::new();
        let slow = limit.begin(Duration::ZERO).unwrap();

        let first = limit.begin(Duration::from_secs(60)).unwrap();
        assert!(first.began >= slow.began + INITIAL_BACKOFF);

        drop(first);
        assert!(limit.begin(Duration::ZERO).is_some());
    }

    #[test]
    fn a_transfer_that_may_not_begin_in_time_is_given_up() {
        let limit = LargeValueLimit::new();
        *lock(&limit.running) = vec![Instant::now(); MAX_TRANSFERS];
        assert!(limit.begin(Duration::from_millis(1)).is_none());
    }
}
