//! Pushes between the exchanges of a connection, from a peer that the test plays.
//!
//! Push sends records outside an exchange. Both sides agree on it with `?news` in
//! an exchange, which makes their connection a *link*. `ack N` asks for the same line as a receipt,
//! and `pass N` makes the receiver a *head*, which passes the following records on to other nodes.

use super::{assert_counted, assert_gossips, connect, hello, node, record};
use crate::support::{Node, eventually, same};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

fn first_turn(lines: &str) -> String {
    hello("default", "00000007") + lines + "\n"
}

/// Sends text, and returns the reply up to a line that begins with `last`. Whenever the node ends a
/// turn, it gets an empty turn as the answer.
fn say(mut stream: &TcpStream, text: &str, last: &str) -> String {
    stream.write_all(text.as_bytes()).expect("the node reads");

    let mut input = BufReader::new(stream);
    let mut reply = String::new();
    while !reply.lines().any(|line| line.starts_with(last)) {
        assert!(input.read_line(&mut reply).expect("the node replies") > 0, "closed: {reply:?}");
        if reply.ends_with("\n\n") {
            stream.write_all(b"\n").expect("the node reads");
        }
    }
    reply
}

/// A connection on which the node has agreed to take pushes.
fn link(node: &Node) -> TcpStream {
    let stream = connect(node);
    assert!(say(&stream, &first_turn("?news 0\n"), "done").contains("?news 0\n"));
    stream
}

#[test]
fn only_an_ack_is_answered_and_an_exchange_may_follow_in_the_same_packet() {
    let node = node();
    let stream = link(&node);

    let push = record("a") + "pass 20\n" + &record("b") + "ack 7\n";
    assert_eq!(say(&stream, &push, "ack"), "ack 7\n");
    assert_eq!(["a", "b"].map(|key| node.read(key)), ["v", "v"]);

    let reply = say(&stream, &(record("c") + &first_turn("")), "done");
    assert!(!reply.contains("?news"), "it is agreed on once: {reply}");
    assert_eq!(say(&stream, &(record("d") + "ack 8\n"), "ack"), "ack 8\n");
    eventually("all are counted", || same(node.count("nRecordsTaken"), 4));
}

#[test]
fn a_push_is_refused_until_an_exchange_has_agreed_on_it() {
    let node = node();
    let plain = connect(&node);
    assert!(!say(&plain, &first_turn(""), "done").contains("?news"));

    for stream in [plain, connect(&node)] {
        assert_eq!(say(&stream, &record("a"), "refuse"), "refuse grammar\n");
    }
    assert_eq!(node.get("a"), None);
}

#[test]
fn a_line_that_is_no_push_ends_the_link_and_the_records_before_it_stay() {
    let node = node();
    for (count, line) in (1..).zip(["want\n", "pass 256\n", "\n", "put 1\n"]) {
        let key = format!("key-{count}");
        assert_eq!(say(&link(&node), &(record(&key) + line), "refuse"), "refuse grammar\n");
        assert_eq!(node.read(&key), "v");
        assert_counted(&node, "nRefusedGrammar", count);
        assert_eq!(node.request("DELETE", &format!("/map/{key}"), b"").status, 204);
    }
    assert_gossips(&node, "after");
}

#[test]
fn a_push_that_waited_for_a_frozen_process_is_not_merged() {
    let node = node();
    let mut stream = link(&node);

    node.freeze();
    stream.write_all(record("late").as_bytes()).expect("the kernel takes it");
    // The freeze must last long enough for the node to notice it.
    std::thread::sleep(Duration::from_millis(1600));
    node.signal("CONT");

    // The node sends nothing. It closes with unread input, which may reset the connection.
    assert!(!matches!(stream.read(&mut [0]), Ok(1)));
    assert_eq!(node.get("late"), None);
}

#[test]
fn a_full_node_refuses_records_and_as_a_head_ends_the_link() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "1")]);
    let mut stream = link(&node);
    assert_eq!(say(&stream, &(record("a") + "ack 1\n"), "ack"), "ack 1\n");

    let push = "pass 20\n".to_owned() + &record("b") + "ack 2\n";
    stream.write_all(push.as_bytes()).expect("the node reads");
    assert!(matches!(stream.read(&mut [0]), Ok(0)));
    assert_eq!((node.count("nRecordsRefused"), node.count("keys")), (2, 0));
}
