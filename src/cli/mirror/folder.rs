//! The user's folder, in which many files change at one instant. It looks like a mounted ConfigMap,
//! which programs that watch files know:
//!
//! ```text
//! app.conf -> ..data/app.conf
//! ..data -> ..mirror-7
//! ..mirror-7/app.conf          the published tree
//! ..mirror-8/app.conf          the staged tree
//! ```
//!
//! Publishing turns `..data` to the staged tree. The other tree then catches up, and is staged in
//! next. Both share their unchanged files, so a batch costs what it changes.
//!
//! Only `..data` says what holds. [`MirrorFolder::open`] derives the rest from it, so the process may be
//! killed at any moment.

use super::tree::{Tree, parents, top};
use crate::cli::output::note;
use rustix::fs::{AtFlags, CWD, FlockOperation, Mode, OFlags, Timespec, Timestamps};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DATA: &str = "..data";

/// The name of a tree, before its number.
const TREE: &str = "..mirror-";

/// The link that is about to replace [`DATA`].
const NEXT_DATA: &str = "..mirror-next";

/// How long a replaced tree stays, for readers who have followed the old link a moment ago.
const READERS_GRACE: Duration = Duration::from_millis(20);

pub struct MirrorFolder {
    path: PathBuf,
    /// The number of the published tree. It is 0 while that is empty and has no link.
    generation: u64,
    published: Tree,
    staged: Tree,
    /// The names at which the two trees differ.
    changed: BTreeSet<String>,
    _lock: File,
}

impl MirrorFolder {
    /// Creates the folder, or continues what an earlier mirror has published in it. Also returns
    /// the names of the files that it has.
    pub fn open(path: &Path) -> io::Result<(Self, Vec<String>)> {
        fs::create_dir_all(path)?;
        let _lock = lock(path)?;

        let generation = published_generation(path)?;
        let published = tree(path, generation);
        let staged = tree(path, generation + 1);
        let changed = BTreeSet::new();
        let folder = Self { path: path.into(), generation, published, staged, changed, _lock };

        folder.remove_leftovers()?;
        fs::create_dir_all(&folder.published.root)?;
        fs::create_dir(&folder.staged.root)?;

        let names = folder.published.names()?;
        for name in &names {
            folder.staged.adopt(name, &folder.published)?;
        }
        folder.link_staged(&tops_of(&names))?;
        Ok((folder, names))
    }

    /// The files as they will be after [`MirrorFolder::publish`].
    pub fn staged(&self) -> &Tree {
        &self.staged
    }

    /// Stages a file, or with `None` its removal. No staged file or folder may be in the way.
    pub fn stage(&mut self, name: &str, content: Option<&[u8]>) -> io::Result<()> {
        if self.published.read(name)?.as_deref() == content {
            let had_changed = self.changed.remove(name);
            return if had_changed { self.staged.adopt(name, &self.published) } else { Ok(()) };
        }

        self.changed.insert(name.to_owned());
        match content {
            Some(content) => self.staged.write(name, content),
            None => self.staged.remove(name),
        }
    }

    /// Shows all that is staged to readers at once. Returns whether a file has changed.
    pub fn publish(&mut self) -> io::Result<bool> {
        let changed = std::mem::take(&mut self.changed);
        if changed.is_empty() && self.generation > 0 {
            return Ok(false);
        }

        // A link leads nowhere until `..data` turns, or from then on. So new and removed files
        // appear and vanish at that instant too.
        let tops = tops_of(&changed);
        self.link_staged(&tops)?;
        let _old_link = self.turn_data_link()?;
        for top in tops {
            self.remove_if_dead_link(top)?;
        }
        for name in &changed {
            self.tell_watchers(name);
        }

        std::thread::sleep(READERS_GRACE);
        self.restage(&changed)?;
        // A program that reads all subfolders may have read the replaced tree as well.
        touch(&self.path.join("."));
        Ok(!changed.is_empty())
    }

