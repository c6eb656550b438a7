//! The documents say what the program does.

use crate::links::{files_below, root};
use gossip_sidecar::internals::api::ProblemKind;
use std::collections::BTreeSet;
use std::fs;

const AUDIT: &str = include_str!("../../docs/internals/AUDIT.md");
const PROBLEMS: &str = include_str!("../../docs/PROBLEMS.md");
const CARGO: &str = include_str!("../../Cargo.toml");

/// The parts of a Markdown text that stand in backticks.
fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn each_dependency_has_a_reason() {
    let (_, section) = CARGO.split_once("[dependencies]\n").expect("there are dependencies");
    let (section, _) = section.split_once("\n[").expect("more sections follow");
    let names: Vec<&str> = section
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(" = ").map(|(name, _)| name))
        .collect();
    assert!(names.len() > 5, "{names:?}");

    for name in names {
        assert!(AUDIT.contains(&format!("`{name}`")), "{name} is not justified");
    }
}

#[test]
fn the_explained_log_lines_are_in_the_source() {
    let source = source_text();
    // Joins string literals that continue on the next line.
    let source: String = source.split("\\\n").map(str::trim_start).collect();

    let lines: Vec<&str> = messages_with_a_cure().flat_map(code_spans).collect();
    assert!(lines.len() > 15, "{lines:?}");

    for line in lines {
        let has_all_parts = |code: &str| line.split('…').all(|part| code.contains(part));
        assert!(source.lines().any(has_all_parts), "nothing logs '{line}'");
    }
}

#[test]
fn the_manual_has_a_cure_for_each_problem() {
    let in_bold = messages_with_a_cure().filter_map(|cell| cell.split("**").nth(1));
    let explained: BTreeSet<&str> = in_bold.flat_map(code_spans).collect();
    let names: BTreeSet<&str> = ProblemKind::ALL.iter().map(|kind| kind.name()).collect();
    assert_eq!(explained, names);
}

/// The middle column of the table of cures: names of problems in bold, and log lines.
fn messages_with_a_cure() -> impl Iterator<Item = &'static str> {
    let (_, tables) = PROBLEMS.split_once("## Symptoms and cures").expect("there are cures");
    let rows = tables.lines().filter(|line| line.starts_with('|'));
    rows.skip(2).filter_map(|row| row.split('|').nth(2))
}

fn source_text() -> String {
    let files = files_below(root().join("src"));
    files.iter().map(|file| fs::read_to_string(file).unwrap()).collect()
}

#[test]
fn the_architecture_page_names_files_that_exist() {
    let quoted = code_spans(include_str!("../../docs/ARCHITECTURE.md"));
    let paths: Vec<&str> = quoted.filter(|text| text.contains('/')).collect();
    assert!(paths.len() > 15, "{paths:?}");

    for path in paths {
        assert!(root().join("src").join(path).exists(), "{path}");
    }
}

#[test]
fn the_path_of_a_put_names_functions_that_exist() {
    let page = include_str!("../../docs/ARCHITECTURE.md");
    let steps: Vec<&str> = page.lines().filter(|line| line.contains(".rs` | `")).collect();
    assert!(steps.len() > 10, "{steps:?}");

    for step in steps {
        let names: Vec<&str> = code_spans(step).collect();
        let source = fs::read_to_string(root().join("src").join(names[0])).unwrap();
        let function = names[1].rsplit("::").next().unwrap();
        assert!(source.contains(&format!("fn {function}(")), "{step}");
    }
}

#[test]
fn the_version_is_the_same_everywhere() {
    let current = env!("CARGO_PKG_VERSION");
    assert_eq!(named_versions("image: gossip-sidecar:1.2.3\n    newTag: 1.2\n"), ["1.2.3", "1.2"]);

    for file in [
        "k8s-deploy.yaml",
        "deploy/backup/backup.yaml",
        "deploy/internal/install/sidecar.yaml",
        "deploy/example/kustomization.yaml",
        "deploy/example/helm.patch",
        "deploy/example/helmrelease.yaml",
        "deploy/helm/Chart.yaml",
        "deploy/injection/policy.yaml",
        "deploy/job.yaml",
        "deploy/plain.yaml",
        "compose.yaml",
        "Dockerfile.scratch",
        "examples/README.md",
        "clients/README.md",
        "clients/python/pyproject.toml",
        "clients/node/package.json",
        "clients/go/client.go",
        "docs/HELM.md",
        "docs/INSTALL.md",
        "docs/MINIMAL.md",
        "docs/openapi.yaml",
        "fuzz/Cargo.lock",
    ] {
        let text = fs::read_to_string(root().join(file)).unwrap();
        let named = named_versions(&text);
        assert!(!named.is_empty(), "{file} names no version");
        assert!(named.iter().all(|&version| version == current), "{file} names {named:?}");
    }

    assert!(include_str!("../../CHANGELOG.md").contains(&format!("\n## [{current}]")));
}

/// The versions of this program that a text names: of its image, files, package or API.
fn named_versions(text: &str) -> Vec<&str> {
    let markers = [
        "gossip-sidecar:",
        "gossip-sidecar-minimal:",
        "gossip-sidecar-",
        "target/release-",
        "newTag: ",
        "image.version=\"",
        "\n  version: ",
        "\nversion: ",
        "\nappVersion: ",
        "gossip-sidecar, version: ",
        "name = \"gossip-sidecar\"\nversion = \"",
        "\"version\": \"",
        "const Version = \"",
    ];
    let after_markers = markers.iter().flat_map(|marker| text.split(marker).skip(1));
    let versions = after_markers.map(|rest| {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        rest[..end].trim_end_matches('.')
    });

    versions.filter(|version| !version.is_empty()).collect()
}
