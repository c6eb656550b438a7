//! What pods go through: they are replaced, killed, halted and partitioned off, one after the other and
//! several at once.

use super::{Event, Simulator};

/// A series of events in the life of a cluster.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// The mean time from one to the next.
    pub every_us: u64,
    /// The longest partition, and the longest time for which a process is halted.
    pub longest_us: u64,
    /// How long nothing is partitioned off or halted after that.
    pub calm_us: u64,
    /// The shell's `DRAIN_TIMEOUT`.
    pub drain_us: u64,
    /// How far a clock is set, at most; it stays within this of the right time.
    pub clock_ms: i64,
    /// The number of nodes that are left alone.
    pub survivors: usize,
}

impl Simulator {
    /// Does something to the cluster, and schedules the next.
    pub(super) fn make_trouble(&mut self) {
        let Some(trouble) = self.settings.trouble.clone() else { return };
        let pause_us = self.rng.u64(..2 * trouble.every_us) + 1;
        self.schedule(pause_us, Event::Trouble);
        let staying: Vec<usize> =
            self.live().filter(|&node| !self.nodes[node].store.is_draining()).collect();
        let Some(&victim) = staying.get(self.rng.usize(..staying.len().max(1))) else { return };
        let spare = staying.len().saturating_sub(trouble.survivors);
        let for_us = self.rng.u64(..trouble.longest_us);
        match self.rng.u32(..11) {
            0 | 1 if spare > 0 => {
                let down_us = self.rng.u64(..3_000_000);
                self.restart(victim, down_us);
            }
            2 if spare > 0 => {
                let _ = self.replace(victim);
            }
            3 | 4 if spare > 0 => self.roll(&[victim], trouble.drain_us),
            5 => {
                let most = if self.rng.bool() { staying.len() } else { 2 };
                let mut leaving = staying;
                self.rng.shuffle(&mut leaving);
                leaving.truncate(most);
                self.roll(&leaving, trouble.drain_us);
            }
            6..10 if self.now_us < self.calm_until_us => {}
            6 | 7 => {
                self.stay_calm(for_us + trouble.calm_us);
                self.heal();
                let side: Vec<usize> =
                    (0..self.nodes.len()).filter(|_| self.rng.u32(..3) == 0).collect();
                if self.rng.u32(..4) > 0 {
                    self.partition(&side);
                } else {
                    self.partition_one_way(&side);
                }
                self.schedule(for_us, Event::Heal);
            }
            8 => {
                self.stay_calm(for_us + trouble.calm_us);
                self.halt(victim, for_us);
            }
            9 => {
                self.stay_calm(for_us + trouble.calm_us);
                self.break_a_name();
                self.schedule(for_us, Event::Heal);
            }
            _ => {
                let by_ms = self.rng.i64(-trouble.clock_ms..=trouble.clock_ms);
                self.counters.clock_jumps += 1;
                self.nodes[victim].wall.ahead_ms = by_ms;
            }
        }
    }

    fn stay_calm(&mut self, for_us: u64) {
        if self.settings.trouble.as_ref().is_some_and(|trouble| trouble.calm_us > 0) {
            self.calm_until_us = self.now_us + for_us;
        }
    }

    /// Replaces nodes in order: they drain while others start.
    fn roll(&mut self, leaving: &[usize], drain_us: u64) {
        for &node in leaving {
            self.drain(node, drain_us);
            let _ = self.join();
        }
    }

    /// Ends all trouble: waits until halted processes run again and drains are over.
    pub fn end_trouble(&mut self) {
        let Some(trouble) = self.settings.trouble.take() else { return };
        self.end_faults();
        self.run_for(trouble.longest_us + trouble.drain_us);
    }
}
