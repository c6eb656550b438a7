//! Pods are away for longer than tombstones are kept, and the group lives on meanwhile.
//!
//! No live key may be dropped, and no deleted key may return, except in three cases that
//! DELETIONS.md lists. These cases, the *excuses*, are drawn too, and counted.
//!
//! In each *episode* one or two pods leave, the *present* pods delete keys, and the *absent* pods
//! come back.

mod guests;
mod fast_clocks;
mod old_group;

use super::{SECOND_US, Tally, add_counts, draw_event, swarm, swarm_from_env};
use crate::simulator::addresses::address_of;
use crate::simulator::disks::{Disk, SNAPSHOT_INTERVAL_US};
use crate::simulator::{Settings, Simulator};
use crate::support::sized;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount;
use gossip_sidecar::internals::core::store::{MAX_VECTOR_ITEMS, WallTime};
use guests::Guest;
use std::collections::{BTreeMap, BTreeSet};

const TOMBSTONE_TTL_US: u64 = 12 * SECOND_US;

/// How many keys each pod writes before an absence.
const KEYS_A_POD: usize = 12;

/// TTLs are drawn from this range, on a logarithmic scale: from a tenth of a second to a year.
const MIN_TTL_MS: f64 = 100.0;
const MAX_TTL_MS: f64 = 366.0 * 86_400_000.0;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Absence {
    Offline,
    /// The process is stopped, and its uptime goes on.
    Frozen,
    /// The machine sleeps, and the uptime stands still too.
    Suspended,
    PowerCut,
    Drained,
}

/// Why a deleted key may return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Excuse {
    /// The key was written so shortly before the absence that its writer had no confirmation.
    Unconfirmed,
    /// The absent pods stayed in touch with each other, so that none of them was isolated.
    TwoParts,
    /// The key expires no later than a value that a fast clock has removed.
    FastClock,
}

struct Group<'a> {
    simulator: Simulator,
    disks: Vec<Disk>,
    draw: Rng,
    tally: &'a mut Tally,
    present: Vec<usize>,
    absent: Vec<(usize, Absence)>,
    are_absent_in_touch: bool,
    guests: Vec<Guest>,
    /// When the absent pods come back.
    rejoin_us: u64,
    /// Keys that must not be lost before they expire.
    live: BTreeSet<String>,
    /// When the keys with a TTL expire.
    expiries_ms: BTreeMap<String, u64>,
    /// The latest of those expiries that a fast clock has reached.
    expired_early_up_to_ms: Option<u64>,
    /// Keys of which no present pod may have a value.
    deleted: BTreeSet<String>,
    /// Keys that an offline pod has deleted. They join `deleted` once that pod is back.
    deleted_offline: BTreeSet<String>,
    excused: BTreeMap<String, Excuse>,
    keys_written: usize,
}

