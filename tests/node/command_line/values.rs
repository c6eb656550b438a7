//! The commands that read, write and follow values, their exit codes, and shell completion.

use super::running::Running;
use super::{
    assert_fails, assert_notes, bare_records, help, run_client, stderr, stdout, stdout_of,
};
use crate::support::{Node, binary_path, clean_command, eventually, same};
use std::fs;
use std::path::Path;

#[test]
fn values_are_printed_by_prefix_and_as_json() {
    let node = Node::alone(&[]);
    for (key, value) in [("a/1", &b"one"[..]), ("a/2", b"\xff\0"), ("b", b"line\nfeed\n")] {
        node.write(key, value);
    }

    assert_eq!(stdout_of(&node, &["get", "b"]), "line\nfeed\n", "one value comes without its key");
    assert_eq!(stdout_of(&node, &["get", "b", "--keys"]), "b=line\nfeed\n\n");
    assert_eq!(run_client(&node, &["get", "a/2"], b"").stdout, b"\xff\0");
    assert_eq!(run_client(&node, &["get", "--prefix", "a/"], b"").stdout, b"a/1=one\na/2=\xff\0\n");
    assert_eq!(
        run_client(&node, &["list", "a/", "--values"], b"").stdout,
        run_client(&node, &["get", "--prefix", "a/"], b"").stdout
    );
    assert_eq!(stdout_of(&node, &["list", "a/"]), stdout_of(&node, &["ls", "a/"]));

    let origin = format!("\"origin\":\"{}\"", node.stats()["node"]);
    let json = stdout_of(&node, &["get", "a/1", "--json"]);
    assert!(json.starts_with("{\"a/1\":{\"value\":\"one\",\"version\":\""), "{json}");
    assert!(json.contains(&origin) && json.contains("\"modifiedMs\":1"), "{json}");

    let by_prefix =
        [&["list", "--values", "--json", "a/"][..], &["get", "--prefix", "a/", "--json"]];
    for command in by_prefix {
        let lines = stdout_of(&node, command);
        assert_eq!(lines.lines().count(), 2, "{lines}");
        assert!(lines.starts_with("{\"key\":\"a/1\",\"value\":\"one\","), "{lines}");
        assert!(lines.lines().all(|line| line.contains(&origin)), "{lines}");
    }

    // A prefix without keys is a failure.
    for command in [&["get", "--prefix", "c"][..], &["list", "c", "--values"], &["list", "c"]] {
        let output = run_client(&node, command, b"");
        assert_eq!(
            (output.status.code(), stdout(&output)),
            (Some(1), String::new()),
            "{command:?}"
        );
    }
}

#[test]
fn invalid_combinations_of_arguments_are_named() {
    let node = Node::alone(&[]);
    for (command, named) in [
        (&["get", "--prefix", "a", "b"][..], "get"),
        (&["list", "--json", "-0"], "--json"),
        (&["list", "a", "b"], "list"),
        (&["ls", "a", "b"], "ls"),
        (
            &["put", "a", "b", "--prefix", "c"],
            "--prefix is an option of get, watch, del, list, ls, du, export, mirror, restore only",
        ),
        (&["get", "a", "--exec", "true"], "--exec is an option of watch, mirror only"),
        (&["get", "a", "--changed"], "--changed is an option of watch only"),
        (&["get", "--prefix"], "--prefix"),
        (&["watch"], "watch"),
        (&["watch", "a", "--prefix", "b"], "watch"),
        (&["import", "file", "another"], "import"),
    ] {
        assert_fails(&run_client(&node, command, b""), 2, &[named]);
    }
}

#[test]
fn put_takes_preconditions_and_waits_for_replicas() {
    let node = Node::alone(&[]);
    stdout_of(&node, &["put", "k", "1", "--ttl", "1h"]);
    let response = node.client().get("/map/k");
    assert!(response.header("Ttl").is_some());
    let version = response.header("ETag").expect("it has one").trim_matches('"').to_owned();

    stdout_of(&node, &["put", "k", "2", "--if-match", &version]);
    assert_fails(&run_client(&node, &["put", "k", "3", "--if-match", &version], b""), 1, &["412"]);
    assert_fails(&run_client(&node, &["del", "k", "--if-match", &version], b""), 1, &["412"]);
    assert_fails(&run_client(&node, &["put", "new", "3", "--if-match", "*"], b""), 1, &["412"]);

    stdout_of(&node, &["put", "k", "3", "--if-match", "*", "--replicas", "all"]);

    let unconfirmed = ["put", "k", "4", "--replicas", "1", "--wait", "10ms"];
    assert_fails(&run_client(&node, &unconfirmed, b""), 1, &["0 of 1 other pods", "504"]);
    let output = run_client(&node, &["put", "k", "5", "--wait", "1s"], b"");
    assert_fails(&output, 1, &["replicas", "422"]);
    assert_eq!(node.read("k"), "4");
}

