//! A folder of files that is the mirror's alone. It has a subfolder only while a file lies in it.
//!
//! A file's name is its key without the prefix, and is a path within the folder. Anybody may have
//! written the key, so not every name is allowed.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

/// What the mirror's own entries in the folder begin with, like those of a mounted ConfigMap.
const RESERVED: &str = "..";

/// Linux's limit for one part of a path.
const MAX_PART_BYTES: usize = 255;

/// Linux allows 4096 bytes for a whole path, of which the folder's own needs some.
const MAX_NAME_BYTES: usize = 1024;

/// Walking the folder takes a file descriptor for each level.
const MAX_PARTS: usize = 32;

/// Where a file is written before it gets its name. No key can have this one.
const UNFINISHED: &str = "..unfinished";

pub struct Tree {
    pub root: PathBuf,
}

impl Tree {
    pub fn has(&self, name: &str) -> bool {
        self.root.join(name).exists()
    }

    pub fn has_file(&self, name: &str) -> bool {
        self.root.join(name).is_file()
    }

    pub fn has_folder(&self, name: &str) -> bool {
        self.root.join(name).is_dir()
    }

    /// The content of the file; `None` if there is no file of this name.
    pub fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        if self.has_file(name) { fs::read(self.root.join(name)).map(Some) } else { Ok(None) }
    }

    /// The names of all files.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        let mut unread_folders = vec![String::new()];
        while let Some(folder) = unread_folders.pop() {
            for entry in fs::read_dir(self.root.join(&folder))? {
                let entry = entry?;
                let name = format!("{folder}{}", entry.file_name().to_string_lossy());
                if entry.file_type()?.is_dir() {
                    unread_folders.push(name + "/");
                } else {
                    names.push(name);
                }
            }
        }
        Ok(names)
    }

    /// Makes a new file. An old one is never written to, since another tree may share it.
    pub fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let unfinished = self.root.join(UNFINISHED);
        if let Err(error) = fs::write(&unfinished, content) {
            // A part of the file would keep a full volume full.
            let _ = fs::remove_file(&unfinished);
            return Err(error);
        }

        self.make_parents(name)?;
        fs::rename(unfinished, self.root.join(name))
    }

    /// Shares the other tree's file of this name, or removes this tree's if the other has none.
    pub fn adopt(&self, name: &str, other: &Self) -> io::Result<()> {
        if !other.has_file(name) {
            return self.remove(name);
        }

        let path = self.root.join(name);
        if self.has_file(name) {
            fs::remove_file(&path)?;
        }
        self.make_parents(name)?;
        fs::hard_link(other.root.join(name), path)
    }

    /// Removes the file if there is one, and the folders that this leaves empty.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        if !self.has_file(name) {
            return Ok(());
        }

        fs::remove_file(self.root.join(name))?;
        for parent in parents(name) {
            match fs::remove_dir(self.root.join(parent)) {
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => break,
                result => result?,
            }
        }
        Ok(())
    }

    fn make_parents(&self, name: &str) -> io::Result<()> {
        match parents(name).next() {
            Some(parent) => fs::create_dir_all(self.root.join(parent)),
            None => Ok(()),
        }
    }
}

/// Why no file can have this name, if that is so.
pub fn fault(name: &str) -> Option<&'static str> {
    let parts = || name.split('/');

    let why = if name.is_empty() {
        "nothing follows the prefix"
    } else if name.starts_with('/') {
        "a slash follows the prefix; should the prefix end with one?"
    } else if name.contains('\0') {
        "it contains NUL"
    } else if parts().any(|part| matches!(part, "" | "." | "..")) {
        "a part of its path is empty, . or .."
    } else if name.starts_with(RESERVED) {
        "names that begin with .. are the mirror's own"
    } else if name.len() > MAX_NAME_BYTES || parts().any(|part| part.len() > MAX_PART_BYTES) {
        "it is too long: 1024 bytes in all, and 255 for each part"
    } else if parts().count() > MAX_PARTS {
        "its path has more than 32 parts"
    } else {
        return None;
    };
    Some(why)
}

/// The folders that a name lies in, innermost first: `a/b` and `a` for `a/b/c`.
pub fn parents(name: &str) -> impl Iterator<Item = &str> {
    name.rmatch_indices('/').map(|(slash, _)| &name[..slash])
}

/// The first part of a name: `a` for `a/b/c`, and for `a`.
pub fn top(name: &str) -> &str {
    name.split_once('/').map_or(name, |(top, _)| top)
}
