//! `import --dry-run`, compared with what `import` does to a sidecar.

use super::{assert_fails, assert_notes, run_client, saved_forms, stderr};
use crate::support::{Node, fresh_address, run_with_input};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::Output;

const RECORD: &str = "{\"key\":\"a\",\"value\":\"1\"}\n";

/// The sidecar that the command is given must not be called.
fn dry_run(options: &[&str], input: &[u8]) -> Output {
    let listener = TcpListener::bind(fresh_address()).unwrap();
    listener.set_nonblocking(true).unwrap();
    let server = listener.local_addr().unwrap().to_string();

    let arguments = [&["import", "--dry-run", "--server", &server], options].concat();
    let output = run_with_input(&arguments, &[("API_TOKEN_FILE", "/absent")], input);
    assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    output
}

#[track_caller]
pub fn assert_predicts_import(options: &[&str], input: &[u8]) {
    let node = Node::alone(&[]);
    let imported = run_client(&node, &[&["import"], options].concat(), input);
    assert!(imported.status.success(), "{}", stderr(&imported));

    let keys = format!("would import {} key", node.count("keys"));
    let bytes = format!(" {} bytes", node.count("storeBytes") - node.count("tombstoneBytes"));
    assert_notes(&dry_run(options, input), &[&keys, &bytes]);
}

#[test]
fn keys_and_room_are_counted_as_the_sidecar_counts_them() {
    let record = |key: &str, rest: &str| format!("{{\"key\":\"{key}\",\"value\":{rest}}}\n");
    let mut export: String = (0..2_500).map(|n| record(&(n % 1_500).to_string(), "1")).collect();
    export += &record("7", &format!("\"{}\"", "long ".repeat(120_000)));
    export += &record("8", &format!("\"{:050}\",\"ttl\":\"1h\"", 8));
    export += &record("default", "\"on\",\"default\":true");

    for options in [&[][..], &["--prefix", "flags/"], &["--ttl", "1h"], &["--expect-keys"]] {
        assert_predicts_import(options, export.as_bytes());
    }
    assert_predicts_import(&[], b"");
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
        (&["--expect-keys"], b"", 1),
    ] {
        let imported = run_client(&node, &[&["import"], options].concat(), input);
        assert_fails(&imported, code, &[]);

        // Only the summary differs.
        let message = stderr(&imported);
        assert_fails(&dry_run(options, input), code, &[message.split("imported").next().unwrap()]);
    }
}

#[test]
fn only_the_limits_of_every_sidecar_are_checked() {
    let with_key_of = |bytes| format!("{{\"key\":\"{}\",\"value\":1}}\n", "k".repeat(bytes));
    assert_notes(&dry_run(&[], with_key_of(65_536).as_bytes()), &["would import 1 key"]);

    let large = format!("{{\"key\":\"a\",\"value\":\"{}\"}}\n", "v".repeat(9_000_000));
    assert_notes(&dry_run(&[], large.as_bytes()), &["would import 1 key"]);

    let output = dry_run(&[], with_key_of(65_537).as_bytes());
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("too long for any sidecar"), "{output:?}");
}
