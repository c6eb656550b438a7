//! Nodes that are told to exit, and the checks on what they claim when they do.

use super::node::Notice;
use super::{Event, Simulator};
use gossip_sidecar::internals::core::gossip::{Drain, DrainPhase, Exit, ReplicaAcks};
use gossip_sidecar::internals::core::store::Version;

/// The part of `DRAIN_TIMEOUT` that any node may use, as the manual promises.
const HAND_OVER_US: u64 = 5_000_000;

impl Simulator {
    /// A node with this `DRAIN_TIMEOUT` gets SIGTERM: it hands over what it has, and exits.
    pub fn drain(&mut self, node: usize, timeout_us: u64) {
        let hand_over_us = timeout_us.min(HAND_OVER_US);
        let uptime_ms = self.uptime_ms(node);
        let process = &mut self.nodes[node];
        let drain =
            Drain::begin(&mut process.store, &mut process.state, uptime_ms, timeout_us / 1000);
        process.drain = Some(drain);

        let held = process.held.iter().map(|(key, held)| (key.clone(), held.version));
        process.to_hand_over = held.collect();
        process.life.closes_us = Some(self.now_us + hand_over_us / 2);

        let incarnation = process.incarnation;
        self.schedule(hand_over_us / 2, Event::PollDrain { node, incarnation });
        self.schedule(hand_over_us, Event::PollDrain { node, incarnation });
        if timeout_us > hand_over_us {
            self.schedule(timeout_us, Event::PollDrain { node, incarnation });
        }
        self.notify(node, Notice::Changed);
    }

    /// Lets a node exit if its drain is over, and returns whether it has. Asserts that the reason
    /// which the node gives is true.
    pub(super) fn exit_if_drained(&mut self, node: usize) -> bool {
        let uptime_ms = self.uptime_ms(node);
        let process = &mut self.nodes[node];
        let Some(drain) = &process.drain else { return false };
        let phase = drain.poll(&mut process.store, &process.state.members, uptime_ms);
        let DrainPhase::Over(exit) = phase else { return false };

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

        self.kill(node);
        self.close_connections_to(node);
        self.schedule(self.settings.dns_lag_us, Event::Unlist { node });
        true
    }

    /// Asserts that another node will keep each entry that this node must hand over, or a later
    /// version of it.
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

    /// After a drain has timed out, the node logs how many writes no peer has confirmed. If that
    /// number is zero, asserts that one peer has all of the node's writes.
    fn check_unconfirmed(&self, node: usize) {
        let process = &self.nodes[node];
        let revision = process.store.hand_over_revision();
        let claims_a_holder =
            revision > 0 && ReplicaAcks::of(&process.state.members, revision).unconfirmed() == 0;
        let may_holder_have_died = self.recent_deaths(node).next().is_some();
        if !claims_a_holder || may_holder_have_died {
            return;
        }

        let has = |other: usize, key: &str, version: Version| {
            self.nodes[other].version_of(key) >= Some(version)
                || self.oracle.was_forgotten(key, version)
        };
        let has_all =
            |other| process.to_hand_over.iter().all(|(key, version)| has(other, key, *version));
        let mut others = self.live().filter(|&other| other != node);
        assert!(others.any(has_all), "node {node} says that a peer has everything, and none has");
    }
}
