//! `GET /`: the status page for a browser.

use crate::support::{Cluster, KIB, Node, assert_refused, encode, eventually, same, wait_until};
use std::collections::BTreeSet;

fn page(node: &Node, query: &str) -> String {
    let response = node.request("GET", &format!("/{query}"), &[]);
    assert_eq!(response.status, 200, "{query}");
    response.text()
}

/// The part of a page between the first `start` and the next `end`.
#[track_caller]
fn between<'a>(page: &'a str, start: &str, end: &str) -> &'a str {
    let part = page.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    part.unwrap_or_else(|| panic!("no {start} and {end} in {page}")).0
}

/// The links to other views, each as its query and its label.
fn links(html: &str) -> Vec<(String, &str)> {
    let tags = html.split("<a href=\"").skip(1).filter_map(|rest| rest.split_once("\">"));
    tags.map(|(query, rest)| (query.replace("&amp;", "&"), between(rest, "", "</a>"))).collect()
}

fn labels(html: &str) -> Vec<&str> {
    links(html).into_iter().map(|(_, label)| label).collect()
}

fn link(html: &str, wanted: &str) -> Option<String> {
    links(html).into_iter().find(|(_, label)| *label == wanted).map(|(query, _)| query)
}

fn fact<'a>(page: &'a str, label: &str) -> &'a str {
    between(page, &format!("<dt>{label}</dt><dd>"), "</dd>")
}

fn named_pair() -> [Node; 2] {
    let addresses = Cluster::addresses(2);
    let start =
        |index, name| addresses.start(index, &[("MY_POD_NAME", name), ("SYNC_INTERVAL", "50ms")]);
    let pair = [start(0, "shop-1"), start(1, "shop-2")];

    for node in &pair {
        eventually("the pod is ready", || same(node.request("GET", "/readyz", &[]).status, 200));
    }
    pair
}

#[test]
fn the_front_page_shows_peers_and_writes_and_may_load_and_run_nothing() {
    let [near, far] = named_pair();
    near.write("a/key", "a value");

    eventually("the page shows the writes of both pods, and the peer", || {
        // Only records that arrive after a node has caught up are timed.
        far.write("another", "\u{1}<b>bold</b>");

        let page = page(&near, "");
        let wanted = [
            "a/key</a><td class=value>a value",
            "another</a><td class=value>\\u{1}&lt;b&gt;",
            "shop-1</tr>",
            "shop-2</tr>",
            &format!("{}<td class=pod>shop-2", far.peer),
            "records arrived",
        ];
        if wanted.iter().all(|part| page.contains(part)) { Ok(()) } else { Err(page) }
    });
    wait_until("the peer agrees", || page(&near, "").contains("1 of 1 agree"));
    assert!(page(&near, "").contains("<meta http-equiv=refresh"));

    for target in ["/", "/?folder=a/", "/?key=a/key"] {
        let response = near.request("GET", target, &[]);
        for (name, value) in [
            ("Content-Type", "text/html; charset=utf-8"),
            ("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'"),
            ("X-Content-Type-Options", "nosniff"),
            ("Referrer-Policy", "no-referrer"),
            ("Cache-Control", "no-store"),
        ] {
            assert_eq!(response.header(name), Some(value), "{name} of {target}");
        }
    }
}

#[test]
fn a_peer_agrees_although_each_exchange_carries_writes() {
    let [near, far] = named_pair();

    // A value of this size is not pushed, but sent in an exchange.
    eventually("an exchange has begun with a difference", || {
        assert!(far.request("PUT", "/map/large", &[b'x'; 20 * KIB]).status < 300);
        assert!(!page(&near, "").contains("differs"));
        same(near.request("GET", "/peers", &[]).text().contains("state=differ"), true)
    });
    assert!(page(&near, "").contains("1 of 1 agree"));
}

