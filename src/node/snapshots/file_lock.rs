//! The lock that says which of the pods on a volume saves for all.
//!
//! The kernel releases it when its process ends, however that happens. Safety does not rest on it:
//! on a file system without locks every pod gets it, and the pods then notice each other's files.

use crate::core::disk::VolumeLock;
use crate::sys::threads::spawn;
use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, retry_on_intr};
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

pub struct FileLock {
    /// Set once the lock is ours. Dropping the file releases it.
    locked: Arc<OnceLock<File>>,
}

impl FileLock {
    /// Takes the lock if it is free. Otherwise a thread waits for it, and then unparks the caller.
    pub fn request(path: &Path) -> io::Result<Self> {
        let file = match File::options().append(true).create(true).mode(0o644).open(path) {
            Ok(file) => file,
            // The file may belong to another user. Except over NFS, reading is enough to lock it.
            Err(write_error) => File::open(path).map_err(|_| write_error)?,
        };

        // SMB reports a lock that is held as `EACCES`. Any other error says that there are no locks.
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

    pub fn state(&self) -> VolumeLock {
        if self.locked.get().is_some() { VolumeLock::Ours } else { VolumeLock::Theirs }
    }
}
