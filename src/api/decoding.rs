//! Decoding percent-encoded text (RFC 3986, section 2.1): paths, queries and forms.
//!
//! A query or a form consists of fields, `NAME=VALUE&NAME=VALUE`. In a field, `+` stands for a
//! space, as it does in k8s-gossipcar (another project, for which this sidecar is a replacement).
//! In a path, `+` is a plus sign.

use crate::api::response::Response;
use memchr::{memchr, memchr2};
use std::borrow::Cow;

#[derive(Clone, Copy, PartialEq, Eq)]
enum PlusSign {
    Literal,
    MeansSpace,
}

/// The name and value of each field, still encoded.
pub fn split_fields(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            let (field, after_field) = split_at_first(rest, b'&');
            rest = after_field;
            if !field.is_empty() {
                return Some(split_at_first(field, b'='));
            }
        }
        None
    })
}

/// What comes before and after an ASCII `delimiter`. Without one, all of the text comes before.
/// `str::split_once` takes three times as long.
pub fn split_at_first(text: &str, delimiter: u8) -> (&str, &str) {
    match memchr(delimiter, text.as_bytes()) {
        Some(index) => (&text[..index], &text[index + 1..]),
        None => (text, ""),
    }
}

/// Decodes a part of a path.
pub fn decode_path(text: &str) -> Result<Cow<'_, str>, Response> {
    decode_text(text, PlusSign::Literal)
}

/// Whether decoding would change a name, a value, or any of those in a query.
pub fn is_encoded_field(text: &str) -> bool {
    memchr2(b'%', b'+', text.as_bytes()).is_some()
}

/// Decodes the name or value of a field.
pub fn decode_field(text: &str) -> Result<Cow<'_, str>, Response> {
    decode_text(text, PlusSign::MeansSpace)
}

/// Decodes the value of a field that need not be UTF-8.
pub fn decode_binary_field(text: &str) -> Result<Vec<u8>, Response> {
    decode_bytes(text, PlusSign::MeansSpace)
}

/// Parses a number that consists of digits only. `str::parse` would also accept a sign.
#[inline]
pub fn parse_digits(digits: &[u8], radix: u32) -> Option<usize> {
    if digits.is_empty() {
        return None;
    }

    let mut number: usize = 0;
    for &digit in digits {
        let value = char::from(digit).to_digit(radix)?;
        number = number.checked_mul(radix as usize)?.checked_add(value as usize)?;
    }
    Some(number)
}

/// Tools on Windows begin a file with a byte order mark.
pub fn without_byte_order_mark(text: &str) -> &str {
    text.trim_prefix('\u{feff}')
}

fn decode_text(text: &str, plus_sign: PlusSign) -> Result<Cow<'_, str>, Response> {
    let is_encoded = match plus_sign {
        PlusSign::Literal => memchr(b'%', text.as_bytes()).is_some(),
        PlusSign::MeansSpace => is_encoded_field(text),
    };
    if !is_encoded {
        return Ok(Cow::Borrowed(text));
    }

    String::from_utf8(decode_bytes(text, plus_sign)?)
        .map(Cow::Owned)
        .map_err(|_| Response::problem(400, "a parameter is not UTF-8: encode its bytes as %XX"))
}

fn decode_bytes(text: &str, plus_sign: PlusSign) -> Result<Vec<u8>, Response> {
    let mut decoded = Vec::with_capacity(text.len());
    let mut input = text.bytes();
    while let Some(byte) = input.next() {
        decoded.push(match byte {
            b'+' if plus_sign == PlusSign::MeansSpace => b' ',
            b'%' => read_hex_byte(&mut input).ok_or_else(invalid_escape)?,
            other => other,
        });
    }
    Ok(decoded)
}

fn read_hex_byte(input: &mut std::str::Bytes<'_>) -> Option<u8> {
    let high = char::from(input.next()?).to_digit(16)?;
    let low = char::from(input.next()?).to_digit(16)?;
    Some((high * 16 + low) as u8)
}

fn invalid_escape() -> Response {
    let reason =
        "invalid percent-encoding: % must be followed by two hex digits; encode % itself as %25";
    Response::problem(400, reason)
}
