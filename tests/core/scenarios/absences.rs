//! Pods are away for longer than tombstones are kept, and the group lives on meanwhile.
//!
//! No live key may be dropped, and no deleted key may return, except in the two cases that
//! RELIABILITY.md lists. These are drawn too, and counted.

use super::{SECOND_US, Tally, swarm, swarm_of};
use crate::simulator::disks::{Disk, SNAPSHOT_INTERVAL_US};
use crate::simulator::{Settings, Simulator};
use fastrand::Rng;
use gossip_sidecar::MAX_SEEN;
use std::collections::{BTreeMap, BTreeSet};

const TOMBSTONE_TTL_US: u64 = 12 * SECOND_US;

/// How many keys each pod writes before an absence.
const KEYS_A_POD: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Absence {
    Offline,
    Halted,
    Suspended,
    PowerCut,
    Drained,
}

/// Why a deleted key may return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Excuse {
    Unconfirmed,
    TwoParts,
}

struct Group<'a> {
    simulator: Simulator,
    disks: Vec<Disk>,
    draw: Rng,
    tally: &'a mut Tally,
    present: Vec<usize>,
    absent: Vec<(usize, Absence)>,
    are_absent_in_touch: bool,
    /// When halted pods run again.
    return_us: u64,
    live: BTreeSet<String>,
    /// Keys of which no present pod may have a value.
    deleted: BTreeSet<String>,
    /// The same, once the pod that has deleted them is back.
    deleted_offline: BTreeSet<String>,
    excused: BTreeMap<String, Excuse>,
    keys_written: usize,
}

