//! Whatever names a page, be it a link, a message, an alert or a comment, names one that exists.

use std::fs;
use std::path::{Path, PathBuf};

/// The folder `tests` is left out, since it also names the pages of the last release.
const FOLDERS: [&str; 8] =
    [".ci", ".github", "bench", "clients", "deploy", "docs", "examples", "src"];

/// The links of this template lead from the page that is made of it.
const TEMPLATE: &str = "bench/page.md";

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn entries_of(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

pub fn files_below(path: PathBuf) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path];
    }

    entries_of(&path).filter(|entry| !entry.ends_with("target")).flat_map(files_below).collect()
}

fn files() -> impl Iterator<Item = PathBuf> {
    let at_the_top = entries_of(root()).filter(|entry| entry.is_file());
    at_the_top.chain(FOLDERS.iter().flat_map(|folder| files_below(root().join(folder))))
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

fn pages() -> impl Iterator<Item = PathBuf> {
    let others = ["tests/README.md", "fuzz/README.md"].map(|page| root().join(page));
    files().filter(|file| is_page(file) && !file.ends_with(TEMPLATE)).chain(others)
}

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    let mut links = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for target in local_link_targets(&text) {
            assert!(leads_somewhere(&page, target), "{} links to {target}", page.display());
            links += 1;
        }
    }

    assert!(links > 100, "{links} links were found");
}

#[test]
fn messages_alerts_and_comments_name_pages_and_headings_that_exist() {
    let top = root().join("README.md");
    assert!(!leads_somewhere(&top, "docs/GONE.md") && !leads_somewhere(&top, "docs/API.md#gone"));

    let mut mentions = 0;
    for file in files().filter(|file| !is_page(file)) {
        let bytes = fs::read(&file).unwrap();
        for target in named_pages(&String::from_utf8_lossy(&bytes)) {
            let exists = leads_somewhere(&top, target) || leads_somewhere(&file, target);
            assert!(exists, "{} names {target}", file.display());
            mentions += 1;
        }
    }

    assert!(mentions > 50, "{mentions} mentions were found");
}

#[test]
fn an_alert_that_names_a_symptom_names_a_row_of_the_cures() {
    let alerts = include_str!("../../deploy/monitoring/alerts.yaml");
    let after_page = alerts.split("runbook: docs/PROBLEMS.md, at \"").skip(1);
    let symptoms: Vec<&str> = after_page.filter_map(|rest| rest.split('"').next()).collect();
    assert!(symptoms.len() > 5, "{symptoms:?}");

    for symptom in symptoms {
        let row = format!("\n| {symptom}");
        assert!(include_str!("../../docs/PROBLEMS.md").contains(&row), "{symptom}");
    }
}

fn local_link_targets(text: &str) -> impl Iterator<Item = &str> {
    let links = text.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
    links.map(|(target, _)| target).filter(|target| !target.starts_with("https://"))
}

/// Words such as `docs/API.md#tokens`. A page's name is in capitals, unlike a script's own files.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"./#-_$".contains(c));
    let is_in_capitals = |name: &str| name.ends_with(|c: char| c.is_ascii_uppercase());

    words
        .map(|word| word.trim_end_matches('.'))
        .filter(move |word| word.split_once(".md").is_some_and(|(name, _)| is_in_capitals(name)))
}

fn leads_somewhere(from: &Path, target: &str) -> bool {
    let (file, heading) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };

    path.exists() && (heading.is_empty() || anchors(&path).iter().any(|anchor| anchor == heading))
}

/// The headings of a page, as links name them. A comment in a block of code is no heading.
fn anchors(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap();
    let prose = text.split("\n```").step_by(2).flat_map(str::lines);
    let titles = prose.filter(|line| line.starts_with('#'));

    let to_anchor = |title: &str| {
        let words = title.trim_matches(['#', ' ']);
        let kept = words.chars().filter(|&c| c.is_alphanumeric() || "-_ ".contains(c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    titles.map(to_anchor).collect()
}
