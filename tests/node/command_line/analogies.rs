//! Commands as people type them who know another command, or have read the help.

use super::running::Running;
use super::{Scratch, assert_fails, assert_notes, run_client, stderr, stdout, stdout_of};
use crate::support::{MIB, Node};
use serde_json::{Value, json};

const RECORD: &str = "{\"key\":\"flags/a\",\"value\":\"on\"}\n";

#[test]
fn a_prefix_can_be_an_option_wherever_it_is_an_argument() {
    let node = Node::alone(&[]);
    node.write("flags/a", "on");
    node.write("other", "1");

    for command in ["ls", "list", "export", "du"] {
        let by_option = stdout_of(&node, &[command, "--prefix", "flags/"]);
        assert_eq!(by_option, stdout_of(&node, &[command, "flags/"]));
        assert_ne!(by_option, stdout_of(&node, &[command]));
    }

    let scratch = Scratch::new();
    let folder = format!("{}/live", scratch.path);
    run_client(&node, &["mirror", &folder, "--prefix", "flags/", "--once"], b"");
    assert_eq!(std::fs::read(format!("{folder}/a")).unwrap(), b"on");

    for arguments in [
        &["ls", "a"][..],
        &["export", "a"],
        &["du", "a"],
        &["mirror", "a", &folder],
        &["get", "a"],
        &["del", "a"],
    ] {
        let both = run_client(&node, &[arguments, &["--prefix", "b"]].concat(), b"");
        assert_fails(&both, 2, &["--prefix", "not both"]);
    }
}

#[test]
fn whatever_prints_a_state_prints_json_too() {
    let node = Node::alone(&[("DEFAULTS_DIR", "/no/such/folder")]);
    node.write("flags/a", "on");
    let json_of = |command| -> Value {
        serde_json::from_slice(&run_client(&node, &[command, "--json"], b"").stdout).unwrap()
    };

    assert_eq!(json_of("ls")["key"], "flags/a");
    assert_eq!(json_of("export")["value"], "on");
    assert_eq!(json_of("stats")["keys"], 1);
    assert_eq!(json_of("peers"), json!({"peers": []}));
    assert_eq!(json_of("check")["name"], "defaults_unreadable");
    assert_eq!(run_client(&node, &["check", "--json"], b"").status.code(), Some(1));

    let mut watch = Running::start(&node, &["watch", "--prefix", "flags/", "--json"]);
    watch.assert_prints(RECORD);
    stdout_of(&node, &["del", "flags/a"]);
    watch.assert_prints("{\"key\":\"flags/a\",\"value\":null}\n");
}

#[test]
fn import_reads_a_file_or_standard_input() {
    let node = Node::alone(&[]);
    let scratch = Scratch::new();

    let file = scratch.file("map.ndjson", RECORD);
    assert_notes(&run_client(&node, &["import", &file], b"not read"), &["imported 1 key"]);
    let from_stdin = run_client(&node, &["import", "-", "--add-prefix", "old/"], RECORD.as_bytes());
    assert_notes(&from_stdin, &["imported 1 key"]);
    assert_eq!(stdout_of(&node, &["ls", "--values"]), "flags/a=on\nold/flags/a=on\n");

    let malformed = scratch.file("malformed", format!("{RECORD}nonsense\n"));
    for (path, named) in
        [("/no/such/file", "cannot open"), (&scratch.path, "directory"), (&malformed, "line 2")]
    {
        assert_fails(&run_client(&node, &["import", path], b""), 2, &[path, named]);
    }
}

#[test]
fn export_does_not_take_the_name_of_a_file_in_silence() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    assert_notes(&run_client(&node, &["export", "map.ndjson"], b""), &["map.ndjson", ">FILE"]);
}

