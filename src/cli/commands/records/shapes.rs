//! Finds the keys and values in one JSON document. These shapes are accepted:
//!
//! - a record, such as `{"key":"a","value":"1"}`, or an array of records;
//! - a plain object, whose members are the keys: `{"a":"1"}`;
//! - a Kubernetes ConfigMap;
//! - with `--from consul`, the output of `consul kv export`, or an array for `consul kv import`;
//! - with `--from etcd`, the output of `etcdctl get -w json`.

use super::wrappers::{WRAPPER_WARNING, has_wrapper};
use crate::api::json_input::Json;
use crate::cli::commands::backups::label::{GROUP_MEMBER, LOSS_MEMBER};
use crate::cli::commands::export::boundaries::{BEGIN_FIELD, END_FIELD};
use crate::cli::error::CommandResult;
use crate::core::store::Timestamp;
use std::borrow::Cow;

/// How messages show the shape of a record.
pub const RECORD: &str = r#"{"key":"…","value":"…"}"#;

/// Ends the message for an object that is probably not meant as keys and their values.
pub const OBJECT_ADVICE: &str = "to write each member as a key, use --from object";

const NOT_CONSUL_RECORD: &str = concat!(
    r#"is not {"key":"…","flags":0,"value":"…"}, as consul kv export prints it; "#,
    "only in an array may flags be left out",
);

/// The members of each kind of record that are imported, or that say nothing about its value.
const OWN_MEMBERS: [&str; 11] = [
    "key",
    "value",
    "ttl",
    "ttlMs",
    "expiresMs",
    "modifiedMs",
    "default",
    BEGIN_FIELD,
    END_FIELD,
    GROUP_MEMBER,
    LOSS_MEMBER,
];
const FURTHER_RESPONSE_MEMBERS: [&str; 3] = ["version", "pod", "origin"];
const CONSUL_MEMBERS: [&str; 3] = ["key", "value", "flags"];
const ETCD_MEMBERS: [&str; 6] =
    ["key", "value", "lease", "version", "create_revision", "mod_revision"];

/// A warning shows no more of a member's name.
const MAX_NAME_CHARS: usize = 64;

/// Why the import ends: the rest of a sentence that begins with "line N of the input".
type Mistake = Cow<'static, str>;

/// Why the import, which goes on, may not do what the user meant.
type Warning = Cow<'static, str>;

/// What has produced the input, as `--from` says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InputFormat {
    /// There is no `--from`, so the shape of the input decides.
    Unspecified,
    /// The input is an object of keys and values, whatever else it may look like.
    Object,
    /// `consul kv export`.
    Consul,
    /// `etcdctl get -w json`.
    Etcd,
}

/// A key with its value, as `export`, Consul and etcd print one.
pub struct Record {
    pub key: String,
    pub value: Vec<u8>,
    /// A duration such as `30s`, not yet validated.
    pub ttl: Option<String>,
    pub expires_at: Option<Timestamp>,
    /// The beginning of time if that is not known.
    pub written_at: Timestamp,
    /// Whether the value came from `DEFAULTS_DIR` in the sidecar that exported it.
    pub is_default: bool,
    /// Whether the value is a string in a plain object, which tells strings from other types.
    pub is_typed_as_string: bool,
    pub begins_export: bool,
    pub ends_export: bool,
}

impl Record {
    fn new(key: String, value: Vec<u8>) -> Self {
        Self {
            key,
            value,
            ttl: None,
            expires_at: None,
            written_at: Timestamp::BEGINNING,
            is_default: false,
            is_typed_as_string: false,
            begins_export: false,
            ends_export: false,
        }
    }
}

pub enum Extracted {
    Record(Record),
    Warning(Warning),
    Mistake(Mistake),
}

