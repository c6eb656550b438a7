//! Variables and mounted files, as clusters, editors and shells provide them.

use super::{Scratch, assert_fails, saved_forms, stderr, utf16};
use crate::support::{Node, eventually, run, same, wait_until};
use base64::prelude::{BASE64_STANDARD, Engine};
use gossip_sidecar::internals::node::Key;

/// A gossip key in base64, with the characters that the URL-safe alphabet replaces.
const KEY: &str = "+////xAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQED4=";
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

fn accepts(node: &Node, token: &str) -> bool {
    let bearer = format!("Bearer {token}");
    node.client().request("GET", "/keys", &[("Authorization", &bearer)], b"").status == 200
}

#[test]
fn a_command_checks_only_the_settings_that_it_uses() {
    let node = Node::alone(&[("LOG_LEVEL", "warning"), ("CLIENT_PROT", "1")]);
    node.write("k", "v");
    node.wait_for_log("level=warn");

    let ip = node.http.ip().to_string();
    let port = node.http.port().to_string();
    let settings =
        [("LOG_LEVEL", "loud"), ("PEER_PORT", "x"), ("CLIENT_BIND", &ip), ("CLIENT_PORT", &port)];

    for command in [&["get", "k"][..], &["health"], &["keygen"]] {
        assert_eq!(run(command, &settings).status.code(), Some(0), "{command:?}");
    }

    assert_fails(&run(&["health"], &[("CLIENT_PORT", "x")]), 2, &["CLIENT_PORT"]);
    assert!(!node.log().contains("level=info"));
}

