//! The file system interface that saving and restoring use, and the names of the files.

use std::io::{self, ErrorKind, Read, Write};

/// The folder of `SNAPSHOT_FILE`. The name of a file is the suffix that it adds to that setting:
/// `""` for the snapshot, `".journal"` for the journal.
///
/// Each call sees what other machines have done before it, and not a cached state.
///
/// A power cut may undo any write to a file since that file was last synced. It may also undo any
/// creation, renaming or removal since the folder was last synced.
pub trait Volume {
    /// Opens a file for reading, from the byte at `offset` on.
    fn open(&mut self, name: &str, offset: u64) -> io::Result<(Box<dyn Read>, FileId)>;

    /// Creates an empty file. Fails with [`ErrorKind::AlreadyExists`] if the name is taken.
    fn create(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>>;

    /// Opens a file so that each write goes to its end, wherever that is by then.
    fn append(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>>;

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Like [`Self::rename`], but fails with [`ErrorKind::AlreadyExists`] if `to` is taken.
    fn rename_to_new(&mut self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Tries to remove the unfinished snapshots that nobody has written to for this long.
    fn remove_unfinished(&mut self, untouched_for_ms: u64);

    /// Returns once everything is on the disk that any process has written to the file.
    fn sync(&mut self, name: &str) -> io::Result<()>;

    fn sync_folder(&mut self) -> io::Result<()>;

    /// `None` if there is no such file.
    fn look_up(&mut self, name: &str) -> io::Result<Option<FileId>>;

    fn free_bytes(&mut self) -> u64;

    /// `None` also after an error, so this must not decide that a name can be overwritten.
    fn identify(&mut self, name: &str) -> Option<FileId> {
        self.look_up(name).ok().flatten()
    }

    /// False only if there certainly is no such file.
    fn may_exist(&mut self, name: &str) -> bool {
        !matches!(self.look_up(name), Ok(None))
    }
}

/// A file that is open for writing.
pub trait WrittenFile: Write {
    fn id(&self) -> io::Result<FileId>;

    /// Cuts the file to its first `length` bytes.
    fn truncate(&mut self, length: u64) -> io::Result<()>;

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

/// The name of the snapshot that the holder of the volume's lock writes.
pub const CURRENT: &str = "";

/// The names of the other snapshots that a start reads, in the order in which they are given to
/// files that are set aside.
pub(super) const ASIDE: [&str; 4] = [".aside-1", ".aside-2", ".aside-3", ".aside-4"];

/// The names that a pod may save to, in the order in which it tries them. That order is the reverse
/// of [`ASIDE`], so that a saving pod does not race for a name with a pod that sets files aside.
pub(super) const PLACES: [&str; 5] = [CURRENT, ASIDE[3], ASIDE[2], ASIDE[1], ASIDE[0]];

/// An empty file that is created before damaged files are renamed, and removed once the damage has
/// been reported. After a crash in between, nothing else would show that changes are missing.
pub(super) const DAMAGE_MARKER: &str = ".damage";

/// The first name that a snapshot can be set aside to without overwriting another.
pub(super) fn free_aside_name(volume: &mut dyn Volume) -> Option<&'static str> {
    ASIDE.into_iter().find(|name| !volume.may_exist(name))
}

/// The name of the journal beside a snapshot.
pub(super) fn journal_of(snapshot: &str) -> String {
    format!("{snapshot}.journal")
}

/// The journal of a new snapshot is begun under this name. It replaces the old journal once the new
/// snapshot is in place.
pub(super) fn next_journal_of(snapshot: &str) -> String {
    format!("{snapshot}.journal-next")
}

/// Renames the next journal of a snapshot to its journal.
pub(super) fn put_new_journal_in_place(volume: &mut dyn Volume, snapshot: &str) -> io::Result<()> {
    volume.rename(&next_journal_of(snapshot), &journal_of(snapshot))?;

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

/// The error for a file that another pod has written first.
pub(super) fn overtaken() -> io::Error {
    ErrorKind::AlreadyExists.into()
}

pub(super) fn is_overtaken(error: &io::Error) -> bool {
    error.kind() == ErrorKind::AlreadyExists
}

pub(super) fn lacks_room(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
