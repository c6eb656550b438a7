//! Rollouts that are quicker than the DNS cache, and two groups with the same cluster name that
//! meet through a reused address.

use super::{SECOND_US, Tally, add_counts, swarm, swarm_from_env};
use crate::simulator::addresses::{address_of, to_address, to_addresses};
use crate::simulator::{Role, Settings, Simulator};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount;

const CACHE_US: u64 = 30 * SECOND_US;
const DRAIN_US: u64 = 5 * SECOND_US;
const STEP_US: u64 = SECOND_US / 10;

/// The order in which a rollout replaces a pod.
#[derive(Clone, Copy, PartialEq)]
enum Strategy {
    /// Like a Deployment.
    StartNewFirst,
    /// Like a StatefulSet.
    StopOldFirst,
}

/// A Deployment or StatefulSet under a kubelet that believes its probes.
struct Workload {
    simulator: Simulator,
    draw: Rng,
    /// Oldest first.
    pods: Vec<usize>,
    /// The keys that were written, oldest first.
    acknowledged: Vec<String>,
}

impl Workload {
    /// Ready pods with a key, behind caches that have just been filled.
    fn new(settings: Settings) -> Self {
        let mut workload = Self {
            draw: Rng::with_seed(settings.seed),
            pods: (0..settings.nodes).collect(),
            acknowledged: Vec::new(),
            simulator: Simulator::new(Settings {
                starts_ready: false,
                dns_cache_us: CACHE_US,
                ..settings
            }),
        };

        workload.run_for(2 * SECOND_US);
        workload.simulator.check_ready();
        workload.write(0);
        workload.run_for(SECOND_US);
        workload
    }

    fn write(&mut self, pod: usize) -> String {
        let key = format!("key {}", self.acknowledged.len());
        self.simulator.put(pod, &key, b"value");
        self.acknowledged.push(key.clone());
        key
    }

    fn has(&self, pod: usize, key: &str) -> bool {
        self.simulator.nodes[pod].store.entry(key).is_some()
    }

    /// Runs, and asserts all the while that no pod would report the first key as absent.
    fn run_for(&mut self, us: u64) {
        for _ in 0..us.div_ceil(STEP_US) {
            self.simulator.run_for(STEP_US);
            let Some(first) = self.acknowledged.first() else { continue };

            for &pod in &self.pods {
                let denies = !self.has(pod, first) && !self.simulator.may_lack_keys(pod);
                assert!(!denies, "pod {pod} says that a key is absent which the group has");
            }
        }
    }

    /// Starts a pod, and returns once it is ready.
    fn start_pod(&mut self) -> usize {
        let pod = self.simulator.join();
        self.pods.push(pod);

        let killed_us = self.simulator.now_us() + 60 * SECOND_US;
        while !self.simulator.nodes[pod].is_ready() {
            assert!(self.simulator.now_us() < killed_us, "pod {pod} fails its startup probe");
            self.run_for(STEP_US);
        }
        pod
    }

    /// The application in the pod writes once more, and then the sidecar gets SIGTERM.
    fn terminate(&mut self, pod: usize) {
        self.pods.retain(|&other| other != pod);
        self.write(pod);
        self.simulator.drain(pod, DRAIN_US);
    }

    fn stop_pod(&mut self, pod: usize) {
        self.terminate(pod);
        while self.simulator.nodes[pod].is_up {
            self.run_for(STEP_US);
        }
    }

    /// The kubelet's time between two steps.
    fn pause(&mut self) {
        let pause_us = self.draw.u64(SECOND_US..3 * SECOND_US);
        self.run_for(pause_us);
    }

    fn roll_out(&mut self, strategy: Strategy) {
        for old in self.pods.clone() {
            if strategy == Strategy::StopOldFirst {
                self.stop_pod(old);
            }
            let new = self.start_pod();
            assert!(self.has(new, &self.acknowledged[0]), "{new} is ready, and empty");

            self.pause();
            if strategy == Strategy::StartNewFirst {
                self.stop_pod(old);
            }
        }
    }

    fn check_nothing_is_lost(&mut self) {
        self.run_for(2 * CACHE_US);
        for key in &self.acknowledged {
            assert!(self.pods.iter().all(|&pod| self.has(pod, key)), "{key} is lost");
        }
    }
}

