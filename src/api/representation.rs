//! The formats in which keys and values are returned, and how `Accept` chooses among them.

use crate::api::encoding::{BodyWriter, Sink, measure};
use crate::api::json;
use crate::api::response::{JSON, NDJSON, OCTET_STREAM};
use crate::core::store::{Change, Entry, Kind, Store};

/// How a response represents keys and values (RFC 9110, section 8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Representation {
    /// The raw value of one key.
    Value,
    /// A `KEY=VALUE` line per key.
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

    pub(crate) fn is_object(self) -> bool {
        matches!(self, Self::Json | Self::Records)
    }

    pub(crate) fn write(self, out: &mut BodyWriter, items: &[KeyState<'_>], now_ms: u64) {
        if !self.is_object() {
            return items.iter().for_each(|item| self.write_item(out, item, now_ms));
        }
        out.push_str("{");
        for (index, item) in items.iter().enumerate() {
            out.push_str(if index > 0 { "," } else { "" });
            self.write_item(out, item, now_ms);
        }
        out.push_str("}\n");
    }

    /// An upper bound on what an item adds to a body. At time 0 its `ttlMs` has the most digits.
    pub(crate) fn measure(self, item: &KeyState<'_>) -> usize {
        let comma = usize::from(self.is_object());
        comma + measure(&|out| self.write_item(out, item, 0))
    }

    fn write_item(self, out: &mut BodyWriter, item: &KeyState<'_>, now_ms: u64) {
        if self.is_object() {
            json::string(out, item.key);
            out.push_str(":");
        }
        match (self, item.value()) {
            (Self::Value, value) => out.push_bytes(value.unwrap_or_default()),
            (Self::Pairs, Some(value)) => {
                for part in [item.key.as_bytes(), b"=", value, b"\n"] {
                    out.push_bytes(part);
                }
            }
            (Self::Pairs, None) => writeln!(out, "{}", item.key),
            (Self::Json, Some(value)) => json::value(out, value),
            (Self::Json, None) => out.push_str("null"),
            (Self::Records, _) => {
                out.push_str("{");
                item.write_members(out, now_ms);
                out.push_str("}");
            }
            (Self::Lines, _) => item.write_line(out, now_ms),
        }
    }
}

/// A key as a client sees it: present, deleted or expired.
#[derive(Clone, Copy)]
pub struct KeyState<'a> {
    pub key: &'a str,
    /// A value or a tombstone; `None` once it has been purged.
    pub entry: Option<&'a Entry>,
    /// For a key without a value: whether it expired rather than being deleted.
    pub has_expired: bool,
}

impl<'a> KeyState<'a> {
    pub fn present(key: &'a str, entry: &'a Entry) -> Self {
        Self { key, entry: Some(entry), has_expired: false }
    }

    /// The current state of a changed key.
    pub fn of(change: &'a Change, store: &'a Store) -> Self {
        let Change { key, kind } = change;
        Self { key, entry: store.find_including_expired(key), has_expired: *kind == Kind::Expired }
    }

    /// Includes a value that has expired but is not purged yet.
    pub fn value(&self) -> Option<&'a [u8]> {
        self.entry.and_then(Entry::value)
    }

    pub fn write_line(&self, out: &mut dyn Sink, now_ms: u64) {
        out.push_str("{\"key\":");
        json::string(out, self.key);
        out.push_str(",");
        self.write_members(out, now_ms);
        out.push_str("}\n");
    }

    fn write_members(&self, out: &mut dyn Sink, now_ms: u64) {
        match self.value() {
            Some(value) => {
                out.push_str("\"value\":");
                json::value(out, value);
            }
            None if self.has_expired => out.push_str("\"expired\":true"),
            None => out.push_str("\"deleted\":true"),
        }
        let Some(entry) = self.entry else { return };
        let version = entry.version;
        write!(out, ",\"version\":\"{version}\"");
        if entry.is_default() {
            out.push_str(",\"default\":true");
        } else {
            write!(out, ",\"modifiedMs\":{},\"origin\":\"{:08x}\"", version.ms(), version.node());
        }
        if let (Some(expires_ms), Some(_)) = (entry.expires_ms(), self.value()) {
            write!(out, ",\"ttlMs\":{}", expires_ms.saturating_sub(now_ms));
        }
    }
}

