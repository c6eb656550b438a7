//! What the targets share: measured memory, and the invariants of a store.

use gossip_sidecar::{
    Digest, ENTRY_OVERHEAD_BYTES, EPHEMERAL_GRACE_MS, EXPIRY_OVERHEAD_BYTES, Entry, EntryState,
    Item, Limits, SHARDS, Store, key_hash,
};
use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The time at which everything happens.
pub const WALL_MS: u64 = 1_700_000_000_000;

/// How long tombstones are kept.
pub const TOMBSTONE_TTL_MS: u64 = 24 * 3_600_000;

static TAKEN: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

/// The system's allocator, which counts the bytes in use.
struct Counting;

// SAFETY: every call is passed on to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let taken = TAKEN.fetch_add(layout.size(), Relaxed) + layout.size();
        PEAK.fetch_max(taken, Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        TAKEN.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(place, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The greatest number of bytes that were in use during `work`, beyond those before it.
pub fn peak_bytes<T>(work: impl FnOnce() -> T) -> (usize, T) {
    let before = TAKEN.load(Relaxed);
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
    let now_ms = store.cluster_time_ms(WALL_MS);
    for (key, entry) in contents(store) {
        root.add(Item { hash: key_hash(&key), version: entry.version });
        bytes += key.len() as u64 + ENTRY_OVERHEAD_BYTES;
        bytes += match entry.value().map(|value| value.len() as u64) {
            Some(length) if entry.value_expires_ms().is_none() => length.max(EXPIRY_OVERHEAD_BYTES),
            length => length.unwrap_or(0) + EXPIRY_OVERHEAD_BYTES,
        };
        live += usize::from(!entry.is_tombstone());
        due.extend(due_ms(&entry).map(|bounds| bounds.map(|ms| ms.saturating_sub(now_ms))));
    }
    assert_eq!(store.root(), root, "digest");
    assert_eq!(store.bytes(), bytes, "bytes");
    assert_eq!(store.live(), live, "live");
    assert_eq!(store.tombstones(), root.count - live, "tombstones");
    let [earliest, latest] = [0, 1].map(|end| due.iter().map(|bounds| bounds[end]).min());
    let next = store.next_expiry_in_ms(WALL_MS);
    assert!((earliest..=latest).contains(&next), "due in {next:?}, not {earliest:?}..={latest:?}");
}

/// The earliest and the latest time at which the store may next look at an entry. They differ for
/// the tombstone of an expired value, whose age counts first from its version, then from its expiry.
fn due_ms(entry: &Entry) -> Option<[u64; 2]> {
    let written_ms = entry.version.ms();
    // A tombstone is kept through the whole of its last millisecond, a value is not.
    let after_ttl = |start_ms: u64| start_ms + TOMBSTONE_TTL_MS + 1;

    match entry.state() {
        EntryState::Lasting => None,
        EntryState::Expiring { expires_ms } => Some([expires_ms; 2]),
        EntryState::Deleted => Some([after_ttl(written_ms); 2]),
        EntryState::Expired { since_ms } => {
            Some([after_ttl(written_ms), after_ttl(since_ms.max(written_ms))])
        }
        EntryState::EphemeralTombstone { value_expiry_ms }
        | EntryState::EarlyTombstone { value_expiry_ms } => {
            let grace_ends_ms = value_expiry_ms.unwrap_or(written_ms) + EPHEMERAL_GRACE_MS;
            Some([grace_ends_ms.next_multiple_of(1_000); 2])
        }
    }
}
