//! The lines with which each run in a folder ends: which backups are held, why, and what to do.

use super::catalog::Catalog;
use super::folder::{Condition, Folder};
use super::inventory::Renamed;
use super::name::{BackupName, StatusFile};
use crate::cli::output::print;

/// In `--give-up`, this comes before the name of another group. A number must not mean a group, since
/// a command can go to the wrong sidecar.
pub const GROUP: &str = "group:";

/// The lost maps come last, the newest first.
pub fn describe_held_backups(folder: &Folder<'_>, catalog: &Catalog<'_>) -> Vec<String> {
    let mut lines = Vec::new();

    for (group, backups) in &catalog.inventory.of_other_groups {
        lines.extend(backups.last().map(|newest| {
            format!(
                "the backups of the group {group} stay: if this group had that name, run restore \
                 with --backup {}; if nobody needs them, run backup with --give-up {GROUP}{group}",
                newest.serial
            )
        }));
    }

    for backup in catalog.held().into_iter().filter(|it| catalog.has(it, StatusFile::Settled)) {
        let cure = give_up(backup);
        lines.push(format!(
            "{backup} stays for the values that were not restored: to let it go, {cure}"
        ));
    }

    let renamed = catalog.renamed_since(catalog.before_latest_loss());
    if let Some(Renamed { file_name, backup }) = renamed
        && backup.lineage != catalog.present_map.lineage
    {
        lines.push(format!(
            "{file_name:?} may be the last backup of a lost map: to restore it, unpack or rename it \
             to {backup}"
        ));
    }

    let of_lost_maps = catalog.of_lost_maps().into_iter();
    lines.extend(of_lost_maps.map(|backup| describe_loss(folder, backup)));
    lines
}

/// examples/in_every_cluster.sh looks for "the map was lost".
fn describe_loss(folder: &Folder<'_>, backup: &BackupName) -> String {
    let state = if folder.condition(backup) == Condition::Damaged {
        "which is damaged: if it was edited, run restore FILE; to let it go,".to_owned()
    } else {
        format!("and is left to restore: run restore with --backup {}, or", backup.serial)
    };
    format!("the map was lost after {backup} of {}, {state} {}", backup.date(), give_up(backup))
}

fn give_up(backup: &BackupName) -> String {
    format!("run backup with --give-up {}", backup.serial)
}

/// Prints a line of the run's account. The run must not end halfway if that cannot be written.
pub fn say(line: &str) {
    let _ = print(format!("{line}\n").as_bytes());
}
