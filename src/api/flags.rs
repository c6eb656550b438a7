//! Feature flags, by the OpenFeature Remote Evaluation Protocol (OFREP).
//!
//! A flag is a key under a prefix. There is no targeting, so the context in a request is not read.

use crate::api::encoding::{Allocate, BodyWriter, Sink, fill, measure};
use crate::api::json;
use crate::api::json_input::Json;
use crate::api::preconditions::{ETag, Preconditions};
use crate::api::response::{JSON, NeedsMemory, Response};
use crate::core::store::{Entry, InOrder, Store};

/// The response to the evaluation of one flag.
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
        return respond(404, &write, usize::MAX, allocate);
    };

    let status = if text_of(entry).is_some() { 200 } else { 400 };
    respond(status, &|out| write_flag(out, name, entry), max_bytes, allocate)
}

/// The response to the evaluation of all flags. Its ETag is the same on all pods that have the same.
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
            out.push_str(if index > 0 { "," } else { "" });
            write_flag(out, &entry.key()[prefix.len()..], entry);

            // It will be refused anyway, and the store is locked.
            if out.counted() > max_bytes {
                return;
            }
        }
        out.push_str("]}");
    };
    let response = respond(200, &write, max_bytes, allocate)?;
    Ok(Response { etag: etag.filter(|_| response.status == 200), ..response })
}

/// Makes a provider use the application's default, or the flags that it has. A default of ours might be
/// one that the other pods have overridden.
pub fn starting() -> Response {
    unavailable("starting: this pod has not caught up with the others")
}

/// The protocol has no 503.
fn unavailable(details: &str) -> Response {
    let body = json::object(&[("errorDetails", json::quoted(details))]);
    Response { status: 500, ..Response::text(body, true) }
}

fn respond(
    status: u16,
    write: &dyn Fn(&mut BodyWriter),
    max_bytes: usize,
    allocate: Allocate<'_>,
) -> Result<Response, NeedsMemory> {
    let bytes = measure(write);
    if bytes > max_bytes {
        return Ok(unavailable("the response would be longer than twice MAX_VALUE_BYTES"));
    }

    let body = fill(allocate(bytes).ok_or(NeedsMemory { bytes })?, write);
    Ok(Response { status, ..Response::ok(JSON, body) })
}

fn text_of(entry: &Entry) -> Option<&str> {
    std::str::from_utf8(entry.value()?).ok()
}

fn write_flag(out: &mut BodyWriter, name: &str, entry: &Entry) {
    let Some(text) = text_of(entry) else {
        return write_failure(out, name, "PARSE_ERROR", "the value is not UTF-8");
    };

    out.push_str("{\"key\":");
    json::string(out, name);

    // Some providers need a variant.
    let variant = if entry.is_default() { "default" } else { "written" };
    write!(out, ",\"reason\":\"STATIC\",\"variant\":\"{variant}\"");

    // Files and `echo` end with a newline, which JSON ignores as well.
    match (text.trim_ascii(), Json::parse(text).ok().filter(is_readable)) {
        ("on", _) => out.push_str(",\"value\":true"),
        ("off", _) => out.push_str(",\"value\":false"),
        // Without a value, the application's default applies.
        (_, Some(json)) if json.is_null() => {}
        (_, Some(json)) => write!(out, ",\"value\":{}", json.text()),
        (_, None) => {
            out.push_str(",\"value\":");
            json::string(out, text);
        }
    }
    out.push_str("}");
}

/// A provider would refuse all flags for one such as the commit `12e4567`, which is too large a number.
fn is_readable(json: &Json<'_>) -> bool {
    let is_too_large = json.text().parse().is_ok_and(f64::is_infinite);
    !is_too_large && (!json.is_string() || json.string().is_some())
}

fn write_failure(out: &mut BodyWriter, name: &str, code: &str, details: &str) {
    out.push_str("{\"key\":");
    json::string(out, name);
    write!(out, ",\"errorCode\":\"{code}\",\"errorDetails\":");
    json::string(out, details);
    out.push_str("}");
}
