//! Values that are declared as UTF-8 text.

use super::etag;
use crate::support::{Node, Response, assert_refused, eventually, request_bytes, same};

const TEXT: &str = "text/plain; charset=UTF-8";
const BYTES: &str = "application/octet-stream";
const JSON: &str = "application/json";
const ACCEPT_TEXT: (&str, &str) = ("Accept", "text/plain");

/// The three ways to read the key `é`, and the body of each if the value is `Zoë`.
const READS: [(&str, &str); 3] =
    [("/map/%C3%A9?", "Zoë"), ("/map?k=%C3%A9&", "é=Zoë\n"), ("/map?prefix=%C3%A9&", "é=Zoë\n")];

fn request(node: &Node, method: &str, target: &str, accept: &str) -> Response {
    node.client().request(method, target, &[("Accept", accept)], &[])
}

#[track_caller]
fn assert_body(response: &Response, media_type: &str, body: impl AsRef<[u8]>) {
    let found = (response.status, response.header("Content-Type"), &*response.body);
    assert_eq!(found, (200, Some(media_type), body.as_ref()), "{response:?}");
}

#[test]
fn every_read_declares_utf_8_to_a_client_that_asks_for_text() {
    let node = Node::alone(&[]);
    node.write("é", "Zoë");

    for (target, body) in READS {
        for accept in [
            "text/plain",
            "Text/Plain; charset=utf-8",
            "text/html, text/plain;q=0.1",
            "text/*",
            "text/html, TEXT/*;q=0.1",
            "text/*, text/plain;q=0.5",
            "text/*, text/event-stream;q=0.5",
            "*/*, application/*;q=0",
        ] {
            // HEAD comes first, since a GET that opened a feed would not end.
            assert_body(&request(&node, "HEAD", target, accept), TEXT, "");
            assert_body(&request(&node, "GET", target, accept), TEXT, body);
        }
    }

    assert_body(&request(&node, "GET", "/map?prefix=absent", "text/plain"), TEXT, "");
    assert_refused(&request(&node, "GET", "/map?k=absent", "text/plain"), 404);
}

#[test]
fn a_client_that_takes_bytes_too_gets_text_except_on_the_route_of_k8s_gossipcar() {
    let node = Node::alone(&[]);
    node.write("é", "Zoë");

    for (target, body) in READS {
        let media_type = if target.starts_with("/map?k=") { BYTES } else { TEXT };
        for accept in ["", "*/*", "text/plain, application/octet-stream", "text/*, */*;q=0.1"] {
            assert_body(&request(&node, "HEAD", target, accept), media_type, "");
            assert_body(&request(&node, "GET", target, accept), media_type, body);
        }

        for accept in [BYTES, "application/octet-stream, */*;q=0.5", "text/plain;q=0, */*"] {
            assert_body(&request(&node, "GET", target, accept), BYTES, body);
        }
    }
}

#[test]
fn a_blocking_query_gets_text_too() {
    let node = Node::alone(&[]);
    for (target, body) in READS {
        node.write("é", "old");
        let known = etag(&node.client().get(target));
        let headers = [ACCEPT_TEXT, ("If-None-Match", &known)];
        assert_eq!(node.client().request("GET", target, &headers, &[]).status, 304);

        let mut client = node.client();
        client.send(request_bytes("GET", &format!("{target}wait=60s"), &headers, &[]));
        eventually("the query blocks", || same(node.count("blockedRequests"), 1));
        node.write("é", "Zoë");

        assert_body(&client.response(), TEXT, body);
        eventually("the query has ended", || same(node.count("blockedRequests"), 0));
    }
}

#[test]
fn bytes_that_are_not_utf_8_are_never_declared_as_text() {
    let node = Node::alone(&[]);
    node.write("a", "Zoë");
    node.write("b", b"Zo\xeb");

    let both = request(&node, "GET", "/map?k=a&k=b", "text/plain");
    assert_body(&both, BYTES, b"a=Zo\xc3\xab\nb=Zo\xeb\n");
    assert_body(&request(&node, "GET", "/map?k=a&k=b", "text/*"), BYTES, &both.body);

    assert_body(&request(&node, "GET", "/map/b", "*/*"), BYTES, b"Zo\xeb");
    assert_body(&request(&node, "GET", "/map?prefix=", "*/*"), BYTES, &both.body);

    // Only the values in the response count.
    assert_body(&request(&node, "GET", "/map?prefix=&limit=1", "text/plain"), TEXT, "a=Zoë\n");
}

#[test]
fn a_value_that_accept_excludes_is_refused_with_its_key_and_a_cure() {
    let node = Node::alone(&[]);
    node.write("a", "Zoë");
    let known = etag(&node.client().get("/map?prefix="));

    let path = "/map/b%22%0A%1B%E2%80%AE";
    assert_eq!(node.request("PUT", path, b"Zo\xeb").status, 201);

    let changes = [ACCEPT_TEXT, ("If-None-Match", &known)];
    for (refusal, format) in [
        (request(&node, "GET", path, "text/plain"), "UTF-8"),
        (request(&node, "GET", path, "application/json, text/*"), "UTF-8"),
        (request(&node, "GET", path, JSON), "JSON"),
        (request(&node, "GET", "/map?prefix=", "text/plain"), "UTF-8"),
        (request(&node, "GET", "/map?prefix=", "text/*"), "UTF-8"),
        (node.client().request("GET", "/map?prefix=&wait=60s", &changes, &[]), "UTF-8"),
    ] {
        assert_refused(&refusal, 406);
        assert_eq!(refusal.header("ETag"), None, "a polling client would skip the changes");

        let reason = format!(r#"the value of "b\"\n\u{{1b}}\u{{202e}}" is not {format}"#);
        assert_eq!(refusal.text(), format!("{reason}: send Accept: {BYTES}\n"));
    }

    for target in [path, "/map?prefix="] {
        assert_eq!(request(&node, "HEAD", target, "text/*").status, 406);
        assert_eq!(request(&node, "GET", target, BYTES).status, 200);
    }
}

#[test]
fn only_a_client_that_names_the_feed_gets_one() {
    let node = Node::alone(&[]);
    for accept in [
        "Text/Event-Stream",
        "text/*, text/event-stream",
        "text/event-stream, */*;q=0.5",
        "text/plain, text/event-stream;q=0.5",
    ] {
        let feed = request(&node, "HEAD", "/map?prefix=a", accept);
        assert_body(&feed, "text/event-stream; charset=utf-8", "");
    }

    assert_body(
        &request(&node, "HEAD", "/map?prefix=a", "text/*, application/json;q=0.5"),
        JSON,
        "",
    );
    assert_eq!(request(&node, "HEAD", "/map?prefix=a", "text/*, text/plain;q=0").status, 406);
}

#[test]
fn a_client_that_also_accepts_another_format_gets_that_format() {
    let node = Node::alone(&[]);
    node.write("a", "Zoë");

    for target in ["/map?k=a", "/map?prefix=a"] {
        for accept in ["text/plain, application/json", "text/plain, application/json;q=0.1"] {
            assert_body(&request(&node, "GET", target, accept), JSON, "{\"a\":\"Zoë\"}\n");
        }
    }

    assert_body(&request(&node, "HEAD", "/map?k=a&meta=true", "text/plain"), JSON, "");

    assert_body(&request(&node, "GET", "/map?k=a", "text/plain;q=0"), BYTES, "a=Zoë\n");
    assert_refused(&request(&node, "GET", "/map?prefix=a", "text/plain;q=0"), 406);
}
