//! Saves the map as the next backup of a folder, and says which backups are held afterwards.

use super::folder::{Folder, Tally, unwritable};
use super::name::{BackupName, Marker};
use crate::cli::commands::atomic_file::AtomicFile;
use crate::cli::commands::export::{Defaults, Export};
use crate::cli::error::CommandResult;
use crate::cli::output::print;
use crate::core::store::Lineage;
use crate::sys::clock;
use std::io::ErrorKind;

pub enum Saving {
    Done,
    /// There is no file, since an empty one would push out a better one.
    MapIsEmpty,
    /// There is no file. It would have had this size.
    VolumeIsFull {
        bytes: u64,
    },
}

pub fn save(export: &Export<'_>, folder: &Folder<'_>) -> CommandResult<Saving> {
    let mut file = AtomicFile::create_in(folder.path);
    let mut tally = Tally::default();

    // The export outlasts a failed write, since only a complete one may make room for itself.
    export.write_file("", Defaults::LeftOut, &mut |line| {
        tally.add(line);
        if let Ok(Err(error)) = file.as_mut().map(|file| file.write(line)) {
            file = Err(error);
        }
        Ok(())
    })?;
    if tally.lines == 0 {
        return Ok(Saving::MapIsEmpty);
    }

    let lineage = export.map().lineage;
    let serial = folder.catalog(lineage)?.next_serial();
    let name = BackupName::new(serial, lineage, tally.checksum(), clock::now());

    match file.and_then(|file| file.commit(&folder.path_of(&name))) {
        Ok(()) => {
            say(&format!("saved {} keys as {name}", tally.lines));
            Ok(Saving::Done)
        }
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Ok(Saving::VolumeIsFull { bytes: tally.bytes })
        }
        Err(error) => Err(unwritable(&error)),
    }
}

/// examples/in_every_cluster.sh looks for "the map was lost".
pub fn name_held_backups(folder: &Folder<'_>, present_map: Lineage) -> CommandResult {
    let catalog = folder.catalog(present_map)?;
    for backup in catalog.held() {
        let cure = format!("run backup with --give-up {}", backup.serial);
        if catalog.has(backup, Marker::Settled) {
            say(&format!(
                "{backup} stays for the values that were not restored: to let it go, {cure}"
            ));
        } else {
            say(&format!("the map was lost after {backup}: restore it, or {cure}"));
        }
    }
    Ok(())
}

/// Prints a line of the run's account. The run must not end halfway if that cannot be written.
pub fn say(line: &str) {
    let _ = print(format!("{line}\n").as_bytes());
}
