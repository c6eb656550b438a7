//! What keeps a user from a mistake, or points one out.

use super::{
    Scratch, assert_fails, assert_notes, records_of, respond, run_client, stderr, stdout, stdout_of,
};
use crate::support::{Cluster, Node, fresh_ips, run};
use std::net::TcpListener;

/// A node with a default for `flags/plain` and for `flags/hidden`, and a value over the latter.
fn node_with_defaults(defaults: &Scratch) -> Node {
    std::fs::create_dir(format!("{}/flags", defaults.path)).unwrap();
    defaults.file("flags/plain", "on");
    defaults.file("flags/hidden", "on");

    let node = Node::alone(&[("DEFAULTS_DIR", &defaults.path)]);
    node.write("flags/hidden", "off");
    node
}

#[test]
fn a_dry_run_lists_what_del_then_deletes() {
    let defaults = Scratch::new();
    let node = node_with_defaults(&defaults);
    node.write("other", "1");
    let before = stdout_of(&node, &["export"]);

    for (selection, listed) in [
        (&["--prefix", "flags/"][..], "flags/hidden\n"),
        (&["--all"], "flags/hidden\nother\n"),
        (&["other", "absent", "flags/plain", "other"], "other\n"),
    ] {
        let output = run_client(&node, &[&["del", "--dry-run"], selection].concat(), b"");
        assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(0), listed));
        assert!(stderr(&output).contains(&format!("would delete {} key", listed.lines().count())));
    }
    assert_fails(&run_client(&node, &["del", "--dry-run", "absent"], b""), 1, &["0 keys"]);
    assert_eq!(stdout_of(&node, &["export"]), before);

    assert_notes(&run_client(&node, &["del", "--all"], b""), &["deleted 2 keys"]);
}

#[test]
fn a_confirmed_del_can_be_repeated() {
    let defaults = Scratch::new();
    defaults.file("overridden", "on");
    let cluster = Cluster::start(2, &[("DEFAULTS_DIR", &defaults.path)]);
    let del = |node: &Node, selection: &[&str], options: &[&str]| {
        run_client(node, &[&["del"], selection, options].concat(), b"")
    };
    let selections = [&["a"][..], &["overridden"], &["a", "b/1"], &["--prefix", "b/"], &["--all"]];

    let node = &cluster.nodes[0];
    for selection in selections {
        for key in ["a", "overridden", "b/1"] {
            node.write(key, "off");
        }
        let confirmed = ["--replicas", "1", "--wait", "1m"];
        assert!(del(node, selection, &confirmed).status.success());

        assert_notes(&del(node, selection, &confirmed), &["deleted 0 keys"]);
        assert_notes(&del(node, selection, &["--replicas", "1", "--dry-run"]), &["0 keys"]);
        assert_fails(&del(node, selection, &[]), 1, &[]);
    }

    // With a precondition, the replicas are not asked for the key.
    assert_fails(&del(node, &["overridden"], &["--replicas", "1", "--if-match", "*"]), 1, &["404"]);

    // The group has no second replica.
    for selection in selections {
        let unconfirmed = del(node, selection, &["--replicas", "2", "--wait", "10ms"]);
        assert_fails(&unconfirmed, 1, &["504"]);
    }
}

#[test]
fn the_404_of_another_server_confirms_no_deletion() {
    let listener = TcpListener::bind((fresh_ips(1)[0], 0)).unwrap();
    let server = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || respond(&listener.accept().unwrap().0, "404 Not Found", "no page"));

    let output = run(&["del", "a", "--replicas", "ready", "--server", &server], &[]);
    assert_fails(&output, 1, &["no page (404)"]);
}

#[test]
fn a_backup_can_leave_defaults_out() {
    let defaults = Scratch::new();
    let node = node_with_defaults(&defaults);

    let backup = records_of(&node, &["--no-defaults"]);
    assert_eq!(backup, "{\"key\":\"flags/hidden\",\"value\":\"off\"}\n");
}

#[test]
fn a_flag_that_only_looks_like_a_boolean_is_written_with_a_warning() {
    let node = Node::alone(&[]);
    let output = run_client(&node, &["put", "flags/x", "No"], b"");
    assert_notes(&output, &["\"flags/x\" is a string", "write off"]);
    assert_eq!(node.read("flags/x"), "No");

    let output = run_client(&node, &["import", "--add-prefix", "flags/"], br#"{"y": "YES"}"#);
    assert!(stderr(&output).contains("line 1: the flag \"flags/y\" is a string"));

    let output = run_client(&node, &["put", "on/x", "no", "--flags-prefix", "on/"], b"");
    assert_notes(&output, &["write off"]);
    stdout_of(&node, &["put", "flags/x", "False"]);
    stdout_of(&node, &["put", "no-flag", "no"]);
}

#[test]
fn put_can_leave_an_existing_value_alone() {
    let node = Node::alone(&[]);
    stdout_of(&node, &["put", "leader", "first", "--if-absent"]);

    let second = run_client(&node, &["put", "leader", "second", "--if-absent"], b"");
    assert_fails(&second, 1, &["\"leader\" has a value already"]);
    assert_eq!(node.read("leader"), "first");
}

#[test]
fn a_folder_in_the_place_of_a_key_and_half_a_flag_name_get_their_cure() {
    let node = Node::alone(&[]);
    node.write("flags/shop", "on");

    for arguments in [["get", "flags/"], ["del", "flags/"]] {
        let output = run_client(&node, &arguments, b"");
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains(r#"use --prefix "flags/""#), "{output:?}");
    }
    assert_eq!(node.read("flags/shop"), "on");

    assert_fails(&run(&["dev", "--port", "0"], &[]), 2, &["--client-port or --peer-port?"]);
}

#[test]
fn the_words_of_other_programs_get_ours() {
    for (typed, advice) in [
        ("set a 1", "did you mean put?"),
        ("SET a -1", "did you mean put?"),
        ("rm -r a", "did you mean del?"),
        ("delete a", "did you mean del?"),
        ("GET a", "did you mean get?"),
        ("exprot", "did you mean export?"),
        ("fetch a", "the commands are get, "),
        ("get flags/ --prefix", "write --prefix PREFIX"),
        ("del flags/ --prefix --dry-run", "--prefix PREFIX"),
        ("del flags/ --recursive", "did you mean --prefix?"),
        ("get a --endpoints=localhost:4747", "did you mean --server?"),
    ] {
        let arguments: Vec<&str> = typed.split(' ').collect();
        assert_fails(&run(&arguments, &[]), 2, &[advice]);
    }
}
