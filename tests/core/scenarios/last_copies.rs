//! Rollouts, drains and boots in which the last copy of the map is at stake, while Jobs visit the
//! group and volumes answer late. A loss must show in every pod, and a whole group must show none.

use super::drain::default_drain_timeout_us;
use super::serving_pods::{CACHE_US, MINUTE_US, serving, settings};
use super::{SECOND_US, Tally, add_counts, draw_event, swarm, swarm_from_env};
use crate::simulator::disks::Disk;
use crate::simulator::{Role, Settings, Simulator};
use crate::support::{seeds, sized};
use fastrand::Rng;

/// How often the kubelet and the Jobs look at their sidecars.
const TICK_US: u64 = SECOND_US / 4;

/// This long after a group has healed, none of its pods may still be degraded.
const SETTLING_US: u64 = 2 * MINUTE_US;

/// Longer than any timeout of readiness.
const LONGEST_START_US: u64 = 16 * MINUTE_US;

/// The longest time from an eviction until the new pod runs, as when its image must be pulled.
const LATEST_REPLACEMENT_US: u64 = 20 * SECOND_US;

/// The order in which pods are replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Replacement {
    /// A Deployment's rollout ends each old pod once a new one is ready.
    Rollout,
    /// A drain evicts one pod at a time, and waits for its replacement.
    Drain,
    AllAtOnce,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// Old and new pods cannot reach each other.
    Partition,
    Dns,
}

/// A Job, which writes one key as soon as its sidecar is ready.
struct Job {
    node: usize,
    ends_us: u64,
    has_written: bool,
}

/// A group under Kubernetes.
struct Group {
    simulator: Simulator,
    disks: Vec<Disk>,
    draw: Rng,
    /// The two sides of a partition. A Job is on either side, or reaches both.
    old_side: Vec<usize>,
    new_side: Vec<usize>,
    fault: Option<Fault>,
    /// `None` if the fault lasts until the group settles.
    fault_ends_us: Option<u64>,
    /// What the Jobs are, if any come.
    visitor: Option<Role>,
    jobs: Vec<Job>,
    /// What the pods have been told to keep.
    keys: Vec<&'static str>,
    tally: Tally,
}

impl Group {
    fn new(simulator: Simulator, visitor: Option<Role>, draw: Rng) -> Self {
        Self {
            old_side: simulator.live().collect(),
            new_side: Vec::new(),
            simulator,
            disks: Vec::new(),
            draw,
            fault: None,
            fault_ends_us: None,
            visitor,
            jobs: Vec::new(),
            keys: vec!["key"],
            tally: Tally::new(),
        }
    }

    fn run_for(&mut self, us: u64) {
        for _ in 0..us.div_ceil(TICK_US) {
            let is_due = self.fault_ends_us.is_some_and(|end_us| self.simulator.now_us() >= end_us);
            if self.fault.is_some() && is_due {
                self.fault = None;
                self.simulator.heal();
                self.simulator.repair_dns();
            }
            self.tend_jobs();
            self.simulator.run_with_disks(&mut self.disks, TICK_US, |_| {});
        }
    }

    fn run_up_to(&mut self, most_us: u64) {
        let us = self.draw.u64(..most_us);
        self.run_for(us);
    }

    fn begin_fault(&mut self, fault: Fault, for_us: Option<u64>) {
        self.fault = Some(fault);
        self.fault_ends_us = for_us.map(|us| self.simulator.now_us() + us);
        if fault == Fault::Dns {
            self.simulator.break_dns();
        }
    }

    /// Call this when a node has been put on a side.
    fn renew_partition(&mut self) {
        if self.fault == Some(Fault::Partition) {
            self.simulator.heal();
            self.simulator.cut_between(&self.old_side, &self.new_side);
        }
    }

    fn tend_jobs(&mut self) {
        let simulator = &mut self.simulator;
        self.jobs.retain_mut(|job| {
            if !job.has_written && simulator.nodes[job.node].is_ready() {
                simulator.put(job.node, &format!("report {}", job.node), b"done");
                job.has_written = true;
            }

            let has_ended = simulator.now_us() >= job.ends_us;
            if has_ended {
                simulator.drain(job.node, default_drain_timeout_us());
            }
            !has_ended
        });

        // About one Job in five seconds, and two at a time at most.
        if self.jobs.len() < 2 && self.draw.u32(..20) == 0 {
            self.start_job();
        }
    }

