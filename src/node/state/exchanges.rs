//! How the node presents itself in an exchange with a peer, and what it records afterwards.

use super::{CLOCK_WARNING_MS, DroppedKeys, Node, wall_ms};
use crate::core::exchange::{Completeness, Identity, Summary};
use crate::core::gossip::{Condition, Event, FinishedExchange, Profile};
use crate::core::store::key_hash;
use crate::core::wire::WIRE_VERSIONS;
use crate::node::members::join_abridged;
use crate::node::metrics::Counter;
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::sync::lock;
use std::net::SocketAddr;

impl Node {
    /// How this node presents itself in an exchange.
    pub fn identity(&self) -> Identity {
        let profile = Profile {
            version: *WIRE_VERSIONS.end(),
            cluster: &self.config.cluster,
            pod_name: self.config.pod_name.as_deref(),
            tombstone_ttl_ms: self.config.tombstone_ttl.as_millis() as u64,
        };

        let uptime_ms = self.uptime_ms();
        let has_map = self.lifecycle().has_map();
        let condition = Condition { uptime_ms, has_map, is_isolated: self.is_isolated() };

        profile.to_identity(condition, || lock(&self.recovery))
    }

    /// See [`LastComplete::is_isolated`](crate::core::store::LastComplete::is_isolated).
    pub fn is_isolated(&self) -> bool {
        let tombstone_ttl_ms = self.config.tombstone_ttl.as_millis() as u64;
        lock(&self.last_complete).is_isolated(self.uptime_ms(), wall_ms(), tombstone_ttl_ms)
    }

    /// Records a successful exchange. `contacted` is the member that we called, or `None` if the
    /// peer called us or is not a member.
    pub fn record_exchange(&self, contacted: Option<SocketAddr>, summary: &Summary) {
        let exchange = FinishedExchange { contacted, summary };
        exchange.update_isolation(|| lock(&self.last_complete));
        let clock_reading =
            exchange.update_members(&mut self.members(), || lock(&self.recovery), self.uptime_ms());
        if let Some(reading) = clock_reading {
            let clock_jump = reading.update_store(&mut self.store(), address_hash);
            if let Some(event) = clock_jump {
                self.send_event(event);
            }
        }

        self.recheck_confirmations();
        self.count_records(summary);
        self.warn_of_clock(summary);
        if contacted.is_some() && summary.completeness != Completeness::CutShort {
            self.log_dropped_keys();
        }

        for event in Event::of_exchange(summary) {
            match event {
                Event::News => self.note_news(),
                // The thread that has made a call runs the loop itself afterwards.
                _ if contacted.is_some() => self.events.push_without_waking(event),
                _ => self.send_event(event),
            }
        }

        // This comes last, so that a ready node has already taken the peer's clock into account.
        if summary.has_caught_up {
            self.record_caught_up();
        }
    }

    /// Records a successful exchange that `initiator` opened to our address `own`.
    pub fn record_incoming_exchange(
        &self,
        own: SocketAddr,
        initiator: SocketAddr,
        summary: &Summary,
    ) {
        // A dual-stack socket reports IPv4 addresses in their IPv6 form.
        let own = SocketAddr::new(own.ip().to_canonical(), own.port());
        let was_unknown = self.advertise_address.set(own).is_ok();
        if was_unknown {
            self.members().add_own_address(own, self.uptime_ms());
        }

        self.record_exchange(None, summary);

        // All pods of a Service listen on the same port.
        let initiator = SocketAddr::new(initiator.ip().to_canonical(), own.port());
        let concerns_scheduler = self.members().record_caller(initiator, summary, self.uptime_ms());
        if concerns_scheduler || was_unknown {
            self.send_event(Event::Changed);
        }
    }

    /// Records news that a peer has sent between exchanges.
    pub fn record_news(&self, summary: &Summary) {
        self.count_records(summary);
        self.note_news();
    }

    /// Records that keys were dropped because this peer has proved them deleted.
    pub fn record_dropped_keys(&self, peer: SocketAddr, count: u64) {
        self.metrics.add(Counter::EntriesPurged, count);

        let mut dropped = lock(&self.dropped_keys);
        dropped.count += count;
        if !dropped.peers.contains(&peer) {
            dropped.peers.push(peer);
        }
    }

    /// Writes one line for a whole return, which may take many exchanges.
    fn log_dropped_keys(&self) {
        if lock(&self.recovery).awaits_verdicts(self.uptime_ms()) {
            return;
        }

        let DroppedKeys { count, peers } = std::mem::take(&mut *lock(&self.dropped_keys));
        if count > 0 {
            let peers = join_abridged(peers.iter().map(SocketAddr::to_string));
            let keys = if count == 1 { "key" } else { "keys" };
            log::warn!(
                "dropped {count} {keys} deleted while this pod was away, as proved by peer {peers}"
            );
        }
    }

    fn count_records(&self, summary: &Summary) {
        self.metrics.add(Counter::RecordsSent, summary.sent);
        self.metrics.add(Counter::RecordsTaken, summary.taken);
        lock(&self.metrics.propagation_delays).add(&summary.delays);
        self.metrics.add(Counter::RecordsRefused, summary.refused);

        if summary.refused > 0 {
            warn_of_full_store();
        }
    }

    fn warn_of_clock(&self, summary: &Summary) {
        static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);
        let (Some(peer), Some(offset_ms)) = (summary.peer, summary.clock_offset_ms) else { return };
        if offset_ms.unsigned_abs() < CLOCK_WARNING_MS {
            return;
        }

        self.metrics.count(Counter::ClocksOff);
        let seconds = offset_ms.unsigned_abs() / 1000;
        let side = if offset_ms > 0 { "ahead of" } else { "behind" };
        LOG.warn(format_args!("the clock of node {peer:08x} is {seconds} s {side} this node's"));
    }
}

fn warn_of_full_store() {
    static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);
    LOG.warn(format_args!(
        "full: records from peers are refused, and this pod lacks what others have; \
         delete something, or raise MAX_STORE_BYTES"
    ));
}

/// The number by which the store knows an address.
fn address_hash(address: &SocketAddr) -> u64 {
    key_hash(&address.to_string())
}
