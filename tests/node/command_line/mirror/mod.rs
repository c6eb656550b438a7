//! `mirror`, seen as a program sees it that reads the folder.

mod batches;
mod ownership;
mod model;

use super::Scratch;
use super::running::Running;
use crate::support::{FORM, Node, encode, eventually, same};
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

const PREFIX: &str = "files/";

/// The content of each file, by its path within the folder.
type Contents = BTreeMap<String, Vec<u8>>;

fn start_mirror(node: &Node, folder: &Scratch, options: &[&str]) -> Running {
    Running::start(node, &[&["mirror", PREFIX, &folder.path], options].concat())
}

fn contents<V: AsRef<[u8]>>(files: &[(&str, V)]) -> Contents {
    files.iter().map(|(name, value)| (name.to_string(), value.as_ref().to_vec())).collect()
}

/// Writes the keys for these files with one request.
fn write_together(node: &Node, files: &Contents) {
    let field = |(name, value): (&String, &Vec<u8>)| {
        format!("{}={}", encode(format!("{PREFIX}{name}").as_bytes()), encode(value))
    };
    let form = files.iter().map(field).collect::<Vec<_>>().join("&");
    assert_eq!(node.client().request("POST", "/map", &FORM, form.as_bytes()).status, 204);
}

fn delete(node: &Node, name: &str) {
    let target = format!("/map?k={}", encode(format!("{PREFIX}{name}").as_bytes()));
    assert_eq!(node.request("DELETE", &target, b"").status, 204, "{name:?}");
}

/// Reads all files, through links. A dead link is an error, and an empty folder counts as a file.
fn read_folder(folder: &Path) -> io::Result<Contents> {
    let mut found = Contents::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name().into_string().unwrap();
        let path = folder.join(&name);
        if name == "..data" || name.starts_with("..mirror-") {
            continue;
        }

        if path.is_dir() {
            let inner = read_folder(&path)?;
            found.extend(inner.is_empty().then(|| (format!("{name}/"), Vec::new())));
            found.extend(inner.into_iter().map(|(rest, value)| (format!("{name}/{rest}"), value)));
        } else {
            found.insert(name, fs::read(path)?);
        }
    }
    Ok(found)
}

#[track_caller]
fn wait_for_files(folder: &Scratch, wanted: &Contents) {
    eventually("the folder has the files", || {
        let found = read_folder(folder.path.as_ref()).map_err(|error| error.to_string())?;
        same(&found, wanted)
    });
}
