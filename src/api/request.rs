//! Routing: method, target and headers in, an [`Operation`] or a 4xx response out.

use crate::api::listing::{DEFAULT_PAGE_KEYS, Listing, MAX_PAGE_KEYS};
use crate::api::pairs::PairsFormat;
use crate::api::parameters::{Parameters, checked_key, decode_text, invalid};
use crate::api::preconditions::{Position, Preconditions};
use crate::api::prefix::Query;
use crate::api::representation::{Representation, preferred};
use crate::api::response::{EVENT_STREAM, JSON, NDJSON, OCTET_STREAM, PLAIN_TEXT, Response};
use crate::core::store::Scope;
use crate::core::wire::MAX_KEY_BYTES;
use std::borrow::Cow;

/// Enough for the longest key, percent-encoded, and other parameters.
const MAX_TARGET_BYTES: usize = 4 * MAX_KEY_BYTES;

/// The longest target with several keys. Keys may repeat, so only this bounds their number.
pub const MAX_KEYS_TARGET_BYTES: usize = 64 * 1024;

/// The media type of a form, as `curl -d` sends it.
const FORM: &str = "application/x-www-form-urlencoded";

/// The route of OpenFeature's protocol.
const FLAGS_ROUTE: &str = "ofrep/v1/evaluate/flags";

/// The longest wait of a blocking query or for replicas, in milliseconds.
pub const MAX_WAIT_MS: u64 = 60_000;

/// The allowed and the default interval between the heartbeats of a feed.
const HEARTBEAT_MS: std::ops::RangeInclusive<u64> = 1_000..=60_000;
const DEFAULT_HEARTBEAT_MS: u64 = 15_000;

/// The longest time to live, in milliseconds: a leap year.
pub const MAX_TTL_MS: u64 = 366 * 24 * 3_600_000;

/// The most replicas that a write can wait for.
pub const MAX_REPLICAS: usize = 1_000;

const DEFAULT_REPLICAS_WAIT_MS: u64 = 2_000;

const PRECONDITIONS: &str = "If-Unmodified-Since, If-Match and If-None-Match";

/// Which other nodes a write waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// Any nodes, at least this many.
    AtLeast(usize),
    /// Every member that DNS lists.
    All,
}

/// The replicas that a write waits for before the response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replicas {
    pub wanted: Wanted,
    pub wait_ms: u64,
}

/// What a well-formed request asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// The page for a browser.
    StatusPage,
    /// Read these keys, in this order.
    Get {
        keys: Vec<String>,
        representation: Representation,
        preconditions: Preconditions,
        /// If `Accept` excludes raw bytes: the media types to try instead, best first.
        labels: Vec<&'static str>,
        wait_ms: Option<u64>,
    },
    /// Read the keys that have a prefix.
    GetValues { query: Query, preconditions: Preconditions, wait_ms: Option<u64> },
    /// Stream the keys with a prefix, then their changes.
    Feed { scope: Scope, last: Option<Position>, heartbeat_ms: u64 },
    /// Write the body as the value of this key.
    Put {
        key: String,
        ttl_ms: Option<u64>,
        preconditions: Preconditions,
        /// Whether the response has an `ETag`; k8s-gossipcar's has none.
        sends_etag: bool,
        replicas: Option<Replicas>,
    },
    /// Write all keys and values of the body.
    PutForm { format: PairsFormat, ttl_ms: Option<u64>, replicas: Option<Replicas> },
    /// Delete these keys.
    Delete { keys: Vec<String>, preconditions: Preconditions, replicas: Option<Replicas> },
    /// Delete all keys with a prefix.
    DeletePrefix { prefix: String, json: bool, replicas: Option<Replicas> },
    /// List keys.
    List { listing: Listing, json: bool, preconditions: Preconditions, wait_ms: Option<u64> },
    /// Evaluate a feature flag.
    Flag { name: String },
    /// Evaluate all of them.
    Flags { preconditions: Preconditions },
    /// Counters and gauges.
    Stats { json: bool },
    /// The members.
    Peers { json: bool },
    /// What is wrong with the node.
    Problems { json: bool },
    /// Counters and gauges for Prometheus.
    Metrics,
    /// Whether the process is alive.
    Healthz,
    /// Whether the node is ready.
    Readyz,
}

impl Operation {
    /// Whether this is a read whose body depends on `Accept`.
    pub(crate) fn is_negotiated(&self) -> bool {
        use Operation::{Get, GetValues, List, Peers, Problems, Stats};
        matches!(
            self,
            Get { .. }
                | GetValues { .. }
                | List { .. }
                | Stats { .. }
                | Peers { .. }
                | Problems { .. }
        )
    }
}

