//! The hidden symlinks and folders through which the mirror changes many files atomically:
//!
//! ```text
//! app.conf -> ..data/app.conf                                 what the program opens
//! ..data -> ..mirror-7
//! ..mirror-7/app.conf -> ../..mirror-files/app.conf           the published tree
//! ..mirror-staged/app.conf -> ../..mirror-files/app.conf      the staged tree
//! ..mirror-files/app.conf                                     the file's home
//! ```
//!
//! The published and the staged tree link to the same real file, in the file's *home*. So the work
//! for a batch grows only with the files that change, and staging touches no published file. The
//! mirror writes a new version of a file into the staged tree, in place of the link. To publish,
//! the mirror points `..data` at the staged tree, and then moves the new version to its home. So a
//! file's real path stays the same, which matters to programs that cache resolved paths. The
//! exception is some 20 ms after each change of the file. PHP can cache the other path for two
//! minutes if it looks just then, which only plain files rule out.
//!
//! The link `..data` alone decides which tree is published. [`Generations::open`] rebuilds
//! everything else from that link, so the process may be killed at any moment.

use super::inodes::{limit_dirty_inodes, note_files};
use super::tree::{
    FileMode, STAGED, Tree, UNFINISHED, kind_of, link_target, make_link, names_in, parents,
    remove_all,
};
use rustix::fs::{Mode, OFlags};
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub const DATA: &str = "..data";

const HOME: &str = "..mirror-files";

/// The name of a published tree, before its number.
const TREE: &str = "..mirror-";

/// How long a replaced tree stays, for readers who have followed the old link a moment ago.
const READERS_GRACE: Duration = Duration::from_millis(20);

pub struct Generations {
    folder: PathBuf,
    mode: FileMode,
    /// The number of the published tree. It is 0 while that is empty and has no link.
    number: u64,
    home: Tree,
    staged: Tree,
}

/// The link that `..data` was before. While it is open it is not freed: ext4 blanks a link when it
/// frees it, even under a reader.
pub struct OldLink {
    _open: Option<OwnedFd>,
}

impl Generations {
    /// Continues what an earlier mirror has published. Also returns the names of its files.
    pub fn open(folder: &Path, mode: FileMode) -> io::Result<(Self, BTreeSet<String>)> {
        let linked = published_number(folder)?;
        let number =
            if linked > 0 { linked } else { trees_in(folder)?.into_iter().max().unwrap_or(0) };
        let this = Self {
            folder: folder.into(),
            mode,
            number,
            home: Tree::new(folder, HOME, mode),
            staged: Tree::new(folder, STAGED, mode),
        };
        if number != linked {
            // Somebody has removed the link, and the files may be the only copy.
            this.replace_by_link(&folder.join(DATA), Path::new(&tree_name(number)))?;
        }

        // A replaced tree would show files of two batches once the new ones move home.
        remove_trees_except(folder, Some(number))?;
        let published = this.published();
        this.staged.clear()?;

        let found = names_in(&published.root)?;
        note_files(found.iter());

        let mut names = BTreeSet::new();
        for name in found {
            limit_dirty_inodes(&published.root);
            if published.path(&name).is_file() {
                names.insert(name);
            } else {
                published.remove(&name)?;
            }
        }
        for name in names_in(&this.home.root)?.iter().filter(|name| !names.contains(*name)) {
            this.home.remove(name)?;
        }

        for tree in [&published, &this.home] {
            mode.create_folder(&tree.root)?;
            mode.apply(&tree.root)?;
        }
        for name in &names {
            // A mirror that was killed between `turn` and `restage` has left files in the tree.
            this.move_home(name)?;
            for path in parents(name).chain([name.as_str()]) {
                mode.apply(&this.home.path(path))?;
                mode.apply(&published.path(path))?;
            }
        }
        Ok((this, names))
    }

    /// Removes all that [`Generations::open`] and its callers have hidden in the folder.
    pub fn remove(folder: &Path) -> io::Result<()> {
        remove_all(&folder.join(DATA))?;
        remove_all(&folder.join(HOME))?;
        remove_trees_except(folder, None)
    }

    pub fn has_published(&self) -> bool {
        self.number > 0
    }