    fn start_job(&mut self) {
        let Some(role) = self.visitor else { return };
        let node = self.simulator.visit(role);

        let is_long = draw_event(&mut self.draw, &mut self.tally, "Jobs of a minute or so", 2);
        let lasts_s = if is_long { self.draw.u64(40..90) } else { self.draw.u64(1..6) };
        let ends_us = self.simulator.now_us() + lasts_s * SECOND_US;
        self.jobs.push(Job { node, ends_us, has_written: false });

        match self.draw.u32(..5) {
            0 | 1 => self.old_side.push(node),
            2 | 3 => self.new_side.push(node),
            _ => {}
        }
        self.renew_partition();
    }

    fn start_pod(&mut self) -> usize {
        let pod = self.simulator.join();
        self.new_side.push(pod);
        self.renew_partition();
        pod
    }

    fn await_ready(&mut self, pod: usize) {
        // A fault that has an end may stall the pod until then.
        let stall_ends_us = self.fault_ends_us.unwrap_or(0);
        let limit_us = self.simulator.now_us().max(stall_ends_us) + LONGEST_START_US;
        while !self.simulator.nodes[pod].is_ready() {
            assert!(self.simulator.now_us() < limit_us, "pod {pod} is never ready");
            self.run_for(TICK_US);
        }

        // The application starts.
        self.run_for(SECOND_US);
        self.run_up_to(2 * SECOND_US);
    }

    /// Replaces the old pods, and returns when the last of them was told to stop.
    fn replace(&mut self, old_pods: usize, replacement: Replacement) -> u64 {
        let mut last_stop_us = 0;
        let mut stop = |group: &mut Self, pod| {
            last_stop_us = group.simulator.now_us();
            group.simulator.drain(pod, default_drain_timeout_us());
        };

        if replacement == Replacement::AllAtOnce {
            (0..old_pods).for_each(|old| stop(self, old));
            self.run_up_to(LATEST_REPLACEMENT_US);

            let new_pods: Vec<usize> = (0..old_pods).map(|_| self.start_pod()).collect();
            new_pods.into_iter().for_each(|new| self.await_ready(new));
            return last_stop_us;
        }

        for old in 0..old_pods {
            if replacement == Replacement::Drain {
                stop(self, old);
                self.run_up_to(LATEST_REPLACEMENT_US);
            }

            let new = self.start_pod();
            self.await_ready(new);
            if replacement == Replacement::Rollout {
                stop(self, old);
            }
        }
        last_stop_us
    }

    /// Ends the fault and the visits, and gives the group time to settle.
    fn settle(&mut self) {
        self.fault_ends_us = Some(0);
        self.visitor = None;
        self.run_for(SETTLING_US);
    }

    fn pods(&self) -> Vec<usize> {
        let simulator = &self.simulator;
        simulator.live().filter(|&node| simulator.nodes[node].role == Role::Pod).collect()
    }

    fn has_keys(&self) -> bool {
        let has_all =
            |pod: usize| self.keys.iter().all(|key| self.simulator.nodes[pod].has_value(key));
        self.pods().into_iter().all(has_all)
    }

    fn degraded_pods(&self) -> Vec<usize> {
        let mut pods = self.pods();
        pods.retain(|&pod| self.simulator.nodes[pod].degraded_cause().is_some());
        pods
    }
}

fn draw_settings(seed: u64, draw: &mut Rng) -> Settings {
    Settings {
        nodes: draw.usize(1..=3),
        latency_us: [500, 5_000][draw.usize(..2)],
        dns_lag_us: draw.u64(..SECOND_US),
        dns_cache_us: [0, CACHE_US][draw.usize(..2)],
        dns_servers: draw.usize(1..=2),
        ..settings(seed, draw.bool())
    }
}

