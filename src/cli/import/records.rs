//! The shapes of JSON that `import` takes, and what it says of those that could mean several things.

use crate::api::json_input::Json;

const RECORD: &str = r#"{"key":"…","value":"…"}"#;

/// What has written the input, as `--from` says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The shape has to tell.
    Unnamed,
    /// One object of keys and values, whatever it looks like.
    Object,
    /// `consul kv export`.
    Consul,
    /// `etcdctl get -w json`.
    Etcd,
}

impl Origin {
    pub fn parse(name: Option<&str>) -> Option<Self> {
        match name {
            None => Some(Self::Unnamed),
            Some("object") => Some(Self::Object),
            Some("consul") => Some(Self::Consul),
            Some("etcd") => Some(Self::Etcd),
            Some(_) => None,
        }
    }
}

/// A key to write.
#[derive(Default)]
pub struct Record {
    pub key: String,
    pub value: Vec<u8>,
    pub ttl: Option<String>,
    pub is_default: bool,
}

/// What is found in a document.
pub enum Found {
    Record(Record),
    /// Something is written, but perhaps not as it was meant.
    Warning(String),
    /// The import ends here. The text follows "line N of standard input".
    Mistake(String),
}

/// Is given each finding, with the part of the document that it concerns. Returns an error for a mistake.
pub type Report<'a, 'r, E> = &'r mut dyn FnMut(Json<'a>, Found) -> Result<(), E>;

/// Whether a document is an object of keys and values. Such a one must be the whole input: several would
/// rather be records whose members have other names.
pub fn is_plain_object(document: Json<'_>, origin: Origin) -> bool {
    origin == Origin::Unnamed
        && document.is_object()
        && !has_member(document, "key")
        && !is_config_map(document)
}

/// Reports the records of one document.
pub fn read<'a, E>(document: Json<'a>, origin: Origin, report: Report<'a, '_, E>) -> Result<(), E> {
    if origin == Origin::Object {
        return read_members(
            document,
            &|value| value.to_value().map_err(|why| why.to_string()),
            report,
        );
    }
    if document.is_array() {
        return document.for_each(|_, element| read_record(element, origin, report));
    }

    let ([key, header, kvs, more], _) =
        document.members_and_other(["key", "header", "kvs", "more"]);
    match origin {
        _ if key.is_some() || !document.is_object() => read_record(document, origin, report),
        Origin::Etcd if header.or(kvs).is_some() => {
            if more.is_some_and(|more| more.text() == "true") {
                report(
                    document,
                    Found::Warning("etcd has more keys: get them without --limit".into()),
                )?;
            }
            // It leaves out an empty list.
            kvs.map_or(Ok(()), |kvs| read(kvs, origin, report))
        }
        Origin::Unnamed if is_config_map(document) => read_config_map(document, report),
        Origin::Unnamed => match doubt_about_object(document) {
            Some(doubt) => {
                let way_out = "to write each member as a key, use --from object";
                report(document, Found::Mistake(format!("{doubt}; {way_out}")))
            }
            None => read(document, Origin::Object, report),
        },
        _ => read_record(document, origin, report),
    }
}

fn is_config_map(document: Json<'_>) -> bool {
    let ([api_version, kind], _) = document.members_and_other(["apiVersion", "kind"]);
    api_version.is_some() && kind.and_then(Json::string).is_some_and(|kind| kind == "ConfigMap")
}

fn read_config_map<'a, E>(document: Json<'a>, report: Report<'a, '_, E>) -> Result<(), E> {
    let ([texts, bytes], _) = document.members_and_other(["data", "binaryData"]);
    texts.map_or(Ok(()), |texts| read(texts, Origin::Object, report))?;

    let decode = |value: Json<'_>| value.base64().ok_or_else(|| "is not base64".to_owned());
    bytes.map_or(Ok(()), |bytes| read_members(bytes, &decode, report))
}

