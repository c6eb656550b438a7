//! The beginning of a key or value, copied out of the store to be shown on the status page.

use super::units::readable_size;
use crate::api::encoding::Sink;
use crate::api::html::{Extent, escape};

/// How much of a key or value an [`Excerpt`] keeps.
pub const MAX_KEPT_BYTES: usize = 256;

/// How many bytes of binary data are shown.
const MAX_HEX_BYTES: usize = 12;

pub struct Excerpt {
    beginning: Box<[u8]>,
    whole_len: usize,
}

impl Excerpt {
    pub fn of(whole: &[u8]) -> Self {
        let beginning = &whole[..whole.len().min(MAX_KEPT_BYTES)];
        Self { beginning: beginning.into(), whole_len: whole.len() }
    }

    /// All the bytes, if none were left out.
    pub fn whole(&self) -> Option<&[u8]> {
        (!self.is_partial()).then_some(&self.beginning)
    }

    /// Appends the excerpt as HTML, followed by the full size if anything is left out. The page's
    /// own remarks are set in `<i>`, which escaped text cannot imitate.
    pub fn write(&self, out: &mut String, columns: usize) {
        let extent = match self.text() {
            Some("") => return out.push_str("<i>empty</i>"),
            Some(text) => escape(out, text, columns),
            None => self.write_hex(out),
        };

        if extent == Extent::Truncated || self.is_partial() {
            write!(out, "… <i>{}</i>", readable_size(self.whole_len as u64));
        }
    }

    fn write_hex(&self, out: &mut String) -> Extent {
        out.push_str("<i>not UTF-8:</i>");
        for byte in self.beginning.iter().take(MAX_HEX_BYTES) {
            write!(out, " {byte:02x}");
        }
        if self.whole_len <= MAX_HEX_BYTES { Extent::Whole } else { Extent::Truncated }
    }

    /// The excerpt as UTF-8, without a last character that was split by taking the excerpt.
    fn text(&self) -> Option<&str> {
        let error = match std::str::from_utf8(&self.beginning) {
            Ok(text) => return Some(text),
            Err(error) => error,
        };

        let ends_within_character = error.error_len().is_none();
        if ends_within_character && self.is_partial() {
            std::str::from_utf8(&self.beginning[..error.valid_up_to()]).ok()
        } else {
            None
        }
    }

    fn is_partial(&self) -> bool {
        self.beginning.len() < self.whole_len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(whole: &[u8]) -> String {
        let mut out = String::new();
        Excerpt::of(whole).write(&mut out, 20);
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
