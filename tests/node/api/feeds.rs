//! Feeds and polls: two ways to follow the keys with a prefix.
//!
//! A *feed* is a stream of server-sent events: `reset`, a `put` for each key, `synced`, and then
//! each change. A *poll* is a GET with `wait=` that returns only the changes, and says so with the
//! header `Delta-Base`. Both continue from a *position* in the node's log of recent changes: a
//! feed from the id of an event, a poll from an ETag.

use super::etag;
use crate::support::{
    Cluster, Event, FORM, Feed, HANG_LIMIT, MIB, Node, Response, allow_thousands_of_connections,
    assert_refused, assert_serves, eventually, fold, request_bytes, same,
};
use std::collections::BTreeMap;
use std::io::Read;
use std::time::Instant;

const ACCEPT_FEED: [(&str, &str); 1] = [("Accept", "text/event-stream")];
const ACCEPT_NDJSON: (&str, &str) = ("Accept", "application/x-ndjson");

/// How many changes a node keeps in its log.
const LOGGED_CHANGES: usize = 4_096;

fn wait_for_open_feeds(node: &Node, count: u64) {
    eventually(&format!("{count} feeds are open"), || same(node.count("feeds"), count));
}

/// Reads and discards the state with which a feed begins.
fn skip_state(feed: &mut Feed) {
    feed.fold_until(&mut BTreeMap::new(), "synced");
}

/// Writes `key=value` pairs in one request.
fn post_form(node: &Node, pairs: &[String]) -> Response {
    node.client().request("POST", "/map", &FORM, pairs.join("&").as_bytes())
}

fn names(events: &[Event]) -> Vec<&str> {
    events.iter().map(|event| &*event.name).collect()
}

#[test]
fn a_feed_has_the_state_and_then_each_change_on_any_node() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    let [near, far] = &cluster.nodes[..] else { panic!("two nodes") };
    near.write("a/1", "one");
    near.write("b/1", "other");
    cluster.wait_for("b/1", "other");

    let mut feed = Feed::open(near, "a/", None);
    let content_type = "\r\nContent-Type: text/event-stream; charset=utf-8\r\n";
    assert!(feed.head.contains(content_type), "{}", feed.head);
    assert!(!feed.head.contains("Content-Length"), "{}", feed.head);

    let state = [feed.next(), feed.next(), feed.next()];
    assert_eq!(names(&state), ["reset", "put", "synced"]);
    assert!(state[1].data.starts_with("{\"key\":\"a/1\",\"value\":\"one\",\"version\":\""));
    assert_eq!((&state[0].id, &state[1].id), (&None, &None));
    let synced = state[2].id.clone().expect("it has an id");

    far.write("b/2", "other");
    far.write("a/2", [0xff]);
    let put = feed.next();
    assert_eq!(put.name, "put");
    assert!(put.data.starts_with("{\"key\":\"a/2\",\"value\":{\"base64\":\"/w==\"},\"version\":"));

    assert_eq!(far.request("DELETE", "/map/a%2F1", &[]).status, 204);
    let delete = feed.next();
    assert_eq!(delete.name, "delete");
    assert!(delete.data.starts_with("{\"key\":\"a/1\",\"deleted\":true,\"version\":\""));

    assert_eq!(far.request("PUT", "/map/a%2F3?ttl=2s", b"short").status, 201);
    let put = feed.next();
    assert!(put.name == "put" && put.data.contains("\"ttlMs\":"), "{put:?}");
    let expire = feed.next();
    assert_eq!(expire.name, "expire");
    assert!(expire.data.starts_with("{\"key\":\"a/3\",\"expired\":true,\"version\":\""));

    // A client that resumes from an id gets the later changes, one event for each key.
    let mut resumed = Feed::open(near, "a/", Some(&synced));
    let missed = [resumed.next(), resumed.next(), resumed.next()];
    assert_eq!(names(&missed), ["put", "delete", "expire"]);

    // An id of another node, or a malformed id, gets the whole state again.
    let far_feed = Feed::open(far, "", None);
    let far_id = format!("{}-0", far.stats()["node"]);
    drop(far_feed);
    for unknown in [&*far_id, "", "x", "ffffffff-18446744073709551615"] {
        let mut feed = Feed::open(near, "a/", Some(unknown));
        let state = [feed.next(), feed.next(), feed.next()];
        assert_eq!(names(&state), ["reset", "put", "synced"], "{unknown}");
    }
    assert!(near.count("nFeedResets") >= 5);
}

