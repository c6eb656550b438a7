//! The keys on the status page, with their values, ages and writers: either the latest, or those
//! with a prefix.

use super::overview::{Overview, pod_name_or_id};
use super::text::{Excerpt, MAX_KEPT_BYTES, escape, readable_duration};
use crate::api::encoding::{Sink, percent_encode};
use crate::core::store::{Entry, InOrder, Store, Version};

/// The most of the latest keys that are shown.
pub const MAX_LATEST: usize = 24;

/// This many rows never fit on the page, so a row that is left over shows that there are more.
const MAX_ROWS: usize = 150;

/// How much of the prefix the form shows.
const PREFIX_COLUMNS: usize = MAX_KEPT_BYTES;

/// The longest key, value and hidden default that are shown.
const KEY_COLUMNS: usize = 48;
const VALUE_COLUMNS: usize = 40;
const HIDDEN_DEFAULT_COLUMNS: usize = 16;

/// The most recently written keys.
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

/// The keys with a prefix, and the form that asks for them.
pub struct Search<'a> {
    prefix: &'a str,
    /// In the order of their keys; `None` while the node may lack some.
    rows: Option<Vec<KeyRow>>,
}

impl<'a> Search<'a> {
    pub fn of(in_order: InOrder<'_>, prefix: &'a str, after: Option<&str>, wall_ms: u64) -> Self {
        let entries = in_order.values(prefix, after, wall_ms).take(MAX_ROWS);
        let rows = entries.map(|entry| KeyRow::of(entry, in_order.store())).collect();
        Self { prefix, rows: Some(rows) }
    }

    pub fn while_starting(prefix: &'a str) -> Self {
        Self { prefix, rows: None }
    }

    /// Rows that would take the page past `max_len` are left to the next page.
    pub(super) fn write(&self, page: &mut String, overview: &Overview<'_>, max_len: usize) {
        page.push_str(
            "<form><input name=prefix aria-label=Prefix placeholder=Prefix autofocus value=\"",
        );
        escape(page, self.prefix, PREFIX_COLUMNS);
        page.push_str("\"> <button>Show</button></form>\n");

        let Some(rows) = &self.rows else {
            return page.push_str("<p>This pod has not caught up with the others yet.</p>\n");
        };

        let room_for_more = rows.iter().map(|row| self.more_after(row).len()).max().unwrap_or(0);
        let shown = write_table(page, rows, overview, max_len - room_for_more);
        if let Some(last_shown) = rows[..shown].last().filter(|_| shown < rows.len()) {
            page.push_str(&self.more_after(last_shown));
        }
    }

    fn more_after(&self, row: &KeyRow) -> String {
        let Some(key) = row.key.whole() else {
            return "<p>There are more: try a longer prefix.</p>\n".to_owned();
        };

        let mut html = "<p><a href=\"?prefix=".to_owned();
        percent_encode(&mut html, self.prefix);
        html.push_str("&amp;after=");
        percent_encode(&mut html, key);
        html + "\">More keys with this prefix</a></p>\n"
    }
}

/// A copy of an entry, so that the store need not stay locked while the page is rendered.
struct KeyRow {
    key: Excerpt,
    value: Excerpt,
    expires_ms: Option<u64>,
    origin: ValueOrigin,
}

enum ValueOrigin {
    Default,
    Write { version: Version, hidden_default: Option<Excerpt> },
}

/// Appends as many rows as keep the page within `max_len`, and returns their number.
fn write_table(
    page: &mut String,
    rows: &[KeyRow],
    overview: &Overview<'_>,
    max_len: usize,
) -> usize {
    if rows.is_empty() {
        page.push_str("<p>There are none.</p>\n");
        return 0;
    }

    page.push_str("<table><tr><th>Key<th>Value<th class=n>Age<th class=n>Written by</tr>\n");
    let mut shown = 0;
    for row in rows {
        let html = row.html(overview);
        if page.len() + html.len() > max_len {
            break;
        }
        page.push_str(&html);
        shown += 1;
    }
    page.push_str("</table>\n");
    shown
}

impl KeyRow {
    fn of(entry: &Entry, store: &Store) -> Self {
        let value_of = |entry: &Entry| Excerpt::of(entry.value().unwrap_or_default());
        let origin = if entry.is_default() {
            ValueOrigin::Default
        } else {
            let hidden_default = store.defaults().get(entry.key()).map(value_of);
            ValueOrigin::Write { version: entry.version, hidden_default }
        };

        Self {
            key: Excerpt::of(entry.key_bytes()),
            value: value_of(entry),
            expires_ms: entry.value_expires_ms(),
            origin,
        }
    }

    fn html(&self, overview: &Overview<'_>) -> String {
        let mut row = "<tr><td class=k>".to_owned();
        self.key.write(&mut row, KEY_COLUMNS);

        row.push_str("<td class=k>");
        self.value.write(&mut row, VALUE_COLUMNS);
        if let Some(expires_ms) = self.expires_ms {
            let time_left = readable_duration(expires_ms.saturating_sub(overview.now_ms));
            write!(row, " <i>expires in {time_left}</i>");
        }

        let ValueOrigin::Write { version, hidden_default } = &self.origin else {
            return row + "<td class=n>–<td class=\"n w\"><i>default</i></tr>\n";
        };
        if let Some(default) = hidden_default {
            row.push_str(" <i class=a>hides the default</i> ");
            default.write(&mut row, HIDDEN_DEFAULT_COLUMNS);
        }

        let age = readable_duration(overview.now_ms.saturating_sub(version.ms()));
        let writer = writer(version.node(), overview);
        writeln!(row, "<td class=n>{age}<td class=\"n w\">{writer}</tr>");
        row
    }
}

fn writer(node: u32, overview: &Overview<'_>) -> String {
    if node == overview.node && overview.names.get(node).is_none() {
        "this node".to_owned()
    } else {
        pod_name_or_id(node, overview.names)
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
