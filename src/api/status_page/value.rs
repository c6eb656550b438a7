//! A whole value on the status page: text as it is, JSON indented, and other bytes as a hex dump.

use super::text::{MAX_HTML_BYTES, escape_char};
use crate::api::json_input::Json;
use crate::text::encoding::{Sink, leading_text};

const DUMP_LINES: usize = 16;
const DUMP_LINE_BYTES: usize = 16;

const INDENT: &str = "  ";

/// Deeper levels of JSON are not indented further, or a few brackets could fill the page.
const MAX_INDENTS: usize = 16;

#[derive(PartialEq, Eq)]
pub enum Shown {
    AsText,
    AsDump,
}

/// Appends a value. Text is cut once the page is longer than `max_page_len`, and a remark says so.
pub fn write_value(out: &mut String, value: &[u8], max_page_len: usize) -> Shown {
    // More would never be shown, so it is not even read.
    let Some(text) = leading_text(value, MAX_HTML_BYTES) else {
        write_dump(out, value);
        return Shown::AsDump;
    };
    let is_whole = text.len() == value.len();
    let mut json = is_json(text, is_whole).then(JsonLayout::default);

    // A browser drops one line break behind this tag, which must not be the value's own.
    out.push_str("<pre>\n");
    let mut chars = text.chars();
    while out.len() <= max_page_len {
        let Some(char) = chars.next() else { break };
        match &mut json {
            Some(json) => json.write(out, char),
            None if matches!(char, '\n' | '\t') => out.push(char),
            None => escape_char(out, char),
        }
    }

    let shown_bytes = text.len() - chars.as_str().len();
    end_block(out, value.len(), shown_bytes);
    Shown::AsText
}

/// Whether a text is JSON or, if it is only the beginning of a value, JSON as far as it goes.
fn is_json(text: &str, is_whole: bool) -> bool {
    match Json::parse(text) {
        Ok(json) => is_whole && (json.is_object() || json.is_array()),
        Err(error) => !is_whole && error.is_eof() && text.trim_start().starts_with(['{', '[']),
    }
}

/// Lays valid JSON out, one character at a time. Only the space between tokens changes, so numbers
/// keep their digits and members their order.
#[derive(Default)]
struct JsonLayout {
    depth: usize,
    position: JsonPosition,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum JsonPosition {
    #[default]
    OutsideString,
    /// Right behind `{` or `[`, where the next token tells whether a new line is needed.
    AfterOpening,
    InString,
    AfterBackslash,
}

impl JsonLayout {
    fn write(&mut self, out: &mut String, char: char) {
        self.position = match (self.position, char) {
            (JsonPosition::InString, '"') => JsonPosition::OutsideString,
            (JsonPosition::InString, '\\') => JsonPosition::AfterBackslash,
            (JsonPosition::InString | JsonPosition::AfterBackslash, _) => JsonPosition::InString,
            _ if char.is_ascii_whitespace() => return,
            _ => return self.write_outside_string(out, char),
        };
        escape_char(out, char);
    }

    fn write_outside_string(&mut self, out: &mut String, char: char) {
        let is_closing = matches!(char, '}' | ']');
        if is_closing {
            self.depth = self.depth.saturating_sub(1);
        }

        // The contents of brackets get lines of their own, but `{}` and `[]` stay together.
        let is_after_opening = self.position == JsonPosition::AfterOpening;
        if is_after_opening != is_closing {
            self.begin_line(out);
        }
        escape_char(out, char);

        self.position = JsonPosition::OutsideString;
        match char {
            '{' | '[' => {
                self.depth += 1;
                self.position = JsonPosition::AfterOpening;
            }
            '"' => self.position = JsonPosition::InString,
            ',' => self.begin_line(out),
            ':' => out.push(' '),
            _ => {}
        }
    }

