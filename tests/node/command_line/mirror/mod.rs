//! `mirror`, seen as a program sees it that reads the folder.

mod batches;
mod watchers;
mod ownership;
mod missing_keys;
mod lost_map;
mod stored_folder;
mod hooks;
mod syncs;
pub mod disk;
mod model;

use super::Scratch;
use super::running::Running;
use crate::support::{FORM, Node, encode, eventually, same};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::{fs, io};

const PREFIX: &str = "files/";

/// The options for links, and for plain files.
const LAYOUTS: [&[&str]; 2] = [&[], &["--plain-files"]];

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

/// Reads all files, through links. A dead link is an error.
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

/// A watch on one file or folder, which stays with that inode.
struct Watch(OwnedFd);

impl Watch {
    fn on(folder: &Scratch, name: &str, events: WatchFlags) -> Self {
        let watcher = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
        inotify::add_watch(&watcher, format!("{}/{name}", folder.path), events).unwrap();
        Self(watcher)
    }

    /// The events since the last call, each with the name within a folder.
    fn events(&self) -> Vec<(String, ReadFlags)> {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(&self.0, &mut buffer);

        let mut events = Vec::new();
        while let Ok(event) = reader.next() {
            let name = event.file_name().map_or("", |name| name.to_str().unwrap());
            events.push((name.to_owned(), event.events() - ReadFlags::ISDIR));
        }
        events
    }
}
