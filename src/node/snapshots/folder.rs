//! The real files behind [`Volume`]: `SNAPSHOT_FILE` and the files beside it.
//!
//! A file's *name* here is a suffix of the snapshot's path: with `SNAPSHOT_FILE=/data/map`, the
//! name `.lock` stands for `/data/map.lock`, and the empty name for the snapshot itself.

use crate::core::disk::{FileId, Volume, WrittenFile};
use rustix::fs::{FlockOperation, flock, statvfs};
use rustix::io::Errno;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The longest chain of symbolic links that is followed, as in Linux.
const MAX_LINKS: usize = 40;

const LOCK_FILE: &str = ".lock";
const TEST_FILE: &str = ".tmp-probe";

/// The free space that is assumed if it is unknown: huge, but sums with it do not overflow.
const UNKNOWN_FREE_BYTES: u64 = u64::MAX / 2;

pub struct Folder {
    /// The path of the snapshot, after following symbolic links.
    snapshot: PathBuf,
}

/// The lock that lets only one of the pods on a volume write the files.
pub enum FileLock {
    /// This process may write until the file is dropped. The kernel releases the lock when the
    /// process ends, however that happens.
    Held {
        _file: File,
    },
    HeldByAnother,
}

impl Folder {
    pub fn of(snapshot_file: &Path) -> Self {
        let mut snapshot = snapshot_file.to_owned();
        for _ in 0..MAX_LINKS {
            let Ok(target) = fs::read_link(&snapshot) else { break };
            // A relative target starts at the link's folder. An absolute one replaces the path.
            snapshot.set_file_name("");
            snapshot.push(target);
        }
        Self { snapshot }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        let mut path = self.snapshot.as_os_str().to_owned();
        path.push(name);
        path.into()
    }

    fn directory(&self) -> PathBuf {
        self.snapshot.with_file_name(".")
    }

    pub fn try_lock(&self) -> io::Result<FileLock> {
        self.lock(FlockOperation::NonBlockingLockExclusive)
    }

    pub fn wait_for_lock(&self) -> io::Result<FileLock> {
        self.lock(FlockOperation::LockExclusive)
    }

    fn lock(&self, operation: FlockOperation) -> io::Result<FileLock> {
        let path = self.path(LOCK_FILE);
        let file = match File::options().append(true).create(true).mode(0o644).open(&path) {
            Ok(file) => file,
            // The file may belong to another user. Except over NFS, reading is enough to lock it.
            Err(write_error) => File::open(&path).map_err(|_| write_error)?,
        };

        loop {
            match flock(&file, operation) {
                Err(Errno::INTR) => continue,
                Err(Errno::WOULDBLOCK) => return Ok(FileLock::HeldByAnother),
                Ok(()) => return Ok(FileLock::Held { _file: file }),
                // The file system has no locks, so every pod acts as the holder. The pods replace
                // each other's files, but each file is whole.
                Err(_) => return Ok(FileLock::Held { _file: file }),
            }
        }
    }