/// The media type that `Accept` ranks highest (RFC 9110, section 12.5.1); ties go to the first.
pub fn preferred<'a>(accept: &str, media_types: &[&'a str]) -> Option<&'a str> {
    if matches!(accept, "" | "*/*") {
        return media_types.first().copied();
    }
    let qualities = media_types.iter().map(|media_type| (quality(accept, media_type), *media_type));
    let acceptable = qualities.filter(|(quality, _)| *quality > 0);
    acceptable.rev().max_by_key(|(quality, _)| *quality).map(|(_, media_type)| media_type)
}

/// The weight that `Accept` gives a media type, in thousandths; 0 means not acceptable.
///
/// The most specific matching range decides. Malformed ranges are ignored, and a header without a
/// valid one accepts everything.
fn quality(accept: &str, media_type: &str) -> u32 {
    let mut best = None;
    let mut is_known = false;
    let media_type = media_type.split(';').next().unwrap_or_default();
    let class = media_type.split('/').next().unwrap_or_default();
    for range in accept.split(',') {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let weight = parts.find_map(|part| part.strip_prefix(['q', 'Q'])?.strip_prefix('='));
        let quality = weight.map_or(Some(1000), thousandths);
        let (Some(quality), Some((range_class, subtype))) = (quality, name.split_once('/')) else {
            continue;
        };
        is_known = true;
        let fit = if name.eq_ignore_ascii_case(media_type) {
            3
        } else if subtype == "*" && range_class.eq_ignore_ascii_case(class) {
            2
        } else if name == "*/*" {
            1
        } else {
            continue;
        };
        best = best.max(Some((fit, quality)));
    }
    best.map_or(if is_known { 0 } else { 1000 }, |(_, quality)| quality)
}

/// Parses a weight: `0.5` is 500. Java's HTTP client sends it as `.5`.
fn thousandths(text: &str) -> Option<u32> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
    if decimals.len() > 3 || !decimals.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let whole: u32 = format!("0{whole}").parse().ok().filter(|&whole| whole <= 1)?;
    let decimals: u32 = format!("{decimals:0<3}").parse().ok()?;
    Some(whole * 1000 + decimals).filter(|&quality| quality <= 1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::encoding::fill;
    use crate::core::store::Version;

    #[test]
    fn bodies_are_measured_exactly_and_items_are_never_underestimated() {
        use Representation::{Json, Lines, Pairs, Records, Value};
        let version = Version::new(1, 2, 3);
        let mut entries = vec![None, Some(Entry::tombstone("", version))];
        for value in [&b""[..], b"text\n\t\0", "é\u{2029}€".as_bytes(), b"\xff\0a", &[1; 1000]] {
            entries.extend([None, Some(1005)].map(|ms| Some(Entry::new("", version, value, ms))));
        }
        for entry in &entries {
            let key = "a\"b\\c\nd\u{1}\u{7f}é🦀\u{2028}";
            let item = KeyState { key, entry: entry.as_ref(), has_expired: true };
            for form in [Value, Pairs, Json, Records, Lines] {
                let write = |out: &mut BodyWriter| form.write(out, &[item, item], 1000);
                let length = fill(Vec::new(), &write).len();
                assert_eq!(length, measure(&write), "{form:?}");
                assert!(length <= 2 * form.measure(&item) + "{}\n".len(), "{form:?}");
            }
        }
    }

    #[test]
    fn the_preferred_representation_is_found() {
        const FIRST: &str = "text/plain; charset=UTF-8";
        const SECOND: &str = "application/json";
        for (accept, wanted) in [
            ("", Some(false)),
            ("*/*", Some(false)),
            ("text/plain", Some(false)),
            ("application/json", Some(true)),
            ("Application/JSON; charset=utf-8", Some(true)),
            ("application/json, text/plain, */*", Some(false)),
            ("application/json, */*;q=0.5", Some(true)),
            ("text/*;q=0.5, application/json;q=0.4", Some(false)),
            ("text/plain;q=0, */*", Some(true)),
            ("application/*, text/plain;q=0.999", Some(true)),
            ("application/xml", None),
            ("text/plain;q=0", None),
            ("text/plain;Q=0, */*", Some(true)),
            ("text/html, image/gif, *; q=.2, */*; q=.2", Some(false)),
            ("nonsense", Some(false)),
            ("application/json;q=2", Some(false)),
        ] {
            assert_eq!(
                preferred(accept, &[FIRST, SECOND]).map(|it| it == SECOND),
                wanted,
                "{accept}"
            );
        }
    }
}
