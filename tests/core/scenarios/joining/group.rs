//! A Deployment whose pods come and go, while clients write to its ready pods.

use super::excuses::{self, Excuse};
use crate::scenarios::serving_pods::{CACHE_US, DRAIN_US, WAIT_US, settings};
use crate::scenarios::{SECOND_US, Tally, add_counts};
use crate::simulator::addresses::address_of;
use crate::simulator::disks::Disk;
use crate::simulator::{Settings, Simulator};
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount;
use std::collections::{BTreeMap, BTreeSet};

/// For how long the ready Service may list a pod that has died, caches included.
pub const DEAD_BUT_READY_US: u64 = 45 * SECOND_US + CACHE_US;

/// For how long DNS may not show a change: the cache, and a margin.
const LAG_US: u64 = CACHE_US + 5 * SECOND_US;

/// From a pod's start until a lost first call has been made up for.
const CALLED_AGAIN_US: u64 = 3 * SECOND_US;

/// The manual's install, behind a DNS cache.
pub fn usual_settings(seed: u64, nodes: usize) -> Settings {
    Settings { nodes, dns_lag_us: SECOND_US, ..settings(seed, true) }
}

pub struct Group {
    pub simulator: Simulator,
    pub draw: Rng,
    pub tally: Tally,
    /// The pods that pass their probe, the oldest first.
    pub ready: Vec<usize>,
    starting: Vec<usize>,
    /// The addresses of the pods that were told to stop, if new pods get them.
    pub to_reuse: Option<Vec<usize>>,

    /// Writes with `replicas=ready` that have no response yet.
    waiting: Vec<Write>,
    confirmed: Vec<Write>,
    written: u64,

    excused: BTreeSet<Excuse>,

    // What the excuses go by.
    lost_call: Option<LostCall>,
    is_dns_frozen: bool,
    /// Whether the pods have booted beside a dead one, and no new pod has turned ready since.
    pub has_booted_beside_dead_pod: bool,
    died_us: Option<u64>,
    dead: Vec<usize>,
    cut_off: Option<usize>,
    /// When each pod was told to stop.
    terminated_us: Vec<u64>,
    /// When the pods that were not there from the beginning turned ready.
    ready_us: BTreeMap<usize, u64>,
    /// Whether a pod has drained beside one that was silent for no reason that it could know.
    may_drain_in_vain: bool,
    /// The drains in which a guest has waited for a dead pod. They are no pod's, and need no
    /// excuse.
    pub guest_drain_timeouts: u64,
    /// When a Job last started that the pods cannot tell from a new pod.
    pub unknown_job_us: Option<u64>,
    /// Set once new pods have taken themselves for the whole group: by when both sides must meet.
    split_until_us: Option<u64>,
}

struct LostCall {
    pods: [usize; 2],
    at_us: u64,
}

#[derive(Clone, Debug)]
struct Write {
    key: String,
    writer: usize,
    began_us: u64,
    /// Whether the writer has been the only ready pod at some time during the wait.
    was_alone: bool,
    /// Whether pods that have booted beside a dead one had their first new peer during the wait.
    may_be_withheld: bool,
}

// What Kubernetes does.
impl Group {
    /// A group that has been running for longer than any pod counts as new.
    pub fn new(settings: Settings) -> Self {
        let mut simulator = Simulator::new(settings.clone());
        simulator.run_for(2 * CACHE_US + 5 * SECOND_US);
        simulator.check_ready();

        Self {
            simulator,
            draw: Rng::with_seed(settings.seed),
            tally: Tally::new(),
            ready: (0..settings.nodes).collect(),
            starting: Vec::new(),
            to_reuse: None,
            waiting: Vec::new(),
            confirmed: Vec::new(),
            written: 0,
            excused: BTreeSet::new(),
            lost_call: None,
            is_dns_frozen: false,
            has_booted_beside_dead_pod: false,
            died_us: None,
            dead: Vec::new(),
            cut_off: None,
            terminated_us: Vec::new(),
            ready_us: BTreeMap::new(),
            may_drain_in_vain: false,
            guest_drain_timeouts: 0,
            unknown_job_us: None,
            split_until_us: None,
        }
    }

    /// Starts pods at about the same time, and returns once all are ready.
    pub fn start_pods(&mut self, count: usize) {
        let latency_us = self.simulator.settings.latency_us;
        let spread_us = [1, 4 * latency_us, SECOND_US][self.draw.usize(..3)];
        for _ in 0..count {
            let pod = self.start_pod();
            self.starting.push(pod);

            let pause_us = self.draw.u64(..spread_us);
            self.run_for(pause_us);
        }
        self.await_starting_pods();
    }

