//! Values by prefix, page by page.

use super::etag;
use crate::support::{Client, FORM, KIB, MIB, Node, Response, assert_refused, map_target};

const JSON: &str = "application/json";
const LINES: &str = "application/x-ndjson";

fn read(client: &mut Client, target: &str, accept: &str) -> Response {
    client.request("GET", target, &[("Accept", accept)], &[])
}

/// The target in a `Link` header.
fn next(response: &Response) -> Option<String> {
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
    let json = read(&mut client, "/map?prefix=a/", JSON);
    assert_eq!(
        json.text(),
        "{\"a/1\":{\"base64\":\"/wA=\"},\"a/2\":\"two\\n\",\"a/3\":\"three\"}\n"
    );
    let lines = read(&mut client, "/map?prefix=a/", LINES);
    assert_eq!(lines.header("Content-Type"), Some(LINES));
    let all = lines.text();
    let lines: Vec<&str> = all.lines().collect();
    assert_eq!(lines.len(), 3, "{all}");
    assert!(
        lines[0].starts_with("{\"key\":\"a/1\",\"value\":{\"base64\":\"/wA=\"},\"version\":\"")
    );
    let third = "{\"key\":\"a/3\",\"value\":\"three\",\"version\":";
    assert!(lines[2].starts_with(&format!("{third}{},\"modifiedMs\":", etag(&put))), "{all}");
    // An hour, or less.
    assert!(lines[2].contains("\",\"ttlMs\":3"), "{all}");
    // All keys have the empty prefix, the empty key too.
    assert!(client.get("/map?prefix=").body.starts_with(b"=empty\na/1=\xff"));
    let none = client.get("/map?prefix=c");
    assert_eq!((none.status, none.text().as_str()), (200, ""));
    assert_eq!(read(&mut client, "/map?prefix=c", JSON).text(), "{}\n");
    // k8s-gossipcar takes no prefix, and ignores what it does not know.
    assert_eq!(client.get("/map?k=b&prefix=a/").text(), "b=x\n");
    assert_eq!(read(&mut client, "/map?prefix=a", "text/html").status, 406);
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
fn pages_of_values_are_linked_and_nothing_in_a_link_is_as_it_was_sent() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let prefix = "a>; rel=\"x\"\r\nSet-Cookie: é&=%/";
    let keys: Vec<String> = (0..10).map(|number| format!("{prefix}{number}")).collect();
    keys.iter().for_each(|key| node.write(key, "v"));
    let target = map_target(&[prefix]).replace("?k=", "?prefix=");
    let mut found = String::new();
    let mut target = Some(format!("{target}&limit=4"));
    let mut pages = 0;
    while let Some(next_target) = target {
        let page = client.get(&next_target);
        target = next(&page);
        assert_eq!(page.header("Has-More"), Some(if target.is_some() { "true" } else { "false" }));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/?&=%-._~".contains(&byte);
        assert!(target.iter().all(|target| target.bytes().all(is_plain)), "{target:?}");
        found += &page.text();
        pages += 1;
    }
    let wanted: String = keys.iter().map(|key| format!("{key}=v\n")).collect();
    assert_eq!((found, pages), (wanted, 3));
    // A link that would be longer than clients take is left out; the last key says as much.
    for number in 0..2 {
        node.write(&format!("{}{number}", "é".repeat(500)), "v");
    }
    let page = client.get("/map?prefix=%C3%A9&limit=1");
    assert_eq!(
        next(&page),
        Some(format!("/map?prefix=%C3%A9&after={}0&limit=1", "%C3%A9".repeat(500)))
    );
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
    let page = client.get("/map?prefix=");
    assert_eq!(
        (page.body.len(), next(&page).as_deref()),
        (2 * (400 * KIB + 3), Some("/map?prefix=&after=b&limit=1000"))
    );
    let page = client.get("/map?prefix=&after=c");
    assert_eq!((page.body.len(), page.header("Has-More")), (MIB + 3, Some("false")));
    // As a JSON string it would be six times as long.
    let page = read(&mut client, "/map?prefix=d", LINES);
    assert!(page.text().starts_with("{\"key\":\"d\",\"value\":{\"base64\":\"AQEB"));
    let page = read(&mut client, "/map?prefix=&after=c", JSON);
    assert!(page.text().starts_with("{\"d\":{\"base64\":\"AQEB"));
}

#[test]
fn a_thousand_values_come_in_one_response() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let pairs: Vec<String> = (0..1_000).map(|number| format!("k{number:04}=v{number}")).collect();
    assert_eq!(client.request("POST", "/map", &FORM, pairs.join("&").as_bytes()).status, 204);
    assert_eq!(client.get("/map?prefix=k").text(), pairs.join("\n") + "\n");
    assert_eq!(read(&mut client, "/map?prefix=k", LINES).text().lines().count(), 1_000);
}

#[test]
fn a_node_that_has_not_caught_up_does_not_say_that_these_are_all() {
    let node = Node::alone(&[("SERVICE_DNS_NAME", "127.255.255.254"), ("READY_TIMEOUT", "1h")]);
    assert_refused(&node.client().get("/map?prefix="), 503);
    node.write("a", "v");
    // It waits for that, and does not ask again and again.
    let before_ms = node.cpu_ms();
    assert_refused(&node.client().get("/map?prefix=&wait=2s"), 503);
    let took_ms = node.cpu_ms() - before_ms;
    assert!(took_ms < 500, "{took_ms} ms");
}

#[test]
fn nothing_is_unchanged_for_whoever_has_seen_a_value_that_has_expired() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    // Purging takes longer than a request.
    let form: Vec<String> = (0..1_000).map(|number| format!("k{number}=v")).collect();
    let form = form.join("&");
    for _ in 0..10 {
        let put = client.request("POST", "/map?ttl=50ms", &FORM, form.as_bytes());
        assert_eq!(put.status, 204);
        let before = client.get("/map?prefix=k");
        // Without a pause: it is purged within milliseconds.
        while client.get("/map/k999").status == 200 {}
        let known = etag(&before);
        let now = client.request("GET", "/map?prefix=k", &[("If-None-Match", &known)], &[]);
        assert!(now.status == 200 || before.body.is_empty(), "{now:?}");
    }
}
