//! Imports between the files of `src` form no cycle.

use crate::architecture::{code, sources, without_tests};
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
                let statements = modules[&module].split(';');
                let mut reexports = statements.filter(|it| is_reexport(it)).flat_map(paths);
                let origin =
                    reexports.find(|it| it != path && it.ends_with(&format!("::{segment}")));
                return origin.map_or(module.clone(), |path| resolve(modules, &module, &path));
            }
        }
    }
    module
}

/// The imports that are part of a cycle.
fn cyclic_imports(modules: &Modules) -> Vec<String> {
    let imports_of = |module: &String| -> BTreeSet<String> {
        let used = modules[module].split(';').filter(|it| !is_reexport(it)).flat_map(paths);
        used.map(|path| resolve(modules, module, &path)).filter(|to| to != module).collect()
    };
    let imports: BTreeMap<_, _> = modules.keys().map(|it| (it, imports_of(it))).collect();
    let mut cyclic = Vec::new();
    for (from, imported) in &imports {
        for to in imported {
            let mut reached = BTreeSet::new();
            let mut pending = vec![to];
            while let Some(next) = pending.pop() {
                pending.extend(imports[next].iter().filter(|&it| reached.insert(it)));
            }
            if reached.contains(from) {
                cyclic.push(format!("{from} -> {to}"));
            }
        }
    }
    cyclic
}

#[test]
fn imports_between_files_form_no_cycle() {
    let sample = |last| {
        cyclic_imports(&modules([
            ("a/mod.rs", "mod b;\nmod c;\npub use b::{B, Other};"),
            ("a/b.rs", "use super::{c::{self, C}};"),
            ("a/c.rs", "fn f() { crate::d::g() }"),
            ("d.rs", last),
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