impl Group<'_> {
    fn happens(&mut self, name: &'static str, one_in: u32) -> bool {
        let happens = self.draw.u32(..one_in) == 0;
        *self.tally.entry(name).or_default() += u64::from(happens);
        happens
    }

    fn any_present(&mut self) -> usize {
        self.present[self.draw.usize(..self.present.len())]
    }

    /// Runs, and asserts all the while that no deleted key reaches a pod that has stayed.
    fn run_for(&mut self, us: u64) {
        let is_strict = |key: &&String| !self.excused.contains_key(*key);
        self.simulator.run_with_disks(&mut self.disks, us, |simulator| {
            for &node in &self.present {
                let store = &simulator.nodes[node].store;
                let back = self
                    .deleted
                    .iter()
                    .filter(is_strict)
                    .find(|key| store.has_stored_value(key, 0));
                assert_eq!(
                    back, None,
                    "a deleted key is back at {node}; absent: {:?}",
                    self.absent
                );
            }
        });
    }

    fn run_until(&mut self, what: &str, is_over: impl Fn(&Self) -> bool) {
        let end_us = self.simulator.now_us() + 120 * SECOND_US;
        while !is_over(self) {
            assert!(self.simulator.now_us() < end_us, "never happened: {what}");
            self.run_for(SECOND_US / 20);
        }
    }

    fn run_until_present_agree(&mut self) {
        self.run_until("the present pods are ready and agree", |group| {
            let nodes = &group.simulator.nodes;
            let root = nodes[group.present[0]].store.root();
            group.present.iter().all(|&it| nodes[it].is_ready() && nodes[it].store.root() == root)
        });
    }

    /// A round brings a receipt, and a save takes it to the disk.
    fn run_until_confirmed(&mut self) {
        self.run_until_present_agree();
        self.run_for(3 * SECOND_US + SNAPSHOT_INTERVAL_US);
    }

    fn write(&mut self, node: usize) -> String {
        self.keys_written += 1;
        let key = format!("key {}", self.keys_written);
        self.simulator.put(node, &key, b"value");
        self.live.insert(key.clone());
        key
    }

    fn leave(&mut self, absence: Absence) {
        let node = self.present.swap_remove(self.draw.usize(..self.present.len()));
        if self.happens("a write at the last moment", 2) {
            let key = self.write(node);
            if absence != Absence::Drained {
                self.excused.insert(key.clone(), Excuse::Unconfirmed);
                let has_it = |group: &Self, it: usize| {
                    group.simulator.nodes[it].store.has_stored_value(&key, 0)
                };
                self.run_until("it has spread", |it| it.present.iter().all(|&at| has_it(it, at)));
            }
        }

        if absence == Absence::Drained && self.happens("news during a drain", 2) {
            let writer = self.any_present();
            self.write(writer);
        }

        match absence {
            Absence::Offline => self.simulator.partition(&[node]),
            Absence::PowerCut => self.simulator.power_off(node, &mut self.disks[node]),
            Absence::Drained => self.simulator.shut_down(node, &mut self.disks[node]),
            Absence::Halted | Absence::Suspended => {
                self.simulator.halt(node, self.return_us - self.simulator.now_us());
            }
        }
        self.absent.push((node, absence));
    }

    /// An offline pod deletes a key, writes some, and may reboot.
    fn work_offline(&mut self, node: usize) {
        if self.happens("deletions offline", 2) {
            let key = self
                .live
                .iter()
                .find(|key| self.simulator.nodes[node].store.has_stored_value(key, 0));
            let key = key.cloned().expect("it has some");
            self.simulator.delete(node, &key);
            self.live.remove(&key);
            self.deleted_offline.insert(key);
        }
        for _ in 0..if self.happens("writes offline", 2) { 100 } else { 0 } {
            self.write(node);
            // Each save sets a checkpoint, and these crowd out the old ones.
            self.run_for(SECOND_US / 20);
        }
        if self.happens("reboots offline", 3) {
            // Its tombstone is overdue by the time of its last save.
            self.run_for(TOMBSTONE_TTL_US);
            self.write(node);
            self.run_for(SNAPSHOT_INTERVAL_US);
            self.simulator.power_off(node, &mut self.disks[node]);
            self.simulator.power_on(node, &mut self.disks[node]);
        }
    }

    /// Deletes keys at the present pods, a few milliseconds apart.
    fn delete(&mut self, keeps_none: bool) {
        let store = &self.simulator.nodes[self.present[0]].store;
        let mut keys: Vec<String> =
            self.live.iter().filter(|key| store.has_stored_value(key, 0)).cloned().collect();
        keys.retain(|_| keeps_none || self.draw.bool());

        for key in &keys {
            let node = self.any_present();
            self.simulator.delete(node, key);
            self.live.remove(key);
            self.simulator.run_for(5_000);
        }
        self.run_until_present_agree();
        self.deleted.extend(keys);
    }

    /// Starts a pod that reaches only the present ones.
    fn join(&mut self) -> usize {
        let node = self.simulator.join_with_disk(&mut self.disks);
        self.cut_off();
        node
    }

    fn cut_off(&mut self) {
        let offline = self.absent.iter().filter(|it| it.1 == Absence::Offline).map(|it| it.0);
        let offline = Vec::from_iter(offline);
        self.simulator.heal();
        for part in offline.chunks(if self.are_absent_in_touch { 2 } else { 1 }) {
            self.simulator.partition(part);
        }
    }

    fn restart_present(&mut self) {
        for node in self.present.clone() {
            self.simulator.shut_down(node, &mut self.disks[node]);
            self.simulator.power_on(node, &mut self.disks[node]);
            self.run_until_present_agree();
        }
    }

    fn roll_out(&mut self) {
        for old in self.present.clone() {
            let new = self.join();
            self.present.push(new);
            self.run_until_present_agree();
            self.present.retain(|&node| node != old);
            self.simulator.shut_down(old, &mut self.disks[old]);
        }
    }

    fn run_job(&mut self) {
        let job = self.join();
        self.simulator.run_for(2 * SECOND_US);
        self.simulator.shut_down(job, &mut self.disks[job]);
    }

    /// Runs jobs at one address until a pod that has stayed has met more of them than it remembers.
    fn flood(&mut self) {
        let witness = self.present[0];
        let job = self.join();
        let mut met = 0;
        for jobs in 0.. {
            assert!(jobs < 100 + 4 * met, "node {witness} has met only {met} of {jobs} jobs");
            self.simulator.run_for(2 * SECOND_US);
            let id = self.simulator.nodes[job].store.node();
            met += usize::from(
                self.simulator.nodes[witness].store.seen_revisions.revision_of(id).is_some(),
            );
            if met > MAX_SEEN {
                return self.simulator.shut_down(job, &mut self.disks[job]);
            }

            self.simulator.kill(job);
            self.disks[job] = Disk::default();
            self.simulator.power_on(job, &mut self.disks[job]);
        }
    }

    fn come_back(&mut self, left_us: u64) {
        let absent = self.absent.clone();
        self.run_for(self.return_us.saturating_sub(self.simulator.now_us() + SECOND_US / 10));
        self.simulator.heal();
        for &(node, absence) in &absent {
            match absence {
                Absence::Offline | Absence::Halted => {}
                Absence::Suspended => self.simulator.resume_machine(node, self.return_us - left_us),
                _ => self.simulator.power_on(node, &mut self.disks[node]),
            }
        }
        self.run_until("all agree", |group| {
            let nodes = &group.simulator.nodes;
            group.simulator.is_equal() && absent.iter().all(|it| nodes[it.0].is_ready())
        });

        self.present.extend(self.absent.drain(..).map(|(node, _)| node));
        self.are_absent_in_touch = false;
        self.deleted.append(&mut self.deleted_offline);
    }

    /// Asserts that all pods have every live key and no deleted one, and counts the exceptions.
    fn check(&mut self) {
        // By then the tombstones that came late are gone too.
        self.run_for(2 * TOMBSTONE_TTL_US);
        self.run_until_present_agree();
        self.simulator.check_stores();

        let store = &self.simulator.nodes[self.present[0]].store;
        assert_eq!(
            self.live.iter().find(|key| !store.has_stored_value(key, 0)),
            None,
            "a live key is lost"
        );
        assert_eq!(store.tombstones(), 0);
        for (key, excuse) in std::mem::take(&mut self.excused) {
            if store.has_stored_value(&key, 0) && self.deleted.remove(&key) {
                *self.tally.entry(excuse.name()).or_default() += 1;
                self.live.insert(key);
            }
        }
    }

    fn episode(&mut self) {
        for node in self.present.repeat(KEYS_A_POD) {
            self.write(node);
        }
        self.run_until_confirmed();

        let absence = self.draw_absence();
        let left_us = self.simulator.now_us();
        self.return_us = left_us + 6 * TOMBSTONE_TTL_US;
        self.leave(absence);
        if absence != Absence::Suspended
            && self.present.len() > 2
            && self.happens("a second absence", 3)
        {
            let second =
                self.draw.choice([Absence::Offline, Absence::PowerCut]).expect("there are two");
            self.run_until_confirmed();
            self.leave(second);
            self.maybe_stay_in_touch();
        }
        self.live_on(absence);
        self.come_back(left_us);
        self.check();
    }

    fn draw_absence(&mut self) -> Absence {
        let (name, absence) = [
            ("offline", Absence::Offline),
            ("offline", Absence::Offline),
            ("halted", Absence::Halted),
            ("suspended", Absence::Suspended),
            ("power cut", Absence::PowerCut),
            ("drained", Absence::Drained),
        ][self.draw.usize(..6)];
        *self.tally.entry(name).or_default() += 1;
        absence
    }

    fn maybe_stay_in_touch(&mut self) {
        let are_offline = self.absent.iter().all(|&(_, absence)| absence == Absence::Offline);
        if are_offline && self.happens("two parts", 3) {
            self.are_absent_in_touch = true;
            self.cut_off();
            self.excused.extend(self.live.iter().map(|key| (key.clone(), Excuse::TwoParts)));
        }
    }

    /// What happens during the absence.
    fn live_on(&mut self, absence: Absence) {
        // Exchanges under way time out.
        self.run_for(SECOND_US);
        for (node, absence) in self.absent.clone() {
            if absence == Absence::Offline {
                self.work_offline(node);
            }
        }

        // A halt has a fixed end, which leaves no time for these.
        if !matches!(absence, Absence::Halted | Absence::Suspended) {
            if self.happens("the others restart", 4) {
                self.restart_present();
            }
            if self.happens("the others are replaced", 4) {
                self.roll_out();
            }
            if self.present.len() == 1 && self.happens("more jobs than are remembered", 20) {
                self.flood();
            }
        }
        if self.happens("a job", 4) {
            self.run_job();
        }

        let is_running_out = self.happens("a return while tombstones run out", 3);
        self.return_us = self.return_us.max(self.simulator.now_us() + 2 * TOMBSTONE_TTL_US);
        if is_running_out {
            let ahead_us = TOMBSTONE_TTL_US + self.draw.u64(..SECOND_US / 5);
            self.run_for(self.return_us - ahead_us - self.simulator.now_us());
        }
        let keeps_none = self.happens("an empty map", 4);
        self.delete(keeps_none);
    }
}

