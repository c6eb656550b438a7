//! Loads entries into the CPU cache ahead of a scan.
//!
//! Keys and values are scattered over the heap, so a scan would wait for one cache miss after the
//! other. Reading a few bytes of many entries in a tight loop lets those misses overlap. Safe Rust
//! has no prefetch instruction, so the bytes are XORed into a result that [`black_box`] keeps the
//! compiler from optimising away.
//!
//! With a million keys, this more than halves the time that a comparison, a list or a snapshot
//! takes.

use super::entry::Entry;
use std::hint::black_box;

/// How many entries are prefetched at once. They have to fit into the cache together.
pub const PREFETCH_BATCH: usize = 64;

/// A key of this length may span two cache lines, so both of its ends are read.
const USUAL_KEY_BYTES: usize = 32;

/// Visits the entries, prefetching their keys in batches.
pub fn visit_prefetched<'a>(
    mut entries: impl Iterator<Item = &'a Entry>,
    visit: &mut dyn FnMut(&'a Entry),
) {
    while let Some(first) = entries.next() {
        let mut batch = [first; PREFETCH_BATCH];
        let mut count = 1;
        for entry in entries.by_ref().take(PREFETCH_BATCH - 1) {
            batch[count] = entry;
            count += 1;
        }

        prefetch_keys(&batch[..count]);
        for entry in &batch[..count] {
            visit(entry);
        }
    }
}

fn prefetch_keys(entries: &[&Entry]) {
    // The table slots have to be loaded first, since they hold the addresses of the keys.
    let mut lengths = 0;
    for entry in entries {
        lengths ^= entry.allocation().len();
    }
    black_box(lengths);

    // The key is the last part of an entry's allocation.
    let mut touched = 0;
    for entry in entries {
        let bytes = entry.allocation();
        if let Some(last) = bytes.last() {
            touched ^= last ^ bytes[bytes.len().saturating_sub(USUAL_KEY_BYTES)];
        }
    }
    black_box(touched);
}

/// Prefetches the start, the middle and the end of each entry, which is all of a small one.
pub fn prefetch_whole<'a>(entries: impl Iterator<Item = &'a Entry>) {
    let mut touched = 0;
    for entry in entries {
        let bytes = entry.allocation();
        if let [first, .., last] = bytes {
            touched ^= first ^ bytes[bytes.len() / 2] ^ last;
        }
    }
    black_box(touched);
}
