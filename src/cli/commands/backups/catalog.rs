//! Decides about a folder of backups: the next number, which backups are held, and which go.
//!
//! All of it is a pure function of the names in the folder, the present map, the backups' labels, and
//! which files are intact. A decision is a list of [`Step`]s, in an order that is safe to break off.
//!
//! The rare cases of a loss:
//!
//! - If an earlier lineage returns, both its last backup and that of the map in between stay held.
//!   It may have come from an old snapshot, and nothing shows which keys it has.
//! - A backup of 0.12.0 or earlier does not say whether a loss came before it. A gap in the numbers
//!   before it then counts as one, unless other groups share the folder.
//! - If a lost map's backup is damaged or cannot be read, the one before it is held too.

use super::inventory::{Files, Inventory, Renamed};
use super::label::Label;
use super::name::{BackupName, StatusFile};
use crate::cli::commands::atomic_file::is_unfinished;
use crate::core::store::Lineage;
use std::collections::BTreeSet;
use std::num::NonZeroUsize;

/// The map of the sidecar that a run talks to.
#[derive(Clone, Default)]
pub struct PresentMap {
    pub group: String,
    pub lineage: Lineage,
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
    pub inventory: Inventory,
    pub present_map: &'a PresentMap,
}

impl<'a> Catalog<'a> {
    pub fn new(names: BTreeSet<String>, files: &'a dyn Files, present_map: &'a PresentMap) -> Self {
        let inventory = Inventory::of(&names, files, &present_map.group);
        Self { names, files, inventory, present_map }
    }

    /// Those of our group, the oldest first. Only these are held, rotated, or chosen for a restore.
    pub fn backups(&self) -> &[BackupName] {
        &self.inventory.ours
    }

    /// A number means one backup, whatever its group, and also if it gets its name back.
    pub fn next_serial(&self) -> u64 {
        let renamed = self.inventory.renamed.iter().map(|renamed| &renamed.backup);
        let newest = self.inventory.backups().chain(renamed).max();
        newest.map_or(1, |newest| newest.serial.saturating_add(1))
    }

    pub fn next_label(&self) -> Label {
        Label { group: self.present_map.group.clone(), last_loss_after: self.last_loss_after() }
    }

    pub fn has(&self, backup: &BackupName, status: StatusFile) -> bool {
        self.names.contains(&backup.with(status))
    }

    /// Whether another map came after the backup at this index, even if that map's files are gone.
    fn ends_a_map(&self, index: usize) -> bool {
        let backup = &self.backups()[index];
        let Some(next) = self.backups().get(index + 1) else {
            return self.present_map.lineage != backup.lineage;
        };

        let is_loss_between = match self.loss_noted_by(next) {
            Some(serial) => serial >= backup.serial,
            // The rotation of one group leaves a gap in the numbers only after a held backup.
            None => next.serial - backup.serial > 1 && self.inventory.of_other_groups.is_empty(),
        };
        is_loss_between || next.lineage != backup.lineage
    }

    /// A number that damage has made too high must not be handed on from backup to backup.
    fn loss_noted_by(&self, backup: &BackupName) -> Option<u64> {
        let serial = self.files.label(backup)?.last_loss_after;
        (serial < backup.serial).then_some(serial)
    }

    /// The number of the last backup before the latest loss, which may be gone; 0 without a loss.
    fn last_loss_after(&self) -> u64 {
        let noted = self.backups().iter().filter_map(|backup| self.loss_noted_by(backup));
        let seen = (0..self.backups().len()).rfind(|&index| self.ends_a_map(index));
        noted.chain(seen.map(|index| self.backups()[index].serial)).max().unwrap_or(0)
    }

    /// The last backup before the latest loss, settled or not. `None` also once it has rotated away.
    pub fn before_latest_loss(&self) -> Option<&BackupName> {
        let serial = self.last_loss_after();
        let is_it =
            |&index: &usize| self.backups()[index].serial == serial && self.ends_a_map(index);
        (0..self.backups().len()).rfind(is_it).map(|index| &self.backups()[index])
    }

