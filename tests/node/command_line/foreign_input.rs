//! `import` with what other tools write, and with what people type.

use super::{assert_fails, assert_notes, run_client, saved_forms, stderr, stdout_of};
use crate::support::{MIB, Node, Scratch, skip};
use serde_json::{Value, json};
use std::process::{Command, Output};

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
        assert_eq!(output.status.success(), !map.is_empty(), "{error}");
        assert_eq!(stored, map);
    }
}

#[test]
fn a_dump_of_consul_or_etcd_without_its_option_is_told_the_option() {
    let node = Node::alone(&[]);
    for (line, option, map) in [
        (CONSUL_LINE, "--from consul", "flags/shop=b24=\n"),
        (ETCD_LINE, "--from etcd", "YQ===b24=\n"),
    ] {
        let Import { output, stored } = import(&node, "", format!("{line}\n{line}\n").as_bytes());

        assert_eq!(stderr(&output).matches(option).count(), 1, "{output:?}");
        assert_eq!((output.status.code(), stored.as_str()), (Some(0), map));
    }
}

#[test]
fn every_ignored_member_is_named() {
    let cloudflare = json!([
        {"key": "a", "value": "1", "base64": false, "expiration": 1_900_000_000},
        {"key": "a", "value": "1", "base64": false, "expiration_ttl": 60, "metadata": {}},
    ]);
    let redis_dump = json!({"db": 0, "key": "a", "size": 1, "type": "string", "value": "1"});
    let memcached = json!({"key": "a", "value": "1", "exptime": 60, "flags": 0});
    let foreign_metadata = json!({"key": "a", "value": "1", "origin": "eu", "version": "3"});
    let consul = json!([{"key": "a", "flags": 0, "value": "MQ==", "namespace": "b", "ttl": "1s"}]);
    let etcd = json!({"key": "YQ==", "create_revision": 2, "value": "MQ==", "ttl": 5});
    let config_map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "1"}, "stringData": {}});

    let node = Node::alone(&[]);
    for (from, input, ignored) in [
        ("", cloudflare, "base64 expiration expiration_ttl metadata"),
        ("", redis_dump, "db size type"),
        ("", memcached, "exptime flags"),
        ("", foreign_metadata, "origin version"),
        ("consul", consul, "namespace ttl"),
        ("etcd", etcd, "ttl"),
        ("", config_map, "stringData"),
    ] {
        let Import { output, stored } = import(&node, from, input.to_string().as_bytes());

        let error = stderr(&output);
        let names = error.lines().filter_map(|line| line.split_once("ignoring the member "));
        let names: Vec<_> = names.map(|(_, name)| name.trim_matches('"')).collect();
        assert_eq!(names.join(" "), ignored, "{error}");
        assert_eq!((output.status.code(), stored.as_str()), (Some(0), "a=1\n"), "{error}");
    }
}

