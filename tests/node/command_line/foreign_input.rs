//! `import` with what other tools write, and with what people type.

use super::{assert_fails, assert_notes, run_client, saved_forms, stderr, stdout_of};
use crate::support::{MIB, Node};
use serde_json::{Value, json};
use std::process::Output;

/// What `consul kv export` prints.
const CONSUL: &str = concat!(
    "[\n",
    "\t{\n\t\t\"key\": \"flags/\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"\"\n\t},\n",
    "\t{\n\t\t\"key\": \"flags/shop\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"b24=\"\n\t}\n",
    "]\n",
);
const CONSUL_LINE: &str = r#"{"key":"flags/shop","flags":0,"value":"b24="}"#;

/// What `etcdctl get -w json` prints.
const ETCD: &str = concat!(
    r#"{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"#,
    r#""revision":3,"raft_term":2},"kvs":["#,
    r#"{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"b24="},"#,
    r#"{"key":"Yg==","create_revision":3,"mod_revision":3,"version":1}],"count":2}"#,
);
const ETCD_LINE: &str =
    r#"{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"b24="}"#;

const CONFIG_MAP: &str = r#"{
    "apiVersion": "v1",
    "binaryData": {"b": "b24="},
    "data": {
        "a": "1"
    },
    "kind": "ConfigMap",
    "metadata": {"name": "flags"}
}"#;

/// The outcome of an `import` command.
struct Import {
    output: Output,
    /// The whole map afterwards, as `key=value` lines.
    stored: String,
}

/// Empties the map and imports `input`. `from` is the value of `--from`, or empty for none.
fn import(node: &Node, from: &str, input: &[u8]) -> Import {
    node.request("DELETE", "/map?all=true", b"");

    let options: &[&str] = if from.is_empty() { &["import"] } else { &["import", "--from", from] };
    let output = run_client(node, options, input);
    Import { output, stored: node.client().get("/map?prefix=").text() }
}

