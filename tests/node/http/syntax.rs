//! Unusual requests that RFC 9112 allows, and the limits on heads and trailers.

use crate::support::{KIB, Node, assert_refused};

const CHUNKED: &str = "HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";

#[test]
fn unusual_but_valid_heads_are_served_on_one_connection() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    let mut client = node.client();

    for head in [
        "GET /map/a HTTP/1.1\r\nCookie: name=Jürgen".as_bytes(),
        b"GET /map/a HTTP/1.1\r\nCookie: name=J\xfcrgen\r\nIf-None-Match: \"\xff\"",
        b"GET /map/a HTTP/1.2",
        b"GET /map/a HTTP/1.9\r\nEmpty:\r\nContent-Length:\t00 ",
        b"GET HTTP://localhost/map/a HTTP/1.1",
    ] {
        let response = client.send(head).send("\r\n\r\n").response();
        assert!(
            response.head.starts_with("HTTP/1.1 200 ") && response.body == b"1",
            "{response:?}"
        );
    }

    assert_refused(&client.get("hTTp://evil.example/map/a"), 403);
    for version in ["2.0", "0.9", "1.10", "1"] {
        assert_refused(&node.client().send(format!("GET / HTTP/{version}\r\n")).response(), 505);
    }
}

#[test]
fn heads_are_served_up_to_their_limits() {
    let node = Node::alone(&[]);
    let head = |fields: &str| format!("GET /healthz HTTP/1.1\r\n{fields}\r\n");

    for (excess, status) in [(0, 200), (1, 431)] {
        let padding = "x".repeat(320 * KIB + excess - head("X: \r\n").len());
        for fields in ["X: y\r\n".repeat(256 + excess), format!("X: {padding}\r\n")] {
            assert_eq!(node.client().send(head(&fields)).response().status, status);
        }
    }
}

#[test]
fn trailers_are_ignored_and_bounded() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let mut put = |trailers: &str| {
        let request = format!("PUT /map/a {CHUNKED}2\r\nok\r\n0\r\n{trailers}\r\n\r\n");
        client.send(request).response().status
    };

    assert_eq!(put("Content-Length: 9\r\nIf-Match: \"x\"\r\nConnection: close"), 201);
    let longest_value = "x".repeat(8 * KIB - "X: \r\n\r\n".len());
    assert_eq!(put(&format!("X: {longest_value}")), 204);
    assert_eq!(put(&format!("X: {longest_value}x")), 400);
    assert_eq!(node.read("a"), "ok");
}

#[test]
fn an_empty_chunked_body_is_no_body() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    let mut client = node.client();

    for (request, chunks, status) in [
        ("DELETE /map/a", "1\r\nx\r\n", 400),
        ("DELETE /map/a", "", 204),
        ("DELETE /map?prefix=a", "", 200),
        ("GET /map/a?wait=50ms", "", 404),
    ] {
        let response = client.send(format!("{request} {CHUNKED}{chunks}0\r\n\r\n")).response();
        assert_eq!(response.status, status, "{request}: {response:?}");
    }
}
