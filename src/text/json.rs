//! Writing JSON (RFC 8259).
//!
//! [`string`] and [`value`] write to a [`Sink`], so that a body can be measured before it is built.
//! [`quoted`] and [`object`] return a `String`, for small reports.

use crate::text::body::measure;
use crate::text::encoding::{Sink, base64};

/// How much escaping may add to a value beyond doubling it. Short values thus stay readable.
const ESCAPE_ALLOWANCE_BYTES: usize = 64;

/// Writes a stored value as a string, or as `{"base64":"…"}` if it is not UTF-8 or escaping would
/// more than double its length.
pub fn value(out: &mut dyn Sink, bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return base64_object(out, bytes) };

    let escaped_len = string_len(text);
    if escaped_len > 2 * text.len() + ESCAPE_ALLOWANCE_BYTES {
        base64_object(out, bytes);
    } else {
        out.push_lazily(escaped_len, &|out| string(out, text));
    }
}

fn base64_object(out: &mut dyn Sink, bytes: &[u8]) {
    out.push_str("{\"base64\":\"");
    base64::encode(out, bytes);
    out.push_str("\"}");
}

/// Writes a quoted string.
pub fn string(out: &mut dyn Sink, text: &str) {
    write_string::<true>(out, text);
}

/// The length of what [`string`] writes.
///
/// A value that is JSON itself is full of quotes and backslashes. Each takes one more byte, and
/// counting them is far faster than stopping at each.
fn string_len(text: &str) -> usize {
    let count = |byte| memchr::memchr_iter(byte, text.as_bytes()).count();
    count(b'"') + count(b'\\') + measure(&|out| write_string::<false>(out, text))
}

/// Without `ESCAPES_PRINTABLE`, quotes and backslashes stay as they are.
fn write_string<const ESCAPES_PRINTABLE: bool>(out: &mut dyn Sink, text: &str) {
    out.push_str("\"");

    let mut rest = text;
    loop {
        let (plain, after_plain) = rest.split_at(plain_len::<ESCAPES_PRINTABLE>(rest.as_bytes()));
        out.push_str(plain);

        let mut chars = after_plain.chars();
        let Some(char) = chars.next() else { break };
        write_char(out, char);
        rest = chars.as_str();
    }

    out.push_str("\"");
}

fn write_char(out: &mut dyn Sink, char: char) {
    match char {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        // JSON allows U+0085, U+2028 and U+2029, but some clients take them for the end of a line.
        '\0'..='\x1f' | '\x7f' | '\u{85}' | '\u{2028}' | '\u{2029}' => {
            out.push_lazily(r"\u0000".len(), &|out| write!(out, "\\u{:04x}", u32::from(char)));
        }
        _ => out.push_str(char.encode_utf8(&mut [0; 4])),
    }
}

/// The number of bytes before the first character that may need an escape.
///
/// Scanning bytes is ten times as fast as decoding characters, and scanning eight bytes at once is
/// faster still.
fn plain_len<const ESCAPES_PRINTABLE: bool>(text: &[u8]) -> usize {
    let mut len = 0;
    while text[len..].first_chunk().is_some_and(|&chunk| is_plain_ascii::<ESCAPES_PRINTABLE>(chunk))
    {
        len += 8;
    }

    let is_plain = |byte: &&u8| match **byte {
        b'"' | b'\\' => !ESCAPES_PRINTABLE,
        other => !may_need_escape(other),
    };
    len + text[len..].iter().take_while(is_plain).count()
}

fn may_need_escape(byte: u8) -> bool {
    // In UTF-8, U+0085 starts with 0xc2, and U+2028 and U+2029 start with 0xe2.
    matches!(byte, 0..=0x1f | 0x7f | 0xc2 | 0xe2)
}

/// Whether all eight bytes are printable ASCII, other than a quote or a backslash to be escaped.
///
/// The bytes are tested together, as one `u64`. Each test sets the high bit of a byte that fails.
fn is_plain_ascii<const ESCAPES_PRINTABLE: bool>(bytes: [u8; 8]) -> bool {
    let word = u64::from_le_bytes(bytes);
    let repeated = |byte: u8| u64::from_le_bytes([byte; 8]);

    // A byte outside ASCII has its high bit set already.
    let non_ascii = word;
    // Subtracting from a smaller byte wraps around.
    let below_space = word.wrapping_sub(repeated(b' '));
    // XOR turns an equal byte into 0, and subtracting 1 then wraps around.
    let equal_to = |byte: u8| (word ^ repeated(byte)).wrapping_sub(repeated(1));

    let printable = if ESCAPES_PRINTABLE { equal_to(b'"') | equal_to(b'\\') } else { 0 };
    let failed = non_ascii | below_space | printable | equal_to(0x7f);
    failed & repeated(0x80) == 0
}

/// A string as a JSON value.
pub fn quoted(text: &str) -> String {
    let mut out = String::new();
    string(&mut out, text);
    out
}

/// An object of these names and values. The values must be JSON already.
pub fn object(members: &[(&str, String)]) -> String {
    let members: Vec<_> = members.iter().map(|(name, value)| quoted(name) + ":" + value).collect();
    format!("{{{}}}", members.join(","))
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
        let text = "a\"b\\c\nd\u{1}\u{7f}é°🦀\u{85}\u{2028}";
        assert_eq!(written(|out| string(out, text)), r#""a\"b\\c\nd\u0001\u007fé°🦀\u0085\u2028""#);
    }

    #[test]
    fn every_character_is_written_alike_at_each_place_of_a_word() {
        for char in ('\0'..='\u{100}').chain(['\u{2028}']) {
            let alone = quoted(&char.to_string());
            for place in 0..16 {
                let (before, after) = "0123456789abcdef".split_at(place);
                let wanted = format!("\"{before}{}{after}\"", &alone[1..alone.len() - 1]);
                let text = format!("{before}{char}{after}");
                assert_eq!(quoted(&text), wanted);
                assert_eq!(string_len(&text), wanted.len());
            }
        }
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
}
