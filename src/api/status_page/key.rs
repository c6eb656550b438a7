//! The status page of one key: its value, who wrote or deleted it and when, and its default.

use super::links::{MAX_PARAMETER_BYTES, enclosing_folder, open_link, write_trail};
use super::text::{
    MAX_HTML_BYTES, NOT_CAUGHT_UP, pod_name, readable_age, readable_time, write_facts,
};
use super::value::{Shown, write_value};
use crate::api::pod_names::PodNames;
use crate::core::store::{Entry, Store, Timestamp, Version, WallTime};
use crate::text::encoding::Sink;
use crate::text::units::{readable_duration, readable_size};

/// How much of the page a default may take that a value hides.
const MAX_HIDDEN_DEFAULT_BYTES: usize = 8 * 1024;

/// A value is cut once the page has this size. That leaves room for two links to the whole value, a
/// hidden default, and the footer.
const MAX_VALUE_PAGE_BYTES: usize =
    MAX_HTML_BYTES - 2 * MAX_PARAMETER_BYTES - MAX_HIDDEN_DEFAULT_BYTES - 1024;

/// `store` is `None` if the key may still be on its way to this pod.
pub fn write_key(
    out: &mut String,
    key: &str,
    store: Option<&Store>,
    names: &PodNames,
    wall: WallTime,
) {
    let folder = enclosing_folder(key);
    write_trail(out, folder, Some(&key[folder.len()..]));
    let Some(store) = store else { return out.push_str(NOT_CAUGHT_UP) };

    let page = KeyPage { store, names, now: store.cluster_time(wall) };
    let deletion = store.find_deletion(key, wall);
    if let Some(version) = deletion {
        page.write_deletion(out, version);
    }

    match store.find(key, wall) {
        Some(entry) if entry.is_default() => write_default(out, entry),
        Some(entry) => page.write_stored(out, entry),
        None if deletion.is_some() => {}
        None => out.push_str("<p>This key is absent.</p>\n"),
    }
}

struct KeyPage<'a> {
    store: &'a Store,
    names: &'a PodNames,
    now: Timestamp,
}

impl KeyPage<'_> {
    fn write_deletion(&self, out: &mut String, version: Version) {
        let age = readable_age(version, self.now);
        let time = readable_time(version.timestamp());
        let pod = self.writer(version);
        writeln!(
            out,
            "<p>This key was <b>deleted</b> {age} ago by <b>{pod}</b>, at <i>{time}</i>.</p>"
        );
    }

    fn write_stored(&self, out: &mut String, entry: &Entry) {
        let time_to_live = match entry.value_expiry() {
            Some(expires_at) => readable_duration(expires_at.ms_since(self.now)),
            None => "unlimited".to_owned(),
        };
        let facts = [
            ("Size", size_of_value(entry)),
            ("Age", readable_age(entry.version, self.now)),
            ("Time to live", time_to_live),
            ("Written by", self.writer(entry.version)),
            ("Written at", readable_time(entry.version.timestamp())),
            ("Version", entry.version.to_string()),
        ];
        write_facts(out, &facts);

        out.push_str("<h2>Value</h2>\n");
        write_value_and_links(out, entry);

        if let Some(default) = self.store.defaults().get(entry.key()).and_then(Entry::value) {
            out.push_str("<h2>Default</h2>\n<p>The value above hides this default.</p>\n");
            write_value(out, default, out.len() + MAX_HIDDEN_DEFAULT_BYTES);
        }
    }

    fn writer(&self, version: Version) -> String {
        pod_name(version.node(), Some(self.store.node()), self.names)
    }
}

fn write_default(out: &mut String, default: &Entry) {
    write_facts(out, &[("Size", size_of_value(default)), ("Version", default.version.to_string())]);

    out.push_str("<h2>Default</h2>\n<p>The map has no value, so readers get this default.</p>\n");
    write_value_and_links(out, default);
}

/// Appends what readers get for a key, and links to exactly these bytes.
fn write_value_and_links(out: &mut String, entry: &Entry) {
    let shown = write_value(out, entry.value().unwrap_or_default(), MAX_VALUE_PAGE_BYTES);

    out.push_str("<p>");
    if shown == Shown::AsText {
        open_link(out, &[("text", entry.key())]);
        out.push_str("Whole value as plain text</a> · ");
    }
    open_link(out, &[("download", entry.key())]);
    out.push_str("Download</a></p>\n");
}

fn size_of_value(entry: &Entry) -> String {
    readable_size(entry.value().unwrap_or_default().len() as u64)
}
