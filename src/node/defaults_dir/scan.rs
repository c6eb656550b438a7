//! Scans `DEFAULTS_DIR` once. A file that cannot be used as a default is skipped with a warning.

use crate::config::Config;
use crate::core::store::{Defaults, MAX_DEFAULTS, MAX_DEFAULTS_BYTES, NoRoom};
use std::collections::BinaryHeap;
use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::path::Path;

/// Bounds the recursion, since symbolic links may form a loop.
const MAX_DEPTH: usize = 8;

/// The most directory entries in one scan.
const MAX_NAMES: usize = 2 * MAX_DEFAULTS;

/// The marks of UTF-8, and of UTF-16 in both byte orders.
const BYTE_ORDER_MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

pub struct DirScan<'a> {
    config: &'a Config,
    pub defaults: Defaults,
    pub warnings: Vec<String>,
    names_listed: usize,
}

impl<'a> DirScan<'a> {
    /// Fails only if `dir` itself cannot be read.
    pub fn run(dir: &Path, config: &'a Config) -> io::Result<Self> {
        let mut scan =
            Self { config, defaults: Defaults::default(), warnings: Vec::new(), names_listed: 0 };
        scan.visit_folder(dir, "", 0)?;
        Ok(scan)
    }

    fn visit_folder(&mut self, dir: &Path, key_prefix: &str, depth: usize) -> io::Result<()> {
        for name in self.list_sorted(dir)? {
            let path = dir.join(&name);
            let result = match name.to_str() {
                // The kubelet's `..data` link and its target.
                Some(name) if name.starts_with("..") => continue,
                Some(name) => self.visit_entry(&path, &format!("{key_prefix}{name}"), depth),
                None => Err(LeftOut::NameNotUtf8),
            };

            if let Err(reason) = result {
                self.warnings.push(format!("{} is left out: {reason}", path.display()));
            }
        }
        Ok(())
    }

    /// The names in `dir`, as many as [`MAX_NAMES`] still allows.
    fn list_sorted(&mut self, dir: &Path) -> io::Result<Vec<OsString>> {
        let mut names = BinaryHeap::new();
        let mut has_dropped_names = false;
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name());
            if self.names_listed + names.len() > MAX_NAMES {
                // Dropping the greatest name makes all pods keep the same ones.
                names.pop();
                has_dropped_names = true;
            }
        }
        self.names_listed += names.len();

        if has_dropped_names {
            let problem = format!(
                "is read only in part, since at most {MAX_NAMES} file names are read in total"
            );
            self.warnings.push(format!("{} {problem}: use fewer files", dir.display()));
        }
        Ok(names.into_sorted_vec())
    }

    fn visit_entry(&mut self, path: &Path, key: &str, depth: usize) -> Result<(), LeftOut> {
        let metadata = fs::metadata(path)?;
        if metadata.is_file() {
            return self.visit_file(path, key, &metadata);
        }
        // Neither a file nor a folder: perhaps a FIFO, which would block if it were opened.
        if !metadata.is_dir() {
            return Err(LeftOut::NotRegularFile);
        }
        if depth == MAX_DEPTH {
            return Err(LeftOut::TooDeep);
        }

        Ok(self.visit_folder(path, &format!("{key}/"), depth + 1)?)
    }

    fn visit_file(&mut self, path: &Path, key: &str, metadata: &Metadata) -> Result<(), LeftOut> {
        if key.len() > self.config.max_key_bytes {
            return Err(LeftOut::KeyTooLong { bytes: key.len(), limit: self.config.max_key_bytes });
        }

        let value = self.read_value(path, metadata.len())?;
        if BYTE_ORDER_MARKS.iter().any(|mark| value.starts_with(mark)) {
            let problem = "has a byte order mark, and is served as it is: save it as plain UTF-8";
            self.warnings.push(format!("{} {problem}", path.display()));
        }
        self.defaults.insert(key, value).map_err(LeftOut::NoRoom)
    }

    fn read_value(&self, path: &Path, file_bytes: u64) -> Result<Vec<u8>, LeftOut> {
        let limit = self.config.max_value_bytes;
        if file_bytes > limit as u64 {
            return Err(LeftOut::ValueTooLong { limit });
        }

        // One byte more than fits is enough to show that the file does not fit.
        let fitting_bytes = limit.min(self.defaults.room()) as u64;
        let mut value = Vec::with_capacity(file_bytes.min(fitting_bytes) as usize + 1);
        File::open(path)?.take(fitting_bytes + 1).read_to_end(&mut value)?;

        // The file may have grown since its size was read.
        if value.len() > limit {
            return Err(LeftOut::ValueTooLong { limit });
        }
        Ok(value)
    }
}

/// Why a file or folder yields no default.
enum LeftOut {
    Unreadable(io::Error),
    NameNotUtf8,
    NotRegularFile,
    TooDeep,
    KeyTooLong { bytes: usize, limit: usize },
    ValueTooLong { limit: usize },
    NoRoom(NoRoom),
}

impl From<io::Error> for LeftOut {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error)
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => write!(f, "{error}"),
            Self::NameNotUtf8 => write!(f, "its name is not UTF-8"),
            Self::NotRegularFile => write!(f, "it is not a regular file"),
            Self::TooDeep => write!(f, "folders are read to a depth of {MAX_DEPTH}"),
            Self::KeyTooLong { bytes, limit } => {
                write!(f, "its key has {bytes} bytes; the limit is {limit} (MAX_KEY_BYTES)")
            }
            Self::ValueTooLong { limit } => {
                write!(f, "it has more than {limit} bytes (MAX_VALUE_BYTES)")
            }
            Self::NoRoom(NoRoom::TooMany) => write!(f, "there are {MAX_DEFAULTS} defaults already"),
            Self::NoRoom(NoRoom::TooLarge) => write!(
                f,
                "it would bring the total size of the defaults to more than {MAX_DEFAULTS_BYTES} \
                 bytes"
            ),
        }
    }
}
