//! The line format of `export`, `import` and pages of values: one JSON object per key.

use crate::api::encoding::base64;
use crate::api::json;
use std::str::Chars;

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
        let mut parser = JsonParser(text.chars());
        let (mut key, mut line) = (None, Self::default());
        parser.object(|parser, name| {
            match name {
                "key" => key = Some(parser.string()?),
                "value" => line.value = Some(parser.value()?),
                _ => match (name, parser.scalar()?) {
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
        parser.peek().is_none().then_some(Self { key: key?, ..line })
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

/// The text that remains to be parsed.
struct JsonParser<'a>(Chars<'a>);

impl JsonParser<'_> {
    /// Skips whitespace, and returns the next character without consuming it.
    fn peek(&mut self) -> Option<char> {
        self.0 = self.0.as_str().trim_start_matches([' ', '\t', '\r', '\n']).chars();
        self.0.clone().next()
    }

    fn require(&mut self, char: char) -> Option<()> {
        if self.peek()? == char { self.0.next().map(drop) } else { None }
    }

    /// An object with at least one member: an empty one is valid nowhere in a line.
    fn object(&mut self, mut member: impl FnMut(&mut Self, &str) -> Option<()>) -> Option<()> {
        self.require('{')?;
        loop {
            let name = self.string()?;
            self.require(':')?;
            member(self, &name)?;
            if self.peek()? == '}' {
                return self.require('}');
            }
            self.require(',')?;
        }
    }

    fn value(&mut self) -> Option<Vec<u8>> {
        if self.peek()? == '"' {
            return self.string().map(String::into_bytes);
        }
        let mut bytes = None;
        self.object(|parser, name| {
            bytes = Some(base64::decode(&parser.string()?)?);
            (name == "base64").then_some(())
        })?;
        bytes
    }

    /// A string, a number, `true`, `false` or `null`.
    fn scalar(&mut self) -> Option<String> {
        if self.peek()? == '"' {
            return self.string();
        }
        let is_part = |char: char| char.is_ascii_alphanumeric() || "+-.".contains(char);
        let rest = self.0.as_str().trim_start_matches(is_part);
        let word = self.0.as_str().strip_suffix(rest)?;
        self.0 = rest.chars();
        (!word.is_empty()).then(|| word.to_owned())
    }

    fn string(&mut self) -> Option<String> {
        self.require('"')?;
        let mut text = String::new();
        loop {
            text.push(match self.0.next()? {
                '"' => return Some(text),
                '\\' => match self.0.next()? {
                    'b' => '\u{8}',
                    'f' => '\u{c}',
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    'u' => self.escape()?,
                    char if "\"\\/".contains(char) => char,
                    _ => return None,
                },
                '\0'..='\x1f' => return None,
                char => char,
            });
        }
    }

    /// The character after `\u`, which may be a surrogate pair.
    fn escape(&mut self) -> Option<char> {
        let first = self.hex()?;
        if !(0xd800..0xdc00).contains(&first) {
            return char::from_u32(first);
        }
        self.0 = self.0.as_str().strip_prefix("\\u")?.chars();
        let second = self.hex()?.checked_sub(0xdc00).filter(|half| *half < 0x400)?;
        char::from_u32(0x10000 + ((first - 0xd800) << 10) + second)
    }

    fn hex(&mut self) -> Option<u32> {
        (0..4).try_fold(0, |number, _| Some(number * 16 + self.0.next()?.to_digit(16)?))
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
