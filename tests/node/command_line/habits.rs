//! Commands as people type them, and as scripts and pipelines run them.

use super::{
    Scratch, assert_fails, assert_notes, line_with, run_client, spawn, stderr, stdout, stdout_of,
};
use crate::support::{Cluster, Node, eventually, run, same, wait_until};
use std::io::{BufRead, BufReader};

const PEM: &str = "-----BEGIN PRIVATE KEY-----\nMIIBsecret\n-----END PRIVATE KEY-----";

#[test]
fn a_value_may_start_with_a_dash() {
    let node = Node::alone(&[]);
    for value in ["-hello", "-h", "-V", "-0", "-1.5", "---", "- item", PEM] {
        assert_eq!(stdout_of(&node, &["put", "k", value]), "");
        assert_eq!(node.read("k"), value);
    }

    // Known options still count as options, and here `-h` is the value.
    stdout_of(&node, &["put", "k", "--ttl", "1h", "--log-level=off", "-h", "--if-match", "*"]);
    assert_eq!(node.read("k"), "-h");
    assert!(node.client().get("/map/k").header("Ttl").is_some());

    for arguments in [["put", "k", "--", "--ttl"], ["put", "--", "k", "--verbose"]] {
        stdout_of(&node, &arguments);
        assert_eq!(node.read("k"), arguments[3]);
    }

    assert_notes(&run_client(&node, &["put", "k", "--tll=5s"], b""), &["looks like an option"]);
    assert_eq!(node.read("k"), "--tll=5s");
}

#[test]
fn a_misplaced_value_is_never_echoed() {
    for arguments in [
        &["put", PEM][..],
        &["put", "k", "v", PEM],
        &["put", "k", "v", "-secret"],
        &["put", "k", "v", "secret"],
        &["put", "k", "--empty=secret"],
        &["set", "k", PEM],
    ] {
        let output = run(arguments, &[]);
        assert_fails(&output, 2, &[]);
        assert!(!stderr(&output).contains("secret"), "{output:?}");
    }
}

#[test]
fn a_capital_m_is_refused_in_every_duration() {
    const ADVICE: &str = "m for minutes or d for days";
    let node = Node::alone(&[]);

    for duration in ["5M", "1h 5M"] {
        assert_fails(&run(&["sizing"], &[("TOMBSTONE_TTL", duration)]), 2, &[ADVICE]);

        for command in [&["put", "k", "v", "--ttl"][..], &["get", "k", "--wait"]] {
            let output = run_client(&node, &[command, &[duration]].concat(), b"");
            assert_fails(&output, 2, &[ADVICE]);
        }

        let record = line_with("k", "v", &format!(",\"ttl\":\"{duration}\""));
        for command in ["import", "restore"] {
            assert_fails(&run_client(&node, &[command], record.as_bytes()), 2, &["line 1", ADVICE]);
        }

        let put = node.client().put(&format!("/map/k?ttl={}", duration.replace(' ', "+")), b"v");
        assert_eq!(put.status, 422);
        assert!(String::from_utf8_lossy(&put.body).contains(ADVICE), "{put:?}");
    }
    assert_eq!(node.get("k"), None);
}

#[test]
fn the_output_of_ls_can_be_passed_to_get_and_del() {
    let node = Node::alone(&[]);
    for key in ["flags/x", "a+b c\n", "100%"] {
        node.write(key, "v");
    }

    assert_eq!(stdout_of(&node, &["ls", "-0"]), "100%\0a+b c\n\0flags/x\0");

    for command in ["get", "del"] {
        let output = run_client(&node, &[command, "flags%2Fx"], b"");
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains("there is \"flags/x\": add --encoded"), "{output:?}");
        assert_fails(&run_client(&node, &[command, "flags%2Fy"], b""), 1, &["404"]);
    }

    let output = run_client(&node, &["del", "--encoded", "100%"], b"");
    assert_fails(&output, 2, &["not a percent-encoded"]);

    node.write("split\0here", "v");
    assert_fails(&run_client(&node, &["ls", "-0"], b""), 1, &["NUL"]);

    for key in stdout_of(&node, &["ls"]).lines() {
        assert_eq!(stdout_of(&node, &["get", "--encoded", key]), "v");
        stdout_of(&node, &["del", "--encoded", key]);
    }
    assert_eq!(node.count("keys"), 0);
}

#[test]
fn del_takes_as_many_keys_as_xargs_passes() {
    let node = Node::alone(&[]);
    let keys: Vec<String> = (0..128).map(|number| format!("{number:/>1000}")).collect();
    for key in &keys {
        node.write(key, "v");
    }

    let mut arguments = vec!["del"];
    arguments.extend(keys.iter().map(String::as_str));
    assert_eq!(run_client(&node, &arguments, b"").status.code(), Some(0));
    assert_eq!(node.count("keys"), 0);
}

