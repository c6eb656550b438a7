//! Feeds: the state of a prefix, then each change of it.

use super::etag;
use crate::support::{
    Cluster, Event, Feed, HANG_LIMIT, MIB, Node, allow_thousands_of_connections, assert_refused,
    assert_serves, eventually, fold, request_bytes, same,
};
use std::collections::BTreeMap;
use std::io::Read;
use std::time::Instant;

const FEED: [(&str, &str); 1] = [("Accept", "text/event-stream")];
const LINES: (&str, &str) = ("Accept", "application/x-ndjson");

fn is_open(node: &Node, feeds: u64) {
    eventually("so many feeds are open", || same(node.count("feeds"), feeds));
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
    assert!(
        feed.head.contains("\r\nContent-Type: text/event-stream; charset=utf-8\r\n"),
        "{}",
        feed.head
    );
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

    // Another client goes on from an id, and gets what came after it, once a key.
    let mut resumed = Feed::open(near, "a/", Some(&synced));
    let missed = [resumed.next(), resumed.next(), resumed.next()];
    assert_eq!(names(&missed), ["put", "delete", "expire"]);
    // An id of another process, or of none, begins anew.
    let of_far = Feed::open(far, "", None);
    let far_id = format!("{}-0", &far.stats()["node"]);
    drop(of_far);
    for unknown in [&*far_id, "", "x", "ffffffff-18446744073709551615"] {
        let mut feed = Feed::open(near, "a/", Some(unknown));
        let state = [feed.next(), feed.next(), feed.next()];
        assert_eq!(names(&state), ["reset", "put", "synced"], "{unknown}");
    }
    assert!(near.count("nFeedResets") >= 5);
}

#[test]
fn whoever_wants_changed_values_only_is_not_told_of_a_rewrite() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    let [near, far] = &cluster.nodes[..] else { panic!("two nodes") };
    near.write("a", "one");
    let mut feeds =
        ["a&changed=false", "a&changed=true"].map(|query| Feed::open(near, query, None));
    feeds.iter_mut().for_each(|feed| feed.fold_until(&mut BTreeMap::new(), "synced"));
    let known = etag(&near.client().request("GET", "/map?prefix=a&changed=true", &[LINES], &[]));
    cluster.wait_for("a", "one");
    // Here and on another node, also with a time to live.
    near.write("a", "one");
    assert!(feeds[0].next().data.contains("\"value\":\"one\""));
    assert_eq!(far.request("PUT", "/map/a?ttl=1h", b"one").status, 204);
    let rewritten = feeds[0].next();
    assert!(rewritten.data.contains("\"ttlMs\":"), "{rewritten:?}");
    let headers = [LINES, ("If-None-Match", known.as_str())];
    let target = "/map?prefix=a&changed=true&wait=50ms";
    assert_eq!(near.client().request("GET", target, &headers, &[]).status, 304);
    assert_eq!(near.client().request("GET", "/map?prefix=a&wait=50ms", &headers, &[]).status, 200);
    near.write("a", "two");
    for feed in &mut feeds {
        assert!(feed.next().data.contains("\"value\":\"two\""));
    }
    let changed = near.client().request("GET", target, &headers, &[]);
    assert!(changed.text().contains("\"value\":\"two\""), "{changed:?}");
    // It is gone in between.
    assert_eq!(far.request("DELETE", "/map/a", &[]).status, 204);
    assert_eq!(feeds[1].next().name, "delete");
    far.write("a", "two");
    assert_eq!(feeds[1].next().name, "put");
}

#[test]
fn the_more_feeds_there_are_the_more_changes_come_together() {
    const FEEDS: u32 = 32;
    const WRITES: u32 = 1000;
    let node = Node::alone(&[]);
    let mut feeds: Vec<Feed> = (0..FEEDS).map(|_| Feed::open(&node, "a", None)).collect();
    feeds.iter_mut().for_each(|feed| feed.fold_until(&mut BTreeMap::new(), "synced"));
    let began = Instant::now();
    let mut client = node.client();
    (1..=WRITES).for_each(|number| _ = client.put("/map/a", number.to_string().as_bytes()));
    let last = format!("\"value\":\"{WRITES}\"");
    let mut events = 0;
    for feed in &mut feeds {
        while !feed.next().data.contains(&last) {
            events += 1;
        }
    }
    // A few at once after a rest, and then 2000 a second, however many feeds there are.
    let most = FEEDS * 6 + began.elapsed().as_millis() as u32 * 2;
    assert!(events <= most, "{events} events, at most {most} expected");
}

