//! Finds the keys and values in one JSON document. `import` takes these shapes:
//!
//! - a record, such as `{"key":"a","value":"1"}`, or an array of records;
//! - a plain object, whose members are the keys: `{"a":"1"}`;
//! - a Kubernetes ConfigMap;
//! - with `--from etcd`, the output of `etcdctl get -w json`.

use super::mistakes::{Doubt, Mistake, Warning};
use super::records::{Record, Source, parse_record};
use crate::api::json_input::Json;
use crate::cli::error::CommandResult;

pub enum Finding {
    Record(Record),
    Warning(Warning),
    Mistake(Mistake),
}

/// Takes each finding, with the part of the document that it is about. An error ends the reading.
pub type Report<'r> = &'r mut dyn FnMut(Json<'_>, Finding) -> CommandResult;

/// How the members of an object hold their values.
#[derive(Clone, Copy)]
enum ValueEncoding {
    Json,
    Base64,
}

pub fn read_document(document: Json<'_>, source: Source, report: Report<'_>) -> CommandResult {
    match source {
        Source::Object => read_members(document, ValueEncoding::Json, report),
        _ if document.is_array() => {
            document.for_each(|_, element| read_record(element, source, report))
        }
        _ if is_plain_object(document, source) => read_plain_object(document, report),
        _ if document.has_member("key") => read_record(document, source, report),
        Source::Unspecified if is_config_map(document) => read_config_map(document, report),
        Source::Etcd if is_etcd_response(document) => read_etcd_response(document, report),
        // No shape fits. Reading the document as a record fails, and tells the user what it lacks.
        _ => read_record(document, source, report),
    }
}

/// Whether a document is taken for an object of keys and values without `--from object`.
pub fn is_plain_object(document: Json<'_>, source: Source) -> bool {
    source == Source::Unspecified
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

fn read_record(json: Json<'_>, source: Source, report: Report<'_>) -> CommandResult {
    let parsed = match parse_record(json, source) {
        Ok(parsed) => parsed,
        Err(mistake) => return report(json, Finding::Mistake(mistake)),
    };

    if let Some(warning) = parsed.warning {
        report(json, Finding::Warning(warning))?;
    }
    report(json, Finding::Record(parsed.record))
}

fn read_etcd_response(document: Json<'_>, report: Report<'_>) -> CommandResult {
    let [records, more] = document.members(["kvs", "more"]);
    if more.is_some_and(|more| more.text() == "true") {
        report(document, Finding::Warning(Warning::EtcdHasMore))?;
    }

    match records {
        Some(records) => read_document(records, Source::Etcd, report),
        // etcdctl leaves out an empty list.
        None => Ok(()),
    }
}

fn read_config_map(document: Json<'_>, report: Report<'_>) -> CommandResult {
    let [data, binary_data] = document.members(["data", "binaryData"]);
    if let Some(data) = data {
        read_members(data, ValueEncoding::Json, report)?;
    }
    if let Some(binary_data) = binary_data {
        read_members(binary_data, ValueEncoding::Base64, report)?;
    }
    Ok(())
}

fn read_plain_object(object: Json<'_>, report: Report<'_>) -> CommandResult {
    match check_plain_object(object) {
        Ok(()) => read_members(object, ValueEncoding::Json, report),
        Err(doubt) => report(object, Finding::Mistake(Mistake::Ambiguous(doubt))),
    }
}

/// Reports each member of an object as a record.
fn read_members(object: Json<'_>, encoding: ValueEncoding, report: Report<'_>) -> CommandResult {
    if !object.is_object() {
        return report(object, Finding::Mistake(Mistake::NotAnObject));
    }

    object.for_each(|name, value| match member_as_record(name, value, encoding) {
        Ok(record) => report(value, Finding::Record(record)),
        Err(mistake) => report(value, Finding::Mistake(mistake)),
    })
}

fn member_as_record(
    name: Option<Json<'_>>,
    value: Json<'_>,
    encoding: ValueEncoding,
) -> Result<Record, Mistake> {
    let key = name.and_then(Json::string).ok_or(Mistake::LoneSurrogateInKey)?;

    match encoding {
        ValueEncoding::Json => match value.to_value() {
            Ok(value) => Ok(Record::new(key, value)),
            Err(why) => Err(Mistake::UnstorableMember { key, why }),
        },
        ValueEncoding::Base64 => match value.base64() {
            Some(value) => Ok(Record::new(key, value)),
            None => Err(Mistake::MemberNotBase64 { key }),
        },
    }
}

/// Fails if the object looks like something other than keys and their values.
fn check_plain_object(object: Json<'_>) -> Result<(), Doubt> {
    let [api_version, kind, metadata, header] =
        object.members(["apiVersion", "kind", "metadata", "header"]);
    if api_version.is_some() && (kind.is_some() || metadata.is_some()) {
        let kind = kind.map_or("none", Json::text).to_owned();
        return Err(Doubt::KubernetesObject { kind });
    }
    if header.is_some_and(|header| header.has_member("cluster_id")) {
        return Err(Doubt::EtcdOutput);
    }

    object.for_each(|name, value| check_member(name.map_or("", Json::text), value))
}

fn check_member(quoted_name: &str, value: Json<'_>) -> Result<(), Doubt> {
    let name = quoted_name.trim_matches('"');
    if name.eq_ignore_ascii_case("key") || name.eq_ignore_ascii_case("value") {
        return Err(Doubt::MisspelledRecord { member: quoted_name.to_owned() });
    }
    if value.has_member("value") && value.has_member("version") {
        return Err(Doubt::ValuesWithMetadata);
    }
    if value.first_element().is_some_and(|element| element.has_member("key")) {
        return Err(Doubt::NestedRecords { member: quoted_name.to_owned() });
    }
    Ok(())
}
