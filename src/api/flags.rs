//! Serves feature flags over the OpenFeature Remote Evaluation Protocol (OFREP).
//!
//! The requests come from the application's OpenFeature provider. A flag is a key under a
//! configured prefix. It has the same value for every user, so the sidecar ignores the evaluation
//! context in a request.

use crate::api::decoding::without_byte_order_mark;
use crate::api::json_input::Json;
use crate::api::preconditions::{ETag, Preconditions};
use crate::api::response::{JSON, Response};
use crate::core::store::{Entry, IndexedStore, WallTime};
use crate::text::body::{self, Allocate, BodyWriter, NeedsMemory};
use crate::text::encoding::Sink;
use crate::text::json;

/// Evaluates one flag. Its `key` is the prefix followed by its `name`, and has this `entry`.
pub fn evaluate(
    entry: Option<&Entry>,
    key: &str,
    name: &str,
    max_bytes: usize,
    allocate: Allocate<'_>,
) -> Result<Response, NeedsMemory> {
    let Some(entry) = entry else {
        let details = format!("the map has no key {key}");
        let write = |out: &mut BodyWriter| write_failure(out, name, "FLAG_NOT_FOUND", &details);
        let no_size_limit = usize::MAX;
        return respond(404, &write, no_size_limit, allocate);
    };

    let status = if entry.value().and_then(as_text).is_some() { 200 } else { 400 };
    respond(status, &|out| write_flag(out, name, entry), max_bytes, allocate)
}

/// Evaluates all flags. Pods that hold the same flags send the same ETag.
///
/// `inspect` sees each flag that is evaluated, perhaps more than once.
pub fn evaluate_all(
    store: IndexedStore<'_>,
    prefix: &str,
    preconditions: &Preconditions,
    inspect: &dyn Fn(&Entry),
    max_bytes: usize,
    allocate: Allocate<'_>,
    wall: WallTime,
) -> Result<Response, NeedsMemory> {
    let etag = Some(ETag::of_prefix(store, prefix, wall));
    if preconditions.client_has(etag) {
        return Ok(Response::not_modified(etag));
    }

    let write = |out: &mut BodyWriter| {
        out.push_str("{\"flags\":[");
        for (index, entry) in store.values(prefix, None, wall).enumerate() {
            if index > 0 {
                out.push_str(",");
            }
            inspect(entry);
            write_flag(out, &entry.key()[prefix.len()..], entry);

            // The response will be refused, so measuring the rest would only keep the store locked.
            if out.counted() > max_bytes {
                return;
            }
        }
        out.push_str("]}");
    };

    let mut response = respond(200, &write, max_bytes, allocate)?;
    if response.status == 200 {
        response.etag = etag;
    }
    Ok(response)
}

/// The response while this pod has not caught up. The error makes a provider fall back on the flags
/// that it has cached, or on the application's defaults. Serving a value from `DEFAULTS_DIR`
/// instead could be wrong: the other pods may hold a write that overrides it.
pub fn starting() -> Response {
    unavailable("starting: this pod has not caught up with the others")
}

/// A 500, because the protocol does not define a 503.
fn unavailable(details: &str) -> Response {
    let body = json::object(&[("errorDetails", json::quoted(details))]);
    Response { status: 500, ..Response::ok(JSON, body.into_bytes()) }
}

fn respond(
    status: u16,
    write: &dyn Fn(&mut BodyWriter),
    max_bytes: usize,
    allocate: Allocate<'_>,
) -> Result<Response, NeedsMemory> {
    let bytes = body::measure(write);
    if bytes > max_bytes {
        return Ok(unavailable("the response would be longer than twice MAX_VALUE_BYTES"));
    }

    let body = body::build(bytes, allocate, write)?;
    Ok(Response { status, ..Response::ok(JSON, body) })
}

/// The cure for a value that looks like a boolean or like JSON, but is served as a string. An
/// application that asks for that type gets its own default instead, so a kill switch does nothing.
pub fn cure_for_string(value: &[u8]) -> Option<&'static str> {
    let word = as_text(value)?.trim_ascii();

    if word.eq_ignore_ascii_case("yes") {
        Some("for a boolean, write on")
    } else if word.eq_ignore_ascii_case("no") {
        Some("for a boolean, write off")
    } else if is_meant_as_json(word) && Json::parse(word).is_err() {
        Some("for an object or a list, write valid JSON")
    } else {
        None
    }
}

