//! Formats text for the status page: escapes arbitrary text and bytes for HTML.

use crate::api::pod_names::PodNames;
use crate::core::store::{Timestamp, Version};
use crate::text::encoding::{Sink, leading_text};
use crate::text::units::{readable_duration, readable_size};
use crate::text::unprintable::is_invisible;
use std::time::{Duration, UNIX_EPOCH};

/// The longest page, and the memory that is reserved for each.
pub const MAX_HTML_BYTES: usize = 64 * 1024;

/// How much of the name of a key, a folder, a pod or a group is shown in a list.
pub const NAME_COLUMNS: usize = 64;

/// Stands in for the keys of a pod that is starting.
pub const NOT_CAUGHT_UP: &str = "<p>This pod has not caught up with its peers yet.</p>\n";

/// How many bytes of binary data an excerpt shows.
const MAX_HEX_BYTES: usize = 12;

/// Appends `text`, escaped for the content of an element or for a quoted attribute. Invisible
/// characters are spelled out, such as `\u{202e}`.
///
/// The text is truncated to `columns` characters as displayed. A column takes at most 5 bytes.
/// Returns whether all of it has fitted.
pub fn escape(out: &mut String, text: &str, columns: usize) -> bool {
    let mut columns_left = columns;
    for char in text.chars() {
        let width = if is_spelled_out(char) { char.escape_default().len() } else { 1 };
        if width > columns_left {
            return false;
        }

        columns_left -= width;
        escape_char(out, char);
    }
    true
}

pub fn escape_char(out: &mut String, char: char) {
    match char {
        '&' => out.push_str("&amp;"),
        '<' => out.push_str("&lt;"),
        '>' => out.push_str("&gt;"),
        '"' => out.push_str("&#34;"),
        '\'' => out.push_str("&#39;"),
        _ if is_spelled_out(char) => out.extend(char.escape_default()),
        _ => out.push(char),
    }
}

fn is_spelled_out(char: char) -> bool {
    // The first test settles nearly all characters, and is much cheaper than the second.
    !char.is_ascii_graphic() && is_invisible(char)
}

/// Appends a key or a part of it. Here and elsewhere the page's own remarks are set in `<i>`, which
/// escaped text cannot imitate.
pub fn write_name(out: &mut String, name: &str, columns: usize) {
    if name.is_empty() {
        out.push_str("<i>no name</i>");
    } else if !escape(out, name, columns) {
        out.push_str("<i>…</i>");
    }
}

/// Appends the beginning of a value, followed by its size if anything is left out.
pub fn write_excerpt(out: &mut String, value: &[u8], columns: usize) {
    let has_fitted = match leading_text(value, columns * size_of::<char>()) {
        Some("") => return out.push_str("<i>empty</i>"),
        Some(text) => escape(out, text, columns) && text.len() == value.len(),
        None => {
            out.push_str("<i>not UTF-8:</i>");
            for byte in value.iter().take(MAX_HEX_BYTES) {
                write!(out, " {byte:02x}");
            }
            value.len() <= MAX_HEX_BYTES
        }
    };

    if !has_fitted {
        write!(out, "… <i>{}</i>", readable_size(value.len() as u64));
    }
}

/// Names the pod that a sidecar's id belongs to. Such a name needs no escaping.
pub fn pod_name(node: u32, own_node: Option<u32>, names: &PodNames) -> String {
    match names.get(node) {
        Some(name) => name.to_owned(),
        None if own_node == Some(node) => "this pod".to_owned(),
        None => format!("{node:08x}"),
    }
}

/// Appends a list of labels with their facts.
pub fn write_facts(out: &mut String, facts: &[(&str, String)]) {
    out.push_str("<dl>");
    for (label, fact) in facts {
        write!(out, "<div><dt>{label}</dt><dd>");
        escape(out, fact, NAME_COLUMNS);
        out.push_str("</dd></div>");
    }
    out.push_str("</dl>\n");
}

/// How long ago an entry was written. A backup does not know that of its values.
pub fn readable_age(version: Version, now: Timestamp) -> String {
    if version.is_backfill() {
        return "restored".to_owned();
    }
    readable_duration(now.ms_since(version.timestamp()))
}

/// A point in time as the log writes it, such as `2026-03-01T12:00:00.123Z`.
pub fn readable_time(time: Timestamp) -> String {
    let since_1970 = Duration::from_millis(time.unix_ms());
    humantime::format_rfc3339_millis(UNIX_EPOCH + since_1970).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(text: &str) -> String {
        let mut out = String::new();
        assert!(escape(&mut out, text, usize::MAX));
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
            ("abc", 3, ("abc", true)),
            ("abcd", 3, ("abc", false)),
            ("ab&&", 3, ("ab&amp;", false)),
            ("ab\u{1}", 7, (r"ab\u{1}", true)),
            ("ab\u{1}", 6, ("ab", false)),
            ("🦀🦀", 1, ("🦀", false)),
            ("", 0, ("", true)),
        ] {
            let mut out = String::new();
            let has_fitted = escape(&mut out, text, columns);
            assert_eq!((&*out, has_fitted), wanted, "{text:?} in {columns}");
        }
    }

    #[test]
    fn a_column_takes_five_bytes_at_most() {
        let mut out = String::new();
        for char in '\0'..=char::MAX {
            out.clear();
            let is_whole = escape(&mut out, char.encode_utf8(&mut [0; 4]), 1);

            assert!(out.len() <= 5 && is_whole != out.is_empty(), "{char:?}: {out}");
            assert!(is_whole || is_invisible(char));
        }
    }

    fn shown(whole: &[u8]) -> String {
        let mut out = String::new();
        write_excerpt(&mut out, whole, 20);
        out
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
    }

    #[test]
    fn a_value_is_text_if_only_its_excerpt_ends_within_a_character() {
        let text = format!("a{}", "é".repeat(200));
        assert_eq!(shown(text.as_bytes()), format!("a{}… <i>401 B</i>", "é".repeat(19)));

        // Here the value itself ends within a character.
        assert_eq!(shown(b"a\xc3"), "<i>not UTF-8:</i> 61 c3");
    }
}
