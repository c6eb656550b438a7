//! The lines with which each run in a folder ends: which backups are held, why, and what to do.

use super::catalog::Catalog;
use super::folder::{Condition, Folder};
use super::name::{BackupName, Marker};
use crate::cli::output::print;

/// The lost maps come last, the newest first.
pub fn describe_held_backups(folder: &Folder<'_>, catalog: &Catalog<'_>) -> Vec<String> {
    let mut lines = Vec::new();

    for (group, backups) in &catalog.inventory.of_other_groups {
        lines.extend(backups.last().map(|newest| {
            let cure = give_up(newest);
            format!("the backups of the group {group} stay: if that is gone for good, {cure}")
        }));
    }

    for backup in catalog.held().into_iter().filter(|it| catalog.has(it, Marker::Settled)) {
        let cure = give_up(backup);
        lines.push(format!(
            "{backup} stays for the values that were not restored: to let it go, {cure}"
        ));
    }

    let of_lost_maps = catalog.of_lost_maps().into_iter();
    lines.extend(of_lost_maps.map(|backup| describe_loss(folder, backup)));
    lines
}

/// examples/in_every_cluster.sh looks for "the map was lost".
fn describe_loss(folder: &Folder<'_>, backup: &BackupName) -> String {
    let state = if folder.condition(backup) == Condition::Damaged {
        "which is damaged:".to_owned()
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
