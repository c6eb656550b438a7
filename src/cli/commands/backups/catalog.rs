//! Decides about a folder of backups: the next number, which backups are held, and which go.
//!
//! All of it is a pure function of the names in the folder, the present map's lineage, and which
//! files are intact. A decision is a list of [`Step`]s, in an order that is safe to break off.

use super::name::{BackupName, Marker};
use crate::cli::commands::atomic_file::UNFINISHED_PREFIX;
use crate::core::store::Lineage;
use std::collections::BTreeSet;
use std::num::NonZeroUsize;

/// How the Jobs of 0.11.0 began the name of an unfinished file.
const UNFINISHED_COPY_PREFIX: &str = ".new-";

/// Reading a file takes time, so this is asked only of the few backups that need it.
pub trait Files {
    fn is_intact(&self, backup: &BackupName) -> bool;
}

/// A change of the folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Of an empty file.
    Create(String),
    Remove(String),
}

pub struct Catalog<'a> {
    names: BTreeSet<String>,
    files: &'a dyn Files,
    /// The oldest first.
    backups: Vec<BackupName>,
    present_map: Lineage,
}

impl<'a> Catalog<'a> {
    pub fn new(names: BTreeSet<String>, files: &'a dyn Files, present_map: Lineage) -> Self {
        let mut backups: Vec<_> = names.iter().filter_map(|name| BackupName::parse(name)).collect();
        backups.sort_unstable();
        Self { names, files, backups, present_map }
    }

    pub fn backups(&self) -> &[BackupName] {
        &self.backups
    }

    pub fn next_serial(&self) -> u64 {
        self.backups.last().map_or(1, |newest| newest.serial.saturating_add(1))
    }

    pub fn has(&self, backup: &BackupName, marker: Marker) -> bool {
        self.names.contains(&backup.with(marker))
    }

    /// Whether another map came after the backup at this index. A gap in the numbers shows that
    /// even if the other map's files are gone: the rotation leaves one only after a held backup.
    fn ends_a_map(&self, index: usize) -> bool {
        let backup = &self.backups[index];
        match self.backups.get(index + 1) {
            Some(next) => next.lineage != backup.lineage || next.serial - backup.serial > 1,
            None => self.present_map != backup.lineage,
        }
    }

    /// The last backup before the latest loss, settled or not.
    pub fn before_latest_loss(&self) -> Option<&BackupName> {
        (0..self.backups.len())
            .rfind(|&index| self.ends_a_map(index))
            .map(|index| &self.backups[index])
    }

    /// The last backup before each loss unless it is settled, the newest first. If such a backup is
    /// not intact, the one before it counts too.
    pub fn of_lost_maps(&self) -> Vec<&BackupName> {
        let mut found = Vec::new();
        let mut needs_substitute = false;

        for (index, backup) in self.backups.iter().enumerate().rev() {
            if !self.ends_a_map(index) && !needs_substitute {
                continue;
            }

            needs_substitute = !self.files.is_intact(backup);
            if !self.has(backup, Marker::Settled) {
                found.push(backup);
            }
        }
        found
    }

    /// The backups that no rotation removes, the oldest first.
    pub fn held(&self) -> Vec<&BackupName> {
        let of_lost_maps = self.of_lost_maps();
        let is_held = |backup: &&BackupName| {
            of_lost_maps.contains(backup) || self.has(backup, Marker::Differs)
        };
        self.backups.iter().filter(is_held).collect()
    }

    /// Removes what killed runs have left, and all backups but the held ones and the newest `keep`.
    /// `None` keeps all.
    pub fn rotate(&self, keep: Option<NonZeroUsize>) -> Vec<Step> {
        let leftovers = self.names.iter().filter(|name| self.is_left_over(name));
        let mut steps: Vec<_> = leftovers.cloned().map(Step::Remove).collect();

        let surplus = keep.map_or(0, |keep| self.backups.len().saturating_sub(keep.get()));
        let held = self.held();

        // The oldest go first, so that a run which is killed leaves no gap that looks like a loss.
        for backup in self.backups[..surplus].iter().filter(|backup| !held.contains(backup)) {
            steps.push(Step::Remove(backup.to_string()));
            if self.has(backup, Marker::Settled) {
                steps.push(Step::Remove(backup.with(Marker::Settled)));
            }
        }
        steps
    }

    fn is_left_over(&self, name: &str) -> bool {
        let is_marker_of_no_file = |marker: &Marker| {
            let backup = name.strip_suffix(marker.suffix());
            backup.is_some_and(|it| BackupName::parse(it).is_some() && !self.names.contains(it))
        };

        name.starts_with(UNFINISHED_PREFIX)
            || name.starts_with(UNFINISHED_COPY_PREFIX)
            || Marker::ALL.iter().any(is_marker_of_no_file)
    }