    fn begin_line(&self, out: &mut String) {
        out.push('\n');
        for _ in 0..self.depth.min(MAX_INDENTS) {
            out.push_str(INDENT);
        }
    }
}

/// Appends the first bytes as `hexdump -C` shows them: the offset, hex digits, and ASCII.
fn write_dump(out: &mut String, value: &[u8]) {
    let shown = &value[..value.len().min(DUMP_LINES * DUMP_LINE_BYTES)];

    out.push_str("<p>This is not UTF-8.</p>\n<pre class=dump>\n");
    for (number, line) in shown.chunks(DUMP_LINE_BYTES).enumerate() {
        write!(out, "<i>{:04x}</i> ", number * DUMP_LINE_BYTES);
        for column in 0..DUMP_LINE_BYTES {
            match line.get(column) {
                Some(byte) => write!(out, " {byte:02x}"),
                None => out.push_str("   "),
            }
        }

        out.push_str("  ");
        for &byte in line {
            escape_char(out, if matches!(byte, b' '..=b'~') { byte.into() } else { '.' });
        }
        out.push('\n');
    }

    end_block(out, value.len(), shown.len());
}

fn end_block(out: &mut String, value_bytes: usize, shown_bytes: usize) {
    if value_bytes == 0 {
        out.push_str("<i>empty</i>");
    }
    out.push_str("</pre>\n");

    if shown_bytes < value_bytes {
        writeln!(out, "<p class=a>Cut after {shown_bytes} of {value_bytes} bytes.</p>");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text in the block, with its quotes unescaped, and what follows the block.
    fn shown(value: &[u8], max_page_len: usize) -> (String, String) {
        let mut out = String::new();
        write_value(&mut out, value, max_page_len);

        let (_, rest) = out.split_once("<pre").expect("there is a block");
        let (_, rest) = rest.split_once(">\n").expect("its tag ends");
        let (block, remark) = rest.split_once("</pre>\n").expect("the block ends");
        (block.replace("&#34;", "\""), remark.to_owned())
    }

    fn block(value: &str) -> String {
        shown(value.as_bytes(), usize::MAX).0
    }

    #[test]
    fn json_is_indented_and_keeps_its_numbers_strings_and_order() {
        let json =
            r#" {"z":1.50,"a" : [1e3,12345678901234567890123,{ },[]],"s":"a, \"[b]\": \\","z":0}"#;
        let indented = r#"{
  "z": 1.50,
  "a": [
    1e3,
    12345678901234567890123,
    {},
    []
  ],
  "s": "a, \"[b]\": \\",
  "z": 0
}"#;
        assert_eq!(block(json), indented);
    }

    #[test]
    fn other_text_keeps_its_lines_and_shows_what_is_invisible() {
        for text in ["{\"a\": 1", "[1,2] and more", " 1 ", "\n\ta,\n  b\n"] {
            assert_eq!(block(text), text);
        }
        assert_eq!(block("<b>\r\n\u{202e}"), "&lt;b&gt;\\r\n\\u{202e}");
        assert_eq!(block(""), "<i>empty</i>");
    }

    #[test]
    fn a_large_value_is_cut_and_says_where() {
        let json = format!("[{}1]", "1,".repeat(MAX_HTML_BYTES));
        let (block, remark) = shown(json.as_bytes(), 15);

        assert_eq!(block, "[\n  1,\n  1");
        assert!(remark.contains(&format!("Cut after 4 of {} bytes", json.len())), "{remark}");
    }

    #[test]
    fn other_bytes_are_dumped() {
        let (block, remark) = shown(b"\xff<0123456789abcd\0e", usize::MAX);
        let lines = [
            "<i>0000</i>  ff 3c 30 31 32 33 34 35 36 37 38 39 61 62 63 64  .&lt;0123456789abcd",
            "<i>0010</i>  00 65                                            .e",
        ];
        assert_eq!((block.lines().collect(), &*remark), (lines.to_vec(), ""));

        assert!(shown(&[0xff; 257], usize::MAX).1.contains("Cut after 256 of 257 bytes"));
    }
}