impl Excuse {
    fn name(self) -> &'static str {
        match self {
            Self::Unconfirmed => "keys back, excused as unconfirmed",
            Self::TwoParts => "keys back, excused by two parts",
        }
    }
}

fn small_group(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(seed);
    let nodes = draw.usize(2..=6);
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes,
        starts_ready: false,
        tombstone_ttl_ms: TOMBSTONE_TTL_US / 1000,
        leg_us: [50, 500, 5_000][draw.usize(..3)],
        ..Settings::default()
    });
    let mut group = Group {
        disks: simulator.attach_disks(),
        simulator,
        draw,
        tally,
        present: (0..nodes).collect(),
        absent: Vec::new(),
        are_absent_in_touch: false,
        return_us: 0,
        live: BTreeSet::new(),
        deleted: BTreeSet::new(),
        deleted_offline: BTreeSet::new(),
        excused: BTreeMap::new(),
        keys_written: 0,
    };
    group.run_until_present_agree();
    group.episode();
    group.episode();

    let counters = &group.simulator.counters;
    *tally.entry("dropped on return").or_default() += counters.purged;
    *tally.entry("old records put off").or_default() += counters.records_put_off;
}

#[test]
fn deleted_keys_stay_deleted_through_a_few_random_absences() {
    let tally = swarm("absences", 0..40, small_group);
    assert!(tally["dropped on return"] > 0 && tally["deletions offline"] > 0, "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_groups_keeps_deleted_keys_deleted() {
    swarm_of("absences", small_group);
}
