//! `backup FOLDER`: saves the map, and then removes the backups that are no longer needed.

use super::backups::account::{GROUP, describe_held_backups, say};
use super::backups::folder::Folder;
use super::backups::name::BackupName;
use super::backups::saving::{Saving, save};
use super::backups::site::name_site;
use crate::cli::client::ApiClient;
use crate::cli::commands::export::reading::Export;
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::cli::output::note;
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
    /// `--give-up`: the number or the name of a backup, `all`, or another group.
    given_up: Option<String>,
}

pub fn run(client: &ApiClient<'_>, path: &Path) -> CommandResult {
    let line = client.command_line();
    let keep = parse_keep(line.option_or_variable("keep").as_deref().unwrap_or(DEFAULT_KEEP));

    // A mistake in the number of backups must not cost tonight's.
    let run = Run {
        folder: Folder::open(path, client)?,
        export: Export::begin_file(client)?,
        keep: keep.as_ref().ok().copied().flatten(),
        given_up: line.option_or_variable("give-up").filter(|wanted| !wanted.is_empty()),
    };
    run.folder.require_present_map(&run.export)?;

    run.give_up()?;
    let outcome = run.save().and_then(|()| run.rotate());
    describe_held_backups(&run.folder, &run.folder.catalog()?).iter().for_each(|line| say(line));

    outcome?;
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
    fn give_up(&self) -> CommandResult {
        let Some(wanted) = self.given_up.as_deref() else { return Ok(()) };

        let catalog = self.folder.catalog()?;
        if let Some(group) = self.given_up_group() {
            if !catalog.inventory.of_other_groups.contains_key(group) {
                note(&format!("nothing was given up, because no other group is named {group:?}"));
            }
            return Ok(());
        }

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

    /// Its backups go with the rotation, so that they stay if our map is empty.
    fn given_up_group(&self) -> Option<&str> {
        self.given_up.as_deref()?.strip_prefix(GROUP)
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
        let catalog = self.folder.catalog()?;
        self.folder.carry_out(catalog.rotate(self.keep))?;

        if let Some(group) = self.given_up_group()
            && let Some(backups) = catalog.inventory.of_other_groups.get(group)
        {
            self.folder.carry_out(catalog.remove(backups.iter()))?;
            say(&format!("removed the backups of the group {group}, which was given up"));
        }
        Ok(())
    }

    fn explain_empty_map(&self) -> CommandResult<CommandError> {
        let catalog = self.folder.catalog()?;
        let is_lost = !catalog.of_lost_maps().is_empty();

        let cure = if is_lost { "restore it" } else { "write a key, and run the backup again" };
        Ok(failed(format!("no backup was made, because the map is empty: {cure}")))
    }

    fn explain_full_volume(&self, new_bytes: u64) -> CommandResult<CommandError> {
        let catalog = self.folder.catalog()?;
        let held = catalog.held();
        let rotating = catalog.backups().iter().filter(|backup| !held.contains(backup));

        let keep_without = |removable| {
            let keep = self.keep_that_fits(new_bytes, removable);
            (keep >= catalog.fewest_to_keep() as u64).then_some(keep)
        };
        let beside_held = keep_without(rotating.collect());
        let without_held = keep_without(catalog.backups().iter().collect());

        let other_cure = match (beside_held, without_held) {
            (Some(keep), _) => format!(", or set KEEP={keep}"),
            (None, Some(keep)) => {
                format!(", or, if you need no held backup, set GIVE_UP=all and KEEP={keep}")
            }
            (None, None) => String::new(),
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