/// Rolls a small workload out once or twice, and scales it in. It requires:
///
/// - A pod passes its startup probe, and has the map by then.
/// - No pod says that an old key is absent.
/// - No acknowledged write is lost.
fn quick_rollouts(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(!seed);
    let replicas = draw.usize(1..=4);
    let mut workload = Workload::new(Settings {
        seed,
        nodes: replicas,
        latency_us: [500, 5_000][draw.usize(..2)],
        dns_lag_us: draw.u64(..SECOND_US),
        dns_servers: draw.usize(1..=2),
        two_addresses: draw.u32(..4) == 0,
        ..Settings::default()
    });
    workload.run_for(draw.u64(..CACHE_US));

    // A single pod that stopped before its successor started would take the map with it.
    let strategy =
        if replicas == 1 || draw.bool() { Strategy::StartNewFirst } else { Strategy::StopOldFirst };
    for _ in 0..draw.usize(1..=2) {
        workload.roll_out(strategy);
    }
    while workload.pods.len() > 1 && draw.bool() {
        workload.stop_pod(workload.pods[draw.usize(..workload.pods.len())]);
    }
    workload.check_nothing_is_lost();

    let counters = &workload.simulator.counters;
    add_counts(
        tally,
        [
            ("answers without the pod that asked", counters.omitting_answers),
            ("addresses named by peers", counters.addresses_named),
        ],
    );
}

