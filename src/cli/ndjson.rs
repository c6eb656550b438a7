//! The line format of `export`, `import` and pages of values: one JSON object per key.

use crate::api::json::{self, JsonReader};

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
    /// Parses `{"key":"…","value":"…"}`, where the value may be `{"base64":"…"}`. Unknown members
    /// are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let (mut reader, mut key, mut line) = (JsonReader(text), None, Self::default());
        reader.object(&mut |reader, name| {
            let mut scalar = || match reader.peek()? {
                b'"' => reader.string(),
                _ => reader.word().map(str::to_owned),
            };
            match name {
                "key" => key = Some(reader.string()?),
                "value" => line.value = Some(reader.value()?),
                _ => match (name, scalar()?) {
                    (_, null) if null == "null" => {}
                    ("version", version) => line.version = version,
                    ("ttl", ttl) => line.ttl = Some(ttl),
                    ("ttlMs", ms) => line.ttl = Some(ms + "ms"),
                    ("default", flag) => line.is_default = flag == "true",
                    _ => {}
                },
            }
            Some(())
        })?;
        reader.peek().is_none().then_some(Self { key: key?, ..line })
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

    #[test]
    fn json_from_other_tools_is_accepted() {
        let text = r#" { "x" : 1.5e-3, "ttl": null, "value": "\ud83e\udd80\u00e9\/" , "key":"k","version":"v" } "#;
        let line = JsonLine {
            key: "k".into(),
            value: Some("🦀é/".into()),
            version: "v".into(),
            ..JsonLine::default()
        };
        assert_eq!(JsonLine::parse(text), Some(line));
        let gone = JsonLine { key: "k".into(), ..JsonLine::default() };
        assert_eq!(JsonLine::parse(r#"{"key":"k","deleted":true}"#), Some(gone));
    }

    #[test]
    fn malformed_lines_are_rejected() {
        for text in [
            "",
            "{}",
            "[]",
            r#"{"value":"v"}"#,
            r#"{"key":"k","value":1}"#,
            r#"{"key":"k","value":null}"#,
            r#"{"key":"k","value":{}}"#,
            r#"{"key":"k","value":{"base64":"A"}}"#,
            r#"{"key":"k","value":{"base64":"A*=="}}"#,
            r#"{"key":"k","value":{"other":"AA=="}}"#,
            r#"{"key":"k","value":"v"} x"#,
            r#"{"key":"k","value":"v",}"#,
            r#"{"key":"k","value":"\x"}"#,
            r#"{"key":"k","value":"\ud83e"}"#,
            r#"{"key":"k","value":"\ud83e\u0041"}"#,
            r#"{"key":"k","value":"\udd80"}"#,
            "{\"key\":\"k\",\"value\":\"\n\"}",
            r#"{"key":"k","value":"v","x":}"#,
            r#"{"key":"k","value":"v","x":{}}"#,
        ] {
            assert_eq!(JsonLine::parse(text), None, "{text}");
        }
    }
}