#[test]
fn watch_prints_each_change_of_a_prefix() {
    let node = Node::alone(&[]);
    node.write("w/1", "a");
    node.write("other", "x");

    let mut watch = Running::start(&node, &["watch", "--prefix", "w/"]);
    watch.assert_prints("w/1=a\n");

    node.write("w/2", "b");
    watch.assert_prints("w/2=b\n");

    node.write("other", "y");
    node.write("w/1", "c");
    watch.assert_prints("w/1=c\n");

    assert_eq!(node.request("DELETE", "/map/w%2F2", b"").status, 204);
    watch.assert_prints("w/2\n");

    let mut single_key = Running::start(&node, &["watch", "w/1"]);
    single_key.assert_prints("w/1=c\n");
    node.write("w/1", "d");
    single_key.assert_prints("w/1=d\n");
    watch.assert_prints("w/1=d\n");
}

#[test]
fn watch_leaves_out_a_write_of_the_same_value_if_asked_to() {
    let node = Node::alone(&[]);
    node.write("w/1", "a");

    let mut plain = Running::start(&node, &["watch", "--prefix", "w/"]);
    plain.assert_prints("w/1=a\n");
    let mut changed_prefix = Running::start(&node, &["watch", "--prefix", "w/", "--changed"]);
    let mut changed_key = Running::start(&node, &["watch", "w/1", "--changed"]);
    changed_prefix.assert_prints("w/1=a\n");
    changed_key.assert_prints("w/1=a\n");

    node.write("w/1", "a");
    plain.assert_prints("w/1=a\n");

    // So many changes at once that the sidecar has to send everything again.
    let known = node.client().get("/map?prefix=w/").header("ETag").expect("it has one").to_owned();
    let form: Vec<String> =
        (0..600).map(|number| format!("w/1{number:03}{}=", "k".repeat(1_000))).collect();
    node.write_fields(form.clone());

    plain.assert_prints(&(form.join("\n") + "\n"));
    changed_prefix.assert_prints(&(form.join("\n") + "\n"));

    let known = [("If-None-Match", known.as_str())];
    let all = node.client().request("GET", "/map?prefix=w/&wait=0s", &known, &[]);
    assert_eq!((all.status, all.header("Delta-Base")), (200, None));

    node.write("w/2", "c");
    plain.assert_prints("w/2=c\n");
    changed_prefix.assert_prints("w/2=c\n");

    node.write("w/1", "b");
    plain.assert_prints("w/1=b\n");
    changed_prefix.assert_prints("w/1=b\n");
    changed_key.assert_prints("w/1=b\n");
}

#[test]
fn watch_runs_a_command_for_each_change() {
    let node = Node::alone(&[]);
    node.write("k", "a b");
    let command = "echo \"$EVENT $KEY=${VALUE-unset} $(cat)\"";
    let mut watch = Running::start(&node, &["watch", "k", "--exec", command]);
    watch.assert_prints("put k=a b a b\n");

    // A value that is not UTF-8 comes on standard input only. Its byte and a line feed are skipped.
    node.write("k", b"\xff");
    watch.assert_prints("put k=unset ");
    watch.read(2);

    assert_eq!(node.request("DELETE", "/map/k", b"").status, 204);
    watch.assert_prints("delete k=unset \n");

    // A command that fails does not end the watch.
    let mut failing =
        Running::start(&node, &["watch", "--prefix", "f", "--exec", "echo $KEY; exit 3"]);
    node.write("f1", "");
    failing.assert_prints("f1\n");
    node.write("f2", "");
    failing.assert_prints("f2\n");
}

