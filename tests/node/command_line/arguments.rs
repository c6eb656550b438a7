//! `--version`, `sizing`, and invalid arguments.

use super::{assert_fails, stdout};
use crate::support::run;

#[test]
fn version_prints_the_versions_the_commit_and_the_architecture() {
    for argument in ["--version", "-V"] {
        let output = run(&[argument], &[]);
        let version = env!("CARGO_PKG_VERSION");
        let arch = std::env::consts::ARCH;
        let text = stdout(&output);

        assert!(text.starts_with(&format!("gossip-sidecar {version} (commit ")), "{text}");
        assert!(text.contains(", wire protocol 2, "), "{text}");
        assert!(text.ends_with(&format!(", {arch})\n")), "{text}");
        assert_eq!(output.status.code(), Some(0));
    }
}

#[test]
fn an_invalid_argument_is_named_in_the_error() {
    for (arguments, named) in [
        (&["--no-such-flag"][..], "--no-such-flag"),
        (&["--CLIENT_PORT", "1"], "--CLIENT_PORT"),
        (&["--client_port", "1"], "--client_port"),
        (&["-x"], "-x"),
        (&["serve", "--port=1"], "--port"),
        (&["--client-port"], "--client-port"),
        (&["start"], "start"),
        (&["Serve"], "Serve"),
        (&["--server", "127.0.0.1:1", "set", "a", "b"], "unknown command \"set\""),
        (&["put", "a", "b", "--ttl", "30"], "--ttl"),
        (&["put", "a", "b", "--ttl", ""], "--ttl"),
        (&["del", "a", "--replicas", "1", "--wait", "5"], "--wait"),
        (&["import", "--ttl", "soon"], "--ttl"),
        (&["put", "a", "b", "--if-absent", "--if-match", "*"], "--if-absent"),
        (&["mirror", "prefix/"], "mirror"),
        (&["mirror", "prefix/", "folder", "--settle", "1h"], "--settle"),
        (&[""], "\"\""),
        (&["serve", "now"], "serve"),
        (&["demo", "3"], "demo"),
        (&["health", "x"], "health"),
        (&["get"], "get"),
        (&["put"], "put"),
        (&["put", "key", "value", "more"], "put"),
        (&["get", "--ready", "key"], "--ready"),
        (&["--server", "127.0.0.1:1"], "--server"),
        (&["serve", "--server", "127.0.0.1:1"], "--server"),
        (&["demo", "--server", "127.0.0.1:1"], "--server"),
        (&["--empty"], "--empty"),
        (&["get", "--empty", "key"], "--empty"),
        (&["put", "key", "value", "--empty"], "--empty"),
        (&["health", "--server", "nonsense"], "nonsense"),
        (&["health", "--server", "127.0.0.1"], "127.0.0.1:80"),
    ] {
        assert_fails(&run(arguments, &[]), 2, &[named]);
    }
}

#[test]
fn the_limit_in_the_manifest_is_what_sizing_prints() {
    let manifest = include_str!("../../../k8s-deploy.yaml");
    let (_, sidecar) = manifest.split_once("- name: gossip-sidecar").expect("there is a sidecar");
    let value_after = |text: &str| {
        let (_, rest) = sidecar.split_once(text).unwrap_or_else(|| panic!("no {text}"));
        rest.split_whitespace().next().expect("there is a value").to_owned()
    };
    let key_file = value_after("- name: GOSSIP_KEY_FILE\n              value: ");

    let settings = [("GOSSIP_KEY_FILE", key_file.as_str())];
    let sizing = stdout(&run(&["sizing"], &settings));
    let last_line = sizing.lines().last().expect("sizing prints something");
    let limit = last_line.trim().strip_suffix(" MiB  limits.memory").expect("the limit comes last");

    let (_, resources) = sidecar.split_once("resources:").expect("it has resources");
    let memories = resources.lines().filter_map(|line| line.trim().strip_prefix("memory: "));
    let request_and_limit = Vec::from_iter(memories.take(2));
    assert_eq!(request_and_limit, [&format!("{limit}Mi"); 2], "{sizing}");

    // Each of these settings changes the result.
    let larger =
        [("MAX_STORE_BYTES", "64MiB"), ("MAX_VALUE_BYTES", "16MiB"), ("MAX_CONNECTIONS", "1000")];
    for (name, value) in larger {
        let more = stdout(&run(&["sizing"], &[&settings[..], &[(name, value)]].concat()));
        assert_ne!(more, sizing, "{name}");
    }
}
