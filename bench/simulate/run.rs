//! One simulated cluster: it settles, takes one write, and is measured before and after that.

use crate::plan::Plan;
use crate::simulator::{Counters, Settings, Simulator};
use gossip_sidecar::internals::core::gossip::{USUAL_CACHE_MS, dns_lag_ms};
use std::time::Instant;

/// Limits in simulated time.
const AGREE_LIMIT_S: f64 = 60.0;
const SPREAD_LIMIT_S: f64 = 600.0;

/// After this long without writes, the nodes' budgets for calls are full again.
const REFILL_S: f64 = 4.0;

/// The measurements of one cluster.
pub struct Run {
    pub seed: u64,
    /// How long after the write each node learned of it, the earliest first.
    pub learned_s: Vec<f64>,
    has_reached_all: bool,
    /// For each node and second.
    pub rate_before: Traffic,
    /// For each live node and second.
    pub rate_after: Traffic,
    /// For each live node, beyond what the cluster would have sent anyway.
    pub cost_of_write: Traffic,
    /// The real time that the simulation took.
    pub wall_s: f64,
}

impl Run {
    pub fn simulate(plan: &Plan, seed: u64) -> Self {
        let started = Instant::now();
        let mut simulator = Simulator::new(Settings { seed, ..plan.settings.clone() });
        let writer = seed as usize % plan.settings.nodes;
        warm_up(&mut simulator, plan, writer);

        let at_start = simulator.counters.clone();
        simulator.run_for(to_us(plan.measure_seconds));
        let at_write = simulator.counters.clone();

        simulator.kill_share(plan.dead_share, writer);
        let live_nodes = simulator.live().count();
        let written_us = simulator.now_us();
        write_and_spread(&mut simulator, plan, writer);
        let has_reached_all = simulator.learned_at_us.len() == live_nodes;

        let spread_us = simulator.now_us() - written_us;
        simulator.run_for(to_us(plan.measure_seconds).saturating_sub(spread_us));
        let seconds_after = to_seconds(simulator.now_us() - written_us);

        let node_seconds_before = plan.settings.nodes as f64 * plan.measure_seconds;
        let rate_before = Traffic::between(&at_start, &at_write).times(1.0 / node_seconds_before);
        let after = Traffic::between(&at_write, &simulator.counters).times(1.0 / live_nodes as f64);
        let learned_at_us = simulator.learned_at_us.iter();
        Self {
            seed,
            learned_s: learned_at_us
                .map(|learned_us| to_seconds(learned_us - written_us))
                .collect(),
            has_reached_all,
            rate_before,
            rate_after: after.times(1.0 / seconds_after),
            cost_of_write: after.minus(rate_before.times(seconds_after)),
            wall_s: started.elapsed().as_secs_f64(),
        }
    }

    /// How long the write took to reach all live nodes.
    pub fn to_all_s(&self) -> f64 {
        if !self.has_reached_all {
            return f64::INFINITY;
        }
        self.learned_s.last().copied().unwrap_or(0.0)
    }
}

fn warm_up(simulator: &mut Simulator, plan: &Plan, writer: usize) {
    // Within one interval, all nodes look up their peers.
    simulator.run_for(plan.settings.interval_ms * 1000);

    // While DNS may lag, a new node asks each peer that it calls for the addresses of other nodes.
    // The traffic of that time is not typical.
    simulator.run_for(dns_lag_ms(USUAL_CACHE_MS) * 1000);

    // An earlier write opens the connections along which the writer's pushes travel.
    simulator.put(writer, "older", b"something");
    simulator.run_for(to_us(plan.warm_up_seconds));
    simulator.run_until_equal(to_us(AGREE_LIMIT_S));
    simulator.run_for(to_us(REFILL_S));
}

/// Makes the measured write, and runs until all live nodes have it.
fn write_and_spread(simulator: &mut Simulator, plan: &Plan, writer: usize) {
    let deadline_us = simulator.now_us() + to_us(SPREAD_LIMIT_S);
    let is_partitioned = plan.partition_seconds > 0.0;
    if is_partitioned {
        let first_half: Vec<usize> = (0..plan.settings.nodes / 2).collect();
        simulator.partition(&first_half);
    }

    // No other write uses this key: a node that had overwritten it would never learn of this one.
    simulator.put_and_watch(writer, "news");
    if is_partitioned {
        simulator.run_for(to_us(plan.partition_seconds));
        simulator.heal();
    }

    let live_nodes = simulator.live().count();
    simulator.run_while(deadline_us, |simulator| simulator.learned_at_us.len() < live_nodes);
}

/// What nodes have sent. A call is a whole exchange, and a message is one turn of it.
#[derive(Clone, Copy)]
pub struct Traffic {
    pub calls: f64,
    pub messages: f64,
    pub bytes: f64,
}

impl Traffic {
    fn between(earlier: &Counters, later: &Counters) -> Self {
        Self {
            calls: (later.calls - earlier.calls) as f64,
            messages: (later.messages - earlier.messages) as f64,
            bytes: (later.bytes - earlier.bytes) as f64,
        }
    }

    fn times(self, factor: f64) -> Self {
        Self {
            calls: self.calls * factor,
            messages: self.messages * factor,
            bytes: self.bytes * factor,
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            calls: self.calls - other.calls,
            messages: self.messages - other.messages,
            bytes: self.bytes - other.bytes,
        }
    }
}

fn to_us(seconds: f64) -> u64 {
    (seconds * 1e6) as u64
}

fn to_seconds(us: u64) -> f64 {
    us as f64 / 1e6
}