/// An operation, or the response that refuses the request.
pub type Routed = Result<Operation, Response>;

pub struct Head<'a> {
    pub method: &'a str,
    /// The request target as it was sent.
    pub target: &'a str,
    /// Looks up a header. Repeated headers are joined with commas.
    pub header: &'a dyn Fn(&'static str) -> Option<Cow<'a, str>>,
}

impl<'a> Head<'a> {
    /// Authority, path and query. Only the absolute form has an authority (RFC 9112, section 3.2.2).
    pub(crate) fn split_target(&self) -> (Option<&'a str>, &'a str, &'a str) {
        let (path, query) = self.target.split_once('?').unwrap_or((self.target, ""));
        match path.split_at_checked("http://".len()) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http://") => {
                let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
                (Some(authority), path, query)
            }
            _ => (None, path, query),
        }
    }
}

/// The most memory that the operation of this head takes, with the copies made to carry it out.
pub fn operation_bytes(head: &Head<'_>) -> usize {
    const COPIES: usize = 3;
    const OVERHEAD_PER_KEY: usize = 80;

    let length_of = |name| (head.header)(name).map_or(0, |value| value.len());
    let text_bytes = head.target.len() + length_of("If-Match") + length_of("If-None-Match");
    let further_keys = head.target.bytes().filter(|byte| *byte == b'&').count();
    COPIES * text_bytes + OVERHEAD_PER_KEY * further_keys
}

/// Routes a request.
///
/// `max_key_bytes` applies to writes only. A peer with a higher limit may have written longer keys,
/// and those must remain readable and deletable.
pub fn parse(head: &Head<'_>, max_key_bytes: usize) -> Routed {
    if head.target.len() > MAX_TARGET_BYTES {
        return Err(too_long(MAX_TARGET_BYTES));
    }
    let (_, path, query) = head.split_target();
    // Like k8s-gossipcar, ignore extra slashes around a route, and any parameters of `/stats`.
    let path = path.strip_prefix('/').ok_or_else(no_such_path)?.trim_start_matches('/');
    let route = path.trim_end_matches('/');
    let mut query = Parameters::parse(if route == "stats" { "" } else { query })?;
    if let Some(key) = path.strip_prefix("map/").filter(|key| !key.is_empty()) {
        return route_key(head, key, query, max_key_bytes);
    }
    if let Some(name) =
        path.strip_prefix(FLAGS_ROUTE).filter(|it| it.is_empty() || it.starts_with('/'))
    {
        return route_flags(head, name.strip_prefix('/').unwrap_or(name));
    }
    let operation = match (route, head.method) {
        ("map", "GET" | "HEAD") => return route_get(head, query),
        ("map", "PUT") => return route_put(head, query, max_key_bytes),
        ("map", "POST") => return route_form(head, query),
        ("map", "DELETE") => return route_delete(head, query),
        ("map", other) => return Err(not_allowed(other, "GET, HEAD, PUT, POST, DELETE")),
        ("keys", _) => route_list(head, &mut query),
        ("stats", _) => json_or(head, PLAIN_TEXT, true).map(|json| Operation::Stats { json }),
        ("peers", _) => json_or(head, PLAIN_TEXT, false).map(|json| Operation::Peers { json }),
        ("problems", _) => {
            json_or(head, PLAIN_TEXT, false).map(|json| Operation::Problems { json })
        }
        ("metrics", _) => Ok(Operation::Metrics),
        ("healthz", _) => Ok(Operation::Healthz),
        ("readyz", _) => Ok(Operation::Readyz),
        ("", _) => Ok(Operation::StatusPage),
        _ => return Err(no_such_path()),
    };
    if !matches!(head.method, "GET" | "HEAD") {
        return Err(not_allowed(head.method, "GET, HEAD"));
    }
    let operation = operation?;
    query.finish("this path takes no parameters").map(|()| operation)
}

fn no_such_path() -> Response {
    let paths =
        "/, /map, /map/KEY, /keys, /peers, /problems, /stats, /metrics, /healthz and /readyz";
    Response::problem(404, format_args!("no such path; the paths are {paths}"))
}

fn not_allowed(method: &str, allow: &'static str) -> Response {
    let known = ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT"];
    let method = known.iter().find(|known| **known == method).unwrap_or(&"this method");
    let reason = format!("this path does not support {method}; it supports {allow}");
    Response { allow: Some(allow), ..Response::problem(405, reason) }
}

fn too_long(max: usize) -> Response {
    Response::problem(414, format_args!("the URL is longer than {max} bytes: name fewer keys"))
}

