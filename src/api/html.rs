//! Showing arbitrary text safely in HTML.

use crate::api::unprintable::is_invisible;

/// How much of a text was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Extent {
    Whole,
    Truncated,
}

/// Appends `text`, escaped for the content of an element or for a quoted attribute. Invisible
/// characters are spelled out, such as `\u{202e}`.
///
/// The text is truncated to `columns` characters as displayed. A column takes at most 5 bytes.
pub fn escape(out: &mut String, text: &str, columns: usize) -> Extent {
    let mut columns_left = columns;
    for char in text.chars() {
        let width = if is_invisible(char) { char.escape_default().len() } else { 1 };
        if width > columns_left {
            return Extent::Truncated;
        }
        columns_left -= width;

        match char {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&#34;"),
            '\'' => out.push_str("&#39;"),
            _ if is_invisible(char) => out.extend(char.escape_default()),
            _ => out.push(char),
        }
    }
    Extent::Whole
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(text: &str) -> String {
        let mut out = String::new();
        assert_eq!(escape(&mut out, text, usize::MAX), Extent::Whole);
        out
    }

    #[test]
    fn markup_is_escaped() {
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
            ("abc", 3, ("abc", Extent::Whole)),
            ("abcd", 3, ("abc", Extent::Truncated)),
            ("ab&&", 3, ("ab&amp;", Extent::Truncated)),
            ("ab\u{1}", 7, (r"ab\u{1}", Extent::Whole)),
            ("ab\u{1}", 6, ("ab", Extent::Truncated)),
            ("🦀🦀", 1, ("🦀", Extent::Truncated)),
            ("", 0, ("", Extent::Whole)),
        ] {
            let mut out = String::new();
            let extent = escape(&mut out, text, columns);
            assert_eq!((&*out, extent), wanted, "{text:?} in {columns}");
        }
    }

    #[test]
    fn a_column_takes_five_bytes_at_most() {
        let mut out = String::new();
        for char in '\0'..=char::MAX {
            out.clear();
            let is_whole = escape(&mut out, char.encode_utf8(&mut [0; 4]), 1) == Extent::Whole;

            assert!(out.len() <= 5 && is_whole != out.is_empty(), "{char:?}: {out}");
            assert!(is_whole || is_invisible(char));
        }
    }
}
