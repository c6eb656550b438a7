//! Implements [`Volume`] on the real file system: `SNAPSHOT_FILE` and the files beside it.
//!
//! A file's name here is a suffix of the snapshot's path: with `SNAPSHOT_FILE=/data/map`, the
//! name `.lock` stands for `/data/map.lock`, and the empty name for the snapshot itself.

use crate::core::disk::{FileId, Volume, WrittenFile};
use crate::sys::threads::spawn;
use crate::sys::{clock, folder};
use rustix::fs::{CWD, FlockOperation, RenameFlags, flock, renameat_with, statvfs};
use rustix::io::{Errno, retry_on_intr};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The longest chain of symbolic links that is followed, as in Linux.
const MAX_LINKS: usize = 40;

const LOCK_FILE: &str = ".lock";
const TEST_FILE: &str = ".tmp-probe";

/// The free space that is assumed if it is unknown: huge, but sums with it do not overflow.
const UNKNOWN_FREE_BYTES: u64 = u64::MAX / 2;

#[derive(Clone)]
pub struct SnapshotFolder {
    /// The path of the snapshot, after following symbolic links.
    snapshot: PathBuf,
}

impl SnapshotFolder {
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

    fn directory(&self) -> &Path {
        self.snapshot.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."))
    }

    /// The path of a regular file, or of none. NFS caches for up to a minute which file a name
    /// leads to, or that there is none, and asks the server again when the folder is opened.
    fn fresh_path(&self, name: &str) -> io::Result<PathBuf> {
        let _ = File::open(self.directory());

        let path = self.path(name);
        refuse_special_file(&path)?;
        Ok(path)
    }

    /// Tests whether a snapshot could be put in place, without writing one.
    pub fn test_writing(&mut self) -> io::Result<()> {
        refuse_special_file(&self.snapshot)?;
        // Without working locks, another pod may be making the same test.
        match self.create(TEST_FILE) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => drop(self.remove(TEST_FILE)),
        }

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
            ErrorKind::NotFound | ErrorKind::NotADirectory => {
                "create its folder, or mount a volume there"
            }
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
            "the folder belongs to user {owner}, and the sidecar runs as {user}: set fsGroup in \
             the pod's securityContext, or chown the folder (a hostPath needs chown)"
        )
    }
}

impl Volume for SnapshotFolder {
    fn open(&mut self, name: &str, offset: u64) -> io::Result<(Box<dyn Read>, FileId)> {
        let mut file = File::open(self.fresh_path(name)?)?;
        file.seek(SeekFrom::Start(offset))?;
        let id = file_id(&file.metadata()?);
        Ok((Box::new(file), id))
    }

    fn create(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>> {
        let file =
            File::options().append(true).create_new(true).mode(0o600).open(self.path(name))?;
        Ok(Box::new(file))
    }

    fn append(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>> {
        Ok(Box::new(File::options().append(true).open(self.fresh_path(name)?)?))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.fresh_path(from)?, self.fresh_path(to)?)
    }

    fn rename_to_new(&mut self, from: &str, to: &str) -> io::Result<()> {
        match renameat_with(CWD, self.path(from), CWD, self.path(to), RenameFlags::NOREPLACE) {
            Ok(()) => Ok(()),
            // NFS cannot do that in one step, and neither can old kernels or some sandboxes.
            Err(_) if self.look_up(to)?.is_none() => self.rename(from, to),
            Err(_) => Err(ErrorKind::AlreadyExists.into()),
        }
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn remove_unfinished(&mut self, untouched_for_ms: u64) {
        let Some(snapshot_name) = self.snapshot.file_name() else { return };
        let Ok(entries) = fs::read_dir(self.directory()) else { return };

        for entry in entries.flatten() {
            let name = entry.file_name();
            let suffix = name.as_encoded_bytes().strip_prefix(snapshot_name.as_encoded_bytes());
            if !suffix.is_some_and(|suffix| suffix == b".tmp" || suffix.starts_with(b".tmp-")) {
                continue;
            }

            let modified = entry.metadata().and_then(|metadata| metadata.modified());
            let age = modified.ok().and_then(|modified| clock::now().duration_since(modified).ok());
            if age.unwrap_or_default() >= Duration::from_millis(untouched_for_ms) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        File::open(self.fresh_path(name)?)?.sync_data()
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        folder::sync(self.directory())
    }

    fn look_up(&mut self, name: &str) -> io::Result<Option<FileId>> {
        // NFS answers `stat` from its cache too, unless the file has just been opened.
        let _ = self.fresh_path(name).and_then(File::open);

        match fs::metadata(self.path(name)) {
            Ok(metadata) => Ok(Some(file_id(&metadata))),
            Err(error) => match error.kind() {
                // A folder that cannot be entered shows when the pod tries to write.
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied => {
                    Ok(None)
                }
                _ => Err(error),
            },
        }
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
    fn id(&self) -> io::Result<FileId> {
        Ok(file_id(&self.metadata()?))
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync(&mut self) -> io::Result<FileId> {
        self.sync_all()?;
        self.id()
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

/// The lock that says which of the pods on a volume saves for all.
///
/// The kernel releases it when its process ends, however that happens. Safety does not rest on it:
/// on a file system without locks every pod gets it, and the pods then notice each other's files.
pub struct FileLock {
    /// Set once the lock is ours. Dropping the file releases it.
    locked: Arc<OnceLock<File>>,
}

impl FileLock {
    /// Takes the lock if it is free. Otherwise a thread waits for it, and then unparks the caller.
    pub fn request(folder: &SnapshotFolder) -> io::Result<Self> {
        let path = &folder.path(LOCK_FILE);
        let file = match File::options().append(true).create(true).mode(0o644).open(path) {
            Ok(file) => file,
            // The file may belong to another user. Except over NFS, reading is enough to lock it.
            Err(write_error) => File::open(path).map_err(|_| write_error)?,
        };

        // SMB reports a lock that is held as `EACCES`. Any other error says that there are no
        // locks.
        let attempt = retry_on_intr(|| flock(&file, FlockOperation::NonBlockingLockExclusive));
        if !matches!(attempt, Err(Errno::WOULDBLOCK | Errno::ACCESS)) {
            return Ok(Self { locked: Arc::new(OnceLock::from(file)) });
        }

        let locked = Arc::new(OnceLock::new());
        let to_set = locked.clone();
        let caller = std::thread::current();
        spawn("snapshot-lock", move || {
            let _ = retry_on_intr(|| flock(&file, FlockOperation::LockExclusive));
            let _ = to_set.set(file);
            caller.unpark();
        })?;
        Ok(Self { locked })
    }

    pub fn is_ours(&self) -> bool {
        self.locked.get().is_some()
    }
}
