//! Rollouts that nobody watches. They follow one another faster than DNS caches expire, new pods
//! get the addresses of pods that have just ended, and a fault may last for hours.

use super::serving_pods::{CACHE_US, DRAIN_US, MINUTE_US, serving, settings, time_to_ready_us};
use super::{SECOND_US, Tally, add_counts, draw_event, swarm, swarm_from_env};
use crate::simulator::addresses::to_addresses;
use crate::simulator::{Settings, Simulator};
use crate::support::{seeds, sized};
use fastrand::Rng;

/// How often the kubelet looks at a sidecar.
const TICK_US: u64 = SECOND_US / 4;

/// After this time the startup probe restarts a sidecar that is not ready.
const STARTUP_PROBE_US: u64 = 16 * MINUTE_US;

/// Without a fault, a pod is ready within this time: caches expire, and calls time out.
const LONGEST_START_US: u64 = 2 * MINUTE_US;

/// A Deployment with the ready Service, whose first pods have written one key.
struct Deployment {
    simulator: Simulator,
    draw: Rng,
    tally: Tally,
    /// The pods that have not been told to stop, the oldest first.
    pods: Vec<usize>,
}

impl Deployment {
    /// Runs, and asserts all the while that no pod serves without the key, or denies it.
    fn run_for(&mut self, us: u64) {
        for _ in 0..us.div_ceil(TICK_US) {
            self.simulator.run_for(TICK_US);

            for &pod in &self.pods {
                let node = &self.simulator.nodes[pod];
                let is_waiting = !node.is_ready() && self.simulator.may_lack_keys(pod);
                assert!(node.has_value("key") || is_waiting, "pod {pod} does without the map");
            }
        }
    }

    /// Starts a pod, usually at an address that another has had.
    fn start_pod(&mut self) -> usize {
        let nodes = &self.simulator.nodes;
        let free: Vec<usize> = (0..nodes.len()).filter(|&node| !nodes[node].is_up).collect();

        let pod = match self.draw.choice(free).filter(|_| self.draw.u32(..5) > 0) {
            Some(former) => {
                add_counts(&mut self.tally, [("reused addresses", 1)]);
                self.simulator.join_at(former);
                former
            }
            None => self.simulator.join(),
        };
        self.pods.push(pod);
        pod
    }

    /// Keeps the new pods from the old ones, for a minute or for hours.
    fn suffer_fault(&mut self, new_pods: &[usize]) {
        if draw_event(&mut self.draw, &mut self.tally, "outages of DNS", 2) {
            self.simulator.break_dns();
        } else {
            self.simulator.partition(new_pods);
        }

        if draw_event(&mut self.draw, &mut self.tally, "faults of hours", 8) {
            for _ in 0..self.draw.u32(4..12) {
                self.run_for(STARTUP_PROBE_US);
                new_pods.iter().for_each(|&pod| self.simulator.restart(pod, 0));
            }
        }

        let us = self.draw.u64(..MINUTE_US);
        self.run_for(us);
        self.simulator.end_faults();
    }

    fn await_ready(&mut self, pods: &[usize]) {
        let limit_us = self.simulator.now_us() + LONGEST_START_US;
        while !pods.iter().all(|&pod| self.simulator.is_serving(pod)) {
            assert!(self.simulator.now_us() < limit_us, "{pods:?} wait although nothing is wrong");
            self.run_for(TICK_US);
        }
    }

    /// Replaces all pods, `surge` at a time.
    fn roll_out(&mut self, surge: usize) {
        for old_pods in self.pods.clone().chunks(surge) {
            let new_pods: Vec<usize> = old_pods.iter().map(|_| self.start_pod()).collect();
            if draw_event(&mut self.draw, &mut self.tally, "faults", 6) {
                self.suffer_fault(&new_pods);
            }
            self.await_ready(&new_pods);

            // Kubernetes lists a pod as ready before it takes that pod's predecessor off the list.
            self.run_for(self.simulator.settings.dns_lag_us);
            self.pods.retain(|pod| !old_pods.contains(pod));
            old_pods.iter().for_each(|&pod| self.simulator.drain(pod, DRAIN_US));

            let pause_us = self.draw.u64(SECOND_US..4 * SECOND_US);
            self.run_for(pause_us);
        }
    }
}

/// Rolls a group out several times in a row. It requires:
///
/// - No pod is ready without the map, or says that its key is absent, however long a fault lasts.
/// - Once a fault has ended, every pod becomes ready, and none says that it may lack keys.
fn unattended_rollouts(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(!seed);
    let replicas = draw.usize(1..=3);
    let simulator = serving(Settings {
        nodes: replicas,
        latency_us: [500, 5_000][draw.usize(..2)],
        dns_lag_us: draw.u64(..SECOND_US),
        dns_servers: draw.usize(1..=2),
        ..settings(seed, true)
    });

    let pods = (0..replicas).collect();
    let mut deployment = Deployment { simulator, draw: draw.fork(), tally: Tally::new(), pods };
    deployment.run_for(draw.u64(..CACHE_US));
    for _ in 0..draw.usize(2..=4) {
        deployment.roll_out(draw.usize(1..=replicas));
    }

    let Deployment { simulator, pods, .. } = &deployment;
    assert!(pods.iter().all(|&pod| simulator.nodes[pod].degraded_cause().is_none()));
    add_counts(tally, deployment.tally);
}

#[test]
fn unattended_rollouts_keep_the_map_and_complete() {
    let tally = swarm("unattended rollouts", seeds(sized(120, 240)), unattended_rollouts);
    assert!(tally.values().all(|&count| count > 0), "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_unattended_rollouts_keeps_the_map_and_completes() {
    swarm_from_env("unattended rollouts", unattended_rollouts);
}

/// The ready Service is from a moment at which only the first of two pods was ready. So only the
/// second new pod's call to the first shows it that the answer is old.
#[test]
fn pods_at_all_the_cached_addresses_do_not_take_themselves_for_a_new_group() {
    let mut simulator = serving(Settings { nodes: 1, ..settings(1, true) });
    simulator.freeze_serving_pods();
    simulator.poison_dns_cache(&to_addresses(&[0, 1]));
    for _ in 0..2 {
        let pod = simulator.join();
        time_to_ready_us(&mut simulator, pod, SECOND_US).expect("it reaches the first pod");
    }

    (0..2).for_each(|pod| simulator.drain(pod, DRAIN_US));
    simulator.run_for(DRAIN_US);
    (0..2).for_each(|pod| simulator.join_at(pod));
    simulator.partition(&[2]);

    simulator.run_for(CACHE_US);
    assert!(simulator.nodes[1].has_member(to_addresses(&[0])[0]));
    assert!((0..2).all(|pod| !simulator.nodes[pod].is_ready() && simulator.may_lack_keys(pod)));
}