/// The keys to read or delete.
fn known_keys(head: &Head<'_>, query: &mut Parameters<'_>) -> Result<Vec<String>, Response> {
    let is_long = head.target.len() > MAX_KEYS_TARGET_BYTES;
    let keys = query.keys(MAX_KEY_BYTES, if is_long { 2 } else { usize::MAX })?;
    if keys.len() > 1 && is_long {
        return Err(too_long(MAX_KEYS_TARGET_BYTES));
    }
    Ok(keys)
}

fn route_get(head: &Head<'_>, mut query: Parameters<'_>) -> Routed {
    // As in k8s-gossipcar, unknown parameters are ignored.
    let keys = known_keys(head, &mut query)?;
    if keys.is_empty() {
        if let Some(prefix) = query.text("prefix")? {
            return route_page(head, query, prefix);
        }
        return Err(invalid("no key: GET /map?k=KEY, or several: ?k=A&k=B, or ?prefix=PREFIX"));
    }
    let preconditions =
        if keys.len() == 1 { dated_preconditions(head) } else { preconditions(head) }?;
    let wait_ms = query.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    if keys.len() > 1 && (!preconditions.is_empty() || wait_ms.is_some()) {
        return Err(invalid(
            "If-Match, If-None-Match and wait need exactly one key: GET /map?k=KEY",
        ));
    }
    let representation = if query.flag("meta")? {
        Representation::Records
    } else if json_or(head, OCTET_STREAM, true)? {
        Representation::Json
    } else {
        Representation::Pairs
    };
    Ok(Operation::Get { keys, representation, preconditions, labels: Vec::new(), wait_ms })
}

fn route_page(head: &Head<'_>, mut query: Parameters<'_>, prefix: Cow<'_, str>) -> Routed {
    let available = [OCTET_STREAM, JSON, NDJSON, EVENT_STREAM];
    let preferred = preferred(&accept(head), &available);
    let changed_only = query.flag("changed")?;
    if preferred == Some(EVENT_STREAM) {
        let prefix = checked_key(prefix, MAX_KEY_BYTES)?;
        let heartbeat_ms =
            query.duration_ms("heartbeat", HEARTBEAT_MS)?.unwrap_or(DEFAULT_HEARTBEAT_MS);
        query.finish("a feed takes only the parameters prefix, heartbeat and changed")?;
        let last = (head.header)("Last-Event-ID").and_then(|id| Position::parse(&id));
        let scope = Scope { prefix, changed_only };
        return Ok(Operation::Feed { scope, last, heartbeat_ms });
    }
    let listing = listing(&mut query, prefix)?;
    let wait_ms = query.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    query.finish(
        "GET /map?prefix=PREFIX takes only the parameters prefix, after, limit, wait and changed",
    )?;
    let preconditions = preconditions(head)?;
    if wait_ms.is_some() && listing.after.is_some() {
        return Err(invalid("wait is for all keys with a prefix, not for a page"));
    }
    if preconditions.has_if_match() {
        return Err(invalid("If-Match needs exactly one key: GET /map?k=KEY"));
    }
    let form = match preferred {
        Some(OCTET_STREAM) => Representation::Pairs,
        Some(JSON) => Representation::Json,
        Some(_) => Representation::Lines,
        None => return Err(Response::not_acceptable(&available.join(", "))),
    };
    // A later position includes the earlier ones.
    let known = preconditions.known_tags().filter_map(Position::parse);
    let known = known.max_by_key(|position| position.count);
    let query = Query { listing, form, known, changed_only };
    Ok(Operation::GetValues { query, preconditions, wait_ms })
}

fn listing(query: &mut Parameters<'_>, prefix: Cow<'_, str>) -> Result<Listing, Response> {
    let prefix = checked_key(prefix, MAX_KEY_BYTES)?;
    let after = query.text("after")?.map(|key| checked_key(key, MAX_KEY_BYTES)).transpose()?;
    let limit = query.number("limit", MAX_PAGE_KEYS)?.unwrap_or(DEFAULT_PAGE_KEYS);
    Ok(Listing { prefix, after, limit })
}

fn route_put(head: &Head<'_>, mut query: Parameters<'_>, max_key_bytes: usize) -> Routed {
    let mut keys = query.keys(max_key_bytes, 2)?.into_iter();
    let ttl_ms = query.duration_ms("ttl", 1..=MAX_TTL_MS)?;
    let replicas = replicas(&mut query)?;
    query.finish(
        "PUT /map takes only the parameters k, ttl, replicas and wait: PUT /map?k=KEY&ttl=30s",
    )?;
    match (keys.next(), keys.next()) {
        (Some(key), None) => put_one(head, key, ttl_ms, replicas, false),
        (None, _) => Err(invalid("no key: PUT /map?k=KEY")),
        _ => Err(invalid("more than one k: a PUT writes one key")),
    }
}

