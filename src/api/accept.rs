//! Content negotiation: choosing a media type by the `Accept` header (RFC 9110, section 12.5.1).
//!
//! The header lists media ranges, such as `text/*;q=0.5`. The `q` is the range's weight, from 0
//! (not acceptable) to 1.

use crate::api::response::{EVENT_STREAM, JSON, OCTET_STREAM, PLAIN_TEXT, Response, TextFormat};

/// Weights are counted in thousandths.
const FULL_WEIGHT: u32 = 1000;

/// The media types that a body of raw values may be labelled with, best first. It gets the first
/// that its content fits. With none, it keeps the type of its representation.
pub type Labels = &'static [&'static str];

/// Fits every body.
pub const TEXT_OR_BYTES: Labels = &[PLAIN_TEXT, OCTET_STREAM];

/// The acceptable media type with the greatest weight. Of equal ones, the first in `available`.
pub fn preferred<'a>(accept: &str, available: &[&'a str]) -> Option<&'a str> {
    if matches!(accept, "" | "*/*") {
        return available.first().copied();
    }

    let mut best = None;
    let mut best_weight = 0;
    for &media_type in available {
        let weight = weight_of(media_type, accept);
        if weight > best_weight {
            best = Some(media_type);
            best_weight = weight;
        }
    }
    best
}

/// Whether the client prefers JSON to the route's usual media type. A client that accepts neither
/// gets the usual one instead of a 406, because k8s-gossipcar, the sidecar that this one can
/// replace, ignores `Accept`.
pub fn prefers_json(accept: &str, usual: &str) -> bool {
    preferred(accept, &[usual, JSON]) == Some(JSON)
}

/// The format that the client prefers. A client that accepts neither gets plain text.
pub fn text_format_or_plain(accept: &str) -> TextFormat {
    if prefers_json(accept, PLAIN_TEXT) { TextFormat::Json } else { TextFormat::Plain }
}

/// The format that the client prefers. A client that accepts neither gets a 406.
pub fn negotiate_text_format(accept: &str) -> Result<TextFormat, Response> {
    match preferred(accept, &[PLAIN_TEXT, JSON]) {
        Some(JSON) => Ok(TextFormat::Json),
        Some(_) => Ok(TextFormat::Plain),
        None => Err(Response::not_acceptable(&format!("{PLAIN_TEXT} and {JSON}"))),
    }
}

/// The labels for a single value.
pub fn acceptable_labels(accept: &str) -> Result<Labels, Response> {
    let accepts = |media_type| preferred(accept, &[media_type]).is_some();
    if accepts(OCTET_STREAM) {
        return Ok(labels_beside_bytes(accept));
    }

    match preferred(accept, &[JSON, PLAIN_TEXT]) {
        // A value that is not valid JSON may still be text.
        Some(JSON) if accepts(PLAIN_TEXT) => Ok(&[JSON, PLAIN_TEXT]),
        Some(JSON) => Ok(&[JSON]),
        Some(_) => Ok(&[PLAIN_TEXT]),
        None => Err(Response::not_acceptable(OCTET_STREAM)),
    }
}

/// The labels for a client that accepts raw bytes. Unless it prefers those, text is declared as
/// UTF-8, since a client that is told no charset guesses one.
pub fn labels_beside_bytes(accept: &str) -> Labels {
    if preferred(accept, TEXT_OR_BYTES) == Some(OCTET_STREAM) { &[] } else { TEXT_OR_BYTES }
}

/// Whether a media range has the parameter `values=false`.
pub fn declines_values(accept: &str) -> bool {
    accept.split([',', ';']).any(|part| part.trim().eq_ignore_ascii_case("values=false"))
}

/// Whether the client accepts plain text, but not raw bytes.
pub fn insists_on_text(accept: &str) -> bool {
    preferred(accept, &[OCTET_STREAM]).is_none() && preferred(accept, &[PLAIN_TEXT]).is_some()
}

