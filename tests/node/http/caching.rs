//! Media types, and the headers that caches and browsers act on.

use crate::support::Node;

#[test]
fn a_value_is_served_as_json_or_text_if_that_is_what_it_is() {
    let node = Node::alone(&[]);
    let json = "application/json";
    let text = "text/plain; charset=UTF-8";
    let bytes = "application/octet-stream";
    let get = |accept| node.client().request("GET", "/map/a", &[("Accept", accept)], &[]);
    assert_eq!(get(json).status, 404);

    for (value, accept, media_type) in [
        (&b"{\"on\": true}\n"[..], json, Some(json)),
        (b"42", "application/json, application/*+json", Some(json)),
        (b"42", "application/json, text/plain, */*", Some(text)),
        (b"\xff", "application/json, text/plain, */*", Some(bytes)),
        (b"<!DOCTYPE html><script></script>", "text/html, */*;q=0.8", Some(text)),
        (b"on", "application/json, text/plain", Some(text)),
        (b"on", json, None),
        (b"\xff", "text/plain", None),
    ] {
        node.write("a", value);
        let response = get(accept);
        if media_type.is_some() {
            assert_eq!(response.status, 200, "{response:?}");
            assert_eq!((response.header("Content-Type"), &*response.body), (media_type, value));
        } else {
            assert_eq!(response.status, 406, "{response:?}");
        }
    }
}

#[test]
fn a_304_has_the_caching_headers_of_its_200() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    let mut client = node.client();
    let no_cache = Some("no-cache");

    for (target, cache_control) in
        [("/map/a", no_cache), ("/map?k=a", no_cache), ("/map?prefix=", None), ("/keys", None)]
    {
        let full = client.get(target);
        let etag = full.header("ETag").unwrap();
        let unchanged = client.request("GET", target, &[("If-None-Match", etag)], &[]);

        assert_eq!((full.status, unchanged.status), (200, 304));
        for response in [&full, &unchanged] {
            let headers = ["ETag", "Vary", "Cache-Control"].map(|name| response.header(name));
            assert_eq!(headers, [Some(etag), Some("Accept"), cache_control], "{target}");
        }
    }
}

#[test]
fn no_response_may_be_sniffed() {
    let node = Node::alone(&[]);
    node.write("visitors", "42");

    for target in
        ["/map/visitors", "/map?k=visitors", "/map/absent", "/stats", "/metrics", "/", "/not valid"]
    {
        let head = node.client().get(target).head;
        assert_eq!(head.matches("X-Content-Type-Options: nosniff").count(), 1, "{head}");
    }
}