impl Group<'_> {
    fn happens(&mut self, name: &'static str, one_in: u32) -> bool {
        draw_event(&mut self.draw, self.tally, name, one_in)
    }

    fn has_value(&self, node: usize, key: &str) -> bool {
        self.simulator.nodes[node].has_value(key)
    }

    /// Whether the key has so long to live that all pods can still be made to agree on it.
    fn is_far_from_expiry(&self, key: &str) -> bool {
        let soon_ms = self.simulator.true_time().unix_ms() + 2_000;
        self.expiries_ms.get(key).is_none_or(|&expires_at| soon_ms < expires_at)
    }

    fn any_present(&mut self) -> usize {
        self.present[self.draw.usize(..self.present.len())]
    }

    /// Runs, and asserts all the while that no deleted key reaches a pod that has stayed.
    fn run_for(&mut self, us: u64) {
        let has_no_excuse = |key: &&String| !self.excused.contains_key(*key);
        self.simulator.run_with_disks(&mut self.disks, us, |simulator| {
            let now_ms = simulator.true_time().unix_ms();
            for &node in &self.present {
                let pod = &simulator.nodes[node];
                let mut must_stay_deleted = self.deleted.iter().filter(has_no_excuse);
                let back = must_stay_deleted
                    .find(|key| pod.store.has_stored_value(key, WallTime::from_unix_ms(now_ms)));
                let absent = &self.absent;
                assert_eq!(back, None, "a deleted key is back at {node}; absent: {absent:?}");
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
            let mut present = group.present.iter().map(|&node| &nodes[node]);
            present.all(|node| node.is_ready() && node.store.root() == root)
        });
    }

    /// Runs until peers have confirmed each pod's writes, and the pod has saved that confirmation.
    fn run_until_confirmed(&mut self) {
        self.run_until_present_agree();
        self.run_for(3 * SECOND_US + SNAPSHOT_INTERVAL_US);
    }

    /// Writes a new key. Two in three have a TTL.
    fn write(&mut self, node: usize) -> String {
        let ttl_ms = MIN_TTL_MS * (MAX_TTL_MS / MIN_TTL_MS).powf(self.draw.f64());
        let has_ttl = self.draw.u32(..3) > 0;
        self.write_for(node, has_ttl.then_some(ttl_ms as u64))
    }

    fn write_for(&mut self, node: usize, ttl_ms: Option<u64>) -> String {
        self.keys_written += 1;
        let key = format!("key {}", self.keys_written);
        self.simulator.put_for(node, &key, b"value", ttl_ms);

        let entry = self.simulator.nodes[node].store.entry(&key).expect("it was just written");
        if let Some(expires_at) = entry.value_expiry() {
            self.expiries_ms.insert(key.clone(), expires_at.unix_ms());
        }
        self.live.insert(key.clone());
        key
    }

    fn leave(&mut self, absence: Absence) {
        let node = self.present.swap_remove(self.draw.usize(..self.present.len()));
        if self.happens("a write at the last moment", 2) {
            let key = self.write(node);
            if absence != Absence::Drained {
                self.excused.insert(key.clone(), Excuse::Unconfirmed);
                self.run_until("the last write has spread", |group| {
                    !group.is_far_from_expiry(&key)
                        || group.present.iter().all(|&pod| group.has_value(pod, &key))
                });
            }
        }

        if absence == Absence::Drained && self.happens("writes during a drain", 2) {
            let writer = self.any_present();
            self.write(writer);
        }

        match absence {
            Absence::Offline => self.simulator.partition(&[node]),
            Absence::PowerCut => self.simulator.power_off(node, &mut self.disks[node]),
            Absence::Drained => self.simulator.shut_down(node, &mut self.disks[node]),
            Absence::Frozen | Absence::Suspended => {
                self.simulator.freeze(node, self.rejoin_us - self.simulator.now_us());
            }
        }
        self.absent.push((node, absence));
    }

    /// An offline pod deletes a key, writes some, and may reboot.
    fn work_offline(&mut self, node: usize) {
        if self.happens("deletions offline", 2) {
            let keys = self.deletable_at(node);
            let key = self.draw.choice(keys).expect("the pod has live keys");
            self.simulator.delete(node, &key);
            self.live.remove(&key);
            self.deleted_offline.insert(key);
        }

        if self.happens("writes offline", 2) {
            for _ in 0..100 {
                self.write(node);
                // Each save sets a checkpoint in the store's history. So many of them crowd out
                // those from before the absence.
                self.run_for(SECOND_US / 20);
            }
        }

        if self.happens("reboots offline", 3) {
            // A tombstone of the deletion above is past its TTL when the pod last saves.
            self.run_for(TOMBSTONE_TTL_US);
            self.write(node);
            self.run_for(SNAPSHOT_INTERVAL_US);

            self.simulator.power_off(node, &mut self.disks[node]);
            self.simulator.power_on(node, &mut self.disks[node]);
        }
    }

    fn deletable_at(&self, node: usize) -> Vec<String> {
        let is_deletable =
            |key: &&String| self.has_value(node, key) && self.is_far_from_expiry(key);
        self.live.iter().filter(is_deletable).cloned().collect()
    }

    /// Deletes about half of the keys, or all, at the present pods, a few milliseconds apart.
    fn delete(&mut self, deletes_all: bool) {
        let mut keys = self.deletable_at(self.present[0]);
        keys.retain(|_| deletes_all || self.draw.bool());

        for key in &keys {
            let node = self.any_present();
            self.simulator.delete(node, key);
            self.live.remove(key);
            self.simulator.run_for(5_000);

            let is_below_watermark =
                |&expires_at: &u64| Some(expires_at) <= self.expired_early_up_to_ms;
            if self.expiries_ms.get(key).is_some_and(is_below_watermark) {
                self.excused.entry(key.clone()).or_insert(Excuse::FastClock);
            }
        }
        self.run_until_present_agree();
        self.deleted.extend(keys);
    }

    /// Writes a key at one pod, and at once deletes it with `replicas` at a present pod. The
    /// simulator checks the outcome, which depends on who can be asked.
    fn log_in_and_out(&mut self) {
        let writer = self.any_present();
        let key = self.write(writer);
        self.live.remove(&key);

        let others = ReplicaCount::AtLeast(self.present.len() - 1);
        let replicas = self.draw.choice([others, ReplicaCount::All]).expect("there are two");
        let deleter = self.any_present();
        self.simulator.delete_with_replicas(deleter, &key, replicas);
    }

    /// Starts a pod that reaches only the present ones.
    fn join(&mut self) -> usize {
        let node = self.simulator.join();
        self.cut_off();
        self.simulator.attach_disk(node, &mut self.disks);
        node
    }

    /// Partitions the offline pods from all others, each alone or as a pair, and with its guests.
    fn cut_off(&mut self) {
        let mut offline = Vec::new();
        for &(node, absence) in &self.absent {
            if absence == Absence::Offline {
                offline.push(node);
            }
        }

        self.simulator.heal();
        let pods_a_part = if self.are_absent_in_touch { 2 } else { 1 };
        for part in offline.chunks(pods_a_part) {
            let is_beside = |guest: &&Guest| guest.host.is_some_and(|host| part.contains(&host));
            let guests = self.guests.iter().filter(is_beside).map(|guest| guest.node);
            self.simulator.partition(&Vec::from_iter(guests.chain(part.iter().copied())));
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

    /// Runs a *job* that is no guest: a pod that joins, and is shut down two seconds later.
    fn run_job(&mut self) {
        let job = self.join();
        self.simulator.run_for(2 * SECOND_US);
        self.simulator.shut_down(job, &mut self.disks[job]);
    }

    /// Runs jobs at one address until a present pod has met more of them than it can remember.
    fn run_more_jobs_than_remembered(&mut self) {
        let witness = self.present[0];
        let job = self.join();
        let mut met = 0;
        for jobs in 0.. {
            assert!(jobs < 100 + 4 * met, "node {witness} has met only {met} of {jobs} jobs");
            self.simulator.run_for(2 * SECOND_US);
            let id = self.simulator.nodes[job].store.node();
            let seen = &self.simulator.nodes[witness].store.proof.version_vector;
            if seen.revision_of(id).is_some() {
                met += 1;
            }

            if met > MAX_VECTOR_ITEMS {
                self.simulator.shut_down(job, &mut self.disks[job]);
                return;
            }

            self.simulator.kill(job);
            self.disks[job] = Disk::default();
            self.simulator.power_on(job, &mut self.disks[job]);
        }
    }

    /// An offline pod, unless another pod is frozen. A freeze has a fixed end, which leaves no
    /// time.
    fn pod_with_open_ended_cut(&self) -> Option<usize> {
        let is_freeze = |absence| matches!(absence, Absence::Frozen | Absence::Suspended);
        let has_freeze = self.absent.iter().any(|&(_, absence)| is_freeze(absence));

        let offline = self.absent.iter().find(|&&(_, absence)| absence == Absence::Offline);
        offline.map(|&(node, _)| node).filter(|_| !has_freeze)
    }

    /// For as long as a cache keeps one answer, DNS tells an offline pod that it is the only pod.
    fn maybe_hide_peers_from(&mut self, node: usize) {
        if self.happens("a DNS answer without peers", 4) {
            self.simulator.nodes[node].cached_answer = Some(vec![address_of(node)]);
            self.run_for(30 * SECOND_US);
            self.simulator.nodes[node].cached_answer = None;
        }
    }

    fn come_back(&mut self, left_us: u64) {
        let absent = self.absent.clone();
        self.run_for(self.rejoin_us.saturating_sub(self.simulator.now_us() + SECOND_US / 10));
        self.simulator.heal();
        for &(node, absence) in &absent {
            match absence {
                Absence::Offline | Absence::Frozen => {}
                Absence::Suspended => self.simulator.resume_machine(node, self.rejoin_us - left_us),
                Absence::PowerCut | Absence::Drained => {
                    self.simulator.power_on(node, &mut self.disks[node])
                }
            }
        }

        self.run_until("all agree", |group| {
            let nodes = &group.simulator.nodes;
            group.simulator.is_equal() && absent.iter().all(|&(node, _)| nodes[node].is_ready())
        });

        self.present.extend(self.absent.drain(..).map(|(node, _)| node));
        self.are_absent_in_touch = false;
        self.end_guests();
    }

    /// Asserts that all pods have every live key and no deleted one, and counts the exceptions.
    fn check(&mut self) {
        // By then the tombstones that came late are gone too.
        self.run_for(2 * TOMBSTONE_TTL_US);
        self.run_until_present_agree();
        self.simulator.check_stores();

        let pod = &self.simulator.nodes[self.present[0]];
        let lost = self.live.iter().find(|key| self.is_far_from_expiry(key) && !pod.has_value(key));
        assert_eq!(lost, None, "a live key is lost");

        // Only a key that expires about now may have a tombstone.
        let long_ago_ms = self.simulator.true_time().unix_ms() - 2 * TOMBSTONE_TTL_US / 1000;
        for key in self.simulator.expected().keys().filter(|key| !pod.has_value(key)) {
            let expires_at = self.expiries_ms.get(key);
            let is_expiring = expires_at > Some(&long_ago_ms) && !self.is_far_from_expiry(key);
            assert!(is_expiring, "the tombstone of {key} is still there");
        }

        for (key, excuse) in std::mem::take(&mut self.excused) {
            if pod.has_value(&key) && self.deleted.remove(&key) {
                add_counts(self.tally, [(excuse.name(), 1)]);
                self.live.insert(key);
            }
        }
    }

    fn episode(&mut self) {
        for node in self.present.repeat(KEYS_A_POD) {
            self.write(node);
        }
        self.log_in_and_out();
        self.run_until_confirmed();

        let absence = self.draw_absence();
        let left_us = self.simulator.now_us();
        self.rejoin_us = left_us + 6 * TOMBSTONE_TTL_US;
        self.leave(absence);

        let can_lose_another = absence != Absence::Suspended && self.present.len() > 2;
        if can_lose_another && self.happens("a second absence", 3) {
            let second =
                self.draw.choice([Absence::Offline, Absence::PowerCut]).expect("there are two");
            self.run_until_confirmed();
            self.leave(second);
            self.maybe_stay_in_touch();
        }

        self.live_through_absence(absence);
        if let Some(node) = self.pod_with_open_ended_cut() {
            self.maybe_hide_peers_from(node);
            self.maybe_visit(node);
        }
        self.come_back(left_us);

        self.deleted.append(&mut self.deleted_offline);
        self.check();
    }

    fn draw_absence(&mut self) -> Absence {
        let choices = [
            ("offline", Absence::Offline),
            ("offline", Absence::Offline),
            ("frozen", Absence::Frozen),
            ("suspended", Absence::Suspended),
            ("power cut", Absence::PowerCut),
            ("drained", Absence::Drained),
        ];
        let (name, absence) = choices[self.draw.usize(..choices.len())];
        add_counts(self.tally, [(name, 1)]);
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

    fn live_through_absence(&mut self, absence: Absence) {
        // Exchanges under way time out.
        self.run_for(SECOND_US);
        for (node, absence) in self.absent.clone() {
            if absence == Absence::Offline {
                self.work_offline(node);
            }
        }

        // A freeze has a fixed end, which leaves no time for the following events.
        if !matches!(absence, Absence::Frozen | Absence::Suspended) {
            if self.happens("the others restart", 4) {
                self.restart_present();
            }

            if self.happens("the others are replaced", 4) {
                self.roll_out();
            }

            if self.present.len() == 1 && self.happens("more jobs than are remembered", 20) {
                self.run_more_jobs_than_remembered();
            }
        }

        self.log_in_and_out();
        if self.happens("a job", 4) {
            self.run_job();
        }

        if self.happens("a guest at the present pods", 4) {
            self.start_guest(None);
        }

        let rejoins_during_purge = self.happens("a rejoin while tombstones run out", 3);
        self.rejoin_us = self.rejoin_us.max(self.simulator.now_us() + 2 * TOMBSTONE_TTL_US);
        if rejoins_during_purge {
            // Delete so late that the tombstone TTL ends at about the time of the rejoin.
            let ahead_us = TOMBSTONE_TTL_US + self.draw.u64(..SECOND_US / 5);
            self.run_for(self.rejoin_us - ahead_us - self.simulator.now_us());
        }

        let deletes_all = self.happens("an empty map", 4);
        self.delete(deletes_all);
    }
}

impl Excuse {
    fn name(self) -> &'static str {
        match self {
            Self::Unconfirmed => "keys back, excused as unconfirmed",
            Self::TwoParts => "keys back, excused by two parts",
            Self::FastClock => "keys back, excused by a fast clock",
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
        latency_us: [50, 500, 5_000][draw.usize(..3)],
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
        guests: Vec::new(),
        rejoin_us: 0,
        live: BTreeSet::new(),
        expiries_ms: BTreeMap::new(),
        expired_early_up_to_ms: None,
        deleted: BTreeSet::new(),
        deleted_offline: BTreeSet::new(),
        excused: BTreeMap::new(),
        keys_written: 0,
    };

    group.run_until_present_agree();
    group.episode();
    if group.happens("a fast clock", 3) {
        group.fast_clock_episode();
    }
    group.episode();

    let counters = &group.simulator.counters;
    add_counts(
        tally,
        [
            ("dropped on return", counters.dropped_after_isolation),
            ("dropped with a ttl", counters.dropped_with_ttl),
            ("late keys deleted with replicas", counters.deletes_of_late_keys),
            ("calls to guests", counters.calls_to_guests),
            ("old records put off", counters.records_postponed),
        ],
    );
}

#[test]
fn deleted_keys_stay_deleted_through_a_few_random_absences() {
    let tally = swarm("absences", 0..sized(10, 40), small_group);
    for event in ["dropped with a ttl", "deletions offline", "calls to guests", "a fast clock"] {
        assert!(tally[event] > 0, "{tally:?}");
    }
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_groups_keeps_deleted_keys_deleted() {
    swarm_from_env("absences", small_group);
}
