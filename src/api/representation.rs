//! The formats in which a response returns keys and their values.

use crate::api::body::{BodyWriter, measure};
use crate::api::encoding::Sink;
use crate::api::json;
use crate::api::key_state::KeyState;
use crate::api::pod_names::PodNames;
use crate::api::response::{JSON, NDJSON, OCTET_STREAM};

/// How a response represents keys and values (RFC 9110, section 8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Representation {
    /// The raw value of one key.
    Value,
    /// A `KEY=VALUE` line per key, or just `KEY` for one that is gone.
    Pairs,
    /// A JSON object that maps keys to values.
    Json,
    /// A JSON object that maps keys to values with their metadata.
    Records,
    /// A line of JSON per key, with its value and metadata.
    Lines,
}

impl Representation {
    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Self::Value | Self::Pairs => OCTET_STREAM,
            Self::Json | Self::Records => JSON,
            Self::Lines => NDJSON,
        }
    }

    /// Whether the whole body is one JSON object.
    pub(crate) fn is_object(self) -> bool {
        matches!(self, Self::Json | Self::Records)
    }

    pub(crate) fn write(
        self,
        out: &mut BodyWriter,
        items: &[KeyState<'_>],
        names: &PodNames,
        now_ms: u64,
    ) {
        if !self.is_object() {
            for item in items {
                self.write_item(out, item, names, now_ms);
            }
            return;
        }

        out.push_str("{");
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                out.push_str(",");
            }
            self.write_item(out, item, names, now_ms);
        }
        out.push_str("}\n");
    }

    /// An upper bound on what an item adds to a body.
    pub(crate) fn max_item_bytes(self, item: &KeyState<'_>, names: &PodNames) -> usize {
        // The earlier the time, the more digits the item's `ttlMs` has.
        let earliest_ms = 0;
        let separator = if self.is_object() { "," } else { "" };
        separator.len() + measure(&|out| self.write_item(out, item, names, earliest_ms))
    }

    fn write_item(self, out: &mut BodyWriter, item: &KeyState<'_>, names: &PodNames, now_ms: u64) {
        if self.is_object() {
            json::string(out, item.key);
            out.push_str(":");
        }

        match self {
            Self::Value => out.push_bytes(item.value().unwrap_or_default()),
            Self::Pairs => write_pair(out, item),
            Self::Json => match item.value() {
                Some(value) => json::value(out, value),
                None => out.push_str("null"),
            },
            Self::Records => item.write_json_record(out, names, now_ms),
            Self::Lines => item.write_json_line(out, names, now_ms),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::body::build;
    use crate::core::store::{Entry, Version};

    #[test]
    fn bodies_are_measured_exactly_and_items_are_never_underestimated() {
        use Representation::{Json, Lines, Pairs, Records, Value};

        let version = Version::new(1, 2, 3);
        let names = PodNames::new(version.node(), Some("pod-1"));
        let mut entries = vec![None, Some(Entry::tombstone("", version))];
        for value in [&b""[..], b"text\n\t\0", "é\u{2029}€".as_bytes(), b"\xff\0a", &[1; 1000]] {
            for expires_ms in [None, Some(1005)] {
                entries.push(Some(Entry::new("", version, value, expires_ms)));
            }
        }

        for entry in &entries {
            let key = "a\"b\\c\nd\u{1}\u{7f}é🦀\u{2028}";
            let item = KeyState { key, entry: entry.as_ref(), has_expired: true };
            for form in [Value, Pairs, Json, Records, Lines] {
                let write = |out: &mut BodyWriter| form.write(out, &[item, item], &names, 1000);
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
