//! Feature flags, by the OpenFeature Remote Evaluation Protocol (OFREP).
//!
//! A flag is a key under a configured prefix, and has the same value for every user, so the
//! evaluation context in a request is not read. A *provider* is the OpenFeature library in the
//! application that sends these requests.

use crate::api::body::{self, Allocate, BodyWriter, NeedsMemory};
use crate::api::encoding::Sink;
use crate::api::etag::ETag;
use crate::api::json;
use crate::api::json_input::Json;
use crate::api::preconditions::Preconditions;
use crate::api::response::{JSON, Response};
use crate::core::store::{Entry, InOrder, Store};

/// Evaluates one flag. Its `key` is the prefix followed by its `name`.
pub fn evaluate(
    store: &Store,
    key: &str,
    name: &str,
    max_bytes: usize,
    allocate: Allocate<'_>,
    wall_ms: u64,
) -> Result<Response, NeedsMemory> {
    let Some(entry) = store.find(key, wall_ms) else {
        let details = format!("the map has no key {key}");
        let write = |out: &mut BodyWriter| write_failure(out, name, "FLAG_NOT_FOUND", &details);
        let no_size_limit = usize::MAX;
        return respond(404, &write, no_size_limit, allocate);
    };

    let status = if value_as_text(entry).is_some() { 200 } else { 400 };
    respond(status, &|out| write_flag(out, name, entry), max_bytes, allocate)
}

/// Evaluates all flags. Pods that hold the same flags send the same ETag.
pub fn evaluate_all(
    store: InOrder<'_>,
    prefix: &str,
    preconditions: &Preconditions,
    max_bytes: usize,
    allocate: Allocate<'_>,
    wall_ms: u64,
) -> Result<Response, NeedsMemory> {
    let etag = Some(ETag::of_prefix(store, prefix, wall_ms));
    if preconditions.client_has(etag) {
        return Ok(Response::not_modified(etag));
    }

    let write = |out: &mut BodyWriter| {
        out.push_str("{\"flags\":[");
        for (index, entry) in store.values(prefix, None, wall_ms).enumerate() {
            if index > 0 {
                out.push_str(",");
            }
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

/// The cure, `on` or `off`, for a value that looks like a boolean but is served as a string. An
/// application that asks for a boolean gets its own default instead, so a kill switch does nothing.
pub fn boolean_meant_by(value: &[u8]) -> Option<&'static str> {
    let word = without_byte_order_mark(value).trim_ascii();
    let is_boolean = matches!(word, b"on" | b"off" | b"true" | b"false");
    let is_like = |spelling: &str| word.eq_ignore_ascii_case(spelling.as_bytes());

    if is_boolean {
        None
    } else if ["on", "true", "yes"].into_iter().any(is_like) {
        Some("on")
    } else if ["off", "false", "no"].into_iter().any(is_like) {
        Some("off")
    } else {
        None
    }
}

fn value_as_text(entry: &Entry) -> Option<&str> {
    std::str::from_utf8(without_byte_order_mark(entry.value()?)).ok()
}

/// Editors on Windows begin a file with this mark.
fn without_byte_order_mark(value: &[u8]) -> &[u8] {
    value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value)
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
    let Some(text) = value_as_text(entry) else {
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

/// `on` and `off` become booleans, JSON keeps its type, and any other text becomes a string.
fn write_value_member(out: &mut BodyWriter, text: &str) {
    // Values from files and from `echo` end with a newline.
    match text.trim_ascii() {
        "on" => return out.push_str(",\"value\":true"),
        "off" => return out.push_str(",\"value\":false"),
        _ => {}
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
    let is_too_large = json.text().parse().is_ok_and(f64::is_infinite);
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
