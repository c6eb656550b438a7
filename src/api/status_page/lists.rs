//! The lists of keys on the status page: the top level, the latest writes, a folder and a search.
//!
//! While the pod is starting, these functions get `None` instead of the store, and write a notice
//! that the pod has not caught up yet.

use super::links::{MAX_PARAMETER_BYTES, SEPARATOR, enclosing_folder, open_link, write_trail};
use super::text::{
    MAX_HTML_BYTES, NAME_COLUMNS, NOT_CAUGHT_UP, escape, pod_name, readable_age, write_excerpt,
    write_name,
};
use crate::api::listing::Listing;
use crate::api::pod_names::PodNames;
use crate::core::store::{Entry, IndexedStore, Store, WallTime};
use crate::text::encoding::Sink;
use crate::text::units::readable_duration;

/// The most folders and keys of the top level, and the most latest writes, on the front page.
const MAX_TOP_LEVEL: usize = 24;
pub const MAX_LATEST: usize = 12;

/// A list on the front page gets no further row once it has this size.
const MAX_FRONT_LIST_BYTES: usize = 8 * 1024;

/// Nor does any other list once the page has this size. That leaves room for a last row, a link to
/// the next page, and the footer.
const MAX_LIST_PAGE_BYTES: usize = MAX_HTML_BYTES - 4 * MAX_PARAMETER_BYTES;

/// How much is shown of the prefix in the form, of a value, and of a default that the value hides.
const PREFIX_COLUMNS: usize = 256;
const VALUE_COLUMNS: usize = 40;
const HIDDEN_DEFAULT_COLUMNS: usize = 16;

const TABLE_START: &str =
    "<table><tr><th>Key<th>Value<th class=number>Age<th class=number>Written by</tr>\n";

const NONE: &str = "<p>There are none.</p>\n";

/// Appends the names of the first folders and keys of the top level.
pub fn write_top_level(out: &mut String, store: Option<IndexedStore<'_>>, wall: WallTime) {
    out.push_str("<h2>Folders and keys</h2>\n");
    let Some(store) = store else { return out.push_str(NOT_CAUGHT_UP) };

    let top_level = Listing { separator: Some(SEPARATOR.to_owned()), ..Listing::default() };
    let rows = Rows {
        start: "<ul>\n",
        end: "</ul>\n",
        max_count: MAX_TOP_LEVEL,
        max_page_len: out.len() + MAX_FRONT_LIST_BYTES,
    };
    let cut_after = rows.write(out, &mut top_level.entries(store, wall), &|out, entry| {
        out.push_str("<li>");
        match top_level.folder_of(entry.key()) {
            Some(folder) => write_link(out, "folder", folder, ""),
            None => write_link(out, "key", entry.key(), ""),
        }
        out.push_str("</li>\n");
    });

    out.push_str("<p>");
    if cut_after.is_some() {
        out.push_str("<a href=\"?folder=\">All folders and keys</a> · ");
    }
    out.push_str("<a href=\"?prefix=\">Search by prefix</a></p>\n");
}

/// Appends the values that were written last, which the store must have found already.
pub fn write_latest(out: &mut String, store: Option<&Store>, names: &PodNames, wall: WallTime) {
    out.push_str("<h2>Latest writes</h2>\n");
    let Some(store) = store else { return out.push_str(NOT_CAUGHT_UP) };

    let table = Rows::table(MAX_LATEST, out.len() + MAX_FRONT_LIST_BYTES);
    let key_rows = KeyRows { store, names, wall, folder: "" };
    table.write(out, &mut store.newest_values(wall), &|out, entry| key_rows.write(out, entry));
}