#[test]
fn a_service_link_counts_as_unset() {
    // Kubernetes sets NAME_PORT to such a URL for each Service NAME in the namespace.
    let node = Node::alone(&[("PEER_PORT", "tcp://10.0.0.2:46747")]);
    node.wait_for_log(r#"ignoring PEER_PORT, which Kubernetes has set for the Service \"peer\""#);
    node.wait_for_log(&format!("{}:46747", node.peer.ip()));

    let ip = node.http.ip().to_string();
    let probe = run(&["health"], &[("CLIENT_PORT", "tcp://10.0.0.1:80"), ("CLIENT_BIND", &ip)]);
    assert_fails(&probe, 1, &[&format!("{ip}:80")]);
}

#[test]
fn a_secret_given_instead_of_a_path_is_not_echoed() {
    for setting in ["GOSSIP_KEY_FILE", "API_TOKEN_FILE"] {
        for secret in [KEY, &KEY.replace('+', "/"), &format!("{KEY}\n{KEY}\n"), TOKEN, "hunter2"] {
            let output = run(&[], &[(setting, secret)]);
            assert_fails(&output, 2, &[setting, "expected the path of a file"]);
            assert!(!stderr(&output).contains(&secret[..7]), "{output:?}");
        }
        assert_fails(&run(&[], &[(setting, "/etc/no/such/secret")]), 2, &["/etc/no/such/secret"]);
    }

    assert_fails(&run(&[], &[("GOSSIP_KEY_MODE", KEY)]), 2, &["GOSSIP_KEY_MODE=\"…\""]);
}

#[test]
fn near_misses_of_settings_are_reported_without_their_values() {
    let misses = [
        ("GOSSIP_KEYFILE", "GOSSIP_KEY_FILE"),
        ("SERVICE_DNSNAME", "SERVICE_DNS_NAME"),
        ("CLIENT_PROT", "CLIENT_PORT"),
        ("MAX_STORE_BYTE", "MAX_STORE_BYTES"),
        ("GOSSIP_KEY", "GOSSIP_KEY_FILE"),
        ("API_TOKEN_PATH", "API_TOKEN_FILE"),
        ("GOSSIP_SIDECAR_CLUSTER", "CLUSTER"),
        ("log-level", "LOG_LEVEL"),
    ];
    let unrelated = ["MY_POD_SERVICE", "MY_NODE_NAME", "GOSSIP_SERVICE", "CLIENT_ID", "PATH"];
    let names = misses.iter().map(|(name, _)| *name).chain(unrelated);
    let mut environment: Vec<(&str, &str)> = names.map(|name| (name, KEY)).collect();
    let service_link = ("PEERS_PORT", "tcp://10.0.0.1:80");
    environment.push(service_link);

    let node = Node::alone(&environment);
    node.wait_for_log("started");

    let log = node.log();
    for (name, meant) in misses {
        assert!(log.contains(&format!("{name}, which is not a setting; did you mean {meant}?")));
    }
    assert_eq!(log.matches("ignoring").count(), misses.len(), "{log}");
    assert!(!log.contains(KEY), "{log}");
}

#[test]
fn a_suspicious_token_is_reported_and_stays_valid() {
    let lines = [
        (format!("\"{TOKEN}\""), "line 2 is in quotes"),
        (format!("TOKEN={TOKEN}"), "line 3 looks like NAME=VALUE"),
        (format!("{TOKEN},{TOKEN}"), "line 4 looks like a list"),
    ];

    let dir = Scratch::new();
    let mut text = KEY.to_owned();
    for (line, _) in &lines {
        text += &format!("\n{line}");
    }
    let node = Node::alone(&[("API_TOKEN_FILE", &dir.file("tokens", text))]);

    for (line, warning) in lines {
        node.wait_for_log(warning);
        assert!(accepts(&node, &line));
    }

    assert!(!accepts(&node, TOKEN));
    assert!(!node.log().contains(TOKEN) && !node.log().contains("line 1"));
}

#[test]
fn secrets_are_read_however_they_were_saved() {
    let dir = Scratch::new();
    let key = Key::from_base64(KEY).unwrap();
    let url_safe = KEY.replace('+', "-").replace('/', "_");
    let unpadded = url_safe.trim_end_matches('=');
    let after_latin1_comment = [b"# M\xe4rz\r  ", KEY.as_bytes()].concat();
    let longest_file = format!("{:#>4096}", format!("\n{KEY}"));
    let mut forms = saved_forms(&format!("{KEY}\n\n  # März\n"));
    forms.extend([
        key.bytes().into(),
        unpadded.into(),
        url_safe.into(),
        after_latin1_comment,
        longest_file.into(),
    ]);

    for form in forms {
        let node = Node::alone(&[("GOSSIP_KEY_FILE", &dir.file("keys", &form))]);
        assert_eq!(node.stats()["gossipKeys"], key.fingerprint(), "{form:?}");
    }

    let short_token = &TOKEN[..16];
    for form in saved_forms(&format!("{short_token}\n{TOKEN}\n")) {
        let node = Node::alone(&[("API_TOKEN_FILE", &dir.file("tokens", &form))]);
        assert!(accepts(&node, short_token) && accepts(&node, TOKEN), "{form:?}");
    }
}

#[test]
fn a_raw_key_may_begin_like_a_byte_order_mark() {
    let dir = Scratch::new();
    for mark in [&b"\xff\xfe"[..], b"\xfe\xff", b"\xef\xbb\xbf"] {
        let mut bytes = *Key::from_base64(KEY).unwrap().bytes();
        bytes[..mark.len()].copy_from_slice(mark);

        let node = Node::alone(&[("GOSSIP_KEY_FILE", &dir.file("keys", bytes))]);
        let key = Key::from_base64(&BASE64_STANDARD.encode(bytes)).unwrap();
        assert_eq!(node.stats()["gossipKeys"], key.fingerprint(), "{mark:?}");
    }
}

#[test]
fn an_unusable_secret_is_refused_with_its_cause() {
    let dir = Scratch::new();
    let assert_refused = |setting, content: &[u8], cause| {
        let output = run(&[], &[(setting, &dir.file("secret", content))]);
        assert_fails(&output, 2, &[setting, cause]);
        for part_of_secret in ["EBAQ", "789abc"] {
            assert!(!stderr(&output).contains(part_of_secret));
        }
    };

    for (content, cause) in [
        (&*format!("\"{KEY}\""), "is in quotes"),
        (&format!("KEY={KEY}"), "NAME=VALUE"),
        (TOKEN, "is hex"),
        ("Ky8vLy94QVFFQkFRRUJBUUVCQVFFQkFRRUJBUUVCQVFFQkFRRUJBUUVEND0K", "encoded twice"),
        (&KEY[..32], "has 32 characters"),
        (&format!("{KEY}\n\n{}", &KEY[..43]), "line 3 is one too many"),
        (&format!("{KEY:\n<4097}"), "longer than 4096"),
        ("# nothing\n\n", "no line in it"),
    ] {
        assert_refused("GOSSIP_KEY_FILE", content.as_bytes(), cause);
    }

    let five_tokens: String = (0..5).map(|number| format!("{TOKEN}{number}\n")).collect();
    // Kubernetes decodes a token as base64 if it is put under `data` of a Secret.
    let decoded_token = b"\xd3]\xb7\xe3\x9e\xbb\xf3\xd6\x9bq\xd7\x9f".repeat(2);
    for (content, cause) in [
        (&decoded_token[..], "stringData"),
        (&utf16(TOKEN), "UTF-16 without a byte order mark"),
        (&utf16(&format!("\u{feff}{TOKEN}"))[..2 * TOKEN.len() + 1], "non-ASCII"),
        (&TOKEN.as_bytes()[..15], "has 15 characters"),
        (format!("Bearer {TOKEN}").as_bytes(), "contains whitespace"),
        (format!("{TOKEN}é").as_bytes(), "non-ASCII"),
        (five_tokens.as_bytes(), "line 5 is one too many: expected at most 4"),
    ] {
        assert_refused("API_TOKEN_FILE", content, cause);
    }
}

#[test]
fn a_missing_defaults_dir_is_reported_until_it_appears() {
    let dir = Scratch::new();
    let path = format!("{}/defaults", dir.path);
    let forgotten = Node::alone(&[("DEFAULTS_DIR", "/no/such/dir")]);
    let mended = Node::alone(&[("DEFAULTS_DIR", &path)]);

    let get = |target| mended.client().get(target).text();
    assert_eq!(get("/readyz"), "ready, but DEFAULTS_DIR cannot be read\n");
    assert!(get("/metrics").contains("\ngossip_sidecar_defaults_unreadable 1\n"));

    std::fs::create_dir(&path).unwrap();
    eventually("the folder is found", || same(mended.count("defaultsUnreadable"), 0));
    assert_eq!(get("/readyz"), "ready\n");

    let warnings = || forgotten.log().matches("/no/such/dir cannot be read").count();
    wait_until("the warning repeats", || warnings() > 1);
}

#[test]
fn a_default_with_a_byte_order_mark_is_served_unchanged_with_a_warning() {
    let dir = Scratch::new();
    dir.file("flag", "\u{feff}on");
    let node = Node::alone(&[("DEFAULTS_DIR", &dir.path)]);
    node.wait_for_log("flag has a byte order mark");
    assert_eq!(node.read("flag"), "\u{feff}on");
}

#[test]
fn a_sidecar_that_accepts_plain_connections_says_so_once() {
    let dir = Scratch::new();
    let keys = dir.file("keys", KEY);

    for (file, mode, warnings) in [("", "", 1), (&keys, "send", 1), (&keys, "require", 0)] {
        let mut node = Node::alone(&[("GOSSIP_KEY_FILE", file), ("GOSSIP_KEY_MODE", mode)]);
        node.stop();
        assert_eq!(node.log().matches("can read and write the map").count(), warnings);
    }
}
