//! The folder of the backups on disk: lists it, checks its files, and carries out steps.

use super::catalog::{Catalog, PresentMap, Step};
use super::inventory::Files;
use super::label::Label;
use super::name::{BackupName, Checksum};
use crate::cli::client::ApiClient;
use crate::cli::commands::export::reading::Export;
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::core::store::Lineage;
use crate::sys::folder;
use md5::{Digest, Md5};
use rustix::process::geteuid;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};

const READ_BYTES: usize = 256 * 1024;

pub struct Folder<'a> {
    pub path: &'a Path,
    /// A Job that is started by hand may run beside the scheduled one, and would take its number.
    _lock: File,
    present_map: PresentMap,
    conditions: RefCell<BTreeMap<BackupName, Condition>>,
    labels: RefCell<BTreeMap<BackupName, Option<Label>>>,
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
    /// Waits for any other run in the folder to end, and then asks the sidecar which map it has.
    pub fn open(path: &'a Path, client: &ApiClient<'_>) -> CommandResult<Self> {
        let unopened =
            |error| failed(format!("cannot open the folder {path:?}: {}", explain(&error)));
        let lock = File::open(path).map_err(unopened)?;
        lock.lock().map_err(unopened)?;

        let stats = client.get("/stats")?.require_success()?;
        let present_map = PresentMap {
            group: stats.stat("cluster").ok_or_else(|| failed("/stats lacks cluster"))?.to_owned(),
            lineage: stats.stat("lineage").and_then(Lineage::parse).unwrap_or_default(),
        };
        Ok(Self {
            path,
            _lock: lock,
            present_map,
            conditions: RefCell::default(),
            labels: RefCell::default(),
        })
    }

    /// Fails if the export is not of the map by which this run has judged the backups.
    pub fn require_present_map(&self, export: &Export<'_>) -> CommandResult {
        if export.map().lineage == self.present_map.lineage {
            return Ok(());
        }
        Err(failed("the map was lost or has merged during this run: run the command again"))
    }

    pub fn catalog(&self) -> CommandResult<Catalog<'_>> {
        let unlisted = |error| failed(format!("cannot list {:?}: {}", self.path, explain(&error)));
        Ok(Catalog::new(self.file_names().map_err(unlisted)?, self, &self.present_map))
    }

    /// No run makes a folder, so one is the user's whatever its name.
    fn file_names(&self) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for entry in fs::read_dir(self.path)? {
            let entry = entry?;
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                names.insert(entry.file_name().to_string_lossy().into_owned());
            }
        }
        Ok(names)
    }

    pub fn path_of(&self, backup: &BackupName) -> PathBuf {
        self.path.join(backup.to_string())
    }

    pub fn condition(&self, backup: &BackupName) -> Condition {
        let mut conditions = self.conditions.borrow_mut();
        conditions.entry(backup.clone()).or_insert_with(|| self.examine(backup)).clone()
    }

    /// Spares the reading of a file that this run has just written.
    pub fn note_as_intact(&self, backup: BackupName, keys: usize) {
        self.conditions.borrow_mut().insert(backup, Condition::Intact { keys });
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

    fn label(&self, backup: &BackupName) -> Option<Label> {
        let mut labels = self.labels.borrow_mut();
        let read = || Label::of_file(&self.path_of(backup));
        labels.entry(backup.clone()).or_insert_with(read).clone()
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
