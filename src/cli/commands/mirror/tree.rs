//! [`Tree`], a hidden subfolder that only the mirror writes to, and the rules for file names.
//!
//! A file's name is its key without the prefix, and is used as a path within the folder. Keys are
//! untrusted, so names such as `../x`, which would lead out of the folder, are refused.

use super::inodes::{limit_cached_inodes, limit_dirty_inodes};
use rustix::io::Errno;
use std::fs::{self, File, FileType, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// What the mirror's own entries in the folder begin with, like those of a mounted ConfigMap.
const RESERVED: &str = "..";

/// The tree that holds the next batch.
pub const STAGED: &str = "..mirror-staged";

/// Where a file, link or folder is made before it replaces another by a rename.
pub const UNFINISHED: &str = "..mirror-next";

/// Linux's limit for one part of a path.
const MAX_PART_BYTES: usize = 255;

/// Linux allows 4096 bytes for a whole path, of which the folder's own needs some.
const MAX_NAME_BYTES: usize = 1024;

/// Removing a tree takes a file descriptor for each level.
const MAX_PARTS: usize = 32;

/// The permissions of files, from `--file-mode`. Without it, the umask decides. The mode also
/// applies to the files and subfolders that are there. `DIR` gets it only when it is created.
#[derive(Clone, Copy)]
pub struct FileMode(pub Option<u32>);

impl FileMode {
    /// Gives an existing file or folder the mode. Whoever may read files may also enter folders.
    pub fn apply(self, path: &Path) -> io::Result<()> {
        let Some(mode) = self.0 else { return Ok(()) };
        let found = fs::metadata(path)?;
        let mode = if found.is_dir() { mode | 0o700 | (mode & 0o044) >> 2 } else { mode };

        // Setting the same mode again would wake watchers. The group of `fsGroup` is inherited
        // through a special bit, which stays.
        let old_mode = found.permissions().mode();
        if old_mode & 0o777 == mode {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(old_mode & !0o777 | mode))
    }

    /// Creates the folder and its parents, unless they exist.
    pub fn create_folder(self, path: &Path) -> io::Result<()> {
        if path.as_os_str().is_empty() || path.is_dir() {
            return Ok(());
        }

        path.parent().map_or(Ok(()), |parent| self.create_folder(parent))?;
        fs::create_dir_all(path)?;
        limit_dirty_inodes(path);
        self.apply(path)
    }
}

/// A tree has a subfolder only while a file or a link lies in it.
pub struct Tree {
    pub root: PathBuf,
    mode: FileMode,
}

impl Tree {
    /// The tree with this name in the user's folder. It need not exist.
    pub fn new(folder: &Path, name: &str, mode: FileMode) -> Self {
        Self { root: folder.join(name), mode }
    }

    /// Replaces whatever has the tree's name by an empty tree.
    pub fn clear(&self) -> io::Result<()> {
        remove_all(&self.root)?;
        self.mode.create_folder(&self.root)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Whether a new file can have this name without displacing a file or a folder.
    pub fn has_room_for(&self, name: &str) -> bool {
        let is_free = |path| kind_of(&self.path(path)).is_none_or(|kind| kind.is_dir());
        kind_of(&self.path(name)).is_none() && parents(name).all(is_free)
    }

    /// Makes a new file, in place of any old one.
    pub fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let path = self.make_room(name)?;
        let mode = self.mode.0.unwrap_or(0o666);
        let mut file = File::options().write(true).create_new(true).mode(mode).open(&path)?;
        limit_dirty_inodes(&path);

        file.write_all(content).and_then(|()| self.mode.apply(&path)).inspect_err(|_| {
            // A part of the file would keep a full volume full.
            let _ = self.remove(name);
        })
    }

    /// Makes a link to the file of the same name in `folder`, a path from the user's folder.
    pub fn link(&self, name: &str, folder: &str) -> io::Result<()> {
        make_link(&Path::new("..").join(link_target(name, folder)), &self.make_room(name)?)
    }

    /// Removes the file or link if there is one, and the folders that this leaves empty.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        if kind_of(&path).is_none_or(|kind| kind.is_dir()) {
            return Ok(());
        }

        fs::remove_file(path)?;
        self.remove_empty_parents(name)
    }

    pub fn remove_empty_parents(&self, name: &str) -> io::Result<()> {
        for parent in parents(name) {
            match fs::remove_dir(self.path(parent)) {
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => break,
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Renames a file to this name, in place of any old one.
    pub fn take(&self, source: &Path, name: &str) -> io::Result<()> {
        self.prepare(name)?;
        fs::rename(source, self.path(name))
    }

    fn make_room(&self, name: &str) -> io::Result<PathBuf> {
        self.prepare(name)?;
        remove_all(&self.path(name))?;
        Ok(self.path(name))
    }

    /// Makes the parents. A folder with the name itself was left empty by a mirror that was killed.
    fn prepare(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        if kind_of(&path).is_some_and(|kind| kind.is_dir()) {
            fs::remove_dir_all(path)?;
        }
        parents(name).next().map_or(Ok(()), |parent| self.mode.create_folder(&self.path(parent)))
    }
}

/// The path from the subfolder of this name to the file of the same name in `folder`.
pub fn link_target(name: &str, folder: &str) -> PathBuf {
    Path::new(&"../".repeat(parents(name).count())).join(folder).join(name)
}

pub fn make_link(target: &Path, link: &Path) -> io::Result<()> {
    limit_dirty_inodes(link);
    symlink(target, link).map_err(|error| match Errno::from_io_error(&error) {
        Some(Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS) => {
            io::Error::other(format!("cannot make a link: {error}; use --plain-files"))
        }
        _ => error,
    })
}

/// What is at the path, without following a last link.
pub fn kind_of(path: &Path) -> Option<FileType> {
    limit_cached_inodes(path);
    fs::symlink_metadata(path).ok().map(|found| found.file_type())
}

/// Removes a file, a link or a whole folder, if there is one. It follows no links.
pub fn remove_all(path: &Path) -> io::Result<()> {
    match kind_of(path) {
        Some(kind) if kind.is_dir() => fs::remove_dir_all(path),
        Some(_) => fs::remove_file(path),
        None => Ok(()),
    }
}

/// The names of the files and links under a folder, as far as keys can have them.
pub fn names_in(root: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    let mut unread_folders = vec![String::new()];
    while let Some(folder) = unread_folders.pop() {
        let entries = match fs::read_dir(root.join(&folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            // Such as `lost+found`.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && !folder.is_empty() => {
                continue;
            }
            entries => entries?,
        };
        limit_dirty_inodes(&root.join(&folder));

        for entry in entries {
            let entry = entry?;
            let name = format!("{folder}{}", entry.file_name().to_string_lossy());
            match (fault(&name), entry.file_type()?.is_dir()) {
                (Some(_), _) => {}
                (None, true) => unread_folders.push(name + "/"),
                (None, false) => names.push(name),
            }
        }
    }
    Ok(names)
}

/// Why no file can have this name, if that is so.
pub fn fault(name: &str) -> Option<&'static str> {
    let parts = || name.split('/');

    let why = if name.is_empty() {
        "nothing follows the prefix"
    } else if name.starts_with('/') {
        "a slash follows the prefix; should the prefix end with one?"
    } else if name.contains('\0') {
        "it contains NUL"
    } else if parts().any(|part| matches!(part, "" | "." | "..")) {
        "a part of its path is empty, . or .."
    } else if name.starts_with(RESERVED) {
        "names that begin with .. are reserved for the mirror"
    } else if name.len() > MAX_NAME_BYTES || parts().any(|part| part.len() > MAX_PART_BYTES) {
        "it is too long: 1024 bytes in all, and 255 for each part"
    } else if parts().count() > MAX_PARTS {
        "its path has more than 32 parts"
    } else {
        return None;
    };
    Some(why)
}

/// The folders that a name lies in, innermost first: `a/b` and `a` for `a/b/c`.
pub fn parents(name: &str) -> impl DoubleEndedIterator<Item = &str> {
    name.rmatch_indices('/').map(|(slash, _)| &name[..slash])
}