#[test]
fn with_changed_true_a_write_of_the_same_value_is_not_reported() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    let [near, far] = &cluster.nodes[..] else { panic!("two nodes") };
    near.write("a", "one");

    let mut all_writes = Feed::open(near, "a&changed=false", None);
    let mut changed_only = Feed::open(near, "a&changed=true", None);
    skip_state(&mut all_writes);
    skip_state(&mut changed_only);
    let known =
        etag(&near.client().request("GET", "/map?prefix=a&changed=true", &[ACCEPT_NDJSON], &[]));
    cluster.wait_for("a", "one");

    // The same value is written again: on this node, and then with a TTL on the other node.
    near.write("a", "one");
    assert!(all_writes.next().data.contains("\"value\":\"one\""));
    assert_eq!(far.request("PUT", "/map/a?ttl=1h", b"one").status, 204);
    let rewritten = all_writes.next();
    assert!(rewritten.data.contains("\"ttlMs\":"), "{rewritten:?}");

    let headers = [ACCEPT_NDJSON, ("If-None-Match", known.as_str())];
    let target = "/map?prefix=a&changed=true&wait=50ms";
    assert_eq!(near.client().request("GET", target, &headers, &[]).status, 304);
    assert_eq!(near.client().request("GET", "/map?prefix=a&wait=50ms", &headers, &[]).status, 200);

    near.write("a", "two");
    for feed in [&mut all_writes, &mut changed_only] {
        assert!(feed.next().data.contains("\"value\":\"two\""));
    }
    let changed = near.client().request("GET", target, &headers, &[]);
    assert!(changed.text().contains("\"value\":\"two\""), "{changed:?}");

    // After a deletion, the same value counts as a change.
    assert_eq!(far.request("DELETE", "/map/a", &[]).status, 204);
    assert_eq!(changed_only.next().name, "delete");
    far.write("a", "two");
    assert_eq!(changed_only.next().name, "put");
}

#[test]
fn many_feeds_share_one_limit_on_the_rate_of_events() {
    const FEEDS: u32 = 32;
    const WRITES: u32 = 1000;
    let node = Node::alone(&[]);
    let mut feeds: Vec<Feed> = (0..FEEDS).map(|_| Feed::open(&node, "a", None)).collect();
    for feed in &mut feeds {
        skip_state(feed);
    }

    let began = Instant::now();
    let mut client = node.client();
    for number in 1..=WRITES {
        client.put("/map/a", number.to_string().as_bytes());
    }

    let last = format!("\"value\":\"{WRITES}\"");
    let mut events = 0;
    for feed in &mut feeds {
        while !feed.next().data.contains(&last) {
            events += 1;
        }
    }

    // Each feed may get a short burst. Beyond that, all feeds together get 2000 events a second.
    let burst = FEEDS * 6;
    let events_per_ms = 2;
    let most = burst + began.elapsed().as_millis() as u32 * events_per_ms;
    assert!(events <= most, "{events} events, at most {most} expected");
}

#[test]
fn a_client_that_is_up_to_date_keeps_its_position_however_many_other_keys_change() {
    let node = Node::alone(&[]);
    node.write("a/1", "one");
    let known = etag(&node.client().request("GET", "/map?prefix=a/", &[ACCEPT_NDJSON], &[]));
    let [mut quiet_feed, mut busy_feed] =
        ["a/", "b/"].map(|prefix| Feed::open(&node, prefix, None));
    skip_state(&mut quiet_feed);
    skip_state(&mut busy_feed);

    let headers = [ACCEPT_NDJSON, ("If-None-Match", known.as_str())];
    let [mut short_poll, mut long_poll] = ["3s", "60s"].map(|wait| {
        let mut poll = node.client();
        let target = format!("/map?prefix=a/&wait={wait}");
        poll.send(request_bytes("GET", &target, &headers, &[]));
        poll
    });
    eventually("both block", || same(node.count("blockedRequests"), 2));
    let resets = node.count("nFeedResets");

    // More changes than the log keeps, in batches that the busy feed reads one by one.
    for batch in 0..9 {
        let pairs: Vec<String> = (0..512).map(|key| format!("b/{key}={batch}")).collect();
        let response = post_form(&node, &pairs);
        assert!(response.status < 300, "{response:?}");

        let last = format!("{{\"key\":\"b/511\",\"value\":\"{batch}\"");
        while !busy_feed.next().data.starts_with(&last) {}
    }
    assert_eq!(short_poll.response().status, 304);

    node.write("a/2", "two");
    let put = quiet_feed.next();
    assert!(put.name == "put" && put.data.contains("a/2"), "{put:?}");

    let changes = long_poll.response();
    assert_eq!((changes.status, changes.header("Delta-Base")), (200, Some(known.as_str())));
    assert_eq!(changes.text().lines().count(), 1, "{changes:?}");
    assert_eq!(node.count("nFeedResets"), resets);
}

