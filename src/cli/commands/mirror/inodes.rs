//! Keeps the kernel's cache of inodes within the container's memory limit.
//!
//! The kernel charges the container for each inode that the mirror uses, about 1.5 KiB on ext4, and
//! a key has four. At the limit the kernel normally frees inodes. In two cases it cannot, and kills
//! the mirror instead:
//!
//! - An inode is *dirty*: its changes are not on the disk yet.
//! - The allocation that reaches the limit comes from within the file system (`GFP_NOFS`).

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

/// The inodes of this many files and subfolders fit into memory even if all of them are dirty.
const MAX_SMALL_ENTRIES: usize = 1000;

const MAX_DIRTY_INODES: u32 = 2000;

/// The headroom suffices for this many inodes, and for the blocks from which they are read.
const INODES_A_HEADROOM: u32 = 1000;
const HEADROOM_BYTES: usize = 4 << 20;

const TMPFS_MAGIC: u32 = 0x0102_1994;

static IS_LARGE: AtomicBool = AtomicBool::new(true);
static DIRTY_INODES: AtomicU32 = AtomicU32::new(1);
static USED_INODES: AtomicU32 = AtomicU32::new(1);

/// Tells from the names of all files whether the mirror is large.
pub fn note_files<'a>(names: impl ExactSizeIterator<Item = &'a String>) {
    let mut entries = names.len();
    let mut previous = "";
    for name in names {
        if entries > MAX_SMALL_ENTRIES {
            break;
        }

        let folders = name.match_indices('/').map(|(slash, _)| &name[..=slash]);
        entries += folders.filter(|folder| !previous.starts_with(folder)).count();
        previous = name;
    }
    IS_LARGE.store(entries > MAX_SMALL_ENTRIES, Relaxed);
}

/// Only a large mirror syncs its whole file system, since that waits for other programs' data too.
pub fn is_large() -> bool {
    IS_LARGE.load(Relaxed)
}

/// Now and then syncs the file system of a large mirror. Call this for each file, link or folder
/// that is made, and for each that is read, since reading may set the time of access.
pub fn limit_dirty_inodes(path: &Path) {
    if is_large() && DIRTY_INODES.fetch_add(1, Relaxed).is_multiple_of(MAX_DIRTY_INODES) {
        // If the disk fails, the sync of the batch says so too.
        let _ = File::open(path.parent().unwrap_or(path)).map(rustix::fs::syncfs);
    }
    limit_cached_inodes(path);
}

/// Now and then makes headroom below the limit. Call this for each path that is looked up.
pub fn limit_cached_inodes(path: &Path) {
    if USED_INODES.fetch_add(1, Relaxed).is_multiple_of(INODES_A_HEADROOM) && !is_in_memory(path) {
        // The kernel frees inodes for this allocation, and gets the memory back at once.
        drop(std::hint::black_box(vec![1u8; HEADROOM_BYTES]));
    }
}

/// The inodes of a volume in memory cannot be freed.
fn is_in_memory(path: &Path) -> bool {
    let found = path.ancestors().skip(1).find_map(|folder| rustix::fs::statfs(folder).ok());
    found.is_some_and(|found| found.f_type as u32 == TMPFS_MAGIC)
}
