//! An empty file that says when readers last saw the folder change. It is absent while a batch is
//! being published, so the next mirror knows if a kill may have kept the batch from watchers.

use super::tree::remove_all;
use crate::sys::clock;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

const STAMP: &str = "..mirror-changed";

pub struct Stamp {
    path: PathBuf,
    changed_at: Option<Instant>,
}

impl Stamp {
    pub fn read(folder: &Path) -> Self {
        let path = folder.join(STAMP);
        let modified = fs::metadata(&path).and_then(|found| found.modified()).ok();
        let age = modified.and_then(|modified| clock::now().duration_since(modified).ok());
        Self { path, changed_at: age.and_then(|age| Instant::now().checked_sub(age)) }
    }

    pub fn changed_at(&self) -> Option<Instant> {
        self.changed_at
    }

    pub fn remove(&mut self) -> io::Result<()> {
        self.changed_at = None;
        remove_all(&self.path)
    }

    /// A failure costs no more than a needless reload after a restart.
    pub fn write(&mut self, changed_at: Instant) {
        self.changed_at = Some(changed_at);
        let modified = clock::now() - changed_at.elapsed();
        let _ = File::create_new(&self.path).and_then(|file| file.set_modified(modified));
    }
}
