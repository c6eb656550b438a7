//! Turns keys into the files of a folder, and warns about keys that cannot become a file.
//!
//! The keys `a` and `a/b` cannot both be files, since `a/b` needs `a` to be a folder. `a/b` gets
//! its file, whichever key was written first. Otherwise the one key `a` could hide any number of
//! keys.

use super::folder::MirrorFolder;
use super::tree::{fault, parents};
use crate::cli::commands::follow_prefix::PrefixListener;
use crate::cli::commands::scan::JsonLine;
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::output::note;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

pub struct Files<'a> {
    pub folder: MirrorFolder,
    prefix: &'a str,
    /// The names of present keys that have no file.
    skipped: BTreeSet<String>,
    /// Those of them of which the user has been warned.
    warned_of: BTreeSet<String>,
}

impl<'a> Files<'a> {
    pub fn new(folder: MirrorFolder, prefix: &'a str) -> Self {
        Self { folder, prefix, skipped: BTreeSet::new(), warned_of: BTreeSet::new() }
    }

    /// The keys for which the folder has files.
    pub fn keys(&self) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        keys.extend(self.folder.names().map(|name| self.key_of(name)));
        keys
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
        staged.map_err(|error| unusable(&self.folder.path.join(name), error))
    }

    /// The keys that a folder no longer keeps from being files. The caller has to stage them again.
    pub fn unblocked_keys(&self) -> Vec<String> {
        let names = self.skipped.iter().filter(|name| self.obstacle(name).is_none());
        names.map(|name| self.key_of(name)).collect()
    }

    /// Call this at the end of a batch, since a later change in it may make room for a key.
    pub fn warn_of_skipped_keys(&mut self) {
        for name in self.skipped.difference(&self.warned_of) {
            let why = self.obstacle(name).unwrap_or_default();
            note(&format!("{:?} gets no file: {why}", self.key_of(name)));
        }
        self.warned_of.clone_from(&self.skipped);
    }

    fn stage_value(&mut self, name: &str, value: &[u8]) -> io::Result<()> {
        if self.obstacle(name).is_some() {
            self.skipped.insert(name.to_owned());
            return Ok(());
        }

        if let Some(file) = parents(name).find(|parent| self.folder.will_have_file(parent)) {
            self.folder.stage(file, None)?;
            self.skipped.insert(file.to_owned());
        }

        self.skipped.remove(name);
        self.folder.stage(name, Some(value))
    }

    fn stage_absence(&mut self, name: &str) -> io::Result<()> {
        self.skipped.remove(name);
        self.folder.stage(name, None)
    }

    fn obstacle(&self, name: &str) -> Option<&'static str> {
        let is_folder = || self.folder.will_have_folder(name);
        fault(name).or_else(|| is_folder().then_some("other keys need a folder of the same name"))
    }

    fn key_of(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl PrefixListener for Files<'_> {
    fn visit(&mut self, state: JsonLine) -> CommandResult {
        self.stage(&state.key, state.value.as_deref())
    }

    fn has(&self, state: &JsonLine) -> bool {
        let file = state.key.strip_prefix(self.prefix).zip(state.value.as_deref());
        file.is_some_and(|(name, value)| self.folder.will_have_content(name, value))
    }
}

pub fn unusable(path: &Path, error: io::Error) -> CommandError {
    failed(format!("cannot mirror to {path:?}: {error}"))
}