#[test]
fn what_is_exported_can_be_imported() {
    let [from, to] = [Node::alone(&[]), Node::alone(&[])];
    let all: Vec<u8> = (0..=255).collect();
    from.write("", "of the empty key");
    from.write("ключ\n\"\\", b"\xff\0");
    from.write("all", &all);
    for number in 0..1_500 {
        from.write(&format!("n/{number}"), number.to_string());
    }

    let before = from.count("nGoodHttpReqs");
    let exported = stdout_of(&from, &["export"]);
    assert_eq!(exported.lines().count(), 1_503);
    let requests = from.count("nGoodHttpReqs") - before;
    assert_eq!(requests, 7, "two pages, the state before and after them, and this count");
    assert!(!exported.contains("version") && !exported.contains("origin"), "no versions");

    // Blank lines between the records are ignored.
    let few: String =
        bare_records(&exported).lines().take(3).map(|line| line.to_owned() + "\n\n").collect();
    let imported = run_client(&to, &["import", "--ttl", "1h"], few.as_bytes());
    assert_notes(&imported, &["imported 3 keys"]);

    let without_ttl = |line: &str| {
        let (start, _) = line.split_once(",\"ttl\":").unwrap();
        format!("{start}}}\n")
    };
    let exported_again: String = stdout_of(&to, &["export"]).lines().map(without_ttl).collect();
    assert_eq!(exported_again, few.replace("\n\n", "\n"));
    assert_eq!(to.get("all"), Some(all));
    assert_eq!(to.read(""), "of the empty key");
    assert!(to.client().get("/map/all").header("Ttl").is_some());

    // The import stops at a malformed line, and keeps what came before.
    let bad = b"{\"key\":\"x\",\"value\":\"1\"}\nx 1\n{\"key\":\"y\",\"value\":\"1\"}\n";
    let output = run_client(&to, &["import"], bad);
    assert_fails(&output, 2, &["line 2", "{\"key\":\"…\",\"value\":\"…\"}"]);
    assert_eq!([to.read("x"), to.read("y")], ["1", "(absent)"]);

    assert_fails(&run_client(&to, &["import"], b"\xff\n"), 2, &["line 1", "UTF-8"]);
    assert_eq!(stdout(&run_client(&to, &["export", "none/"], b"")), "");
}

const COMPLETION_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/completion.bash");

/// What bash offers for the last of these words, one choice a line.
fn complete(node: &Node, words: &str) -> String {
    let folder = Path::new(binary_path()).parent().expect("it is in a folder").display();
    let ip = node.http.ip();
    let port = node.http.port();
    let script = format!(
        "PATH='{folder}':$PATH; source '{COMPLETION_SCRIPT}'; \
         COMP_WORDS=({words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); \
         CLIENT_BIND={ip} CLIENT_PORT={port} _gossip_sidecar; \
         printf '%s\\n' \"${{COMPREPLY[@]}}\""
    );

    let output = clean_command("bash").args(["-c", &script]).output().expect("bash is installed");
    assert_eq!(stderr(&output), "", "{script}");
    stdout(&output)
}

#[test]
fn the_shells_complete_commands_options_and_keys() {
    let node = Node::alone(&[]);
    node.write("flags/new-shop", "on");
    node.write("flags/old shop", "on");

    assert_eq!(complete(&node, "gossip-sidecar ex"), "export\n");
    assert_eq!(complete(&node, "gossip-sidecar put k v --rep"), "--replicas\n");
    assert_eq!(complete(&node, "gossip-sidecar mirror a/ dir --pla"), "--plain-files\n");
    assert_eq!(complete(&node, "gossip-sidecar get flags/n"), "flags/new-shop\n");
    assert_eq!(complete(&node, "gossip-sidecar get flags/o"), "flags/old\\ shop\n");

    // The script knows every command and option that the help lists.
    let script = fs::read_to_string(COMPLETION_SCRIPT).expect("it is a file of the project");
    let known: Vec<&str> = script.split([' ', '\n', '\'', '"']).collect();
    for command in help::commands() {
        for word in [help::options_of(&command), vec![command]].concat() {
            assert!(known.contains(&word.as_str()), "{word} is not completed");
        }
    }
    assert_eq!(complete(&node, "gossip-sidecar help se"), "serve\nsettings\n");
    eventually("nothing blocks", || same(node.count("blockedRequests"), 0));
}
