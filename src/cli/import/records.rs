//! Parses *records*, the JSON objects for one key each that `export`, Consul and etcd print.

use super::mistakes::{Mistake, Warning};
use crate::api::json_input::Json;

/// What has produced the input, as `--from` says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// There is no `--from`, so the shape of the input decides.
    Unspecified,
    /// The input is an object of keys and values, whatever else it may look like.
    Object,
    /// `consul kv export`.
    Consul,
    /// `etcdctl get -w json`.
    Etcd,
}

pub struct Record {
    pub key: String,
    pub value: Vec<u8>,
    /// A duration such as `30s`, not yet validated.
    pub ttl: Option<String>,
    /// Whether the value came from `DEFAULTS_DIR` in the sidecar that exported it.
    pub is_default: bool,
}

impl Record {
    pub fn new(key: String, value: Vec<u8>) -> Self {
        Self { key, value, ttl: None, is_default: false }
    }
}

pub struct ParsedRecord {
    pub record: Record,
    pub warning: Option<Warning>,
}

pub fn parse_record(json: Json<'_>, source: Source) -> Result<ParsedRecord, Mistake> {
    match source {
        Source::Unspecified | Source::Object => parse_own_record(json),
        Source::Consul => parse_consul_record(json),
        Source::Etcd => parse_etcd_record(json),
    }
}

/// A line of `export`, or of a sidecar's NDJSON response.
fn parse_own_record(json: Json<'_>) -> Result<ParsedRecord, Mistake> {
    // The last four are in a sidecar's responses, and are ignored without a warning.
    let known =
        ["key", "value", "ttl", "ttlMs", "default", "version", "modifiedMs", "pod", "origin"];
    let ([key, value, ttl, ttl_ms, default, ..], unknown_name) = json.members_and_other(known);
    let key = key.ok_or(Mistake::MissingMember("key"))?;
    let value = value.ok_or(Mistake::MissingMember("value"))?;

    let record = Record {
        key: key.string().ok_or(Mistake::UnquotedKey)?,
        value: value.to_value().map_err(Mistake::UnstorableValue)?,
        ttl: ttl_text(ttl, ttl_ms)?,
        is_default: default.is_some_and(|default| unquoted(default) == "true"),
    };
    let warning = unknown_name.map(|name| warning_for_unknown_member(json, name));
    Ok(ParsedRecord { record, warning })
}

/// The member `ttl` or else `ttlMs`, as a duration with its unit. A `null` counts as absent.
fn ttl_text(ttl: Option<Json<'_>>, ttl_ms: Option<Json<'_>>) -> Result<Option<String>, Mistake> {
    let Some(ttl) = non_null(ttl) else {
        return Ok(non_null(ttl_ms).map(|ms| unquoted(ms) + "ms"));
    };

    let text = unquoted(ttl);
    // `30` could mean seconds or milliseconds. Other invalid values are reported later.
    let is_positive_number = text.parse::<f64>().is_ok_and(|number| number > 0.0);
    if is_positive_number {
        return Err(Mistake::TtlWithoutUnit(text));
    }
    Ok(Some(text))
}

fn warning_for_unknown_member(record: Json<'_>, name: Json<'_>) -> Warning {
    if record.has_member("create_revision") {
        Warning::LooksLikeEtcd
    } else if record.has_member("flags") {
        Warning::LooksLikeConsul
    } else {
        Warning::UnknownMember(name.text().to_owned())
    }
}

fn parse_consul_record(json: Json<'_>) -> Result<ParsedRecord, Mistake> {
    // Without `flags` this might be a line of `export` whose value happens to be valid base64.
    let [Some(key), Some(flags), value] = json.members(["key", "flags", "value"]) else {
        return Err(Mistake::NotConsulRecord);
    };

    let key = key.string().ok_or(Mistake::ConsulKeyNotText)?;
    let record = Record::new(key, base64_value(value)?);
    let warning = (flags.text() != "0").then_some(Warning::ConsulFlags);
    Ok(ParsedRecord { record, warning })
}

fn parse_etcd_record(json: Json<'_>) -> Result<ParsedRecord, Mistake> {
    let [Some(key), Some(_), value, lease] =
        json.members(["key", "create_revision", "value", "lease"])
    else {
        return Err(Mistake::NotEtcdRecord);
    };

    let key_bytes = key.base64().ok_or(Mistake::EtcdKeyNotText)?;
    let key = String::from_utf8(key_bytes).map_err(|_| Mistake::EtcdKeyNotText)?;
    let record = Record::new(key, base64_value(value)?);
    let warning = lease.is_some().then_some(Warning::EtcdLease);
    Ok(ParsedRecord { record, warning })
}

/// Consul and etcd write a value as base64, and may leave out one that is empty.
fn base64_value(value: Option<Json<'_>>) -> Result<Vec<u8>, Mistake> {
    match non_null(value) {
        Some(value) => value.base64().ok_or(Mistake::ValueNotBase64),
        None => Ok(Vec::new()),
    }
}

fn non_null(member: Option<Json<'_>>) -> Option<Json<'_>> {
    member.filter(|value| !value.is_null())
}

/// The content of a string, or the text of any other value.
fn unquoted(json: Json<'_>) -> String {
    json.string().unwrap_or_else(|| json.text().to_owned())
}
