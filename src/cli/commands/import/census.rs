//! What `import --dry-run` writes to instead of a sidecar: it counts the keys and their room.

use crate::core::store::cost_of;
use std::collections::HashMap;
use std::hash::BuildHasher;

#[derive(Default)]
pub struct Census {
    /// The cost of each key, by its hash. Under `kubectl exec`, the keys themselves might not fit
    /// into the sidecar's memory limit.
    costs: HashMap<u64, u64>,
}

impl Census {
    /// As in a map, the last value of a key counts.
    pub fn put(&mut self, key: &str, value: &[u8], expires: bool) {
        self.costs.insert(self.hash(key), cost_of(key.len(), value.len(), expires));
    }

    pub fn remove(&mut self, key: &str) {
        self.costs.remove(&self.hash(key));
    }

    pub fn keys(&self) -> usize {
        self.costs.len()
    }

    /// What the keys count against `MAX_STORE_BYTES`.
    pub fn bytes(&self) -> u64 {
        self.costs.values().sum()
    }

    fn hash(&self, key: &str) -> u64 {
        self.costs.hasher().hash_one(key)
    }
}