fn put_one(
    head: &Head<'_>,
    key: String,
    ttl_ms: Option<u64>,
    replicas: Option<Replicas>,
    sends_etag: bool,
) -> Routed {
    if (head.header)("Content-Range").is_some() {
        return Err(Response::problem(400, "Content-Range is not supported: send the whole value"));
    }
    check_encoding(head)?;
    let preconditions = dated_preconditions(head)?;
    Ok(Operation::Put { key, ttl_ms, preconditions, sends_etag, replicas })
}

fn route_form(head: &Head<'_>, mut query: Parameters<'_>) -> Routed {
    let ttl_ms = query.duration_ms("ttl", 1..=MAX_TTL_MS)?;
    let replicas = replicas(&mut query)?;
    query.finish(
        "POST /map takes only the parameters ttl, replicas and wait, and the keys and values in its body",
    )?;
    check_encoding(head)?;
    if !dated_preconditions(head)?.is_empty() {
        return Err(invalid(format_args!("{PRECONDITIONS} need exactly one key: PUT /map?k=KEY")));
    }
    let content_type = (head.header)("Content-Type").unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default().trim();
    let format = match &*media_type.to_ascii_lowercase() {
        FORM => PairsFormat::Form,
        JSON => PairsFormat::Json,
        _ => {
            let reason = format!("a POST must be a form, with Content-Type: {FORM}, or {JSON}");
            return Err(Response::problem(415, reason));
        }
    };
    Ok(Operation::PutForm { format, ttl_ms, replicas })
}

fn route_delete(head: &Head<'_>, mut query: Parameters<'_>) -> Routed {
    let keys = known_keys(head, &mut query)?;
    let replicas = replicas(&mut query)?;
    let prefix = query.text("prefix")?;
    let all = query.flag("all")?;
    query.finish("DELETE /map takes only the parameters k, prefix, all, replicas and wait")?;
    let by_prefix = prefix.is_some() || all;
    if keys.is_empty() != by_prefix {
        return Err(invalid("name either keys or a prefix: DELETE /map?k=A&k=B, or ?prefix=P"));
    }
    let preconditions = dated_preconditions(head)?;
    if keys.len() != 1 && !preconditions.is_empty() {
        return Err(invalid(format_args!(
            "{PRECONDITIONS} need exactly one key: DELETE /map?k=KEY"
        )));
    }
    if by_prefix {
        let prefix = checked_key(prefix.unwrap_or_default(), MAX_KEY_BYTES)?;
        // Otherwise an unset shell variable would empty every pod.
        if prefix.is_empty() && !all {
            return Err(invalid("an empty prefix deletes every key: confirm it with all=true"));
        }
        let json = json_or(head, PLAIN_TEXT, true)?;
        return Ok(Operation::DeletePrefix { prefix, json, replicas });
    }
    Ok(Operation::Delete { keys, preconditions, replicas })
}

fn route_key(head: &Head<'_>, key: &str, mut query: Parameters<'_>, max_written: usize) -> Routed {
    let max_bytes = if head.method == "PUT" { max_written } else { MAX_KEY_BYTES };
    let key = checked_key(decode_text(key, false)?, max_bytes)?;
    match head.method {
        "GET" | "HEAD" => {
            let wait_ms = query.duration_ms("wait", 0..=MAX_WAIT_MS)?;
            query.finish("GET /map/KEY takes only the parameter wait: GET /map/KEY?wait=30s")?;
            let labels = labels(&accept(head))?;
            let representation = Representation::Value;
            let preconditions = dated_preconditions(head)?;
            Ok(Operation::Get { keys: vec![key], representation, preconditions, labels, wait_ms })
        }
        "PUT" => {
            let ttl_ms = query.duration_ms("ttl", 1..=MAX_TTL_MS)?;
            let replicas = replicas(&mut query)?;
            query.finish(
                "PUT /map/KEY takes only the parameters ttl, replicas and wait: PUT /map/KEY?ttl=30s",
            )?;
            put_one(head, key, ttl_ms, replicas, true)
        }
        "DELETE" => {
            let replicas = replicas(&mut query)?;
            query.finish(
                "DELETE /map/KEY takes only the parameters replicas and wait: DELETE /map/KEY",
            )?;
            let preconditions = dated_preconditions(head)?;
            Ok(Operation::Delete { keys: vec![key], preconditions, replicas })
        }
        _ => Err(not_allowed(head.method, "GET, HEAD, PUT, DELETE")),
    }
}