#[test]
fn a_large_folder_buries_no_other_and_the_latest_writes_come_first() {
    let node = Node::alone(&[]);
    node.write("flags/dark", "on");
    node.write_fields((0..900).map(|number| format!("cart/{number:03}=v")));
    for key in ["motd", "gone/1", "cart/007"] {
        node.write(key, "new");
    }
    assert_eq!(node.request("DELETE", "/map/gone/1", &[]).status, 204);

    let front = page(&node, "");
    let top_level = labels(between(&front, "<h2>Folders and keys</h2>", "</ul>"));
    assert_eq!(top_level, ["cart/", "flags/", "motd"]);

    let latest = labels(between(&front, "<h2>Latest writes</h2>", "</table>"));
    assert_eq!((&latest[..2], latest.len()), (&["cart/007", "motd"][..], 12));
}

#[test]
fn links_lead_from_the_front_page_to_every_key_however_odd() {
    let node = Node::alone(&[]);
    let odd =
        ["", " ", ".", "..", "../..", "/", "//", "a", "a/", "a//b", "a/b", "a/b/c", "é/%2F+#?&"];
    let mut keys: BTreeSet<String> = odd.map(str::to_owned).into();
    keys.extend((0..120).flat_map(|number| [format!("z{number}/key"), format!("z0/{number}")]));
    keys.insert("\u{1}".repeat(KIB));
    for key in &keys {
        node.write(key, format!("value of {key}"));
    }

    // So that no key is found only as one of the latest writes.
    for number in 0..12 {
        node.write(&format!("z0/{number}"), format!("value of z0/{number}"));
    }

    let mut values = BTreeSet::new();
    let mut seen = BTreeSet::from([String::new(), "?prefix=".to_owned()]);
    let mut queries = vec![String::new()];
    while let Some(query) = queries.pop() {
        let body = page(&node, &query);
        if query.starts_with("?download=") {
            values.insert(body);
        } else {
            let targets = links(&body).into_iter().map(|(query, _)| query);
            queries.extend(targets.filter(|query| seen.insert(query.clone())));
        }
    }
    assert_eq!(values, keys.iter().map(|key| format!("value of {key}")).collect());
}

#[test]
fn a_folder_shows_one_level_and_a_trail_leads_back() {
    let node = Node::alone(&[]);
    for key in ["a/b/", "a/b/c", "a/b/c/d", "a/b/c/e", "a/x"] {
        node.write(key, "v");
    }

    let folder = page(&node, "?folder=a/b/");
    assert_eq!(labels(between(&folder, "<table>", "</table>")), ["<i>no name</i>", "c", "c/"]);

    let key = page(&node, &link(&folder, "c").unwrap());
    let trail = between(&key, "<nav>", "</nav>");
    let queries: Vec<String> = links(trail).into_iter().map(|(query, _)| query).collect();
    assert_eq!(queries, ["?folder=", "?folder=a%2F", "?folder=a%2Fb%2F"]);
    assert!(trail.starts_with("<a href=.>") && trail.ends_with("<b>c</b>"), "{trail}");
}