    /// Removes the unfinished snapshots that crashes have left.
    pub fn remove_leftovers(&self) {
        let Some(snapshot_name) = self.snapshot.file_name() else { return };
        let Ok(entries) = fs::read_dir(self.directory()) else { return };

        for entry in entries.flatten() {
            let name = entry.file_name();
            let suffix = name.as_encoded_bytes().strip_prefix(snapshot_name.as_encoded_bytes());
            if suffix.is_some_and(|suffix| suffix == b".tmp" || suffix.starts_with(b".tmp-")) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    /// Tests whether a snapshot could be put in place, without writing one.
    pub fn test_writing(&mut self) -> io::Result<()> {
        refuse_special_file(&self.snapshot)?;
        self.create(TEST_FILE)?;
        self.remove(TEST_FILE)?;

        // A snapshot that is itself a mount point cannot be replaced. A hard link to it fails too,
        // so trying one detects that case without touching the snapshot.
        let linked = fs::hard_link(&self.snapshot, self.path(TEST_FILE));
        let _ = self.remove(TEST_FILE);
        match linked {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => Err(Errno::BUSY.into()),
            _ => Ok(()),
        }
    }

    /// Tells the user what to do about a failed write.
    pub fn advice(&self, error: &io::Error) -> String {
        let advice = match error.kind() {
            ErrorKind::PermissionDenied => return self.advice_on_permissions(),
            ErrorKind::NotFound | ErrorKind::NotADirectory => "mount a volume at its folder",
            ErrorKind::ReadOnlyFilesystem => "mount a volume at its folder, without readOnly",
            ErrorKind::ResourceBusy => "mount its folder, and not the file itself",
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                "a new snapshot must fit beside the old files: free some space, or enlarge the volume"
            }
            ErrorKind::IsADirectory => "SNAPSHOT_FILE must name a file within the volume",
            _ => "check the volume",
        };
        advice.to_owned()
    }

    fn advice_on_permissions(&self) -> String {
        let owner = fs::metadata(self.directory()).map_or(0, |directory| directory.uid());
        let user = rustix::process::geteuid().as_raw();
        format!(
            "the folder belongs to user {owner}, and the sidecar runs as {user}: \
             set fsGroup in the pod's securityContext, or chown the folder, as a hostPath needs"
        )
    }
}

impl Volume for Folder {
    fn open(&mut self, name: &str) -> io::Result<(Box<dyn Read>, FileId)> {
        let path = self.path(name);
        refuse_special_file(&path)?;

        let file = File::open(path)?;
        let id = file_id(&file.metadata()?);
        Ok((Box::new(file), id))
    }

    fn create(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>> {
        // Only a new file is sure to have our permissions, and not to be a symbolic link.
        let _ = self.remove(name);
        let file =
            File::options().write(true).create_new(true).mode(0o600).open(self.path(name))?;
        Ok(Box::new(file))
    }

    fn extend(&mut self, name: &str, length: u64) -> io::Result<Box<dyn WrittenFile>> {
        let mut file = File::options().write(true).open(self.path(name))?;
        if file.metadata()?.len() != length {
            file.set_len(length)?;
        }

        file.seek(SeekFrom::Start(length))?;
        Ok(Box::new(file))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let from = self.path(from);
        let to = self.path(to);
        refuse_special_file(&from)?;
        refuse_special_file(&to)?;

        fs::rename(from, to)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        let Err(error) = File::open(self.directory())?.sync_all() else { return Ok(()) };
        match error.kind() {
            // Some network file systems cannot sync a directory.
            ErrorKind::InvalidInput | ErrorKind::Unsupported => Ok(()),
            _ => Err(error),
        }
    }

    fn identify(&mut self, name: &str) -> Option<FileId> {
        let metadata = fs::metadata(self.path(name)).ok()?;
        Some(file_id(&metadata))
    }

    fn free_bytes(&mut self) -> u64 {
        match statvfs(self.directory()) {
            // A file system that does not count its blocks reports a total of zero.
            Ok(volume) if volume.f_blocks > 0 => volume.f_bavail.saturating_mul(volume.f_frsize),
            _ => UNKNOWN_FREE_BYTES,
        }
    }
}

impl WrittenFile for File {
    fn sync(&mut self) -> io::Result<FileId> {
        self.sync_all()?;
        Ok(file_id(&self.metadata()?))
    }
}

fn file_id(file: &Metadata) -> FileId {
    // The time is only compared for equality, so XOR combines its parts as well as a sum would.
    let modified_ns = (file.mtime() as u64).wrapping_mul(1_000_000_000) ^ file.mtime_nsec() as u64;
    FileId { inode: file.ino(), bytes: file.len(), modified_ns }
}

/// Fails if a directory or a device is at the path. That is a mistake in the settings, and whatever
/// is there must be left alone.
fn refuse_special_file(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(found) if !found.is_file() => {
            Err(io::Error::new(ErrorKind::IsADirectory, "it is not a regular file"))
        }
        _ => Ok(()),
    }
}