#[test]
fn json_is_taken_where_it_can_mean_only_one_thing() {
    let node = Node::alone(&[]);
    for (from, input, map) in [
        ("consul", CONSUL, "flags/=\nflags/shop=on\n"),
        ("consul", CONSUL_LINE, "flags/shop=on\n"),
        ("consul", r#"[{"key":"a","value":"b24="}, {"key":"b/"}]"#, "a=on\nb/=\n"),
        ("etcd", ETCD, "a=on\nb=\n"),
        ("etcd", ETCD_LINE, "a=on\n"),
        ("", CONFIG_MAP, "a=1\nb=on\n"),
        ("", r#"{"a": "1", "kind": "ConfigMap"}"#, "a=1\nkind=ConfigMap\n"),
        (
            "",
            "{\n  \"a\": 1.50,\n  \"b\": true,\n  \"c\": {\n    \"d\": [1e999]\n  }\n}\n",
            "a=1.50\nb=true\nc={\"d\":[1e999]}\n",
        ),
        ("", r#"{"key":"a","value":12345678901234567890.0}"#, "a=12345678901234567890.0\n"),
        (
            "",
            concat!(
                "{\n \"key\": \"a\",\n \"value\": \"1\"\n}\n",
                "{\n \"value\": \"2\",\n \"key\": \"b\"\n}\n",
            ),
            "a=1\nb=2\n",
        ),
        ("", r#"[{"key":"a","value":"1"}, {"key":"b","value":{"base64":"Mg=="}}]"#, "a=1\nb=2\n"),
        ("", "{\"key\":\"a\",\"value\":\"1\"}\r{\"key\":\"b\",\"value\":\"2\"}\r", "a=1\nb=2\n"),
        ("object", r#"{"key":"a","value":"1"}"#, "key=a\nvalue=1\n"),
    ] {
        for form in saved_forms(input) {
            let Import { output, stored } = import(&node, from, &form);
            assert_notes(&output, &["imported"]);
            assert_eq!(stored, map, "{input}");
        }
    }
}

#[test]
fn what_is_left_out_or_may_be_misread_is_named_once() {
    let node = Node::alone(&[]);
    for (from, line, warning, map) in [
        ("", CONSUL_LINE, "--from consul", "flags/shop=b24=\n"),
        ("", ETCD_LINE, "--from etcd", "YQ===b24=\n"),
        ("", r#"{"key":"a","value":"1","expires":{"in":30}}"#, r#"the member "expires""#, "a=1\n"),
        ("consul", r#"{"key":"a","flags":7,"value":"MQ=="}"#, "Consul's flags", "a=1\n"),
        ("etcd", r#"{"key":"YQ==","create_revision":2,"lease":7}"#, "lease", "a=\n"),
        ("etcd", r#"{"header":{},"more":true}"#, "--limit", ""),
    ] {
        let Import { output, stored } =
            import(&node, from, format!("\n{line}\n{line}\n").as_bytes());

        let error = stderr(&output);
        assert!(error.starts_with("gossip-sidecar: line 2: "), "{error}");
        assert!(error.contains(warning), "{error}");
        assert_eq!(error.lines().count(), 2, "one warning and the summary: {error}");
        assert_eq!(output.status.code(), Some(0));
        assert_eq!(stored, map);
    }
}

#[test]
fn definitions_for_flagd_get_one_warning_that_names_the_recipe() {
    const RECIPE: &str = "A percentage roll-out";
    assert!(include_str!("../../../docs/RECIPES.md").contains(&format!("## {RECIPE}\n")));

    let node = Node::alone(&[]);
    let warnings_for = |input: &Value| {
        let Import { output, stored } = import(&node, "", input.to_string().as_bytes());
        assert!(output.status.success() && !stored.is_empty(), "{output:?}");
        stderr(&output).matches(RECIPE).count()
    };

    let flag = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"});
    let flags = json!({"a": flag, "b": flag});
    let file = json!({"$schema": "flags.json", "flags": flags});
    let data = json!({"flagd.json": file.to_string()});
    let config_map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": data});
    for input in [&flags, &file, &config_map] {
        assert_eq!(warnings_for(input), 1, "{input}");
    }

    let backup_of_the_recipe = json!({"key": "files/flagd.json", "value": file.to_string()});
    assert_eq!(warnings_for(&backup_of_the_recipe), 0);
    assert_eq!(warnings_for(&json!({"shirt": {"state": "sold", "variants": ["S", "M"]}})), 0);
}

#[test]
fn other_input_is_refused_with_its_line_its_cause_and_the_way_out() {
    let node = Node::alone(&[]);
    for (from, input, words) in [
        ("", "# flags\nSHOP=on\n", ["line 1", ".env", "--from-env-file"]),
        ("", "\nSHOP=on\n", ["line 2", ".env", "--from-env-file"]),
        ("", "apiVersion: v1\nkind: ConfigMap\n", ["line 1", "YAML", "-o json"]),
        ("", r#"{"key":"a","value":"o"#, ["line 1", "cut off", "Export it again"]),
        (
            "",
            "{\"key\":\"a\",\"value\":\"o\n{\"key\":\"b\",\"value\":\"2\"}\n",
            ["line 1", "cut off", "remove"],
        ),
        ("", "{\"key\":\"a\",\n{\"key\":\"b\",\"value\":\"2\"}\n", ["line 1", "cut off", "remove"]),
        ("", "{\n\"a\": 1,\n}\n", ["line 1", "in line 3", "trailing commas"]),
        ("", r#"{"key":"a","value":"1","x":truex}"#, ["line 1", "invalid JSON", "column"]),
        ("", r#"{"key":"a","value":"1","ttl":30}"#, ["line 1", "without a unit", r#""30s""#]),
        ("", r#"{"key":"a","value":"1","ttl":"1.5"}"#, ["line 1", "without a unit", r#""1.5s""#]),
        ("", r#"{"key":"a","value":"1","ttl":"+030"}"#, ["line 1", "without a unit", "030s"]),
        ("", r#"{"key":"a","value":"1","ttl":".5"}"#, ["line 1", "without a unit", ".5s"]),
        ("", "[\n{\"key\":\"a\",\"value\":null}]", ["line 2", "null", "leave it out"]),
        ("", r#"{"key":"a","val":"1"}"#, ["line 1", "no value", "as export prints it"]),
        ("", r#"{"Key":"a","Value":"1"}"#, ["line 1", r#""Key""#, "--from object"]),
        (
            "",
            "{\"k\":\"a\",\"v\":\"1\"}\n{\"k\":\"b\",\"v\":\"2\"}\n",
            ["line 1", "several objects", "jq"],
        ),
        (
            "",
            r#"{"items":[{"key":"a","value":"1"}]}"#,
            ["line 1", "has records", r#"jq '.["items"]'"#],
        ),
        ("", r#"{"a":{"value":"1","version":"2"}}"#, ["line 1", "metadata", "export"]),
        (
            "",
            r#"{"apiVersion":"v1","kind":"Secret","data":{"a":"MQ=="}}"#,
            ["line 1", "Secret", "ConfigMap"],
        ),
        ("", ETCD, ["line 1", "etcdctl", "--from etcd"]),
        ("consul", r#"{"key":"a","value":"true"}"#, ["line 1", "flags", "consul kv export"]),
        ("consul", r#"[{"key":"a","value":"true","ttl":"1s"}]"#, ["line 1", "flags", "consul"]),
        ("consul", r#"[{"key":"a","Value":"b24="}]"#, ["line 1", "flags", "consul"]),
        ("etcd", CONSUL, ["line 2", "create_revision", "etcdctl get -w json"]),
        ("etcd", r#"{"key":"/w==","create_revision":2}"#, ["line 1", "not UTF-8", "only the keys"]),
        ("redis", "{}", ["--from", "consul", "etcd"]),
    ] {
        let Import { output, stored } = import(&node, from, input.as_bytes());
        assert_fails(&output, 2, &words);
        assert_eq!(stored, "", "{input}");
    }
}

#[test]
fn a_document_may_be_longer_than_any_value_but_not_endless() {
    let node = Node::alone(&[("MAX_VALUE_BYTES", "4KiB")]);
    let object = |count: usize, separator: &str| {
        let members: Vec<String> =
            (0..count).map(|key| format!("\"{key}\":\"{key:01000}\"")).collect();
        format!("{{{}}}\n", members.join(separator))
    };

    let record =
        |key: usize, bytes| format!(r#"{{"value":"{}","key":"{key}"}}"#, "v".repeat(bytes));
    let in_one_line: String = (0..1_000).map(|key| record(key, 1_000)).collect();
    assert_notes(&import(&node, "", in_one_line.as_bytes()).output, &["imported 1000 keys"]);

    let oversized_then_small = format!("{}\n{}", record(1, 9 * MIB), record(2, 1));
    let Import { output, stored } = import(&node, "", oversized_then_small.as_bytes());
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(stored, "2=v\n");

    for separator in [",", ",\n"] {
        let one_megabyte = import(&node, "", object(1_000, separator).as_bytes());
        assert_notes(&one_megabyte.output, &["imported 1000 keys"]);
        assert_eq!(stdout_of(&node, &["get", "999"]), format!("{:01000}", 999));

        let nine_megabytes = import(&node, "", object(9_000, separator).as_bytes());
        assert_fails(&nine_megabytes.output, 2, &["line 1", "8 MiB", "jq -c 'to_entries[]'"]);
    }

    let records = [ETCD_LINE].repeat(9 * MIB / ETCD_LINE.len()).join(",");
    for (document, advice) in [
        (format!("[{records}]"), "jq -c '.[]'"),
        (format!(r#"{{"header":{{}},"kvs":[{records}]}}"#), "jq -c '.kvs[]'"),
    ] {
        assert_fails(&import(&node, "etcd", document.as_bytes()).output, 2, &[advice]);
    }
}

#[test]
fn a_config_map_becomes_flags_with_a_prefix() {
    let node = Node::alone(&[]);
    let output = run_client(&node, &["import", "--prefix", "flags/"], CONFIG_MAP.as_bytes());

    assert_notes(&output, &["imported 2 keys"]);
    assert_eq!(node.client().get("/map?prefix=").text(), "flags/a=1\nflags/b=on\n");
}

#[test]
fn keys_of_etcd_without_any_value_get_a_warning() {
    let node = Node::alone(&[]);
    let keys_only = br#"{"header":{},"kvs":[{"key":"YQ==","create_revision":2}]}"#;
    assert_notes(&import(&node, "etcd", keys_only).output, &["--keys-only"]);

    let with_one_empty_value = import(&node, "etcd", ETCD.as_bytes());
    assert!(!stderr(&with_one_empty_value.output).contains("--keys-only"));
}
