//! `backup FOLDER`: saves the map, and then removes the backups that are no longer needed.

use super::backups::folder::Folder;
use super::backups::name::BackupName;
use super::backups::saving::{Saving, name_held_backups, save, say};
use super::backups::site::name_site;
use crate::cli::client::ApiClient;
use crate::cli::commands::export::Export;
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::cli::output::note;
use crate::core::store::Lineage;
use rustix::fs::statvfs;
use std::fs;
use std::num::{IntErrorKind, NonZeroUsize};
use std::path::Path;

const DEFAULT_KEEP: &str = "14";

/// What a file may waste of its last block.
const BLOCK_BYTES: u64 = 4096;

struct Run<'a> {
    folder: Folder<'a>,
    export: Export<'a>,
    /// How many backups stay beside the held ones; `None` for all.
    keep: Option<NonZeroUsize>,
}

pub fn run(client: &ApiClient<'_>, path: &Path) -> CommandResult {
    let line = client.command_line();
    let keep = parse_keep(line.option_or_variable("keep").as_deref().unwrap_or(DEFAULT_KEEP));

    // A mistake in the number of backups must not cost tonight's.
    let run = Run {
        folder: Folder::open(path)?,
        export: Export::begin_file(client)?,
        keep: keep.as_ref().ok().copied().flatten(),
    };

    if let Some(wanted) = line.option_or_variable("give-up").filter(|it| !it.is_empty()) {
        run.give_up(&wanted)?;
    }
    run.save()?;
    run.rotate()?;

    name_held_backups(&run.folder, run.lineage())?;
    name_site(&run.folder, line)?;
    keep.map(drop)
}

fn parse_keep(text: &str) -> CommandResult<Option<NonZeroUsize>> {
    match text.parse::<usize>() {
        Ok(count) => Ok(NonZeroUsize::new(count)),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Ok(None),
        Err(_) => Err(usage(format!(
            "no old backup was removed, because --keep or KEEP is {text:?}: set it to a number, or \
             to 0 for all"
        ))),
    }
}

impl Run<'_> {
    fn lineage(&self) -> Lineage {
        self.export.map().lineage
    }

    fn give_up(&self, wanted: &str) -> CommandResult {
        let catalog = self.folder.catalog(self.lineage())?;
        let mut given_up = catalog.held();
        given_up.retain(|backup| wanted == "all" || backup.is_meant_by(wanted));

        if given_up.is_empty() && wanted != "all" {
            note(&format!("nothing was given up, because no backup {wanted:?} is held"));
        }
        for backup in given_up {
            self.folder.carry_out(catalog.give_up(backup))?;
            say(&format!("{backup} rotates from now on: it was given up"));
        }
        Ok(())
    }

    fn save(&self) -> CommandResult {
        let mut saving = save(&self.export, &self.folder)?;

        // So a lower number of backups cures a full volume.
        if matches!(saving, Saving::VolumeIsFull { .. }) {
            self.rotate()?;
            saving = save(&self.export, &self.folder)?;
        }

        match saving {
            Saving::Done => Ok(()),
            Saving::MapIsEmpty => Err(self.explain_empty_map()?),
            Saving::VolumeIsFull { bytes } => Err(self.explain_full_volume(bytes)?),
        }
    }

    fn rotate(&self) -> CommandResult {
        let catalog = self.folder.catalog(self.lineage())?;
        self.folder.carry_out(catalog.rotate(self.keep))
    }

    fn explain_empty_map(&self) -> CommandResult<CommandError> {
        let catalog = self.folder.catalog(self.lineage())?;
        let is_lost = !catalog.of_lost_maps().is_empty();

        let cure = if is_lost { "restore it" } else { "write a key, and run the backup again" };
        Ok(failed(format!("no backup was made, because the map is empty: {cure}")))
    }

    fn explain_full_volume(&self, new_bytes: u64) -> CommandResult<CommandError> {
        let catalog = self.folder.catalog(self.lineage())?;
        let held = catalog.held();
        let rotating = catalog.backups().iter().filter(|backup| !held.contains(backup));

        let beside_held = self.keep_that_fits(new_bytes, rotating.collect());
        let without_held = self.keep_that_fits(new_bytes, catalog.backups().iter().collect());
        let other_cure = match (beside_held, without_held) {
            (0, 0) => String::new(),
            (0, keep) => {
                format!(", or, if you need no held backup, set GIVE_UP=all and KEEP={keep}")
            }
            (keep, _) => format!(", or set KEEP={keep}"),
        };
        Ok(failed(format!(
            "no backup was made, because the volume is full: enlarge it or its quota{other_cure}, \
             and run the backup again"
        )))
    }

    /// The most backups that fit for good into the free space and that of the `removable` ones. A
    /// run needs room for one more.
    fn keep_that_fits(&self, new_bytes: u64, removable: Vec<&BackupName>) -> u64 {
        let size_of =
            |backup| fs::metadata(self.folder.path_of(backup)).map_or(0, |file| file.len());
        let sizes: Vec<_> = removable.into_iter().map(size_of).collect();

        // If the file would fit into the free space, a quota has refused it.
        let free_bytes = statvfs(self.folder.path).map_or(0, |it| it.f_bavail * it.f_frsize);
        let room = free_bytes.min(new_bytes) + sizes.iter().sum::<u64>();

        let largest = sizes.into_iter().fold(new_bytes, u64::max);
        (room / (largest + BLOCK_BYTES)).saturating_sub(1)
    }
}