#[test]
fn whoever_has_everything_loses_no_place_however_much_else_changes() {
    let node = Node::alone(&[]);
    node.write("a/1", "one");
    let known = etag(&node.client().request("GET", "/map?prefix=a/", &[LINES], &[]));
    let mut feeds = ["a/", "b/"].map(|prefix| Feed::open(&node, prefix, None));
    feeds.iter_mut().for_each(|feed| feed.fold_until(&mut BTreeMap::new(), "synced"));
    let headers = [LINES, ("If-None-Match", known.as_str())];
    let mut polls = ["3s", "60s"].map(|wait| {
        let mut poll = node.client();
        let target = format!("/map?prefix=a/&wait={wait}");
        poll.send(request_bytes("GET", &target, &headers, &[]));
        poll
    });
    eventually("both block", || same(node.count("blockedRequests"), 2));
    let resets = node.count("nFeedResets");
    // More than are kept, but never so many at a time.
    for form in 0..9 {
        let pairs: Vec<String> = (0..512).map(|key| format!("b/{key}={form}")).collect();
        let pairs = pairs.join("&");
        let response =
            node.client().request("POST", "/map", &crate::support::FORM, pairs.as_bytes());
        assert!(response.status < 300, "{response:?}");
        let last = format!("{{\"key\":\"b/511\",\"value\":\"{form}\"");
        while !feeds[1].next().data.starts_with(&last) {}
    }
    assert_eq!(polls[0].response().status, 304);
    node.write("a/2", "two");
    let put = feeds[0].next();
    assert!(put.name == "put" && put.data.contains("a/2"), "{put:?}");
    let changes = polls[1].response();
    assert_eq!((changes.status, changes.header("Delta-Base")), (200, Some(known.as_str())));
    assert_eq!(changes.text().lines().count(), 1, "{changes:?}");
    assert_eq!(node.count("nFeedResets"), resets);
}

#[test]
fn a_feed_goes_on_where_its_client_was_and_an_old_position_begins_anew() {
    let node = Node::alone(&[]);
    let mut map = BTreeMap::new();
    let mut feed = Feed::open(&node, "", None);
    feed.fold_until(&mut map, "synced");
    let id = feed.last_id.clone();
    drop(feed);
    (0..4_096).step_by(512).for_each(|first| {
        let pairs: Vec<String> = (first..first + 512).map(|key| format!("k{key}=v")).collect();
        let response = node.client().request(
            "POST",
            "/map",
            &crate::support::FORM,
            pairs.join("&").as_bytes(),
        );
        assert_eq!(response.status, 204);
    });
    // As many changes as are kept.
    let mut feed = Feed::open(&node, "", id.as_deref());
    for number in 0..4_096 {
        let event = feed.next();
        assert_eq!(event.name, "put", "{number}");
        fold(&mut map, &event);
    }
    assert_eq!(map.len(), 4_096);
    node.write("k0", "w");
    fold(&mut map, &feed.next());
    assert_eq!(map["k0"], "w");
    // One more than that.
    let mut feed = Feed::open(&node, "", id.as_deref());
    assert_eq!(feed.next().name, "reset");
    feed.fold_until(&mut map, "synced");
    assert_eq!((map.len(), &*map["k0"]), (4_096, "w"));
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
    for query in ["heartbeat=999ms", "heartbeat=61s", "limit=1", "wait=1s", "after=a"] {
        let target = format!("/map?prefix=a/&{query}");
        assert_refused(&node.client().request("GET", &target, &FEED, &[]), 422);
    }
    let head = node.client().request("HEAD", "/map?prefix=a/", &FEED, &[]);
    assert_eq!(
        (head.status, head.header("Content-Type")),
        (200, Some("text/event-stream; charset=utf-8"))
    );
    let foreign = [FEED[0], ("Origin", "http://other.example")];
    assert_refused(&node.client().request("GET", "/map?prefix=a/", &foreign, &[]), 403);
    let own = [FEED[0], ("Origin", "http://localhost"), ("Sec-Fetch-Site", "same-origin")];
    let mut client = node.client();
    client.send(request_bytes("GET", "/map?prefix=a/", &own, &[]));
    is_open(&node, 2);
    // A client that does not know chunks reads to the end of the connection.
    let mut old = node.client();
    old.send("GET /map?prefix=b HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n");
    is_open(&node, 3);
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
    let node = Node::alone_after(Some("ulimit -n 4096"), &[]);
    allow_thousands_of_connections();
    node.write("k", "1");
    let before_kib = node.resident_kib();
    let mut feeds: Vec<Feed> = (0..200).map(|_| Feed::open(&node, "k", None)).collect();
    feeds.iter_mut().for_each(|feed| feed.fold_until(&mut BTreeMap::new(), "synced"));
    is_open(&node, 200);
    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    println!("200 feeds take {grown_kib} KiB");
    // Optimised and with the allocator of an image it is a fifth of that.
    assert!(grown_kib < 24 * 1024, "{grown_kib} KiB");
    feeds.extend((200..256).map(|_| Feed::open(&node, "k", None)));
    is_open(&node, 256);
    assert_refused(&node.client().request("GET", "/map?prefix=k", &FEED, &[]), 503);
    assert_serves(&node);
    assert_eq!(node.count("maxFeeds"), 256);
    assert_eq!(node.count("blockedRequests"), 0);
    // Clients that have hung up return their permits once others need them.
    feeds.truncate(250);
    is_open(&node, 250);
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
    let deaf = Feed::open(&node, "k", None);
    let before_kib = node.resident_kib();
    let began = Instant::now();
    let mut round: u64 = 0;
    // It would take more memory than is granted below if what was not read was kept.
    while node.count("nFeedsCutOff") == 0 || round < 64 {
        assert!(round < 64 || began.elapsed() < *HANG_LIMIT, "it is not cut off");
        round += 1;
        node.write("k", vec![b'a' + (round % 26) as u8; MIB]);
        fold(&mut map, &reader.next());
    }
    assert!(map["k"].len() == MIB, "the other feed goes on");
    let grown_kib = node.resident_kib().saturating_sub(before_kib);
    assert!(grown_kib < 40 * 1024, "{grown_kib} KiB");
    is_open(&node, 1);
    drop(deaf);
}