#[test]
fn warnings_are_few_short_and_printable_and_other_notes_do_not_crowd_them_out() {
    let long_ttls = (0..30).map(|_| json!({"key": "a", "value": "1", "ttl": "99999999999ms"}));
    let odd_members = (0..30).map(|number| {
        let name = format!("{number}\n\u{1b}[2J\u{9b}\u{202e}{}", "é".repeat(10_000));
        json!({"key": "a", "value": "1", name: 0})
    });
    let input: String = long_ttls.chain(odd_members).map(|record| format!("{record}\n")).collect();

    let Import { output, stored } = import(&Node::alone(&[]), "", input.as_bytes());
    let error = stderr(&output);
    assert_eq!((output.status.code(), stored.as_str()), (Some(0), "a=1\n"), "{error}");

    let phrases = ["shortening its ttl", "ignoring the member", "further warnings are left out"];
    assert_eq!(phrases.map(|phrase| error.matches(phrase).count()), [20, 20, 1], "{error}");
    assert_eq!(error.lines().count(), 42, "those lines and the summary: {error}");
    assert!(error.lines().all(|line| line.len() < 250), "{error}");
    assert!(!error.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{error:?}");
}

#[test]
fn values_in_the_wrapper_of_another_store_get_one_warning_and_are_stored_as_they_are() {
    let etcd_2 = json!({"dir": true, "nodes": [{"key": "/a", "value": "1", "modifiedIndex": 4}]});
    let node = Node::alone(&[]);
    for (store, value) in [
        ("redis-dump", json!({"type": "hash", "value": {"a": "1"}})),
        ("Keyv", json!({"value": "on", "expires": 1_900_000_000_000_u64})),
        ("a cache", json!({"data": [1], "ttlSeconds": 60})),
        ("Cloudflare", json!({"a": {"value": "on", "expiration": 1_900_000_000}})),
        ("SSM", json!([{"Name": "/a", "Type": "SecureString", "Value": "on"}])),
        ("DynamoDB", json!([{"id": {"S": "a"}, "count": {"N": "1"}}])),
        ("DynamoDB's set", json!({"SS": ["a", "b"]})),
        ("Firebase", json!({"a": {"defaultValue": {"value": "true"}, "valueType": "BOOLEAN"}})),
        ("Vault", json!({"created_time": "2026-01-01T00:00:00Z", "deletion_time": ""})),
        ("etcd 2", etcd_2),
    ] {
        let object = json!({"a": value, "b": value});
        let records = json!([{"key": "a", "value": value}, {"key": "b", "value": value}]);
        for (from, input) in [("", &object), ("object", &object), ("", &records)] {
            let Import { output, stored } = import(&node, from, input.to_string().as_bytes());

            let error = stderr(&output);
            assert_eq!(error.matches("a type or an expiry").count(), 1, "{store}: {error}");
            assert_eq!(output.status.code(), Some(0), "{store}: {error}");
            assert_eq!(stored, format!("a={value}\nb={value}\n"), "{store}");
        }
    }
}

#[test]
fn ordinary_values_and_the_output_of_a_sidecar_get_no_warning() {
    let ordinary = json!({
        "type": "string",
        "ttl": 30,
        "discount": {"type": "percent", "value": 10},
        "dns": {"host": "example.org", "ttl": 300},
        "limit": {"throttle": true, "value": 5},
        "schema": {"type": "object", "properties": {"value": {"type": "string"}}},
        "session": {"user": "zoë", "expires": "2030-01-01"},
        "stock": [{"S": 3}, {"n": "Zoë"}],
        "sizes": {"S": "small", "M": "medium"},
        "empty": [{}, []],
        "cached": json!({"type": "string", "value": "on", "ttl": 30}).to_string(),
    });
    let node = Node::alone(&[]);
    let first = import(&node, "", ordinary.to_string().as_bytes());
    assert_notes(&first.output, &["imported 11 keys"]);

    node.request("PUT", "/map/brief?ttl=1h", b"v");
    let exported = stdout_of(&node, &["export"]);
    let ndjson = [("Accept", "application/x-ndjson")];
    let response = node.client().request("GET", "/map?prefix=", &ndjson, b"").text();
    for input in [exported, response] {
        let empty = Node::alone(&[]);
        assert_notes(&import(&empty, "", input.as_bytes()).output, &["imported 12 keys"]);
    }
}

/// The lines of a `.env` file, and the value that each stands for.
const DOTENV_LINES: &[(&str, &str)] = &[
    ("A=false", "false"),
    ("B=\"false\"", "false"),
    ("C='false' # until Monday", "false"),
    ("D=false # until Monday", "false"),
    ("export E=false\r", "false"),
    ("F=\"Zoë # 1\"", "Zoë # 1"),
    ("G={\"a\": 1}", "{\"a\": 1}"),
    ("H=", ""),
    ("I='Hello ${USER}'", "Hello ${USER}"),
    ("J=\"${A} ${ABSENT:-1} $USER\"", "${A} ${ABSENT:-1} $USER"),
    ("K=pa${ss}word$(id)", "pa${ss}word$(id)"),
    ("L='C:\\new'", "C:\\new"),
    ("M=\"a \\\"b\\\"\nc: d\"", "a \"b\"\nc: d"),
    ("new-shop=#fff", "#fff"),
];

/// The command that `import` advises for converting this input.
fn advised_conversion(node: &Node, input: &str) -> String {
    let Import { output, .. } = import(node, "", input.as_bytes());
    assert_fails(&output, 2, &["of the input"]);

    let refusal = stderr(&output);
    let (_, advice) = refusal.split_once("convert it with ").expect("there is advice");
    let (command, _) = advice.split_once(", which").expect("the command ends");
    command.to_owned()
}

#[test]
#[ignore = "needs python-dotenv; run by ./test.sh host"]
fn host_the_advised_conversion_of_a_dotenv_file_keeps_its_values() {
    let shell = |script: &str| {
        Command::new("sh").args(["-c", script]).env("USER", "operator").output().unwrap()
    };
    if !shell("python3 -c 'import dotenv'").status.success() {
        return skip("python-dotenv is not installed");
    }

    let node = Node::alone(&[]);
    let folder = Scratch::new();
    let lines: Vec<&str> = DOTENV_LINES.iter().map(|&(line, _)| line).collect();
    let expected = DOTENV_LINES.iter().map(|(line, value)| {
        let (name, _) = line.trim_start_matches("export ").split_once('=').unwrap();
        format!("{name}={value}\n")
    });
    let expected: String = expected.collect();

    for beginning in ["", "# flags\n\n", "\u{feff}"] {
        let file = beginning.to_owned() + &lines.join("\n");
        let command = advised_conversion(&node, &file);

        let quoted_path = format!("'{}'", folder.file("flags.env", &file));
        let converted = shell(&command.replace("FILE", &quoted_path));
        let Import { output, stored } = import(&node, "", &converted.stdout);

        assert_notes(&output, &[&format!("imported {} keys", lines.len())]);
        assert_eq!(stored, expected, "{beginning:?}");
        assert!(!shell(&command.replace("FILE", "/no/such/file")).status.success());
    }
}

#[test]
fn definitions_for_flagd_get_one_warning_that_names_the_recipe() {
    const RECIPE: &str = "examples/README.md#a-percentage-rollout";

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
        ("", "# flags\nSHOP=on\n", ["line 1", ".env", "python-dotenv"]),
        ("", "# flags\nshop: on\n", ["line 1", "YAML", "-o json"]),
        ("", "# flags\n{\"shop\": 1}\n", ["line 1", "not JSON", "no comment"]),
        ("", "\nexport SHOP=\"on\"\n", ["line 2", ".env", "quotes, comments"]),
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
    let output = run_client(&node, &["import", "--add-prefix", "flags/"], CONFIG_MAP.as_bytes());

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
