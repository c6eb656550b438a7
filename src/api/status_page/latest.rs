//! The most recently written keys, and their table on the status page.

use super::excerpt::Excerpt;
use super::overview::{Overview, pod_name_or_id};
use super::units::readable_duration;
use crate::api::encoding::Sink;
use crate::core::store::{Store, Version};

/// The most keys that are shown.
pub const MAX_LATEST: usize = 24;

/// The longest key and value that are shown.
const KEY_COLUMNS: usize = 48;
const VALUE_COLUMNS: usize = 40;

/// A copy of the latest writes, so that the store need not stay locked while the page is rendered.
#[derive(Default)]
pub struct LatestWrites {
    newest_first: Vec<RecentWrite>,
}

struct RecentWrite {
    version: Version,
    key: Excerpt,
    value: Excerpt,
    expires_ms: Option<u64>,
}

impl LatestWrites {
    pub fn of(store: &Store, wall_ms: u64) -> Self {
        let writes = store.newest_values(wall_ms).map(|entry| RecentWrite {
            version: entry.version,
            key: Excerpt::of(entry.key_bytes()),
            value: Excerpt::of(entry.value().unwrap_or_default()),
            expires_ms: entry.value_expires_ms(),
        });
        Self { newest_first: writes.take(MAX_LATEST).collect() }
    }

    /// Appends the table to the page. Rows that would take the page past `max_len` are left out.
    pub(super) fn write_table(&self, page: &mut String, overview: &Overview<'_>, max_len: usize) {
        if self.newest_first.is_empty() {
            return page.push_str("<p>There are none.</p>\n");
        }

        page.push_str("<table><tr><th>Key<th>Value<th class=n>Age<th class=n>Written by</tr>\n");
        let mut shown = 0;
        for write in &self.newest_first {
            let row = write.row(overview);
            if page.len() + row.len() > max_len {
                break;
            }
            page.push_str(&row);
            shown += 1;
        }
        page.push_str("</table>\n");

        let omitted = overview.keys.saturating_sub(shown);
        if omitted > 0 {
            writeln!(page, "<p>The latest {shown} are shown, and not {omitted} more.</p>");
        }
    }
}

impl RecentWrite {
    fn row(&self, overview: &Overview<'_>) -> String {
        let mut row = "<tr><td class=k>".to_owned();
        self.key.write(&mut row, KEY_COLUMNS);

        row.push_str("<td class=k>");
        self.value.write(&mut row, VALUE_COLUMNS);
        if let Some(expires_ms) = self.expires_ms {
            let time_left = readable_duration(expires_ms.saturating_sub(overview.now_ms));
            write!(row, " <i>expires in {time_left}</i>");
        }

        let age = readable_duration(overview.now_ms.saturating_sub(self.version.ms()));
        writeln!(row, "<td class=n>{age}<td class=\"n w\">{}</tr>", self.writer(overview));
        row
    }

    fn writer(&self, overview: &Overview<'_>) -> String {
        let node = self.version.node();
        if node == overview.node && overview.names.get(node).is_none() {
            "this node".to_owned()
        } else {
            pod_name_or_id(node, overview.names)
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

        let found: Vec<Version> = latest.newest_first.iter().map(|write| write.version).collect();
        let wanted: Vec<Version> = (9..MAX_LATEST + 9)
            .rev()
            .map(|number| store.find(&format!("key {number}"), wall_ms).unwrap().version)
            .collect();
        assert_eq!(found, wanted);
    }
}
