//! The table of keys on the status page, with their values, ages and writers.

use super::excerpt::Excerpt;
use super::overview::{Overview, pod_name_or_id};
use super::units::readable_duration;
use crate::api::encoding::Sink;
use crate::core::store::{Entry, Store, Version};

/// The longest key, value and hidden default that are shown.
const KEY_COLUMNS: usize = 48;
const VALUE_COLUMNS: usize = 40;
const HIDDEN_DEFAULT_COLUMNS: usize = 16;

/// A copy of an entry, so that the store need not stay locked while the page is rendered.
pub(super) struct KeyRow {
    pub key: Excerpt,
    value: Excerpt,
    expires_ms: Option<u64>,
    source: Source,
}

enum Source {
    Default,
    Write { version: Version, hidden_default: Option<Excerpt> },
}

/// Appends as many rows as keep the page within `max_len`, and returns their number.
pub(super) fn write_table(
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
    pub fn of(entry: &Entry, store: &Store) -> Self {
        let value_of = |entry: &Entry| Excerpt::of(entry.value().unwrap_or_default());
        let source = if entry.is_default() {
            Source::Default
        } else {
            let hidden_default = store.defaults().get(entry.key()).map(value_of);
            Source::Write { version: entry.version, hidden_default }
        };

        Self {
            key: Excerpt::of(entry.key_bytes()),
            value: value_of(entry),
            expires_ms: entry.value_expires_ms(),
            source,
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

        let Source::Write { version, hidden_default } = &self.source else {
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
