//! How much more memory a restore may take. Under `kubectl exec` it shares a limit with the sidecar,
//! and at that limit the kernel kills the sidecar with its map.
//!
//! A restore holds the keys and values that it will write, and a dry run only the keys. If the
//! values do not fit, it keeps up to 60 bytes for each key, and reads the file a second time.

use crate::sys::container::Container;

/// What stays free: for the program's code, the batch that is under way, and the sidecar's requests
/// and exchanges.
const MARGIN_BYTES: u64 = 8 * 1024 * 1024;

/// How much may be taken between two measurements, and before the first.
const MEASURE_EVERY_BYTES: u64 = 1024 * 1024;

pub struct Memory {
    /// How much may still be taken before the next measurement.
    allowance_bytes: u64,
    /// What is still free, but will be needed.
    reserved_bytes: u64,
}

impl Memory {
    pub fn new() -> Self {
        Self { allowance_bytes: MEASURE_EVERY_BYTES, reserved_bytes: 0 }
    }

    pub fn reserve(&mut self, bytes: u64) {
        self.reserved_bytes += bytes;
        self.allowance_bytes = self.allowance_bytes.saturating_sub(bytes);
    }

    /// Returns whether the container has room for these bytes, which then count as taken.
    pub fn claim(&mut self, bytes: usize) -> bool {
        let bytes = bytes as u64;
        if bytes > self.allowance_bytes {
            let free_bytes = Container::find().map_or(u64::MAX, |found| found.available_bytes());
            let spare_bytes = free_bytes.saturating_sub(MARGIN_BYTES + self.reserved_bytes);
            self.allowance_bytes = spare_bytes.min(bytes.max(MEASURE_EVERY_BYTES));
        }

        let has_room = bytes <= self.allowance_bytes;
        if has_room {
            self.allowance_bytes -= bytes;
        }
        has_room
    }
}
