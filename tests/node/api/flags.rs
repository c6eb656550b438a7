//! Feature flags over OFREP, OpenFeature's HTTP protocol. A flag is a key below `FLAGS_PREFIX`.
//! `tests/openfeature` tests the real providers and the protocol's schema.

use super::etag;
use crate::support::{Cluster, KIB, Node, Response, assert_refused, eventually, same};

const ROUTE: &str = "/ofrep/v1/evaluate/flags";

/// Evaluates the flag at `/NAME`, or all flags if `path` names none.
fn evaluate(node: &Node, path: &str, headers: &[(&str, &str)]) -> Response {
    let context = br#"{"context":{"targetingKey":"user-1"}}"#;
    node.client().request("POST", &format!("{ROUTE}{path}"), headers, context)
}

#[test]
fn a_value_has_the_type_that_it_is_written_in() {
    let node = Node::alone(&[]);
    for (value, json) in [
        ("on", "true"),
        ("off\n", "false"),
        ("true", "true"),
        (" 10\n", "10"),
        ("0.50", "0.50"),
        (r#"{"a": [1]}"#, r#"{"a": [1]}"#),
        (r#""on""#, r#""on""#),
        ("On", "true"),
        ("OFF", "false"),
        ("TRUE", "true"),
        (" False\r\n", "false"),
        (r#""False""#, r#""False""#),
        ("NO", r#""NO""#),
        ("Offer", r#""Offer""#),
        ("1.7976931348623157e308", "1.7976931348623157e308"),
        ("1e-999", "1e-999"),
        ("12e4567", r#""12e4567""#),
        ("-2e308", r#""-2e308""#),
        ("007", r#""007""#),
        ("{\"cut", r#""{\"cut""#),
        ("\u{feff}off\r\n", "false"),
        ("\u{feff}[1]", "[1]"),
        ("\u{feff}blue\r\n", r#""blue""#),
        (" blue \n", r#"" blue ""#),
        ("two\nlines\n", r#""two\nlines\n""#),
        (r#""blue\n""#, r#""blue\n""#),
        ("", r#""""#),
    ] {
        node.write("flags/a/b c", value);
        let response = evaluate(&node, "/a/b%20c", &[]);

        let expected =
            format!(r#"{{"key":"a/b c","reason":"STATIC","variant":"written","value":{json}}}"#);
        assert_eq!((response.status, response.text()), (200, expected));
        assert_eq!(response.header("Content-Type"), Some("application/json"));
    }
}

#[test]
fn the_log_warns_once_of_each_string_that_looks_like_another_type() {
    let node = Node::alone(&[]);
    for (name, value) in [
        ("a", "No\n"),
        ("b", "\u{feff}YES"),
        ("c", "OFF"),
        ("d", "\"no\""),
        ("e", "none"),
        ("f", r#"{"percent": 5,}"#),
        ("g", r#"{"percent": 5}"#),
    ] {
        node.write(&format!("flags/{name}"), value);
    }

    assert!(evaluate(&node, "/a", &[]).text().ends_with(r#""value":"No"}"#));
    node.wait_for_log(r#"the flag \"flags/a\" is a string"#);

    // The last flag's line shows that all earlier ones have been written.
    node.write("flags/z", "no");
    assert_eq!(evaluate(&node, "", &[]).status, 200);
    node.wait_for_log("flags/z");

    let log = node.log();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("is a string")).collect();
    assert_eq!(lines.len(), 4, "{log}");
    for (line, (key, cure)) in
        lines.iter().zip([("/a", "off"), ("/b", "on"), ("/f", "valid JSON"), ("/z", "off")])
    {
        assert!(line.contains(key) && line.contains(&format!("write {cure}, ")), "{line}");
    }
}

#[test]
fn json_after_a_comment_or_a_fence_gets_a_warning_and_ordinary_text_gets_none() {
    let meant_as_json = [
        "// the sale\n{\"percent\": 5}",
        "\u{feff}# one\r\n# two\r\n\r\n{\r\n  // three\r\n  \"percent\": 5,\r\n}\r\n",
        "/* the\nsale */ [1, 2]",
        "```json\n{\"percent\": 5}\n```\n",
        "~~~\n// the sale\n[{\"percent\": 5}]\n~~~",
        "`{}`",
    ];
    let ordinary = [
        "#ff0000",
        "//cdn.example/{\"a\"}",
        "/* never closed {\"a\": 1}",
        "# settings\n[server]\nport = 80",
        "# Sale\n[Read on](/sale)",
        "# Welcome\n{name}, it is good to see you",
        "```sh\nls\n```",
        "Send {\"percent\": 5}",
    ];

    let node = Node::alone(&[]);
    let values = meant_as_json.iter().chain(&ordinary).enumerate();
    for (number, value) in values.clone() {
        node.write(&format!("flags/{number:02}"), value);
    }
    node.write("flags/z", "no");
    assert_eq!(evaluate(&node, "", &[]).status, 200);
    node.wait_for_log("flags/z");

    for (number, value) in values {
        let is_named = node.log().contains(&format!("flags/{number:02}"));
        assert_eq!(is_named, meant_as_json.contains(value), "{value:?}");
    }
    assert_eq!(node.log().matches("write valid JSON").count(), meant_as_json.len());
}

#[test]
fn all_flags_have_one_etag_on_every_pod_until_one_changes() {
    let cluster = Cluster::start(2, &[("FLAGS_PREFIX", "shop.")]);
    let [near, far] = [&cluster.nodes[0], &cluster.nodes[1]];
    near.write("shop.b", b"\xff");
    near.write("shop.a", "null");

    let first = evaluate(near, "", &[]);
    let flags = [
        r#"{"key":"a","reason":"STATIC","variant":"written"}"#,
        r#"{"key":"b","errorCode":"PARSE_ERROR","errorDetails":"the value is not UTF-8"}"#,
    ];
    assert_eq!(first.text(), format!(r#"{{"flags":[{}]}}"#, flags.join(",")));

    near.write("flags/other", "on");
    let known = [("If-None-Match", &*etag(&first))];
    eventually("the other pod agrees", || {
        same(evaluate(far, "?flagConfigEtag=x", &known).status, 304)
    });
    assert_eq!(evaluate(far, "", &[("If-None-Match", "unquoted")]).status, 200);

    far.write("shop.a", "on");
    assert_eq!(evaluate(far, "", &known).status, 200);
}

#[test]
fn a_starting_pod_says_neither_that_a_flag_is_absent_nor_that_there_are_none() {
    let node = Cluster::addresses(2).start(0, &[("READY_TIMEOUT", "1h")]);
    node.write("flags/own", "on");

    for path in ["", "/other"] {
        let response = evaluate(&node, path, &[]);
        assert_eq!(response.status, 500);
        assert!(response.text().starts_with(r#"{"errorDetails":"starting"#));
    }
    assert_eq!(evaluate(&node, "/own", &[]).status, 200);
}

#[test]
fn too_many_flags_are_an_error_and_not_a_truncated_list() {
    let node = Node::alone(&[("MAX_VALUE_BYTES", "64KiB")]);
    for number in 0..10 {
        node.write(&format!("flags/{number}"), vec![b'x'; 60 * KIB]);
    }

    let response = evaluate(&node, "", &[]);
    assert_eq!((response.status, response.header("ETag")), (500, None));
    assert_eq!(evaluate(&node, "/1", &[]).status, 200);
}

#[test]
fn other_methods_and_other_sites_are_refused() {
    let node = Node::alone(&[]);
    assert_refused(&node.client().get(ROUTE), 405);

    // "…/flagship" only starts like the route.
    assert_refused(&evaluate(&node, "hip", &[]), 404);
    assert_refused(&evaluate(&node, "/a", &[("Origin", "http://other.example")]), 403);
}