fn route_list(head: &Head<'_>, query: &mut Parameters<'_>) -> Routed {
    let prefix = query.text("prefix")?.unwrap_or_default();
    let listing = listing(query, prefix)?;
    let wait_ms = query.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    query.finish("GET /keys takes only the parameters prefix, after, limit and wait")?;
    let json = json_or(head, PLAIN_TEXT, false)?;
    Ok(Operation::List { listing, json, preconditions: preconditions(head)?, wait_ms })
}

/// Without a name, all flags. Providers add parameters of their own, and need no error for a malformed ETag.
fn route_flags(head: &Head<'_>, name: &str) -> Routed {
    if head.method != "POST" {
        return Err(not_allowed(head.method, "POST"));
    }
    if name.is_empty() {
        return Ok(Operation::Flags { preconditions: preconditions(head).unwrap_or_default() });
    }
    Ok(Operation::Flag { name: checked_key(decode_text(name, false)?, MAX_KEY_BYTES)? })
}

fn replicas(query: &mut Parameters<'_>) -> Result<Option<Replicas>, Response> {
    let wanted = query.text("replicas")?.map(|text| match text.parse() {
        _ if text == "all" => Ok(Wanted::All),
        Ok(number @ 1..=MAX_REPLICAS) => Ok(Wanted::AtLeast(number)),
        _ => {
            Err(invalid(format_args!("replicas must be a number from 1 to {MAX_REPLICAS}, or all")))
        }
    });
    let wanted = wanted.transpose()?;
    let wait_ms = query.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    if wanted.is_none() && wait_ms.is_some() {
        return Err(invalid("wait on a write needs replicas: replicas=1&wait=2s"));
    }
    let wait_ms = wait_ms.unwrap_or(DEFAULT_REPLICAS_WAIT_MS);
    Ok(wanted.map(|wanted| Replicas { wanted, wait_ms }))
}

fn preconditions(head: &Head<'_>) -> Result<Preconditions, Response> {
    let if_match = (head.header)("If-Match");
    let if_none_match = (head.header)("If-None-Match");
    let reason = "If-Match and If-None-Match must be * or a comma-separated list of quoted versions, as in ETag";
    Preconditions::parse(if_match.as_deref(), if_none_match.as_deref())
        .ok_or_else(|| Response::problem(400, reason))
}

/// The same with `If-Unmodified-Since`. A read ignores a malformed date, as RFC 9110 says. A write does
/// not, or it would go through unguarded.
fn dated_preconditions(head: &Head<'_>) -> Result<Preconditions, Response> {
    let Some(date) = (head.header)("If-Unmodified-Since") else { return preconditions(head) };
    match preconditions(head)?.with_date(&date) {
        Some(dated) => Ok(dated),
        None if matches!(head.method, "GET" | "HEAD") => preconditions(head),
        None => {
            Err(Response::problem(400, "If-Unmodified-Since must be a date as in Last-Modified"))
        }
    }
}

/// Refuses a `Content-Encoding`: it is not stored, so readers could not decode the value.
fn check_encoding(head: &Head<'_>) -> Result<(), Response> {
    if (head.header)("Content-Encoding").is_none_or(|name| name.eq_ignore_ascii_case("identity")) {
        return Ok(());
    }
    Err(Response::problem(415, "Content-Encoding is not supported: send the body unencoded"))
}

/// The media types to try for a value, best first; none if the client accepts raw bytes.
fn labels(accept: &str) -> Result<Vec<&'static str>, Response> {
    if preferred(accept, &[OCTET_STREAM]).is_some() {
        return Ok(Vec::new());
    }
    let best = preferred(accept, &[JSON, PLAIN_TEXT]);
    let best = best.ok_or_else(|| Response::not_acceptable(OCTET_STREAM))?;
    Ok(vec![best, preferred(accept, &[PLAIN_TEXT]).unwrap_or(best)])
}

fn accept<'a>(head: &Head<'a>) -> Cow<'a, str> {
    (head.header)("Accept").unwrap_or_default()
}

/// Whether the client prefers JSON to `usual`. Routes inherited from k8s-gossipcar, which ignores
/// `Accept`, are lenient: they never answer 406.
fn json_or(head: &Head<'_>, usual: &str, is_lenient: bool) -> Result<bool, Response> {
    match preferred(&accept(head), &[usual, JSON]) {
        Some(preferred) => Ok(preferred == JSON),
        None if is_lenient => Ok(false),
        None => Err(Response::not_acceptable(&format!("{usual} and {JSON}"))),
    }
}
