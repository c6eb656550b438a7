//! The writes whose saving may wait, such as heartbeats, while another process saves for this one.
//!
//! They cannot be [marked](super::unsaved), since a marked entry is expected on disk at once. But a
//! save takes all that its process has, so the first and the last of them stand for those between.

use super::digest::Item;
use super::entry::Entry;

/// At most two writes that have not been seen on disk yet, the older one first.
#[derive(Default)]
pub(super) struct DeferredWrites {
    awaited: Vec<Write>,
}

struct Write {
    item: Item,
    due_ms: u64,
}

impl DeferredWrites {
    /// Notes an entry that should be on disk by this uptime.
    pub fn note(&mut self, entry: &Entry, due_ms: u64) {
        self.awaited.truncate(1);
        self.awaited.push(Write { item: entry.item(), due_ms });
    }

    /// Ends the wait for this entry and for older ones of its key: it is on disk, or was purged.
    pub fn settle(&mut self, entry: &Entry) {
        let is_settled =
            |item: Item| item.version <= entry.written_version() && item.hash == entry.hash();
        self.awaited.retain(|write| !is_settled(write.item));
    }

    pub fn clear(&mut self) {
        self.awaited.clear();
    }

    /// The uptime by which the oldest of them should be on disk.
    pub fn due_ms(&self) -> Option<u64> {
        self.awaited.first().map(|write| write.due_ms)
    }
}
