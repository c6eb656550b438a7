//! `restore FOLDER`: lists the backups, restores the right ones, and then settles them.

use super::file::{Leftovers, Restore};
use super::options::{Lifetimes, Mode, Options};
use crate::cli::client::ApiClient;
use crate::cli::commands::backups::catalog::{Catalog, Files, settle};
use crate::cli::commands::backups::folder::{Condition, Folder};
use crate::cli::commands::backups::name::{BackupName, Marker};
use crate::cli::commands::backups::saving::{Saving, name_held_backups, save, say};
use crate::cli::commands::export::Export;
use crate::cli::commands::map_state::MapState;
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::cli::output::{note, reassure};
use crate::core::store::Lineage;
use std::path::Path;

const BY_NUMBER: &str = "add --backup with a number from the list";

pub fn restore(client: &ApiClient<'_>, options: &Options<'_>, path: &Path) -> CommandResult {
    let folder = Folder::open(path)?;
    let present_map = MapState::ask(client)?.lineage;
    let catalog = folder.catalog(present_map)?;
    let plan = |backup: &BackupName| {
        Restore::plan(client, options, Some(&folder.path_of(backup).to_string_lossy()))
    };

    list_backups(&folder, &catalog);
    if options.mode == Mode::Undo && options.is_dry_run && options.backup.is_none() {
        // The backups that were made after a mistake agree with the map, so they cannot undo it.
        for backup in catalog.backups().iter().rev().filter(|backup| folder.is_intact(backup)) {
            let restore = plan(backup)?;
            if restore.changes_the_map() {
                let serial = backup.serial;
                note(&format!(
                    "backup {serial} is the newest that differs; to take it, add --backup {serial}"
                ));
                return carry_out(restore, options, backup).map(drop);
            }
        }
    }

    let chosen = choose(options, &catalog)?;
    chosen.iter().try_for_each(|backup| require_intact(&folder, backup))?;
    if chosen.len() > 1 {
        note("keys that were deleted between two of these losses can return");
    }

    // The newest goes first, since no later one replaces what it has added.
    let mut restored = Vec::new();
    for backup in chosen {
        restored.push((backup, carry_out(plan(backup)?, options, backup)?));
    }

    if options.restores_whole_backup() {
        save_and_settle(client, &folder, present_map, &restored)?;
    }
    Ok(())
}

/// On standard error, so that the output of a dry run has only keys.
fn list_backups(folder: &Folder<'_>, catalog: &Catalog<'_>) {
    for backup in catalog.backups() {
        let condition = match folder.condition(backup) {
            Condition::Intact { keys } => format!("has {keys} keys"),
            Condition::Damaged => "is damaged".to_owned(),
            Condition::Unreadable(_) => "cannot be read".to_owned(),
        };
        reassure(&format!("backup {}: {backup} {condition}", backup.serial));
    }
}

/// The backups to restore, the newest first.
fn choose<'c>(
    options: &Options<'_>,
    catalog: &'c Catalog<'_>,
) -> CommandResult<Vec<&'c BackupName>> {
    let Some(newest) = catalog.backups().last() else {
        return Err(failed("there is no backup: restore an uploaded one, as with kubectl exec -i"));
    };

    if let Some(wanted) = &options.backup {
        let found = catalog.backups().iter().rfind(|backup| backup.is_meant_by(wanted));
        let unknown = || usage(format!("there is no backup {wanted:?}: {BY_NUMBER}"));
        return Ok(vec![found.ok_or_else(unknown)?]);
    }

    if options.mode == Mode::Undo {
        if !options.is_dry_run {
            return Err(usage(format!(
                "nothing was restored, since the newest backup may hold the mistake already: \
                 {BY_NUMBER}"
            )));
        }
        return Ok(vec![newest]);
    }

    let mut chosen = catalog.of_lost_maps();

    // The first run has skipped the keys that expire, and has settled the backup all the same.
    if chosen.is_empty()
        && options.lifetimes == Lifetimes::Any
        && options.input.selected_prefix.is_some()
    {
        let settled = catalog.before_latest_loss();
        chosen.extend(settled.filter(|backup| !catalog.has(backup, Marker::Differs)));
    }

    if chosen.is_empty() {
        return Err(failed(format!(
            "no lost map is left to restore: to restore a backup all the same, {BY_NUMBER}"
        )));
    }
    Ok(chosen)
}

fn require_intact(folder: &Folder<'_>, backup: &BackupName) -> CommandResult {
    let fault = match folder.condition(backup) {
        Condition::Intact { .. } => return Ok(()),
        Condition::Damaged => format!("is damaged: to take another backup, {BY_NUMBER}"),
        Condition::Unreadable(why) => format!("cannot be read: {why}"),
    };
    Err(failed(format!("nothing was restored, because {backup} {fault}")))
}

fn carry_out(
    restore: Restore<'_>,
    options: &Options<'_>,
    backup: &BackupName,
) -> CommandResult<Leftovers> {
    let verb = if options.is_dry_run { "looking at" } else { "restoring" };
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
fn save_and_settle(
    client: &ApiClient<'_>,
    folder: &Folder<'_>,
    lineage: Lineage,
    restored: &[(&BackupName, Leftovers)],
) -> CommandResult {
    let export = Export::begin_file(client).map_err(unsettled)?;
    if export.map().lineage != lineage {
        return Err(failed("the map was lost or has merged during the restore: run restore again"));
    }

    match save(&export, folder).map_err(unsettled)? {
        Saving::Done => {}
        // The backups had no key that could be lost again.
        Saving::MapIsEmpty => say(&format!("saved nothing of the map {lineage}, which is empty")),
        Saving::VolumeIsFull { .. } => {
            return Err(unsettled(failed("the volume is full: run backup, which names the cure")));
        }
    }

    for (backup, leftovers) in restored {
        folder.carry_out(settle(backup, leftovers.differing_keys > 0))?;
        say(&format!("{backup} counts as restored"));
    }
    name_held_backups(folder, lineage)
}

fn unsettled(error: CommandError) -> CommandError {
    failed(format!(
        "the keys are restored, but no new backup has them: {}; once that has ended, run restore \
         again",
        error.message.unwrap_or_default()
    ))
}
