//! The folder that `mirror` writes to. Changes are first staged in a hidden subfolder, and then
//! published to readers.
//!
//! The folder has one of two layouts. With symlinks it looks like a mounted ConfigMap, and a batch
//! of changes appears [atomically](super::generations). With plain files, the mirror replaces the
//! files one by one, each by a rename.

use super::generations::{Generations, published_number};
use super::inodes::{is_large, limit_dirty_inodes, note_files};
use super::stamp::Stamp;
use super::suspects::Suspects;
use super::tree::{FileMode, STAGED, Tree, UNFINISHED, kind_of, remove_all};
use super::visible::{Layout, Moment, Visible};
use crate::cli::commands::follow_prefix::Origin;
use crate::cli::output::note;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// An empty file that is there while files are kept whose keys the sidecar lacks.
const KEEPING: &str = "..mirror-keeping";

/// Holds the id of the sidecar that has had the keys of all files, if one has.
const SOURCE: &str = "..mirror-source";

/// Beyond this number of files, one sync of their file system is quicker than a sync of each.
const MAX_SINGLE_SYNCS: usize = 32;

/// Stands for the content of a file, since even reading a published file would wake its watchers.
type ContentHash = u64;

pub struct MirrorFolder {
    pub path: PathBuf,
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
    stamp: Stamp,
    suspects: Suspects,
    /// The folder itself. Its lock keeps other mirrors out.
    locked: File,
}

impl MirrorFolder {
    /// Creates the folder, or continues what an earlier mirror has published in it, in any layout.
    pub fn open(path: &Path, layout: Layout, mode: FileMode) -> io::Result<Self> {
        mode.create_folder(path)?;
        let locked = lock(path)?;
        let has_links = published_number(path)? > 0;
        remove_all(&path.join(UNFINISHED))?;

        let (visible, shown) = Visible::open(path, layout, mode)?;
        note_files(shown.iter());

        let mut folder = Self {
            path: path.into(),
            visible,
            generations: None,
            staged: Tree::new(path, STAGED, mode),
            files: BTreeMap::new(),
            changed: BTreeSet::new(),
            replaced: BTreeMap::new(),
            hasher: RandomState::new(),
            stamp: Stamp::read(path),
            suspects: Suspects::new(),
            locked,
        };

        match layout {
            Layout::Links => folder.continue_links(mode, &shown, has_links)?,
            Layout::PlainFiles => folder.continue_plain_files(&shown)?,
        }
        if has_links && layout == Layout::PlainFiles {
            Generations::remove(path)?;
        }
        Ok(folder)
    }

    fn continue_links(
        &mut self,
        mode: FileMode,
        shown: &[String],
        has_links: bool,
    ) -> io::Result<()> {
        warn_if_links_are_protected(&self.path)?;
        let (generations, names) = Generations::open(&self.path, mode)?;
        self.generations = Some(generations);

        if self.stamp.changed_at().is_none() {
            names.iter().for_each(|name| self.visible.tell_watchers(name));
        }

        // Putting links back is a change for readers.
        if !has_links || !names.iter().all(|name| self.visible.is_taken(name)) {
            self.stamp.remove()?;
        }

        for name in &names {
            self.adopt(name, &self.staged.path(name))?;
        }
        self.convert(shown.iter().filter(|name| !names.contains(*name)))?;

        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        self.visible.record(&names)?;
        names.iter().try_for_each(|name| self.visible.link(name, Moment::Published))
    }

    fn continue_plain_files(&mut self, shown: &[String]) -> io::Result<()> {
        self.staged.clear()?;

        let (plain, links): (Vec<_>, Vec<_>) =
            shown.iter().partition(|name| self.visible.is_own_file(name));
        for name in plain {
            self.adopt(name, &self.path.join(name))?;
        }
        self.convert(links.into_iter())
    }

    /// Takes over a file that an earlier mirror has published.
    fn adopt(&mut self, name: &str, path: &Path) -> io::Result<()> {
        self.files.insert(name.to_owned(), self.hasher.hash_one(&fs::read(path)?[..]));
        limit_dirty_inodes(path);
        Ok(())
    }

    /// Publishes anew what has these names in the other layout, and removes links that lead
    /// nowhere.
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

    pub fn will_have_content(&self, name: &str, content: &[u8]) -> bool {
        self.files.get(name) == Some(&self.hasher.hash_one(content))
    }

    pub fn will_have_folder(&self, name: &str) -> bool {
        names_within(&self.files, &format!("{name}/")).next().is_some()
    }

    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// When readers last saw a change, or now if that is unknown.
    pub fn changed_at(&self) -> Instant {
        self.stamp.changed_at().unwrap_or_else(Instant::now)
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
            (_, Some(content)) if hash != published => self.staged.write(name, content)?,
            (Some(links), Some(_)) => links.stage_unchanged(name)?,
            _ => self.staged.remove(name)?,
        }

        match hash {
            Some(hash) => self.files.insert(name.to_owned(), hash),
            None => self.files.remove(name),
        };
        let is_overwrite = staged.is_some() && hash.is_some();
        if !is_overwrite {
            note_files(self.files.keys());
        }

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
        self.sync_staged(&written)?;

        let Self { visible, stamp, .. } = self;
        visible.record(&written)?;
        if !changed.is_empty() {
            stamp.remove()?;
        }

        let changed_at = match &mut self.generations {
            Some(links) if changed.is_empty() && links.has_published() => Instant::now(),
            Some(links) => publish_links(links, visible, &written, &removed)?,
            None => publish_plain_files(&self.staged, visible, &written, &removed)?,
        };
        visible.tidy(&removed, |folder| names_within(&self.files, folder).next().is_some())?;

