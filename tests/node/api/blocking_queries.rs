//! Blocking queries: requests with `wait=` return when what they watch changes.

use super::etag;
use crate::support::{
    Client, Cluster, Node, allow_thousands_of_connections, assert_refused, assert_serves,
    eventually, request_bytes, same,
};
use std::time::{Duration, Instant};

const NO_HEADERS: [(&str, &str); 0] = [];

/// Sends a request that blocks, and returns the client that will get its response.
fn blocking_query(node: &Node, target: &str, known: Option<&str>) -> Client {
    let mut client = node.client();
    let headers: Vec<(&str, &str)> = known.map(|tag| ("If-None-Match", tag)).into_iter().collect();
    let before = node.count("blockedRequests");
    client.send(request_bytes("GET", target, &headers, &[]));
    eventually("it blocks", || same(node.count("blockedRequests"), before + 1));
    client
}

#[test]
fn a_blocking_query_returns_when_the_key_changes_on_any_node() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    let [near, far] = &cluster.nodes[..] else { panic!("two nodes") };
    near.write("k", "1");
    near.write("other", "1");
    cluster.wait_for("k", "1");
    let known = etag(&near.client().get("/map/k"));
    // Returns at once if the version differs, or if none is given.
    assert_eq!(near.client().get("/map/k?wait=60s").status, 200);
    let differs = [("If-None-Match", "\"0000\"")];
    assert_eq!(near.client().request("GET", "/map?k=k&wait=60s", &differs, &[]).body, b"k=1\n");

    let mut by_path = blocking_query(near, "/map/k?wait=60s", Some(&known));
    let mut by_query = blocking_query(near, "/map?k=k&wait=60s", Some(&known));
    let mut for_other =
        blocking_query(near, "/map/other?wait=60s", Some(&etag(&near.client().get("/map/other"))));
    let mut for_new = blocking_query(near, "/map/new?wait=60s", None);
    far.write("k", "2");
    assert_eq!(by_path.response().body, b"2");
    assert_eq!(by_query.response().body, b"k=2\n");
    far.write("new", "born");
    assert_eq!(for_new.response().body, b"born");
    // The query for the other key still blocks.
    assert_eq!(near.count("blockedRequests"), 1);
    assert_eq!(far.request("DELETE", "/map/other", &[]).status, 204);
    assert_eq!(for_other.response().status, 404);
    // The connection can be used further.
    assert_eq!(by_path.get("/map/k").body, b"2");
}

#[test]
fn a_blocking_query_returns_when_the_value_expires_and_when_its_wait_is_over() {
    let node = Node::alone(&[]);
    let put = node.request("PUT", "/map/short?ttl=800ms", b"v");
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    assert_eq!(node.client().request("GET", "/map/short?wait=60s", &known, &[]).status, 404);

    let put = node.request("PUT", "/map/k", b"v");
    let began = Instant::now();
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    let mut unchanged = node.client();
    let mut absent = node.client();
    unchanged.send(request_bytes("GET", "/map/k?wait=300ms", &known, &[]));
    absent.send(request_bytes("GET", "/map/absent?wait=300ms", &NO_HEADERS, &[]));
    assert_eq!(etag(&unchanged.response()), etag(&put));
    assert!(began.elapsed() >= Duration::from_millis(300));
    assert_eq!(absent.response().status, 404);
    assert_eq!(unchanged.get("/map/k").body, b"v");
    for wait in ["61s", "soon", "-1s", ""] {
        assert_refused(&node.client().get(&format!("/map/k?wait={wait}")), 422);
    }
    assert_refused(&node.client().get("/map?k=a&k=b&wait=1s"), 422);
}

