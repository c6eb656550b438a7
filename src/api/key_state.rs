//! The state of one key as a client sees it, and that state as JSON with its metadata.

use crate::api::encoding::Sink;
use crate::api::json;
use crate::api::pod_names::PodNames;
use crate::core::store::{Change, ChangeKind, Entry, Store};

/// A key that is present, deleted or expired.
#[derive(Clone, Copy)]
pub struct KeyState<'a> {
    pub key: &'a str,
    /// A value, or the tombstone that a deletion leaves; `None` once the store has purged it.
    pub entry: Option<&'a Entry>,
    /// For a key without a value: whether it expired rather than being deleted.
    pub has_expired: bool,
}

impl<'a> KeyState<'a> {
    pub fn present(key: &'a str, entry: &'a Entry) -> Self {
        Self { key, entry: Some(entry), has_expired: false }
    }

    /// The state that a changed key has now, which may be later than the change.
    pub fn of_changed(change: &'a Change, store: &'a Store) -> Self {
        Self {
            key: &change.key,
            entry: store.find_including_expired(&change.key),
            has_expired: change.kind == ChangeKind::Expired,
        }
    }

    /// The value, even if it has expired and only waits to be purged.
    pub fn value(&self) -> Option<&'a [u8]> {
        self.entry.and_then(Entry::value)
    }

    /// Writes `{"key":…,"value":…,"version":…}` and a newline.
    pub fn write_json_line(&self, out: &mut dyn Sink, names: &PodNames, now_ms: u64) {
        out.push_str("{\"key\":");
        json::string(out, self.key);
        out.push_str(",");
        self.write_value_and_metadata(out, names, now_ms);
        out.push_str("}\n");
    }

    /// Writes `{"value":…,"version":…}`, without the key.
    pub fn write_json_record(&self, out: &mut dyn Sink, names: &PodNames, now_ms: u64) {
        out.push_str("{");
        self.write_value_and_metadata(out, names, now_ms);
        out.push_str("}");
    }

    fn write_value_and_metadata(&self, out: &mut dyn Sink, names: &PodNames, now_ms: u64) {
        match self.value() {
            Some(value) => {
                out.push_str("\"value\":");
                json::value(out, value);
            }
            None if self.has_expired => out.push_str("\"expired\":true"),
            None => out.push_str("\"deleted\":true"),
        }

        if let Some(entry) = self.entry {
            write_metadata(out, entry, names, now_ms);
        }
    }
}

fn write_metadata(out: &mut dyn Sink, entry: &Entry, names: &PodNames, now_ms: u64) {
    let version = entry.written_version();
    write!(out, ",\"version\":\"{version}\"");

    if entry.is_default() {
        out.push_str(",\"default\":true");
    } else {
        write!(out, ",\"modifiedMs\":{}", version.ms());
        if let Some(pod) = names.get(version.node()) {
            out.push_str(",\"pod\":\"");
            out.push_str(pod);
            out.push_str("\"");
        }
        write!(out, ",\"origin\":\"{:08x}\"", version.node());
    }

    // A tombstone has no time to live to report.
    if let (Some(_value), Some(expires_ms)) = (entry.value(), entry.value_expires_ms()) {
        write!(out, ",\"ttlMs\":{}", expires_ms.saturating_sub(now_ms));
    }
}
