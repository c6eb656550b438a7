//! Trouble: the random events that pods go through in a real cluster. They are replaced, killed,
//! frozen and cut off, one after the other and several at once.
//!
//! Unlike [chaos](super::chaos), trouble includes orderly rollouts, and its outages end by
//! themselves.

use super::faults::MAX_DOWN_US;
use super::{Event, Simulator};

#[derive(Clone, Debug)]
pub struct Trouble {
    /// The mean time from one event to the next.
    pub every_us: u64,
    /// The longest outage: a partition, a freeze of a process, or a fault of DNS.
    pub longest_us: u64,
    /// The least time between two outages. With 0 they may overlap.
    pub calm_us: u64,
    /// The daemon's `DRAIN_TIMEOUT`.
    pub drain_us: u64,
    /// How far from the right time a clock may be set.
    pub clock_ms: i64,
    /// No node is killed while only this many are left.
    pub survivors: usize,
}

impl Simulator {
    /// Causes one random event, and schedules the next.
    pub(super) fn make_trouble(&mut self) {
        let Some(trouble) = self.settings.trouble.clone() else { return };
        let pause_us = self.rng.u64(..2 * trouble.every_us) + 1;
        self.schedule(pause_us, Event::Trouble);

        let staying: Vec<usize> =
            self.live().filter(|&node| !self.nodes[node].store.is_draining()).collect();
        let Some(&victim) = staying.get(self.rng.usize(..staying.len().max(1))) else { return };
        let may_die = staying.len() > trouble.survivors;
        let outage_us = self.rng.u64(..trouble.longest_us);

        match self.rng.u32(..11) {
            0 | 1 if may_die => {
                let down_us = self.rng.u64(..MAX_DOWN_US);
                self.restart(victim, down_us);
            }
            2 if may_die => {
                self.replace(victim);
            }
            3 | 4 if may_die => self.roll(&[victim], trouble.drain_us),
            5 => self.roll_two_or_all(staying, trouble.drain_us),
            // The next three arms are outages.
            6..10 if self.now_us < self.calm_until_us => {}
            6 | 7 => {
                self.reserve_calm(outage_us, &trouble);
                self.cut_off_a_third();
                self.schedule(outage_us, Event::Heal);
            }
            8 => {
                self.reserve_calm(outage_us, &trouble);
                self.freeze(victim, outage_us);
            }
            9 => {
                self.reserve_calm(outage_us, &trouble);
                self.break_a_name();
                self.schedule(outage_us, Event::Heal);
            }
            _ => {
                self.counters.clock_jumps += 1;
                self.nodes[victim].wall.ahead_ms =
                    self.rng.i64(-trouble.clock_ms..=trouble.clock_ms);
            }
        }
    }

    /// Forbids further outages until `calm_us` after the end of the outage that begins now.
    fn reserve_calm(&mut self, outage_us: u64, trouble: &Trouble) {
        if trouble.calm_us > 0 {
            self.calm_until_us = self.now_us + outage_us + trouble.calm_us;
        }
    }

    /// Replaces all partitions by a new one, which in a quarter of the cases is one-way.
    fn cut_off_a_third(&mut self) {
        self.heal();

        let side: Vec<usize> = (0..self.nodes.len()).filter(|_| self.rng.u32(..3) == 0).collect();
        if self.rng.u32(..4) == 0 {
            self.partition_one_way(&side);
        } else {
            self.partition(&side);
        }
    }

    fn roll_two_or_all(&mut self, mut nodes: Vec<usize>, drain_us: u64) {
        let count = if self.rng.bool() { nodes.len() } else { 2 };
        self.rng.shuffle(&mut nodes);
        nodes.truncate(count);
        self.roll(&nodes, drain_us);
    }

    /// Replaces nodes as a rollout does: they drain while new ones start.
    fn roll(&mut self, leaving: &[usize], drain_us: u64) {
        for &node in leaving {
            self.drain(node, drain_us);
            self.join();
        }
    }

    /// Ends all trouble, and waits until frozen processes run again and drains are over.
    pub fn end_trouble(&mut self) {
        let Some(trouble) = self.settings.trouble.take() else { return };
        self.end_faults();
        self.run_for(trouble.longest_us + trouble.drain_us);
    }
}
