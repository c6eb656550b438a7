//! A key of the input on its way to the sidecar, and the batches in which such keys travel.

use crate::api::pairs::MAX_FORM_KEYS;
use crate::core::store::{Timestamp, cost_of};
use std::time::Duration;

/// The most bytes of keys and values in a batch. Even percent-encoded, that is a request that a
/// sidecar with default settings accepts.
pub const BATCH_BYTES: usize = 256 * 1024;

/// Which of the input's items this is. Unlike a line, no two share it, and each reading of the same
/// input gives the same.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Position(pub u32);

pub struct Item {
    pub position: Position,
    /// Its line in the input, for messages. In a snapshot, the number of its record.
    pub line_number: usize,
    pub key: String,
    pub value: Vec<u8>,
    /// Zero if the key has expired already.
    pub ttl: Option<Duration>,
    /// Whether the input names the moment at which the key expires, as a backup does. A mere TTL
    /// is that of a new key.
    pub has_fixed_end: bool,
    /// The beginning of time if that is not known.
    pub written_at: Timestamp,
}

impl Item {
    /// What the key counts against the map's size.
    pub fn cost(&self) -> u64 {
        cost_of(self.key.len(), self.value.len(), self.ttl.is_some())
    }

    pub fn has_expired(&self) -> bool {
        self.ttl.is_some_and(|ttl| ttl.as_millis() == 0)
    }

    fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// The items for one form. No key may occur twice.
#[derive(Default)]
pub struct Batch {
    items: Vec<Item>,
    bytes: usize,
}

impl Batch {
    /// An item above [`BATCH_BYTES`] ends up alone in its batch, and so is sent without a form.
    pub fn has_room_for(&self, item: &Item) -> bool {
        self.bytes + item.bytes() <= BATCH_BYTES && self.items.len() < MAX_FORM_KEYS
    }

    pub fn items(&self) -> &[Item] {
        &self.items
    }

    pub fn insert(&mut self, index: usize, item: Item) {
        self.bytes += item.bytes();
        self.items.insert(index, item);
    }

    pub fn push(&mut self, item: Item) {
        self.insert(self.items.len(), item);
    }

    pub fn remove(&mut self, index: usize) {
        self.bytes -= self.items.remove(index).bytes();
    }

    pub fn take(&mut self) -> Vec<Item> {
        std::mem::take(self).items
    }
}
