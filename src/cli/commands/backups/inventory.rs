//! Sorts the files of a folder: the backups of our group, those of other groups, and those that
//! somebody has renamed. Any other file is the user's.

use super::label::Label;
use super::name::{BackupName, Marker};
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

/// Each list has the oldest first.
#[derive(Default)]
pub struct Inventory {
    /// A backup whose group is not known counts as ours.
    pub ours: Vec<BackupName>,
    pub of_other_groups: BTreeMap<String, Vec<BackupName>>,
    pub renamed: Vec<Renamed>,
}

impl Inventory {
    pub fn of(names: &BTreeSet<String>, files: &dyn Files, our_group: &str) -> Self {
        let backups = BTreeSet::from_iter(names.iter().filter_map(|name| BackupName::parse(name)));
        let groups = Groups::of(&backups, files);

        let mut inventory = Self::default();
        for backup in &backups {
            let list = match groups.of_backup(backup).filter(|group| *group != our_group) {
                Some(group) => inventory.of_other_groups.entry(group.to_owned()).or_default(),
                None => &mut inventory.ours,
            };
            list.push(backup.clone());
        }

        for name in names.iter().filter(|name| Marker::backup_of(name).is_none()) {
            if let Some(backup) = BackupName::within(name).filter(|it| !backups.contains(it)) {
                inventory.renamed.push(Renamed { file_name: name.clone(), backup });
            }
        }
        inventory.renamed.sort_unstable_by_key(|renamed| renamed.backup.serial);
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

/// The groups that the labels name.
struct Groups<'a> {
    by_backup: BTreeMap<&'a BackupName, String>,
    by_map: BTreeMap<Lineage, String>,
}

impl<'a> Groups<'a> {
    fn of(backups: &'a BTreeSet<BackupName>, files: &dyn Files) -> Self {
        let labelled = backups.iter().filter_map(|it| Some((it, files.label(it)?.group)));
        let by_backup = BTreeMap::from_iter(labelled);

        let maps = by_backup.iter().map(|(backup, group)| (backup.lineage, group.clone()));
        let by_map = maps.filter(|(lineage, _)| *lineage != Lineage::UNNAMED).collect();
        Self { by_backup, by_map }
    }

    /// A backup without a label belongs to the group that another backup of its map names.
    fn of_backup(&self, backup: &BackupName) -> Option<&str> {
        self.by_backup.get(backup).or(self.by_map.get(&backup.lineage)).map(String::as_str)
    }
}
