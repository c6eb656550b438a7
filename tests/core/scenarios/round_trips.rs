//! How many round trips a confirmed write and a drain take between distant nodes, and that their
//! overlapping calls hold up nothing else.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount::{self, AtLeast, Ready};

const ROUND_TRIP_US: u64 = 40_000;

/// The size of a group, and the round trips that it takes to call all peers, six at a time.
const ROUND_TRIPS: [(usize, u64); 5] = [(3, 1), (6, 1), (12, 2), (24, 4), (40, 7)];

/// A group in which node 0 has made confirmed writes before, and so has its connections.
fn distant_group(seed: u64, nodes: usize) -> Simulator {
    println!("seed {seed}, {nodes} nodes");
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes,
        latency_us: ROUND_TRIP_US / 2,
        has_jitter: false,
        ..Settings::default()
    });

    for _ in 0..3 {
        simulator.run_for(2 * SECOND_US);
        confirmed_write(&mut simulator, Ready);
    }
    simulator.run_for(SECOND_US);
    simulator
}

/// Runs until `is_done`, and returns the time that this has taken.
#[track_caller]
fn time_until(simulator: &mut Simulator, is_done: impl Fn(&Simulator) -> bool) -> u64 {
    let began_us = simulator.now_us();
    simulator.run_while(began_us + 10 * SECOND_US, |group| !is_done(group));

    assert!(is_done(simulator), "it has not happened");
    simulator.now_us() - began_us
}

/// Writes a new key at node 0, and returns the key.
fn write(simulator: &mut Simulator) -> String {
    let key = format!("key {}", simulator.counters.writes);
    simulator.put(0, &key, b"value");
    key
}

/// Returns the time until the write is confirmed.
fn confirmed_write(simulator: &mut Simulator, replicas: ReplicaCount) -> u64 {
    let key = write(simulator);
    simulator.await_replicas(0, &key, replicas);
    time_until(simulator, |group| !group.awaits_replicas(0, &key))
}

#[test]
fn a_confirmed_write_takes_a_round_trip_for_every_six_peers() {
    for (nodes, round_trips) in ROUND_TRIPS {
        for seed in seeds(3) {
            let mut simulator = distant_group(seed, nodes);
            let mut times_us = Vec::new();
            for _ in 0..21 {
                times_us.push(confirmed_write(&mut simulator, Ready));
                simulator.run_for(SECOND_US / 3);
            }
            times_us.sort_unstable();

            // A write may have to wait for an exchange that began before it, such as a round.
            assert_eq!(times_us[times_us.len() / 2], round_trips * ROUND_TRIP_US, "{times_us:?}");
            assert!(times_us.last() <= Some(&((round_trips + 1) * ROUND_TRIP_US)), "{times_us:?}");
        }
    }
}

#[test]
fn a_drain_takes_a_round_trip_for_every_six_peers() {
    for (nodes, round_trips) in ROUND_TRIPS {
        for seed in seeds(3) {
            let mut simulator = distant_group(seed, nodes);
            write(&mut simulator);
            simulator.drain(0, 5 * SECOND_US);

            let taken_us = time_until(&mut simulator, |group| group.counters.drained == 1);
            assert!(taken_us <= (round_trips + 1) * ROUND_TRIP_US, "{taken_us} µs");
        }
    }
}

/// A group whose node 0 makes a write with `replicas` four times in each round trip.
struct Stream {
    simulator: Simulator,
    replicas: ReplicaCount,
    healthy: Vec<usize>,
}

impl Stream {
    /// A third of the peers fail during the stream. They die, or hang for ever.
    fn with_failing_peers(seed: u64, nodes: usize, replicas: ReplicaCount) -> Self {
        let failing = Rng::with_seed(seed).choose_multiple(1..nodes, nodes / 3);
        let healthy = (0..nodes).filter(|node| !failing.contains(node)).collect();
        let mut stream = Self { simulator: distant_group(seed, nodes), replicas, healthy };
        stream.run_for(SECOND_US / 2);

        let (dead, hanging) = failing.split_at(failing.len() / 2);
        dead.iter().for_each(|&node| stream.simulator.kill(node));
        hanging.iter().for_each(|&node| stream.simulator.freeze(node, 3_600 * SECOND_US));
        stream
    }

    fn run_for(&mut self, us: u64) {
        let end_us = self.simulator.now_us() + us;
        self.time_until(|group| group.now_us() >= end_us);
    }

    /// Goes on writing until `is_done`, and returns the time that this has taken.
    #[track_caller]
    fn time_until(&mut self, is_done: impl Fn(&Simulator) -> bool) -> u64 {
        let began_us = self.simulator.now_us();
        while !is_done(&self.simulator) {
            assert!(self.simulator.now_us() < began_us + 20 * SECOND_US, "it has not happened");
            let key = write(&mut self.simulator);
            self.simulator.await_replicas(0, &key, self.replicas);
            self.simulator.run_for(ROUND_TRIP_US / 4);
        }
        self.simulator.now_us() - began_us
    }

    /// The time until a plain write is on all healthy nodes.
    fn time_to_spread(&mut self) -> u64 {
        let key = write(&mut self.simulator);
        let healthy = self.healthy.clone();
        self.time_until(|group| {
            healthy.iter().all(|&node| group.nodes[node].store.entry(&key).is_some())
        })
    }

    /// The time from a new node's start until node 0 has completed an exchange with that node.
    fn time_to_join(&mut self) -> u64 {
        self.simulator.settings.starts_ready = false;
        let newcomer = self.simulator.join();
        let id = self.simulator.nodes[newcomer].store.node();
        self.time_until(|group| group.nodes[0].store.proof.version_vector.revision_of(id).is_some())
    }
}

/// Writes that wait for two replicas borrow no slot, so they are the yardstick.
#[test]
fn a_stream_of_overlapping_calls_delays_no_push_and_no_join_among_failing_peers() {
    const SAMPLES: u64 = 10;

    for nodes in [12, 24] {
        let mean_times_us = |replicas| {
            let (mut spread_us, mut join_us) = (0, 0);
            for seed in 0..SAMPLES {
                let mut stream = Stream::with_failing_peers(seed, nodes, replicas);
                for sample in 0..SAMPLES {
                    spread_us += stream.time_to_spread();
                    stream.run_for(4 * ROUND_TRIP_US + sample * ROUND_TRIP_US / 4);
                }
                join_us += stream.time_to_join();

                let counters = &stream.simulator.counters;
                assert!(counters.unreachable > 0 && counters.turns_to_frozen_nodes > 0);
            }
            [spread_us / SAMPLES / SAMPLES, join_us / SAMPLES]
        };

        let (overlapping, yardstick) = (mean_times_us(Ready), mean_times_us(AtLeast(2)));
        for (taken_us, usual_us) in overlapping.into_iter().zip(yardstick) {
            assert!(taken_us <= usual_us + ROUND_TRIP_US / 4, "{overlapping:?}, {yardstick:?}");
        }
    }
}