#[test]
fn a_drain_ends_feeds_in_order() {
    // The other address is listed, but nothing runs there.
    let settings = [("DRAIN_TIMEOUT", "1h"), ("READY_TIMEOUT", "0s")];
    let node = Cluster::addresses(2).start(0, &settings);
    node.write("k", "v");
    eventually("DNS lists the other", || same(node.count("peers"), 1));
    let mut feed = Feed::open(&node, "", None);
    feed.fold_until(&mut BTreeMap::new(), "synced");
    node.signal("TERM");
    assert_eq!((feed.try_next(), feed.has_ended), (None, true));
    assert_eq!(node.read("k"), "v", "the process still runs");
}

#[test]
fn a_poll_returns_what_has_changed_since_the_last_one() {
    let node = Node::alone(&[]);
    node.write("a/1", "one");
    let first = node.client().request("GET", "/map?prefix=a/", &[LINES], &[]);
    assert_eq!(first.header("Delta-Base"), None);
    let known = etag(&first);
    let headers = [LINES, ("If-None-Match", known.as_str())];
    let none = node.client().request("GET", "/map?prefix=a/&wait=50ms", &headers, &[]);
    assert_eq!(none.status, 304);
    let mut poll = node.client();
    poll.send(request_bytes("GET", "/map?prefix=a/&wait=60s", &headers, &[]));
    eventually("it blocks", || same(node.count("blockedRequests"), 1));
    node.write("b", "other");
    node.write("a/2", "two");
    let changes = poll.response();
    assert_eq!((changes.status, changes.header("Delta-Base")), (200, Some(known.as_str())));
    assert!(changes.text().starts_with("{\"key\":\"a/2\",\"value\":\"two\",\"version\":"));
    assert_eq!(changes.text().lines().count(), 1, "{changes:?}");
    assert_eq!(node.request("DELETE", "/map/a%2F1", &[]).status, 204);
    // From the first position there are two by now, in every representation.
    for (accept, wanted) in
        [("*/*", "a/2=two\na/1\n"), ("application/json", "{\"a/2\":\"two\",\"a/1\":null}\n")]
    {
        let headers = [("Accept", accept), ("If-None-Match", known.as_str())];
        let changes = node.client().request("GET", "/map?prefix=a/&wait=60s", &headers, &[]);
        assert_eq!(changes.text(), wanted);
        let page = node.client().request("GET", "/map?prefix=a/&wait=60s&limit=1", &headers, &[]);
        assert_eq!(page.header("Has-More"), Some("true"));
        let next = etag(&page);
        let headers = [("Accept", accept), ("If-None-Match", next.as_str())];
        let rest = node.client().request("GET", "/map?prefix=a/&wait=60s", &headers, &[]);
        assert_eq!(rest.header("Delta-Base"), Some(next.as_str()));
        assert!(rest.text().contains("a/1") && !rest.text().contains("a/2"), "{rest:?}");
        // A client that names several positions has everything up to the latest.
        let both = format!("{known}, {next}");
        let headers = [("Accept", accept), ("If-None-Match", both.as_str())];
        let latest = node.client().request("GET", "/map?prefix=a/&wait=60s", &headers, &[]);
        assert_eq!(
            (latest.header("Delta-Base"), latest.text()),
            (Some(next.as_str()), rest.text())
        );
    }
    // Without `wait` it is a page, as for any other client.
    let page = node.client().request("GET", "/map?prefix=a/", &headers, &[]);
    assert_eq!((page.header("Delta-Base"), page.text().lines().count()), (None, 1));
    // A position that is not known here is no error.
    let unknown = [LINES, ("If-None-Match", "\"00000000-7\"")];
    let page = node.client().request("GET", "/map?prefix=a/&wait=60s", &unknown, &[]);
    assert_eq!((page.header("Delta-Base"), page.text().lines().count()), (None, 1));
    assert_refused(&node.client().get("/map?prefix=a/&after=a&wait=1s"), 422);
}
