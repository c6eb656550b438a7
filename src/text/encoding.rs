//! Helpers for writing text: the [`Sink`] that receives it, a formatter for a number of keys, and
//! three ways to show bytes as text (their valid UTF-8, percent-encoding and base64).

use std::fmt;

/// A destination for text. Unlike [`fmt::Write`] it cannot fail, so `write!` returns nothing.
pub trait Sink {
    fn push_str(&mut self, text: &str);

    fn write_fmt(&mut self, text: fmt::Arguments<'_>);

    /// Appends the `len` bytes that `write` produces. A sink that only measures counts `len` and
    /// does not call `write`, which saves the cost of producing the text.
    fn push_lazily(&mut self, len: usize, write: &dyn Fn(&mut dyn Sink));
}

impl Sink for String {
    fn push_str(&mut self, text: &str) {
        *self += text;
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) {
        let _ = fmt::write(self, text);
    }

    fn push_lazily(&mut self, _len: usize, write: &dyn Fn(&mut dyn Sink)) {
        write(self);
    }
}

/// Percent-encodes all but the unreserved characters (RFC 3986, section 2.3).
pub fn percent_encode(out: &mut dyn Sink, bytes: impl AsRef<[u8]>) {
    write_percent_encoded(out, bytes.as_ref(), false);
}

/// Percent-encodes a key for people to read and to search. It keeps `/`, `:` and `@`, which mean
/// nothing else in a path, in a query or to a shell.
pub fn percent_encode_readably(out: &mut dyn Sink, key: &str) {
    // An HTTP client would shorten the path `/map/a/../b`, and so name another key.
    let is_dot_segment = |segment: &[u8]| matches!(segment, b"." | b"..");
    let has_dot_segment = key.as_bytes().split(|&byte| byte == b'/').any(is_dot_segment);

    write_percent_encoded(out, key.as_bytes(), !has_dot_segment);
}

fn write_percent_encoded(out: &mut dyn Sink, mut rest: &[u8], keeps_separators: bool) {
    let is_plain =
        |byte: u8| is_unreserved(byte) || (keeps_separators && matches!(byte, b'/' | b':' | b'@'));
    loop {
        let plain_len = rest.iter().take_while(|byte| is_plain(**byte)).count();
        let (plain, after_plain) = rest.split_at(plain_len);
        out.push_str(std::str::from_utf8(plain).expect("plain characters are ASCII"));

        let Some((reserved, after_reserved)) = after_plain.split_first() else { return };
        out.push_lazily("%00".len(), &|out| write!(out, "%{reserved:02X}"));
        rest = after_reserved;
    }
}

// Otherwise each byte costs a call, which makes a listing of keys a tenth slower.
#[inline(always)]
fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~')
}

/// Base64 with padding (RFC 4648, section 4).
pub mod base64 {
    use super::Sink;
    use base64::Engine;
    use base64::display::Base64Display;
    use base64::engine::general_purpose::STANDARD;

    pub fn encode(out: &mut dyn Sink, bytes: &[u8]) {
        let encoded_len = bytes.len().div_ceil(3) * 4;
        out.push_lazily(encoded_len, &|out| {
            write!(out, "{}", Base64Display::new(bytes, &STANDARD));
        });
    }

    /// Accepts the canonical encoding only.
    pub fn decode(text: &str) -> Option<Vec<u8>> {
        STANDARD.decode(text).ok()
    }
}

/// The whole characters within the first `max_bytes` of a value; `None` if those are not UTF-8.
pub fn leading_text(value: &[u8], max_bytes: usize) -> Option<&str> {
    let beginning = &value[..value.len().min(max_bytes)];
    let error = match std::str::from_utf8(beginning) {
        Ok(text) => return Some(text),
        Err(error) => error,
    };

    let has_split_character = error.error_len().is_none() && beginning.len() < value.len();
    if has_split_character { leading_text(value, error.valid_up_to()) } else { None }
}

/// "1 key" or "2 keys".
pub fn format_key_count(count: usize) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

#[cfg(test)]
mod tests {
    use super::base64::{decode, encode};
    use crate::text::body::measure;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::fixed_seed(256))]

        #[test]
        fn base64_round_trips_and_is_measured_exactly(
            bytes in prop::collection::vec(any::<u8>(), 0..500)
        ) {
            let mut text = String::new();
            encode(&mut text, &bytes);

            prop_assert_eq!(text.len(), measure(&|out| encode(out, &bytes)));
            prop_assert_eq!(decode(&text), Some(bytes));
        }
    }

    #[test]
    fn only_canonical_base64_is_decoded() {
        for (text, bytes) in [
            ("", ""),
            ("Zg==", "f"),
            ("Zm8=", "fo"),
            ("Zm9v", "foo"),
            ("Zm9vYg==", "foob"),
            ("Zm9vYmE=", "fooba"),
            ("Zm9vYmFy", "foobar"),
        ] {
            assert_eq!(decode(text).as_deref(), Some(bytes.as_bytes()), "{text}");

            let mut encoded = String::new();
            encode(&mut encoded, bytes.as_bytes());
            assert_eq!(encoded, text);
        }

        for text in [
            "A", "AA", "AAA", "A===", "====", "=", "A*==", "Zm9vZ===", "Zh==", "Zm9=", "Zg==Zg==",
            " Zg=", "Zg-_",
        ] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}
