//! Syncs a folder, so that a new name in it survives a power cut.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

pub fn sync(folder: &Path) -> io::Result<()> {
    let Err(error) = File::open(folder)?.sync_all() else { return Ok(()) };
    match error.kind() {
        // Some network file systems cannot sync a directory.
        ErrorKind::InvalidInput | ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    }
}
