//! `help`: how it is reached, its examples, and the formats that it shows. The tests in
//! `src/cli/help.rs` compare its options and settings with the parser's tables.

use super::{assert_fails, stderr, stdout, stdout_of};
use crate::support::{Node, Scratch, binary_path, clean_command, run};
use std::fs;
use std::process::Output;

/// The examples with these words never end, or need a cluster, so they are only parsed.
const NOT_RUN: [&str; 5] = [" serve", " dev", " demo", " --exec", " --service"];

fn help(topic: &str) -> String {
    stdout(&run(&["help", topic], &[]))
}

/// The first word of each line that is indented by two spaces.
fn entries(text: &str) -> impl Iterator<Item = String> {
    let words = text.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    words.filter(|word| !word.is_empty()).map(str::to_owned)
}

/// The commands that the overview lists.
pub fn commands() -> Vec<String> {
    entries(&stdout(&run(&["help"], &[]))).collect()
}

pub fn options_of(command: &str) -> Vec<String> {
    entries(&help(command)).filter(|word| word.starts_with("--")).collect()
}

/// Runs a line of the help in a shell, as if in the node's pod.
fn run_example(node: &Node, folder: &Scratch, example: &str) -> Output {
    let script = format!("\"$0\"{}", example.strip_prefix("gossip-sidecar").unwrap());

    let mut shell = clean_command("sh");
    shell.args(["-c", &script]).arg(binary_path()).current_dir(&folder.path);
    shell.env("CLIENT_BIND", node.http.ip().to_string());
    shell.env("CLIENT_PORT", node.http.port().to_string());
    shell.output().expect("there is a shell")
}

/// A node with the keys that the help speaks of.
fn shop() -> Node {
    let node = Node::alone(&[]);
    stdout_of(&node, &["put", "flags/shop", "on"]);
    stdout_of(&node, &["put", "alive/pod-7", "yes", "--ttl", "5m"]);
    node
}

/// Whether the text is the pattern, in which `…` stands for anything.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else { return pattern == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    (0..=text.len()).filter_map(|skipped| text.get(skipped..)).any(|tail| fits(rest, tail))
}

#[test]
fn the_overview_is_shown_even_if_the_environment_is_invalid() {
    for argument in ["help", "--help", "-h"] {
        let output = run(&[argument], &[("CLIENT_PORT", "bad")]);
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()));

        let text = stdout(&output);
        assert!(text.contains("`help COMMAND`") && text.contains("`help settings`"), "{text}");
    }
}

#[test]
fn each_topic_has_a_page_of_its_own() {
    let page = help("put");
    assert!(page.starts_with("Usage: gossip-sidecar put KEY"), "{page}");
    assert_eq!(page.matches("Usage:").count(), 1, "{page}");

    for arguments in [&["put", "-h"][..], &["put", "--help"], &["--server", "a:1", "help", "put"]] {
        let output = run(arguments, &[]);
        assert_eq!((output.status.code(), stdout(&output)), (Some(0), page.clone()));
    }
    assert_eq!(help("ls"), help("list"));
    assert!(help("settings").contains("\n  CLIENT_PORT=80\n"));
}

#[test]
fn an_unknown_flag_points_to_the_help_that_lists_the_right_ones() {
    for (arguments, pointer) in [
        (&["get", "a", "--bogus"][..], "`gossip-sidecar help get`"),
        (&["dev", "--bogus"], "`gossip-sidecar help settings`"),
        (&["--bogus"], "`gossip-sidecar help` and `gossip-sidecar help settings`"),
    ] {
        assert_fails(&run(arguments, &[]), 2, &[pointer]);
    }
}

#[test]
fn the_examples_work() {
    let node = shop();
    let folder = Scratch::new();

    for command in commands().iter().filter(|name| !matches!(name.as_str(), "help" | "version")) {
        let page = help(command);
        let (_, examples) = page.split_once("\nExample").expect("each page has an example");

        for example in examples.lines().skip(1).map(str::trim) {
            let is_run = !NOT_RUN.iter().any(|word| example.contains(word));
            let line = if is_run { example.to_owned() } else { format!("{example} --help") };
            let output = run_example(&node, &folder, &line);
            assert_eq!(output.status.code(), Some(0), "{example}: {}", stderr(&output));
            assert!(is_run || stdout(&output) == page, "{example}");
        }
    }
    assert_eq!(fs::read_to_string(format!("{}/live/shop", folder.path)).unwrap(), "on");
}

#[test]
fn the_commands_print_the_formats_that_their_help_shows() {
    let node = shop();

    for arguments in [
        &["du"][..],
        &["export"],
        &["get", "flags/shop", "--json"],
        &["list", "flags/", "--json"],
        &["watch", "flags/shop", "--json", "--until", "on"],
    ] {
        let page = help(arguments[0]);
        let lines = page.lines().filter_map(|line| line.strip_prefix("    "));
        let objects = page.split_whitespace().filter(|word| word.starts_with('{'));
        let shown: Vec<&str> = lines.chain(objects).collect();

        let printed = stdout_of(&node, arguments);
        assert!(!printed.is_empty(), "{arguments:?}");
        for line in printed.lines() {
            assert!(shown.iter().any(|pattern| fits(pattern, line)), "{line} is not in {page}");
        }
    }
}

#[test]
fn sizing_finds_invalid_values_and_misspelt_variables() {
    let invalid = run(&["sizing"], &[("SYNC_INTERVAL", "5")]);
    assert_fails(&invalid, 2, &["SYNC_INTERVAL=\"5\" is invalid", "such as 1s, or auto"]);

    let misspelt = run(&["sizing"], &[("GOSSIP_KEYFILE", "keys")]);
    assert_eq!(misspelt.status.code(), Some(0));
    assert!(stderr(&misspelt).contains("did you mean GOSSIP_KEY_FILE?"), "{misspelt:?}");
}