#[test]
fn bursts_of_other_keys_reset_no_feed_and_no_client_that_polls_in_a_loop() {
    let node = Node::alone(&[]);
    let mut feed = Feed::open(&node, "a/", None);
    skip_state(&mut feed);
    let _feed_of_the_bursts = Feed::open(&node, "bulk/", None);

    let poll = |known: &str, wait: &str| {
        let headers = [ACCEPT_NDJSON, ("If-None-Match", known)];
        node.client().request("GET", &format!("/map?prefix=b/&wait={wait}"), &headers, &[])
    };
    // A position of another process gets a page at once, so this client has never waited.
    let known = etag(&poll("\"00000000-0\"", "60s"));

    // The node finds all requests at once, and the watched keys come first.
    let mut writers: Vec<_> = (0..12).map(|_| node.client()).collect();
    node.freeze();
    writers[0].send(request_bytes("POST", "/map", &FORM, b"a/1=early&b/1=early"));
    for (number, writer) in writers.iter_mut().enumerate().skip(1) {
        let form: String = (0..1_000).map(|key| format!("bulk/{number}/{key}=v&")).collect();
        writer.send(request_bytes("POST", "/map", &FORM, form.as_bytes()));
    }
    node.signal("CONT");
    assert!(writers.iter_mut().all(|writer| writer.response().status == 204));

    // This is more than the log keeps, under one lock of the store.
    assert_eq!(node.request("DELETE", "/map?prefix=bulk/", &[]).text(), "11000\n");
    node.write("a/2", "late");

    let events = [feed.next(), feed.next()];
    assert_eq!(names(&events), ["put", "put"]);
    assert!(events[0].data.contains("early") && events[1].data.contains("late"), "{events:?}");

    let changes = poll(&known, "60s");
    assert_eq!(changes.header("Delta-Base"), Some(known.as_str()));
    assert!(changes.text().contains("early"), "{changes:?}");
}

#[test]
fn a_feed_of_changed_values_hears_an_expiry_that_a_write_of_the_same_value_has_set() {
    // The gossip thread, which purges, would sleep for ten seconds.
    let node = Node::alone(&[("SYNC_INTERVAL", "1h")]);
    node.write("a", "same");
    let mut feed = Feed::open(&node, "a&changed=true&heartbeat=5s", None);
    skip_state(&mut feed);

    assert_eq!(node.request("PUT", "/map/a?ttl=50ms", b"same").status, 204);
    assert_eq!(feed.try_next().expect("the feed goes on").name, "expire");
}

#[test]
fn a_feed_resumes_from_a_position_in_the_log_and_resets_from_an_older_one() {
    let node = Node::alone(&[]);
    let mut map = BTreeMap::new();
    let mut feed = Feed::open(&node, "", None);
    feed.fold_until(&mut map, "synced");
    let id = feed.last_id.clone();
    drop(feed);

    // The log is filled exactly, so the position is still in it.
    for first in (0..LOGGED_CHANGES).step_by(512) {
        let pairs: Vec<String> = (first..first + 512).map(|key| format!("k{key}=v")).collect();
        assert_eq!(post_form(&node, &pairs).status, 204);
    }
    let mut feed = Feed::open(&node, "", id.as_deref());
    for number in 0..LOGGED_CHANGES {
        let event = feed.next();
        assert_eq!(event.name, "put", "{number}");
        fold(&mut map, &event);
    }
    assert_eq!(map.len(), LOGGED_CHANGES);

    node.write("k0", "w");
    fold(&mut map, &feed.next());
    assert_eq!(map["k0"], "w");

    // That last write has pushed the position out of the log, and nobody has followed this prefix.
    let mut feed = Feed::open(&node, "k", id.as_deref());
    assert_eq!(feed.next().name, "reset");
    feed.fold_until(&mut map, "synced");
    assert_eq!(map.len(), LOGGED_CHANGES);
    assert_eq!(map["k0"], "w");
}