/// Appends one page of a folder or, if the listing has no separator, of a search.
pub fn write_list(
    out: &mut String,
    listing: &Listing,
    store: Option<IndexedStore<'_>>,
    names: &PodNames,
    wall: WallTime,
) {
    let (parameter, folder) = match listing.separator {
        Some(_) => ("folder", enclosing_folder(&listing.prefix)),
        None => ("prefix", ""),
    };
    write_trail(out, folder, None);
    write_search_form(out, &listing.prefix);
    let Some(store) = store else { return out.push_str(NOT_CAUGHT_UP) };

    let table = Rows::table(listing.limit, MAX_LIST_PAGE_BYTES);
    let key_rows = KeyRows { store: store.store(), names, wall, folder };
    let cut_after =
        table.write(out, &mut listing.entries(store, wall), &|out, entry| match listing
            .folder_of(entry.key())
        {
            Some(subfolder) => write_folder_row(out, subfolder, folder),
            None => key_rows.write(out, entry),
        });

    let Some(last) = cut_after else { return };
    out.push_str("<p>");
    let is_linked =
        open_link(out, &[(parameter, &listing.prefix), ("after", listing.name_of(last))]);
    out.push_str(if is_linked { "More keys" } else { "There are more: try a longer prefix." });
    out.push_str("</a></p>\n");
}

fn write_search_form(out: &mut String, prefix: &str) {
    out.push_str("<form><input name=prefix aria-label=Prefix placeholder=Prefix value=\"");
    escape(out, prefix, PREFIX_COLUMNS);
    out.push_str("\"> <button>Search by prefix</button></form>\n");
}

/// The markup around the rows of a list, and where the list is cut.
struct Rows {
    start: &'static str,
    end: &'static str,
    max_count: usize,
    /// No further row is begun once the page is longer.
    max_page_len: usize,
}

impl Rows {
    fn table(max_count: usize, max_page_len: usize) -> Self {
        Self { start: TABLE_START, end: "</table>\n", max_count, max_page_len }
    }

    /// Appends a row for each entry, and at least one. If entries are left out, returns the last
    /// one that is shown.
    fn write<'a>(
        &self,
        out: &mut String,
        entries: &mut dyn Iterator<Item = &'a Entry>,
        write_row: &dyn Fn(&mut String, &Entry),
    ) -> Option<&'a Entry> {
        let mut next = entries.next();
        if next.is_none() {
            out.push_str(NONE);
            return None;
        }

        out.push_str(self.start);
        let mut last_shown = None;
        for _ in 0..self.max_count {
            let Some(entry) = next else { break };
            write_row(out, entry);
            last_shown = Some(entry);

            next = entries.next();
            if out.len() > self.max_page_len {
                break;
            }
        }
        out.push_str(self.end);

        last_shown.filter(|_| next.is_some())
    }
}

/// What the rows of keys in one table have in common.
struct KeyRows<'a> {
    store: &'a Store,
    names: &'a PodNames,
    wall: WallTime,
    /// The folder that all keys lie in.
    folder: &'a str,
}

impl KeyRows<'_> {
    fn write(&self, out: &mut String, entry: &Entry) {
        let key = entry.key();
        out.push_str("<tr><td class=name>");
        write_link(out, "key", key, self.folder);

        out.push_str("<td class=value>");
        write_excerpt(out, entry.value().unwrap_or_default(), VALUE_COLUMNS);
        if entry.is_default() {
            return out.push_str("<td><td class=\"number pod\"><i>default</i></tr>\n");
        }

        let now = self.store.cluster_time(self.wall);
        if let Some(expires_at) = entry.value_expiry() {
            let time_left = readable_duration(expires_at.ms_since(now));
            write!(out, " <i>expires in {time_left}</i>");
        }
        if let Some(default) = self.store.defaults().get(key).and_then(Entry::value) {
            out.push_str(" <i class=a>hides the default</i> ");
            write_excerpt(out, default, HIDDEN_DEFAULT_COLUMNS);
        }

        let age = readable_age(entry.version, now);
        let writer = pod_name(entry.version.node(), Some(self.store.node()), self.names);
        writeln!(out, "<td class=number>{age}<td class=\"number pod\">{writer}</tr>");
    }
}

fn write_folder_row(out: &mut String, subfolder: &str, folder: &str) {
    out.push_str("<tr><td class=name colspan=4>");
    write_link(out, "folder", subfolder, folder);
    out.push_str("</tr>\n");
}

/// Appends a link to a key or a folder, labelled with its name within `folder`.
fn write_link(out: &mut String, parameter: &str, name: &str, folder: &str) {
    open_link(out, &[(parameter, name)]);
    write_name(out, &name[folder.len()..], NAME_COLUMNS);
    out.push_str("</a>");
}
