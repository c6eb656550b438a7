//! `DELETE /map?prefix=P`.

use crate::support::{FORM, Node, assert_refused, encode, fresh_ips};

#[test]
fn exactly_the_keys_with_the_prefix_are_deleted_and_counted() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    let form: String = (0..990).map(|number| format!("a/{number}=x&")).collect();
    let form = form + "a/=x&a=x&ba/=x";
    assert_eq!(client.request("POST", "/map", &FORM, form.as_bytes()).status, 204);

    assert_eq!(node.request("DELETE", "/map?k=a/0&k=absent", b"").header("Deleted"), Some("1"));

    for count in ["990", "0"] {
        let response = node.request("DELETE", "/map?prefix=a%2F", b"");
        assert_eq!((response.status, response.header("Deleted")), (200, Some(count)));
        assert_eq!(response.text(), format!("{count}\n"));
        assert_eq!(client.get("/keys").text(), "a\nba/\n");
    }

    let unconfirmed = node.request("DELETE", "/map?prefix=b&replicas=1&wait=0s", b"");
    assert_eq!((unconfirmed.status, unconfirmed.header("Deleted")), (504, Some("1")));

    let all =
        client.request("DELETE", "/map?prefix=&all=true", &[("Accept", "application/json")], b"");
    assert_eq!((&*all.text(), node.count("keys")), ("{\"deleted\":1}\n", 0));
}

#[test]
fn an_unclear_request_deletes_nothing() {
    let node = Node::alone(&[]);
    node.write("a", "1");

    for query in [
        "prefix=",
        "prefix",
        "prefix=&all=false",
        "all=",
        "prefix=a&k=a",
        "k=a&all=true",
        "prefix=a&prefix=b",
        "prefix=a&limit=1",
        "prefx=b&all=true",
    ] {
        assert_refused(&node.request("DELETE", &format!("/map?{query}"), b""), 422);
    }

    let conditional = node.client().request("DELETE", "/map?prefix=a", &[("If-Match", "*")], b"");
    assert_refused(&conditional, 422);
    assert_eq!(node.read("a"), "1");
}

#[test]
fn a_node_that_may_lack_keys_deletes_none() {
    let absent_peer = fresh_ips(1)[0].to_string();
    let node = Node::alone(&[("SERVICE_DNS_NAME", &absent_peer), ("READY_TIMEOUT", "1h")]);
    node.write("a", "1");

    assert_refused(&node.request("DELETE", "/map?prefix=a", b""), 503);
    assert_eq!(node.read("a"), "1");
}

#[test]
fn the_log_names_the_first_deletions_and_sums_up_the_others() {
    let mut node = Node::alone(&[]);
    let delete_keys = |prefix: &str, keys: usize| {
        for number in 0..keys {
            node.write(&format!("{prefix}{number}"), "1");
        }
        let target = format!("/map?prefix={}", encode(prefix.as_bytes()));
        assert_eq!(node.request("DELETE", &target, b"").text(), format!("{keys}\n"));
    };

    delete_keys("absent/", 0);
    delete_keys("shop/", 3);
    delete_keys(&format!("\nlevel=error \u{1b}{}", "é".repeat(400)), 1);
    for (prefix, keys) in [("a", 1), ("b", 1), ("c", 1), ("d", 2), ("e", 4), ("f", 1)] {
        delete_keys(prefix, keys);
    }

    // The exit ends the minute.
    node.stop();
    node.wait_for_log(r#"3, of 7 keys in all; the largest was of 4 keys with the prefix \"e\""#);

    let log = node.log();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("a client deleted")).collect();
    assert_eq!(lines.len(), 5, "{log}");
    assert!(lines[0].ends_with(r#"deleted 3 keys with the prefix \"shop/\"""#), "{log}");
    assert!(lines[1].contains(r#"1 key with the prefix \"\\nlevel=error \\u{1b}é"#), "{log}");
    assert!(lines[1].ends_with(r#"é\"...""#) && lines[1].len() < 400, "{log}");
}
