//! Loads `DEFAULTS_DIR`: each file's relative path is a key, and its content is the default value.
//!
//! The directory is usually a mounted ConfigMap, which the kubelet updates by swapping the symbolic
//! link `..data`. A scan may straddle the swap, so a change counts only once two scans agree.

use super::state::{Node, wall_ms};
use crate::config::Config;
use crate::core::store::{Defaults, MAX_DEFAULTS, MAX_DEFAULTS_BYTES, NoRoom};
use std::collections::BinaryHeap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The pause between the two scans that confirm a change.
const SETTLE: Duration = Duration::from_millis(100);

/// Bounds the recursion, since symbolic links may form a loop.
const MAX_DEPTH: usize = 8;

/// The most directory entries in one scan.
const MAX_NAMES: usize = 2 * MAX_DEFAULTS;

/// The most warnings that are logged for one scan.
const MAX_WARNINGS: usize = 20;

/// An unreadable directory is reported again after this many reloads: once a minute when idle.
const RELOADS_PER_REMINDER: u64 = 6;

#[derive(Clone, Default)]
pub struct DefaultsDir {
    path: PathBuf,
    /// The digest and the warnings of the scan in use.
    applied: Option<(u64, Vec<String>)>,
    /// A hash of the files' metadata in the last scan, unless a file needs another try.
    metadata: Option<u64>,
    failures_in_a_row: u64,
}

impl DefaultsDir {
    pub fn load(node: &Node, path: &Path) -> Self {
        let mut dir = Self { path: path.to_owned(), ..Self::default() };
        dir.reload(node, false);
        dir
    }

    /// Returns whether the files have changed. Timestamps are too coarse to tell quick edits apart,
    /// so they replace reading the files only when nothing has changed for a while (`is_idle`).
    pub fn reload(&mut self, node: &Node, is_idle: bool) -> bool {
        let result = self.update(node, is_idle);
        node.defaults_unreadable.store(result.is_err(), Relaxed);
        self.failures_in_a_row = if result.is_ok() { 0 } else { self.failures_in_a_row + 1 };
        if let (Err(error), 1) = (&result, self.failures_in_a_row % RELOADS_PER_REMINDER) {
            log::warn!("DEFAULTS_DIR: {} cannot be read: {error}", self.path.display());
        }
        result.unwrap_or(false)
    }

    fn update(&mut self, node: &Node, is_idle: bool) -> io::Result<bool> {
        let run = |reads_files| DirScan::run(&self.path, &node.config, reads_files);
        if is_idle && self.metadata == Some(run(false)?.metadata.finish()) {
            return Ok(false);
        }
        let mut scan = run(true)?;
        let found = (scan.defaults.digest(), std::mem::take(&mut scan.warnings));
        if self.applied.as_ref() == Some(&found) {
            self.metadata = found.1.is_empty().then(|| scan.metadata.finish());
            return Ok(false);
        }
        let (digest, warnings) = found;
        if self.applied.is_some() {
            drop(scan);
            std::thread::sleep(SETTLE);
            scan = run(true)?;
            if scan.defaults.digest() != digest || scan.warnings != warnings {
                return Ok(true);
            }
        }
        for warning in warnings.iter().take(MAX_WARNINGS) {
            log::warn!("DEFAULTS_DIR: {warning}");
        }
        if warnings.len() > MAX_WARNINGS {
            log::warn!("DEFAULTS_DIR: {} more warnings", warnings.len() - MAX_WARNINGS);
        }
        let count = scan.defaults.count();
        log::info!("{count} defaults from {}, digest {digest:016x}", self.path.display());
        // The binding delays freeing the old defaults until the store is unlocked.
        let _old = node.store().set_defaults(scan.defaults, wall_ms());
        self.applied = Some((digest, warnings));
        Ok(true)
    }
}

/// One walk over the directory.
struct DirScan<'a> {
    config: &'a Config,
    /// If false, only `metadata` is collected.
    reads_files: bool,
    defaults: Defaults,
    metadata: DefaultHasher,
    names: usize,
    warnings: Vec<String>,
}

impl<'a> DirScan<'a> {
    fn run(dir: &Path, config: &'a Config, reads_files: bool) -> io::Result<Self> {
        let (defaults, metadata, names, warnings) = Default::default();
        let mut scan = Self { config, reads_files, defaults, metadata, names, warnings };
        scan.folder(dir, "", 0).map(|()| scan)
    }