fn read_members<'a, E>(
    object: Json<'a>,
    decode: &dyn Fn(Json<'_>) -> Result<Vec<u8>, String>,
    report: Report<'a, '_, E>,
) -> Result<(), E> {
    if !object.is_object() {
        return report(object, Found::Mistake(r#"is no object such as {"KEY":"VALUE"}"#.into()));
    }

    object.for_each(|name, value| {
        let found = match (name.and_then(Json::string), decode(value)) {
            (Some(key), Ok(value)) => Found::Record(Record { key, value, ..Record::default() }),
            (Some(key), Err(why)) => Found::Mistake(format!("has a value for {key:?} that {why}")),
            (None, _) => Found::Mistake("has a key with half of a surrogate pair".into()),
        };
        report(value, found)
    })
}

/// Why an object may be something else than keys and their values.
fn doubt_about_object(object: Json<'_>) -> Option<String> {
    let ([api_version, kind, metadata, header], _) =
        object.members_and_other(["apiVersion", "kind", "metadata", "header"]);
    if api_version.is_some() && kind.or(metadata).is_some() {
        let kind = kind.map_or("none", Json::text);
        let advice = "give one ConfigMap, from kubectl get configmap NAME -o json";
        return Some(format!("is an object of Kubernetes whose kind is {kind}: {advice}"));
    }
    if header.is_some_and(|header| has_member(header, "cluster_id")) {
        return Some("looks like the output of etcdctl: use --from etcd".into());
    }

    let doubt = object.for_each(|name, value| {
        let name = name.map_or("", Json::text);
        if is_named(name, "key") || is_named(name, "value") {
            return Err(format!(
                "has the member {name}, but is not {RECORD}: rename its members with jq"
            ));
        }
        if has_member(value, "value") && has_member(value, "version") {
            return Err("has values with their metadata: make it with export instead".into());
        }
        if value.first_element().is_some_and(|first| has_member(first, "key")) {
            return Err(format!("has records in {name}: take them out with jq '.[{name}]'"));
        }
        Ok(())
    });
    doubt.err()
}

fn is_named(quoted: &str, name: &str) -> bool {
    quoted.trim_matches('"').eq_ignore_ascii_case(name)
}

fn has_member(object: Json<'_>, name: &str) -> bool {
    matches!(object.members([name]), [Some(_)])
}

fn read_record<'a, E>(json: Json<'a>, origin: Origin, report: Report<'a, '_, E>) -> Result<(), E> {
    let record = match origin {
        Origin::Consul => consul_record(json),
        Origin::Etcd => etcd_record(json),
        Origin::Unnamed | Origin::Object => own_record(json),
    };

    match record {
        Ok((record, warning)) => {
            warning.map_or(Ok(()), |warning| report(json, Found::Warning(warning)))?;
            report(json, Found::Record(record))
        }
        Err(mistake) => report(json, Found::Mistake(mistake)),
    }
}

/// A record and perhaps a warning, or a mistake.
type Read = Result<(Record, Option<String>), String>;

fn own_record(json: Json<'_>) -> Read {
    // The last three are in pages of values, and need no warning.
    let ([key, value, ttl, ttl_ms, default, ..], unknown) = json.members_and_other([
        "key",
        "value",
        "ttl",
        "ttlMs",
        "default",
        "version",
        "modifiedMs",
        "origin",
    ]);
    let (Some(key), Some(value)) = (key, value) else {
        let lacks = if key.is_some() { "value" } else { "key" };
        return Err(format!("is not {RECORD}, as export prints it: it has no {lacks}"));
    };

    let key = key.string().ok_or("has a key that is no text: put it in quotes")?;
    let value = value.to_value().map_err(|why| format!("has a value that {why}"))?;
    let scalar = |json: Json<'_>| json.string().unwrap_or_else(|| json.text().to_owned());
    let is_default = default.is_some_and(|default| scalar(default) == "true");

    let ttl = ttl.filter(|ttl| !ttl.is_null()).map(scalar);
    if let Some(number) = ttl.as_deref().filter(|ttl| is_positive_number(ttl)) {
        return Err(format!(r#"has a ttl without a unit: write "{number}s" or "{number}ms""#));
    }
    let ttl = ttl.or(ttl_ms.filter(|ms| !ms.is_null()).map(|ms| scalar(ms) + "ms"));

    let warning = unknown.map(|name| {
        let stored = "whose values are base64, and is stored as it is";
        if has_member(json, "create_revision") {
            format!("it looks like the output of etcdctl, {stored}; to decode it, use --from etcd")
        } else if has_member(json, "flags") {
            format!("it looks like consul kv export, {stored}; to decode it, use --from consul")
        } else {
            format!("ignoring the member {}; key, value and ttl count", name.text())
        }
    });
    Ok((Record { key, value, ttl, is_default }, warning))
}

fn is_positive_number(text: &str) -> bool {
    text.parse::<f64>().is_ok_and(|number| number > 0.0)
}

/// Without `flags` it might be one of our own lines, whose value only happens to be valid base64.
fn consul_record(json: Json<'_>) -> Read {
    let ([Some(key), Some(flags), value], _) = json.members_and_other(["key", "flags", "value"])
    else {
        return Err(
            r#"is not {"key":"…","flags":0,"value":"…"}, as consul kv export prints it"#.into()
        );
    };

    let key = key.string().ok_or("has a key that is no text")?;
    let warning = (flags.text() != "0").then(|| "ignoring Consul's flags".to_owned());
    Ok((Record { key, value: foreign_value(value)?, ..Record::default() }, warning))
}

fn etcd_record(json: Json<'_>) -> Read {
    let ([Some(key), Some(_), value, lease], _) =
        json.members_and_other(["key", "create_revision", "value", "lease"])
    else {
        return Err(
            "is not what etcdctl get -w json prints: it lacks key or create_revision".into()
        );
    };

    let key = key.base64().and_then(|key| String::from_utf8(key).ok());
    let key =
        key.ok_or("has a key that is not UTF-8 in base64: get only the keys that are text")?;
    let warning = lease.map(|_| "ignoring a lease: the key expires only with --ttl".to_owned());
    Ok((Record { key, value: foreign_value(value)?, ..Record::default() }, warning))
}

/// Go writes bytes as base64, and may leave out those that are empty.
fn foreign_value(value: Option<Json<'_>>) -> Result<Vec<u8>, &'static str> {
    let value = value.filter(|value| !value.is_null());
    value.map_or(Some(Vec::new()), Json::base64).ok_or("has a value that is not base64")
}
