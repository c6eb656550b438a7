//! `GET /`: the status page for a browser.

use crate::support::{Cluster, Node, assert_refused, encode, eventually, same};

#[test]
fn the_page_shows_members_and_keys_and_may_load_and_run_nothing() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    let [near, far] = [&cluster.nodes[0], &cluster.nodes[1]];
    near.write("a/key", "a value");
    far.write("another", "\u{1}<b>bold</b>");

    eventually("the page shows both keys and the other node", || {
        // Only records that arrive after a node has caught up are timed.
        if !near.request("GET", "/", &[]).text().contains("records arrived") {
            far.write("timed", "value");
            return Err("no record was timed".to_owned());
        }

        let page = near.request("GET", "/", &[]).text();
        let wanted =
            ["a/key<td class=k>a value", "another<td class=k>\\u{1}&lt;b&gt;", "1 of 1 agree"];
        let shows_all = wanted.iter().all(|part| page.contains(part));
        if shows_all { Ok(()) } else { Err(page) }
    });

    let page = near.request("GET", "/", &[]);
    for (name, value) in [
        ("Content-Type", "text/html; charset=utf-8"),
        ("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'"),
        ("X-Content-Type-Options", "nosniff"),
        ("Referrer-Policy", "no-referrer"),
        ("Cache-Control", "no-store"),
    ] {
        assert_eq!(page.header(name), Some(value), "{name}");
    }

    let text = page.text();
    assert!(text.contains(&far.peer.to_string()) && text.contains("records arrived"), "{text}");
    assert!(text.contains("<meta http-equiv=refresh"));
}

#[test]
fn the_page_stays_small_however_much_there_is() {
    let node = Node::alone(&[("READY_TIMEOUT", "0s")]);
    let mut client = node.client();
    for number in 0..50 {
        let key = encode(format!("{number}{}", "\"<&".repeat(300)).as_bytes());
        assert_eq!(client.put(&format!("/map/{key}"), &vec![b'&'; 100_000]).status, 201);
    }

    let page = client.get("/").text();
    assert!(page.len() < 10_000, "{}", page.len());

    let shown = page.matches("this node</tr>").count();
    assert!(page.contains(&format!("The latest {shown} are shown, and not {} more", 50 - shown)));
    assert!(page.contains("49&#34;&lt;&amp;"), "the latest key is shown");
}

#[test]
fn a_search_leads_through_all_keys_with_a_prefix_and_does_not_reload() {
    let node = Node::alone(&[]);
    let keys: Vec<String> = (0..250).map(|number| format!("a\" b/{number:03}")).collect();
    for key in keys.iter().map(String::as_str).chain(["a", "b"]) {
        node.write(key, "");
    }

    let mut shown = Vec::new();
    let mut next = Some("?prefix=a%22+b%2F".to_owned());
    while let Some(query) = next {
        let page = node.request("GET", &format!("/{query}"), &[]).text();
        assert!(page.len() < 10_000 && !page.contains("refresh"), "{page}");
        assert!(page.contains(r#"value="a&#34; b/""#), "{page}");

        let rows = page.lines().filter_map(|line| line.strip_prefix("<tr><td class=k>"));
        shown.extend(rows.map(|row| row.split('<').next().unwrap().replace("&#34;", "\"")));

        let link = page.lines().find(|line| line.contains("More keys"));
        next = link.map(|link| link.split('"').nth(1).unwrap().replace("&amp;", "&"));
    }
    assert_eq!(shown, keys);
}

#[test]
fn the_headline_is_not_green_above_a_problem() {
    let page = Node::alone(&[("DEFAULTS_DIR", "/nowhere")]).request("GET", "/", &[]).text();

    assert!(page.contains("</h1>\n<p><b class=r>1 problem</b> · ready</p>"), "{page}");
}

#[test]
fn the_page_takes_no_other_parameters() {
    let node = Node::alone(&[]);
    for target in ["/?k=a", "/?prefix=a&limit=1"] {
        assert_refused(&node.request("GET", target, &[]), 422);
    }
    assert_refused(&node.request("GET", "/index.html", &[]), 404);
}

#[test]
fn the_page_shows_the_names_of_pods() {
    let addresses = Cluster::addresses(2);
    let start =
        |index, name| addresses.start(index, &[("MY_POD_NAME", name), ("SYNC_INTERVAL", "50ms")]);
    let [near, far] = [start(0, "shop-1"), start(1, "shop-2")];
    near.write("a", "1");
    far.write("b", "2");

    eventually("the other pod is named as a member and as a writer", || {
        let page = near.request("GET", "/", &[]).text();
        same(["<span>shop-1<", "<span>shop-2<"].map(|name| page.matches(name).count()), [1, 2])
    });
}
