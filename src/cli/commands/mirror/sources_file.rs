//! The file from which the next mirror learns [which map each file has come from](KeySources).
//!
//! Changes are appended, so that one costs the same in a folder of any size. The file lies in a
//! subfolder, where writing it wakes no program that watches the mirror's folder.

use super::tree::FileMode;
use crate::cli::commands::key_sources::KeySources;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

const FOLDER: &str = "..mirror-keys";
const LIST: &str = "sources";
const NEXT_LIST: &str = "next";

/// The file is written anew once it has doubled, and has grown by this much more.
const SLACK_BYTES: usize = 4096;

pub struct SourcesFile {
    folder: PathBuf,
    mode: FileMode,
    /// How much may still be appended. It is 0 while the file may be incomplete.
    spare_bytes: usize,
    has_failed: bool,
}

impl SourcesFile {
    pub fn open(mirror_folder: &Path, mode: FileMode) -> io::Result<(Self, KeySources)> {
        let folder = mirror_folder.join(FOLDER);
        let bytes = match fs::read(folder.join(LIST)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes?,
        };

        let sources = KeySources::parse(&String::from_utf8_lossy(&bytes));
        Ok((Self { folder, mode, spare_bytes: 0, has_failed: false }, sources))
    }

    /// A failure is only retried, since a full volume must not keep the mirror from removing files.
    pub fn save(&mut self, sources: &mut KeySources) {
        let lines = sources.take_new_lines();
        if lines.is_empty() && !self.has_failed {
            return;
        }

        if lines.len() < self.spare_bytes && self.append(&lines).is_ok() {
            self.spare_bytes -= lines.len();
            return;
        }

        let text = sources.all_lines();
        self.has_failed = self.replace(&text).is_err();
        self.spare_bytes = if self.has_failed { 0 } else { text.len() + SLACK_BYTES };
    }

    fn append(&self, lines: &str) -> io::Result<()> {
        File::options().append(true).open(self.folder.join(LIST))?.write_all(lines.as_bytes())
    }

    fn replace(&self, text: &str) -> io::Result<()> {
        self.mode.create_folder(&self.folder)?;

        let next = self.folder.join(NEXT_LIST);
        fs::write(&next, text)?;
        self.mode.apply(&next)?;
        fs::rename(next, self.folder.join(LIST))
    }
}