    /// The two folders that must have an entry for each published file: the published tree, with
    /// the symlink, and `..mirror-files`, with the file that the symlink points to.
    pub fn roots(&self) -> [PathBuf; 2] {
        let published =
            if self.has_published() { self.folder.join(DATA) } else { self.published().root };
        [published, self.home.root.clone()]
    }

    /// Moves a staged file home before it is published, unless that would displace a published
    /// file. A program may resolve the name of a new file the moment that the file appears.
    pub fn send_ahead(&self, name: &str) -> io::Result<()> {
        if !self.home.has_room_for(name) {
            return Ok(());
        }

        self.home.take(&self.staged.path(name), name)?;
        self.staged.link(name, HOME)
    }

    /// Stages a published file as it is.
    pub fn stage_unchanged(&self, name: &str) -> io::Result<()> {
        self.staged.link(name, HOME)
    }

    /// Publishes the staged tree. [`Generations::restage`] has to follow.
    pub fn turn(&mut self) -> io::Result<OldLink> {
        let data = self.folder.join(DATA);
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let old_link = OldLink { _open: rustix::fs::open(&data, flags, Mode::empty()).ok() };

        self.number += 1;
        fs::rename(&self.staged.root, self.published().root)?;
        self.replace_by_link(&data, Path::new(&tree_name(self.number)))?;
        Ok(old_link)
    }

    /// Makes the replaced tree the staged one, and brings it up to date with the batch.
    pub fn restage(
        &self,
        _old_link: OldLink,
        written: &[&str],
        removed: &[&str],
    ) -> io::Result<()> {
        std::thread::sleep(READERS_GRACE);

        // A reader who still has the old name now fails, instead of getting files of two batches.
        fs::rename(self.folder.join(tree_name(self.number - 1)), &self.staged.root)?;

        // Removals go first, since a file may take the place of a folder, or the reverse.
        for name in removed {
            self.staged.remove(name)?;
            self.home.remove(name)?;
        }
        written.iter().try_for_each(|name| self.move_home(name))
    }

    /// Moves a published file home unless it is there, and links both trees to it. The file can be
    /// read throughout.
    fn move_home(&self, name: &str) -> io::Result<()> {
        let published = self.published().path(name);
        if kind_of(&published).is_some_and(|kind| kind.is_file()) {
            let unfinished = self.folder.join(UNFINISHED);
            fs::hard_link(&published, &unfinished)?;
            self.home.take(&unfinished, name)?;

            // The rename has done nothing if a killed mirror had got this far already.
            remove_all(&unfinished)?;
            self.replace_by_link(&published, &Path::new("..").join(link_target(name, HOME)))?;
        }
        self.stage_unchanged(name)
    }

    fn replace_by_link(&self, path: &Path, target: &Path) -> io::Result<()> {
        let unfinished = self.folder.join(UNFINISHED);
        make_link(target, &unfinished)?;
        fs::rename(unfinished, path)
    }

    fn published(&self) -> Tree {
        Tree::new(&self.folder, &tree_name(self.number), self.mode)
    }
}

fn tree_name(number: u64) -> String {
    format!("{TREE}{number}")
}

fn number_of(tree_name: &str) -> Option<u64> {
    // No mirror gets beyond half the range, which leaves room to count on.
    let number: i64 = tree_name.strip_prefix(TREE)?.parse().ok()?;
    number.try_into().ok()
}

/// The number of the tree that `..data` leads to; 0 if there is no such link.
pub fn published_number(folder: &Path) -> io::Result<u64> {
    match fs::read_link(folder.join(DATA)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        link => link.ok().and_then(|target| number_of(target.to_str()?)).ok_or_else(|| {
            io::Error::other("it has a ..data that no mirror made; is it a mounted ConfigMap?")
        }),
    }
}

/// The numbers of the trees in the folder.
fn trees_in(folder: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder)? {
        numbers.extend(entry?.file_name().to_str().and_then(number_of));
    }
    Ok(numbers)
}

fn remove_trees_except(folder: &Path, kept: Option<u64>) -> io::Result<()> {
    let mut others = trees_in(folder)?.into_iter().filter(|&number| Some(number) != kept);
    others.try_for_each(|number| remove_all(&folder.join(tree_name(number))))
}