#[test]
fn quick_rollouts_lose_nothing() {
    let tally = swarm("rollouts", seeds(200), quick_rollouts);
    assert!(tally.values().all(|&count| count > 0), "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_quick_rollouts_loses_nothing() {
    swarm_from_env("rollouts", quick_rollouts);
}

#[test]
fn new_pods_know_one_another_before_dns_does() {
    let mut workload = Workload::new(Settings::default());
    workload.roll_out(Strategy::StartNewFirst);
    assert!(workload.simulator.now_us() < CACHE_US - 5 * SECOND_US, "the cache has expired");

    for writer in workload.pods.clone() {
        let key = workload.write(writer);
        workload.run_for(STEP_US);
        assert!(workload.pods.iter().all(|&pod| workload.has(pod, &key)), "{key} of {writer}");
    }
}

#[test]
fn pods_that_met_by_a_fresh_answer_stay_in_touch_when_an_old_one_follows() {
    let mut workload = Workload::new(Settings { nodes: 1, ..Settings::default() });
    workload.simulator.settings.dns_cache_us = 0;
    workload.roll_out(Strategy::StartNewFirst);
    let first = workload.pods[0];
    let second = workload.start_pod();
    workload.run_for(3 * CACHE_US);

    workload.simulator.poison_dns_cache(&to_addresses(&[0]));
    workload.run_for(CACHE_US);
    assert!(workload.simulator.nodes[first].is_omitted_by_dns());
    assert!(workload.simulator.nodes[second].is_omitted_by_dns());

    let key = workload.write(first);
    workload.run_for(STEP_US);
    assert!(workload.has(second, &key));
}

#[test]
fn an_old_pod_knows_that_dns_lacks_a_new_pod_but_misses_no_guest() {
    let mut workload = Workload::new(Settings { nodes: 1, ..Settings::default() });
    let guest = workload.simulator.visit(Role::Guest);
    workload.run_for(SECOND_US);
    assert!(workload.has(guest, &workload.acknowledged[0]));
    assert_eq!(workload.simulator.unlisted_newcomer(0), None);

    let new = workload.start_pod();
    workload.run_for(STEP_US);
    assert_eq!(workload.simulator.unlisted_newcomer(0), Some(address_of(new)));

    // Look-ups are 10 s apart.
    workload.run_for(CACHE_US + 10 * SECOND_US);
    assert_eq!(workload.simulator.unlisted_newcomer(0), None);
}

#[test]
fn the_only_pod_waits_for_its_successor() {
    for (successor_after_us, is_in_time) in [(SECOND_US, true), (DRAIN_US + STEP_US, false)] {
        let mut workload = Workload::new(Settings { nodes: 1, ..Settings::default() });
        workload.terminate(0);
        workload.simulator.run_for(successor_after_us);
        let successor = workload.simulator.join();
        workload.simulator.run_for(SECOND_US);

        assert!(!workload.simulator.nodes[0].is_up);
        assert_eq!(workload.has(successor, &workload.acknowledged[0]), is_in_time);
    }
}

#[test]
fn a_pod_that_dns_never_lists_is_ready_five_seconds_after_the_cache_time() {
    for (declares_dns_cache, dns_cache_us, ready_s) in
        [(false, CACHE_US, 35), (true, CACHE_US, 35), (true, 45 * SECOND_US, 50)]
    {
        let settings = Settings { declares_dns_cache, starts_ready: false, ..Settings::default() };
        let mut simulator = Simulator::new(Settings { dns_cache_us, ..settings });
        for node in 0..3 {
            simulator.kill(node);
        }
        simulator.poison_dns_cache(&to_addresses(&[0, 1, 2]));
        let pod = simulator.join();

        simulator.run_for(SECOND_US / 2);
        for second in 0..ready_s + 5 {
            assert_eq!(simulator.nodes[pod].is_ready(), second >= ready_s, "after {second} s");
            assert_eq!(simulator.may_lack_keys(pod), second < ready_s, "after {second} s");
            simulator.run_for(SECOND_US);
        }
    }
}

/// Two groups with the same cluster name. The last pod of the second group has an address that the
/// DNS cache still lists for the first. Returns that pod too.
fn with_a_reused_address(pods_each: usize) -> (Simulator, usize) {
    let settings = Settings { nodes: 2 * pods_each, dns_cache_us: CACHE_US, ..Settings::default() };
    let mut simulator = Simulator::new(Settings { starts_ready: false, ..settings });
    let reused = 2 * pods_each - 1;
    for node in &mut simulator.nodes[pods_each..reused] {
        node.service = 1;
    }
    simulator.run_for(5 * SECOND_US);

    simulator.nodes[reused].service = 1;
    simulator.restart(reused, 0);
    (simulator, reused)
}

#[test]
fn a_reused_address_does_not_join_two_groups_for_good() {
    for pods_each in 1..=3 {
        let (mut simulator, reused) = with_a_reused_address(pods_each);
        simulator.run_for(SECOND_US);
        simulator.put(0, "early", b"");
        simulator.run_for(10 * SECOND_US);
        assert!(simulator.nodes[reused].store.entry("early").is_some(), "they have not met");

        // A peer that DNS does not list is forgotten a minute after the first contact.
        for second in 0..120 {
            simulator.put(0, &format!("chatter {second}"), b"");
            simulator.run_for(SECOND_US);
        }

        simulator.put(0, "late", b"");
        simulator.run_for(10 * CACHE_US);

        let holders =
            simulator.live().filter(|&node| simulator.nodes[node].store.entry("late").is_some());
        assert_eq!(holders.count(), pods_each);
    }
}

#[test]
fn a_group_that_dns_lists_rightly_calls_no_stranger() {
    let (mut simulator, reused) = with_a_reused_address(3);
    simulator.run_for(10 * SECOND_US);
    assert!(simulator.nodes[reused].has_member(to_address(3)), "it has not found its own group");

    for _ in 0..100 {
        assert!(
            !simulator.nodes[3].has_member(to_address(0)),
            "node 3 has learned of the other group"
        );
        simulator.run_for(SECOND_US);
    }
}

#[test]
fn an_unlisted_pod_is_a_replica_only_in_the_place_of_a_listed_one() {
    let mut workload = Workload::new(Settings { nodes: 1, ..Settings::default() });
    let writer = workload.start_pod();
    let unlisted = workload.start_pod();
    workload.run_for(SECOND_US);
    assert!(workload.simulator.nodes[writer].has_member(address_of(unlisted)));

    workload.simulator.freeze(0, 10 * SECOND_US);
    let key = workload.write(writer);
    workload.simulator.await_replicas(writer, &key, ReplicaCount::AtLeast(1));
    workload.run_for(SECOND_US / 2);
    assert!(workload.has(unlisted, &key));
    assert_eq!(workload.simulator.counters.replicas_confirmed, 0, "the listed pod may be slow");

    workload.run_for(2 * SECOND_US);
    assert_eq!(workload.simulator.counters.replicas_confirmed, 1, "the listed pod has failed");
}

#[test]
fn the_only_listed_pod_sends_its_writes_to_a_newcomer_at_once() {
    let mut workload = Workload::new(Settings { nodes: 1, ..Settings::default() });
    let newcomer = workload.start_pod();

    for _ in 0..10 {
        let key = workload.write(0);
        workload.run_for(STEP_US);
        assert!(workload.has(newcomer, &key));
    }
}

#[test]
fn a_pod_that_leaves_has_introduced_two_new_ones_whose_caches_each_list_them() {
    for (seed, is_killed) in seeds(20).zip([false, true].into_iter().cycle()) {
        let mut workload = Workload::new(Settings { seed, nodes: 2, ..Settings::default() });
        let [reused, old] = [0, 1];
        workload.run_for(3 * CACHE_US);
        workload.stop_pod(reused);

        // Each machine has a cache of its own.
        let new = workload.simulator.join();
        workload.simulator.nodes[new].cached_answer = Some(vec![address_of(old), address_of(new)]);
        workload.pause();

        workload.simulator.nodes[reused].cached_answer =
            Some(vec![address_of(reused), address_of(old)]);
        workload.simulator.restart(reused, 0);
        workload.pause();

        if is_killed {
            workload.simulator.kill(old);
            workload.run_for(3 * SECOND_US);
        } else {
            workload.stop_pod(old);
        }
        workload.stop_pod(new);

        let last_write = workload.acknowledged.last().expect("each pod writes before it stops");
        assert!(workload.has(reused, last_write), "seed {seed}");
    }
}
