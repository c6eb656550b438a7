//! `watch` and `get --wait` while their sidecar restarts, or their token is replaced.

use super::running::Running;
use super::{Scratch, assert_fails, run_client};
use crate::support::{Cluster, Node, eventually, same, signal};
use std::time::{Duration, Instant};

#[test]
fn waiting_commands_report_what_happened_while_the_sidecar_was_away() {
    let addresses = Cluster::addresses(2);
    let [other, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    for key in ["a/changed", "a/deleted", "a/same"] {
        other.write(key, "1");
    }
    own.wait_until_ready();
    eventually("the keys arrive", || same(own.count("keys"), 3));

    let mut of_prefix = Running::start(&own, &["watch", "--prefix", "a/"]);
    let mut of_key = Running::start(&own, &["watch", "a/deleted"]);
    let mut get = Running::start(&own, &["get", "a/new", "--wait"]);
    of_prefix.assert_prints("a/changed=1\na/deleted=1\na/same=1\n");
    of_key.assert_prints("a/deleted=1\n");
    eventually("all wait", || same(own.count("blockedRequests"), 3));

    own.kill();
    for command in [&of_prefix, &of_key, &get] {
        command.wait_until_it_says("trying again");
    }
    other.write("a/changed", "2");
    other.write("a/new", "3");
    other.request("DELETE", "/map/a/deleted", b"");
    own.start_again(&[]);

    of_prefix.assert_prints("a/changed=2\na/new=3\na/deleted\n");
    of_key.assert_prints("a/deleted\n");
    get.assert_prints("3");
    assert!(get.wait_for_end().success());
}

#[test]
fn get_goes_on_waiting_if_the_value_is_gone_before_it_is_read() {
    let node = Node::alone(&[]);
    let mut get = Running::start(&node, &["get", "k", "--wait"]);
    eventually("it waits", || same(node.count("blockedRequests"), 1));

    // The answer to its wait reaches it only after the deletion.
    signal(get.pid(), "STOP");
    node.write("k", "brief");
    eventually("it is answered", || same(node.count("blockedRequests"), 0));
    node.request("DELETE", "/map/k", b"");
    signal(get.pid(), "CONT");

    eventually("it waits again", || same(node.count("blockedRequests"), 1));
    node.write("k", "lasting");
    get.assert_prints("lasting");
}

#[test]
fn a_sidecar_that_has_never_answered_is_not_waited_for() {
    let mut node = Node::alone(&[]);
    node.kill();

    for command in [&["watch", "k"][..], &["watch", "--prefix", "k"], &["get", "k", "--wait"]] {
        assert_fails(&run_client(&node, command, b""), 1, &["no response"]);
    }
}

#[test]
fn the_time_limit_also_holds_while_the_sidecar_is_away() {
    let mut node = Node::alone(&[]);
    let mut watch = Running::start(&node, &["watch", "k", "--until", "done", "--wait", "2s"]);
    watch.assert_prints("k\n");
    node.kill();

    assert_eq!(watch.wait_for_end().code(), Some(1));
    watch.wait_until_it_says("timed out");
}

#[test]
#[ignore = "sits out a minute"]
fn a_watch_gives_up_after_a_minute_but_a_mirror_does_not() {
    let mut node = Node::alone(&[]);
    let folder = Scratch::new();
    let mut watch = Running::start(&node, &["watch", "k"]);
    watch.assert_prints("k\n");

    let gone_at = Instant::now();
    node.kill();
    let mut mirror = Running::start(&node, &["mirror", "", &folder.path, "--exec", "echo batch"]);
    assert_eq!(watch.wait_for_end().code(), Some(1));
    assert!(gone_at.elapsed() >= Duration::from_secs(60));

    std::thread::sleep(Duration::from_secs(2));
    node.start_again(&[]);
    mirror.assert_prints("batch\n");
}

#[test]
fn a_running_command_takes_up_a_new_token() {
    const OLD: &str = "the-old-token-of-a-client";
    const NEW: &str = "the-new-token-of-a-client";
    let secrets = Scratch::new();
    let file = secrets.file("tokens", OLD);
    let mut node = Node::alone(&[("API_TOKEN_FILE", &file)]);
    let mut watch = Running::start(&node, &["watch", "k", "--api-token-file", &file]);
    watch.assert_prints("k\n");

    node.kill();
    secrets.file("tokens", NEW);
    node.start_again(&[]);

    assert!(run_client(&node, &["put", "k", "v", "--api-token-file", &file], b"").status.success());
    watch.assert_prints("k=v\n");
}
