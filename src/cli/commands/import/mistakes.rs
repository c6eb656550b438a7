//! The errors and warnings for input that is valid JSON, but not in a shape that `import` expects.

use crate::api::json_input::Unstorable;
use crate::cli::error::{CommandError, usage};
use std::fmt::{self, Display};

/// How messages show the shape of a record.
const RECORD: &str = r#"{"key":"…","value":"…"}"#;

/// The error for a line. `what_is_wrong` completes the sentence, as in "is not JSON".
pub fn invalid_line(line_number: usize, what_is_wrong: &dyn Display) -> CommandError {
    usage(format!("line {line_number} of the input {what_is_wrong}"))
}

/// Ends the import. It is displayed as the rest of the sentence in [`invalid_line`].
pub enum Mistake {
    // In an object of keys and values.
    NotAnObject,
    Ambiguous(Ambiguity),
    LoneSurrogateInKey,
    UnstorableMember { key: String, why: Unstorable },
    MemberNotBase64 { key: String },

    // In a record as `export` prints it.
    MissingMember(&'static str),
    UnquotedKey,
    UnstorableValue(Unstorable),
    TtlWithoutUnit(String),

    // In a record of Consul or etcd.
    NotConsulRecord,
    ConsulKeyNotText,
    NotEtcdRecord,
    EtcdKeyNotText,
    ValueNotBase64,
}

impl Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAnObject => f.write_str(r#"is not an object such as {"KEY":"VALUE"}"#),
            Self::Ambiguous(ambiguity) => {
                write!(f, "{ambiguity}; to write each member as a key, use --from object")
            }
            Self::LoneSurrogateInKey => f.write_str("has a key with half of a surrogate pair"),
            Self::UnstorableMember { key, why } => write!(f, "has a value for {key:?} that {why}"),
            Self::MemberNotBase64 { key } => {
                write!(f, "has a value for {key:?} that is not base64")
            }

            Self::MissingMember(name) => {
                write!(f, "is not {RECORD}, as export prints it: it has no {name}")
            }
            Self::UnquotedKey => f.write_str("has a key that is not a string: put it in quotes"),
            Self::UnstorableValue(why) => write!(f, "has a value that {why}"),
            Self::TtlWithoutUnit(number) => {
                write!(f, r#"has a ttl without a unit: write "{number}s" or "{number}ms""#)
            }

            Self::NotConsulRecord => f.write_str(concat!(
                r#"is not {"key":"…","flags":0,"value":"…"}, as consul kv export prints it; "#,
                "only in an array may flags be left out",
            )),
            Self::ConsulKeyNotText => f.write_str("has a key that is not a string"),
            Self::NotEtcdRecord => f.write_str(
                "is not what etcdctl get -w json prints: it lacks key or create_revision",
            ),
            Self::EtcdKeyNotText => f.write_str(
                "has a key that is not UTF-8 in base64: get only the keys that are text",
            ),
            Self::ValueNotBase64 => f.write_str("has a value that is not base64"),
        }
    }
}

/// Why an object is probably not meant as keys and their values. The strings are JSON text, with
/// their quotes.
pub enum Ambiguity {
    OneOfSeveralObjects,
    /// A Kubernetes object other than a ConfigMap.
    KubernetesObject {
        kind: String,
    },
    EtcdOutput,
    /// A member has a name such as `Key` or `value`, but the object is no valid record.
    MisspelledRecord {
        member: String,
    },
    /// The output of `get --json`.
    ValuesWithMetadata,
    /// A member holds an array of records.
    NestedRecords {
        member: String,
    },
}

impl Display for Ambiguity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OneOfSeveralObjects => {
                write!(f, "is one of several objects, and not {RECORD}: rename its members with jq")
            }
            Self::KubernetesObject { kind } => write!(
                f,
                "is a Kubernetes object whose kind is {kind}: give one ConfigMap, from \
                 kubectl get configmap NAME -o json"
            ),
            Self::EtcdOutput => f.write_str("looks like the output of etcdctl: use --from etcd"),
            Self::MisspelledRecord { member } => write!(
                f,
                "has the member {member}, but is not {RECORD}: rename its members with jq"
            ),
            Self::ValuesWithMetadata => {
                f.write_str("has values with their metadata: create the input with export instead")
            }
            Self::NestedRecords { member } => {
                write!(f, "has records in {member}: take them out with jq '.[{member}]'")
            }
        }
    }
}

/// The import goes on, but perhaps not as the user meant it.
#[derive(PartialEq, Eq)]
pub enum Warning {
    UnknownMember(String),
    LooksLikeEtcd,
    LooksLikeConsul,
    LooksLikeFlagd,
    ConsulFlags,
    EtcdLease,
    EtcdHasMore,
}

impl Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownMember(name) => {
                write!(f, "ignoring the member {name}; only key, value and ttl are imported")
            }
            Self::LooksLikeEtcd => f.write_str(
                "the input looks like the output of etcdctl, so its values are stored as \
                 base64 text; to decode them, use --from etcd",
            ),
            Self::LooksLikeConsul => f.write_str(
                "the input looks like consul kv export, so its values are stored as base64 text; \
                 to decode them, use --from consul",
            ),
            Self::LooksLikeFlagd => f.write_str(
                "the input has flag definitions for flagd, which the sidecar stores as text and \
                 does not evaluate; see \"A percentage roll-out\" in docs/RECIPES.md, or import \
                 plain values",
            ),
            Self::ConsulFlags => f.write_str("ignoring Consul's flags"),
            Self::EtcdLease => f.write_str("ignoring a lease: the key expires only with --ttl"),
            Self::EtcdHasMore => f.write_str("etcd has more keys: get them without --limit"),
        }
    }
}
