//! Routing: the head of a request in, an [`Operation`] or a 4xx response out.
//!
//! This file chooses a route by path and method. `reads` and `writes` then check the parameters
//! and headers of the route. Some routes come from k8s-gossipcar, the sidecar that this one can
//! replace, and are as lenient as they are there.

mod reads;
mod writes;
mod headers;
mod target;

pub use self::target::MAX_KEYS_TARGET_BYTES;
pub use crate::api::operation::Routed;

use self::headers::{negotiate_text_format, text_format_or_plain};
use self::target::{MAX_TARGET_BYTES, target_too_long};
use crate::api::decoding::decode_path;
use crate::api::head::{Head, TargetParts};
use crate::api::operation::Operation;
use crate::api::parameters::{Parameters, checked_key};
use crate::api::response::Response;
use crate::core::wire::MAX_KEY_BYTES;

/// The route of the OpenFeature Remote Evaluation Protocol.
const FLAGS_ROUTE: &str = "ofrep/v1/evaluate/flags";

const STANDARD_METHODS: &[&str] =
    &["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT"];

/// Routes a request.
///
/// `max_key_bytes` applies to writes only. A peer with a higher limit may have written longer keys,
/// and those must remain readable and deletable.
pub fn parse(head: &Head<'_>, max_key_bytes: usize) -> Routed {
    if head.target.len() > MAX_TARGET_BYTES {
        return Err(target_too_long(MAX_TARGET_BYTES));
    }

    let TargetParts { path, query, .. } = head.split_target();
    if !path.starts_with('/') {
        return Err(no_such_path());
    }

    // Like k8s-gossipcar, ignore extra slashes around a route, and any parameters of `/stats`.
    let path = path.trim_start_matches('/');
    let route = path.trim_end_matches('/');
    let parameters = Parameters::parse(if route == "stats" { "" } else { query })?;

    if let Some(encoded_key) = path.strip_prefix("map/").filter(|key| !key.is_empty()) {
        return route_key_in_path(head, encoded_key, parameters, max_key_bytes);
    }
    if route == "map" {
        return route_map(head, parameters, max_key_bytes);
    }
    if let Some(encoded_name) = flag_name_in(path) {
        return route_flags(head, encoded_name);
    }
    route_read_only(head, route, parameters)
}

/// An upper bound on the memory that the operation for this head takes, including the copies that
/// are made to carry it out.
pub fn operation_bytes(head: &Head<'_>) -> usize {
    const COPIES: usize = 3;
    const OVERHEAD_PER_KEY: usize = 80;

    let header_bytes = |name| head.header(name).map_or(0, |value| value.len());
    let text_bytes = head.target.len() + header_bytes("If-Match") + header_bytes("If-None-Match");
    let further_keys = head.target.bytes().filter(|byte| *byte == b'&').count();
    COPIES * text_bytes + OVERHEAD_PER_KEY * further_keys
}

/// `/map`, with the keys in the query or in the body.
fn route_map(head: &Head<'_>, parameters: Parameters<'_>, max_key_bytes: usize) -> Routed {
    match head.method {
        "GET" | "HEAD" => reads::get_map(head, parameters),
        "PUT" => writes::put_map(head, parameters, max_key_bytes),
        "POST" => writes::post_map(head, parameters),
        "DELETE" => writes::delete_map(head, parameters),
        other => Err(method_not_allowed(other, "GET, HEAD, PUT, POST, DELETE")),
    }
}

/// `/map/KEY`.
fn route_key_in_path(
    head: &Head<'_>,
    encoded_key: &str,
    parameters: Parameters<'_>,
    max_written_key_bytes: usize,
) -> Routed {
    let max_bytes = if head.method == "PUT" { max_written_key_bytes } else { MAX_KEY_BYTES };
    let key = checked_key(decode_path(encoded_key)?, max_bytes)?;

    match head.method {
        "GET" | "HEAD" => reads::get_key(head, key, parameters),
        "PUT" => writes::put_key(head, key, parameters),
        "DELETE" => writes::delete_key(head, key, parameters),
        other => Err(method_not_allowed(other, "GET, HEAD, PUT, DELETE")),
    }
}

/// The name of the flag, if `path` is the route of feature flags. An empty name means all flags.
fn flag_name_in(path: &str) -> Option<&str> {
    match path.strip_prefix(FLAGS_ROUTE)? {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    }
}

/// Parameters are ignored, because OpenFeature's client libraries add some of their own. A
/// malformed ETag is ignored too: the client then gets all flags instead of an error.
fn route_flags(head: &Head<'_>, encoded_name: &str) -> Routed {
    if head.method != "POST" {
        return Err(method_not_allowed(head.method, "POST"));
    }

    if encoded_name.is_empty() {
        let preconditions = headers::etag_preconditions(head).unwrap_or_default();
        return Ok(Operation::Flags { preconditions });
    }
    let name = checked_key(decode_path(encoded_name)?, MAX_KEY_BYTES)?;
    Ok(Operation::Flag { name })
}

/// The routes that support only GET and HEAD.
fn route_read_only(head: &Head<'_>, route: &str, mut parameters: Parameters<'_>) -> Routed {
    let routed = match route {
        "" => reads::get_page(&mut parameters),
        "keys" => reads::list_keys(head, &mut parameters),
        "stats" => Ok(Operation::Stats { format: text_format_or_plain(head) }),
        "peers" => negotiate_text_format(head).map(|format| Operation::Peers { format }),
        "problems" => negotiate_text_format(head).map(|format| Operation::Problems { format }),
        "metrics" => Ok(Operation::Metrics),
        "healthz" => Ok(Operation::Healthz),
        "readyz" => Ok(Operation::Readyz),
        _ => return Err(no_such_path()),
    };

    // A wrong method is reported before any mistake in the parameters or headers.
    if !head.is_get_or_head() {
        return Err(method_not_allowed(head.method, "GET, HEAD"));
    }

    let operation = routed?;
    parameters.refuse_unread("this path takes no parameters")?;
    Ok(operation)
}

fn no_such_path() -> Response {
    let paths =
        "/, /map, /map/KEY, /keys, /peers, /problems, /stats, /metrics, /healthz and /readyz";
    Response::problem(404, format_args!("no such path; the paths are {paths}"))
}

fn method_not_allowed(method: &str, allowed: &'static str) -> Response {
    // Any other method is arbitrary text from the client, and is not echoed.
    let method = if STANDARD_METHODS.contains(&method) { method } else { "this method" };
    let reason = format!("this path does not support {method}; it supports {allowed}");
    Response { allow: Some(allowed), ..Response::problem(405, reason) }
}