/// The type in which a flag with this value is served, unless that is a string.
pub fn type_unless_string(value: &[u8]) -> Option<&'static str> {
    let text = as_text(value)?;
    if as_boolean(text).is_some() {
        return Some("a boolean");
    }

    let json = Json::parse(text).ok().filter(|json| providers_can_parse(*json))?;
    match json {
        _ if json.is_string() => None,
        _ if json.is_number() => Some("a number"),
        _ if json.is_null() => Some("null"),
        _ if json.is_array() => Some("a list"),
        _ => Some("an object"),
    }
}

/// Whether the text begins like an object or a list. After a comment or a code fence a bracket is
/// not enough, since INI files and Markdown have those too.
fn is_meant_as_json(text: &str) -> bool {
    let code = after_comments_and_fences(text);
    let Some(members) = code.strip_prefix(['{', '[']) else { return false };

    code.len() == text.len()
        || after_comments_and_fences(members).starts_with('"')
        || Json::parse(code.trim_end_matches(['`', '~'])).is_ok()
}

fn after_comments_and_fences(mut text: &str) -> &str {
    loop {
        text = text.trim_ascii_start();
        let after = |end| text.split_once(end).map_or("", |(_, rest)| rest);

        text = match text.as_bytes() {
            [b'/', b'*', ..] => after("*/"),
            [b'/', b'/', ..] | [b'#', ..] => after("\n"),
            // A fence may name its language.
            [b'`' | b'~', ..] => text[1..].trim_start_matches(char::is_alphanumeric),
            _ => return text,
        };
    }
}

fn as_text(value: &[u8]) -> Option<&str> {
    std::str::from_utf8(value).ok().map(without_byte_order_mark)
}

/// Text of several lines is a document, and keeps its last newline.
fn without_newline_of_single_line(text: &str) -> &str {
    let mut lines = text.lines();
    match (lines.next(), lines.next()) {
        (Some(line), None) => line,
        _ => text,
    }
}

fn write_flag(out: &mut BodyWriter, name: &str, entry: &Entry) {
    let Some(text) = entry.value().and_then(as_text) else {
        return write_failure(out, name, "PARSE_ERROR", "the value is not UTF-8");
    };

    out.push_str("{\"key\":");
    json::string(out, name);

    // The protocol makes the variant optional, but some providers require one.
    let variant = if entry.is_default() { "default" } else { "written" };
    write!(out, ",\"reason\":\"STATIC\",\"variant\":\"{variant}\"");

    write_value_member(out, text);
    out.push_str("}");
}

/// Case is ignored, since Python and .NET write `False`, and people write `OFF`.
fn as_boolean(text: &str) -> Option<bool> {
    // Values from files and from `echo` end with a newline.
    let word = text.trim_ascii();
    let spellings = [("on", true), ("off", false), ("true", true), ("false", false)];

    let (_, boolean) =
        spellings.iter().find(|(spelling, _)| word.eq_ignore_ascii_case(spelling))?;
    Some(*boolean)
}

/// Booleans and JSON keep their types, and any other text becomes a string.
fn write_value_member(out: &mut BodyWriter, text: &str) {
    if let Some(boolean) = as_boolean(text) {
        return write!(out, ",\"value\":{boolean}");
    }

    match Json::parse(text) {
        // The member is left out, which makes the application use its own default.
        Ok(json) if json.is_null() => {}
        Ok(json) if providers_can_parse(json) => write!(out, ",\"value\":{}", json.text()),
        _ => {
            out.push_str(",\"value\":");
            json::string(out, without_newline_of_single_line(text));
        }
    }
}

/// Some valid JSON would make a provider reject the whole response. The commit hash `12e4567`, for
/// example, reads as a number that is too large.
fn providers_can_parse(json: Json<'_>) -> bool {
    let is_too_large = json.is_number() && json.number().is_none();
    let is_invalid_string = json.is_string() && json.string().is_none();
    !is_too_large && !is_invalid_string
}

fn write_failure(out: &mut BodyWriter, name: &str, code: &str, details: &str) {
    out.push_str("{\"key\":");
    json::string(out, name);
    write!(out, ",\"errorCode\":\"{code}\",\"errorDetails\":");
    json::string(out, details);
    out.push_str("}");
}
