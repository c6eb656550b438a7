//! Defaults: the fallback values that readers see where the map has no value.
//!
//! Defaults come from the configuration, are replaced as a whole, and are never sent to peers. A
//! default's version is a hash of its content, and is older than the version of any write.
//!
//! A default is an [`Entry`] that is kept outside the shards. So readers need no special case, and
//! a default cannot leak into an exchange.

use super::digest::key_hash;
use super::entry::Entry;
use super::time::Timestamp;
use super::version::Version;
use siphasher::sip::SipHasher13;

/// The most defaults on one node.
pub const MAX_DEFAULTS: usize = 1_000;

/// The limit for their keys and values together: the capacity of a ConfigMap.
pub const MAX_DEFAULTS_BYTES: usize = 1024 * 1024;

/// Why a default was refused.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoRoom {
    /// There are [`MAX_DEFAULTS`] already.
    TooMany,
    /// The default would exceed [`MAX_DEFAULTS_BYTES`].
    TooLarge,
}

/// All defaults of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Defaults {
    /// Sorted by key.
    entries: Vec<Entry>,
    bytes: usize,
    /// The XOR of a hash of each key and its value.
    digest: u64,
}

impl Defaults {
    /// Adds a default. If the key has one already, the earlier one stays.
    pub fn insert(&mut self, key: &str, value: Vec<u8>) -> Result<(), NoRoom> {
        if self.entries.len() == MAX_DEFAULTS {
            return Err(NoRoom::TooMany);
        }

        let bytes = key.len() + value.len();
        if bytes > self.room() {
            return Err(NoRoom::TooLarge);
        }

        let Err(index) = self.binary_search(key) else { return Ok(()) };

        // The version is dated 1970, with 48 bits of the hash as its fraction and its writer.
        let hash = content_hash(key, &value);
        let version = Version::new(Timestamp::BEGINNING, (hash >> 32) as u16, hash as u32);

        self.entries.insert(index, Entry::default_value(key, version, value));
        self.bytes += bytes;
        self.digest ^= hash;
        Ok(())
    }

    /// The bytes left for further keys and values.
    pub fn room(&self) -> usize {
        MAX_DEFAULTS_BYTES - self.bytes
    }

    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.binary_search(key).ok().map(|index| &self.entries[index])
    }

    /// All defaults, in the order of their keys.
    pub fn sorted(&self) -> &[Entry] {
        &self.entries
    }

    /// The keys that have a default in only one of the two sets, or different defaults.
    pub fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        let removed = self.entries.iter().filter(|entry| other.get(entry.key()).is_none());
        let added_or_changed =
            other.entries.iter().filter(|&entry| self.get(entry.key()) != Some(entry));
        removed.chain(added_or_changed).map(Entry::key)
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// A hash of all keys and values, for comparing nodes.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    fn binary_search(&self, key: &str) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&key.as_bytes(), Entry::key_bytes)
    }
}

