//! The store's side of *news*: which of the [recent updates](super::recent_updates) are pushed on
//! to which peers.
//!
//! News spreads along a tree. An update's *height* is the highest level of that tree to which this
//! node passes it on.

use super::digest::Item;
use super::entry::Entry;
use super::map::Store;
use super::recent_updates::{RecentUpdates, Update};

impl Store {
    pub fn recent_updates(&self) -> &RecentUpdates {
        &self.recent_updates
    }

    /// The entry that an update has stored, unless it was replaced since.
    pub fn entry_stored_by(&self, update: &Update) -> Option<&Entry> {
        self.with_hash(update.hash).find(|entry| entry.version == update.version)
    }

    /// Records who sent the entry that was stored last, so that it is not sent back.
    pub fn set_sender_of_latest(&mut self, node: u32) {
        if let Some(update) = self.recent_updates.latest_mut(self.revision) {
            update.from = Some(node);
        }
    }

    /// Makes the entry that was stored last news for the levels up to `height`.
    pub fn pass_on_latest(&mut self, height: u8) {
        if let Some(update) = self.recent_updates.latest_mut(self.revision) {
            update.height = height;
        }
    }

    /// Makes an entry that we already hold news for the levels up to `height`. The entry joins the
    /// recent updates once more, as an update that changes nothing.
    pub fn pass_on_again(&mut self, Item { hash, version }: Item, height: u8) {
        let is_current = self.with_hash(hash).any(|entry| entry.version == version);
        if !is_current {
            return;
        }

        self.recent_updates.push(Update {
            hash,
            version,
            before: Some(version),
            revision: self.revision,
            from: None,
            height,
        });
    }
}
