//! Formats the log line for a client's write or deletion of a key under a prefix of `LOG_CHANGES`.
//!
//! The fields are logfmt. Text from a client is always a JSON string, so that no value can forge a
//! field or a line, and a script gets the exact bytes back.

use crate::api::encoding::{Sink, base64, leading_text};
use crate::api::json;
use crate::api::unprintable::is_invisible;
use crate::core::store::{Entry, LocalChange, Version};

/// A longer value is cut.
const MAX_VALUE_BYTES: usize = 1024;

/// The fields that describe a change. `previous` is the version of the key's change before it.
pub fn describe(change: &LocalChange<'_>, previous: Option<Version>) -> String {
    let &LocalChange { old, new, now_ms, .. } = change;
    let message = if new.is_tombstone() { "key deleted" } else { "key written" };
    let mut line = format!("msg=\"{message}\" key={} version={}", quoted(new.key()), new.version);

    if let Some(previous) = previous {
        write!(line, " previous={previous}");
    }
    write_value(&mut line, "new", new, now_ms);
    if let Some(old) = old {
        write_value(&mut line, "old", old, now_ms);
    }
    line
}

/// Appends the entry's value and time to live, in fields whose names begin with `name`. Appends
/// nothing for a tombstone.
fn write_value(line: &mut String, name: &str, entry: &Entry, now_ms: u64) {
    let Some(value) = entry.value() else { return };

    match leading_text(value, MAX_VALUE_BYTES) {
        Some(text) => write!(line, " {name}={}", quoted(text)),
        None => {
            write!(line, " {name}_base64=\"");
            base64::encode(line, &value[..value.len().min(MAX_VALUE_BYTES)]);
            line.push('"');
        }
    }

    if value.len() > MAX_VALUE_BYTES {
        write!(line, " {name}_cut_from={}", value.len());
    }
    if let Some(expires_ms) = entry.value_expires_ms() {
        write!(line, " {name}_ttl={}ms", expires_ms.saturating_sub(now_ms));
    }
}

/// A JSON string in which everything is visible, since people read logs in terminals.
pub fn quoted(text: &str) -> String {
    let mut visible = String::new();
    for char in json::quoted(text).chars() {
        if !is_invisible(char) {
            visible.push(char);
            continue;
        }

        for unit in char.encode_utf16(&mut [0; 2]) {
            write!(visible, "\\u{unit:04x}");
        }
    }
    visible
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn fields_of(value: &[u8]) -> String {
        let mut line = String::new();
        write_value(&mut line, "old", &Entry::lasting("k", Version::new(1, 0, 2), value), 0);
        line
    }

    #[test]
    fn a_value_is_cut_just_above_the_limit_and_between_characters() {
        let longest = "x".repeat(MAX_VALUE_BYTES);
        assert_eq!(fields_of(longest.as_bytes()), format!(" old=\"{longest}\""));

        let start = &longest[1..];
        let with_split_character = format!("{start}é");
        let expected = format!(" old=\"{start}\" old_cut_from={}", MAX_VALUE_BYTES + 1);
        assert_eq!(fields_of(with_split_character.as_bytes()), expected);
    }

    #[test]
    fn a_whole_value_that_ends_in_half_a_character_is_binary() {
        assert_eq!(fields_of(b"a\xc3"), " old_base64=\"YcM=\"");
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(512))]

        #[test]
        fn quoted_text_is_visible_and_reads_back_as_json(
            text in "(.|[\\x00-\\x1f\"\\\\\u{9b}\u{202e}\u{e0041}])*",
        ) {
            let quoted = quoted(&text);
            prop_assert!(!quoted.chars().any(is_invisible), "{quoted:?}");
            prop_assert_eq!(serde_json::from_str::<String>(&quoted).unwrap(), text);
        }
    }
}