#[test]
fn a_silent_feed_has_heartbeats_that_move_its_position_on() {
    let node = Node::alone(&[]);
    let mut feed = Feed::open(&node, "a/&heartbeat=1s", None);
    let state = [feed.next(), feed.next()];
    assert_eq!(names(&state), ["reset", "synced"]);

    node.write("b", "other");
    let heartbeat = feed.try_next().expect("the feed goes on");
    assert_eq!((&*heartbeat.name, &*heartbeat.data), ("", ""));
    assert!(heartbeat.id.is_some() && heartbeat.id != state[1].id, "{heartbeat:?}");
    let comment = feed.try_next().expect("the feed goes on");
    assert_eq!(comment, Event::default(), "there is nothing new");
}

#[test]
fn a_feed_checks_its_parameters_and_origin_and_serves_head_and_http_1_0() {
    let node = Node::alone(&[]);
    for query in ["heartbeat=999ms", "heartbeat=61s", "limit=1", "wait=1s", "after=a"] {
        let target = format!("/map?prefix=a/&{query}");
        assert_refused(&node.client().request("GET", &target, &ACCEPT_FEED, &[]), 422);
    }

    let head = node.client().request("HEAD", "/map?prefix=a/", &ACCEPT_FEED, &[]);
    assert_eq!(head.status, 200);
    assert_eq!(head.header("Content-Type"), Some("text/event-stream; charset=utf-8"));

    // A web page may open a feed only if it comes from the sidecar itself.
    let foreign = [ACCEPT_FEED[0], ("Origin", "http://other.example")];
    assert_refused(&node.client().request("GET", "/map?prefix=a/", &foreign, &[]), 403);
    let own = [ACCEPT_FEED[0], ("Origin", "http://localhost"), ("Sec-Fetch-Site", "same-origin")];
    let _client = node.send(request_bytes("GET", "/map?prefix=a/", &own, &[]));
    wait_for_open_feeds(&node, 1);

    // An HTTP/1.0 client does not know chunks, and reads to the end of the connection.
    node.write("b", "other");
    let mut old = node.send("GET /map?prefix=b HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n");
    wait_for_open_feeds(&node, 2);
    node.write("b", "new");

    let mut text = String::new();
    while !text.contains("\"value\":\"new\"") {
        let mut byte = [0];
        old.stream.read_exact(&mut byte).expect("the feed goes on");
        text.push(char::from(byte[0]));
    }
    assert!(
        text.contains("Connection: close\r\n\r\nevent: reset\ndata: {}\n\nevent: put\n"),
        "{text}"
    );
}

#[test]
fn two_hundred_feeds_take_little_memory_and_there_is_a_limit() {
    let node = Node::alone_after(Some("ulimit -n 4096"), &[("MAX_STORE_BYTES", "4MiB")]);
    let _turn = allow_thousands_of_connections();
    node.write("k", "1");
    let before_kib = node.resident_kib();

    let mut feeds: Vec<Feed> = (0..200).map(|_| Feed::open(&node, "k", None)).collect();
    for feed in &mut feeds {
        skip_state(feed);
    }
    wait_for_open_feeds(&node, 200);

    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    println!("200 feeds take {grown_kib} KiB");

    // An optimised build with the allocator of the container image needs a fifth of this bound.
    assert!(grown_kib < 24 * 1024, "{grown_kib} KiB");

    feeds.extend((200..256).map(|_| Feed::open(&node, "k", None)));
    wait_for_open_feeds(&node, 256);
    assert_refused(&node.client().request("GET", "/map?prefix=k", &ACCEPT_FEED, &[]), 503);
    assert_serves(&node);
    assert_eq!(node.count("maxFeeds"), 256);
    assert_eq!(node.count("blockedRequests"), 0);

    // Clients that have hung up return their permits once others need them.
    feeds.truncate(250);
    wait_for_open_feeds(&node, 250);

    node.write("k", "2");
    for feed in &mut feeds[..200] {
        assert!(feed.next().data.contains("\"value\":\"2\""));
    }
}

#[test]
fn a_client_that_does_not_read_is_cut_off_and_holds_up_nobody() {
    let node = Node::alone(&[]);
    let mut map = BTreeMap::new();
    let mut reader = Feed::open(&node, "k", None);
    reader.fold_until(&mut map, "synced");
    let unread = Feed::open(&node, "k", None);
    let before_kib = node.resident_kib();

    let began = Instant::now();
    let mut round: u64 = 0;

    // At least 64 MiB are written: a node that buffered them would exceed the bound below.
    while node.count("nFeedsCutOff") == 0 || round < 64 {
        assert!(round < 64 || began.elapsed() < *HANG_LIMIT, "the unread feed is not cut off");
        round += 1;
        node.write("k", vec![b'a' + (round % 26) as u8; MIB]);
        fold(&mut map, &reader.next());
    }

    assert!(map["k"].len() == MIB, "the other feed goes on");
    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    assert!(grown_kib < 40 * 1024, "{grown_kib} KiB");
    wait_for_open_feeds(&node, 1);
    drop(unread);
}

