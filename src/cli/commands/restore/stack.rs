//! Holds the keys that `restore` will write. A pipe cannot be read twice, and the sidecar's container
//! has no place for a temporary file.
//!
//! Under `kubectl exec` these keys share a memory limit with the map that they go into. So they are
//! packed into two buffers, which shrink as the map grows.

use crate::cli::commands::records::item::{BATCH_BYTES, Item, Position};
use crate::core::store::Timestamp;
use std::time::{Duration, Instant};

#[derive(Default)]
pub struct ItemStack {
    /// The key and the value of each item.
    bytes: Vec<u8>,
    headers: Vec<Header>,
}

struct Header {
    position: Position,
    line_number: u32,
    key_len: u32,
    value_len: u32,
    expires_at: Option<Instant>,
    written_at: Timestamp,
}

impl ItemStack {
    /// What [`ItemStack::push`] takes.
    pub fn memory_for(item: &Item, value: &[u8]) -> usize {
        size_of::<Header>() + item.key.len() + value.len()
    }

    /// Holds `value` in the place of the item's own.
    pub fn push(&mut self, item: &Item, value: &[u8]) {
        self.bytes.extend_from_slice(item.key.as_bytes());
        self.bytes.extend_from_slice(value);
        self.headers.push(Header {
            position: item.position,
            line_number: item.line_number as u32,
            key_len: item.key.len() as u32,
            value_len: value.len() as u32,
            expires_at: item.ttl.map(|ttl| Instant::now() + ttl),
            written_at: item.written_at,
        });
    }

    /// The item's TTL is what it has left by now.
    pub fn pop(&mut self) -> Option<Item> {
        let header = self.headers.pop()?;
        let value = self.pop_bytes(header.value_len);
        let key = String::from_utf8(self.pop_bytes(header.key_len)).expect("the key was a string");

        let unused_bytes = self.bytes.capacity() - self.bytes.len();
        if unused_bytes > BATCH_BYTES {
            self.bytes.shrink_to_fit();
            self.headers.shrink_to_fit();
        }

        Some(Item {
            position: header.position,
            line_number: header.line_number as usize,
            key,
            value,
            ttl: header.expires_at.map(time_until),
            has_fixed_end: header.expires_at.is_some(),
            written_at: header.written_at,
        })
    }

    /// In the order in which they were pushed.
    pub fn keys(&self) -> impl Iterator<Item = (&str, Position)> {
        let mut rest = self.bytes.as_slice();
        self.headers.iter().map(move |header| {
            let (key, value_and_rest) = rest.split_at(header.key_len as usize);
            rest = &value_and_rest[header.value_len as usize..];
            (str::from_utf8(key).expect("the key was a string"), header.position)
        })
    }

    fn pop_bytes(&mut self, length: u32) -> Vec<u8> {
        let start = self.bytes.len() - length as usize;
        let popped = self.bytes[start..].to_vec();
        self.bytes.truncate(start);
        popped
    }
}

fn time_until(moment: Instant) -> Duration {
    moment.saturating_duration_since(Instant::now())
}
