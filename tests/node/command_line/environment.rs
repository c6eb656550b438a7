//! Variables and mounted files, as clusters, editors and shells provide them.

use super::{Scratch, assert_fails, error, saved_forms};
use crate::support::{Node, eventually, run, same};
use gossip_sidecar::sealing::Key;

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
            assert!(!error(&output).contains(&secret[..7]), "{output:?}");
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
    let others = ["MY_POD_NAMESPACE", "MY_NODE_NAME", "GOSSIP_SERVICE", "CLIENT_ID", "PATH"];
    let names = misses.iter().map(|(name, _)| *name).chain(others);
    let link = ("PEERS_PORT", "tcp://10.0.0.1:80");
    let node = Node::alone(&names.map(|name| (name, KEY)).chain([link]).collect::<Vec<_>>());
    node.wait_for_log("started");
    let log = node.log();
    for (name, meant) in misses {
        assert!(log.contains(&format!("{name}, which is not a setting; did you mean {meant}?")));
    }
    assert!(log.matches("ignoring").count() == misses.len() && !log.contains(KEY), "{log}");
}

#[test]
fn a_suspicious_token_is_reported_and_stays_valid() {
    let lines = [
        (format!("\"{TOKEN}\""), "line 2 is in quotes"),
        (format!("TOKEN={TOKEN}"), "line 3 looks like NAME=VALUE"),
        (format!("{TOKEN},{TOKEN}"), "line 4 looks like a list"),
    ];
    let dir = Scratch::new();
    let text = lines.iter().fold(KEY.to_owned(), |text, (line, _)| text + "\n" + line);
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
    let mut forms = saved_forms(&format!("{KEY}\n\n  # März\n"));
    forms.extend([key.bytes().into(), url_safe.trim_end_matches('=').into(), url_safe.into()]);
    forms.push([b"# M\xe4rz\r  ", KEY.as_bytes()].concat());
    forms.push(format!("{:#>4096}", format!("\n{KEY}")).into());
    for form in forms {
        let node = Node::alone(&[("GOSSIP_KEY_FILE", &dir.file("keys", &form))]);
        assert_eq!(node.stats()["gossipKeys"], key.fingerprint(), "{form:?}");
    }
    for form in saved_forms(&format!("{}\n{TOKEN}\n", &TOKEN[..16])) {
        let node = Node::alone(&[("API_TOKEN_FILE", &dir.file("tokens", &form))]);
        assert!(accepts(&node, &TOKEN[..16]) && accepts(&node, TOKEN), "{form:?}");
    }
}

#[test]
fn an_unusable_secret_is_refused_with_its_cause() {
    let dir = Scratch::new();
    let refused = |setting, content: &[u8], cause| {
        let output = run(&[], &[(setting, &dir.file("secret", content))]);
        assert_fails(&output, 2, &[setting, cause]);
        assert!(!error(&output).contains("EBAQ") && !error(&output).contains("789abc"));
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
        refused("GOSSIP_KEY_FILE", content.as_bytes(), cause);
    }
    let five: String = (0..5).map(|number| format!("{TOKEN}{number}\n")).collect();
    for (content, cause) in [
        (&b"\xd3]\xb7\xe3\x9e\xbb\xf3\xd6\x9bq\xd7\x9f".repeat(2)[..], "stringData"),
        (&TOKEN.as_bytes()[..15], "has 15 characters"),
        (format!("Bearer {TOKEN}").as_bytes(), "contains whitespace"),
        (format!("{TOKEN}é").as_bytes(), "non-ASCII"),
        (five.as_bytes(), "line 5 is one too many: expected at most 4"),
    ] {
        refused("API_TOKEN_FILE", content, cause);
    }
}

#[test]
fn a_missing_defaults_dir_is_reported_until_it_appears() {
    let dir = Scratch::new();
    let path = format!("{}/defaults", dir.0);
    let [forgotten, mended] =
        ["/no/such/dir", &path].map(|it| Node::alone(&[("DEFAULTS_DIR", it)]));
    let get = |target| mended.client().get(target).text();
    assert_eq!(get("/readyz"), "ready, but DEFAULTS_DIR cannot be read\n");
    assert!(get("/metrics").contains("\ngossip_sidecar_defaults_unreadable 1\n"));
    std::fs::create_dir(&path).unwrap();
    eventually("it is found", || same(mended.count("defaultsUnreadable"), 0));
    assert_eq!(get("/readyz"), "ready\n");
    let warnings = || forgotten.log().matches("/no/such/dir cannot be read").count();
    eventually("the warning repeats", || same(warnings() > 1, true));
}

#[test]
fn a_default_with_a_byte_order_mark_is_served_unchanged_with_a_warning() {
    let dir = Scratch::new();
    dir.file("flag", "\u{feff}on");
    let node = Node::alone(&[("DEFAULTS_DIR", &dir.0)]);
    node.wait_for_log("flag has a byte order mark");
    assert_eq!(node.read("flag"), "\u{feff}on");
}

#[test]
fn a_sidecar_that_accepts_plain_connections_says_so_once() {
    let dir = Scratch::new();
    let keys = dir.file("keys", KEY);
    for (file, mode, lines) in [("", "", 1), (&keys, "send", 1), (&keys, "require", 0)] {
        let mut node = Node::alone(&[("GOSSIP_KEY_FILE", file), ("GOSSIP_KEY_MODE", mode)]);
        node.signal("TERM");
        node.wait_for_end();
        assert_eq!(node.log().matches("can read and write the map").count(), lines);
    }
}