    fn folder(&mut self, dir: &Path, prefix: &str, depth: usize) -> io::Result<()> {
        let mut names = BinaryHeap::new();
        let mut has_more = false;
        for name in fs::read_dir(dir)? {
            names.push(name?.file_name());
            if self.names + names.len() > MAX_NAMES {
                // Drop the greatest name, so that all pods keep the same ones.
                names.pop();
                has_more = true;
            }
        }
        self.names += names.len();
        if has_more {
            let problem = format!("has names beyond the {MAX_NAMES} that are read in all");
            self.warnings.push(format!("{} {problem}: use fewer files", dir.display()));
        }
        for name in names.into_sorted_vec() {
            let path = dir.join(&name);
            let result = match name.to_str() {
                // The kubelet's `..data` link and its target.
                Some(name) if name.starts_with("..") => continue,
                Some(name) => self.entry(&path, &format!("{prefix}{name}"), depth),
                None => Err("its name is not UTF-8".to_owned()),
            };
            if let Err(reason) = result {
                self.warnings.push(format!("{} is left out: {reason}", path.display()));
            }
        }
        Ok(())
    }

    fn entry(&mut self, path: &Path, key: &str, depth: usize) -> Result<(), String> {
        let metadata = fs::metadata(path).map_err(|error| error.to_string())?;
        if metadata.is_dir() {
            if depth == MAX_DEPTH {
                return Err(format!("folders are read to a depth of {MAX_DEPTH}"));
            }
            let prefix = format!("{key}/");
            return self.folder(path, &prefix, depth + 1).map_err(|error| error.to_string());
        }
        // Opening a FIFO would block.
        if !metadata.is_file() {
            return Err("it is not a regular file".to_owned());
        }
        let bytes = key.len();
        let limit = self.config.max_key_bytes;
        if bytes > limit {
            return Err(format!("its key has {bytes} bytes; the limit is {limit} (MAX_KEY_BYTES)"));
        }
        let changed_at = (metadata.ctime(), metadata.ctime_nsec());
        (key, metadata.ino(), metadata.len(), changed_at).hash(&mut self.metadata);
        if !self.reads_files {
            return Ok(());
        }
        let value = self.value(path, metadata.len())?;
        if let [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = value[..] {
            let problem = "has a byte order mark, and is served as it is: save it as plain UTF-8";
            self.warnings.push(format!("{} {problem}", path.display()));
        }
        match self.defaults.insert(key, value) {
            Ok(()) => Ok(()),
            Err(NoRoom::TooMany) => Err(format!("there are {MAX_DEFAULTS} defaults already")),
            Err(NoRoom::TooLarge) => Err(format!(
                "with it all keys and values would have more than {MAX_DEFAULTS_BYTES} bytes"
            )),
        }
    }

    fn value(&self, path: &Path, bytes: u64) -> Result<Vec<u8>, String> {
        let max_bytes = self.config.max_value_bytes;
        let too_long = || format!("it has more than {max_bytes} bytes (MAX_VALUE_BYTES)");
        if bytes > max_bytes as u64 {
            return Err(too_long());
        }
        // Read no more than would fit.
        let most_bytes = max_bytes.min(self.defaults.room()) as u64;
        let mut value = Vec::with_capacity(bytes.min(most_bytes) as usize + 1);
        let file = File::open(path).map_err(|error| error.to_string())?;
        file.take(most_bytes + 1).read_to_end(&mut value).map_err(|error| error.to_string())?;
        if value.len() > max_bytes { Err(too_long()) } else { Ok(value) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::secrets::Secrets;

    #[test]
    fn an_idle_node_notices_a_change_by_metadata() {
        let path = std::env::temp_dir().join(format!("gossip-defaults-{}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        let config = Config::new(|_| None).unwrap();
        let node = Node::new(config.clone(), Secrets::load(&config).unwrap());
        let mut dir = DefaultsDir::load(&node, &path);
        for value in ["on", "off"] {
            assert!(!dir.reload(&node, true) && dir.metadata.is_some());
            fs::write(path.join("flag"), value).unwrap();
            assert!(dir.reload(&node, true));
        }
        fs::remove_dir_all(path).unwrap();
    }
}
