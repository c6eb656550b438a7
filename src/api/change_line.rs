//! The fields of the log line for a write or deletion of a key under a prefix of `LOG_CHANGES`.

use crate::core::store::{Entry, LocalChange, Timestamp, Version};
use crate::text::encoding::{base64, leading_text};
use crate::text::log_fields::LogValue::{self, Number, Text, Word};

/// A longer value is cut.
const MAX_VALUE_BYTES: usize = 1024;

/// Takes a field's name and value.
type AddField<'a> = &'a mut dyn FnMut(&str, LogValue<'_>);

/// Adds the fields of a change. `previous` is the version of the key's change before it.
pub fn describe(add: AddField<'_>, change: &LocalChange<'_>, previous: Option<Version>) {
    let &LocalChange { old, new, now, .. } = change;
    add("key", Text(new.key()));
    add("version", Word(&new.version));

    if let Some(previous) = previous {
        add("previous", Word(&previous));
    }
    add_value(add, "new", new, now);
    if let Some(old) = old {
        add_value(add, "old", old, now);
    }
}

/// Adds the entry's value and time to live, in fields whose names begin with `name`. Adds nothing
/// for a tombstone.
fn add_value(add: AddField<'_>, name: &str, entry: &Entry, now: Timestamp) {
    let Some(value) = entry.value() else { return };

    if let Some(text) = leading_text(value, MAX_VALUE_BYTES) {
        add(name, Text(text));
    } else {
        let mut encoded = String::new();
        base64::encode(&mut encoded, &value[..value.len().min(MAX_VALUE_BYTES)]);
        add(&format!("{name}_base64"), Text(&encoded));
    }

    if value.len() > MAX_VALUE_BYTES {
        add(&format!("{name}_cut_from"), Number(value.len() as u64));
    }
    if let Some(expires_at) = entry.value_expiry() {
        let left_ms = expires_at.ms_since(now);
        add(&format!("{name}_ttl"), Word(&format_args!("{left_ms}ms")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::log_fields::LogFormat;

    fn fields_of(value: &[u8]) -> String {
        let mut line = String::new();
        let add: AddField<'_> = &mut |name, value| LogFormat::Logfmt.add(&mut line, name, value);
        add_value(
            add,
            "old",
            &Entry::lasting("k", Version::new(Timestamp::from_unix_ms(1), 0, 2), value),
            Timestamp::BEGINNING,
        );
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
}
