//! Which backup of a folder a restore takes. Without `--backup` it takes one only if no other can be
//! meant.

use super::options::{Lifetimes, Mode, Options};
use crate::cli::commands::backups::catalog::Catalog;
use crate::cli::commands::backups::inventory::Renamed;
use crate::cli::commands::backups::name::{BackupName, StatusFile};
use crate::cli::error::{CommandError, CommandResult, failed, usage};

const BY_NUMBER: &str = "add --backup with a number from the list";

pub enum Choice<'c> {
    Backup(&'c BackupName),
    /// The restore that has settled this backup has skipped the keys that expire. Its other keys may
    /// have been deleted since.
    ExpiringKeysOf(&'c BackupName),
    /// The look before an undo has to read the backups in order to choose.
    NewestThatDiffers,
}

pub fn choose<'c>(options: &Options<'_>, catalog: &'c Catalog<'_>) -> CommandResult<Choice<'c>> {
    if let Some(wanted) = &options.backup {
        return find(wanted, catalog).map(Choice::Backup);
    }
    if catalog.backups().is_empty() {
        require_no_doubt_after(None, catalog)?;
        return Err(explain_lack_of_backups(catalog));
    }

    match options.mode {
        Mode::Backfill => choose_by_latest_loss(options, catalog),
        Mode::Undo if options.is_dry_run => Ok(Choice::NewestThatDiffers),
        Mode::Undo => Err(usage(format!(
            "nothing was restored, since the newest backup may hold the mistake already: {BY_NUMBER}"
        ))),
    }
}

fn find<'c>(wanted: &str, catalog: &'c Catalog<'_>) -> CommandResult<&'c BackupName> {
    let inventory = &catalog.inventory;
    if let Some(backup) = inventory.backups().filter(|it| it.is_meant_by(wanted)).max() {
        return Ok(backup);
    }

    let is_meant = |it: &&Renamed| it.backup.is_meant_by(wanted) || it.file_name == wanted;
    Err(match inventory.renamed.iter().rfind(is_meant) {
        Some(renamed) => refuse_renamed(renamed),
        None => usage(format!("there is no backup {wanted:?}: {BY_NUMBER}")),
    })
}

/// An older lost map is never taken. Its keys may have been deleted since, and the tombstones were
/// lost with the latest map.
fn choose_by_latest_loss<'c>(
    options: &Options<'_>,
    catalog: &'c Catalog<'_>,
) -> CommandResult<Choice<'c>> {
    let last_before_loss = catalog.before_latest_loss();
    require_no_doubt_after(last_before_loss, catalog)?;

    let wants_expiring_keys =
        options.lifetimes == Lifetimes::Any && options.input.selected_prefix.is_some();
    match last_before_loss {
        Some(backup) if !catalog.has(backup, StatusFile::Settled) => Ok(Choice::Backup(backup)),
        Some(backup) if wants_expiring_keys => Ok(Choice::ExpiringKeysOf(backup)),
        _ if catalog.of_lost_maps().is_empty() => Err(failed(format!(
            "no lost map is left to restore: to restore a backup all the same, {BY_NUMBER}"
        ))),
        _ => Err(failed(format!(
            "nothing was restored, since the latest loss is settled: to restore an older lost map, \
             {BY_NUMBER}"
        ))),
    }
}

/// Fails if a newer file may be the right backup, although it is not among ours.
pub fn require_no_doubt_after(chosen: Option<&BackupName>, catalog: &Catalog<'_>) -> CommandResult {
    if let Some(renamed) = catalog.renamed_since(chosen) {
        return Err(refuse_renamed(renamed));
    }

    let is_newer = |other: &&BackupName| chosen.is_none_or(|chosen| *other > chosen);
    if let Some(backup) = catalog.of_doubtful_groups().find(is_newer) {
        return Err(refuse_damaged(backup));
    }
    Ok(())
}

pub fn refuse_damaged(backup: &BackupName) -> CommandError {
    failed(format!(
        "nothing was restored, because {backup} is damaged: to take another backup, {BY_NUMBER}; \
         if the file was edited, restore FILE reads it as it is"
    ))
}

fn refuse_renamed(Renamed { file_name, backup }: &Renamed) -> CommandError {
    failed(format!(
        "nothing was restored, because {file_name:?} is a backup that was renamed or packed: unpack \
         or rename it to {backup}; or, to take another backup, {BY_NUMBER}"
    ))
}

fn explain_lack_of_backups(catalog: &Catalog<'_>) -> CommandError {
    if catalog.inventory.of_other_groups.is_empty() {
        return failed("there is no backup: restore an uploaded one, as with kubectl exec -i");
    }
    failed(format!(
        "there is no backup of the group {}: to take one of another group, {BY_NUMBER}",
        catalog.present_map.group
    ))
}