    /// Lets a held backup rotate like any other.
    pub fn give_up(&self, backup: &BackupName) -> Vec<Step> {
        let mut steps = vec![Step::Create(backup.with(Marker::Settled))];
        if self.has(backup, Marker::Differs) {
            steps.push(Step::Remove(backup.with(Marker::Differs)));
        }
        steps
    }
}

/// Records that a backup was restored, and that a later one has the restored keys.
pub fn settle(backup: &BackupName, has_other_values: bool) -> Vec<Step> {
    let markers = has_other_values.then_some(Marker::Differs).into_iter().chain([Marker::Settled]);
    markers.map(|marker| Step::Create(backup.with(marker))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::commands::backups::name::Checksum;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use std::time::UNIX_EPOCH;

    /// A run's last field is the number of steps after which it is killed.
    #[derive(Clone, Debug)]
    enum Event {
        /// A map begins. An earlier one may return, as from an old snapshot.
        Loss {
            map: u8,
        },
        Backup {
            keep: usize,
            is_volume_full: bool,
            steps: usize,
        },
        Restore {
            has_other_values: bool,
            steps: usize,
        },
        GiveUp {
            backup: Index,
            steps: usize,
        },
        Damage(Index),
    }

    fn any_event() -> impl Strategy<Value = Event> {
        let steps = || prop_oneof![3 => Just(usize::MAX), 1 => 0..4_usize];
        prop_oneof![
            2 => (1..5_u8).prop_map(|map| Event::Loss { map }),
            8 => (0..4_usize, any::<bool>(), steps()).prop_map(|(keep, is_volume_full, steps)| {
                Event::Backup { keep, is_volume_full, steps }
            }),
            1 => (any::<bool>(), steps())
                .prop_map(|(has_other_values, steps)| Event::Restore { has_other_values, steps }),
            1 => (any::<Index>(), steps())
                .prop_map(|(backup, steps)| Event::GiveUp { backup, steps }),
            1 => any::<Index>().prop_map(Event::Damage),
        ]
    }

    fn lineage(map: u8) -> Lineage {
        Lineage::parse(&format!("{map:012x}")).unwrap()
    }

    /// The numbers of the backups that are damaged.
    #[derive(Default)]
    struct Damaged(BTreeSet<u64>);

    impl Files for Damaged {
        fn is_intact(&self, backup: &BackupName) -> bool {
            !self.0.contains(&backup.serial)
        }
    }

    /// A folder, and what has really happened to it, which the catalog has to work out.
    #[derive(Default)]
    struct Site {
        names: BTreeSet<String>,
        map: Lineage,
        damaged: Damaged,
        newest: Option<BackupName>,
        /// The backups after which one of another map was made, until they are settled.
        of_lost_maps: BTreeSet<BackupName>,
        /// The restored backups that have other values, until they are given up.
        differing: BTreeSet<BackupName>,
        settled: BTreeSet<BackupName>,
    }

    impl Site {
        fn catalog(&self) -> Catalog<'_> {
            Catalog::new(self.names.clone(), &self.damaged, self.map)
        }

        fn apply(&mut self, steps: Vec<Step>, steps_left: &mut usize) {
            for step in steps.into_iter().take(*steps_left) {
                *steps_left -= 1;
                match step {
                    Step::Create(name) => self.create(name),
                    Step::Remove(name) => {
                        assert!(self.names.remove(&name), "{name} does not exist")
                    }
                }
            }
        }

        fn create(&mut self, name: String) {
            if let Some(backup) = name.strip_suffix(".settled").and_then(BackupName::parse) {
                self.of_lost_maps.remove(&backup);
                self.settled.insert(backup);
            }
            self.names.insert(name);
        }

        fn save(&mut self, steps_left: &mut usize) {
            let Some(fewer) = steps_left.checked_sub(1) else { return };
            *steps_left = fewer;

            let new =
                BackupName::new(self.catalog().next_serial(), self.map, Checksum(0), UNIX_EPOCH);
            assert!(self.newest.as_ref().is_none_or(|newest| newest.serial < new.serial));
            self.names.insert(new.to_string());

            let previous = self.newest.replace(new);
            let is_lost = |it: &BackupName| it.lineage != self.map && !self.settled.contains(it);
            self.of_lost_maps.extend(previous.filter(is_lost));
        }

        fn rotate(&mut self, keep: usize, steps_left: &mut usize) {
            let steps = self.catalog().rotate(NonZeroUsize::new(keep));
            self.apply(steps, steps_left);
        }

        fn restore(&mut self, has_other_values: bool, mut steps_left: usize) {
            let chosen = Vec::from_iter(self.catalog().of_lost_maps().into_iter().cloned());
            if chosen.is_empty() || chosen.iter().any(|backup| !self.damaged.is_intact(backup)) {
                return;
            }

            self.save(&mut steps_left);
            for backup in &chosen {
                assert!(!self.settled.contains(backup), "{backup} is chosen again");
                self.apply(settle(backup, has_other_values), &mut steps_left);
                if has_other_values && self.settled.contains(backup) {
                    self.differing.insert(backup.clone());
                }
            }
        }

        fn give_up(&mut self, index: Index, mut steps_left: usize) {
            let catalog = self.catalog();
            let held = catalog.held();
            if held.is_empty() {
                return;
            }

            let backup = (*index.get(&held)).clone();
            let steps = catalog.give_up(&backup);
            self.differing.remove(&backup);
            self.apply(steps, &mut steps_left);
        }

        fn undergo(&mut self, event: Event) {
            match event {
                Event::Loss { map } => self.map = lineage(map),
                Event::Backup { keep, is_volume_full, mut steps } => {
                    if is_volume_full {
                        self.rotate(keep, &mut steps);
                    }
                    self.save(&mut steps);
                    self.rotate(keep, &mut steps);
                }
                Event::Restore { has_other_values, steps } => self.restore(has_other_values, steps),
                Event::GiveUp { backup, steps } => self.give_up(backup, steps),
                Event::Damage(index) => {
                    let catalog = self.catalog();
                    if !catalog.backups().is_empty() {
                        let serial = index.get(catalog.backups()).serial;
                        self.damaged.0.insert(serial);
                    }
                }
            }
        }
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(1024))]

        #[test]
        fn no_run_or_kill_removes_a_backup_that_is_neither_restored_nor_given_up(
            events in prop::collection::vec(any_event(), 1..60),
        ) {
            let mut site = Site::default();
            for event in events {
                site.undergo(event);

                let needed = site.of_lost_maps.iter().chain(&site.differing).chain(&site.newest);
                for backup in needed {
                    prop_assert!(site.names.contains(&backup.to_string()), "{backup} is gone");
                }

                let catalog = site.catalog();
                let offered = catalog.of_lost_maps();
                prop_assert!(site.of_lost_maps.iter().all(|backup| offered.contains(&backup)));
            }
        }

        #[test]
        fn without_damage_only_real_losses_are_reported_and_the_rest_rotates(
            events in prop::collection::vec(any_event(), 1..60),
            keep in 1..4_usize,
        ) {
            let mut site = Site::default();
            for event in events.into_iter().filter(|event| !matches!(event, Event::Damage(_))) {
                site.undergo(event);
            }
            site.undergo(Event::Backup { keep, is_volume_full: false, steps: usize::MAX });

            let catalog = site.catalog();
            let reported = BTreeSet::from_iter(catalog.of_lost_maps().into_iter().cloned());
            prop_assert_eq!(&reported, &site.of_lost_maps);

            let held = catalog.held();
            let mut older = catalog.backups().iter().rev().skip(keep);
            prop_assert!(older.all(|backup| held.contains(&backup)));
            prop_assert_eq!(catalog.rotate(NonZeroUsize::new(keep)), []);
        }

        #[test]
        fn a_name_is_read_as_it_is_written(serial: u64, map: u8, checksum: u32) {
            let name = BackupName::new(serial, lineage(map), Checksum(checksum), UNIX_EPOCH);
            prop_assert_eq!(BackupName::parse(&name.to_string()), Some(name));
        }
    }

    #[test]
    fn the_last_intact_backup_of_a_lost_map_is_held_with_the_damaged_ones_after_it() {
        let names = (1..=4).map(|serial| format!("{serial:05}_2027-01-0{serial}T0317Z.ndjson"));
        let damaged = Damaged([3, 4].into());
        let catalog = Catalog::new(names.collect(), &damaged, lineage(1));

        let held = catalog.held();
        assert_eq!(Vec::from_iter(held.iter().map(|backup| backup.serial)), [2, 3, 4]);
    }

    #[test]
    fn a_users_own_files_are_never_touched() {
        let names =
            ["notes.ndjson", "notes.settled", "x_1Z.ndjson", "1_my_own_copy_Z.ndjson", ".site"];
        let none = Damaged::default();
        let catalog = Catalog::new(names.map(str::to_owned).into(), &none, lineage(1));

        assert_eq!(catalog.rotate(NonZeroUsize::new(1)), []);
        assert_eq!(catalog.next_serial(), 1);
    }
}
