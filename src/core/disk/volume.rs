//! What saving and restoring need of a file system, and the names of the files.

use std::io::{self, ErrorKind, Read, Write};

/// The folder of `SNAPSHOT_FILE`. The name of a file is the suffix that it adds to that setting:
/// `""` for the snapshot, `".journal"` for the journal.
///
/// A power cut may undo any write to a file since that file was last synced. It may also undo any
/// creation, renaming or removal since the folder was last synced.
pub trait Volume {
    fn open(&mut self, name: &str) -> io::Result<(Box<dyn Read>, FileId)>;

    /// Creates an empty file, which replaces any file of that name.
    fn create(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>>;

    /// Cuts a file to its first `length` bytes, and opens it for appending.
    fn extend(&mut self, name: &str, length: u64) -> io::Result<Box<dyn WrittenFile>>;

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&mut self, name: &str) -> io::Result<()>;

    fn sync_folder(&mut self) -> io::Result<()>;

    /// `None` if there is no such file.
    fn identify(&mut self, name: &str) -> Option<FileId>;

    fn free_bytes(&mut self) -> u64;
}

/// A file that is open for writing.
pub trait WrittenFile: Write {
    /// Returns once everything is on the disk.
    fn sync(&mut self) -> io::Result<FileId>;
}

/// Identifies one state of a file: the id changes when the file is replaced or written to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileId {
    pub inode: u64,
    pub bytes: u64,
    pub modified_ns: u64,
}

/// The name of the snapshot that is in use.
pub const CURRENT: &str = "";

/// The journal of a new snapshot is begun under this name. It replaces the old journal once the new
/// snapshot is in place.
pub(super) const NEXT_JOURNAL: &str = ".journal-next";

/// The name of the journal beside a snapshot.
pub(super) fn journal_of(snapshot: &str) -> String {
    format!("{snapshot}.journal")
}

/// Renames [`NEXT_JOURNAL`] to the current journal.
pub(super) fn put_new_journal_in_place(volume: &mut dyn Volume) -> io::Result<()> {
    volume.rename(NEXT_JOURNAL, &journal_of(CURRENT))?;

    // Without this sync a power cut could undo the renaming. Later batches would then be in a file
    // that the next rewrite overwrites.
    volume.sync_folder()
}

/// Turns the error for a missing file into `None`.
pub(super) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
