//! Counts keys and the room that they would take, without holding them.

use super::item::Item;
use std::collections::HashMap;
use std::hash::BuildHasher;

/// As bytes, so that an entry of the table needs no padding.
type KeyHash = [u8; 8];

pub struct Census {
    /// The cost of each key, by its hash. Under `kubectl exec`, the keys themselves might not fit
    /// into the sidecar's memory limit.
    costs: HashMap<KeyHash, u32>,
    /// Further keys are only added up, so one that is repeated counts again.
    max_known_keys: usize,
    further_keys: usize,
    bytes: u64,
}

impl Census {
    pub fn new(max_known_keys: usize) -> Self {
        Self { costs: HashMap::new(), max_known_keys, further_keys: 0, bytes: 0 }
    }

    pub fn know_up_to(&mut self, max_known_keys: usize) {
        self.max_known_keys = max_known_keys;
    }

    /// As in a map, the last value of a key counts.
    pub fn put(&mut self, item: &Item) {
        let hash = self.hash(&item.key);
        self.bytes += item.cost();

        if self.costs.len() < self.max_known_keys || self.costs.contains_key(&hash) {
            let replaced = self.costs.insert(hash, item.cost() as u32);
            self.bytes -= replaced.map_or(0, u64::from);
        } else {
            self.further_keys += 1;
        }
    }

    /// Returns whether the key was known.
    pub fn remove(&mut self, key: &str) -> bool {
        let cost = self.costs.remove(&self.hash(key));
        self.bytes -= cost.map_or(0, u64::from);
        cost.is_some()
    }

    pub fn knows(&self, key: &str) -> bool {
        self.costs.contains_key(&self.hash(key))
    }

    pub fn keys(&self) -> usize {
        self.costs.len() + self.further_keys
    }

    /// What the keys count against `MAX_STORE_BYTES`.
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