#[test]
fn a_blocking_query_for_a_prefix_returns_when_any_of_its_keys_changes() {
    let node = Node::alone(&[]);
    node.write("a/1", "v");
    let known = etag(&node.client().get("/keys?prefix=a/"));
    let mut value = blocking_query(&node, "/keys?prefix=a/&wait=60s", Some(&known));
    node.write("b", "v");
    assert_eq!(node.count("blockedRequests"), 1, "another prefix");
    node.write("a/1", "w");
    let response = value.response();
    assert_eq!(response.text(), "a%2F1\n");
    let known = etag(&response);
    let mut page = blocking_query(&node, "/keys?prefix=a/&limit=1&wait=60s", Some(&known));
    node.write("a/2", "v");
    let response = page.response();
    assert_eq!((response.text().as_str(), response.header("Has-More")), ("a%2F1\n", Some("true")));
    let known = etag(&response);
    let mut emptied = blocking_query(&node, "/keys?prefix=a/&wait=60s", Some(&known));
    assert_eq!(node.request("DELETE", "/map?k=a/1&k=a/2", &[]).status, 204);
    assert!(["", "a%2F2\n"].contains(&emptied.response().text().as_str()));
}

#[test]
fn five_hundred_blocking_queries_take_little_memory_and_block_nobody() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[]);
    allow_thousands_of_connections();
    let put = node.request("PUT", "/map/k", b"1");
    let before_kib = node.resident_kib();
    let mut clients: Vec<Client> = Vec::new();
    for _ in 0..512 {
        let mut client = node.client();
        let known = etag(&put);
        client.send(request_bytes("GET", "/map/k?wait=60s", &[("If-None-Match", &known)], &[]));
        clients.push(client);
    }
    eventually("all of them block", || same(node.count("blockedRequests"), 512));
    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    println!("512 blocking queries take {grown_kib} KiB");
    assert!(grown_kib < 24 * 1024, "{grown_kib} KiB");
    assert_serves(&node);
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    assert_refused(&node.client().request("GET", "/map/k?wait=60s", &known, &[]), 503);
    // Clients that have hung up return their permits once others need them.
    clients.truncate(500);
    let mut late = node.client();
    eventually("there is room again", || {
        late = node.client();
        late.send(request_bytes("GET", "/map/k?wait=60s", &known, &[]));
        same(node.count("blockedRequests"), 501)
    });
    node.write("k", "2");
    for client in clients.iter_mut().chain([&mut late]) {
        assert_eq!(client.response().body, b"2");
    }
    assert_eq!(node.count("blockedRequests"), 0);
}

#[test]
fn a_refusal_costs_no_more_than_another_request() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[]);
    allow_thousands_of_connections();
    let put = node.request("PUT", "/map/k", b"1");
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    let mut clients: Vec<Client> = (0..1000).map(|_| node.client()).collect();
    for client in &mut clients[..512] {
        client.send(request_bytes("GET", "/map/k?wait=60s", &known, &[]));
    }
    eventually("all of them block", || same(node.count("blockedRequests"), 512));
    let mut cost_ms = |target: &str, status| {
        let before = node.cpu_ms();
        for client in &mut clients[512..] {
            for _ in 0..5 {
                assert_eq!(client.request("GET", target, &known, &[]).status, status);
            }
        }
        node.cpu_ms() - before
    };
    // Busy neighbours inflate some measurements; an expensive refusal would inflate all.
    eventually("refusals cost about as much as plain requests", || {
        let plain_ms = cost_ms("/map/k", 304);
        let refused_ms = cost_ms("/map/k?wait=60s", 503);
        same(refused_ms < 2 * plain_ms + 200, true)
            .map_err(|_| format!("{refused_ms} ms against {plain_ms} ms"))
    });
}

#[test]
fn requests_pipelined_behind_a_blocking_query_block_nobody_else() {
    let node = Node::alone(&[]);
    let put = node.request("PUT", "/map/k", b"1");
    let mut clients: Vec<Client> =
        (0..8).map(|_| blocking_query(&node, "/map/k?wait=60s", Some(&etag(&put)))).collect();
    for (index, client) in clients.iter_mut().enumerate() {
        client.send(request_bytes("PUT", &format!("/map/after{index}"), &NO_HEADERS, b"v"));
        client.send(request_bytes("GET", &format!("/map/after{index}"), &NO_HEADERS, b""));
    }
    assert_serves(&node);
    assert_eq!(node.get("after0"), None, "the request before it is not answered yet");
    node.write("k", "2");
    for client in &mut clients {
        assert_eq!(client.response().body, b"2");
        assert_eq!(client.response().status, 201);
        assert_eq!(client.response().body, b"v");
    }
}
