//! Keys and prefixes that end in `*`, which is no wildcard.

use super::running::Running;
use super::{Scratch, respond, run_client, stderr};
use crate::support::{Node, fresh_address, run};
use std::net::TcpListener;

const HINT: &str = r#"use --prefix "sessions/""#;

fn node_with_session() -> Node {
    let node = Node::alone(&[]);
    node.write("sessions/1", "v");
    node
}

/// The exit code and standard error of a command, whose words are separated by spaces.
fn outcome(node: &Node, command: &str) -> (i32, String) {
    let output = run_client(node, &command.split(' ').collect::<Vec<_>>(), b"");
    (output.status.code().unwrap(), stderr(&output))
}

#[track_caller]
fn assert_hints(node: &Node, command: &str, wanted_code: i32, hint: &str) {
    let (code, said) = outcome(node, command);
    assert_eq!((code, said.matches(hint).count()), (wanted_code, 1), "{command}: {said}");
}

#[track_caller]
fn assert_no_hint(node: &Node, command: &str, wanted_code: i32) {
    let (code, said) = outcome(node, command);
    assert_eq!((code, said.contains("wildcard")), (wanted_code, false), "{command}: {said}");
}

#[test]
fn deleting_a_pattern_fails_and_shows_the_right_spelling() {
    let node = node_with_session();
    for options in ["", " --replicas ready", " --dry-run", " --dry-run --replicas ready"] {
        for (selection, hint) in [
            ("--prefix sessions/*", HINT),
            ("sessions/*", HINT),
            ("sessions/**", HINT),
            ("absent sessions/*", HINT),
            ("--prefix sess*", r#"use --prefix "sess""#),
            ("--prefix *", "use --all"),
            ("*", "use --all"),
        ] {
            assert_hints(&node, &format!("del {selection}{options}"), 1, hint);
        }
    }
    assert_eq!(node.read("sessions/1"), "v");
}

#[test]
fn a_pattern_does_not_keep_the_other_keys_from_being_deleted() {
    let node = node_with_session();
    node.write("logout", "v");

    assert_hints(&node, "del logout sessions/* --replicas ready", 1, HINT);
    assert_eq!(node.get("logout"), None);
    assert_eq!(node.read("sessions/1"), "v");
}

#[test]
fn a_key_may_really_end_in_a_star() {
    let node = node_with_session();
    for selection in ["sessions/*", "absent sessions/*", "--prefix sessions/*"] {
        assert_no_hint(&node, "put sessions/* v", 0);
        assert_no_hint(&node, &format!("get {selection}"), 0);
        assert_no_hint(&node, &format!("del {selection} --dry-run"), 0);
        assert_no_hint(&node, &format!("del {selection} --replicas ready"), 0);
        assert_eq!(node.count("keys"), 1);
    }
}

#[test]
fn a_key_that_only_a_replica_has_is_no_pattern() {
    let listener = TcpListener::bind(fresh_address()).unwrap();
    let server = listener.local_addr().unwrap().to_string();

    // The pod lacks the key, has its neighbour, and then reports the deletion.
    let responses =
        [("404 Not Found", ""), ("200 OK", "{\"key\":\"ab\"}\n"), ("204 No Content", "")];
    std::thread::spawn(move || {
        for (status, body) in responses {
            let closing = format!("{status}\r\nConnection: close");
            respond(&listener.accept().unwrap().0, &closing, body);
        }
    });

    let output = run(&["del", "a*", "--replicas", "ready", "--server", &server], &[]);
    assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()));
}

#[test]
fn a_star_that_would_match_nothing_either_way_is_no_mistake() {
    let node = node_with_session();
    assert_no_hint(&node, "del --prefix carts/* --replicas ready", 0);
    assert_no_hint(&node, "del carts/* --replicas ready", 0);
    assert_no_hint(&node, "ls carts/*", 1);
}

#[test]
fn reading_commands_give_the_hint_and_keep_their_exit_codes() {
    let node = node_with_session();
    for (command, code) in [
        ("get sessions/*", 1),
        ("get sessions/1 sessions/*", 0),
        ("get sessions/* --wait 1ms", 1),
        ("get --prefix sessions/*", 1),
        ("ls sessions/*", 1),
        ("ls sessions/* --values --separator /", 1),
        ("du sessions/*", 0),
        ("export sessions/*", 0),
        ("watch sessions/* --wait 1ms", 1),
    ] {
        assert_hints(&node, command, code, HINT);
    }

    let folder = Scratch::new();
    Running::start(&node, &["mirror", "sessions/*", &folder.path]).wait_until_it_says(HINT);
    Running::start(&node, &["watch", "--prefix", "sessions/*"]).wait_until_it_says(HINT);
}
