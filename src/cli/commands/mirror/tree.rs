//! A folder of files that is the mirror's alone. It has a subfolder only while a file lies in it.

use super::names::parents;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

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
