//! `GET /map?prefix=`: the values of all keys with a prefix, page by page.

use super::etag;
use crate::support::{Client, FORM, KIB, MIB, Node, Response, assert_refused, encode};

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";

fn get_as(client: &mut Client, target: &str, accept: &str) -> Response {
    client.request("GET", target, &[("Accept", accept)], &[])
}

/// The target of the next page, from the `Link` header.
fn next_link(response: &Response) -> Option<String> {
    let link = response.header("Link")?;
    let target = link.strip_prefix('<').and_then(|link| link.strip_suffix(">; rel=\"next\""));
    Some(target.unwrap_or_else(|| panic!("{link}")).to_owned())
}

#[test]
fn values_are_read_by_prefix_in_each_representation() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    for (key, value) in [("a/2", &b"two\n"[..]), ("a/1", b"\xff\0"), ("b", b"x"), ("", b"empty")] {
        node.write(key, value);
    }
    let put = node.request("PUT", "/map/a%2F3?ttl=1h", b"three");

    let text = client.get("/map?prefix=a/");
    assert_eq!(text.header("Content-Type"), Some("application/octet-stream"));
    assert_eq!(text.body, b"a/1=\xff\0\na/2=two\n\na/3=three\n");
    assert_eq!((text.header("Has-More"), text.header("Link")), (Some("false"), None));

    let json = get_as(&mut client, "/map?prefix=a/", JSON);
    assert_eq!(
        json.text(),
        "{\"a/1\":{\"base64\":\"/wA=\"},\"a/2\":\"two\\n\",\"a/3\":\"three\"}\n"
    );

    let ndjson = get_as(&mut client, "/map?prefix=a/", NDJSON);
    assert_eq!(ndjson.header("Content-Type"), Some("application/x-ndjson; charset=utf-8"));
    let all = ndjson.text();
    let lines: Vec<&str> = all.lines().collect();
    assert_eq!(lines.len(), 3, "{all}");
    assert!(
        lines[0].starts_with("{\"key\":\"a/1\",\"value\":{\"base64\":\"/wA=\"},\"version\":\"")
    );
    let third = "{\"key\":\"a/3\",\"value\":\"three\",\"version\":";
    assert!(lines[2].starts_with(&format!("{third}{},\"modifiedMs\":", etag(&put))), "{all}");

    // The remaining TTL is a little under 3 600 000 ms.
    assert!(lines[2].contains("\",\"ttlMs\":3"), "{all}");

    let lengths = get_as(&mut client, "/map?prefix=a/3", &format!("{NDJSON}; values=false")).text();
    let start = format!("{{\"key\":\"a/3\",\"valueBytes\":5,\"version\":{},", etag(&put));
    assert!(lengths.starts_with(&start) && lengths.contains(",\"ttlMs\":3"), "{lengths}");

    // All keys have the empty prefix, the empty key too.
    assert!(client.get("/map?prefix=").body.starts_with(b"=empty\na/1=\xff"));

    let none = client.get("/map?prefix=c");
    assert_eq!((none.status, none.text().as_str()), (200, ""));
    assert_eq!(get_as(&mut client, "/map?prefix=c", JSON).text(), "{}\n");

    // With `k`, the prefix is ignored, as k8s-gossipcar ignores parameters that it does not know.
    assert_eq!(client.get("/map?k=b&prefix=a/").text(), "b=x\n");

    assert_eq!(get_as(&mut client, "/map?prefix=a", "text/html").status, 406);
    for query in ["limit=0", "limit=10001", "x=1", "limit=1&limit=1", "after=a&after=b"] {
        assert_refused(&client.get(&format!("/map?prefix=a&{query}")), 422);
    }
    let if_match = [("If-Match", "*")];
    assert_refused(&client.request("GET", "/map?prefix=a", &if_match, &[]), 422);

    let known = etag(&text);
    let known = [("If-None-Match", known.as_str())];
    assert_eq!(client.request("GET", "/map?prefix=a/", &known, &[]).status, 304);
    node.write("a/4", "four");
    assert_eq!(client.request("GET", "/map?prefix=a/", &known, &[]).status, 200);
}

