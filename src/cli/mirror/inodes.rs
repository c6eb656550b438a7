//! Keeps the kernel's cache of inodes within the container's memory limit.
//!
//! The kernel charges the container for each inode that the mirror uses, about 1.5 KiB on ext4, and
//! a key has four. At the limit the kernel frees inodes, with two exceptions in which it kills the
//! mirror instead: it frees no *dirty* inode, whose changes are not on the disk yet, and none at
//! all if it is the file system that needs the memory.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

const MAX_DIRTY_INODES: u32 = 2000;

/// After this many uses of an inode, the mirror makes room for as many again, and their pages.
const USES_A_ROUND: u32 = 1000;
const ROOM_BYTES: usize = 4 << 20;

const TMPFS_MAGIC: u32 = 0x0102_1994;

static DIRTY_INODES: AtomicU32 = AtomicU32::new(0);
static USES: AtomicU32 = AtomicU32::new(0);

/// Call this for each file, link or folder that is made. Reading one counts too, since that may set
/// its time of access.
pub fn count_dirty_inode(path: &Path) {
    if DIRTY_INODES.fetch_add(1, Relaxed) >= MAX_DIRTY_INODES {
        // If the disk fails, the sync of the batch says so.
        let _ = sync_file_system_of(path);
    }
    count_used_inode(path);
}

pub fn count_used_inode(path: &Path) {
    if USES.fetch_add(1, Relaxed) % USES_A_ROUND == USES_A_ROUND - 1 && !is_in_memory(path) {
        // The kernel does free inodes for memory that a process asks for. That memory is then
        // released at once, and so is there for the file system.
        drop(std::hint::black_box(vec![1u8; ROOM_BYTES]));
    }
}

/// This also writes what other programs have written to that file system.
pub fn sync_file_system_of(path: &Path) -> io::Result<()> {
    DIRTY_INODES.store(0, Relaxed);
    Ok(rustix::fs::syncfs(File::open(path.parent().unwrap_or(path))?)?)
}

/// The inodes of a volume in memory cannot be freed.
fn is_in_memory(path: &Path) -> bool {
    let found = path.ancestors().skip(1).find_map(|folder| rustix::fs::statfs(folder).ok());
    found.is_some_and(|found| found.f_type as u32 == TMPFS_MAGIC)
}
