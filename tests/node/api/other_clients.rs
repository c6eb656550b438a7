//! What common HTTP libraries send and expect: JSON bodies, capitalised booleans, and
//! `If-Unmodified-Since`.

use crate::support::{FORM, Node, Response, assert_refused};

const JSON: [(&str, &str); 1] = [("Content-Type", "application/json; charset=utf-8")];

fn post(node: &Node, headers: &[(&str, &str)], body: &str) -> Response {
    node.client().request("POST", "/map", headers, body.as_bytes())
}

#[test]
fn json_is_posted_as_it_is_read() {
    let [from, to] = [Node::alone(&[]), Node::alone(&[])];
    let read = |node: &Node| {
        node.client().request("GET", "/map?prefix=", &[("Accept", "application/json")], b"").text()
    };
    assert_eq!(post(&to, &JSON, &read(&from)).status, 204);

    from.write("url", "http://x/?a=b&c=%");
    from.write("é\n", b"\xff\0");
    assert_eq!(post(&to, &JSON, &read(&from)).status, 204);
    assert_eq!(read(&to), read(&from));

    assert_eq!(post(&to, &JSON, r#"{"price": 1.50, "limits": {"a": [1, true]}}"#).status, 204);
    assert_eq!([to.read("price"), to.read("limits")], ["1.50", r#"{"a":[1,true]}"#]);
}

#[test]
fn json_that_is_no_set_of_keys_and_values_writes_nothing() {
    let node = Node::alone(&[]);
    let many: Vec<String> = (0..=1_000).map(|number| format!("\"{number}\":1")).collect();
    for (body, status) in [
        (r#"{"a":"1","b":"#, 400),
        (r#"{"a":"1","b":truex}"#, 400),
        (r#"{"a":"1","\ud800":"2"}"#, 400),
        (r#"{"a":"1","b":null}"#, 422),
        (r#"{"a":"1","b":{"base64":"?"}}"#, 422),
        (r#"{"a":"1","a":"2"}"#, 422),
        (r#"[{"key":"a","value":"1"}]"#, 422),
        (&format!("{{{}}}", many.join(",")), 413),
    ] {
        assert_refused(&post(&node, &JSON, body), status);
    }

    // JSON that is sent as a form, as `curl -d` does, is refused with a hint.
    let json_bodies =
        [r#"{"url":"http://x/?a=b"}"#, r#"{ "a":"b=c",}"#, "{'a':'b=c'}", r#"[{"a":"="}]"#];
    for body in json_bodies {
        let as_form = post(&node, &FORM, body);
        assert_refused(&as_form, 422);
        assert!(as_form.text().contains("Content-Type: application/json"));
    }
    assert_eq!(node.count("keys"), 0);

    // A real form may contain braces.
    assert_eq!(post(&node, &FORM, r#"{a}={"b":1}"#).status, 204);
}

#[test]
fn a_boolean_parameter_may_be_capitalised() {
    let node = Node::alone(&[]);
    assert_eq!(node.client().get("/map?prefix=&changed=True").status, 200);
    assert_refused(&node.request("DELETE", "/map?all=False", b""), 422);
    assert_refused(&node.client().get("/map?prefix=&changed=yes"), 422);
}

#[test]
fn a_write_with_if_unmodified_since_does_not_replace_a_later_one() {
    let node = Node::alone(&[]);
    node.write("k", "first");
    let read = node.client().get("/map/k");
    let send = |method, target, date| {
        let body: &[u8] = if method == "PUT" { b"second" } else { b"" };
        node.client().request(method, target, &[("If-Unmodified-Since", date)], body)
    };

    let long_ago = "Sun, 06 Nov 1994 08:49:37 GMT";
    for method in ["PUT", "DELETE", "GET"] {
        assert_refused(&send(method, "/map/k", long_ago), 412);
        assert_refused(&send(method, "/map?k=k", long_ago), 412);
    }
    assert_refused(&send("DELETE", "/map?prefix=k", long_ago), 422);
    assert_refused(&send("PUT", "/map/k", "yesterday"), 400);
    assert_eq!(send("GET", "/map/k", "yesterday").text(), "first");

    assert_eq!(send("PUT", "/map/k", read.header("Last-Modified").unwrap()).status, 204);
    assert_eq!(send("PUT", "/map/absent", long_ago).status, 201);

    // `If-Match` takes precedence over the date.
    let both = [("If-Unmodified-Since", long_ago), ("If-Match", "*")];
    assert_eq!(node.client().request("DELETE", "/map/k", &both, b"").status, 204);
}
