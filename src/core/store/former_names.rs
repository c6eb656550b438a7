//! The names by which callers still reach the store's public parts. This file goes once they name
//! the parts themselves.

use super::map::Store;
use super::proof::Proof;
use super::recent_updates::RecentUpdates;
use std::ops::{Deref, DerefMut};

impl Deref for Store {
    type Target = Proof;

    fn deref(&self) -> &Proof {
        &self.proof
    }
}

impl DerefMut for Store {
    fn deref_mut(&mut self) -> &mut Proof {
        &mut self.proof
    }
}

impl Store {
    pub fn recent_updates(&self) -> &RecentUpdates {
        &self.recent_updates
    }

    pub fn set_sender_of_latest(&mut self, node: u32) {
        self.recent_updates.set_sender_of_latest(node);
    }

    pub fn pass_on_latest(&mut self, height: u8) {
        self.recent_updates.pass_on_latest(height);
    }

    pub fn record_all_delivered(&mut self, began_at_uptime_ms: u64) {
        self.expiry.record_all_delivered(began_at_uptime_ms);
    }

    pub fn record_all_offered(&mut self, began_at_uptime_ms: u64) {
        self.expiry.record_all_offered(began_at_uptime_ms);
    }

    pub fn note_alone(&mut self) {
        self.expiry.note_alone();
    }

    pub fn awaits_confirmation(&self) -> bool {
        self.expiry.awaits_confirmation()
    }

    pub fn legacy_until_ms(&self) -> u64 {
        self.expiry.legacy_until_ms()
    }
}
