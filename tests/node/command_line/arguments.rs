//! `--help`, `--version`, `sizing`, and invalid arguments.

use super::{assert_fails, stderr, stdout};
use crate::support::run;
use gossip_sidecar::internals::config::SETTINGS;

#[test]
fn help_lists_every_command_and_every_setting_with_its_default() {
    for arguments in [&["--help"][..], &["-h"], &["serve", "--help"]] {
        // Help is shown even if the environment is invalid.
        let output = run(arguments, &[("CLIENT_PORT", "bad")]);
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()));
        let help = stdout(&output);

        for setting in &SETTINGS {
            let line = help.lines().find(|line| line.starts_with(&format!("  {} ", setting.name)));
            let line = line.unwrap_or_else(|| panic!("{} is not in {help}", setting.name));
            let ending = match setting.default {
                "" => setting.help.to_owned(),
                default => format!("[{default}]"),
            };
            assert!(line.ends_with(&ending), "{line:?}");
        }

        for command in [
            "serve",
            "demo",
            "dev",
            "du [PREFIX]",
            "get KEY",
            "put KEY",
            "del KEY",
            "list [PREFIX]",
            "export [PREFIX]",
            "import",
            "restore",
            "watch KEY",
            "mirror PREFIX DIR",
            "stats",
            "peers",
            "check",
            "health",
            "sizing",
            "--ttl",
            "--empty",
            "--server",
            "--client-port",
        ] {
            assert!(help.contains(command), "{command}");
        }
        assert!(help.lines().all(|line| line.chars().count() <= 120), "{help}");
    }
}

#[test]
fn the_help_of_a_command_has_only_its_own_options() {
    let help = stdout(&run(&["help", "put"], &[]));
    assert!(help.starts_with("Usage: gossip-sidecar put KEY"), "{help}");
    assert!(help.contains("--if-absent") && help.contains("--server"), "{help}");
    assert!(!help.contains("--prefix") && !help.contains("CLIENT_PORT"), "{help}");

    for arguments in [&["put", "-h"][..], &["put", "--help"], &["--server", "a:1", "help", "put"]] {
        let output = run(arguments, &[]);
        assert_eq!((output.status.code(), stdout(&output)), (Some(0), help.clone()));
    }
    assert_eq!(run(&["help", "ls"], &[]), run(&["help", "list"], &[]));
}

#[test]
fn the_whole_help_leaves_the_options_of_the_mirror_to_its_own_help() {
    let whole_help = stdout(&run(&["--help"], &[]));
    let mirror_help = stdout(&run(&["help", "mirror"], &[]));
    assert!(whole_help.contains("`gossip-sidecar help mirror`"), "{whole_help}");

    for option in ["--check", "--reload-url", "--plain-files", "--once", "--settle"] {
        assert!(!whole_help.contains(option), "{option} is in {whole_help}");
        assert!(mirror_help.contains(option), "{option} is not in {mirror_help}");
    }

    // An option that other commands take too stays.
    assert!(whole_help.contains("\n  --exec COMMAND"), "{whole_help}");
}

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
    let quota = value_after("- name: MAX_STORE_BYTES\n              value: ");
    let key_file = value_after("- name: GOSSIP_KEY_FILE\n              value: ");

    let settings = [("MAX_STORE_BYTES", quota.as_str()), ("GOSSIP_KEY_FILE", key_file.as_str())];
    let sizing = stdout(&run(&["sizing"], &settings));
    let last_line = sizing.lines().last().expect("sizing prints something");
    let limit = last_line.trim().strip_suffix(" MiB  limits.memory").expect("the limit comes last");

    // The first line precedes the memory limit, the second one the memory request.
    for line_before in ["limits:", "cpu: 5m"] {
        let memory = value_after(&format!("{line_before}\n              memory: "));
        assert_eq!(memory, format!("{limit}Mi"), "{line_before} {sizing}");
    }

    // Each of these settings changes the result.
    let larger =
        [("MAX_STORE_BYTES", "64MiB"), ("MAX_VALUE_BYTES", "16MiB"), ("DEFAULTS_DIR", "/defaults")];
    for (name, value) in larger {
        let more = stdout(&run(&["sizing"], &[&settings[..], &[(name, value)]].concat()));
        assert_ne!(more, sizing, "{name}");
    }
}
