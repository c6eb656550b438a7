//! Blocking queries: a GET with `wait=` returns when the key or prefix that it watches changes.
//!
//! The client names the version that it knows in `If-None-Match`. The counter `blockedRequests` in
//! `/stats` says how many queries are waiting.

use super::{blocking_query, etag};
use crate::support::{
    Client, Cluster, Node, allow_thousands_of_connections, assert_refused, assert_serves,
    eventually, request_bytes, same,
};
use std::time::{Duration, Instant};

/// How many requests a node lets block at a time.
const MAX_BLOCKED: usize = 512;

#[test]
fn a_blocking_query_returns_when_the_key_changes_on_any_node() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    let [near, far] = &cluster.nodes[..] else { panic!("two nodes") };
    near.write("k", "1");
    near.write("other", "1");
    cluster.wait_for("k", "1");
    let known = etag(&near.client().get("/map/k"));

    // A query returns at once if the version differs, or if none is given.
    assert_eq!(near.client().get("/map/k?wait=60s").status, 200);
    let differs = [("If-None-Match", "\"0000\"")];
    assert_eq!(near.client().request("GET", "/map?k=k&wait=60s", &differs, &[]).body, b"k=1\n");

    let mut by_path = blocking_query(near, "/map/k?wait=60s", Some(&known));
    let mut by_query = blocking_query(near, "/map?k=k&wait=60s", Some(&known));
    let other_etag = etag(&near.client().get("/map/other"));
    let mut for_other = blocking_query(near, "/map/other?wait=60s", Some(&other_etag));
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
fn a_blocking_query_returns_when_the_value_expires() {
    let node = Node::alone(&[]);
    let put = node.request("PUT", "/map/short?ttl=800ms", b"v");
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    assert_eq!(node.client().request("GET", "/map/short?wait=60s", &known, &[]).status, 404);
}

#[test]
fn a_blocking_query_returns_when_its_wait_is_over() {
    let node = Node::alone(&[]);
    let put = node.request("PUT", "/map/k", b"v");
    let began = Instant::now();
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    let mut unchanged = node.client();
    let mut absent = node.client();
    unchanged.send(request_bytes("GET", "/map/k?wait=300ms", &known, &[]));
    absent.send(request_bytes("GET", "/map/absent?wait=300ms", &[], &[]));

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
    let mut query = blocking_query(&node, "/keys?prefix=a/&wait=60s", Some(&known));

    node.write("b", "v");
    assert_eq!(node.count("blockedRequests"), 1, "a key outside the prefix wakes no query");

    node.write("a/1", "w");
    let response = query.response();
    assert_eq!(response.text(), "a/1\n");

    // A key beyond the requested page wakes the query too.
    let known = etag(&response);
    let mut query = blocking_query(&node, "/keys?prefix=a/&limit=1&wait=60s", Some(&known));
    node.write("a/2", "v");
    let response = query.response();
    assert_eq!(response.text(), "a/1\n");
    assert_eq!(response.header("Has-More"), Some("true"));

    // The query may wake between the two deletions.
    let known = etag(&response);
    let mut query = blocking_query(&node, "/keys?prefix=a/&wait=60s", Some(&known));
    assert_eq!(node.request("DELETE", "/map?k=a/1&k=a/2", &[]).status, 204);
    assert!(["", "a/2\n"].contains(&query.response().text().as_str()));
}

#[test]
fn five_hundred_blocking_queries_take_little_memory_and_block_nobody() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[("MAX_STORE_BYTES", "4MiB")]);
    let _turn = allow_thousands_of_connections();
    let put = node.request("PUT", "/map/k", b"1");
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];
    let before_kib = node.resident_kib();

    let mut clients: Vec<Client> = Vec::new();
    for _ in 0..MAX_BLOCKED {
        clients.push(node.send(request_bytes("GET", "/map/k?wait=60s", &known, &[])));
    }
    eventually("all queries block", || same(node.count("blockedRequests"), MAX_BLOCKED as u64));

    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    println!("{MAX_BLOCKED} blocking queries take {grown_kib} KiB");
    assert!(grown_kib < 4 * MAX_BLOCKED as u64, "each is budgeted at 4 KiB: {grown_kib} KiB");
    assert_serves(&node);
    assert_refused(&node.client().request("GET", "/map/k?wait=60s", &known, &[]), 503);

    // Clients that have hung up return their permits.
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
fn a_refused_blocking_query_costs_no_more_than_a_plain_request() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[("MAX_STORE_BYTES", "4MiB")]);
    let _turn = allow_thousands_of_connections();
    let put = node.request("PUT", "/map/k", b"1");
    let known = etag(&put);
    let known = [("If-None-Match", known.as_str())];

    let mut clients: Vec<Client> = (0..1000).map(|_| node.client()).collect();
    for client in &mut clients[..MAX_BLOCKED] {
        client.send(request_bytes("GET", "/map/k?wait=60s", &known, &[]));
    }
    eventually("all queries block", || same(node.count("blockedRequests"), MAX_BLOCKED as u64));

    let mut cost_ms = |target: &str, status| {
        let before = node.cpu_ms();
        for client in &mut clients[MAX_BLOCKED..] {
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
        if refused_ms < 2 * plain_ms + 200 {
            Ok(())
        } else {
            Err(format!("{refused_ms} ms against {plain_ms} ms"))
        }
    });
}

#[test]
fn requests_pipelined_behind_a_blocking_query_block_nobody_else() {
    let node = Node::alone(&[]);
    let put = node.request("PUT", "/map/k", b"1");
    let mut clients: Vec<Client> =
        (0..8).map(|_| blocking_query(&node, "/map/k?wait=60s", Some(&etag(&put)))).collect();

    for (index, client) in clients.iter_mut().enumerate() {
        client.send(request_bytes("PUT", &format!("/map/after{index}"), &[], b"v"));
        client.send(request_bytes("GET", &format!("/map/after{index}"), &[], b""));
    }

    assert_serves(&node);
    assert_eq!(node.get("after0"), None, "the PUT waits behind the blocking query");

    node.write("k", "2");
    for client in &mut clients {
        assert_eq!(client.response().body, b"2");
        assert_eq!(client.response().status, 201);
        assert_eq!(client.response().body, b"v");
    }
}