    fn await_starting_pods(&mut self) {
        // Writes come fast at first, since a join is over within a few round trips.
        let latency_us = self.simulator.settings.latency_us;
        let began_us = self.simulator.now_us();
        while !self.starting.is_empty() {
            let waited_us = self.simulator.now_us() - began_us;
            assert!(waited_us < 3 * CACHE_US, "{:?} do not become ready", self.starting);
            self.write_and_run_for(latency_us + waited_us / 4);
        }
        self.write_and_run_for(latency_us);
    }

    fn start_pod(&mut self) -> usize {
        let has_ended = |&pod: &usize| !self.simulator.nodes[pod].is_up;
        let freed = self.to_reuse.as_mut().and_then(|stopped| {
            let index = stopped.iter().position(has_ended)?;
            Some(stopped.remove(index))
        });
        if self.to_reuse.is_some() {
            self.count("reused addresses", freed.is_some());
        }

        let Some(pod) = freed else { return self.simulator.join() };
        self.simulator.join_at(pod);
        pod
    }

    /// The application ends, and then the sidecar gets SIGTERM.
    pub fn terminate(&mut self, pod: usize) {
        self.end_application(pod);
        self.may_drain_in_vain |= self.died_us.is_some()
            || self.may_list_unwitnessed_drain()
            || self.split_until_us.is_some();
        self.terminated_us.push(self.simulator.now_us());

        self.simulator.drain(pod, DRAIN_US);
        if let Some(stopped) = &mut self.to_reuse {
            stopped.push(pod);
        }
    }

    /// The pod's node dies. Kubernetes takes a while to notice.
    pub fn kill(&mut self, pod: usize) {
        self.end_application(pod);
        self.simulator.kill(pod);
        self.died_us = Some(self.simulator.now_us());
        self.dead.push(pod);
    }

    /// Whether an older answer, from another DNS server, may list a pod whose drain none of the
    /// ready pods has seen.
    fn may_list_unwitnessed_drain(&self) -> bool {
        let settings = &self.simulator.settings;
        let listed_for_us = settings.dns_cache_us + settings.dns_lag_us + DRAIN_US;
        let oldest_us = *self.ready.first().and_then(|pod| self.ready_us.get(pod)).unwrap_or(&0);

        let mut unwitnessed = self.terminated_us.iter().filter(|&&us| us < oldest_us);
        settings.dns_servers > 1
            && unwitnessed.any(|us| self.simulator.now_us() < us + listed_for_us)
    }

    fn end_application(&mut self, pod: usize) {
        self.ready.retain(|&other| other != pod);
        self.waiting.retain(|write| write.writer != pod);
        self.simulator.give_up_waiting(pod);
    }

    /// Cuts a pod off for a few seconds, and then gives the group time to recover.
    pub fn cut_off(&mut self, pod: usize) {
        self.cut_off = Some(pod);
        self.simulator.partition(&[pod]);
        self.serve_for(3 * SECOND_US);

        self.simulator.heal();
        self.run_for(2 * CACHE_US);
        self.cut_off = None;
    }

    /// The packet is the first of a call between the new pod and an old one, in either direction.
    pub fn start_pod_and_lose_a_packet(&mut self) {
        let new = self.simulator.join();
        let mut pods = [new, self.ready[self.draw.usize(..self.ready.len())]];
        self.draw.shuffle(&mut pods);
        self.simulator.call_to_lose = Some(pods.into());
        self.starting.push(new);

        // DNS may hide the old pod for a while, and then nobody calls.
        let began_us = self.simulator.now_us();
        while self.simulator.call_to_lose.is_some() {
            let at_us = self.simulator.now_us();
            assert!(at_us < began_us + 3 * CACHE_US, "{pods:?} never meet");
            self.lost_call = Some(LostCall { pods, at_us });
            self.write_and_run_for(SECOND_US / 10);
        }
        self.count("lost packets", true);

        self.await_starting_pods();
        self.serve_for(2 * CALLED_AGAIN_US);
    }