#[test]
fn help_and_version_are_also_commands() {
    assert_eq!(run(&["help"], &[]), run(&["--help"], &[]));
    assert_eq!(run(&["version"], &[]), run(&["--version"], &[]));
}

#[test]
fn get_and_watch_wait_for_a_value_even_while_the_sidecar_starts() {
    let node = Cluster::addresses(2).start(0, &[("READY_TIMEOUT", "1h")]);
    let spellings =
        [&["get", "k", "--wait"][..], &["get", "--wait", "k"], &["get", "--wait", "1h", "k"]];
    let gets = spellings.map(|arguments| spawn(&node, arguments));
    let mut watch = spawn(&node, &["watch", "k", "--until", "done"]);
    eventually("all wait", || same(node.count("blockedRequests"), 4));

    node.write("k", "running");
    for get in gets {
        let output = get.wait_with_output().unwrap();
        assert_eq!((output.status.code(), stdout(&output)), (Some(0), "running".into()));
    }

    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "k=running");

    node.write("k", "done");
    assert_eq!(lines.collect::<Vec<_>>(), ["k=done"]);
    assert!(watch.wait().unwrap().success());

    assert_eq!(stdout_of(&node, &["watch", "k", "--until", "done"]), "k=done\n");
}

#[test]
fn waiting_can_time_out() {
    let node = Node::alone(&[]);
    assert_fails(&run_client(&node, &["get", "k", "--wait=10ms"], b""), 1, &["timed out"]);
    assert_fails(&run_client(&node, &["get", "k", "--wait", "10"], b""), 2, &["such as 30s"]);

    node.write("k", "running");
    let output = run_client(&node, &["watch", "k", "--until", "done", "--wait", "100ms"], b"");
    assert_eq!((output.status.code(), stdout(&output)), (Some(1), "k=running\n".into()));
}

#[test]
fn watch_ends_with_its_pipe_although_nothing_changes() {
    let node = Node::alone(&[]);
    node.write("k", "v");

    for arguments in [&["watch", "k"][..], &["watch", "--prefix", "k"]] {
        let mut watch = spawn(&node, arguments);

        // The pipe is closed after the first line, as `head -1` does.
        let first = BufReader::new(watch.stdout.take().unwrap()).lines().next();
        assert_eq!(first.unwrap().unwrap(), "k=v");
        wait_until("the command exits", || watch.try_wait().unwrap().is_some());
        assert!(watch.wait().unwrap().success());
    }
}

#[test]
fn del_counts_keys_and_needs_all_for_an_empty_prefix() {
    let node = Node::alone(&[]);
    for key in ["a/1", "a/2", "b", "c", "d/1"] {
        node.write(key, "v");
    }
    let del = |arguments: &[&str]| run_client(&node, &[&["del"], arguments].concat(), b"");

    assert_fails(&del(&["--prefix", ""]), 2, &["--all"]);
    assert_fails(&del(&["b", "--all"]), 2, &["del"]);

    assert_notes(&del(&["--prefix", "a/"]), &["deleted 2 keys"]);
    assert_fails(&del(&["--prefix", "a/"]), 1, &["deleted 0 keys"]);

    let partly = stderr(&del(&["b", "d%2F1"]));
    assert!(partly.contains("--encoded") && partly.ends_with("deleted 1 key\n"), "{partly}");

    assert_notes(&del(&["--all"]), &["deleted 2 keys"]);
    assert_eq!(node.count("keys"), 0);
}

#[test]
fn commands_work_over_the_unix_socket() {
    let dir = Scratch::new();
    let path = format!("{}/http.sock", dir.path);
    let node = Node::alone(&[("CLIENT_SOCKET", &path)]);
    let settings = [("CLIENT_SOCKET", &*path), ("CLIENT_PORT", "off")];

    assert!(run(&["put", "k", "v"], &settings).status.success());
    assert_eq!(stdout(&run(&["health", "--ready"], &settings)), "ready\n");

    for server in [&path, &format!("unix:{path}")] {
        assert_eq!(stdout(&run(&["get", "k", "--server", server], &[])), "v");
    }

    std::fs::remove_file(&path).unwrap();
    assert_fails(&run(&["get", "k"], &settings), 1, &[&path]);

    let ip = node.http.ip().to_string();
    let port = node.http.port().to_string();
    let flags_win = run(&["get", "k", "--client-bind", &ip, "--client-port", &port], &settings);
    assert_eq!(stdout(&flags_win), "v");
}
