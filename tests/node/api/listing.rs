//! `GET /keys`: sorted lists of percent-encoded keys, page by page.

use super::etag;
use crate::support::{KIB, Node, assert_beats_timeout, assert_refused, eventually, same};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

#[test]
fn keys_are_listed_in_order_page_by_page() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let keys = ["", "a", "a/1", "a/2", "a/é &=%", "b\n"];
    for key in keys {
        node.write(key, "v");
    }

    let all = client.get("/keys");
    assert_eq!(all.text(), "\na\na/1\na/2\na/%C3%A9%20%26%3D%25\nb%0A\n");
    assert_eq!(all.header("Has-More"), Some("false"));
    for line in all.text().lines() {
        assert_eq!(client.get(&format!("/map?k={line}")).status, 200, "{line} can be pasted");
    }

    let page = client.get("/keys?prefix=a/&limit=2");
    assert_eq!((page.text().as_str(), page.header("Has-More")), ("a/1\na/2\n", Some("true")));

    let rest = client.get("/keys?prefix=a/&limit=2&after=a%2F2");
    assert_eq!(rest.text(), "a/%C3%A9%20%26%3D%25\n");
    assert_eq!(rest.header("Has-More"), Some("false"));
    assert_eq!(etag(&rest), etag(&page), "the ETag is that of the prefix");

    let none = client.get("/keys?prefix=nothing");
    assert_eq!((none.status, none.text().as_str()), (200, ""));

    for query in ["limit=0", "limit=10001", "limit=x", "x=1", "limit=1&limit=1", "k=a"] {
        assert_refused(&client.get(&format!("/keys?{query}")), 422);
    }

    let longer_than_any_key = "x".repeat(64 * KIB + 1);
    for name in ["prefix", "after"] {
        assert_refused(&client.get(&format!("/keys?{name}={longer_than_any_key}")), 400);
    }

    assert_eq!(client.request("GET", "/keys", &[("If-None-Match", &etag(&all))], &[]).status, 304);
}

#[test]
fn a_listed_key_keeps_its_separators_unless_a_client_would_shorten_its_path() {
    let node = Node::alone(&[]);
    let mut client = node.client();

    for (key, listed) in [
        ("/", "/"),
        ("/a//b/", "/a//b/"),
        ("a%2Fb", "a%252Fb"),
        ("a+b/c?d#e", "a%2Bb/c%3Fd%23e"),
        ("a/.b/.../c.", "a/.b/.../c."),
        ("user:zoe@example.com", "user:zoe@example.com"),
        ("./a", ".%2Fa"),
        ("a/../b", "a%2F..%2Fb"),
        ("a/.", "a%2F."),
    ] {
        node.write(key, key);
        assert_eq!(client.get("/keys").text(), format!("{listed}\n"));

        assert_eq!(client.get(&format!("/map/{listed}")).text(), key);
        assert_eq!(client.get(&format!("/keys?after={listed}")).text(), "");
        assert_eq!(client.request("DELETE", &format!("/map?k={listed}"), &[], &[]).status, 204);
    }
}

#[test]
fn a_separator_rolls_keys_up_into_folders() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    for key in ["a", "a/", "a//x", "a/1", "a/b/1", "a/b/2", "a0", "b::c::d", "gone/1"] {
        node.write(key, "v");
    }
    assert_eq!(client.request("DELETE", "/map/gone/1", &[], &[]).status, 204);

    for (query, names, has_more) in [
        ("separator=/", "a a/ a0 b::c::d", "false"),
        ("separator=/&limit=2", "a a/", "true"),
        ("separator=/&limit=2&after=a/", "a0 b::c::d", "false"),
        ("separator=/&prefix=a/", "a/ a// a/1 a/b/", "false"),
        ("separator=/&prefix=a/&after=a/&limit=3", "a// a/1 a/b/", "false"),
        ("separator=::&prefix=b", "b::", "false"),
    ] {
        let page = client.get(&format!("/keys?{query}"));
        assert_eq!(page.text(), names.replace(' ', "\n") + "\n", "{query}");
        assert_eq!(page.header("Has-More"), Some(has_more), "{query}");
    }

    assert_eq!(client.get(&format!("/keys?separator={}", "x".repeat(64))).status, 200);
    let too_long = format!("/keys?separator={}", "x".repeat(65));
    for target in ["/keys?separator=", &too_long, "/map?prefix=a&separator=/"] {
        assert_refused(&client.get(target), 422);
    }
}

#[test]
fn a_level_has_a_tag_of_its_own_and_can_be_waited_for() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    node.write("a/1", "v");

    let level = etag(&client.get("/keys?separator=/"));
    for (target, status) in [("/keys?separator=/", 304), ("/keys?separator=1", 200), ("/keys", 200)]
    {
        let response = client.request("GET", target, &[("If-None-Match", &level)], &[]);
        assert_eq!(response.status, status, "{target}");
    }

    client
        .send(format!("GET /keys?separator=/&wait=1m HTTP/1.1\r\nIf-None-Match: {level}\r\n\r\n"));
    eventually("the query is blocked", || same(node.count("blockedRequests"), 1));
    node.write("b/1", "v");
    assert_eq!(client.response().text(), "a/\nb/\n");
}

#[test]
#[ignore = "a million keys; run by ./test.sh long"]
fn listing_a_million_keys_stalls_no_writer() {
    const KEYS: usize = 1_000_000;
    let node = Node::alone(&[("MAX_STORE_BYTES", "1GiB")]);
    node.write_fields((0..KEYS).map(|number| format!("key-{number:07}=v")));
    assert_eq!(node.count("keys"), KEYS as u64);

    // A writer that waited for a whole listing would take more than 100 ms.
    assert_beats_timeout(Duration::from_millis(30), || write_p99_while_listing(&node));
}

/// The 99th percentile of the duration of a PUT, while another client lists keys without a pause.
fn write_p99_while_listing(node: &Node) -> Duration {
    let is_over = AtomicBool::new(false);
    let (lists, mut latencies) = std::thread::scope(|scope| {
        let lister = scope.spawn(|| list_until(node, &is_over));
        let latencies = time_writes(node, 3_000);
        is_over.store(true, Relaxed);
        (lister.join().unwrap(), latencies)
    });

    latencies.sort();
    let median = latencies[latencies.len() / 2];
    let p99 = latencies[latencies.len() * 99 / 100];
    println!("during {lists} lists a PUT takes {median:?}, p99 {p99:?}");
    assert!(lists > 0, "no list was read meanwhile");
    p99
}

/// Returns how many lists were read.
fn list_until(node: &Node, is_over: &AtomicBool) -> usize {
    let mut client = node.client();
    let mut lists = 0;
    while !is_over.load(Relaxed) {
        let page = client.get("/keys?prefix=key-05&limit=10000");
        assert_eq!(page.text().lines().count(), 10_000);
        lists += 1;
    }
    lists
}

fn time_writes(node: &Node, count: usize) -> Vec<Duration> {
    let mut client = node.client();
    let mut latencies = Vec::new();
    for _ in 0..count {
        let began = Instant::now();
        assert_eq!(client.put("/map?k=key-0500000", b"w").status, 204);
        latencies.push(began.elapsed());
    }
    latencies
}
