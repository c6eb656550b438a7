//! The headers that several routes read: preconditions and `Accept`.

use crate::api::accept::preferred;
use crate::api::head::Head;
use crate::api::preconditions::Preconditions;
use crate::api::response::{JSON, OCTET_STREAM, PLAIN_TEXT, Response, TextFormat};
use std::borrow::Cow;

/// `If-Match` and `If-None-Match`.
pub fn etag_preconditions(head: &Head<'_>) -> Result<Preconditions, Response> {
    let if_match = head.header("If-Match");
    let if_none_match = head.header("If-None-Match");

    Preconditions::parse(if_match.as_deref(), if_none_match.as_deref()).ok_or_else(|| {
        let reason = "If-Match and If-None-Match must be * or a comma-separated list of quoted \
                      versions, as in ETag";
        Response::problem(400, reason)
    })
}

/// `If-Match`, `If-None-Match` and `If-Unmodified-Since`.
///
/// A read ignores a malformed date, as RFC 9110 says. A write is refused instead, because it would
/// otherwise go through without the protection that the client asked for.
pub fn all_preconditions(head: &Head<'_>) -> Result<Preconditions, Response> {
    let mut preconditions = etag_preconditions(head)?;
    let Some(date) = head.header("If-Unmodified-Since") else { return Ok(preconditions) };

    let is_malformed = preconditions.set_unmodified_since(&date).is_none();
    if is_malformed && !head.is_get_or_head() {
        let reason = "If-Unmodified-Since must be a date as in Last-Modified";
        return Err(Response::problem(400, reason));
    }
    Ok(preconditions)
}

/// The `Accept` header; empty if there is none.
pub fn accept<'a>(head: &Head<'a>) -> Cow<'a, str> {
    head.header("Accept").unwrap_or_default()
}

/// Whether the client prefers JSON to the route's usual media type. A client that accepts neither
/// gets the usual one instead of a 406, because k8s-gossipcar, the sidecar that this one can
/// replace, ignores `Accept`.
pub fn prefers_json(head: &Head<'_>, usual: &str) -> bool {
    preferred(&accept(head), &[usual, JSON]) == Some(JSON)
}

/// The format that the client prefers. A client that accepts neither gets plain text.
pub fn text_format_or_plain(head: &Head<'_>) -> TextFormat {
    if prefers_json(head, PLAIN_TEXT) { TextFormat::Json } else { TextFormat::Plain }
}

/// The format that the client prefers. A client that accepts neither gets a 406.
pub fn negotiate_text_format(head: &Head<'_>) -> Result<TextFormat, Response> {
    match preferred(&accept(head), &[PLAIN_TEXT, JSON]) {
        Some(JSON) => Ok(TextFormat::Json),
        Some(_) => Ok(TextFormat::Plain),
        None => Err(Response::not_acceptable(&format!("{PLAIN_TEXT} and {JSON}"))),
    }
}

/// The media types that a value may be labelled with, best first. An empty list means that the
/// client accepts raw bytes, so that every value will do.
pub fn acceptable_labels(head: &Head<'_>) -> Result<Vec<&'static str>, Response> {
    let accept = accept(head);
    if preferred(&accept, &[OCTET_STREAM]).is_some() {
        return Ok(Vec::new());
    }

    let Some(best) = preferred(&accept, &[JSON, PLAIN_TEXT]) else {
        return Err(Response::not_acceptable(OCTET_STREAM));
    };
    // A value that is not valid JSON may still be text.
    let fallback = preferred(&accept, &[PLAIN_TEXT]).unwrap_or(best);
    Ok(vec![best, fallback])
}
