//! Writing and recognizing JSON (RFC 8259).

use crate::api::encoding::{Sink, base64, measure};

/// Writes a quoted string.
pub fn string(out: &mut dyn Sink, mut text: &str) {
    // Scanning bytes is ten times as fast as decoding characters. U+2028 and U+2029 start with 0xe2.
    let may_need_escape = |byte: &u8| matches!(byte, 0..=0x1f | b'"' | b'\\' | 0x7f | 0xe2);
    out.push_str("\"");
    loop {
        let plain = text.as_bytes().iter().position(may_need_escape).unwrap_or(text.len());
        out.push_str(&text[..plain]);
        let mut rest = text[plain..].chars();
        match rest.next() {
            None => return out.push_str("\""),
            Some('"') => out.push_str("\\\""),
            Some('\\') => out.push_str("\\\\"),
            Some('\n') => out.push_str("\\n"),
            Some('\r') => out.push_str("\\r"),
            Some('\t') => out.push_str("\\t"),
            // JavaScript treats the last two as line terminators.
            Some(char @ ('\0'..='\x7f' | '\u{2028}' | '\u{2029}')) => {
                if !out.skip(r"\u0000".len()) {
                    write!(out, "\\u{:04x}", u32::from(char));
                }
            }
            Some(char) => out.push_str(char.encode_utf8(&mut [0; 4])),
        }
        text = rest.as_str();
    }
}

/// Writes a stored value as a string, or as `{"base64":"…"}` if it is not UTF-8 or escaping would
/// more than double its length.
pub fn value(out: &mut dyn Sink, bytes: &[u8]) {
    match std::str::from_utf8(bytes).map(|text| (text, measure(&|out| string(out, text)))) {
        Ok((text, length)) if length <= 2 * text.len() + 64 => {
            if !out.skip(length) {
                string(out, text);
            }
        }
        _ => {
            out.push_str("{\"base64\":\"");
            base64::encode(out, bytes);
            out.push_str("\"}");
        }
    }
}

/// A string as a JSON value.
pub fn quoted(text: &str) -> String {
    let mut out = String::new();
    string(&mut out, text);
    out
}

/// An object of these names and values. The values are JSON already.
pub fn object(members: &[(&str, String)]) -> String {
    let members: Vec<_> = members.iter().map(|(name, value)| quoted(name) + ":" + value).collect();
    format!("{{{}}}", members.join(","))
}

/// Whether `text` is one JSON value. Not recursive, since clients choose the depth.
pub fn is_valid(text: &str) -> bool {
    let (mut rest, mut closers) = (skip_space(text), Vec::new());
    loop {
        if closers.last() == Some(&b'}') {
            let value = skip_string(rest).and_then(|rest| skip_byte(skip_space(rest), b':'));
            let Some(value) = value else { return false };
            rest = value;
        }
        if let Some(inner) = rest.strip_prefix(['{', '[']) {
            closers.push(if rest.starts_with('{') { b'}' } else { b']' });
            rest = skip_space(inner);
            if rest.as_bytes().first() != closers.last() {
                continue;
            }
        } else {
            let word = ["true", "false", "null"].iter().find_map(|word| rest.strip_prefix(word));
            let after = word.or_else(|| skip_string(rest)).or_else(|| skip_number(rest));
            let Some(after) = after else { return false };
            rest = skip_space(after);
        }
        while let Some(after) = closers.last().and_then(|&closer| skip_byte(rest, closer)) {
            closers.pop();
            rest = after;
        }
        match skip_byte(rest, b',') {
            Some(after) if !closers.is_empty() => rest = after,
            _ => return closers.is_empty() && rest.is_empty(),
        }
    }
}

fn skip_space(text: &str) -> &str {
    text.trim_start_matches([' ', '\t', '\r', '\n'])
}

fn skip_byte(text: &str, byte: u8) -> Option<&str> {
    text.strip_prefix(char::from(byte)).map(skip_space)
}

fn skip_string(text: &str) -> Option<&str> {
    let mut bytes = text.strip_prefix('"')?.bytes();
    loop {
        match bytes.next()? {
            b'"' => return text.get(text.len() - bytes.len()..),
            b'\\' => match bytes.next()? {
                b'u' if bytes.by_ref().take(4).all(|byte| byte.is_ascii_hexdigit()) => {}
                b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => {}
                _ => return None,
            },
            0..b' ' => return None,
            _ => {}
        }
    }
}

fn skip_number(text: &str) -> Option<&str> {
    fn skip_digits(text: &str) -> Option<&str> {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        text.get(digits..).filter(|_| digits > 0)
    }
    let rest = text.strip_prefix('-').unwrap_or(text);
    let rest = rest.strip_prefix('0').or_else(|| skip_digits(rest))?;
    let rest = rest.strip_prefix('.').map_or(Some(rest), skip_digits)?;
    let Some(exponent) = rest.strip_prefix(['e', 'E']) else { return Some(rest) };
    skip_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(write: impl Fn(&mut String)) -> String {
        let mut out = String::new();
        write(&mut out);
        out
    }

    #[test]
    fn strings_are_escaped() {
        let text = "a\"b\\c\nd\u{1}\u{7f}é🦀\u{2028}";
        assert_eq!(written(|out| string(out, text)), r#""a\"b\\c\nd\u0001\u007fé🦀\u2028""#);
    }

    #[test]
    fn what_is_not_utf8_is_marked() {
        assert_eq!(written(|out| value(out, b"text")), "\"text\"");
        assert_eq!(written(|out| value(out, b"\xff\0")), "{\"base64\":\"/wA=\"}");
        for text in ["text\r\n\t\0", &"\"\t\r\n\\".repeat(100)] {
            let as_string = written(|out| string(out, text));
            assert_eq!(written(|out| value(out, text.as_bytes())), as_string);
        }
        assert!(written(|out| value(out, &[1; 100])).starts_with("{\"base64\":\"AQEB"));
    }

    #[test]
    fn json_is_told_from_other_text() {
        let document =
            r#"{ "a" : [1, -0.5e+3, 2E9, true, null, {}, [ ]], "\u00e9\n\"é": {"b": ""}}"#;
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        for text in [document, &deep, "0", " false\r\n", "\"\""] {
            assert!(is_valid(text), "{text}");
        }
        for (end, _) in document.char_indices() {
            assert!(!is_valid(&document[..end]), "{end}");
        }
        let invalid = r#"on 01 1. .5 +1 - 1e 1,2 [1,] [,] [} {"a"} {"a":1,} {1:2} []] truex "\x" "\u12g4" 'a'"#;
        for text in invalid.split(' ').chain(["1 2", "[1 2]", "\"\n\"", "\u{feff}1", "\u{c}1"]) {
            assert!(!is_valid(text), "{text}");
        }
    }
}