    /// Makes the links for those of the top-level names that the staged tree has.
    fn link_staged(&self, tops: &BTreeSet<&str>) -> io::Result<()> {
        for top in tops.iter().filter(|top| self.staged.has(top) && !self.is_our_link(top)) {
            let link = self.path.join(top);
            match symlink(Path::new(DATA).join(top), &link) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    note(&format!("{link:?} is not the mirror's, and stays as it is"));
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Publishes the staged tree. Returns the old link, which is not freed while it is open: ext4
    /// blanks a link when it frees it, even under a reader.
    fn turn_data_link(&mut self) -> io::Result<Option<OwnedFd>> {
        let data = self.path.join(DATA);
        let next_data = self.path.join(NEXT_DATA);
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let old_link = rustix::fs::open(&data, flags, Mode::empty()).ok();

        self.generation += 1;
        symlink(format!("{TREE}{}", self.generation), &next_data)?;
        fs::rename(next_data, data)?;
        std::mem::swap(&mut self.published, &mut self.staged);
        Ok(old_link)
    }

    /// Makes the replaced tree equal to the published one.
    fn restage(&mut self, changed: &BTreeSet<String>) -> io::Result<()> {
        // Under a new name, so that a reader who still has the old one fails instead of getting
        // files of two batches.
        let renamed = tree(&self.path, self.generation + 1);
        fs::rename(&self.staged.root, &renamed.root)?;
        self.staged = renamed;

        // Removals go first, since a file may take the place of a folder, or the reverse.
        let (kept, removed): (Vec<_>, Vec<_>) =
            changed.iter().partition(|name| self.published.has_file(name));
        for name in removed.into_iter().chain(kept) {
            self.staged.adopt(name, &self.published)?;
        }
        Ok(())
    }

    /// A program may watch for its file's name instead of `..data`, or may watch a subfolder and
    /// have looked too early. Touching the link, the file and its folders gives it an event.
    fn tell_watchers(&self, name: &str) {
        if self.is_our_link(top(name)) {
            touch(&self.path.join(top(name)));
        }
        for path in parents(name).chain([name]) {
            touch(&self.published.root.join(path));
        }
    }

    /// Removes what a killed mirror may have left: other trees, and links that lead nowhere.
    fn remove_leftovers(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };

            let is_ours = name == NEXT_DATA || generation_of(&name).is_some();
            if is_ours && entry.path() != self.published.root {
                // This does not follow links.
                fs::remove_dir_all(entry.path())?;
            } else {
                self.remove_if_dead_link(&name)?;
            }
        }
        Ok(())
    }

    fn remove_if_dead_link(&self, top: &str) -> io::Result<()> {
        if !self.published.has(top) && self.is_our_link(top) {
            fs::remove_file(self.path.join(top))?;
        }
        Ok(())
    }

    fn is_our_link(&self, top: &str) -> bool {
        fs::read_link(self.path.join(top)).is_ok_and(|target| target == Path::new(DATA).join(top))
    }
}

fn tops_of<'a>(names: impl IntoIterator<Item = &'a String>) -> BTreeSet<&'a str> {
    names.into_iter().map(|name| top(name)).collect()
}

fn tree(folder: &Path, generation: u64) -> Tree {
    Tree { root: folder.join(format!("{TREE}{generation}")) }
}

fn generation_of(tree_name: &str) -> Option<u64> {
    // No mirror gets beyond half the range, which leaves room to count on.
    let number: i64 = tree_name.strip_prefix(TREE)?.parse().ok()?;
    number.try_into().ok()
}

/// The number of the tree that `..data` leads to; 0 if there is no such link.
fn published_generation(folder: &Path) -> io::Result<u64> {
    match fs::read_link(folder.join(DATA)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        link => link.ok().and_then(|target| generation_of(target.to_str()?)).ok_or_else(|| {
            io::Error::other("it has a ..data that no mirror made; is it a mounted ConfigMap?")
        }),
    }
}

fn lock(folder: &Path) -> io::Result<File> {
    let file = File::open(folder)?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(io::Error::other("another mirror keeps it")),
        Err(error) => Err(error.into()),
    }
}

/// Sets only the time of modification, which Linux then reports to watchers as a write.
fn touch(path: &Path) {
    let times = Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_OMIT },
        last_modification: Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_NOW },
    };
    // What was removed cannot be touched, and needs no second event.
    let _ = rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW);
}
