//! Requests that try to inject something into a response.

use crate::support::{Node, assert_healthy, assert_refused, assert_serves, map_target};
use std::net::Shutdown;

#[test]
fn nothing_from_a_request_is_echoed_into_a_header() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let known_headers = [
        "Date",
        "Content-Type",
        "Content-Length",
        "Allow",
        "Connection",
        "ETag",
        "Last-Modified",
        "Cache-Control",
        "Written-By",
        "Deleted-At",
        "Deleted-By",
        "Tombstone",
        "Vary",
        "X-Content-Type-Options",
    ];

    let evil = "%0d%0aEvil:%20yes%0d%0a%0d%0aEVIL";
    let mut responses = Vec::new();
    for target in [
        format!("/map?k={evil}"),
        format!("/map?{evil}=1&k={evil}"),
        format!("/map{evil}"),
        format!("/{evil}?k=a"),
        format!("/map?k=%zz{evil}"),
        format!("/map?k={}{evil}", "k".repeat(1025)),
    ] {
        for method in ["PUT", "GET", "HEAD", "DELETE", "EVIL"] {
            let headers = [("Evil", "EVIL"), ("X", "%0d%0aEvil: yes"), ("Accept", "evil/evil")];
            responses.push(client.request(method, &target, &headers, &[]));
        }
    }

    for response in responses {
        assert!(!response.head.to_lowercase().contains("evil"), "{response:?}");
        for line in response.head.lines().skip(1) {
            let name = line.split(':').next().unwrap_or_default();
            assert!(known_headers.contains(&name), "{response:?}");
        }
    }

    assert_healthy(&node);
}

#[test]
fn raw_control_bytes_in_a_request_inject_nothing_into_a_response() {
    let node = Node::alone(&[]);
    node.write("a", "1");

    for injection in [
        "\r\nEvil: yes",
        "\nEvil: yes",
        "\rEvil: yes",
        "\0Evil: yes",
        "\r\n Evil: yes",
        "\r\n\tEvil: yes\r\n\r",
        "\u{b}Evil\u{c}",
        "\u{85}Evil\u{2028}",
    ] {
        for request in [
            format!("GET /map?k=a HTTP/1.1\r\nX{injection}: y\r\n\r\n"),
            format!("GET /map?k=a HTTP/1.1\r\nX: y{injection}\r\n\r\n"),
            format!("GET /map?k=absent{injection} HTTP/1.1\r\nX: y\r\n\r\n"),
            format!("GET{injection} /map?k=a HTTP/1.1\r\nX: y\r\n\r\n"),
            format!("GET /map?k=a HTTP/1.1{injection}\r\nX: y\r\n\r\n"),
            format!("PUT /map?k=b HTTP/1.1\r\nContent-Length: 1{injection}\r\n\r\n2"),
            format!(
                "PUT /map?k=b HTTP/1.1\r\nTransfer-Encoding: chunked{injection}\r\n\r\n0\r\n\r\n"
            ),
        ] {
            let client = node.send(&request);
            let _ = client.stream.shutdown(Shutdown::Write);

            let rest = String::from_utf8_lossy(&client.rest()).into_owned();
            assert!(rest.is_empty() || rest.starts_with("HTTP/1.1 "), "{request:?}: {rest:?}");
            assert!(!rest.to_lowercase().contains("evil"), "{request:?}: {rest:?}");
        }
    }

    assert_healthy(&node);
}

#[test]
fn a_head_with_control_bytes_or_a_bad_name_is_refused() {
    let node = Node::alone(&[]);
    node.write("a", "1");

    for head in [
        "GET /map?k=a\0 HTTP/1.1",
        "GET /map/a\0 HTTP/1.1",
        "GET /map?k=a\x7f HTTP/1.1",
        "GET /map?k=a\t HTTP/1.1",
        "GET /map?k=a HTTP/1.1\r\nX: y\0z",
        "GET /map?k=a HTTP/1.1\r\nX: y\rz",
        "GET /map?k=a HTTP/1.1\r\nX\0: y",
        "GET /map?k=a HTTP/1.1\r\n: y",
        "GET /map?k=a HTTP/1.1\r\nX: y\r\n : folded",
        "GET /map?k=a HTTP/1.1\r\n(X): y",
        "GET /map?k=a HTTP/1.1\r\nno colon",
        "GET /map?k=a HTTP/1.1\nX: y",
        "GET /map?k=a HTTP/1.1\r\nX: y\nZ: y",
        "GET /map?k=a HTTP/1.1\r\n\n",
        "\nGET /map?k=a HTTP/1.1",
        "GET /map/é HTTP/1.1",
        "GET /map?k=a HTTP/1.1\r\nX : y",
        "GET /map?k=a HTTP/1.1\r\nÜ: y",
        "GET /map?k=a HTTP/1.1\r\nContent-Length: 0\u{a0}",
    ] {
        let mut client = node.send(format!("{head}\r\n\r\nGET /map?k=a HTTP/1.1\r\n\r\n"));

        assert_refused(&client.response(), 400);
        assert_eq!(client.rest(), b"", "{head:?}");
    }
}

#[test]
fn control_bytes_in_a_key_stay_in_the_body() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    for bytes in ["\r\n", "\n", "\r", "\0", "\r\n\r\n", "\u{85}", "\u{2028}"] {
        let key = format!("{bytes}Evil: yes{bytes}");
        let target = map_target(&[&key]);
        let put = client.put(&target, key.as_bytes());
        let get = client.get(&target);

        assert_eq!((put.status, get.status), (201, 200), "{bytes:?}");
        for response in [&put, &get] {
            assert!(!response.head.contains("Evil"), "{response:?}");
            assert!(!response.head.replace("\r\n", "").contains(char::is_control), "{response:?}");
        }
        assert_eq!(get.body, format!("{key}={key}\n").as_bytes());
    }

    assert_healthy(&node);
}

#[test]
fn malformed_requests_are_refused_and_block_nobody() {
    let node = Node::alone(&[]);

    for bytes in [
        &b"\r\n\r\n"[..],
        b"hello\r\n\r\n",
        b"GET /map?k=a\r\n\r\n",
        b"GET  /map?k=a HTTP/1.1\r\n\r\n",
        b"GET /map?k=a HTTP/1.1\r\nno colon\r\n\r\n",
        b"GET /map?k=a HTTP/1.1\r\nExpect: the unexpected\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\r\n\r\n",
        b"GET /map?k=\xff\xfe HTTP/1.1\r\n\r\n",
        b"hello 2 default 00000001 019abcdef012 0 0000000000000000\n\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ] {
        let client = node.send(bytes);
        client.stream.shutdown(Shutdown::Write).unwrap();

        let rest = String::from_utf8_lossy(&client.rest()).into_owned();
        assert!(rest.starts_with("HTTP/1.1 4") || rest.starts_with("HTTP/1.1 505 "), "{rest:?}");
        assert_serves(&node);
    }
}
