//! Chaos: random [faults](super::faults) at a fixed timeouts, which pile up without regard for each
//! other.

use super::faults::MAX_DOWN_US;
use super::{Event, Simulator};

#[derive(Clone, Debug)]
pub struct Chaos {
    /// The time from one fault to the next.
    pub every_us: u64,
    /// No node is killed while only this share of the nodes is up.
    pub survivors: f64,
    /// The greatest jump of a clock.
    pub jump_ms: i64,
}

impl Simulator {
    /// Injects a random fault, and schedules the next one.
    pub(super) fn inject_fault(&mut self) {
        let Some(chaos) = self.settings.chaos.clone() else { return };
        self.schedule(chaos.every_us, Event::Fault);

        let live: Vec<usize> = self.live().collect();
        let victim = live[self.rng.usize(..live.len())];
        let may_die = live.len() as f64 > self.settings.nodes as f64 * chaos.survivors;

        match self.rng.u32(..10) {
            0 | 1 if may_die => {
                let down_us = self.rng.u64(..MAX_DOWN_US);
                self.restart(victim, down_us);
            }
            2 if may_die => {
                self.replace(victim);
            }
            3 => {
                let side = self.random_nodes(0.5);
                self.partition(&side);
            }
            4 => {
                let side = self.random_nodes(0.3);
                self.partition_one_way(&side);
            }
            5 => self.heal(),
            6 => {
                let by_ms = self.rng.i64(-chaos.jump_ms..=chaos.jump_ms);
                self.jump_clock(victim, by_ms);
            }
            7 => self.freeze_clock(victim),
            8 if self.settings.names > 1 && self.rng.bool() => self.break_a_name(),
            8 => self.nodes[victim].look_ups_fail = !self.nodes[victim].look_ups_fail,
            _ => {
                // Frozen clocks run again.
                for node in live {
                    self.nodes[node].wall.frozen_ms = None;
                }
            }
        }
    }

    /// Ends all faults, and waits until all nodes are up again.
    pub fn end_faults(&mut self) {
        self.settings.chaos = None;
        self.settings.fail = 0.0;
        self.repair_dns();
        for process in &mut self.nodes {
            process.look_ups_fail = false;
            process.wall.frozen_ms = None;
        }
        self.heal();

        self.run_for(MAX_DOWN_US);
    }

    fn random_nodes(&mut self, share: f64) -> Vec<usize> {
        (0..self.nodes.len()).filter(|_| self.rng.f64() < share).collect()
    }
}
