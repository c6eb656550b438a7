//! Counts keys and the room that they would take, without holding them.

use super::item::Item;
use std::collections::HashMap;
use std::hash::BuildHasher;

/// As bytes, so that an entry of the table needs no padding.
type KeyHash = [u8; 8];

/// Each known key can have a `Tag`.
pub struct Census<Tag = ()> {
    /// The cost of each key, by its hash. Under `kubectl exec`, the keys themselves might not fit
    /// into the sidecar's memory limit.
    costs: HashMap<KeyHash, (u32, Tag)>,
    /// Further keys are only added up, so one that is repeated counts again.
    max_known_keys: usize,
    further_keys: usize,
    bytes: u64,
}

impl Census {
    pub fn put(&mut self, item: &Item) {
        self.put_with(item, ());
    }
}

impl<Tag: PartialEq> Census<Tag> {
    pub fn new(max_known_keys: usize) -> Self {
        Self { costs: HashMap::new(), max_known_keys, further_keys: 0, bytes: 0 }
    }

    pub fn know_up_to(&mut self, max_known_keys: usize) {
        self.max_known_keys = max_known_keys;
    }

    /// As in a map, the last value of a key counts.
    pub fn put_with(&mut self, item: &Item, tag: Tag) {
        let hash = self.hash(&item.key);
        self.bytes += item.cost();

        if self.costs.len() < self.max_known_keys || self.costs.contains_key(&hash) {
            let replaced = self.costs.insert(hash, (item.cost() as u32, tag));
            self.deduct(replaced);
        } else {
            self.further_keys += 1;
        }
    }

    /// The most that one more key can allocate: a full table is replaced by one of twice its size.
    pub fn memory_for_next_key(&self) -> usize {
        if self.costs.len() < self.costs.capacity() {
            return 0;
        }

        // Each slot also has a control byte.
        let slots = (2 * self.costs.len()).next_power_of_two();
        slots * (size_of::<(KeyHash, u32, Tag)>() + 1)
    }

    /// Returns whether the key was known.
    pub fn remove(&mut self, key: &str) -> bool {
        let removed = self.costs.remove(&self.hash(key));
        self.deduct(removed)
    }

    /// Like [`Census::remove`], but a key with another tag stays.
    pub fn remove_if(&mut self, key: &str, tag: Tag) -> bool {
        let hash = self.hash(key);
        let has_tag = self.costs.get(&hash).is_some_and(|(_, known)| *known == tag);

        let removed = if has_tag { self.costs.remove(&hash) } else { None };
        self.deduct(removed)
    }

    /// Returns whether there was an entry.
    fn deduct(&mut self, entry: Option<(u32, Tag)>) -> bool {
        let Some((cost, _)) = entry else { return false };
        self.bytes -= u64::from(cost);
        true
    }

    pub fn knows(&self, key: &str) -> bool {
        self.costs.contains_key(&self.hash(key))
    }

    pub fn keys(&self) -> usize {
        self.costs.len() + self.further_keys
    }

    /// What the keys count against the map's size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Otherwise [`Census::keys`] and [`Census::bytes`] are upper bounds.
    pub fn is_exact(&self) -> bool {
        self.further_keys == 0
    }

    fn hash(&self, key: &str) -> KeyHash {
        self.costs.hasher().hash_one(key).to_ne_bytes()
    }
}
