//! `restore FOLDER`: lists the backups, restores the one that is chosen, and then settles it.

use super::choice::{Choice, choose, refuse_damaged, require_no_doubt_after};
use super::file::{Leftovers, Restore};
use super::options::{Lifetimes, Options};
use crate::cli::client::ApiClient;
use crate::cli::commands::backups::account::{describe_held_backups, say};
use crate::cli::commands::backups::catalog::{Catalog, settle};
use crate::cli::commands::backups::folder::{Condition, Folder};
use crate::cli::commands::backups::inventory::Files;
use crate::cli::commands::backups::name::BackupName;
use crate::cli::commands::backups::saving::{Saving, save};
use crate::cli::commands::export::reading::Export;
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::output::{note, reassure};
use std::path::Path;

struct Run<'a> {
    client: &'a ApiClient<'a>,
    options: &'a Options<'a>,
    folder: &'a Folder<'a>,
    /// Of the folder as the run has found it.
    catalog: &'a Catalog<'a>,
}

pub fn restore(client: &ApiClient<'_>, options: &Options<'_>, path: &Path) -> CommandResult {
    let folder = &Folder::open(path, client)?;
    let catalog = &folder.catalog()?;
    let run = Run { client, options, folder, catalog };

    run.list_backups();
    let outcome = run.restore_chosen_backup();

    let afterwards = &folder.catalog()?;

    // The output of a dry run has only keys.
    let print = if options.is_dry_run { note } else { say };
    describe_held_backups(folder, afterwards).iter().for_each(|line| print(line));
    outcome?;

    // A container's log may end with either stream, so standard error says it too.
    let left = afterwards.of_lost_maps().into_iter().find(|backup| folder.is_intact(backup));
    if let Some(backup) = left.filter(|_| options.restores_whole_backup()) {
        note(&format!(
            "another lost map is left: restore with --backup {} takes it, including the keys that \
             were deleted after its loss",
            backup.serial
        ));
    }
    Ok(())
}

impl Run<'_> {
    /// On standard error, so that the output of a dry run has only keys.
    fn list_backups(&self) {
        let inventory = &self.catalog.inventory;
        let mut backups = Vec::from_iter(inventory.backups());
        backups.sort_unstable();

        for backup in backups {
            let condition = match self.folder.condition(backup) {
                Condition::Intact { keys } => format!("has {keys} keys"),
                Condition::Damaged => "is damaged".to_owned(),
                Condition::Unreadable(_) => "cannot be read".to_owned(),
            };
            let owner = match inventory.other_group_of(backup) {
                Some(group) => format!(", and belongs to the group {group}"),
                None => String::new(),
            };
            reassure(&format!("backup {}: {backup} {condition}{owner}", backup.serial));
        }

        for renamed in &inventory.renamed {
            reassure(&format!("{:?} is not read, since it was renamed", renamed.file_name));
        }
    }

    fn restore_chosen_backup(&self) -> CommandResult {
        match choose(self.options, self.catalog)? {
            Choice::Backup(backup) => self.restore(backup),
            Choice::ExpiringKeysOf(backup) => {
                reassure(&format!("{backup} is settled, so only its keys with a ttl are taken"));
                let options = &Options { lifetimes: Lifetimes::Expiring, ..self.options.clone() };
                Run { options, ..*self }.restore(backup)
            }
            Choice::NewestThatDiffers => self.look_before_undo(),
        }
    }

    fn restore(&self, backup: &BackupName) -> CommandResult {
        let leftovers = self.carry_out(self.plan(backup)?, backup)?;
        if self.options.restores_whole_backup() {
            self.save_restored_map()?;
            self.settle(backup, leftovers)?;
        }
        Ok(())
    }

    /// The backups that were made after a mistake agree with the map, so they cannot undo it.
    fn look_before_undo(&self) -> CommandResult {
        let newest_first = self.catalog.backups().iter().rev();
        let mut newest_that_agrees = None;

        for backup in newest_first.clone().filter(|backup| self.folder.is_intact(backup)) {
            require_no_doubt_after(Some(backup), self.catalog)?;

            let restore = self.plan(backup)?;
            if restore.changes_the_map() {
                let serial = backup.serial;
                note(&format!(
                    "backup {serial} is the newest that differs; to take it, add --backup {serial}"
                ));
                return self.carry_out(restore, backup).map(drop);
            }
            newest_that_agrees.get_or_insert((restore, backup));
        }

        match newest_that_agrees {
            Some((restore, backup)) => self.carry_out(restore, backup).map(drop),
            None => newest_first.take(1).try_for_each(|newest| self.require_intact(newest)),
        }
    }

    fn plan(&self, backup: &BackupName) -> CommandResult<Restore<'_>> {
        self.require_intact(backup)?;

        let path = self.folder.path_of(backup);
        Restore::plan(self.client, self.options, Some(&path.to_string_lossy()))
    }

    fn require_intact(&self, backup: &BackupName) -> CommandResult {
        match self.folder.condition(backup) {
            Condition::Intact { .. } => Ok(()),
            Condition::Damaged => Err(refuse_damaged(backup)),
            Condition::Unreadable(why) => {
                Err(failed(format!("nothing was restored, because {backup} cannot be read: {why}")))
            }
        }
    }

    fn carry_out(&self, restore: Restore<'_>, backup: &BackupName) -> CommandResult<Leftovers> {
        let verb = if self.options.is_dry_run { "looking at" } else { "restoring" };
        reassure(&format!("{verb} {backup}"));

        let command = format!("restore with --backup {}", backup.serial);
        let leftovers = restore.carry_out(&command)?;

        if leftovers.expiring_keys > 0 {
            reassure(&format!(
                "to take keys with a ttl that are no logins, run {command} --with-ttl --prefix PREFIX"
            ));
        }
        Ok(leftovers)
    }

    /// A backup is settled only once a new one has its keys. Otherwise a second loss before the next
    /// night would lose them. Nothing is rotated, since the user may want an older backup next.
    fn save_restored_map(&self) -> CommandResult {
        let export = Export::begin_file(self.client).map_err(unsettled)?;
        self.folder.require_present_map(&export)?;

        match save(&export, self.folder).map_err(unsettled)? {
            Saving::Done => {}
            // The backup had no key that could be lost again.
            Saving::MapIsEmpty => {
                say(&format!("saved nothing of the map {}, which is empty", export.map().lineage));
            }
            Saving::VolumeIsFull { .. } => {
                let cause = failed("the volume is full: run backup, which names the cure");
                return Err(unsettled(cause));
            }
        }
        Ok(())
    }

    /// Another group still needs its backup if it loses its own map.
    fn settle(&self, backup: &BackupName, leftovers: Leftovers) -> CommandResult {
        if self.catalog.backups().contains(backup) {
            self.folder.carry_out(settle(backup, leftovers.differing_keys > 0))?;
            say(&format!("{backup} counts as restored"));
        }
        Ok(())
    }
}

fn unsettled(error: CommandError) -> CommandError {
    failed(format!(
        "the keys are restored, but no new backup has them: {}; once that has ended, run restore \
         again",
        error.message.unwrap_or_default()
    ))
}