        // This is also the last event for a program that watches the hidden folders too, and may
        // have read the replaced tree.
        if stamp.changed_at().is_none() {
            stamp.write(changed_at);
        }
        self.changed.clear();
        self.replaced.clear();
        Ok(())
    }

    /// After a power cut, a file whose name has reached the disk before its content is empty.
    fn sync_staged(&self, names: &[&str]) -> io::Result<()> {
        if is_large() && names.len() > MAX_SINGLE_SYNCS {
            // Unlike a new descriptor, this one also gets the errors that earlier syncs have met.
            return Ok(rustix::fs::syncfs(&self.locked)?);
        }
        names.iter().try_for_each(|name| File::open(self.staged.path(name))?.sync_data())
    }

    /// Whether nothing is missing that the mirror has made, apart from its list, which this puts
    /// back. If something is missing, the folder has to be opened again.
    pub fn is_whole(&mut self) -> bool {
        let Some(suspects) = self.suspects.take(self.files.len()) else {
            let mut all_names = self.changed.clone();
            all_names.extend(self.files.keys().cloned());

            let is_whole = self.inspect(&all_names);
            self.suspects.note_all_inspected();
            return is_whole;
        };

        self.inspect(&self.names_affected_by(suspects))
    }

    /// Whether the roots, the list and the files with these names are there.
    fn inspect(&mut self, names: &BTreeSet<String>) -> bool {
        let hidden_roots = self.generations.as_ref().map(Generations::roots);
        let hidden_roots = hidden_roots.as_ref().map_or(&[][..], |roots| roots);

        // Watching comes first, so that a removal is either seen now or reported later. With plain
        // files, the staged tree has only changed names, which are always suspects.
        let staged_root = self.generations.is_some().then_some(&self.staged.root);
        for root in hidden_roots.iter().chain([&self.path]).chain(staged_root) {
            self.suspects.watch(root, names);
        }

        let has_roots = hidden_roots.iter().chain([&self.staged.root]).all(|root| root.is_dir());
        let has_list = self.visible.restore_list().is_ok();
        has_roots && has_list && names.iter().all(|name| self.has_entries_of(name, hidden_roots))
    }

    /// The names whose files somebody may have removed since the last inspection.
    fn names_affected_by(&self, suspects: Vec<String>) -> BTreeSet<String> {
        let mut names = self.changed.clone();
        for name in suspects {
            names.extend(names_within(&self.files, &format!("{name}/")).cloned());
            if self.will_have_file(&name) {
                names.insert(name);
            }
        }
        names
    }

    /// It follows no link, since that would set the link's time of access and so dirty its inode.
    fn has_entries_of(&mut self, name: &str, hidden_roots: &[PathBuf]) -> bool {
        let has_changed = self.changed.contains(name);
        let is_published = !has_changed || self.replaced.contains_key(name);
        let is_staged = self.will_have_file(name) && (has_changed || self.generations.is_some());
        let is_in = |root: &PathBuf| kind_of(&root.join(name)).is_some();

        (!is_staged || is_in(&self.staged.root))
            && (!is_published || (hidden_roots.iter().all(is_in) && self.visible.is_taken(name)))
    }

    /// What an earlier mirror has known of where the files came from.
    pub fn origin(&self) -> Origin {
        if self.path.join(KEEPING).exists() {
            return Origin::PartlyKept;
        }
        fs::read_to_string(self.path.join(SOURCE)).map_or(Origin::Unknown, Origin::Sidecar)
    }

    pub fn set_origin(&self, origin: &Origin) -> io::Result<()> {
        let [keeping, source] = [KEEPING, SOURCE].map(|name| self.path.join(name));
        remove_all(&source)?;

        match origin {
            Origin::Unknown => remove_all(&keeping),
            Origin::PartlyKept => fs::write(keeping, ""),
            Origin::Sidecar(id) => {
                // The id only saves the next mirror from keeping files, so a full volume may lack
                // it.
                let _ = fs::write(source, id);
                remove_all(&keeping)
            }
        }
    }
}

/// Returns when readers saw the change.
fn publish_links(
    links: &mut Generations,
    visible: &mut Visible,
    written: &[&str],
    removed: &[&str],
) -> io::Result<Instant> {
    written.iter().try_for_each(|name| links.send_ahead(name))?;

    // A link leads nowhere until `..data` turns, or from then on. So new and removed files appear
    // and vanish at that instant too.
    written.iter().try_for_each(|name| visible.link(name, Moment::BeforePublishing))?;
    let old_link = links.turn()?;
    removed.iter().try_for_each(|name| visible.remove(name))?;
    written.iter().try_for_each(|name| visible.link(name, Moment::Published))?;
    let changed_at = Instant::now();

    written.iter().chain(removed).for_each(|name| visible.tell_watchers(name));
    links.restage(old_link, written, removed)?;
    Ok(changed_at)
}

/// Returns when readers saw the last change.
fn publish_plain_files(
    staged: &Tree,
    visible: &mut Visible,
    written: &[&str],
    removed: &[&str],
) -> io::Result<Instant> {
    removed.iter().try_for_each(|name| visible.remove(name))?;
    for name in written {
        visible.put_file(name, &staged.path(name))?;
        staged.remove_empty_parents(name)?;
    }
    Ok(Instant::now())
}

/// `folder` ends with a slash.
fn names_within<'a>(
    files: &'a BTreeMap<String, ContentHash>,
    folder: &'a str,
) -> impl Iterator<Item = &'a String> {
    let names = files.range(folder.to_owned()..).map(|(name, _)| name);
    names.take_while(move |name| name.starts_with(folder))
}

fn lock(folder: &Path) -> io::Result<File> {
    let file = File::open(folder)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => {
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
