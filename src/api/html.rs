//! Showing arbitrary bytes safely in HTML.

use crate::api::encoding::Sink;

/// How much of a key or value an [`Excerpt`] keeps.
const MAX_KEPT_BYTES: usize = 256;

/// How many bytes of binary data are shown.
const MAX_HEX_BYTES: usize = 12;

/// Escapes `text` for element content or a quoted attribute, truncated to `columns` of at most 5
/// bytes each. Returns whether all of it fitted. Invisible characters are spelled out.
pub fn escape(out: &mut String, text: &str, columns: usize) -> bool {
    let mut left = columns;
    for char in text.chars() {
        let width = if is_hidden(char) { char.escape_default().len() } else { 1 };
        if width > left {
            return false;
        }
        left -= width;
        match char {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&#34;"),
            '\'' => out.push_str("&#39;"),
            _ if is_hidden(char) => out.extend(char.escape_default()),
            _ => out.push(char),
        }
    }
    true
}

/// Control, zero-width and bidirectional formatting characters.
fn is_hidden(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(char, '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{e0000}'..='\u{e007f}')
}

/// A human-readable size.
pub fn size(bytes: u64) -> String {
    let (unit_bytes, unit): (u64, _) = match bytes {
        0..1024 => return format!("{bytes} B"),
        1024..1_048_576 => (1024, "KiB"),
        _ => (1_048_576, "MiB"),
    };
    let rounded = bytes.saturating_add(unit_bytes.div_ceil(20));
    format!("{}.{} {unit}", rounded / unit_bytes, rounded % unit_bytes * 10 / unit_bytes)
}

/// The beginning of a key or value.
pub struct Excerpt {
    first: Box<[u8]>,
    /// The size of the whole.
    bytes: usize,
}

impl Excerpt {
    pub fn of(whole: &[u8]) -> Self {
        let first = &whole[..whole.len().min(MAX_KEPT_BYTES)];
        Self { first: first.into(), bytes: whole.len() }
    }

    /// The excerpt as UTF-8, ignoring a last character that truncation has split.
    fn text(&self) -> Option<&str> {
        let is_cut = self.bytes > self.first.len();
        match std::str::from_utf8(&self.first) {
            Ok(text) => Some(text),
            Err(error) if is_cut && error.error_len().is_none() => {
                std::str::from_utf8(&self.first[..error.valid_up_to()]).ok()
            }
            Err(_) => None,
        }
    }

    /// Appends the excerpt, and the full size if it is truncated. Remarks are set in `<i>`, which
    /// escaped text cannot imitate.
    pub fn write(&self, out: &mut String, columns: usize) {
        let is_whole = match self.text() {
            Some("") => return out.push_str("<i>empty</i>"),
            Some(text) => escape(out, text, columns) && self.bytes == self.first.len(),
            None => {
                out.push_str("<i>not UTF-8:</i>");
                for byte in self.first.iter().take(MAX_HEX_BYTES) {
                    write!(out, " {byte:02x}");
                }
                self.bytes <= MAX_HEX_BYTES
            }
        };
        if !is_whole {
            write!(out, "… <i>{}</i>", size(self.bytes as u64));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(text: &str) -> String {
        let mut out = String::new();
        assert!(escape(&mut out, text, usize::MAX));
        out
    }

    fn shown(whole: &[u8]) -> String {
        let mut out = String::new();
        Excerpt::of(whole).write(&mut out, 20);
        out
    }

    #[test]
    fn nothing_leaves_its_place() {
        assert_eq!(
            escaped("<script>alert('1' & \"2\")</script>"),
            "&lt;script&gt;alert(&#39;1&#39; &amp; &#34;2&#34;)&lt;/script&gt;"
        );
        assert_eq!(escaped("é🦀 naïve"), "é🦀 naïve");
    }

    #[test]
    fn what_cannot_be_seen_is_escaped() {
        assert_eq!(escaped("a\r\n\t\0\u{1b}b"), r"a\r\n\t\u{0}\u{1b}b");
        assert_eq!(escaped("\u{7f}\u{85}\u{9f}\u{2028}"), r"\u{7f}\u{85}\u{9f}\u{2028}");
        assert_eq!(escaped("evil\u{202e}txt.exe\u{2066}"), r"evil\u{202e}txt.exe\u{2066}");
        assert_eq!(escaped("\u{feff}\u{200b}\u{e0041}"), r"\u{feff}\u{200b}\u{e0041}");
    }

    #[test]
    fn a_text_is_cut_between_characters_and_never_within_an_escape() {
        for (text, columns, wanted) in [
            ("abc", 3, ("abc", true)),
            ("abcd", 3, ("abc", false)),
            ("ab&&", 3, ("ab&amp;", false)),
            ("ab\u{1}", 7, (r"ab\u{1}", true)),
            ("ab\u{1}", 6, ("ab", false)),
            ("🦀🦀", 1, ("🦀", false)),
            ("", 0, ("", true)),
        ] {
            let mut out = String::new();
            let is_whole = escape(&mut out, text, columns);
            assert_eq!((&*out, is_whole), wanted, "{text:?} in {columns}");
        }
    }

    #[test]
    fn a_column_takes_five_bytes_at_most() {
        let mut out = String::new();
        for char in '\0'..=char::MAX {
            out.clear();
            let is_whole = escape(&mut out, char.encode_utf8(&mut [0; 4]), 1);
            assert!(out.len() <= 5 && is_whole != out.is_empty(), "{char:?}: {out}");
            assert!(is_whole || is_hidden(char));
        }
    }

    #[test]
    fn any_bytes_are_shown_with_what_is_left_out() {
        assert_eq!(shown(b""), "<i>empty</i>");
        assert_eq!(shown(b"<b>"), "&lt;b&gt;");
        assert_eq!(shown(&[b'x'; 2048]), format!("{}… <i>2.0 KiB</i>", "x".repeat(20)));
        assert_eq!(shown(b"\xff\0<"), "<i>not UTF-8:</i> ff 00 3c");
        assert_eq!(
            shown(&[0xfe; 2 << 20]),
            format!("<i>not UTF-8:</i>{}… <i>2.0 MiB</i>", " fe".repeat(12))
        );
        // The last character that is kept is incomplete, and so the value is text all the same …
        let text = format!("a{}", "é".repeat(200));
        assert_eq!(shown(text.as_bytes()), format!("a{}… <i>401 B</i>", "é".repeat(19)));
        // … unless its own end is.
        assert_eq!(shown(b"a\xc3"), "<i>not UTF-8:</i> 61 c3");
    }
}