/// Replaces all pods of a group, perhaps during a fault. It requires:
///
/// - Without a fault nothing is lost, nor while the ready Service can stall the replacement.
/// - If the map is lost, every remaining pod says so.
/// - If the new pods could reach the map, none says so two minutes later.
fn replace_pods(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(!seed);
    let mut settings = draw_settings(seed, &mut draw);
    let old_pods = settings.nodes;
    let replacements = [Replacement::Rollout, Replacement::Drain, Replacement::AllAtOnce];
    let replacement = replacements[draw.usize(..3)];
    let mut fault = [None, Some(Fault::Partition), Some(Fault::Dns)][draw.usize(..3)];
    let mut visitor = [None, Some(Role::Job), Some(Role::ReplicaJob)][draw.usize(..3)];

    // A pod that stops before a new one is ready has only its drain for the hand-over. Then a Job
    // must be a guest, and a new pod can notice a loss only if DNS shows the old pod beside it.
    let stops_last_pod_first = replacement == Replacement::AllAtOnce
        || (replacement == Replacement::Drain && old_pods == 1);
    if stops_last_pod_first {
        visitor = visitor.and(Some(Role::Job));
        fault = fault.and(Some(Fault::Partition));
        if fault.is_some() {
            settings.dns_cache_us = 0;
        }
    }

    let can_stall = settings.has_ready_service && !stops_last_pod_first;
    let mut group = Group::new(serving(settings), visitor, draw.fork());
    group.start_job();
    group.run_up_to(CACHE_US);

    // A stalled replacement waits for ever, so its fault must end, though after every timeout.
    let long_fault_us = can_stall.then_some(LONGEST_START_US + MINUTE_US);
    let is_long = draw_event(&mut draw, tally, "long faults", if can_stall { 40 } else { 2 });
    let fault_us = if is_long { long_fault_us } else { Some(draw.u64(..90 * SECOND_US)) };
    if let Some(fault) = fault {
        group.begin_fault(fault, fault_us);
        group.start_job();
    }

    // A Job that is no guest offers its copy like any pod, however outdated that is by now.
    if visitor != Some(Role::ReplicaJob) && !stops_last_pod_first {
        group.run_for(10 * SECOND_US);
        group.simulator.put(0, "during the fault", b"value");
        group.keys.push("during the fault");
    }

    let last_stop_us = group.replace(old_pods, replacement);
    let is_healed_in_time =
        group.fault_ends_us.is_some_and(|end_us| last_stop_us > end_us + 45 * SECOND_US);
    group.run_for(default_drain_timeout_us());
    group.settle();

    let story = format!("{replacement:?} of {old_pods} pods, {fault:?}, {visitor:?}");
    if fault.is_none() || is_healed_in_time || can_stall {
        assert!(group.has_keys(), "{story}: the map is lost");
        assert!(group.degraded_pods().is_empty(), "{story}: a false alarm");
    } else if !group.has_keys() {
        assert_eq!(group.degraded_pods(), group.pods(), "{story}: a loss in silence");
    }

    add_counts(tally, [("maps lost", u64::from(!group.has_keys()))]);
    add_counts(tally, group.tally);
}

/// What a booting site does next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum BootStep {
    Start { predecessor: usize },
    AnswerVolume { predecessor: usize },
}

/// Boots a site whose DNS, machines and volumes come up in any order, and of whose volumes all but
/// one may be empty. Two minutes later every pod must have the map, and none may be degraded.
fn boot_site(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(!seed);
    let settings = draw_settings(seed, &mut draw);
    let pods = settings.nodes;
    let mut simulator = Simulator::new(settings);
    let mut disks = simulator.attach_disks();

    simulator.run_with_disks(&mut disks, 2 * SECOND_US, |_| {});
    simulator.put(0, "key", b"value");
    simulator.run_with_disks(&mut disks, 5 * SECOND_US, |_| {});
    for (pod, disk) in disks.iter_mut().enumerate() {
        simulator.power_off(pod, disk);
        if pod > 0 && draw_event(&mut draw, tally, "empty volumes", 3) {
            *disk = Disk::default();
        }
    }
    simulator.run_for(2 * MINUTE_US);

    let visitor = [None, Some(Role::Job), Some(Role::ReplicaJob)][draw.usize(..3)];
    let mut group = Group { disks, ..Group::new(simulator, visitor, draw.fork()) };
    let mut delay_us = |what| {
        if draw_event(&mut draw, tally, what, 2) { draw.u64(..40 * SECOND_US) } else { 0 }
    };
    group.begin_fault(Fault::Dns, Some(delay_us("late DNS")));

    let mut steps = Vec::new();
    for predecessor in 0..pods {
        let start_us = delay_us("late machines");
        steps.push((start_us, BootStep::Start { predecessor }));
        steps.push((start_us + delay_us("late volumes"), BootStep::AnswerVolume { predecessor }));
    }
    steps.sort_unstable();

    let mut successors = vec![0; pods];
    let mut previous_us = 0;
    for (at_us, step) in steps {
        group.run_for(at_us - previous_us);
        previous_us = at_us;

        let Group { simulator, disks, .. } = &mut group;
        match step {
            BootStep::Start { predecessor } => {
                successors[predecessor] = simulator.start_with_hanging_volume(predecessor, disks);
            }
            BootStep::AnswerVolume { predecessor } => {
                let pod = successors[predecessor];
                simulator.load(pod, &mut disks[pod]);
            }
        }
    }
    group.settle();

    group.simulator.check_ready();
    assert!(group.has_keys(), "{visitor:?}: the files were given up");
    assert!(group.degraded_pods().is_empty(), "{visitor:?}: a false alarm");
    add_counts(tally, group.tally);
}

