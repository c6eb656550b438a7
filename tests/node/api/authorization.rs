//! Bearer tokens: with `API_TOKEN_FILE`, every request but a probe needs a token from that file.

use crate::support::{Node, assert_refused, eventually, run, same};
use std::path::PathBuf;

const TOKEN: &str = "0123456789abcdef";

/// A token file, removed when dropped.
struct TokenFile {
    path: PathBuf,
}

impl TokenFile {
    fn new(name: &str, text: &str) -> Self {
        let path = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
        std::fs::write(&path, text).unwrap();
        Self { path }
    }

    fn path(&self) -> &str {
        self.path.to_str().unwrap()
    }

    fn overwrite(&self, text: &str) {
        std::fs::write(&self.path, text).unwrap();
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// The status of a GET with this `Authorization` header.
fn get_status(node: &Node, target: &str, authorization: &str) -> u16 {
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
        assert_eq!(get_status(&node, target, "Bearer 0123456789abcdeX"), 401, "{target}");
    }

    // A line that begins with # is a comment and no token.
    assert_eq!(get_status(&node, "/stats", "Bearer #0123456789abcdef"), 401);

    for target in ["/healthz", "/readyz"] {
        assert_eq!(client.get(target).status, 200, "{target}");
    }

    let authorized = [("Authorization", "Bearer 0123456789abcdef")];
    assert_eq!(client.request("PUT", "/map/a", &authorized, b"1").status, 201);
    assert_eq!(client.request("GET", "/map/a", &authorized, &[]).body, b"1");
    assert_eq!(get_status(&node, "/stats", "bearer another-token-of-it"), 200);

    // A browser is asked for a password. The token as a password opens the status page only.
    let challenge = client.get("/").header("WWW-Authenticate").map(str::to_owned);
    assert_eq!(challenge.as_deref(), Some("Basic realm=\"gossip-sidecar\""));
    let token_as_password = "Basic OjAxMjM0NTY3ODlhYmNkZWY=";
    assert_eq!(get_status(&node, "/", token_as_password), 200);
    assert_eq!(get_status(&node, "/map/a", token_as_password), 401);

    // A body that is refused unread leaves nothing behind on the connection.
    assert_refused(&client.put("/map/a", &[b'x'; 100_000]), 401);
    assert_eq!(client.request("GET", "/map/a", &authorized, &[]).body, b"1");
}

#[test]
fn tokens_are_rotated_without_a_restart() {
    let file = TokenFile::new("tokens-rotated", TOKEN);
    let node = Node::alone(&[("API_TOKEN_FILE", file.path())]);
    let old = format!("Bearer {TOKEN}");
    let new = "Bearer the-next-token-of-it";
    let old_and_new_status =
        || (get_status(&node, "/stats", &old), get_status(&node, "/stats", new));
    assert_eq!(old_and_new_status(), (200, 401));

    file.overwrite(&format!("the-next-token-of-it\n{TOKEN}"));
    eventually("both tokens are accepted", || same(old_and_new_status(), (200, 200)));

    file.overwrite("the-next-token-of-it");
    eventually("only the new token is accepted", || same(old_and_new_status(), (401, 200)));

    file.overwrite("short");
    eventually("the broken file is logged", || {
        same(node.log().contains("what it said before is still used"), true)
    });
    assert_eq!(get_status(&node, "/stats", new), 200);
}

#[test]
fn listening_beyond_loopback_needs_a_token_file_or_client_insecure() {
    let file = TokenFile::new("tokens-bind", TOKEN);

    // 192.0.2.1 is reserved for documentation, so no machine has it. A start that fails with
    // "cannot listen on" has therefore passed the check of the settings.
    let start = |more: &[(&str, &str)]| {
        let addresses = [
            ("CLIENT_BIND", "127.0.0.1,192.0.2.1"),
            ("PEER_BIND", "127.0.0.1"),
            ("CLIENT_PORT", "18080"),
        ];
        let output = run(&[], &[&addresses[..], more].concat());
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };

    for unprotected in [&[][..], &[("CLIENT_INSECURE", "false")]] {
        let (code, error) = start(unprotected);
        assert_eq!(code, Some(2), "{error}");
        for named in ["192.0.2.1", "API_TOKEN_FILE", "CLIENT_INSECURE=true"] {
            assert!(error.contains(named), "{error}");
        }
    }

    let (code, error) = start(&[("API_TOKEN_FILE", file.path())]);
    assert!(code == Some(1) && error.contains("cannot listen on"), "{error}");

    let (code, error) = start(&[("CLIENT_INSECURE", "true")]);
    assert!(code == Some(1) && error.contains("cannot listen on"), "{error}");

    file.overwrite("short");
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
    let command = |words: &[&str], token_file: &str| {
        run(&[words, &["--server", &server]].concat(), &[("API_TOKEN_FILE", token_file)])
    };

    assert_eq!(command(&["put", "a", "1"], file.path()).status.code(), Some(0));
    assert_eq!(command(&["get", "a"], file.path()).status.code(), Some(0));

    let without_token = command(&["get", "a"], "");
    let error = String::from_utf8_lossy(&without_token.stderr);
    assert!(without_token.status.code() == Some(1) && error.contains("401"), "{error}");

    assert_eq!(command(&["get", "a"], "/nowhere/tokens").status.code(), Some(2));
    assert_eq!(command(&["health", "--ready"], "/nowhere/tokens").status.code(), Some(0));
}
