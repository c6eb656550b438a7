//! The rules that the source keeps to, checked on the source itself.
//!
//! Each checker returns what is wrong with a text. It is tried on a small bad text first, since a
//! check that cannot fail proves nothing.

use crate::source::{code, sources, without_tests};

/// The folders of `src` in reading order, each with the other folders that its files may import.
///
/// Files beside the folders have rows of their own.
const FOLDERS: [(&str, &[&str]); 11] = [
    ("text", &[]),
    ("core", &[]),
    ("api", &["text", "core"]),
    ("sys", &["text"]),
    ("config", &["core", "sys"]),
    ("node", &["text", "core", "api", "sys", "config"]),
    ("peer", &["core", "sys", "config", "node"]),
    ("http", &["text", "core", "api", "sys", "config", "node", "peer"]),
    ("daemon", &["core", "sys", "config", "node", "peer", "http"]),
    ("cli", &["text", "core", "api", "sys", "config", "daemon"]),
    ("lib", &["text", "core", "api", "sys", "config", "node", "peer", "http", "daemon", "cli"]),
];

const PROGRAMS: [&str; 2] = ["main.rs", "bin/gossip-sidecar-minimal.rs"];

const NO_FOLDERS: [&str; 0] = [];

/// The folders of this crate that a text imports.
fn named_folders(text: &str) -> Vec<String> {
    let code = code(without_tests(text));

    let mut named = Vec::new();
    for path in code.split("crate::").skip(1) {
        let end = path.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        named.push(path[..end.unwrap_or(path.len())].to_owned());
    }

    named.sort();
    named.dedup();
    named
}

/// The folder that a file of `src` belongs to.
fn folder_of(file: &str) -> &str {
    let stem = file.strip_suffix(".rs").unwrap_or(file);
    stem.split_once('/').map_or(stem, |(folder, _)| folder)
}

/// The folders that a file imports although it may not.
fn forbidden_imports(file: &str, text: &str) -> Vec<String> {
    let own = folder_of(file);
    let Some((_, allowed)) = FOLDERS.iter().find(|(folder, _)| *folder == own) else {
        panic!("src/{file} is in no folder of the table");
    };

    let is_allowed = |name: &String| name == own || allowed.contains(&name.as_str());
    named_folders(text).into_iter().filter(|name| !is_allowed(name)).collect()
}

#[test]
fn folders_import_only_folders_before_them() {
    let bad = "use crate::core::message::Message;\n\
               use crate::api::{map};\n\
               fn f() { crate::http::start() }\n\
               // crate::cli\n\
               #[cfg(test)]\n\
               mod tests {\n    use crate::daemon;";
    assert_eq!(named_folders(bad), ["api", "core", "http"]);
    assert_eq!(forbidden_imports("core/store.rs", bad), ["api", "http"]);
    assert_eq!(forbidden_imports("api/map.rs", bad), ["http"]);
    assert_eq!(forbidden_imports("http/server.rs", bad), NO_FOLDERS);

    // The two programs use the library from outside.
    for (name, text) in sources().iter().filter(|(name, _)| !PROGRAMS.contains(&name.as_str())) {
        assert_eq!(forbidden_imports(name, text), NO_FOLDERS, "src/{name}");
    }

    // A row allows only rows before it, so that there is no cycle.
    for (row, (folder, allowed)) in FOLDERS.iter().enumerate() {
        let is_before = |name: &&str| FOLDERS[..row].iter().any(|(before, _)| before == name);
        assert!(allowed.iter().all(is_before), "{folder} may import a later folder");
    }
}

#[test]
fn unsafe_code_is_forbidden() {
    let forbids = |text: &str| code(text).contains("\n#![forbid(unsafe_code)]\n");
    assert!(!forbids("\n// #![forbid(unsafe_code)]\n") && !forbids("\n#![deny(unsafe_code)]\n"));

    for name in PROGRAMS.into_iter().chain(["lib.rs"]) {
        assert!(forbids(&sources()[name]), "{name}");
    }
}

/// A panic is caught where its thread starts. With `abort` it would end the process, and the
/// node's copy of the map would be lost.
#[test]
fn panics_unwind_in_every_profile() {
    let manifest = include_str!("../../Cargo.toml");
    let strategies: Vec<&str> = manifest.lines().filter(|line| line.starts_with("panic")).collect();
    assert_eq!(strategies, ["panic = \"unwind\""]);
}

/// On armv7, `SystemTime::now` panics from January 2038 on.
#[test]
fn the_wall_clock_is_read_in_one_place() {
    let reads_clock = |text: &str| code(without_tests(text)).contains("SystemTime::now");
    let sources = sources();
    let readers: Vec<&String> =
        sources.keys().filter(|name| reads_clock(&sources[*name])).collect();
    assert_eq!(readers, ["sys/clock.rs"]);
}