#[test]
fn pages_of_values_are_linked_and_links_are_percent_encoded() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let prefix = "a>; rel=\"x\"\r\nSet-Cookie: é&=%/";
    let keys: Vec<String> = (0..10).map(|number| format!("{prefix}{number}")).collect();
    for key in &keys {
        node.write(key, "v");
    }

    let is_url_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"/?&=%-._~".contains(&byte);
    let mut target = format!("/map?prefix={}&limit=4", encode(prefix.as_bytes()));
    let mut found = String::new();
    let mut pages = 0;
    loop {
        let page = client.get(&target);
        found += &page.text();
        pages += 1;

        let Some(link) = next_link(&page) else {
            assert_eq!(page.header("Has-More"), Some("false"));
            break;
        };
        assert_eq!(page.header("Has-More"), Some("true"));
        assert!(link.bytes().all(is_url_safe), "{link:?}");
        target = link;
    }
    let wanted: String = keys.iter().map(|key| format!("{key}=v\n")).collect();
    assert_eq!(found, wanted);
    assert_eq!(pages, 3);
}

#[test]
fn a_link_that_is_too_long_for_clients_is_left_out() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    for number in 0..2 {
        node.write(&format!("{}{number}", "é".repeat(500)), "v");
    }
    let page = client.get("/map?prefix=%C3%A9&limit=1");
    assert_eq!(
        next_link(&page),
        Some(format!("/map?prefix=%C3%A9&after={}0&limit=1", "%C3%A9".repeat(500)))
    );

    // Without a link, a client can still continue after the last key of the page.
    let prefix = "%C3%A9".repeat(400);
    let page = client.get(&format!("/map?prefix={prefix}&limit=1"));
    assert_eq!((page.header("Link"), page.header("Has-More")), (None, Some("true")));
}

#[test]
fn a_page_of_values_ends_at_a_mebibyte_and_one_value_is_always_on_it() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    for key in ["a", "b", "c"] {
        node.write(key, vec![b'x'; 400 * KIB]);
    }
    node.write("d", vec![1; MIB]);

    // A line has its value, a key of one letter, `=` and a line feed.
    let line_bytes = |value_bytes: usize| value_bytes + 3;
    let page = client.get("/map?prefix=");
    assert_eq!(page.body.len(), 2 * line_bytes(400 * KIB));
    assert_eq!(next_link(&page).as_deref(), Some("/map?prefix=&after=b&limit=1000"));

    let page = client.get("/map?prefix=&after=c");
    assert_eq!(page.body.len(), line_bytes(MIB));
    assert_eq!(page.header("Has-More"), Some("false"));

    // Control characters come as base64: escaped in a JSON string they are six times as long.
    let page = get_as(&mut client, "/map?prefix=d", NDJSON);
    assert!(page.text().starts_with("{\"key\":\"d\",\"value\":{\"base64\":\"AQEB"));
    let page = get_as(&mut client, "/map?prefix=&after=c", JSON);
    assert!(page.text().starts_with("{\"d\":{\"base64\":\"AQEB"));
}

#[test]
fn a_thousand_values_come_in_one_response() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let pairs: Vec<String> = (0..1_000).map(|number| format!("k{number:04}=v{number}")).collect();
    assert_eq!(client.request("POST", "/map", &FORM, pairs.join("&").as_bytes()).status, 204);

    assert_eq!(client.get("/map?prefix=k").text(), pairs.join("\n") + "\n");
    assert_eq!(get_as(&mut client, "/map?prefix=k", NDJSON).text().lines().count(), 1_000);
}

#[test]
fn a_node_that_has_not_caught_up_refuses_to_read_by_prefix() {
    let node = Node::alone(&[("SERVICE_DNS_NAME", "127.255.255.254"), ("READY_TIMEOUT", "1h")]);
    assert_refused(&node.client().get("/map?prefix="), 503);
    node.write("a", "v");

    // With `wait`, the node sleeps until it has caught up, and does not spin.
    let before_ms = node.cpu_ms();
    assert_refused(&node.client().get("/map?prefix=&wait=2s"), 503);
    let took_ms = node.cpu_ms() - before_ms;
    assert!(took_ms < 500, "{took_ms} ms");
}

#[test]
fn the_etag_of_a_prefix_changes_as_soon_as_a_value_expires() {
    let node = Node::alone(&[]);
    let mut client = node.client();

    // With so many keys, purging the expired values takes longer than a request.
    let form: Vec<String> = (0..1_000).map(|number| format!("k{number}=v")).collect();
    let form = form.join("&");

    for _ in 0..10 {
        let put = client.request("POST", "/map?ttl=50ms", &FORM, form.as_bytes());
        assert_eq!(put.status, 204);
        let before = client.get("/map?prefix=k");

        // No pause here: the next request must come before the purge, which takes milliseconds.
        while client.get("/map/k999").status == 200 {}

        let known = etag(&before);
        let now = client.request("GET", "/map?prefix=k", &[("If-None-Match", &known)], &[]);
        assert!(now.status == 200 || before.body.is_empty(), "{now:?}");
    }
}
