//! The routes that read the map. Each checks its parameters and headers, and returns an operation.

use super::headers::{
    accept, acceptable_labels, all_preconditions, etag_preconditions, negotiate_text_format,
    prefers_json,
};
use super::target::named_keys;
use crate::api::accept::preferred;
use crate::api::head::Head;
use crate::api::listing::{DEFAULT_PAGE_KEYS, Listing, MAX_PAGE_KEYS};
use crate::api::operation::{MAX_WAIT_MS, Operation, Routed};
use crate::api::parameters::{Parameters, checked_key, invalid};
use crate::api::position::Position;
use crate::api::prefix::PrefixQuery;
use crate::api::representation::Representation;
use crate::api::response::{EVENT_STREAM, JSON, NDJSON, OCTET_STREAM, Response};
use crate::core::store::Scope;
use crate::core::wire::MAX_KEY_BYTES;
use std::borrow::Cow;
use std::ops::RangeInclusive;

/// The allowed and the default interval between the heartbeats of a feed.
const HEARTBEAT_MS: RangeInclusive<u64> = 1_000..=60_000;
const DEFAULT_HEARTBEAT_MS: u64 = 15_000;

/// The formats of a read by prefix. The first is the default.
const PREFIX_MEDIA_TYPES: &[&str] = &[OCTET_STREAM, JSON, NDJSON, EVENT_STREAM];

/// `GET /map/KEY`.
pub fn get_key(head: &Head<'_>, key: String, mut parameters: Parameters<'_>) -> Routed {
    let wait_ms = parameters.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    parameters
        .refuse_unread("GET /map/KEY takes only the parameter wait: GET /map/KEY?wait=30s")?;

    let labels = acceptable_labels(head)?;
    let preconditions = all_preconditions(head)?;
    let representation = Representation::Value;
    Ok(Operation::Get { keys: vec![key], representation, preconditions, labels, wait_ms })
}

/// `GET /map`, with either keys or a prefix.
pub fn get_map(head: &Head<'_>, mut parameters: Parameters<'_>) -> Routed {
    let keys = named_keys(head, &mut parameters)?;
    if !keys.is_empty() {
        return get_named_keys(head, keys, parameters);
    }

    let Some(prefix) = parameters.text("prefix")? else {
        return Err(invalid("no key: GET /map?k=KEY, or several: ?k=A&k=B, or ?prefix=PREFIX"));
    };
    match preferred(&accept(head), PREFIX_MEDIA_TYPES) {
        Some(EVENT_STREAM) => get_feed(head, prefix, parameters),
        media_type => get_values(head, prefix, parameters, media_type),
    }
}

/// `GET /map?k=A&k=B`. As in k8s-gossipcar, unknown parameters are ignored.
fn get_named_keys(head: &Head<'_>, keys: Vec<String>, mut parameters: Parameters<'_>) -> Routed {
    let is_single = keys.len() == 1;
    let preconditions =
        if is_single { all_preconditions(head)? } else { etag_preconditions(head)? };
    let wait_ms = parameters.duration_ms("wait", 0..=MAX_WAIT_MS)?;

    let needs_single_key = !preconditions.is_empty() || wait_ms.is_some();
    if needs_single_key && !is_single {
        let reason = "If-Match, If-None-Match and wait need exactly one key: GET /map?k=KEY";
        return Err(invalid(reason));
    }

    let representation = if parameters.flag("meta")? {
        Representation::Records
    } else if prefers_json(head, OCTET_STREAM) {
        Representation::Json
    } else {
        Representation::Pairs
    };
    Ok(Operation::Get { keys, representation, preconditions, labels: Vec::new(), wait_ms })
}

/// `GET /map?prefix=PREFIX` as a stream of events.
fn get_feed(head: &Head<'_>, prefix: Cow<'_, str>, mut parameters: Parameters<'_>) -> Routed {
    let changed_only = parameters.flag("changed")?;
    let prefix = checked_key(prefix, MAX_KEY_BYTES)?;
    let heartbeat_ms = parameters.duration_ms("heartbeat", HEARTBEAT_MS)?;
    parameters.refuse_unread("a feed takes only the parameters prefix, heartbeat and changed")?;

    Ok(Operation::Feed {
        scope: Scope { prefix, changed_only },
        last: head.header("Last-Event-ID").and_then(|id| Position::parse(&id)),
        heartbeat_ms: heartbeat_ms.unwrap_or(DEFAULT_HEARTBEAT_MS),
    })
}

/// `GET /map?prefix=PREFIX` as a single response. `media_type` is `None` if the client accepts
/// none of ours.
fn get_values(
    head: &Head<'_>,
    prefix: Cow<'_, str>,
    mut parameters: Parameters<'_>,
    media_type: Option<&str>,
) -> Routed {
    let changed_only = parameters.flag("changed")?;
    let listing = listing(prefix, &mut parameters)?;
    let wait_ms = parameters.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    parameters.refuse_unread(
        "GET /map?prefix=PREFIX takes only the parameters prefix, after, limit, wait and changed",
    )?;

    let preconditions = etag_preconditions(head)?;
    if wait_ms.is_some() && listing.after.is_some() {
        return Err(invalid("wait is for all keys with a prefix, not for a page"));
    }
    if preconditions.has_if_match() {
        return Err(invalid("If-Match needs exactly one key: GET /map?k=KEY"));
    }

    let representation = match media_type {
        Some(OCTET_STREAM) => Representation::Pairs,
        Some(JSON) => Representation::Json,
        Some(NDJSON) => Representation::Lines,
        _ => return Err(Response::not_acceptable(&PREFIX_MEDIA_TYPES.join(", "))),
    };

    // If the client lists several positions, it has all changes up to the latest of them.
    let positions = preconditions.if_none_match_tags().filter_map(Position::parse);
    let latest = positions.max_by_key(|position| position.count);

    let query = PrefixQuery { listing, representation, client_position: latest, changed_only };
    Ok(Operation::GetValues { query, preconditions, wait_ms })
}

/// `GET /keys`.
pub fn list_keys(head: &Head<'_>, parameters: &mut Parameters<'_>) -> Routed {
    let prefix = parameters.text("prefix")?.unwrap_or_default();
    let listing = listing(prefix, parameters)?;
    let wait_ms = parameters.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    parameters
        .refuse_unread("GET /keys takes only the parameters prefix, after, limit and wait")?;

    let format = negotiate_text_format(head)?;
    let preconditions = etag_preconditions(head)?;
    Ok(Operation::List { listing, format, preconditions, wait_ms })
}

/// `GET /`.
pub fn get_page(parameters: &mut Parameters<'_>) -> Routed {
    let prefix = parameters.text("prefix")?;
    let after = after(parameters)?;
    parameters.refuse_unread("the page takes only the parameters prefix and after")?;

    if prefix.is_none() && after.is_none() {
        return Ok(Operation::StatusPage);
    }
    let prefix = checked_key(prefix.unwrap_or_default(), MAX_KEY_BYTES)?;
    Ok(Operation::SearchPage { prefix, after })
}

fn listing(prefix: Cow<'_, str>, parameters: &mut Parameters<'_>) -> Result<Listing, Response> {
    let prefix = checked_key(prefix, MAX_KEY_BYTES)?;
    let after = after(parameters)?;
    let limit = parameters.number("limit", MAX_PAGE_KEYS)?.unwrap_or(DEFAULT_PAGE_KEYS);
    Ok(Listing { prefix, after, limit })
}

fn after(parameters: &mut Parameters<'_>) -> Result<Option<String>, Response> {
    parameters.text("after")?.map(|key| checked_key(key, MAX_KEY_BYTES)).transpose()
}
