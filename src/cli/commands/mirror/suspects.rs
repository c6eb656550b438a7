//! Narrows down which files somebody may have removed, so that the mirror need not look at all.
//!
//! The kernel reports through inotify which names have come and gone in the watched folders. Those
//! names are *suspects*, whether the mirror or another program has changed them.

use super::tree::parents;
use crate::cli::output::note;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

/// Each watch holds its folder's inode in memory. A folder takes four, or one with plain files.
const MAX_WATCHES: usize = 4096;

/// inotify misses what another machine does on a network volume. So all files are suspects now and
/// then: every 10 s, or less often if there are more than a thousand.
const PAUSE_FOR_EACH_FILE: Duration = Duration::from_millis(10);

pub struct Suspects {
    /// `None` if the kernel has refused a watch, or there would be too many.
    inotify: Option<OwnedFd>,
    /// The watches in ascending order, each with what the names in its folder begin with.
    watches: Vec<(i32, String)>,
    all_inspected_at: Option<Instant>,
}

impl Suspects {
    pub fn new() -> Self {
        let inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok();
        Self { inotify, watches: Vec::new(), all_inspected_at: None }
    }

    /// Watches `root`, and those of its subfolders in which these names lie.
    pub fn watch(&mut self, root: &Path, names: &BTreeSet<String>) {
        self.watch_folder(root, String::new());

        let mut previous = "";
        for name in names {
            let folders = parents(name).map(|parent| format!("{parent}/"));
            for folder in folders.take_while(|folder| !previous.starts_with(folder)) {
                self.watch_folder(root, folder);
            }
            previous = name;
        }
    }

    fn watch_folder(&mut self, root: &Path, folder: String) {
        let Some(inotify) = &self.inotify else { return };
        let events = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;

        let watch = inotify::add_watch(inotify, root.join(&folder), events);
        match watch.map(|watch| (watch, find(&self.watches, watch))) {
            Ok((_, Ok(_))) | Err(Errno::NOENT | Errno::NOTDIR) => {}
            Ok((watch, Err(index))) if self.watches.len() < MAX_WATCHES => {
                self.watches.insert(index, (watch, folder));
            }
            _ => {
                note(
                    "the folder is too large for inotify, so all files are inspected before a reload",
                );
                self.inotify = None;
            }
        }
    }

    /// The names of the files and subfolders that have become suspects since the last call, or
    /// `None` if all of the mirror's files are.
    pub fn take(&mut self, file_count: usize) -> Option<Vec<String>> {
        let pause = PAUSE_FOR_EACH_FILE * file_count as u32;
        let is_within_pause = self.all_inspected_at.is_some_and(|at| at.elapsed() < pause);

        self.read_events().filter(|_| is_within_pause)
    }

    /// Begins the pause. Counted from the start of a slow inspection, it would be over already.
    pub fn note_all_inspected(&mut self) {
        self.all_inspected_at = Some(Instant::now());
    }

    /// `None` if events are lost.
    fn read_events(&mut self) -> Option<Vec<String>> {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(self.inotify.as_ref()?, &mut buffer);

        let mut names = Vec::new();
        while let Ok(event) = events.next() {
            // The event that says that the queue has overflowed belongs to no watch.
            let index = find(&self.watches, event.wd()).ok()?;

            if let Some(name) = event.file_name() {
                names.push(self.watches[index].1.clone() + &name.to_string_lossy());
            } else if event.events().contains(ReadFlags::IGNORED) {
                self.watches.remove(index);
            }
        }
        Some(names)
    }
}

fn find(watches: &[(i32, String)], wanted: i32) -> Result<usize, usize> {
    watches.binary_search_by_key(&wanted, |&(watch, _)| watch)
}