    /// All pods lose power, and boot from their files while the control plane is out of reach. Each
    /// may get a new address. Later the control plane returns.
    pub fn reboot_offline(&mut self) {
        self.run_for(2 * CACHE_US);
        let have_all_the_map = self.ready.iter().all(|&pod| self.simulator.nodes[pod].has_map());
        self.count("reboots behind frozen DNS", have_all_the_map);
        if !have_all_the_map {
            return;
        }

        let old = std::mem::take(&mut self.ready);
        let mut disks: Vec<Disk> = self.simulator.nodes.iter().map(|_| Disk::default()).collect();
        old.iter().for_each(|&pod| self.simulator.load(pod, &mut disks[pod]));
        self.simulator.put(old[0], "something to save", b"value");
        self.simulator.run_with_disks(&mut disks, 3 * SECOND_US, |_| {});

        self.is_dns_frozen = true;
        self.simulator.stop_control_plane();
        old.iter().for_each(|&pod| self.simulator.power_off(pod, &mut disks[pod]));
        for pod in old {
            let keeps_address = self.draw.u32(..3) == 0;
            self.starting.push(self.simulator.boot(pod, keeps_address, &mut disks[pod]));
        }
        self.run_for(LAG_US + SECOND_US);
        assert!(self.starting.is_empty(), "{:?} wait for the control plane", self.starting);
        self.serve_for(2 * SECOND_US);

        self.simulator.start_control_plane();
        self.run_for(2 * CACHE_US);
        self.is_dns_frozen = false;
        self.has_booted_beside_dead_pod = self.died_us.is_some();
    }
}

// What the clients do and see.
impl Group {
    /// Runs with about two writes a second.
    pub fn serve_for(&mut self, us: u64) {
        let end_us = self.simulator.now_us() + us;
        while self.simulator.now_us() < end_us {
            let pause_us = self.draw.u64(1..SECOND_US).min(end_us - self.simulator.now_us());
            self.write_and_run_for(pause_us);
        }
    }

    fn write_and_run_for(&mut self, us: u64) {
        let writer = self.ready[self.draw.usize(..self.ready.len())];
        let key = format!("key {}", self.written);
        self.written += 1;

        self.simulator.put(writer, &key, b"value");
        self.simulator.await_replicas(writer, &key, ReplicaCount::Ready);
        self.waiting.push(Write {
            key,
            writer,
            began_us: self.simulator.now_us(),
            was_alone: false,
            may_be_withheld: false,
        });
        self.run_for(us);
    }

    /// Runs, and checks the promise at the very step at which a write is confirmed or a pod turns
    /// ready.
    pub fn run_for(&mut self, us: u64) {
        let end_us = self.simulator.now_us() + us;
        loop {
            self.check_split_has_healed();
            self.check_responses();
            self.check_new_pods();
            if self.simulator.now_us() == end_us {
                return;
            }

            let confirmed = self.simulator.counters.replicas_confirmed;
            self.simulator.run_while(end_us, |simulator| {
                let has_new_pod = self.starting.iter().any(|&pod| simulator.is_serving(pod));
                simulator.counters.replicas_confirmed == confirmed && !has_new_pod
            });
        }
    }

    fn check_responses(&mut self) {
        let has_new_peer = self.simulator.live().count() > self.ready.len();
        for mut write in std::mem::take(&mut self.waiting) {
            write.was_alone |= self.ready.len() == 1;
            write.may_be_withheld |= self.has_booted_beside_dead_pod && has_new_peer;

            let is_confirmed = !self.simulator.awaits_replicas(write.writer, &write.key);
            if self.simulator.now_us() > write.began_us + WAIT_US {
                self.excuse_refusal(&write);
            } else if is_confirmed {
                self.count("confirmed writes", true);
                self.check_all_have(write);
            } else {
                self.waiting.push(write);
            }
        }
    }

    fn check_new_pods(&mut self) {
        for pod in std::mem::take(&mut self.starting) {
            if !self.simulator.is_serving(pod) {
                self.starting.push(pod);
                continue;
            }

            if !self.is_dns_frozen && self.knows_only_reused_or_dead_addresses(pod) {
                self.excused.insert(excuses::SPLIT);
                self.split_until_us = Some(self.simulator.now_us() + 2 * CACHE_US);
            }

            for write in self.confirmed.clone() {
                self.check_has(pod, &write);
            }
            let is_listed_by = |&other: &usize| self.simulator.nodes[other].lists(address_of(pod));
            self.count(
                "pods that serve before DNS lists them",
                !self.ready.iter().all(is_listed_by),
            );
            self.ready.push(pod);
            self.has_booted_beside_dead_pod = false;
            self.ready_us.insert(pod, self.simulator.now_us());
        }
    }

