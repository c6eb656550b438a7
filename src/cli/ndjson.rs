//! The line format of `export` and of pages of values: one JSON object per key.

use crate::api::json;
use crate::api::json_input::Json;

#[derive(PartialEq, Eq, Debug, Default)]
pub struct JsonLine {
    pub key: String,
    /// `None` if the key was deleted or has expired.
    pub value: Option<Vec<u8>>,
    pub version: String,
    /// The remaining time to live, such as `1500ms`.
    pub ttl: Option<String>,
    pub is_default: bool,
}

impl JsonLine {
    /// Parses a line of a sidecar's response.
    pub fn parse(text: &str) -> Option<Self> {
        let ([key, value, version, ttl_ms, default], _) = Json::parse(text)
            .ok()?
            .members_and_other(["key", "value", "version", "ttlMs", "default"]);
        Some(Self {
            key: key?.string()?,
            value: value.map(Json::to_value).transpose().ok()?,
            version: version.and_then(Json::string).unwrap_or_default(),
            ttl: ttl_ms.map(|ms| format!("{}ms", ms.text())),
            is_default: default.is_some(),
        })
    }

    /// The line for an export. It omits the version, which means nothing to another map.
    pub fn text(&self) -> String {
        let mut text = String::from("{\"key\":");
        json::string(&mut text, &self.key);
        text += ",\"value\":";
        json::value(&mut text, self.value.as_deref().unwrap_or_default());
        if let Some(ttl) = &self.ttl {
            text += ",\"ttl\":";
            json::string(&mut text, ttl);
        }
        text + if self.is_default { ",\"default\":true}\n" } else { "}\n" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_read_as_it_is_written() {
        for value in [
            &b""[..],
            b"text\r\n\t\0\"\\/",
            "é🦀\u{2028}".as_bytes(),
            b"\xff",
            b"\xff\0",
            b"\xff\0a",
        ] {
            for key in ["", "a\"b\\c\n\u{1}\u{7f}é🦀"] {
                let line =
                    JsonLine { key: key.into(), value: Some(value.into()), ..JsonLine::default() };
                let text = line.text();
                assert_eq!(JsonLine::parse(&text), Some(line), "{text}");
                for end in (0..text.len() - 1).filter(|end| text.is_char_boundary(*end)) {
                    assert_eq!(JsonLine::parse(&text[..end]), None, "{}", &text[..end]);
                }
            }
        }
    }
}
