//! The routes that write or delete keys. Each checks its parameters and headers, and returns an
//! operation. The body has not been read at this point.

use super::headers::{all_preconditions, text_format_or_plain};
use super::target::named_keys;
use crate::api::head::Head;
use crate::api::operation::{MAX_REPLICAS, MAX_TTL_MS, MAX_WAIT_MS, Operation, Replicas, Routed};
use crate::api::pairs::PairsFormat;
use crate::api::parameters::{Parameters, checked_key, invalid};
use crate::api::response::{FORM, JSON, Response};
use crate::core::gossip::ReplicaCount;
use crate::core::wire::MAX_KEY_BYTES;

const DEFAULT_REPLICAS_WAIT_MS: u64 = 2_000;

/// `PUT /map/KEY`.
pub fn put_key(head: &Head<'_>, key: String, mut parameters: Parameters<'_>) -> Routed {
    let ttl_ms = parameters.duration_ms("ttl", 1..=MAX_TTL_MS)?;
    let replicas = replicas(&mut parameters)?;
    parameters.refuse_unread(
        "PUT /map/KEY takes only the parameters ttl, replicas and wait: PUT /map/KEY?ttl=30s",
    )?;

    refuse_content_range(head)?;
    refuse_content_encoding(head)?;
    let preconditions = all_preconditions(head)?;
    Ok(Operation::Put { key, ttl_ms, preconditions, sends_etag: true, replicas })
}

/// `PUT /map?k=KEY`.
pub fn put_map(head: &Head<'_>, mut parameters: Parameters<'_>, max_key_bytes: usize) -> Routed {
    // A PUT takes one key. Collecting two is enough to notice that there are too many.
    let max_collected = 2;
    let mut keys = parameters.keys(max_key_bytes, max_collected)?;
    let ttl_ms = parameters.duration_ms("ttl", 1..=MAX_TTL_MS)?;
    let replicas = replicas(&mut parameters)?;
    parameters.refuse_unread(
        "PUT /map takes only the parameters k, ttl, replicas and wait: PUT /map?k=KEY&ttl=30s",
    )?;

    if keys.len() > 1 {
        return Err(invalid("more than one k: a PUT writes one key"));
    }
    let key = keys.pop().ok_or_else(|| invalid("no key: PUT /map?k=KEY"))?;

    refuse_content_range(head)?;
    refuse_content_encoding(head)?;
    let preconditions = all_preconditions(head)?;
    Ok(Operation::Put { key, ttl_ms, preconditions, sends_etag: false, replicas })
}

/// `POST /map`, whose body holds several keys and values.
pub fn post_map(head: &Head<'_>, mut parameters: Parameters<'_>) -> Routed {
    let ttl_ms = parameters.duration_ms("ttl", 1..=MAX_TTL_MS)?;
    let replicas = replicas(&mut parameters)?;
    parameters.refuse_unread(
        "POST /map takes only the parameters ttl, replicas and wait, and the keys and values in \
         its body",
    )?;

    refuse_content_encoding(head)?;
    if !all_preconditions(head)?.is_empty() {
        return Err(preconditions_need_one_key("PUT"));
    }
    Ok(Operation::PutForm { format: body_format(head)?, ttl_ms, replicas })
}

/// `DELETE /map/KEY`.
pub fn delete_key(head: &Head<'_>, key: String, mut parameters: Parameters<'_>) -> Routed {
    let replicas = replicas(&mut parameters)?;
    parameters.refuse_unread(
        "DELETE /map/KEY takes only the parameters replicas and wait: DELETE /map/KEY",
    )?;

    let preconditions = all_preconditions(head)?;
    Ok(Operation::Delete { keys: vec![key], preconditions, replicas })
}