    fn knows_only_reused_or_dead_addresses(&self, pod: usize) -> bool {
        let nodes = &self.simulator.nodes;
        let is_new_at_old_address =
            |other: usize| nodes[other].incarnation > 0 && !self.ready.contains(&other);

        // A pod that has given up on a dead one must at least not claim to have the map.
        let is_given_up = |other: usize| self.dead.contains(&other) && !nodes[pod].has_map();

        let mut listed = (0..nodes.len()).filter(|&other| nodes[pod].lists(address_of(other)));
        listed.all(|other| is_new_at_old_address(other) || is_given_up(other))
            && !self.ready.iter().any(|&other| nodes[pod].has_member(address_of(other)))
    }

    /// Demands the write of the ready pods, and of each pod that turns ready from now on.
    fn check_all_have(&mut self, write: Write) {
        for pod in self.ready.clone() {
            self.check_has(pod, &write);
        }
        self.confirmed.push(write);
    }

    fn check_has(&mut self, pod: usize, write: &Write) {
        if self.simulator.nodes[pod].has_value(&write.key) {
            return;
        }

        let has_lost_call = self.lost_call.as_ref().is_some_and(|call| {
            let is_recent = write.began_us < call.at_us + CALLED_AGAIN_US;
            is_recent && call.pods.contains(&pod) && call.pods.contains(&write.writer)
        });

        // The simulator itself demands the write of a pod that the ready Service lists.
        let excuse = if self.split_until_us.is_some() {
            excuses::SPLIT
        } else if self.cut_off == Some(pod) || self.cut_off == Some(write.writer) {
            excuses::SKIPS_CUT_OFF
        } else if has_lost_call {
            excuses::SKIPS_AFTER_LOSS
        } else {
            panic!("pod {pod} is ready at {} µs, and lacks {write:?}", self.simulator.now_us());
        };
        self.excused.insert(excuse);
    }

    /// After a split, each confirmed write must be on all pods, unless its whole side has stopped.
    fn check_split_has_healed(&mut self) {
        if self.split_until_us.take_if(|&mut us| self.simulator.now_us() >= us).is_none() {
            return;
        }

        for write in std::mem::take(&mut self.confirmed) {
            if self.ready.iter().any(|&pod| self.simulator.nodes[pod].has_value(&write.key)) {
                self.check_all_have(write);
            } else {
                self.excused.insert(excuses::LOST_MAP);
            }
        }
    }

    fn excuse_refusal(&mut self, write: &Write) {
        let is_within = |limit_us, since_us: Option<u64>| {
            since_us.is_some_and(|since_us| write.began_us < since_us + limit_us)
        };

        // A pod waits out the DNS lag from the moment at which it learns of a silent pod.
        let has_met_job = is_within(2 * CACHE_US, self.unknown_job_us);
        let is_new = is_within(LAG_US, self.ready_us.get(&write.writer).copied());

        let excuse = if self.split_until_us.is_some() {
            excuses::SPLIT
        } else if self.is_dns_frozen {
            excuses::FROZEN_DNS
        } else if is_within(DEAD_BUT_READY_US, self.died_us) {
            excuses::DEAD_NODE
        } else if self.cut_off.is_some() {
            excuses::OUT_OF_REACH
        } else if write.was_alone && (has_met_job || (is_new && self.died_us.is_some())) {
            excuses::LAST_POD
        } else if write.may_be_withheld {
            excuses::WITHHELD
        } else if self.may_list_unwitnessed_drain() {
            excuses::UNSEEN_DRAIN
        } else {
            panic!("{write:?} gets 504 among healthy pods");
        };
        self.excused.insert(excuse);
    }

    /// Lets drains, joins and a split come to their end, and adds the run to the swarm's tally.
    pub fn finish(mut self, tally: &mut Tally) {
        self.run_for(if self.split_until_us.is_some() { 2 * CACHE_US } else { 6 * SECOND_US });
        let joining = self.ready.iter().find(|&&pod| !self.simulator.nodes[pod].has_joined());
        assert_eq!(joining, None, "a join is stuck");

        if self.simulator.counters.drains_timed_out > self.guest_drain_timeouts {
            assert!(self.may_drain_in_vain, "a drain has run out of time");
            self.excused.insert(excuses::SLOW_DRAIN);
        }

        self.count("runs", true);
        add_counts(tally, self.tally);
        self.excused.iter().for_each(|excuse| excuse.charge(tally));
    }

    pub fn count(&mut self, event: &'static str, has_happened: bool) {
        add_counts(&mut self.tally, [(event, u64::from(has_happened))]);
    }
}