#[test]
fn get_says_when_an_absent_key_was_deleted() {
    let node = Node::alone(&[("MY_POD_NAME", "pod-1")]);
    node.write("kept", "1");
    node.write("gone", "1");
    stdout_of(&node, &["del", "gone"]);

    let response = node.client().get("/map/gone");
    let time = response.header("Deleted-At").unwrap();
    let deletion = format!("\"gone\" was deleted at {time} by the pod pod-1");
    assert_fails(&run_client(&node, &["get", "gone"], b""), 1, &[&deletion]);
    assert_fails(&run_client(&node, &["get", "gone", "--json"], b""), 1, &[&deletion]);

    let several = run_client(&node, &["get", "never", "gone", "kept"], b"");
    assert_eq!((several.status.code(), stdout(&several).as_str()), (Some(0), "kept=1\n"));
    assert_eq!(several.stderr, format!("gossip-sidecar: {deletion}\n").as_bytes());
}

/// A node with 1 000 keys, their names in descending order, and the lines that `get` prints.
fn node_with_many_keys(settings: &[(&str, &str)]) -> (Node, Vec<String>, String) {
    let node = Node::alone(settings);
    let keys: Vec<String> = (0..1_000).rev().map(|number| format!("key-{number}")).collect();

    let records: String = keys.iter().map(|key| RECORD.replace("flags/a", key)).collect();
    assert!(run_client(&node, &["import"], records.as_bytes()).status.success());

    let lines = keys.iter().map(|key| format!("{key}=on\n")).collect();
    (node, keys, lines)
}

/// How many requests a `get` with these arguments makes, and what it prints.
fn requests_of_get(node: &Node, keys: &[String], further: &[&str]) -> (u64, String) {
    let answered = || node.count("nGoodHttpReqs") + node.count("nBadHttpReqs");
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();

    let [first, before] = [answered(), answered()];
    let output = run_client(node, &[&["get"], &keys[..], further].concat(), b"");
    let cost_of_counting = before - first;
    (answered() - before - cost_of_counting, stdout(&output))
}

#[test]
fn get_spends_no_request_on_a_key_that_is_present() {
    let (node, keys, lines) = node_with_many_keys(&[]);

    assert_eq!(requests_of_get(&node, &keys, &[]), (1, lines.clone()));
    assert_eq!(requests_of_get(&node, &keys, &["absent"]), (2, lines));
    assert_eq!(requests_of_get(&node, &keys, &["--json"]).0, 1);
}

#[test]
fn get_needs_few_requests_if_the_keys_are_too_many_for_a_response_in_json() {
    let (node, keys, lines) = node_with_many_keys(&[("MAX_VALUE_BYTES", "16KiB")]);

    let (requests, printed) = requests_of_get(&node, &keys, &[]);
    assert_eq!(printed, lines);
    assert!((2..20).contains(&requests), "{requests} requests");
}

#[test]
fn get_names_a_deleted_key_although_a_value_has_a_line_with_its_name() {
    let node = Node::alone(&[]);
    node.write("file", b"\xff\ngone=1");
    node.write("gone", "1");
    stdout_of(&node, &["del", "gone"]);

    let output = run_client(&node, &["get", "file", "gone", "file"], b"");
    assert_eq!(output.stdout, b"file=\xff\ngone=1\n".repeat(2));
    assert!(stderr(&output).contains("\"gone\" was deleted"), "{output:?}");
}

#[test]
fn get_prints_values_that_are_too_large_for_a_response_in_json() {
    let node = Node::alone(&[]);
    let value = "\0".repeat(MIB / 2);
    let keys = ["a", "b", "c"];
    keys.iter().for_each(|key| node.write(key, &value));
    node.write("gone", "1");
    stdout_of(&node, &["del", "gone"]);
    assert_eq!(node.client().get("/map?k=a&k=b&k=c&meta=true").status, 413);

    let output = run_client(&node, &["get", "a", "b", "c", "gone"], b"");
    assert!(stdout(&output) == keys.map(|key| format!("{key}={value}\n")).concat());
    assert!(stderr(&output).contains("\"gone\" was deleted"), "{}", stderr(&output));
}

#[test]
fn get_names_the_id_of_a_deleter_without_a_name() {
    let node = Node::alone(&[]);
    node.write("gone", "1");
    stdout_of(&node, &["del", "gone"]);

    let deleter = format!("by the sidecar {}", node.stats()["node"]);
    assert_fails(&run_client(&node, &["get", "gone"], b""), 1, &[&deleter]);
}
