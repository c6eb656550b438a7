//! Sorts the files of a folder: the backups of our group, those of other groups, and those that
//! somebody has renamed. Any other file is the user's.
//!
//! No folder is refused for having another group's backups, since volumes are cloned and groups
//! renamed.

use super::label::Label;
use super::name::{BackupName, StatusFile};
use crate::core::store::Lineage;
use std::collections::{BTreeMap, BTreeSet};

/// What the files hold.
pub trait Files {
    /// Reading a whole file takes time, so this is asked only of the few backups that need it.
    fn is_intact(&self, backup: &BackupName) -> bool;

    fn label(&self, backup: &BackupName) -> Option<Label>;
}

/// A file that has a backup's name within its own, as after a download or `gzip`, while that backup
/// is not there. It is the user's now, but may be the backup that a restore needs.
pub struct Renamed {
    pub file_name: String,
    pub backup: BackupName,
}

/// Each list of backups has the oldest first.
#[derive(Default)]
pub struct Inventory {
    /// A backup whose group is not known counts as ours.
    pub ours: Vec<BackupName>,
    pub of_other_groups: BTreeMap<String, Vec<BackupName>>,
    pub renamed: Vec<Renamed>,
}

impl Inventory {
    pub fn of(names: &BTreeSet<String>, files: &dyn Files, our_group: &str) -> Self {
        let mut backups = Vec::from_iter(names.iter().filter_map(|name| BackupName::parse(name)));
        backups.sort_unstable();

        let mut inventory = Self::default();
        for (backup, group) in backups.iter().zip(groups_of(&backups, files)) {
            let list = match group.filter(|group| group != our_group) {
                Some(group) => inventory.of_other_groups.entry(group).or_default(),
                None => &mut inventory.ours,
            };
            list.push(backup.clone());
        }

        let is_missing = |backup: &BackupName| !names.contains(&backup.to_string());
        for name in names.iter().filter(|name| StatusFile::backup_of(name).is_none()) {
            if let Some(backup) = BackupName::within(name).filter(is_missing) {
                inventory.renamed.push(Renamed { file_name: name.clone(), backup });
            }
        }
        inventory
    }

    /// The backups of all groups.
    pub fn backups(&self) -> impl Iterator<Item = &BackupName> {
        self.ours.iter().chain(self.of_other_groups.values().flatten())
    }

    /// `None` for one of ours.
    pub fn other_group_of(&self, backup: &BackupName) -> Option<&str> {
        let (group, _) = self.of_other_groups.iter().find(|(_, list)| list.contains(backup))?;
        Some(group)
    }
}

/// A backup without a label belongs to the group that another backup of its map names.
fn groups_of(backups: &[BackupName], files: &dyn Files) -> Vec<Option<String>> {
    let group_in = |backup| Some(files.label(backup)?.group);

    let mut maps =
        Vec::from_iter(backups.iter().filter_map(|it| Some((it.lineage, group_in(it)?))));
    maps.retain(|(lineage, _)| *lineage != Lineage::UNNAMED);
    maps.dedup();

    let group_of_map = |lineage| Some(maps.iter().find(|(it, _)| *it == lineage)?.1.clone());
    backups.iter().map(|backup| group_in(backup).or_else(|| group_of_map(backup.lineage))).collect()
}
