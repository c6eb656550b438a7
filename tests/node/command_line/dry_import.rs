//! `import --dry-run`, compared with what `import` does to a sidecar.

use super::{assert_fails, assert_notes, keys_of_dry_run, run_client, saved_forms, stderr, stdout};
use crate::support::{Node, fresh_address, run_with_input};
use std::process::Output;

const RECORD: &str = "{\"key\":\"a\",\"value\":\"1\"}\n";

/// Without a sidecar, and without the token for one.
fn dry_run(options: &[&str], input: &[u8]) -> Output {
    let server = fresh_address().to_string();
    let arguments = [&["import", "--dry-run", "--server", &server], options].concat();
    run_with_input(&arguments, &[("API_TOKEN_FILE", "/absent")], input)
}

#[track_caller]
pub fn assert_predicts_import(options: &[&str], input: &[u8]) {
    let node = Node::alone(&[]);
    let with_sidecar = run_client(&node, &[&["import", "--dry-run"], options].concat(), input);
    assert_eq!(node.count("storeBytes"), 0);

    let imported = run_client(&node, &[&["import"], options].concat(), input);
    assert!(imported.status.success(), "{}", stderr(&imported));

    let keys = format!("would import {} key", node.count("keys"));
    let bytes = format!(" {} bytes", node.count("storeBytes") - node.count("tombstoneBytes"));
    let mut listed = keys_of_dry_run(&with_sidecar, &[&keys, &bytes]);
    listed.sort();
    let mut present =
        Vec::from_iter(stdout(&run_client(&node, &["ls"], b"")).lines().map(str::to_owned));
    present.sort();
    assert_eq!(listed, present);
    assert_notes(&dry_run(options, input), &[&keys, &bytes, "those were not checked"]);
}

#[test]
fn keys_and_room_are_counted_as_the_sidecar_counts_them() {
    let record = |key: &str, rest: &str| format!("{{\"key\":\"{key}\",\"value\":{rest}}}\n");
    let mut export: String = (0..2_500).map(|n| record(&(n % 1_500).to_string(), "1")).collect();
    export += &record("7", &format!("\"{}\"", "long ".repeat(120_000)));
    export += &record("8", &format!("\"{:050}\",\"ttl\":\"1h\"", 8));

    for options in [&[][..], &["--add-prefix", "flags/"], &["--ttl", "1h"]] {
        assert_predicts_import(options, export.as_bytes());
    }
}

#[test]
fn every_format_is_read() {
    for (options, input) in [
        (&[][..], "[{\"key\":\"a\",\"value\":\"1\"},\n {\"key\":\"b\",\"value\":2}]"),
        (&[], r#"{"a":"1","b":true}"#),
        (&[], r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{},"data":{"a":"1"}}"#),
        (&["--from", "object"], r#"{"key":"1","value":"2"}"#),
        (&["--from", "consul"], r#"[{"key":"a","flags":0,"value":"MQ=="}]"#),
        (&["--from", "etcd"], r#"{"header":{},"kvs":[{"key":"YQ==","create_revision":2}]}"#),
    ] {
        assert_predicts_import(options, input.as_bytes());
    }
    for input in saved_forms(RECORD) {
        assert_predicts_import(&[], &input);
    }
}

#[test]
fn it_fails_as_import_does() {
    let node = Node::alone(&[]);
    let cut_off = format!("{RECORD}{}", &RECORD[..15]);
    let long_array = format!("[{}{RECORD}]", RECORD.replace('\n', ",").repeat(400_000));

    for (options, input, code) in [
        (&[][..], cut_off.as_bytes(), 2),
        (&[], long_array.as_bytes(), 2),
        (&[], b"a=1\n", 2),
        (&[], b"{\"key\":\"\xff\"}\n", 2),
        (&["--from", "etcd"], RECORD.as_bytes(), 2),
        (&["--from", "redis"], RECORD.as_bytes(), 2),
        (&["/absent"], b"", 2),
        (&[], b"", 1),
    ] {
        let imported = run_client(&node, &[&["import"], options].concat(), input);
        assert_fails(&imported, code, &[]);

        // Only the summary differs.
        let message = stderr(&imported);
        assert_fails(&dry_run(options, input), code, &[message.split("imported").next().unwrap()]);
    }
}

#[test]
fn it_fails_if_the_sidecar_would_refuse_a_key() {
    let record = |key: &str, bytes| format!(r#"{{"key":"{key}","value":"{}"}}"#, "v".repeat(bytes));
    let records = |prefix: &str| -> String {
        (0..40).map(|number| record(&format!("{prefix}{number}"), 1_000) + "\n").collect()
    };
    let node = Node::alone(&[("MAX_STORE_BYTES", "64KiB"), ("MAX_VALUE_BYTES", "4KiB")]);
    assert!(run_client(&node, &["import"], records("old").as_bytes()).status.success());

    // A key that is replaced frees its room, but only once.
    for (input, code) in [
        (records("old"), 0),
        (record(&"k".repeat(1_025), 1), 1),
        (record("large", 5_000), 1),
        (records("old").repeat(2) + &records("new"), 1),
    ] {
        for command in [&["import", "--dry-run"][..], &["import"]] {
            let output = run_client(&node, command, input.as_bytes());
            assert_eq!(output.status.code(), Some(code), "{command:?}: {}", stderr(&output));
        }
    }
}

#[test]
fn keys_that_an_import_skips_are_not_counted() {
    let input = r#"{"key":"a","value":"1","default":true}
                   {"key":"b","value":"1","ttl":"1h","expiresMs":1}"#;
    let said = stderr(&dry_run(&[], input.as_bytes()));
    assert!(said.contains("would import 0 keys, taking 0 bytes"), "{said}");
}

#[test]
fn of_very_many_keys_the_count_is_an_upper_bound() {
    let records: String =
        (0..200_001).map(|n| format!("{{\"key\":\"{n}\",\"value\":1}}\n")).collect();
    assert_notes(&dry_run(&[], records.as_bytes()), &["would import up to 200001 keys"]);
}

#[test]
fn without_a_sidecar_only_the_limits_of_every_sidecar_are_checked() {
    let with_key_of = |bytes| format!("{{\"key\":\"{}\",\"value\":1}}\n", "k".repeat(bytes));
    assert_notes(&dry_run(&[], with_key_of(65_536).as_bytes()), &["would import 1 key"]);

    let large = format!("{{\"key\":\"a\",\"value\":\"{}\"}}\n", "v".repeat(9_000_000));
    assert_notes(&dry_run(&[], large.as_bytes()), &["would import 1 key"]);

    let output = dry_run(&[], with_key_of(65_537).as_bytes());
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("too long for any sidecar"), "{output:?}");
}
