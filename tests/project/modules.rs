//! Imports between the files of `src` form no cycle, and those of `core/gossip` go one way.

use crate::source::{code, sources, without_tests};
use std::collections::{BTreeMap, BTreeSet};

/// The code of each module by its path, such as `crate::core::store`.
type Modules = BTreeMap<String, String>;

fn modules<T: AsRef<str>>(files: impl IntoIterator<Item = (T, T)>) -> Modules {
    let module = |(file, text): (T, T)| {
        let path = format!("crate/{}", file.as_ref().strip_suffix(".rs")?);
        let path = path.trim_end_matches("/mod").trim_end_matches("/lib").replace('/', "::");
        Some((path, code(without_tests(text.as_ref()))))
    };
    files.into_iter().filter_map(module).collect()
}

/// The paths in a statement, with groups such as `a::{b, c}` spelled out.
fn paths(statement: &str) -> Vec<String> {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';
    let mut found = Vec::new();
    let mut groups = Vec::new();

    for piece in statement.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        if piece.ends_with("::{") {
            groups.push(word);
        } else if !word.is_empty() {
            found.push(groups.concat() + word);
        }

        if piece.ends_with('}') {
            groups.pop();
        }
    }

    found.retain(|path| path.contains("::"));
    found
}

fn is_reexport(statement: &str) -> bool {
    statement.lines().any(|line| line.starts_with("pub") && line.contains(" use "))
}

/// The module that defines what `path` names within `from`. Other crates count as `from` itself.
fn resolve(modules: &Modules, from: &str, path: &str) -> String {
    let mut module = from.to_owned();
    for segment in path.split("::") {
        let child = format!("{module}::{segment}");
        match segment {
            "crate" => module = segment.to_owned(),
            "super" => module.truncate(module.rfind("::").unwrap_or(module.len())),
            "self" => {}
            _ if modules.contains_key(&child) => module = child,
            _ => {
                return match reexported_path(&modules[&module], segment, path) {
                    Some(origin) => resolve(modules, &module, &origin),
                    None => module,
                };
            }
        }
    }
    module
}

/// The path from which `code` re-exports `name`, unless that is the path being resolved.
fn reexported_path(code: &str, name: &str, resolving: &str) -> Option<String> {
    let suffix = format!("::{name}");
    let reexports = code.split(';').filter(|statement| is_reexport(statement));
    reexports.flat_map(paths).find(|path| path != resolving && path.ends_with(&suffix))
}

/// The other modules whose items a module uses. A re-export is not a use.
fn imports_of(modules: &Modules, module: &str) -> BTreeSet<String> {
    let statements = modules[module].split(';').filter(|statement| !is_reexport(statement));
    let imported = statements.flat_map(paths).map(|path| resolve(modules, module, &path));
    imported.filter(|other| other != module).collect()
}

/// For each module, the modules that it imports.
type Imports<'a> = BTreeMap<&'a String, BTreeSet<String>>;

/// Whether a chain of imports leads from `start` to `goal`.
fn leads_to(imports: &Imports, start: &String, goal: &String) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];

    while let Some(module) = pending.pop() {
        for imported in &imports[module] {
            if reached.insert(imported) {
                pending.push(imported);
            }
        }
    }

    reached.contains(goal)
}

/// The imports that are part of a cycle.
fn cyclic_imports(modules: &Modules) -> Vec<String> {
    let imports: Imports =
        modules.keys().map(|module| (module, imports_of(modules, module))).collect();

    let mut cyclic = Vec::new();
    for (from, imported) in &imports {
        for to in imported {
            if leads_to(&imports, to, from) {
                cyclic.push(format!("{from} -> {to}"));
            }
        }
    }
    cyclic
}

#[test]
fn imports_between_files_form_no_cycle() {
    let sample = |text_of_d| {
        cyclic_imports(&modules([
            ("a/mod.rs", "mod b;\nmod c;\npub use b::{B, Other};"),
            ("a/b.rs", "use super::{c::{self, C}};"),
            ("a/c.rs", "fn f() { crate::d::g() }"),
            ("d.rs", text_of_d),
        ]))
    };
    assert_eq!(sample("use std::io; // crate::a::B"), [""; 0]);
    assert_eq!(
        sample("use crate::a::c::*;"),
        ["crate::a::c -> crate::d", "crate::d -> crate::a::c"]
    );
    assert_eq!(sample("use crate::a::B;").len(), 3, "through a re-export");

    let cyclic = cyclic_imports(&modules(sources()));
    assert!(cyclic.is_empty(), "{cyclic:#?}");
}

/// The folder or file of `core/gossip` that holds this module.
fn part_of_gossip(module: &str) -> Option<&str> {
    module.strip_prefix("crate::core::gossip::")?.split("::").next()
}

#[test]
fn the_folders_of_gossip_build_on_membership_alone() {
    let modules = modules(sources());

    for folder in ["membership", "schedule", "lifecycle"] {
        let inside = modules.keys().filter(|module| part_of_gossip(module) == Some(folder));
        let imports: Vec<String> = inside.flat_map(|module| imports_of(&modules, module)).collect();

        let parts: BTreeSet<&str> = imports.iter().filter_map(|to| part_of_gossip(to)).collect();
        assert_eq!(parts, BTreeSet::from(["membership", folder]));
    }
}
