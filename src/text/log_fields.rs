//! Writes the fields of a log line, as logfmt or as the members of a flat JSON object.
//!
//! Text from a client is a JSON string in both formats, so that no value can forge a field or a
//! line, and a script gets the exact bytes back.

use crate::text::encoding::Sink;
use crate::text::json;
use crate::text::unprintable::is_invisible;
use std::fmt::Display;

/// `GOSSIP_LOG_FORMAT`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    Logfmt,
    Json,
}

pub enum LogValue<'a> {
    Text(&'a str),
    /// A value of our own that needs no escapes, such as a version.
    Word(&'a dyn Display),
    Number(u64),
}

impl LogFormat {
    /// Appends a field, with the separator before it.
    pub fn add(self, line: &mut String, name: &str, value: LogValue<'_>) {
        match self {
            Self::Logfmt => write!(line, " {name}="),
            Self::Json => write!(line, ",\"{name}\":"),
        }
        match value {
            LogValue::Text(text) => *line += &quoted(text),
            LogValue::Word(word) if self == Self::Json => write!(line, "\"{word}\""),
            LogValue::Word(word) => write!(line, "{word}"),
            LogValue::Number(number) => write!(line, "{number}"),
        }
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
