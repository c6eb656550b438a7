//! What the targets share: measured memory, and the invariants of a store.

use gossip_sidecar::internals::core::store::{
    Digest, ENTRY_OVERHEAD_BYTES, EPHEMERAL_GRACE_MS, EXPIRY_OVERHEAD_BYTES, Entry, EntryState,
    Item, Limits, SHARDS, Store, Timestamp, WallTime, key_hash,
};
use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The time at which everything happens.
pub const WALL: WallTime = WallTime::from_unix_ms(1_700_000_000_000);

/// How long tombstones are kept.
pub const TOMBSTONE_TTL_MS: u64 = 24 * 3_600_000;

static IN_USE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

/// The system's allocator, which counts the bytes in use.
struct Counting;

// SAFETY: every call is passed on to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let in_use = IN_USE.fetch_add(layout.size(), Relaxed) + layout.size();
        PEAK.fetch_max(in_use, Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(place, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs `work`. Returns the most bytes that it had in use at once, and its result.
pub fn peak_bytes<T>(work: impl FnOnce() -> T) -> (usize, T) {
    let before = IN_USE.load(Relaxed);
    PEAK.store(before, Relaxed);
    let outcome = work();
    (PEAK.load(Relaxed) - before, outcome)
}

/// An empty store.
pub fn store(node: u32) -> Store {
    let limits = Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: TOMBSTONE_TTL_MS };
    Store::new(node, u64::from(node), limits)
}

/// A store's entries.
pub fn contents(store: &Store) -> BTreeMap<Box<str>, Entry> {
    (0..SHARDS)
        .flat_map(|shard| store.entries(shard))
        .map(|entry| (entry.key().into(), entry.clone()))
        .collect()
}

/// Asserts that everything that a store derives from its entries agrees with them.
pub fn assert_consistent(store: &Store) {
    let mut root = Digest::default();
    let mut bytes = 0;
    let mut live = 0;
    let mut due = Vec::new();
    let now = store.cluster_time(WALL);

    for (key, entry) in contents(store) {
        root.add(Item { hash: key_hash(&key), version: entry.version });
        bytes += key.len() as u64 + ENTRY_OVERHEAD_BYTES;
        bytes += charged_value_bytes(&entry);
        if !entry.is_tombstone() {
            live += 1;
        }
        due.extend(due_between(&entry, now));
    }

    assert_eq!(store.root(), root, "digest");
    assert_eq!(store.bytes(), bytes, "bytes");
    assert_eq!(store.live(), live, "live");
    assert_eq!(store.tombstones(), root.count - live, "tombstones");
    let from_now_ms = |due: Timestamp| due.ms_since(now);
    let earliest = due.iter().map(|range| from_now_ms(*range.start())).min();
    let latest = due.iter().map(|range| from_now_ms(*range.end())).min();
    let next = store.next_expiry_in_ms(WALL);
    assert!((earliest..=latest).contains(&next), "due in {next:?}, not {earliest:?}..={latest:?}");
}

/// What an entry's value and expiry count toward the size of the store.
fn charged_value_bytes(entry: &Entry) -> u64 {
    let Some(value) = entry.value() else { return EXPIRY_OVERHEAD_BYTES };

    let length = value.len() as u64;
    match entry.value_expiry() {
        Some(_) => length + EXPIRY_OVERHEAD_BYTES,
        None => length.max(EXPIRY_OVERHEAD_BYTES),
    }
}

/// The times at which the store may next look at an entry. Some tombstones have several waits. The
/// store moves on to the next wait only when it purges, so a range covers them.
fn due_between(entry: &Entry, now: Timestamp) -> Option<RangeInclusive<Timestamp>> {
    let exactly = |time: Timestamp| Some(time..=time);
    let written_at = entry.version.timestamp();
    // A tombstone is kept through the whole of its last millisecond, a value is not.
    let after_ttl = |start: Timestamp| start + TOMBSTONE_TTL_MS + 1;

    match entry.state() {
        EntryState::Lasting => None,
        EntryState::Expiring { expires_at } => exactly(expires_at),
        EntryState::Deleted | EntryState::Blind => exactly(after_ttl(written_at)),
        EntryState::Expired { since } => {
            Some(after_ttl(written_at)..=after_ttl(since.max(written_at)))
        }
        EntryState::EphemeralTombstone { value_expiry } => {
            exactly(after_grace(value_expiry.unwrap_or(written_at)))
        }
        EntryState::EarlyTombstone { value_expiry } => {
            // The tombstone waits for the value's expiry, for the grace period, and then for the
            // peers' confirmation. The tombstone TTL cuts each of these waits short.
            let deadline = after_ttl(written_at);
            let expiry = value_expiry.unwrap_or(written_at).min(deadline);
            let grace_end = after_grace(expiry).min(deadline);

            let next_end = [expiry, grace_end].into_iter().find(|&end| now < end);
            Some(expiry..=next_end.unwrap_or(deadline))
        }
    }
}

/// Grace periods end together, at whole seconds.
fn after_grace(expiry: Timestamp) -> Timestamp {
    let end = expiry + EPHEMERAL_GRACE_MS;
    Timestamp::from_unix_ms(end.unix_ms().next_multiple_of(1_000))
}
