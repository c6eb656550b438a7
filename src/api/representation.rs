//! The formats in which a response returns keys and their values.

use crate::api::pod_names::PodNames;
use crate::api::response::{JSON, NDJSON, OCTET_STREAM, PLAIN_TEXT};
use crate::core::store::{Change, ChangeKind, Entry, Store, Timestamp};
use crate::text::body::{BodyWriter, measure};
use crate::text::encoding::Sink;
use crate::text::json;

/// How a response represents keys and values (RFC 9110, section 8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Representation {
    /// The raw value of one key.
    Value,
    /// A `KEY=VALUE` line per key, or just `KEY` for one that is gone.
    Pairs,
    /// The same lines, for a client that accepts only text. Each value has to be UTF-8.
    TextPairs,
    /// A JSON object that maps keys to values.
    Json,
    /// A JSON object that maps keys to values with their metadata.
    JsonWithMetadata,
    /// A line of JSON per key, with its value and metadata.
    Lines,
    /// The same lines with the length of each value in its place.
    LinesWithoutValues,
}

impl Representation {
    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Self::Value | Self::Pairs => OCTET_STREAM,
            Self::TextPairs => PLAIN_TEXT,
            Self::Json | Self::JsonWithMetadata => JSON,
            Self::Lines | Self::LinesWithoutValues => NDJSON,
        }
    }

    /// Whether the whole body is one JSON object.
    pub(crate) fn is_object(self) -> bool {
        matches!(self, Self::Json | Self::JsonWithMetadata)
    }

    pub(crate) fn write(
        self,
        out: &mut BodyWriter,
        items: &[KeyState<'_>],
        names: &PodNames,
        now: Timestamp,
    ) {
        if !self.is_object() {
            for item in items {
                self.write_item(out, item, names, now);
            }
            return;
        }

        out.push_str("{");
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                out.push_str(",");
            }
            self.write_item(out, item, names, now);
        }
        out.push_str("}\n");
    }

    /// An upper bound on what an item adds to a body.
    pub(crate) fn max_item_bytes(self, item: &KeyState<'_>, names: &PodNames) -> usize {
        // The earlier the time, the more digits the item's `ttlMs` has.
        let earliest = Timestamp::BEGINNING;
        let separator = if self.is_object() { "," } else { "" };
        separator.len() + measure(&|out| self.write_item(out, item, names, earliest))
    }

    #[inline(always)]
    fn write_item(self, out: &mut BodyWriter, item: &KeyState, names: &PodNames, now: Timestamp) {
        match self {
            Self::Value => out.push_bytes(item.value().unwrap_or_default()),
            Self::Pairs | Self::TextPairs => write_pair(out, item),
            Self::Json => item.write_json_member(out),
            Self::JsonWithMetadata => item.write_json_with_metadata(out, names, now),
            Self::Lines => item.write_json_line(out, names, now),
            Self::LinesWithoutValues => item.write_json_line_without_value(out, names, now),
        }
    }
}

fn write_pair(out: &mut BodyWriter, item: &KeyState<'_>) {
    out.push_str(item.key);
    if let Some(value) = item.value() {
        out.push_str("=");
        out.push_bytes(value);
    }
    out.push_str("\n");
}

