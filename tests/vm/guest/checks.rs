//! Prints checks in the form that `../machine.py` reads, and waits for conditions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// After this long, a wait has failed.
pub const HANG_LIMIT: Duration = Duration::from_secs(120);

static HAS_FAILED: AtomicBool = AtomicBool::new(false);

pub fn check(holds: bool, text: impl AsRef<str>) {
    HAS_FAILED.fetch_or(!holds, Relaxed);
    println!("{} - {}", if holds { "ok" } else { "not ok" }, text.as_ref());
}

pub fn has_failed() -> bool {
    HAS_FAILED.load(Relaxed) || std::thread::panicking()
}

#[must_use]
pub fn eventually(mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !condition() {
        if began.elapsed() > HANG_LIMIT {
            return false;
        }
        sleep(Duration::from_millis(100));
    }
    true
}

/// How often each item occurs.
pub fn tally<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeMap<T, usize> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts
}
