//! Nodes that exit in order: what they promise when they do, checked at that moment.

use super::node::Notice;
use super::{Event, Simulator};
use gossip_sidecar::Exit;

impl Simulator {
    /// A node gets SIGTERM: it hands over what it has, and exits.
    pub fn drain(&mut self, node: usize, timeout_us: u64) {
        let it = &mut self.nodes[node];
        it.store.drain();
        it.members.drain();
        let age_ms = it.now_ms(self.now_us);
        it.lifecycle.begin_drain(&it.store, age_ms, timeout_us / 1000);
        let held = it.held.iter().map(|(key, held)| (key.clone(), held.version));
        it.to_hand_over = held.collect();
        let incarnation = it.incarnation;
        it.life.closes_us = Some(self.now_us + timeout_us / 2);
        self.schedule(timeout_us / 2, Event::Look { node, incarnation });
        self.schedule(timeout_us, Event::Look { node, incarnation });
        self.notify(node, Notice::Changed);
    }

    pub(super) fn look(&mut self, node: usize, incarnation: u32) {
        if self.is_same(node, incarnation) {
            self.exit_if_drained(node);
        }
    }

    /// Whether this process still runs.
    pub(super) fn is_same(&self, node: usize, incarnation: u32) -> bool {
        self.nodes[node].is_up && self.nodes[node].incarnation == incarnation
    }

    /// Lets a node exit if its drain is over, and asserts that what it says then is true.
    pub(super) fn exit_if_drained(&mut self, node: usize) -> bool {
        let it = &mut self.nodes[node];
        let age_ms = it.now_ms(self.now_us);
        let Some(exit) = it.lifecycle.poll_drain(&mut it.store, &it.members, age_ms) else {
            return false;
        };
        match exit {
            Exit::NothingToHandOver | Exit::HandedOver => {
                self.counters.drained += 1;
                self.check_handed_over(node);
            }
            Exit::Alone => self.counters.left_alone += 1,
            Exit::TimedOut => {
                self.counters.drains_timed_out += 1;
                self.check_unconfirmed(node);
            }
        }
        self.exit(node);
        true
    }

    /// The process is gone; DNS follows with its lag.
    fn exit(&mut self, node: usize) {
        self.kill(node);
        self.schedule(self.settings.dns_lag_us, Event::Unlist { node });
    }

    /// Asserts that another node has each entry that this one must hand over, or a later one. If
    /// that drains too, it must have had the entry before: only then it hands it over.
    fn check_handed_over(&mut self, node: usize) {
        for (key, version) in std::mem::take(&mut self.nodes[node].to_hand_over) {
            let holders = self.holders(node, &key, version);
            assert!(
                !holders.is_empty()
                    || self.oracle.was_forgotten(&key, version)
                    || self.recently_died_with(node, &key, version) > 0,
                "node {node} has exited, and nobody who stays has {key} {version}"
            );
            self.promise(&key, version, &holders);
        }
    }
}