    /// The newest file that was renamed, unless it is older than this backup.
    pub fn renamed_since(&self, backup: Option<&BackupName>) -> Option<&Renamed> {
        let newest = self.inventory.renamed.iter().max_by_key(|renamed| renamed.backup.serial);
        newest.filter(|it| backup.is_none_or(|backup| it.backup.serial >= backup.serial))
    }

    /// The damaged backups whose group no other backup names. The damage may be in that name.
    pub fn of_doubtful_groups(&self) -> impl Iterator<Item = &BackupName> {
        let sole_backups = self.inventory.of_other_groups.values().filter(|it| it.len() == 1);
        sole_backups.flatten().filter(|backup| !self.files.is_intact(backup))
    }

    /// The last backup before each loss unless it is settled, the newest first. If such a backup is
    /// not intact, the one before it counts too.
    pub fn of_lost_maps(&self) -> Vec<&BackupName> {
        let mut found = Vec::new();
        let mut needs_substitute = false;

        for (index, backup) in self.backups().iter().enumerate().rev() {
            if !self.ends_a_map(index) && !needs_substitute {
                continue;
            }

            needs_substitute = !self.files.is_intact(backup);
            if !self.has(backup, StatusFile::Settled) {
                found.push(backup);
            }
        }
        found
    }

    /// The backups that no rotation removes, the oldest first.
    pub fn held(&self) -> Vec<&BackupName> {
        let of_lost_maps = self.of_lost_maps();
        let is_held = |backup: &&BackupName| {
            of_lost_maps.contains(backup) || self.has(backup, StatusFile::Differs)
        };
        self.backups().iter().filter(is_held).collect()
    }

    /// How many of the newest backups stay whatever `keep` is: all from the newest intact one on.
    pub fn fewest_to_keep(&self) -> usize {
        let mut newest_first = self.backups().iter().rev();
        newest_first.position(|backup| self.files.is_intact(backup)).unwrap_or(0) + 1
    }

    /// Removes what killed runs have left, and all backups but the held ones and the newest `keep`.
    /// `None` keeps all.
    pub fn rotate(&self, keep: Option<NonZeroUsize>) -> Vec<Step> {
        let leftovers = self.names.iter().filter(|name| self.is_left_over(name));
        let mut steps: Vec<_> = leftovers.cloned().map(Step::Remove).collect();

        let kept = keep.map_or(usize::MAX, |keep| keep.get().max(self.fewest_to_keep()));
        let surplus = &self.backups()[..self.backups().len().saturating_sub(kept)];
        let held = self.held();

        steps.extend(self.remove(surplus.iter().filter(|backup| !held.contains(backup))));
        steps
    }

    /// Takes the oldest first, so that a run which is killed leaves no gap that looks like a loss.
    pub fn remove<'b>(&self, backups: impl Iterator<Item = &'b BackupName>) -> Vec<Step> {
        let mut steps = Vec::new();
        for backup in backups {
            steps.push(Step::Remove(backup.to_string()));

            let files = StatusFile::ALL.into_iter().filter(|status| self.has(backup, *status));
            steps.extend(files.map(|status| Step::Remove(backup.with(status))));
        }
        steps
    }

    fn is_left_over(&self, name: &str) -> bool {
        let is_gone = |backup: BackupName| {
            let is_renamed = self.inventory.renamed.iter().any(|it| it.backup == backup);
            !is_renamed && !self.names.contains(&backup.to_string())
        };
        is_unfinished(name) || StatusFile::backup_of(name).is_some_and(is_gone)
    }

    /// Lets a held backup rotate like any other.
    pub fn give_up(&self, backup: &BackupName) -> Vec<Step> {
        let mut steps = vec![Step::Create(backup.with(StatusFile::Settled))];
        if self.has(backup, StatusFile::Differs) {
            steps.push(Step::Remove(backup.with(StatusFile::Differs)));
        }
        steps
    }
}

