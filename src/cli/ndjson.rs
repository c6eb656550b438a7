//! A key and its value as a JSON object on a line, as the sidecar writes them.

use crate::api::encoding::base64;
use crate::api::json;
use std::str::Chars;

/// A key, its value unless it is gone, and its version if the line has one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Line {
    pub key: String,
    pub value: Option<Vec<u8>>,
    pub version: String,
}

impl Line {
    /// Parses `{"key":"…","value":"…"}`, where the value may be `{"base64":"…"}`. Other members are
    /// ignored, but for the version.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parser = Parser(text.chars());
        let (mut key, mut value, mut version) = (None, None, String::new());
        parser.object(|parser, name| {
            match name {
                "key" => key = Some(parser.string()?),
                "value" => value = Some(parser.value()?),
                "version" => version = parser.string()?,
                _ => parser.skip()?,
            }
            Some(())
        })?;
        parser.blank();
        if !parser.0.as_str().is_empty() {
            return None;
        }
        Some(Self { key: key?, value, version })
    }

    /// The key and the value, without what only holds for one map.
    pub fn text(&self) -> String {
        let mut object = json::Composite::object();
        json::string(object.named("key"), &self.key);
        json::value(object.named("value"), self.value.as_deref().unwrap_or_default());
        object.finish() + "\n"
    }
}

/// What is left of a text.
struct Parser<'a>(Chars<'a>);

impl Parser<'_> {
    fn blank(&mut self) {
        let rest = self.0.as_str().trim_start_matches([' ', '\t', '\r', '\n']);
        self.0 = rest.chars();
    }

    fn has(&mut self, char: char) -> bool {
        self.blank();
        let rest = self.0.as_str().strip_prefix(char).map(str::chars);
        let has = rest.is_some();
        self.0 = rest.unwrap_or_else(|| self.0.clone());
        has
    }

    fn take(&mut self, char: char) -> Option<()> {
        self.has(char).then_some(())
    }

    fn object(&mut self, mut member: impl FnMut(&mut Self, &str) -> Option<()>) -> Option<()> {
        self.take('{')?;
        if self.has('}') {
            return Some(());
        }
        loop {
            let name = self.string()?;
            self.take(':')?;
            member(self, &name)?;
            if self.has('}') {
                return Some(());
            }
            self.take(',')?;
        }
    }

    fn value(&mut self) -> Option<Vec<u8>> {
        self.blank();
        if self.0.as_str().starts_with('"') {
            return self.string().map(String::into_bytes);
        }
        let mut bytes = None;
        self.object(|parser, name| {
            bytes = Some(if name == "base64" { base64::decode(&parser.string()?)? } else { None? });
            Some(())
        })?;
        bytes
    }

    /// A string, a number, `true`, `false` or `null`.
    fn skip(&mut self) -> Option<()> {
        self.blank();
        if self.0.as_str().starts_with('"') {
            return self.string().map(drop);
        }
        let is_part = |char: char| char.is_ascii_alphanumeric() || "+-.".contains(char);
        let rest = self.0.as_str().trim_start_matches(is_part);
        let is_empty = rest.len() == self.0.as_str().len();
        self.0 = rest.chars();
        (!is_empty).then_some(())
    }

    fn string(&mut self) -> Option<String> {
        self.take('"')?;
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

    /// The character after `\u`, which may be written as two halves.
    fn escape(&mut self) -> Option<char> {
        let first = self.hex()?;
        if !(0xd800..0xdc00).contains(&first) {
            return char::from_u32(first);
        }
        let rest = self.0.as_str().strip_prefix("\\u")?;
        self.0 = rest.chars();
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
                    Line { key: key.into(), value: Some(value.into()), version: String::new() };
                let text = line.text();
                assert_eq!(Line::parse(&text), Some(line), "{text}");
                for end in (0..text.len() - 1).filter(|end| text.is_char_boundary(*end)) {
                    assert_eq!(Line::parse(&text[..end]), None, "{}", &text[..end]);
                }
            }
        }
    }

    #[test]
    fn a_line_may_be_written_by_others() {
        let text = r#" { "ttlMs" : 1.5e-3, "x": null, "value": "\ud83e\udd80\u00e9\/" , "key":"k","version":"v" } "#;
        let line = Line { key: "k".into(), value: Some("🦀é/".into()), version: "v".into() };
        assert_eq!(Line::parse(text), Some(line));
        let gone = Line { key: "k".into(), ..Line::default() };
        assert_eq!(Line::parse(r#"{"key":"k","deleted":true}"#), Some(gone));
    }

    #[test]
    fn what_is_no_line_is_refused() {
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
            assert_eq!(Line::parse(text), None, "{text}");
        }
    }
}
