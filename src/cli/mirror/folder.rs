//! The folder that `mirror` writes to. Changes are first staged in a hidden subfolder, and then
//! published to readers.
//!
//! The folder has one of two layouts. With symlinks it looks like a mounted ConfigMap, and a batch
//! of changes appears [atomically](super::generations). With plain files, the mirror replaces the
//! files one by one, each by a rename.

use super::generations::{Generations, published_number};
use super::tree::{FileMode, STAGED, Tree, UNFINISHED, remove_all};
use super::visible::{Moment, Visible};
use crate::cli::output::note;
use rustix::fs::FlockOperation;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// An empty file that is there while files are kept whose keys the sidecar lacks.
const KEEPING: &str = "..mirror-keeping";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Links,
    PlainFiles,
}

/// Stands for the content of a file, since even reading a published file would wake its watchers.
type ContentHash = u64;

pub struct MirrorFolder {
    path: PathBuf,
    visible: Visible,
    /// `None` with plain files.
    generations: Option<Generations>,
    /// With plain files, the tree has only the changed ones.
    staged: Tree,
    /// The files as they will be after [`MirrorFolder::publish`].
    files: BTreeMap<String, ContentHash>,
    /// The names whose files will change.
    changed: BTreeSet<String>,
    /// What is published under those names.
    replaced: BTreeMap<String, ContentHash>,
    hasher: RandomState,
    _lock: File,
}

impl MirrorFolder {
    /// Creates the folder, or continues what an earlier mirror has published in it, in any layout.
    pub fn open(path: &Path, layout: Layout, mode: FileMode) -> io::Result<Self> {
        mode.create_folder(path)?;
        let _lock = lock(path)?;
        let has_links = published_number(path)? > 0;
        remove_all(&path.join(UNFINISHED))?;

        let (visible, shown) = Visible::open(path, mode)?;
        let mut folder = Self {
            path: path.into(),
            visible,
            generations: None,
            staged: Tree::new(path, STAGED, mode),
            files: BTreeMap::new(),
            changed: BTreeSet::new(),
            replaced: BTreeMap::new(),
            hasher: RandomState::new(),
            _lock,
        };

        match layout {
            Layout::Links => folder.continue_links(mode, &shown)?,
            Layout::PlainFiles => folder.continue_plain_files(&shown)?,
        }
        if has_links && layout == Layout::PlainFiles {
            Generations::remove(path)?;
        }
        Ok(folder)
    }

    fn continue_links(&mut self, mode: FileMode, shown: &[String]) -> io::Result<()> {
        warn_if_links_are_protected(&self.path)?;
        let (generations, names) = Generations::open(&self.path, mode)?;

        // An old tree is the only sign that watchers may have missed a batch, so it goes last.
        if generations.was_interrupted() {
            names.iter().for_each(|name| self.visible.tell_watchers(name));
        }
        generations.remove_old_trees()?;
        self.generations = Some(generations);

        for name in &names {
            let hash = self.hasher.hash_one(&fs::read(self.staged.path(name))?[..]);
            self.files.insert(name.clone(), hash);
        }
        self.convert(shown.iter().filter(|name| !names.contains(*name)))?;
        names.iter().try_for_each(|name| self.visible.link(name, Moment::Published))
    }

    fn continue_plain_files(&mut self, shown: &[String]) -> io::Result<()> {
        self.staged.clear()?;

        let (plain, links): (Vec<_>, Vec<_>) =
            shown.iter().partition(|name| self.visible.is_own_file(name));
        for name in plain {
            let hash = self.hasher.hash_one(&fs::read(self.path.join(name))?[..]);
            self.files.insert(name.clone(), hash);
        }
        self.convert(links.into_iter())
    }

