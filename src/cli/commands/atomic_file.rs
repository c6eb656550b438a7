//! A file that appears whole or not at all, and that only its owner can read.

use crate::core::store::parse_hex;
use crate::sys::folder;
use rustix::fs::{AtFlags, CWD, linkat};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const OWNER_ONLY: u32 = 0o600;

/// Where a process finds its open files, even those without a name.
const OPEN_FILES: &str = "/proc/self/fd";

/// The name of an unfinished file is this, and a random number with so many hexadecimal digits.
const UNFINISHED_PREFIX: &str = ".gossip-sidecar-";
const RANDOM_DIGITS: usize = 16;

/// Until [`AtomicFile::commit`], an earlier file at its path stays as it is.
pub struct AtomicFile<'a> {
    folder: &'a Path,
    /// The name in `folder` from which the file is renamed.
    temporary: PathBuf,
    /// Whether the file gets its temporary name only when it is complete. Then even a process that
    /// is killed leaves nothing behind.
    is_unnamed: bool,
    writer: BufWriter<File>,
}

impl<'a> AtomicFile<'a> {
    pub fn create_for(path: &'a Path) -> io::Result<Self> {
        // The rename would replace a device such as /dev/null, or a link such as /dev/stdout.
        if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("it is a folder, a link or a device, not a regular file"));
        }

        let folder = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        Self::create_in(folder.unwrap_or(Path::new(".")))
    }

    pub fn create_in(folder: &'a Path) -> io::Result<Self> {
        let temporary =
            folder.join(format!("{UNFINISHED_PREFIX}{:0RANDOM_DIGITS$x}", fastrand::u64(..)));

        let unnamed = create_unnamed(folder);
        let is_unnamed = unnamed.is_some();
        let file = match unnamed {
            Some(file) => file,
            None => {
                File::options().write(true).create_new(true).mode(OWNER_ONLY).open(&temporary)?
            }
        };
        Ok(Self { folder, temporary, is_unnamed, writer: BufWriter::new(file) })
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write_all(bytes)
    }

    /// Puts the file at `path`, which is in its folder, so that it survives a power cut.
    pub fn commit(mut self, path: &Path) -> io::Result<()> {
        self.writer.flush()?;
        let file = self.writer.get_ref();
        file.sync_all()?;

        if self.is_unnamed {
            let source = format!("{OPEN_FILES}/{}", file.as_raw_fd());
            linkat(CWD, source, CWD, &self.temporary, AtFlags::SYMLINK_FOLLOW)?;
        }
        fs::rename(&self.temporary, path)?;
        folder::sync(self.folder)
    }
}

impl Drop for AtomicFile<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Only a process that is killed leaves such a file behind.
pub fn is_unfinished(name: &str) -> bool {
    name.strip_prefix(UNFINISHED_PREFIX)
        .and_then(|digits| parse_hex(digits, RANDOM_DIGITS))
        .is_some()
}

/// `None` if the file system has no such files, like NFS, or if the file could never get a name.
fn create_unnamed(folder: &Path) -> Option<File> {
    fs::metadata(OPEN_FILES).ok()?;
    File::options().write(true).custom_flags(libc::O_TMPFILE).mode(OWNER_ONLY).open(folder).ok()
}
