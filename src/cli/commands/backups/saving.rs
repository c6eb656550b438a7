//! Saves the map as the next backup of a folder.

use super::account::say;
use super::folder::{Folder, Tally, unwritable};
use super::name::BackupName;
use crate::cli::commands::atomic_file::AtomicFile;
use crate::cli::commands::export::reading::{Defaults, Export};
use crate::cli::error::CommandResult;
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
    let catalog = folder.catalog()?;
    let mut label = Some(catalog.next_label());

    let mut file = AtomicFile::create_in(folder.path);
    let mut tally = Tally::default();

    // The export outlasts a failed write, since only a complete one may make room for itself.
    export.write_file("", Defaults::LeftOut, &mut |line| {
        let labelled = label.take().map(|label| label.add_to(line));
        let line = labelled.as_deref().unwrap_or(line);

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
    let name = BackupName::new(catalog.next_serial(), lineage, tally.checksum(), clock::now());

    match file.and_then(|file| file.commit(&folder.path_of(&name))) {
        Ok(()) => {
            say(&format!("saved {} keys as {name}", tally.lines));
            folder.note_as_intact(name, tally.lines);
            Ok(Saving::Done)
        }
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Ok(Saving::VolumeIsFull { bytes: tally.bytes })
        }
        Err(error) => Err(unwritable(&error)),
    }
}