#[test]
fn a_search_leads_through_all_keys_with_a_prefix_and_does_not_reload() {
    let node = Node::alone(&[]);
    let keys: Vec<String> = (0..250).map(|number| format!("a\" b/{number:03}/c")).collect();
    for key in keys.iter().map(String::as_str).chain(["a", "b"]) {
        node.write(key, "");
    }

    let mut shown = Vec::new();
    let mut next = Some("?prefix=a%22+b%2F".to_owned());
    while let Some(query) = next {
        let page = page(&node, &query);
        assert!(page.contains(r#"value="a&#34; b/""#) && !page.contains("refresh"), "{page}");

        let names = labels(between(&page, "<table>", "</table>"));
        shown.extend(names.iter().map(|name| name.replace("&#34;", "\"")));
        next = link(&page, "More keys");
    }
    assert_eq!(shown, keys);
}

#[test]
fn the_page_of_a_key_says_who_wrote_it_and_then_who_deleted_it() {
    let [near, far] = named_pair();
    let written = far.request("PUT", "/map/a/b?ttl=1h&replicas=1&wait=1m", br#"{"rate":1.50}"#);
    let version = written.header("ETag").unwrap().trim_matches('"');
    eventually("the writer is named", || {
        same(fact(&page(&near, "?key=a/b"), "Written by"), "shop-2")
    });

    let shown = page(&near, "?key=a/b");
    assert_eq!(between(&shown, "<pre>\n", "</pre>"), "{\n  &#34;rate&#34;: 1.50\n}");
    assert_eq!([fact(&shown, "Size"), fact(&shown, "Version")], ["13 B", version]);
    assert!(fact(&shown, "Age").ends_with('s'), "{shown}");
    assert!(["59 min", "58 min", "1 h"].contains(&fact(&shown, "Time to live")), "{shown}");

    far.write("a/b", "lasting");
    assert_eq!(far.request("DELETE", "/map/a/b?replicas=1&wait=1m", &[]).status, 204);
    let shown = page(&near, "?key=a/b");
    assert!(between(&shown, "<b>deleted</b>", "</p>").contains("ago by <b>shop-2</b>"), "{shown}");
}

#[test]
fn a_key_that_has_expired_or_never_was_is_only_absent() {
    let node = Node::alone(&[]);
    assert_eq!(node.request("PUT", "/map/expired?ttl=1ms", b"v").status, 201);
    eventually("it has expired", || same(node.request("GET", "/map/expired", &[]).status, 404));

    for query in ["?key=expired", "?key=never"] {
        assert_eq!(
            between(&page(&node, query), "</nav>\n", "\n<footer>"),
            "<p>This key is absent.</p>"
        );
    }
}

#[test]
fn a_large_value_is_cut_and_its_links_give_all_of_it() {
    let text = "<p>".repeat(30 * KIB);
    let node = Node::alone(&[("MAX_VALUE_BYTES", "90KiB"), ("MAX_KEY_BYTES", "64KiB")]);
    node.write("text", &text);
    assert_eq!(node.request("PUT", "/map/bytes", &[0xff; KIB]).status, 201);

    let shown = page(&node, "?key=text");
    assert!(shown.len() <= 64 * KIB && shown.contains(" of 92160 bytes."), "{shown}");
    let whole = node.request(
        "GET",
        &format!("/{}", link(&shown, "Whole value as plain text").unwrap()),
        &[],
    );
    assert_eq!(
        (whole.header("Content-Type"), whole.text()),
        (Some("text/plain; charset=UTF-8"), text)
    );

    let shown = page(&node, "?key=bytes");
    assert_eq!(labels(between(&shown, "</pre>", "<footer>")), ["Download"]);
    let whole = node.request("GET", "/?download=bytes", &[]);
    assert_eq!(whole.header("Content-Type"), Some("application/octet-stream"));
    assert_eq!(whole.body, [0xff; KIB]);

    let longest_key = "&".repeat(64 * KIB);
    node.write(&longest_key, "found");
    assert!(
        page(&node, &format!("?key={}", encode(longest_key.as_bytes()))).contains("found</pre>")
    );
}

#[test]
fn the_headline_is_not_green_above_a_problem() {
    let page = page(&Node::alone(&[("DEFAULTS_DIR", "/nowhere")]), "");

    assert!(page.contains("</h1>\n<p><b class=r>1 problem</b> · ready</p>"), "{page}");
}

#[test]
fn the_page_takes_no_other_parameters_and_no_writes() {
    let node = Node::alone(&[]);
    for query in ["k=a", "prefix=a&limit=1", "folder=a&prefix=a", "key=a&after=a", "text=a&key=a"] {
        assert_refused(&node.request("GET", &format!("/?{query}"), &[]), 422);
    }
    assert_refused(&node.request("GET", "/index.html", &[]), 404);
    assert_refused(&node.request("DELETE", "/?key=a", &[]), 405);
}

#[test]
fn a_value_that_only_begins_as_text_is_offered_as_bytes() {
    let node = Node::alone(&[]);
    let value = [&[b'x'; 100_000][..], b"\xff"].concat();
    node.write("mixed", &value);

    let response = node.request("GET", "/?text=mixed", &[]);
    assert_eq!(response.header("Content-Type"), Some("application/octet-stream"));
    assert!(response.body == value);
}