/// Whether the client asks for a feed: it names the feed's type, and does not prefer `text/*`. A
/// client that merely accepts any text expects its response to end.
pub fn asks_for_feed(accept: &str) -> bool {
    let is_feed = |range: MediaRange| range.subtype.eq_ignore_ascii_case("event-stream");
    let is_named = accept.split(',').filter_map(MediaRange::parse).any(is_feed);

    is_named && preferred(accept, &[EVENT_STREAM, "text/*"]) == Some(EVENT_STREAM)
}

/// The weight of the most specific range that matches the media type. Malformed ranges are
/// ignored, and a header without any valid range accepts everything.
fn weight_of(media_type: &str, accept: &str) -> u32 {
    let without_parameters = media_type.split(';').next().unwrap_or_default();

    let mut ranges = accept.split(',').filter_map(MediaRange::parse).peekable();
    if ranges.peek().is_none() {
        return FULL_WEIGHT;
    }

    let matches =
        ranges.filter_map(|range| Some((range.specificity_for(without_parameters)?, range.weight)));
    matches.max().map_or(0, |(_, weight)| weight)
}

struct MediaRange<'a> {
    main_type: &'a str,
    subtype: &'a str,
    weight: u32,
}

/// How closely a range matches a media type, in ascending order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Specificity {
    /// `*/*`
    AnyType,
    /// `text/*`
    AnySubtype,
    /// `text/plain`
    Exact,
}

impl<'a> MediaRange<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let (main_type, subtype) = parts.next()?.split_once('/')?;

        let weight = match parts.find_map(|part| part.strip_prefix(['q', 'Q'])?.strip_prefix('=')) {
            Some(text) => parse_weight(text)?,
            None => FULL_WEIGHT,
        };
        Some(Self { main_type, subtype, weight })
    }

    /// `None` if the range does not include the media type.
    fn specificity_for(&self, media_type: &str) -> Option<Specificity> {
        let (main_type, subtype) = media_type.split_once('/')?;
        let has_same_main_type = self.main_type.eq_ignore_ascii_case(main_type);

        if has_same_main_type && self.subtype.eq_ignore_ascii_case(subtype) {
            Some(Specificity::Exact)
        } else if has_same_main_type && self.subtype == "*" {
            Some(Specificity::AnySubtype)
        } else if self.main_type == "*" && self.subtype == "*" {
            Some(Specificity::AnyType)
        } else {
            None
        }
    }
}

/// Parses `0.5` as 500. The leading zero is optional, because Java's HTTP client sends `.5`.
fn parse_weight(text: &str) -> Option<u32> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
    if decimals.len() > 3 || !decimals.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    // Padding the decimals to three digits, and dropping the point, multiplies by 1000.
    let weight = format!("0{whole}{decimals:0<3}").parse().ok()?;
    (weight <= FULL_WEIGHT).then_some(weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_representation_is_found() {
        for (accept, wanted) in [
            ("", Some(PLAIN_TEXT)),
            ("*/*", Some(PLAIN_TEXT)),
            ("text/plain", Some(PLAIN_TEXT)),
            ("application/json", Some(JSON)),
            ("Application/JSON; charset=utf-8", Some(JSON)),
            ("application/json, text/plain, */*", Some(PLAIN_TEXT)),
            ("application/json, */*;q=0.5", Some(JSON)),
            ("text/*;q=0.5, application/json;q=0.4", Some(PLAIN_TEXT)),
            ("text/plain;q=0, */*", Some(JSON)),
            ("application/*, text/plain;q=0.999", Some(JSON)),
            ("application/xml", None),
            ("text/plain;q=0", None),
            ("text/plain;Q=0, */*", Some(JSON)),
            ("text/html, image/gif, *; q=.2, */*; q=.2", Some(PLAIN_TEXT)),
            ("nonsense", Some(PLAIN_TEXT)),
            ("application/json;q=2", Some(PLAIN_TEXT)),
        ] {
            assert_eq!(preferred(accept, &[PLAIN_TEXT, JSON]), wanted, "{accept}");
        }
    }
}
