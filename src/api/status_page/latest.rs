//! The most recently written keys, and their section of the status page.

use super::key_table::{KeyRow, write_table};
use super::overview::Overview;
use crate::api::encoding::Sink;
use crate::core::store::Store;

/// The most keys that are shown.
pub const MAX_LATEST: usize = 24;

#[derive(Default)]
pub struct LatestWrites {
    newest_first: Vec<KeyRow>,
    /// How many keys have only a default.
    defaults: usize,
}

impl LatestWrites {
    pub fn of(store: &Store, wall_ms: u64) -> Self {
        let writes = store.newest_values(wall_ms).take(MAX_LATEST);
        Self { newest_first: writes.map(|entry| KeyRow::of(entry, store)).collect(), defaults: 0 }
    }

    /// Fills the remaining rows with the defaults that no value hides. They count as older than any
    /// write.
    pub fn add_defaults(&mut self, store: &Store, wall_ms: u64) {
        for default in store.defaults().sorted() {
            if store.has_stored_value(default.key(), wall_ms) {
                continue;
            }

            self.defaults += 1;
            if self.newest_first.len() < MAX_LATEST {
                self.newest_first.push(KeyRow::of(default, store));
            }
        }
    }

    /// Rows that would take the page past `max_len` are left out.
    pub(super) fn write(&self, page: &mut String, overview: &Overview<'_>, max_len: usize) {
        let shown = write_table(page, &self.newest_first, overview, max_len);

        let omitted = overview.keys.saturating_add(self.defaults).saturating_sub(shown);
        if shown > 0 && omitted > 0 {
            writeln!(page, "<p>The latest {shown} are shown, and not {omitted} more.</p>");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Limits;

    #[test]
    fn the_latest_keys_come_first_and_no_others() {
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(1, 1, limits);
        let wall_ms = 1_700_000_000_000;
        for number in 0..MAX_LATEST + 10 {
            let _ = store.put(&format!("key {number}"), Vec::new(), None, wall_ms);
        }
        assert!(store.delete(&format!("key {}", MAX_LATEST + 9), wall_ms).is_some());

        let latest = LatestWrites::of(&store, wall_ms);

        let found: Vec<_> =
            latest.newest_first.iter().map(|row| row.key.whole().unwrap()).collect();
        let wanted: Vec<_> =
            (9..MAX_LATEST + 9).rev().map(|number| format!("key {number}").into_bytes()).collect();
        assert_eq!(found, wanted);
    }
}
