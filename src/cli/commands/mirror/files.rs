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

const BLOCKED: &str = "other keys need its name for their folder";

pub struct Files<'a> {
    folder: Folder,
    path: &'a Path,
    prefix: &'a str,
    /// The names of present keys that have no file. The user has been warned of each.
    skipped: BTreeSet<String>,
}

impl<'a> Files<'a> {
    /// Also returns the keys for which the folder has files already.
    pub fn open(path: &'a Path, prefix: &'a str) -> CommandResult<(Self, BTreeSet<String>)> {
        let folder = Folder::open(path).map_err(|error| unusable(path, error))?;
        let names = folder.staged().names().map_err(|error| unusable(path, error))?;

        let keys = names.iter().map(|name| format!("{prefix}{name}")).collect();
        Ok((Self { folder, path, prefix, skipped: BTreeSet::new() }, keys))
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
        staged.map_err(|error| unusable(self.path, error))
    }

    /// The keys that a folder no longer keeps from being files. The caller has to stage them again.
    pub fn unblocked_keys(&self) -> Vec<String> {
        let names = self.skipped.iter().filter(|name| self.obstacle(name).is_none());
        names.map(|name| format!("{}{name}", self.prefix)).collect()
    }

    /// Returns whether a file has changed.
    pub fn publish(&mut self) -> CommandResult<bool> {
        self.folder.publish().map_err(|error| unusable(self.path, error))
    }

    fn stage_value(&mut self, name: &str, value: &[u8]) -> io::Result<()> {
        if let Some(why) = self.obstacle(name) {
            self.skip(name, why);
            return Ok(());
        }

        if let Some(file) = parents(name).find(|parent| self.folder.staged().has_file(parent)) {
            self.folder.stage(file, None)?;
            self.skip(file, BLOCKED);
        }

        self.skipped.remove(name);
        self.folder.stage(name, Some(value))
    }

    fn stage_absence(&mut self, name: &str) -> io::Result<()> {
        self.skipped.remove(name);
        if fault(name).is_some() { Ok(()) } else { self.folder.stage(name, None) }
    }

    fn obstacle(&self, name: &str) -> Option<&'static str> {
        fault(name).or_else(|| self.folder.staged().has_folder(name).then_some(BLOCKED))
    }

    fn skip(&mut self, name: &str, why: &str) {
        let is_new = self.skipped.insert(name.to_owned());
        if is_new {
            note(&format!("{:?} gets no file: {why}", format!("{}{name}", self.prefix)));
        }
    }
}

fn unusable(path: &Path, error: io::Error) -> CommandError {
    failed(format!("cannot mirror to {path:?}: {error}"))
}