/// Must not change between releases, since digests are compared across them.
fn content_hash(key: &str, value: &[u8]) -> u64 {
    const SECOND_KEY: u64 = u64::from_be_bytes(*b"defaults");
    SipHasher13::new_with_keys(key_hash(key), SECOND_KEY).hash(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::time::WallTime;
    use crate::core::store::{Limits, Put, SHARDS, Store};

    const WALL: WallTime = WallTime::from_unix_ms(1_700_000_000_000);

    fn defaults(pairs: &[(&str, &str)]) -> Defaults {
        let mut defaults = Defaults::default();
        for (key, value) in pairs {
            defaults.insert(key, value.as_bytes().into()).unwrap();
        }
        defaults
    }

    fn store() -> Store {
        Store::new(7, 1, Limits { max_store_bytes: 10_000, tombstone_ttl_ms: 1_000_000 })
    }

    /// The keys that a list shows, with a note on those that are defaults.
    fn listed(store: &mut Store) -> Vec<String> {
        let describe = |entry: &Entry| {
            let note = if entry.is_default() { " (default)" } else { "" };
            format!("{}{note}", entry.key())
        };
        store.indexed().values("", None, WALL).map(describe).collect()
    }

    fn changed_keys(store: &Store, seen: u64) -> Vec<String> {
        let all = crate::core::store::Scope { prefix: String::new(), changed_only: false };
        store.changes.since(seen, &all).unwrap().map(|change| change.key.to_string()).collect()
    }

    #[test]
    fn a_value_covers_the_default_and_a_deletion_uncovers_it() {
        let mut store = store();
        store.set_defaults(defaults(&[("a", "default"), ("b", "other")]), WALL);
        assert_eq!(store.get("a", WALL), Some(&b"default"[..]));
        assert!(!store.has_stored_value("a", WALL));
        assert!(store.find("a", WALL).unwrap().is_default());
        assert_eq!(listed(&mut store), ["a (default)", "b (default)"]);

        assert!(matches!(store.put("a", b"v"[..].into(), None, WALL), Put::Created(_)));
        assert_eq!(store.get("a", WALL), Some(&b"v"[..]));
        assert_eq!(listed(&mut store), ["a", "b (default)"]);

        assert!(store.delete("a", WALL).is_some());
        assert_eq!(store.get("a", WALL), Some(&b"default"[..]));
        assert!(store.delete("a", WALL).is_none(), "there is nothing left to delete");

        let _ = store.put("a", b"v"[..].into(), Some(10), WALL);
        assert_eq!(store.get("a", WALL + 9), Some(&b"v"[..]));
        assert_eq!(store.get("a", WALL + 10), Some(&b"default"[..]), "expired");
    }

    #[test]
    fn defaults_are_no_part_of_the_map() {
        let mut store = store();
        let empty_root = store.root();
        store.set_defaults(defaults(&[("a", "1"), ("b", "2")]), WALL);

        assert_eq!(store.root(), empty_root);
        assert_eq!((store.bytes(), store.live(), store.revision()), (0, 0, 0));
        assert!((0..SHARDS).all(|shard| store.entries(shard).next().is_none()));
    }

    #[test]
    fn a_change_of_what_readers_see_is_noted_and_no_other() {
        let mut store = store();
        store.set_defaults(defaults(&[("same", "1"), ("new", "1"), ("covered", "1")]), WALL);
        let _ = store.put("covered", b"v"[..].into(), None, WALL);
        let seen = store.changes.watch();

        store.set_defaults(defaults(&[("same", "1"), ("new", "2"), ("covered", "2")]), WALL);
        assert_eq!(changed_keys(&store, seen), ["new"]);

        store.set_defaults(Defaults::default(), WALL);
        let mut gone = changed_keys(&store, seen + 1);
        gone.sort();
        assert_eq!(gone, ["new", "same"]);
    }

    #[test]
    fn the_version_of_a_default_is_that_of_its_content_and_older_than_any_write() {
        let one = defaults(&[("a", "1"), ("b", "1"), ("c", "1")]);
        let other = defaults(&[("c", "2"), ("b", "1"), ("a", "1")]);
        let version = |defaults: &Defaults, key| defaults.get(key).unwrap().version;

        assert_eq!(version(&one, "a"), version(&other, "a"));
        assert_ne!(version(&one, "c"), version(&other, "c"));
        assert_ne!(version(&one, "a"), version(&one, "b"));
        assert!(version(&one, "a") < Version::new(Timestamp::from_unix_ms(1), 0, 0));

        assert_ne!(one.digest(), other.digest());
        assert_eq!(one.digest(), defaults(&[("c", "1"), ("a", "1"), ("b", "1")]).digest());

        // The digest must stay the same in all releases, since pods of two releases compare it.
        assert_eq!(format!("{:016x}", defaults(&[("a", "1")]).digest()), "bf2806c1c2ed3bbe");
    }

    #[test]
    fn there_is_a_limit_on_their_number_and_one_on_their_bytes() {
        let mut many = Defaults::default();
        for number in 0..MAX_DEFAULTS {
            assert_eq!(many.insert(&number.to_string(), Vec::new()), Ok(()));
        }
        assert_eq!(many.insert("more", Vec::new()), Err(NoRoom::TooMany));
        assert_eq!(many.count(), MAX_DEFAULTS);

        let mut large = Defaults::default();
        let value = |bytes: usize| vec![0; bytes];
        assert_eq!(large.insert("key", value(MAX_DEFAULTS_BYTES - 2)), Err(NoRoom::TooLarge));
        assert_eq!(large.insert("key", value(MAX_DEFAULTS_BYTES - 3)), Ok(()));
        assert_eq!(large.room(), 0);
        assert_eq!(large.bytes(), MAX_DEFAULTS_BYTES);
        assert_eq!(large.insert("k", Vec::new()), Err(NoRoom::TooLarge));
    }
}