#[test]
fn a_replacement_of_all_pods_keeps_the_map_or_says_that_it_has_not() {
    let tally = swarm("replacements", seeds(sized(120, 400)), replace_pods);
    assert!(tally.values().all(|&count| count > 0), "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_replacements_keeps_the_map_or_says_that_it_has_not() {
    swarm_from_env("replacements", replace_pods);
}

/// Evicts all pods at once, starts their replacements 10 to 20 s later, and lets the group settle.
fn drain_the_only_node(group: &mut Group) {
    let old_pods = group.pods();
    for &pod in &old_pods {
        group.simulator.drain(pod, default_drain_timeout_us());
    }
    group.run_for(10 * SECOND_US);
    group.run_up_to(LATEST_REPLACEMENT_US - 10 * SECOND_US);

    for _ in old_pods {
        group.start_pod();
    }
    group.settle();
    group.simulator.check_ready();
}

#[test]
fn by_default_a_drain_of_the_only_node_keeps_the_map() {
    for seed in seeds(sized(10, 50)) {
        for nodes in 1..=3 {
            let settings = Settings { nodes, ..settings(seed, seed % 2 == 0) };
            let mut group = Group::new(serving(settings), None, Rng::with_seed(seed));
            group.run_up_to(CACHE_US);

            drain_the_only_node(&mut group);
            assert_eq!(group.pods(), Vec::from_iter(nodes..2 * nodes), "seed {seed}");
            assert!(group.has_keys(), "seed {seed}: {nodes} pods have lost the map");
        }
    }
}

/// The Job ends after the old pod has been told to stop, and before the new one starts.
#[test]
fn the_last_pod_does_not_leave_the_map_to_a_job() {
    for seed in seeds(sized(10, 50)) {
        for (role, is_kept) in [(Role::Job, true), (Role::ReplicaJob, false)] {
            let settings = Settings { nodes: 1, ..settings(seed, true) };
            let mut group = Group::new(serving(settings), None, Rng::with_seed(seed));
            let node = group.simulator.visit(role);
            group.run_for(2 * SECOND_US);
            assert!(group.simulator.nodes[node].has_value("key"), "seed {seed}: no visit");

            let ends_us = group.simulator.now_us() + 3 * SECOND_US;
            group.jobs.push(Job { node, ends_us, has_written: false });
            drain_the_only_node(&mut group);
            assert_eq!(group.has_keys(), is_kept, "seed {seed}: {role:?}");
        }
    }
}

/// An idle guest calls rarely, so it may meet the new pod before any of its calls has failed.
#[test]
fn an_idle_guest_that_is_cut_off_does_not_make_a_new_pod_ready() {
    for seed in seeds(sized(30, 600)) {
        let settings = Settings { nodes: 1, dns_cache_us: 0, ..settings(seed, true) };
        let mut group = Group::new(serving(settings), None, Rng::with_seed(seed));
        group.new_side.push(group.simulator.visit(Role::Guest));
        group.run_for(2 * MINUTE_US);
        group.run_up_to(CACHE_US);

        group.begin_fault(Fault::Partition, Some(2 * MINUTE_US));
        let pod = group.start_pod();
        group.run_for(MINUTE_US);

        let pod = &group.simulator.nodes[pod];
        assert!(pod.has_value("key"), "seed {seed}: the pod has not met the guest");
        assert!(!pod.is_ready(), "seed {seed}");
    }
}

#[test]
fn a_site_that_boots_in_any_order_has_its_map_and_no_problem() {
    let tally = swarm("boots", seeds(sized(60, 200)), boot_site);
    assert!(tally.values().all(|&count| count > 0), "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_sites_boots_with_the_map_and_no_problem() {
    swarm_from_env("boots", boot_site);
}
