//! The folder of the backups on disk: lists it, checks its files, and carries out steps.

use super::catalog::{Catalog, Files, Step};
use super::name::{BackupName, Checksum};
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::core::store::Lineage;
use crate::sys::folder;
use md5::{Digest, Md5};
use rustix::process::geteuid;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};

const READ_BYTES: usize = 256 * 1024;

pub struct Folder<'a> {
    pub path: &'a Path,
    /// A Job that is started by hand may run beside the scheduled one, and would take its number.
    _lock: File,
    conditions: RefCell<BTreeMap<BackupName, Condition>>,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Condition {
    Intact {
        keys: usize,
    },
    Damaged,
    /// With the reason and its cure.
    Unreadable(String),
}

/// What the bytes of a backup add up to.
#[derive(Default)]
pub struct Tally {
    digest: Md5,
    pub bytes: u64,
    pub lines: usize,
    ends_with_whole_line: bool,
}

impl Tally {
    pub fn add(&mut self, bytes: &[u8]) {
        self.digest.update(bytes);
        self.bytes += bytes.len() as u64;
        self.lines += memchr::memchr_iter(b'\n', bytes).count();
        self.ends_with_whole_line = bytes.ends_with(b"\n");
    }

    pub fn checksum(&self) -> Checksum {
        let digest = self.digest.clone().finalize();
        Checksum(u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]))
    }

    fn of_file(path: &Path) -> io::Result<Self> {
        let mut reader = BufReader::with_capacity(READ_BYTES, File::open(path)?);
        let mut tally = Self::default();
        while let bytes @ [_, ..] = reader.fill_buf()? {
            tally.add(bytes);

            let length = bytes.len();
            reader.consume(length);
        }
        Ok(tally)
    }
}

impl<'a> Folder<'a> {
    /// Waits for any other run in the folder to end.
    pub fn open(path: &'a Path) -> CommandResult<Self> {
        let unopened =
            |error| failed(format!("cannot open the folder {path:?}: {}", explain(&error)));
        let lock = File::open(path).map_err(unopened)?;
        lock.lock().map_err(unopened)?;
        Ok(Self { path, _lock: lock, conditions: RefCell::default() })
    }

    pub fn catalog(&self, present_map: Lineage) -> CommandResult<Catalog<'_>> {
        let unlisted = |error| failed(format!("cannot list {:?}: {}", self.path, explain(&error)));
        let entries = fs::read_dir(self.path).map_err(unlisted)?;

        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        Ok(Catalog::new(names.collect::<io::Result<_>>().map_err(unlisted)?, self, present_map))
    }

    pub fn path_of(&self, backup: &BackupName) -> PathBuf {
        self.path.join(backup.to_string())
    }

    pub fn condition(&self, backup: &BackupName) -> Condition {
        let mut conditions = self.conditions.borrow_mut();
        conditions.entry(backup.clone()).or_insert_with(|| self.examine(backup)).clone()
    }

    fn examine(&self, backup: &BackupName) -> Condition {
        let tally = match Tally::of_file(&self.path_of(backup)) {
            Ok(tally) => tally,
            Err(error) => return Condition::Unreadable(explain(&error)),
        };

        // A file of 0.10.0 has no checksum in its name.
        let is_intact = match backup.checksum {
            Some(checksum) => checksum == tally.checksum(),
            None => tally.ends_with_whole_line,
        };
        if is_intact { Condition::Intact { keys: tally.lines } } else { Condition::Damaged }
    }

    /// Each step is on the disk before the next begins, so that a power cut keeps their order.
    pub fn carry_out(&self, steps: Vec<Step>) -> CommandResult {
        for step in steps {
            let done = match step {
                Step::Create(name) => {
                    File::options().create(true).append(true).open(self.path.join(name)).map(drop)
                }
                Step::Remove(name) => fs::remove_file(self.path.join(name)),
            };
            done.and_then(|()| folder::sync(self.path)).map_err(|error| unwritable(&error))?;
        }
        Ok(())
    }
}

impl Files for Folder<'_> {
    fn is_intact(&self, backup: &BackupName) -> bool {
        matches!(self.condition(backup), Condition::Intact { .. })
    }
}

pub fn unwritable(error: &io::Error) -> CommandError {
    failed(format!("the folder is not writable: {}", explain(error)))
}

/// The error with its cure.
fn explain(error: &io::Error) -> String {
    let cure = match error.kind() {
        ErrorKind::PermissionDenied => {
            let user = geteuid().as_raw();
            format!(
                "make the user {user} the owner of the folder and its files, as with chown -R {user}"
            )
        }
        ErrorKind::NotFound => "check the path, and create the folder if it is new".to_owned(),
        _ => "make sure that the volume is sound and writable, and has room within its quota"
            .to_owned(),
    };
    format!("{error}; {cure}")
}