/// Takes what was extracted, with the part of the document that it is about. An error ends the
/// reading.
pub type VisitExtracted<'r> = &'r mut dyn FnMut(Json<'_>, Extracted) -> CommandResult;

/// How the members of an object hold their values.
#[derive(Clone, Copy)]
enum ValueEncoding {
    Json,
    /// JSON in which every value has to be a string.
    Text,
    Base64,
}

pub fn read_document(
    document: Json<'_>,
    format: InputFormat,
    visit: VisitExtracted<'_>,
) -> CommandResult {
    match format {
        InputFormat::Object => read_members(document, ValueEncoding::Json, visit),
        _ if document.is_array() => {
            document.for_each(|_, element| read_record(element, format, visit))
        }
        // Consul reads only arrays. A record outside one may be a line of `export`, whose value can
        // happen to be valid base64.
        InputFormat::Consul if !document.has_member("flags") => {
            visit(document, Extracted::Mistake(NOT_CONSUL_RECORD.into()))
        }
        _ if document.has_member("key") => read_record(document, format, visit),
        _ if is_plain_object(document, format) => read_plain_object(document, visit),
        InputFormat::Unspecified if is_config_map(document) => read_config_map(document, visit),
        InputFormat::Etcd if is_etcd_response(document) => read_etcd_response(document, visit),
        // No shape fits. Reading the document as a record fails, and tells the user what it lacks.
        _ => read_record(document, format, visit),
    }
}

/// Whether a document is taken for an object of keys and values without `--from object`.
pub fn is_plain_object(document: Json<'_>, format: InputFormat) -> bool {
    format == InputFormat::Unspecified
        && document.is_object()
        && !document.has_member("key")
        && !is_config_map(document)
}

fn is_config_map(document: Json<'_>) -> bool {
    let [api_version, kind] = document.members(["apiVersion", "kind"]);
    api_version.is_some() && kind.and_then(Json::string).as_deref() == Some("ConfigMap")
}

fn is_etcd_response(document: Json<'_>) -> bool {
    document.has_member("header") || document.has_member("kvs")
}

fn read_record(json: Json<'_>, format: InputFormat, visit: VisitExtracted<'_>) -> CommandResult {
    let parsed = match format {
        InputFormat::Consul => parse_consul_record(json),
        InputFormat::Etcd => parse_etcd_record(json),
        InputFormat::Unspecified | InputFormat::Object => parse_own_record(json),
    };
    let ParsedRecord { record, warning, is_read_whole } = match parsed {
        Ok(parsed) => parsed,
        Err(mistake) => return visit(json, Extracted::Mistake(mistake)),
    };

    if let Some(warning) = warning {
        visit(json, Extracted::Warning(warning))?;
    }
    if !is_read_whole {
        name_ignored_members(json, &expected_members(json, format), visit)?;
    }
    visit(json, Extracted::Record(record))
}

fn expected_members(record: Json<'_>, format: InputFormat) -> Vec<&'static str> {
    match format {
        InputFormat::Consul => CONSUL_MEMBERS.into(),
        InputFormat::Etcd => ETCD_MEMBERS.into(),
        _ if is_sidecar_response(record) => [&OWN_MEMBERS[..], &FURTHER_RESPONSE_MEMBERS].concat(),
        _ => OWN_MEMBERS.into(),
    }
}

/// Other stores have a `version` too. A sidecar adds the time of the write, or marks a default.
fn is_sidecar_response(record: Json<'_>) -> bool {
    let [modified_ms, default] = record.members(["modifiedMs", "default"]);
    modified_ms.is_some() || default.is_some_and(|default| default.text() == "true")
}

/// Warns of each member of the object that is not among the `expected` ones.
fn name_ignored_members(
    object: Json<'_>,
    expected: &[&str],
    visit: VisitExtracted<'_>,
) -> CommandResult {
    object.for_each(|name, _| {
        let name = name.map(unquoted).unwrap_or_default();
        if expected.contains(&name.as_str()) {
            return Ok(());
        }

        let shown: String = name.chars().take(MAX_NAME_CHARS).collect();
        visit(object, Extracted::Warning(format!("ignoring the member {shown:?}").into()))
    })
}

fn read_etcd_response(document: Json<'_>, visit: VisitExtracted<'_>) -> CommandResult {
    let [records, more] = document.members(["kvs", "more"]);
    if more.is_some_and(|more| more.text() == "true") {
        let warning = "etcd has more keys: get them without --limit";
        visit(document, Extracted::Warning(warning.into()))?;
    }

    // etcdctl leaves out an empty list.
    records.map_or(Ok(()), |records| read_document(records, InputFormat::Etcd, visit))
}

fn read_config_map(document: Json<'_>, visit: VisitExtracted<'_>) -> CommandResult {
    let expected = ["apiVersion", "kind", "metadata", "immutable", "data", "binaryData"];
    name_ignored_members(document, &expected, visit)?;

    let [data, binary_data] = document.members(["data", "binaryData"]);
    if let Some(data) = data {
        read_members(data, ValueEncoding::Text, visit)?;
    }
    if let Some(binary_data) = binary_data {
        read_members(binary_data, ValueEncoding::Base64, visit)?;
    }
    Ok(())
}

fn read_plain_object(object: Json<'_>, visit: VisitExtracted<'_>) -> CommandResult {
    match check_plain_object(object) {
        Ok(()) => read_members(object, ValueEncoding::Json, visit),
        Err(why) => visit(object, Extracted::Mistake(format!("{why}; {OBJECT_ADVICE}").into())),
    }
}

/// Visits each member of an object as a record.
fn read_members(
    object: Json<'_>,
    encoding: ValueEncoding,
    visit: VisitExtracted<'_>,
) -> CommandResult {
    if !object.is_object() {
        let mistake = r#"is not an object such as {"KEY":"VALUE"}"#;
        return visit(object, Extracted::Mistake(mistake.into()));
    }

    object.for_each(|name, value| match member_as_record(name, value, encoding) {
        Ok(record) => {
            if has_flagd_definition(&record.value) {
                let warning = "the input has flag definitions for flagd, which the sidecar stores \
                    as text and does not evaluate; see examples/README.md#a-percentage-rollout, \
                    or import plain values";
                visit(value, Extracted::Warning(warning.into()))?;
            } else if has_wrapper(value) {
                visit(value, Extracted::Warning(WRAPPER_WARNING.into()))?;
            }
            visit(value, Extracted::Record(record))
        }
        Err(mistake) => visit(value, Extracted::Mistake(mistake)),
    })
}

/// Searches the text, since the value may be one flag, all flags, or a whole file in a ConfigMap.
fn has_flagd_definition(value: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(value) else { return false };

    let other_signs = [r#""defaultVariant""#, r#""ENABLED""#, r#""DISABLED""#];
    text.contains(r#""variants""#) && other_signs.iter().any(|sign| text.contains(sign))
}

fn member_as_record(
    name: Option<Json<'_>>,
    value: Json<'_>,
    encoding: ValueEncoding,
) -> Result<Record, Mistake> {
    let key = name.and_then(Json::string).ok_or("has a key with half of a surrogate pair")?;

    let is_typed_as_string = matches!(encoding, ValueEncoding::Json) && value.is_string();
    let value = match encoding {
        ValueEncoding::Json | ValueEncoding::Text => {
            value.to_value().map_err(|why| why.to_string())
        }
        ValueEncoding::Base64 => value.base64().ok_or_else(|| "is not base64".to_owned()),
    };
    let value = value.map_err(|why| format!("has a value for {key:?} that {why}"))?;
    Ok(Record { is_typed_as_string, ..Record::new(key, value) })
}

/// Fails if the object looks like something other than keys and their values.
fn check_plain_object(object: Json<'_>) -> Result<(), String> {
    let [api_version, kind, metadata, header] =
        object.members(["apiVersion", "kind", "metadata", "header"]);
    if api_version.is_some() && (kind.is_some() || metadata.is_some()) {
        let kind = kind.map_or("none", Json::text);
        return Err(format!(
            "is a Kubernetes object whose kind is {kind}: give one ConfigMap, from \
             kubectl get configmap NAME -o json"
        ));
    }
    if header.is_some_and(|header| header.has_member("cluster_id")) {
        return Err("looks like the output of etcdctl: use --from etcd".into());
    }

    object.for_each(|name, value| check_member(name.map_or("", Json::text), value))
}

fn check_member(quoted_name: &str, value: Json<'_>) -> Result<(), String> {
    let name = quoted_name.trim_matches('"');
    if name.eq_ignore_ascii_case("key") || name.eq_ignore_ascii_case("value") {
        return Err(format!(
            "has the member {quoted_name}, but is not {RECORD}: rename its members with jq"
        ));
    }
    if value.has_member("value") && value.has_member("version") {
        return Err("has values with their metadata: create the input with export instead".into());
    }
    if value.first_element().is_some_and(|element| element.has_member("key")) {
        return Err(format!(
            "has records in {quoted_name}: take them out with jq '.[{quoted_name}]'"
        ));
    }
    Ok(())
}

struct ParsedRecord {
    record: Record,
    warning: Option<Warning>,
    /// Whether it is known that no member was ignored, which spares a second look at them all.
    is_read_whole: bool,
}

/// A line of `export`, or of a sidecar's NDJSON response.
fn parse_own_record(json: Json<'_>) -> Result<ParsedRecord, Mistake> {
    let ([key, value, ttl, ttl_ms, expires_ms, modified_ms, default, first, last, ..], other_name) =
        json.members_and_other(OWN_MEMBERS);
    let lacks = |name| format!("is not {RECORD}, as export prints it: it has no {name}");
    let key = key.ok_or_else(|| lacks("key"))?;
    let value = value.ok_or_else(|| lacks("value"))?;

    let record = Record {
        key: key.string().ok_or("has a key that is not a string: put it in quotes")?,
        value: value.to_value().map_err(|why| format!("has a value that {why}"))?,
        ttl: ttl_text(ttl, ttl_ms)?,
        expires_at: non_null(expires_ms).map(parse_expiry).transpose()?,
        written_at: modified_ms.and_then(parse_time).unwrap_or(Timestamp::BEGINNING),
        is_default: default.is_some_and(|default| unquoted(default) == "true"),
        is_typed_as_string: false,
        begins_export: first.is_some(),
        ends_export: last.is_some(),
    };
    let warning = other_name.and_then(|_| warning_for_base64(json));
    let warning = warning.or_else(|| has_wrapper(value).then_some(WRAPPER_WARNING));
    let warning = warning.or_else(|| warning_for_default(default));
    Ok(ParsedRecord {
        record,
        warning: warning.map(Warning::from),
        is_read_whole: other_name.is_none(),
    })
}

/// The records of other stores may use the name for something else, and their values still count.
fn warning_for_default(default: Option<Json<'_>>) -> Option<&'static str> {
    let is_boolean = matches!(unquoted(non_null(default)?).as_str(), "true" | "false");
    (!is_boolean).then_some(r#"ignoring the member "default": expected true or false"#)
}

/// The member `ttl` or else `ttlMs`, as a duration with its unit. A `null` counts as absent.
fn ttl_text(ttl: Option<Json<'_>>, ttl_ms: Option<Json<'_>>) -> Result<Option<String>, Mistake> {
    let Some(ttl) = non_null(ttl) else {
        return Ok(non_null(ttl_ms).map(|ms| unquoted(ms) + "ms"));
    };

    let text = unquoted(ttl);
    // `30` could mean seconds or milliseconds. Other invalid values are reported later.
    if is_positive_number(&text) {
        return Err(format!(r#"has a ttl without a unit: write "{text}s" or "{text}ms""#).into());
    }
    Ok(Some(text))
}

fn parse_expiry(unix_ms: Json<'_>) -> Result<Timestamp, Mistake> {
    let mistake = "has an invalid expiresMs: expected the whole milliseconds since 1970";
    parse_time(unix_ms).ok_or(mistake.into())
}

fn parse_time(unix_ms: Json<'_>) -> Option<Timestamp> {
    unquoted(unix_ms).parse().ok().map(Timestamp::from_unix_ms)
}

/// Also in spellings that JSON forbids, such as `+30`, `030` and `.5`.
fn is_positive_number(text: &str) -> bool {
    let digits = text.trim_prefix('+').trim_start_matches('0');
    let digits = digits.trim_suffix('.');
    let as_json = if digits.starts_with('.') { format!("0{digits}") } else { digits.to_owned() };

    Json::parse(&as_json).ok().and_then(Json::number).is_some_and(|number| number > 0.0)
}

/// Recognizes a record of etcd or Consul that is imported without `--from`.
fn warning_for_base64(record: Json<'_>) -> Option<&'static str> {
    let warning = if record.has_member("create_revision") {
        "the input looks like the output of etcdctl, so its values are stored as base64 text; \
         to decode them, use --from etcd"
    } else if record.has_member("flags") {
        "the input looks like consul kv export, so its values are stored as base64 text; \
         to decode them, use --from consul"
    } else {
        return None;
    };
    Some(warning)
}

fn parse_consul_record(json: Json<'_>) -> Result<ParsedRecord, Mistake> {
    let known = ["key", "flags", "value", "namespace", "partition"];
    let ([key, flags, value, ..], unknown_name) = json.members_and_other(known);
    let key = key.ok_or(NOT_CONSUL_RECORD)?;

    // A member such as `ttl` or `Value` shows that the record was not written for Consul.
    if flags.is_none() && unknown_name.is_some() {
        return Err(NOT_CONSUL_RECORD.into());
    }

    let key = key.string().ok_or("has a key that is not a string")?;
    let record = Record::new(key, base64_value(value)?);
    let has_flags = flags.is_some_and(|flags| flags.text() != "0");
    let warning = has_flags.then_some("ignoring Consul's flags".into());
    Ok(ParsedRecord { record, warning, is_read_whole: false })
}

fn parse_etcd_record(json: Json<'_>) -> Result<ParsedRecord, Mistake> {
    let [Some(key), Some(_), value, lease] =
        json.members(["key", "create_revision", "value", "lease"])
    else {
        return Err(
            "is not what etcdctl get -w json prints: it lacks key or create_revision".into()
        );
    };

    let key = key.base64().and_then(|bytes| String::from_utf8(bytes).ok());
    let key =
        key.ok_or("has a key that is not UTF-8 in base64: get only the keys that are text")?;
    let record = Record::new(key, base64_value(value)?);
    let warning = lease.map(|_| "ignoring a lease: the key expires only with --ttl".into());
    Ok(ParsedRecord { record, warning, is_read_whole: false })
}

/// Consul and etcd write a value as base64, and may leave out one that is empty.
fn base64_value(value: Option<Json<'_>>) -> Result<Vec<u8>, Mistake> {
    match non_null(value) {
        Some(value) => value.base64().ok_or("has a value that is not base64".into()),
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