#[test]
fn a_drain_ends_feeds_cleanly_and_new_ones_at_once() {
    // The pod keeps draining, since no other pod takes its key.
    let addresses = Cluster::addresses(2);
    let own_ip = addresses.list_of(&[0]);
    let settings = [("MY_POD_IP", &*own_ip), ("DRAIN_TIMEOUT", "1h"), ("READY_TIMEOUT", "0s")];
    let node = addresses.start(0, &settings);
    node.write("k", "v");
    eventually("DNS lists the other", || same(node.count("peers"), 1));

    let mut feed = Feed::open(&node, "", None);
    skip_state(&mut feed);

    node.signal("TERM");
    assert_eq!(feed.try_next(), None);
    assert!(feed.has_ended);
    assert_eq!(node.read("k"), "v", "the process still runs");

    let last_id = feed.last_id.as_deref().expect("the feed was synced");
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", last_id)];
    let again = node.client().request("GET", "/map?prefix=", &headers, &[]);
    assert_eq!((again.status, &again.body[..]), (200, &b""[..]));
    assert_eq!(again.header("Content-Type"), Some("text/event-stream; charset=utf-8"));
}

#[test]
fn a_poll_returns_what_has_changed_since_the_last_one() {
    let node = Node::alone(&[]);
    let get_since = |target: &str, accept: &str, position: &str| {
        let headers = [("Accept", accept), ("If-None-Match", position)];
        node.client().request("GET", target, &headers, &[])
    };
    node.write("a/1", "one");
    let first = node.client().request("GET", "/map?prefix=a/", &[ACCEPT_NDJSON], &[]);
    assert_eq!(first.header("Delta-Base"), None);

    let known = etag(&first);
    let headers = [ACCEPT_NDJSON, ("If-None-Match", known.as_str())];
    let unchanged = node.client().request("GET", "/map?prefix=a/&wait=50ms", &headers, &[]);
    assert_eq!(unchanged.status, 304);

    let mut poll = node.send(request_bytes("GET", "/map?prefix=a/&wait=60s", &headers, &[]));
    eventually("the poll blocks", || same(node.count("blockedRequests"), 1));

    node.write("b", "other");
    node.write("a/2", "two");
    let changes = poll.response();
    assert_eq!((changes.status, changes.header("Delta-Base")), (200, Some(known.as_str())));
    assert!(changes.text().starts_with("{\"key\":\"a/2\",\"value\":\"two\",\"version\":"));
    assert_eq!(changes.text().lines().count(), 1, "{changes:?}");

    // Now there are two changes since the first position, in every representation.
    assert_eq!(node.request("DELETE", "/map/a%2F1", &[]).status, 204);
    let representations =
        [("*/*", "a/2=two\na/1\n"), ("application/json", "{\"a/2\":\"two\",\"a/1\":null}\n")];
    for (accept, wanted) in representations {
        assert_eq!(get_since("/map?prefix=a/&wait=60s", accept, &known).text(), wanted);

        let page = get_since("/map?prefix=a/&wait=60s&limit=1", accept, &known);
        assert_eq!(page.header("Has-More"), Some("true"));

        let next = etag(&page);
        let rest = get_since("/map?prefix=a/&wait=60s", accept, &next);
        assert_eq!(rest.header("Delta-Base"), Some(next.as_str()));
        assert!(rest.text().contains("a/1") && !rest.text().contains("a/2"), "{rest:?}");

        // A client that names several positions has everything up to the latest.
        let latest = get_since("/map?prefix=a/&wait=60s", accept, &format!("{known}, {next}"));
        assert_eq!(latest.header("Delta-Base"), Some(next.as_str()));
        assert_eq!(latest.text(), rest.text());
    }

    // Without `wait`, the response is an ordinary page of values.
    let page = node.client().request("GET", "/map?prefix=a/", &headers, &[]);
    assert_eq!((page.header("Delta-Base"), page.text().lines().count()), (None, 1));

    // An unknown position gets an ordinary page too, and no error.
    let unknown = [ACCEPT_NDJSON, ("If-None-Match", "\"00000000-7\"")];
    let page = node.client().request("GET", "/map?prefix=a/&wait=60s", &unknown, &[]);
    assert_eq!((page.header("Delta-Base"), page.text().lines().count()), (None, 1));

    assert_refused(&node.client().get("/map?prefix=a/&after=a&wait=1s"), 422);
}