/// One key as a client sees it: present, deleted or expired.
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
        let entry = store.find_including_expired(&change.key);
        Self { key: &change.key, entry, has_expired: change.kind == ChangeKind::Expired }
    }

    /// The value, even if it has expired and only waits to be purged.
    pub fn value(&self) -> Option<&'a [u8]> {
        self.entry.and_then(Entry::value)
    }

    /// Writes `{"key":…,"value":…,"version":…}` and a newline.
    pub fn write_json_line(&self, out: &mut dyn Sink, names: &PodNames, now: Timestamp) {
        out.push_str("{\"key\":");
        json::string(out, self.key);
        out.push_str(",");
        self.write_value_and_metadata(out, names, now);
        out.push_str("}\n");
    }

    /// Writes `{"key":…,"valueBytes":…,"version":…}` and a newline.
    fn write_json_line_without_value(&self, out: &mut dyn Sink, names: &PodNames, now: Timestamp) {
        let (Some(entry), Some(value)) = (self.entry, self.value()) else {
            return self.write_json_line(out, names, now);
        };

        out.push_str("{\"key\":");
        json::string(out, self.key);
        write!(out, ",\"valueBytes\":{}", value.len());
        write_metadata(out, entry, names, now);
        out.push_str("}\n");
    }

    /// Writes `"KEY":VALUE`.
    fn write_json_member(&self, out: &mut dyn Sink) {
        json::string(out, self.key);
        out.push_str(":");
        match self.value() {
            Some(value) => json::value(out, value),
            None => out.push_str("null"),
        }
    }

    /// Writes `"KEY":{"value":…,"version":…}`.
    fn write_json_with_metadata(&self, out: &mut dyn Sink, names: &PodNames, now: Timestamp) {
        json::string(out, self.key);
        out.push_str(":{");
        self.write_value_and_metadata(out, names, now);
        out.push_str("}");
    }

    fn write_value_and_metadata(&self, out: &mut dyn Sink, names: &PodNames, now: Timestamp) {
        match self.value() {
            Some(value) => {
                out.push_str("\"value\":");
                json::value(out, value);
            }
            None if self.has_expired => out.push_str("\"expired\":true"),
            None => out.push_str("\"deleted\":true"),
        }

        if let Some(entry) = self.entry {
            write_metadata(out, entry, names, now);
        }
    }
}

fn write_metadata(out: &mut dyn Sink, entry: &Entry, names: &PodNames, now: Timestamp) {
    let version = entry.written_version();
    write!(out, ",\"version\":\"{version}\"");

    if entry.is_default() {
        out.push_str(",\"default\":true");
    } else {
        write!(out, ",\"modifiedMs\":{}", version.timestamp().unix_ms());
        if let Some(pod) = names.get(version.node()) {
            out.push_str(",\"pod\":\"");
            out.push_str(pod);
            out.push_str("\"");
        }
        write!(out, ",\"origin\":\"{:08x}\"", version.node());
    }

    // A tombstone has no time to live to report.
    if let (Some(_value), Some(expires_at)) = (entry.value(), entry.value_expiry()) {
        write!(out, ",\"ttlMs\":{}", expires_at.ms_since(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Version;
    use crate::text::body::build;

    #[test]
    fn bodies_are_measured_exactly_and_items_are_never_underestimated() {
        use Representation::{Json, JsonWithMetadata, Lines, LinesWithoutValues, Pairs, Value};

        let version = Version::new(Timestamp::from_unix_ms(1), 2, 3);
        let names = PodNames::new(version.node(), Some("pod-1"));
        let mut entries = vec![None, Some(Entry::tombstone("", version))];
        for value in [&b""[..], b"text\n\t\0", "é\u{2029}€".as_bytes(), b"\xff\0a", &[1; 1000]] {
            for expires_at in [None, Some(Timestamp::from_unix_ms(1005))] {
                entries.push(Some(Entry::new("", version, value, expires_at)));
            }
        }

        for entry in &entries {
            let key = "a\"b\\c\nd\u{1}\u{7f}é🦀\u{2028}";
            let item = KeyState { key, entry: entry.as_ref(), has_expired: true };
            for form in [Value, Pairs, Json, JsonWithMetadata, Lines, LinesWithoutValues] {
                let write = |out: &mut BodyWriter| {
                    form.write(out, &[item, item], &names, Timestamp::from_unix_ms(1000))
                };
                let measured = measure(&write);
                let body = build(measured, &mut |_| Some(Vec::new()), &write).unwrap();

                assert_eq!(body.len(), measured, "{form:?}");
                assert!(
                    body.len() <= 2 * form.max_item_bytes(&item, &names) + "{}\n".len(),
                    "{form:?}"
                );
            }
        }
    }
}
