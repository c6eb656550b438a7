//! The keys with a prefix, and the form that asks for them: the section of `/?prefix=PREFIX`.

use super::excerpt::MAX_KEPT_BYTES;
use super::key_table::{KeyRow, write_table};
use super::overview::Overview;
use crate::api::encoding::percent_encode;
use crate::api::html::escape;
use crate::core::store::InOrder;

/// This many rows never fit on the page, so a row that is left over shows that there are more.
const MAX_ROWS: usize = 150;

/// How much of the prefix the form shows.
const PREFIX_COLUMNS: usize = MAX_KEPT_BYTES;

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