    /// Publishes anew what has these names in the other layout, and removes links that lead nowhere.
    fn convert<'a>(&mut self, names: impl Iterator<Item = &'a String>) -> io::Result<()> {
        for name in names {
            let path = self.path.join(name);
            if path.is_file() {
                self.stage(name, Some(&fs::read(path)?))?;
            } else {
                self.visible.remove(name)?;
            }
        }

        if self.has_changes() { self.publish() } else { Ok(()) }
    }

    /// The names of the files that there will be.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    pub fn will_have_file(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    pub fn will_have_folder(&self, name: &str) -> bool {
        has_files_in(&self.files, name)
    }

    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Stages a file, or with `None` its removal. No staged file or folder may be in the way.
    pub fn stage(&mut self, name: &str, content: Option<&[u8]>) -> io::Result<()> {
        let hash = content.map(|content| self.hasher.hash_one(content));
        let staged = self.files.get(name).copied();
        if hash == staged {
            return Ok(());
        }

        let has_changed = self.changed.contains(name);
        let published = if has_changed { self.replaced.get(name).copied() } else { staged };
        match (&self.generations, content) {
            (Some(links), _) if published.is_none() => links.stage_new(name, content)?,
            (Some(links), _) if hash == published => links.stage_unchanged(name)?,
            (_, Some(content)) if hash != published => self.staged.write(name, content)?,
            _ => self.staged.remove(name)?,
        }

        match hash {
            Some(hash) => self.files.insert(name.to_owned(), hash),
            None => self.files.remove(name),
        };
        if hash == published {
            self.changed.remove(name);
            self.replaced.remove(name);
        } else {
            self.changed.insert(name.to_owned());
            self.replaced.extend(published.map(|hash| (name.to_owned(), hash)));
        }
        Ok(())
    }

    /// Calls `inspect` with a folder that has all files as they will be.
    pub fn show_staged<T>(&self, inspect: impl FnOnce(&Path) -> T) -> io::Result<T> {
        let is_borrowed = |name: &&str| self.generations.is_none() && !self.changed.contains(*name);
        let borrowed = || self.names().filter(is_borrowed);

        borrowed().try_for_each(|name| self.staged.link(name, ""))?;
        let result = inspect(&std::path::absolute(&self.staged.root)?);
        borrowed().try_for_each(|name| self.staged.remove(name))?;
        Ok(result)
    }

    /// Shows all that is staged to readers.
    pub fn publish(&mut self) -> io::Result<()> {
        let changed: Vec<&str> = self.changed.iter().map(String::as_str).collect();
        let (written, removed): (Vec<&str>, Vec<&str>) =
            changed.iter().partition(|name| self.files.contains_key(**name));
        let visible = &mut self.visible;

        match &mut self.generations {
            Some(links) if changed.is_empty() && links.has_published() => {}
            Some(links) => {
                // A link leads nowhere until `..data` turns, or from then on. So new and removed
                // files appear and vanish at that instant too.
                written.iter().try_for_each(|name| visible.link(name, Moment::BeforePublishing))?;
                let old_link = links.turn()?;
                removed.iter().try_for_each(|name| visible.remove(name))?;
                written.iter().try_for_each(|name| visible.link(name, Moment::Published))?;
                changed.iter().for_each(|name| visible.tell_watchers(name));

                links.restage(old_link, &changed)?;
                // A program that reads hidden folders too may have read the replaced tree.
                visible.tell_watchers(".");
            }
            None => {
                removed.iter().try_for_each(|name| visible.remove(name))?;
                for name in written {
                    visible.put_file(name, &self.staged.path(name))?;
                    self.staged.remove_empty_parents(name)?;
                }
            }
        }

        self.changed.clear();
        self.replaced.clear();
        self.visible.tidy(|folder| has_files_in(&self.files, folder))
    }

    /// Whether nothing is missing that the mirror has made. If something is, the folder has to be
    /// closed and opened again.
    pub fn is_whole(&mut self) -> bool {
        let unchanged =
            self.files.keys().map(String::as_str).filter(|name| !self.changed.contains(*name));
        let published = unchanged.chain(self.replaced.keys().map(String::as_str));

        let is_staged = |name: &&str| self.generations.is_some() || self.changed.contains(*name);
        self.staged.root.is_dir()
            && self.visible.has_all(published)
            && self.names().filter(is_staged).all(|name| self.staged.path(name).exists())
    }

    /// Leaves the next mirror what it needs to tell its own subfolders from those of others.
    pub fn close(mut self) {
        let _ = self.visible.save_again();
    }

    /// Whether an earlier mirror has kept files because the sidecar may lack their keys.
    pub fn was_keeping(&self) -> bool {
        self.path.join(KEEPING).exists()
    }

    pub fn set_keeping(&self, is_keeping: bool) -> io::Result<()> {
        match (self.was_keeping(), is_keeping) {
            (false, true) => fs::write(self.path.join(KEEPING), ""),
            (true, false) => fs::remove_file(self.path.join(KEEPING)),
            _ => Ok(()),
        }
    }
}

fn has_files_in(files: &BTreeMap<String, ContentHash>, folder: &str) -> bool {
    let start = format!("{folder}/");
    files.range(start.clone()..).next().is_some_and(|(name, _)| name.starts_with(&start))
}

fn lock(folder: &Path) -> io::Result<File> {
    let file = File::open(folder)?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            Err(io::Error::other("another mirror is using this folder"))
        }
        Err(error) => Err(error.into()),
    }
}

/// With `fs.protected_symlinks`, which most systems set, only its owner may follow a link in a
/// folder like `/tmp`, unless the folder is that user's too.
fn warn_if_links_are_protected(folder: &Path) -> io::Result<()> {
    const STICKY_AND_WRITABLE_BY_ALL: u32 = 0o1002;

    let found = fs::metadata(folder)?;
    let is_like_tmp = found.mode() & STICKY_AND_WRITABLE_BY_ALL == STICKY_AND_WRITABLE_BY_ALL;
    if is_like_tmp && found.uid() != rustix::process::geteuid().as_raw() {
        note(&format!(
            "{folder:?} is sticky, like an emptyDir in memory, so under fs.protected_symlinks other \
             users cannot follow the links there; use --plain-files, or a subfolder"
        ));
    }
    Ok(())
}
