//! `API_TOKEN_FILE`: bearer tokens.

use crate::support::{Node, assert_refused, eventually, run, same};
use std::path::PathBuf;

const TOKEN: &str = "0123456789abcdef";

/// A token file, removed when dropped.
struct TokenFile(PathBuf);

impl TokenFile {
    fn new(name: &str, text: &str) -> Self {
        let path = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
        std::fs::write(&path, text).unwrap();
        Self(path)
    }

    fn path(&self) -> &str {
        self.0.to_str().unwrap()
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

fn get(node: &Node, target: &str, authorization: &str) -> u16 {
    node.client().request("GET", target, &[("Authorization", authorization)], &[]).status
}

#[test]
fn without_the_right_token_only_probes_are_answered() {
    let file = TokenFile::new(
        "tokens-right",
        &format!("# since May\n#0123456789abcdef\n{TOKEN}\nanother-token-of-it\n"),
    );
    let node = Node::alone(&[("API_TOKEN_FILE", file.path()), ("READY_TIMEOUT", "0s")]);
    let mut client = node.client();
    let missing = client.put("/map/a", b"1");
    assert_refused(&missing, 401);
    assert_eq!(missing.header("WWW-Authenticate"), Some("Bearer"));
    for target in ["/", "/map/a", "/keys", "/peers", "/stats", "/metrics", "/nowhere"] {
        assert_refused(&client.get(target), 401);
        assert_eq!(get(&node, target, "Bearer 0123456789abcdeX"), 401, "{target}");
    }
    // A line that begins with # is a comment and no token.
    assert_eq!(get(&node, "/stats", "Bearer #0123456789abcdef"), 401);
    for target in ["/healthz", "/readyz"] {
        assert_eq!(client.get(target).status, 200, "{target}");
    }
    let right = [("Authorization", "Bearer 0123456789abcdef")];
    assert_eq!(client.request("PUT", "/map/a", &right, b"1").status, 201);
    assert_eq!(client.request("GET", "/map/a", &right, &[]).body, b"1");
    assert_eq!(get(&node, "/stats", "bearer another-token-of-it"), 200);
    // A browser asks for a password, and gets the page with it, and nothing else.
    let challenge = client.get("/").header("WWW-Authenticate").map(str::to_owned);
    assert_eq!(challenge.as_deref(), Some("Basic realm=\"gossip-sidecar\""));
    let password = "Basic OjAxMjM0NTY3ODlhYmNkZWY=";
    assert_eq!((get(&node, "/", password), get(&node, "/map/a", password)), (200, 401));
    // A body that is refused unread leaves nothing behind on the connection.
    assert_refused(&client.put("/map/a", &[b'x'; 100_000]), 401);
    assert_eq!(client.request("GET", "/map/a", &right, &[]).body, b"1");
}

#[test]
fn tokens_are_rotated_without_a_restart() {
    let file = TokenFile::new("tokens-rotated", TOKEN);
    let node = Node::alone(&[("API_TOKEN_FILE", file.path())]);
    let old = format!("Bearer {TOKEN}");
    let new = "Bearer the-next-token-of-it";
    assert_eq!((get(&node, "/stats", &old), get(&node, "/stats", new)), (200, 401));
    std::fs::write(&file.0, format!("the-next-token-of-it\n{TOKEN}")).unwrap();
    eventually("the new one is accepted", || {
        same((get(&node, "/stats", &old), get(&node, "/stats", new)), (200, 200))
    });
    std::fs::write(&file.0, "the-next-token-of-it").unwrap();
    eventually("the old one is not", || {
        same((get(&node, "/stats", &old), get(&node, "/stats", new)), (401, 200))
    });
    std::fs::write(&file.0, "short").unwrap();
    eventually("a broken file is complained of", || {
        same(node.log().contains("what it said before is still used"), true)
    });
    assert_eq!(get(&node, "/stats", new), 200);
}

#[test]
fn beyond_loopback_a_token_or_a_word_is_demanded() {
    let file = TokenFile::new("tokens-bind", TOKEN);
    // An address reserved for documentation, which no machine has: if only that is in the way, all is well.
    let start = |more: &[(&str, &str)]| {
        let settings =
            [&[("CLIENT_BIND", "127.0.0.1,192.0.2.1"), ("PEER_BIND", "127.0.0.1")], more];
        let mut all = settings.concat();
        all.push(("CLIENT_PORT", "18080"));
        let output = run(&[], &all);
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    for open in [&[][..], &[("CLIENT_INSECURE", "false")]] {
        let (code, error) = start(open);
        assert_eq!(code, Some(2), "{error}");
        for named in ["192.0.2.1", "API_TOKEN_FILE", "CLIENT_INSECURE=true"] {
            assert!(error.contains(named), "{error}");
        }
    }
    let (code, error) = start(&[("API_TOKEN_FILE", file.path())]);
    assert!(code == Some(1) && error.contains("cannot listen on"), "{error}");
    let (code, error) = start(&[("CLIENT_INSECURE", "true")]);
    assert!(code == Some(1) && error.contains("cannot listen on"), "{error}");
    std::fs::write(&file.0, "short").unwrap();
    for broken in [file.path(), "/nowhere/tokens"] {
        let (code, error) = start(&[("API_TOKEN_FILE", broken)]);
        assert!(code == Some(2) && error.contains("API_TOKEN_FILE"), "{error}");
    }
}

#[test]
fn the_command_line_takes_the_token_from_the_same_file_and_probes_need_none() {
    let file = TokenFile::new("tokens-client", TOKEN);
    let node = Node::alone(&[("API_TOKEN_FILE", file.path()), ("READY_TIMEOUT", "0s")]);
    let server = node.http.to_string();
    let run = |words: &[&str], token_file: &str| {
        let output =
            run(&[words, &["--server", &server]].concat(), &[("API_TOKEN_FILE", token_file)]);
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    assert_eq!(run(&["put", "a", "1"], file.path()).0, Some(0));
    assert_eq!(run(&["get", "a"], file.path()).0, Some(0));
    let (code, error) = run(&["get", "a"], "");
    assert!(code == Some(1) && error.contains("401"), "{error}");
    assert_eq!(run(&["get", "a"], "/nowhere/tokens").0, Some(2));
    assert_eq!(run(&["health", "--ready"], "/nowhere/tokens").0, Some(0));
}