/// Records that a backup was restored, and that a later one has the restored keys.
pub fn settle(backup: &BackupName, has_other_values: bool) -> Vec<Step> {
    let files =
        has_other_values.then_some(StatusFile::Differs).into_iter().chain([StatusFile::Settled]);
    files.map(|status| Step::Create(backup.with(status))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::commands::backups::name::Checksum;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use std::collections::BTreeMap;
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
        /// Of any lost map, as with `--backup`.
        Restore {
            backup: Index,
            has_other_values: bool,
            steps: usize,
        },
        GiveUp {
            backup: Index,
            steps: usize,
        },
        Damage(Index),
        /// Another group has the same folder.
        BackupOfNeighbour {
            keep: usize,
        },
    }

    fn any_event() -> impl Strategy<Value = Event> {
        let steps = || prop_oneof![3 => Just(usize::MAX), 1 => 0..4_usize];
        prop_oneof![
            2 => (1..5_u8).prop_map(|map| Event::Loss { map }),
            8 => (0..4_usize, any::<bool>(), steps()).prop_map(|(keep, is_volume_full, steps)| {
                Event::Backup { keep, is_volume_full, steps }
            }),
            1 => (any::<Index>(), any::<bool>(), steps()).prop_map(|(backup, has_other_values, steps)| {
                Event::Restore { backup, has_other_values, steps }
            }),
            1 => (any::<Index>(), steps())
                .prop_map(|(backup, steps)| Event::GiveUp { backup, steps }),
            1 => any::<Index>().prop_map(Event::Damage),
            2 => (0..4_usize).prop_map(|keep| Event::BackupOfNeighbour { keep }),
        ]
    }

    /// Any name, or one that misses ours by little.
    fn any_name_of_a_user() -> impl Strategy<Value = String> {
        prop_oneof![
            "[^/]{1,40}",
            r"\.(gossip-sidecar|new)-([0-9a-f]{0,15}|[0-9a-f]{17,20}|[A-F]{16}|[a-z.]{1,15})",
            r"[0-9]{1,10}_(|[0-9a-f]{12}_)[0-9T-]{0,12}Z\.ndjson(|\.settled|\.differs)",
            r"(\+[0-9]{4}|[0-9]{1,4}|[0-9]{6,10}|00000)_(|[0-9a-f]{12}_)2026-12-01T0317Z\.ndjson(|\.settled)",
            r"00001_([a-z]{1,11}|[A-F]{12}|0{12}_[0-9a-f]{1,7}|0{12}_\+0{7})_2026-12-01T0317Z\.ndjson",
            r"00001_2026-(13-01T0317|12-32T0317|12-01T2417|12-01T031700|12-01T03:17)Z\.ndjson",
        ]
    }

    fn lineage(map: u8) -> Lineage {
        Lineage::parse(&format!("{map:012x}")).unwrap()
    }

    fn map_of(group: &str, map: u8) -> PresentMap {
        PresentMap { group: group.to_owned(), lineage: lineage(map) }
    }

    /// By the numbers of the backups.
    #[derive(Default)]
    struct Contents {
        damaged: BTreeSet<u64>,
        labels: BTreeMap<u64, Label>,
    }

    impl Files for Contents {
        fn is_intact(&self, backup: &BackupName) -> bool {
            !self.damaged.contains(&backup.serial)
        }

        fn label(&self, backup: &BackupName) -> Option<Label> {
            self.labels.get(&backup.serial).cloned()
        }
    }

    /// A folder, and what has really happened to it, which the catalog has to work out.
    #[derive(Default)]
    struct Site {
        names: BTreeSet<String>,
        map: PresentMap,
        contents: Contents,
        /// Whether our backups lack labels, like those of earlier releases.
        is_unlabelled: bool,
        newest: Option<BackupName>,
        /// The backups after which one of another map was made, until they are settled.
        of_lost_maps: BTreeSet<BackupName>,
        /// The restored backups that have other values, until they are given up.
        differing: BTreeSet<BackupName>,
        settled: BTreeSet<BackupName>,
        /// The last backup after which one of another map was made.
        before_latest_loss: Option<BackupName>,
    }

    impl Site {
        fn new(is_unlabelled: bool) -> Self {
            Self { map: map_of("shop", 0), is_unlabelled, ..Self::default() }
        }

        fn catalog(&self) -> Catalog<'_> {
            Catalog::new(self.names.clone(), &self.contents, &self.map)
        }

        fn files_of_neighbour(&self) -> Vec<u64> {
            let serials =
                self.names.iter().filter_map(|name| Some(BackupName::parse(name)?.serial));
            let label_of = |serial: &u64| self.contents.labels.get(serial);
            serials.filter(|it| label_of(it).is_some_and(|label| label.group != "shop")).collect()
        }

        fn newest_intact(&self) -> Option<BackupName> {
            self.catalog().backups().iter().rfind(|it| self.contents.is_intact(it)).cloned()
        }

        fn write_file(&mut self, map: &PresentMap) -> BackupName {
            let catalog = Catalog::new(self.names.clone(), &self.contents, map);
            let new = BackupName::new(catalog.next_serial(), map.lineage, Checksum(0), UNIX_EPOCH);

            let label = catalog.next_label();
            if !self.is_unlabelled {
                self.contents.labels.insert(new.serial, label);
            }
            assert!(self.names.insert(new.to_string()));
            new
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

            let new = self.write_file(&self.map.clone());
            assert!(self.newest.as_ref().is_none_or(|newest| newest.serial < new.serial));

            let previous = self.newest.replace(new);
            let Some(lost) = previous.filter(|it| it.lineage != self.map.lineage) else { return };
            if !self.settled.contains(&lost) {
                self.of_lost_maps.insert(lost.clone());
            }
            self.before_latest_loss = Some(lost);
        }

        fn rotate(&mut self, keep: usize, steps_left: &mut usize) {
            let newest_intact = self.newest_intact();
            let files_of_neighbour = self.files_of_neighbour();

            let steps = self.catalog().rotate(NonZeroUsize::new(keep));
            self.apply(steps, steps_left);

            assert_eq!(self.newest_intact(), newest_intact);
            assert_eq!(self.files_of_neighbour(), files_of_neighbour);
        }

        fn back_up_neighbour(&mut self, keep: usize) {
            let ours = self.catalog().backups().to_vec();
            let map = map_of("staging", 9);
            self.write_file(&map);

            let catalog = Catalog::new(self.names.clone(), &self.contents, &map);
            self.apply(catalog.rotate(NonZeroUsize::new(keep)), &mut { usize::MAX });
            assert_eq!(self.catalog().backups(), ours);
        }

        fn restore(&mut self, index: Index, has_other_values: bool, mut steps_left: usize) {
            let catalog = self.catalog();
            let mut offered = catalog.of_lost_maps();
            offered.retain(|backup| self.contents.is_intact(backup));
            if offered.is_empty() {
                return;
            }

            let backup = (*index.get(&offered)).clone();
            assert!(!self.settled.contains(&backup), "{backup} is offered again");

            self.save(&mut steps_left);
            self.apply(settle(&backup, has_other_values), &mut steps_left);
            if has_other_values && self.settled.contains(&backup) {
                self.differing.insert(backup);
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
                Event::Loss { map } => self.map.lineage = lineage(map),
                Event::Backup { keep, is_volume_full, mut steps } => {
                    if is_volume_full {
                        self.rotate(keep, &mut steps);
                    }
                    self.save(&mut steps);
                    self.rotate(keep, &mut steps);
                }
                Event::Restore { backup, has_other_values, steps } => {
                    self.restore(backup, has_other_values, steps)
                }
                // Without labels, nothing tells the groups apart.
                Event::BackupOfNeighbour { .. } if self.is_unlabelled => {}
                Event::BackupOfNeighbour { keep } => self.back_up_neighbour(keep),
                Event::GiveUp { backup, steps } => self.give_up(backup, steps),
                Event::Damage(index) => {
                    let catalog = self.catalog();
                    if !catalog.backups().is_empty() {
                        let serial = index.get(catalog.backups()).serial;
                        self.contents.damaged.insert(serial);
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
            is_unlabelled: bool,
        ) {
            let mut site = Site::new(is_unlabelled);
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
            is_unlabelled: bool,
        ) {
            let mut site = Site::new(is_unlabelled);
            for event in events.into_iter().filter(|event| !matches!(event, Event::Damage(_))) {
                site.undergo(event);
            }
            site.undergo(Event::Backup { keep, is_volume_full: false, steps: usize::MAX });

            let catalog = site.catalog();
            let reported = BTreeSet::from_iter(catalog.of_lost_maps().into_iter().cloned());
            prop_assert_eq!(&reported, &site.of_lost_maps);

            if !is_unlabelled {
                let is_there = |backup: &&BackupName| site.names.contains(&backup.to_string());
                prop_assert_eq!(catalog.before_latest_loss(), site.before_latest_loss.as_ref().filter(is_there));
            }

            let held = catalog.held();
            let mut older = catalog.backups().iter().rev().skip(keep);
            prop_assert!(older.all(|backup| held.contains(&backup)));
            prop_assert_eq!(catalog.rotate(NonZeroUsize::new(keep)), []);
        }

        #[test]
        fn no_run_touches_or_counts_a_file_of_the_user(
            events in prop::collection::vec(any_event(), 1..30),
            own_names in prop::collection::btree_set(any_name_of_a_user(), 1..8),
        ) {
            let mut site = Site::new(false);
            let mut twin = Site { names: own_names.clone(), ..Site::new(false) };
            for event in events {
                site.undergo(event.clone());
                twin.undergo(event);
            }
            prop_assert_eq!(twin.names, &site.names | &own_names);
        }

        #[test]
        fn a_backup_with_more_around_its_name_is_known_and_never_removed(
            before in "|[ -~]{0,8}[^0-9/]",
            ending in "[ -~]{0,12}",
        ) {
            let backup = BackupName::new(7, lineage(1), Checksum(0), UNIX_EPOCH);
            let name = before + &backup.to_string().replace(".ndjson", &ending);
            prop_assume!(BackupName::parse(&name).is_none());

            let mut site = Site { names: [name.clone()].into(), ..Site::new(false) };
            for _ in 0..2 {
                site.undergo(Event::Backup { keep: 1, is_volume_full: false, steps: usize::MAX });
            }
            prop_assert!(site.names.contains(&name));
            prop_assert_eq!(site.newest.unwrap().serial, 9);
        }

        #[test]
        fn a_name_is_read_as_it_is_written(serial in 1..=u64::MAX, map: u8, checksum: u32) {
            let name = BackupName::new(serial, lineage(map), Checksum(checksum), UNIX_EPOCH);
            prop_assert_eq!(BackupName::parse(&name.to_string()), Some(name));
        }
    }

    #[test]
    fn the_last_intact_backup_of_a_lost_map_is_held_with_the_damaged_ones_after_it() {
        let names = (1..=4).map(|serial| format!("{serial:05}_2027-01-0{serial}T0317Z.ndjson"));
        let contents = Contents { damaged: [3, 4].into(), ..Contents::default() };
        let site =
            Site { names: names.collect(), contents, map: map_of("shop", 1), ..Site::new(true) };
        let catalog = site.catalog();

        let held = catalog.held();
        assert_eq!(Vec::from_iter(held.iter().map(|backup| backup.serial)), [2, 3, 4]);
    }
}