/// `DELETE /map`, with either keys or a prefix.
pub fn delete_map(head: &Head<'_>, mut parameters: Parameters<'_>) -> Routed {
    let keys = named_keys(head, &mut parameters)?;
    let replicas = replicas(&mut parameters)?;
    let prefix = parameters.text("prefix")?;
    let confirms_all = parameters.flag("all")?;
    parameters
        .refuse_unread("DELETE /map takes only the parameters k, prefix, all, replicas and wait")?;

    let by_keys = !keys.is_empty();
    let by_prefix = prefix.is_some() || confirms_all;
    let is_both_or_neither = by_keys == by_prefix;
    if is_both_or_neither {
        return Err(invalid("name either keys or a prefix: DELETE /map?k=A&k=B, or ?prefix=P"));
    }

    let preconditions = all_preconditions(head)?;
    if keys.len() != 1 && !preconditions.is_empty() {
        return Err(preconditions_need_one_key("DELETE"));
    }
    if by_keys {
        return Ok(Operation::Delete { keys, preconditions, replicas });
    }

    let prefix = checked_key(prefix.unwrap_or_default(), MAX_KEY_BYTES)?;
    // Without this check, an unset shell variable in `?prefix=$P` would empty every pod.
    if prefix.is_empty() && !confirms_all {
        return Err(invalid("an empty prefix deletes every key: confirm it with all=true"));
    }
    Ok(Operation::DeletePrefix { prefix, format: text_format_or_plain(head), replicas })
}

/// Reads the parameters `replicas` and `wait`.
fn replicas(parameters: &mut Parameters<'_>) -> Result<Option<Replicas>, Response> {
    let wanted = parameters.text("replicas")?.as_deref().map(parse_replica_count).transpose()?;
    let wait_ms = parameters.duration_ms("wait", 0..=MAX_WAIT_MS)?;
    if wanted.is_none() && wait_ms.is_some() {
        return Err(invalid("wait on a write needs replicas: replicas=1&wait=2s"));
    }

    let wait_ms = wait_ms.unwrap_or(DEFAULT_REPLICAS_WAIT_MS);
    Ok(wanted.map(|wanted| Replicas { wanted, wait_ms }))
}

fn parse_replica_count(text: &str) -> Result<ReplicaCount, Response> {
    match (text, text.parse()) {
        ("all", _) => Ok(ReplicaCount::All),
        ("ready", _) => Ok(ReplicaCount::Ready),
        (_, Ok(number @ 1..=MAX_REPLICAS)) => Ok(ReplicaCount::AtLeast(number)),
        _ => Err(invalid(format_args!(
            "replicas must be a number from 1 to {MAX_REPLICAS}, ready or all"
        ))),
    }
}

fn body_format(head: &Head<'_>) -> Result<PairsFormat, Response> {
    let content_type = head.header("Content-Type").unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default();

    match media_type.trim().to_ascii_lowercase().as_str() {
        FORM => Ok(PairsFormat::Form),
        JSON => Ok(PairsFormat::Json),
        _ => {
            let reason = format!("a POST must be a form, with Content-Type: {FORM}, or {JSON}");
            Err(Response::problem(415, reason))
        }
    }
}

fn refuse_content_range(head: &Head<'_>) -> Result<(), Response> {
    if head.header("Content-Range").is_some() {
        return Err(Response::problem(400, "Content-Range is not supported: send the whole value"));
    }
    Ok(())
}

/// The map does not store the encoding, so readers could not decode the value.
fn refuse_content_encoding(head: &Head<'_>) -> Result<(), Response> {
    let encoding = head.header("Content-Encoding");
    if encoding.is_some_and(|name| !name.eq_ignore_ascii_case("identity")) {
        let reason = "Content-Encoding is not supported: send the body unencoded";
        return Err(Response::problem(415, reason));
    }
    Ok(())
}

fn preconditions_need_one_key(method: &str) -> Response {
    let headers = "If-Unmodified-Since, If-Match and If-None-Match";
    invalid(format_args!("{headers} need exactly one key: {method} /map?k=KEY"))
}
