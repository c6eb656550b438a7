//! The rules that the source keeps to, checked on the source itself.
//!
//! Each checker returns what is wrong with a text. It is tried on a small bad text first, since a
//! check that cannot fail proves nothing.

use std::collections::BTreeMap;
use std::path::Path;

/// The folders of `src` in reading order, and for each of them the others that its files may import.
///
/// Files beside the folders have rows of their own.
const FOLDERS: [(&str, &[&str]); 10] = [
    ("core", &[]),
    ("api", &["core"]),
    ("sys", &[]),
    ("config", &["core", "sys"]),
    ("node", &["core", "api", "sys", "config"]),
    ("peer", &["core", "sys", "config", "node"]),
    ("http", &["core", "api", "sys", "config", "node"]),
    ("daemon", &["core", "sys", "config", "node", "peer", "http"]),
    ("cli", &["api", "sys", "config", "daemon"]),
    ("lib", &["core", "api", "sys", "config", "node", "peer", "http", "daemon", "cli"]),
];

/// The text without its comments and the contents of its strings, where a path is no import.
pub fn code(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    let at = |index: usize| chars.get(index).copied().unwrap_or('\0');
    let mut code = String::new();
    let mut index = 0;
    while index < chars.len() {
        match at(index) {
            '/' if at(index + 1) == '/' => {
                while index < chars.len() && at(index) != '\n' {
                    index += 1;
                }
            }
            '"' => {
                code.push('"');
                index += 1;
                while index < chars.len() && at(index) != '"' {
                    index += if at(index) == '\\' { 2 } else { 1 };
                }
                code.push('"');
                index += 1;
            }
            // A character such as a quote, but not a lifetime.
            '\'' if at(index + 1) == '\\' || at(index + 2) == '\'' => {
                let end = if at(index + 1) == '\\' { index + 3 } else { index + 2 };
                code.push_str("' '");
                index = end + 1;
            }
            other => {
                code.push(other);
                index += 1;
            }
        }
    }
    code
}

/// The text up to its tests, which are at its end.
pub fn without_tests(text: &str) -> &str {
    text.split("\n#[cfg(test)]\nmod tests").next().unwrap_or_default()
}

/// The folders of this crate that a text imports.
fn named_folders(text: &str) -> Vec<String> {
    let code = code(without_tests(text));
    let mut named: Vec<String> = code
        .split("crate::")
        .skip(1)
        .map(|path| {
            let end = path.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            path[..end.unwrap_or(path.len())].to_owned()
        })
        .collect();
    named.sort();
    named.dedup();
    named
}

/// The folder that a file of `src` belongs to.
fn folder_of(file: &str) -> &str {
    let stem = file.strip_suffix(".rs").unwrap_or(file);
    FOLDERS
        .iter()
        .map(|(folder, _)| *folder)
        .filter(|folder| {
            stem == *folder || stem.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
        })
        .max_by_key(|folder| folder.len())
        .unwrap_or_else(|| panic!("src/{file} is in no folder of the table"))
}

/// The folders that a file imports although it may not.
fn check_imports(file: &str, text: &str) -> Vec<String> {
    let own = folder_of(file);
    let (_, allowed) =
        FOLDERS.iter().find(|(folder, _)| *folder == own).expect("it is in the table");
    let is_allowed = |name: &String| name == own || allowed.contains(&name.as_str());
    named_folders(text).into_iter().filter(|name| !is_allowed(name)).collect()
}

/// The files of `src` by their paths in it.
pub fn sources() -> BTreeMap<String, String> {
    fn add(folder: &Path, prefix: &str, files: &mut BTreeMap<String, String>) {
        for entry in std::fs::read_dir(folder).expect("there is src") {
            let path = entry.expect("it can be read").path();
            let name = path.file_name().expect("it has a name").to_string_lossy().into_owned();
            if path.is_dir() {
                add(&path, &format!("{prefix}{name}/"), files);
            } else {
                let text = std::fs::read_to_string(&path).expect("it is a text");
                files.insert(format!("{prefix}{name}"), text);
            }
        }
    }
    let mut files = BTreeMap::new();
    add(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "", &mut files);
    files
}

#[test]
fn code_is_told_apart_from_comments_and_strings() {
    let text = "a // b\n/// c \"d\"\nf(\"g // h \\\" i\", '\"', 'j', &'k l) // m";
    assert_eq!(code(text), "a \n\nf(\"\", ' ', ' ', &'k l) ");
    assert_eq!(without_tests("a\n#[cfg(test)]\nmod tests {\nb"), "a");
}

#[test]
fn folders_import_only_folders_before_them() {
    let bad = "use crate::core::message::Message;\nuse crate::api::{map};\nfn f() { crate::http::start() }\n// crate::cli\n#[cfg(test)]\nmod tests {\n    use crate::daemon;";
    assert_eq!(named_folders(bad), ["api", "core", "http"]);
    assert_eq!(check_imports("core/store.rs", bad), ["api", "http"]);
    assert_eq!(check_imports("api/json.rs", bad), ["http"]);
    assert_eq!(check_imports("http/server.rs", bad), [""; 0]);
    for (name, text) in sources().iter().filter(|(name, _)| *name != "main.rs") {
        assert_eq!(check_imports(name, text), [""; 0], "src/{name}");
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
    for name in ["lib", "main"] {
        assert!(forbids(&sources()[&format!("{name}.rs")]), "{name}.rs");
    }
}

/// A panic is caught where its thread starts. With `abort` it would end the process, and its copy of the map.
#[test]
fn panics_unwind_in_every_profile() {
    let manifest = include_str!("../../Cargo.toml");
    let strategies: Vec<&str> = manifest.lines().filter(|line| line.starts_with("panic")).collect();
    assert_eq!(strategies, ["panic = \"unwind\""]);
}
