//! Applies random operations to the store and to a naive model of it, which must agree after each.

use super::{TTL_MS, any_record, store_with_quota};
use crate::support::{Contents, WALL, assert_consistent, contents, expected_cost, fixed_seed};
use gossip_sidecar::internals::core::store::{
    Clock, EPHEMERAL_GRACE_MS, Entry, KnownToHave, MAX_RECENT_UPDATES, Merged, Put, RECENT_FOR_MS,
    REWRITE_SLACK_MS, Store, Timestamp, Version, WallTime,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use std::collections::BTreeSet;

proptest! {
    #![proptest_config(fixed_seed(400))]

    #[test]
    fn the_store_behaves_like_the_model(
        operations in vec(any_operation(), 0..60), quota in 0..1_000u64,
    ) {
        let mut store = store_with_quota(quota);
        let mut model = Model::new(quota);

        for operation in operations {
            apply_to_both(operation, &mut store, &mut model);
            assert_same_state(&store, &model);
        }
    }
}

#[derive(Clone, Debug)]
enum Operation {
    Put { key: String, value: Vec<u8>, ttl_ms: Option<u64> },
    Delete(String),
    Merge(Entry),
    Purge(String),
    PurgeExpired,
    Wait { ms: u64 },
}

fn any_operation() -> impl Strategy<Value = Operation> {
    let any_key = || (0..6u8).prop_map(|number| format!("key-{number}"));
    prop_oneof![
        4 => (any_key(), vec(any::<u8>(), 0..40), option::of(1..2 * TTL_MS))
            .prop_map(|(key, value, ttl_ms)| Operation::Put { key, value, ttl_ms }),
        3 => any_key().prop_map(Operation::Delete),
        4 => any_record().prop_map(Operation::Merge),
        1 => any_key().prop_map(Operation::Purge),
        2 => Just(Operation::PurgeExpired),
        2 => prop_oneof![0..3u64, 0..2 * TTL_MS].prop_map(|ms| Operation::Wait { ms }),
    ]
}

/// Applies an operation, and asserts that the store and the model give the same result.
fn apply_to_both(operation: Operation, store: &mut Store, model: &mut Model) {
    let wall = model.wall;
    match operation {
        Operation::Put { key, value, ttl_ms } => {
            let put = store.put(&key, value.clone(), ttl_ms, wall);
            assert_eq!(put, model.put(&key, &value, ttl_ms));
        }
        Operation::Delete(key) => assert_eq!(store.delete(&key, wall), model.delete(&key)),
        Operation::Merge(record) => {
            assert_eq!(store.merge(record.clone(), wall), model.merge(record));
        }
        Operation::Purge(key) => {
            store.purge(&key);
            model.entries.remove(&*key);
        }
        Operation::PurgeExpired => {
            // The model has no peers that tombstones would wait for.
            store.expiry.note_alone();
            assert_eq!(store.purge_expired(wall), model.purge_expired());
        }
        Operation::Wait { ms } => model.wall = model.wall + ms,
    }
}

fn assert_same_state(store: &Store, model: &Model) {
    assert_eq!(contents(store), model.entries);
    for key in model.entries.keys() {
        assert_eq!(store.get(key, model.wall), model.get(key));
    }

    assert_consistent(store);
    let updates = store.recent_updates.for_hello(KnownToHave::default(), model.wall, RECENT_FOR_MS);
    assert!(updates.len() <= MAX_RECENT_UPDATES);
}

/// A map that computes everything from scratch.
struct Model {
    entries: Contents,
    clock: Clock,
    quota: u64,
    /// The keys whose entries have a TTL, or are tombstones that have replaced such an entry.
    had_ttl: BTreeSet<String>,
    wall: WallTime,
    last_purge: Timestamp,
}

impl Model {
    /// The model has no peers, so its own clock gives the cluster time.
    fn now(&self) -> Timestamp {
        self.wall.uncorrected()
    }

    fn new(quota: u64) -> Self {
        Self {
            entries: Contents::new(),
            clock: Clock::new(1),
            quota,
            had_ttl: BTreeSet::new(),
            wall: WALL,
            last_purge: Timestamp::BEGINNING,
        }
    }

    fn get(&self, key: &str) -> Option<&[u8]> {
        self.entries.get(key).filter(|entry| self.has_value(entry))?.value()
    }

    fn put(&mut self, key: &str, value: &[u8], ttl_ms: Option<u64>) -> Put {
        let expires_at = ttl_ms.map(|ttl_ms| self.now() + ttl_ms);
        // The version is set once the entry is known to fit.
        let mut entry =
            Entry::new(key, Version::new(Timestamp::BEGINNING, 0, 0), value, expires_at);

        let needed = self.growth_by(&entry);
        let bound = self.quota + if ttl_ms.is_none() { self.reserve() } else { 0 };
        if needed > 0 && self.bytes() + needed > bound {
            let has_freed = self.reclaim(bound.saturating_sub(needed));
            return if has_freed { self.put(key, value, ttl_ms) } else { Put::Full };
        }

        let had_value = self.get(key).is_some();
        let current = self.entries.get(key);
        let version = self.clock.next(self.wall, current.map(|old| old.version)).unwrap();
        entry.version = version;

        let ends_no_later = |old: &Entry| {
            let latest = expires_at.map(|expiry| expiry + REWRITE_SLACK_MS);
            old.is_ephemeral() && old.value_expiry().or(old.tombstone_start()) <= latest
        };
        let is_ephemeral = current.is_none_or(ends_no_later);
        self.insert(entry.with_ephemeral(is_ephemeral));

        if had_value { Put::Replaced(version) } else { Put::Created(version) }
    }

    fn delete(&mut self, key: &str) -> Option<Version> {
        let current = self.entries.get(key).filter(|entry| self.has_value(entry))?;
        let version = self.clock.next(self.wall, Some(current.version)).unwrap();

        let tombstone = match current.value_expiry() {
            Some(expires_at) if current.is_ephemeral() && expires_at < self.now() + TTL_MS => {
                Entry::tombstone(key, version).to_tombstone_from(expires_at).with_ephemeral(true)
            }
            _ => Entry::tombstone(key, version),
        };
        self.insert(tombstone);
        Some(version)
    }

    fn merge(&mut self, record: Entry) -> Merged {
        self.clock.observe(record.version, self.now());
        let mut record = self.tombstone_if_expired(&record).unwrap_or(record);

        match self.entries.get(record.key()) {
            Some(ours) if ours.version >= record.version => return Merged::Known,
            None if self.is_due_tombstone(&record) => return Merged::Outdated,
            Some(ours) if record.is_tombstone() && self.has_value(ours) => {
                let is_late = ttl_start(&record) + TTL_MS / 2 < self.now();
                if is_late {
                    record = record.to_tombstone_from(self.now());
                }
            }
            _ => {}
        }

        let ceiling = self.quota + self.quota / 4;
        let needed = self.growth_by(&record);
        if needed > 0 && self.bytes() + needed > ceiling {
            let has_freed = self.reclaim(ceiling.saturating_sub(needed));
            return if has_freed { self.merge(record) } else { Merged::Full(needed) };
        }

        self.insert(record);
        Merged::Taken
    }

    fn insert(&mut self, entry: Entry) {
        let key = entry.key().to_owned();
        let has_time = entry.value_expiry().or(entry.tombstone_start()).is_some();
        let replaces_ttl = self.entries.contains_key(entry.key()) && self.had_ttl.contains(&key);

        if has_time || (entry.is_tombstone() && replaces_ttl) {
            self.had_ttl.insert(key);
        } else {
            self.had_ttl.remove(&key);
        }
        self.entries.insert(entry.key().into(), entry);
    }

    fn reserve(&self) -> u64 {
        let passing = self.entries.values().filter(|entry| self.had_ttl.contains(entry.key()));
        passing.map(expected_cost).sum::<u64>().min(self.quota / 16)
    }

    fn purge_expired(&mut self) -> usize {
        self.last_purge = self.now();
        let mut changed = 0;

        for entry in self.entries.clone().into_values() {
            if let Some(tombstone) = self.tombstone_if_expired(&entry) {
                self.insert(tombstone);
                changed += 1;
            }
        }

        for (key, entry) in self.entries.clone() {
            if self.is_due_tombstone(&entry) {
                self.entries.remove(&key);
                changed += 1;
            }
        }
        changed
    }

    /// Drops expendable tombstones until at most `max_bytes` are left. Returns whether it dropped
    /// any.
    fn reclaim(&mut self, max_bytes: u64) -> bool {
        let bytes_before = self.bytes();
        while self.bytes() > max_bytes {
            let Some(key) = self.first_expendable_key() else { break };
            self.entries.remove(&*key);
        }
        self.bytes() < bytes_before
    }

    /// Of the tombstones that had expired or were due at the last purge, the first to go: ephemeral
    /// ones before others, and then the oldest.
    fn first_expendable_key(&self) -> Option<String> {
        let is_expendable = |entry: &&Entry| {
            if entry.is_ephemeral() {
                entry.tombstone_start().is_some_and(|expiry| expiry <= self.last_purge)
            } else {
                entry.is_tombstone() && ttl_start(entry) + TTL_MS < self.last_purge
            }
        };
        let rank = |entry: &&Entry| (!entry.is_ephemeral(), entry.tombstone_start(), entry.hash());

        let first = self.entries.values().filter(is_expendable).min_by_key(rank)?;
        Some(first.key().to_owned())
    }

    fn bytes(&self) -> u64 {
        self.entries.values().map(expected_cost).sum()
    }

    /// How many more bytes the map would count with this entry in it.
    fn growth_by(&self, entry: &Entry) -> u64 {
        let replaced_cost = self.entries.get(entry.key()).map_or(0, expected_cost);
        expected_cost(entry).saturating_sub(replaced_cost)
    }

    fn has_value(&self, entry: &Entry) -> bool {
        entry.value().is_some() && entry.value_expiry().is_none_or(|expiry| self.now() < expiry)
    }

    fn tombstone_if_expired(&self, entry: &Entry) -> Option<Entry> {
        let expires_at = entry.value_expiry()?;

        // The store has heard no other clock, so its expiries are revocable.
        let mut tombstone = entry.to_tombstone_from(expires_at);
        tombstone.version = entry.version.just_below();
        (expires_at <= self.now()).then_some(tombstone)
    }

    fn is_due_tombstone(&self, entry: &Entry) -> bool {
        if !entry.is_tombstone() {
            return false;
        }

        if entry.is_ephemeral() {
            // Ephemeral tombstones leave at whole seconds.
            let whole_second = Timestamp::from_unix_ms(self.wall.unix_ms() / 1_000 * 1_000);
            let start = entry.tombstone_start().unwrap_or(Timestamp::BEGINNING);
            start + EPHEMERAL_GRACE_MS <= whole_second || is_past_deadline(entry, self.now())
        } else {
            ttl_start(entry) + TTL_MS < self.now()
        }
    }
}

/// Whether the entry is the tombstone of a deleted ephemeral value, and its TTL is over. In this
/// model, only such an entry has a version that this store has not lowered to make it revocable.
fn is_past_deadline(entry: &Entry, now: Timestamp) -> bool {
    entry.is_ephemeral() && entry.version.node() == 1 && entry.version.timestamp() + TTL_MS < now
}

/// From when an ordinary tombstone's TTL counts: its version or its value's expiry, whichever is
/// later.
fn ttl_start(tombstone: &Entry) -> Timestamp {
    tombstone.tombstone_start().unwrap_or(Timestamp::BEGINNING).max(tombstone.version.timestamp())
}
