//! Turns keys into the files of a folder, and warns of those that cannot be one.
//!
//! The keys `a` and `a/b` cannot both be files. The folder wins, whichever came first: otherwise
//! one key could hide any number of others.

use super::folder::Folder;
use super::names::{fault, parents};
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::output::note;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

pub struct Files<'a> {
    folder: Folder,
    path: &'a Path,
    prefix: &'a str,
    /// The names of present keys that have no file.
    skipped: BTreeSet<String>,
    /// Those of them of which the user has been warned.
    warned_of: BTreeSet<String>,
}

impl<'a> Files<'a> {
    /// Also returns the keys for which the folder has files already.
    pub fn open(path: &'a Path, prefix: &'a str) -> CommandResult<(Self, BTreeSet<String>)> {
        let (folder, names) = Folder::open(path).map_err(|error| unusable(path, error))?;
        let files =
            Self { folder, path, prefix, skipped: BTreeSet::new(), warned_of: BTreeSet::new() };

        let keys = names.iter().map(|name| files.key_of(name)).collect();
        Ok((files, keys))
    }

    /// Stages the key's value, or with `None` its absence.
    pub fn stage(&mut self, key: &str, value: Option<&[u8]>) -> CommandResult {
        let Some(name) = key.strip_prefix(self.prefix) else {
            return Err(failed(format!("the sidecar has sent {key:?}, which lacks the prefix")));
        };

        let staged = match value {
            Some(value) => self.stage_value(name, value),
            None => self.stage_absence(name),
        };
        staged.map_err(|error| unusable(&self.path.join(name), error))
    }

    /// The keys that a folder no longer keeps from being files. The caller has to stage them again.
    pub fn unblocked_keys(&self) -> Vec<String> {
        let names = self.skipped.iter().filter(|name| self.obstacle(name).is_none());
        names.map(|name| self.key_of(name)).collect()
    }

    /// Returns whether a file has changed.
    pub fn publish(&mut self) -> CommandResult<bool> {
        // Only now, since a later change in the batch may have made room for a key.
        for name in self.skipped.difference(&self.warned_of) {
            let why = self.obstacle(name).unwrap_or_default();
            note(&format!("{:?} gets no file: {why}", self.key_of(name)));
        }
        self.warned_of.clone_from(&self.skipped);

        self.folder.publish().map_err(|error| unusable(self.path, error))
    }

    fn stage_value(&mut self, name: &str, value: &[u8]) -> io::Result<()> {
        if self.obstacle(name).is_some() {
            self.skipped.insert(name.to_owned());
            return Ok(());
        }

        if let Some(file) = parents(name).find(|parent| self.folder.staged().has_file(parent)) {
            self.folder.stage(file, None)?;
            self.skipped.insert(file.to_owned());
        }

        self.skipped.remove(name);
        self.folder.stage(name, Some(value))
    }

    fn stage_absence(&mut self, name: &str) -> io::Result<()> {
        self.skipped.remove(name);
        if fault(name).is_some() { Ok(()) } else { self.folder.stage(name, None) }
    }

    fn obstacle(&self, name: &str) -> Option<&'static str> {
        let is_folder = || self.folder.staged().has_folder(name);
        fault(name).or_else(|| is_folder().then_some("other keys need its name for their folder"))
    }

    fn key_of(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

fn unusable(path: &Path, error: io::Error) -> CommandError {
    failed(format!("cannot mirror to {path:?}: {error}"))
}
