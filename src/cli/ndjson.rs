//! NDJSON, with one JSON object per line and key: the sidecar sends values in it, and `export`
//! prints them in it.

use super::error::{CommandResult, failed};
use crate::api::json;
use crate::api::json_input::Json;
use crate::api::response::NDJSON;

/// The header that asks a sidecar for this format.
pub const ACCEPT_NDJSON: (&str, &str) = ("Accept", NDJSON);

/// Takes the text of a line, and the same line parsed.
pub type VisitLine<'a> = &'a mut dyn FnMut(&str, JsonLine) -> CommandResult;

#[derive(PartialEq, Eq, Debug, Default)]
pub struct JsonLine {
    pub key: String,
    /// `None` if the key was deleted or has expired.
    pub value: Option<Vec<u8>>,
    pub version: String,
    /// The remaining time to live, such as `1500ms`.
    pub ttl: Option<String>,
    /// Whether the value comes from `DEFAULTS_DIR`, not from a write.
    pub is_default: bool,
}

/// Visits each line in the body of a sidecar's response.
pub fn visit_lines(body: &[u8], visit: VisitLine<'_>) -> CommandResult {
    for text in String::from_utf8_lossy(body).split_inclusive('\n') {
        let line = JsonLine::parse(text).ok_or_else(|| failed("the response is not NDJSON"))?;
        visit(text, line)?;
    }
    Ok(())
}

impl JsonLine {
    fn parse(text: &str) -> Option<Self> {
        let object = Json::parse(text).ok()?;
        let [key, value, version, ttl_ms, default] =
            object.members(["key", "value", "version", "ttlMs", "default"]);

        Some(Self {
            key: key?.string()?,
            value: value.map(Json::to_value).transpose().ok()?,
            version: version.and_then(Json::string).unwrap_or_default(),
            ttl: ttl_ms.map(|ms| format!("{}ms", ms.text())),
            is_default: default.is_some(),
        })
    }

    /// An export omits the version, which means nothing to another map.
    pub fn to_export_line(&self) -> String {
        let mut text = String::from("{\"key\":");
        json::string(&mut text, &self.key);
        text += ",\"value\":";
        json::value(&mut text, self.value.as_deref().unwrap_or_default());

        if let Some(ttl) = &self.ttl {
            text += ",\"ttl\":";
            json::string(&mut text, ttl);
        }
        if self.is_default {
            text += ",\"default\":true";
        }
        text + "}\n"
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
                let text = line.to_export_line();
                assert_eq!(JsonLine::parse(&text), Some(line), "{text}");

                // A line that is cut off is never taken for a whole one.
                for end in (0..text.len() - 1).filter(|end| text.is_char_boundary(*end)) {
                    assert_eq!(JsonLine::parse(&text[..end]), None, "{}", &text[..end]);
                }
            }
        }
    }
}
