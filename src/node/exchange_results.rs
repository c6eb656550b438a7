//! Records what an exchange or a batch of pushes has brought: in the gossip state, the metrics and
//! the log. It also wakes the threads that the result concerns.

use super::metrics::Counter;
use super::room::{warn_of_larger_pod, warn_of_refused_records};
use super::state::{Node, wall_time};
use super::warnings::{describe_proxy, warn_of_clock};
use crate::api::room;
use crate::core::exchange::{Completeness, Exchange, Summary};
use crate::core::gossip::{CLOCK_WARNING_MS, Event};
use crate::sys::sync::lock;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

impl Node {
    /// Records a successful exchange that we opened with `peer`.
    pub fn record_call(&self, peer: SocketAddr, exchange: &Exchange) {
        let summary = &exchange.summary();
        self.count_exchange(summary);

        let mut store = self.store();
        let effects = self.state().record_call(&mut store, peer, exchange, self.uptime_ms());
        let is_full_guest = self.config.is_guest && store.is_full();
        drop(store);

        if summary.verified.larger_peer_size.is_some() {
            warn_of_larger_pod(self);
        }
        // A larger pod may send only what fits, so that the guest itself refuses nothing.
        if is_full_guest {
            warn_of_refused_records(|| room::describe(&self.store(), wall_time()));
        }
        if effects.has_clock_jumped {
            self.send_event(Event::ClockWasSet);
        }
        self.recheck_confirmations();

        // One line sums up a whole return, which may take many exchanges.
        let may_end_rejoin =
            exchange.has_called_member() && summary.completeness != Completeness::CutShort;
        if may_end_rejoin && !self.state().rejoin.awaits_deletion_reports(self.uptime_ms()) {
            lock(&self.dropped_keys).log_and_reset();
        }

        // The thread that has made a call runs the gossip loop itself afterwards.
        self.forward_events(summary, &|event| self.events.push_without_waking(event));
        if summary.has_caught_up() {
            self.publish_readiness(effects.ready);
        }
    }

    /// Records a successful exchange that `initiator` opened to our address `own`.
    pub fn record_inbound_call(&self, own: SocketAddr, initiator: SocketAddr, summary: &Summary) {
        self.count_exchange(summary);

        // A dual-stack socket reports IPv4 addresses in their IPv6 form.
        let own = SocketAddr::new(own.ip().to_canonical(), own.port());
        let was_unknown = self.advertise_address.set(own).is_ok();
        if was_unknown {
            self.state().members.add_own_address(own);
        }

        // All pods of a Service listen on the same port.
        let caller = SocketAddr::new(initiator.ip().to_canonical(), own.port());
        let concerns_scheduler =
            self.state().record_inbound_call(caller, summary, self.uptime_ms());
        self.recheck_confirmations();

        let has_network = self.config.pod_ip.is_some_and(|ip| !ip.is_loopback());
        if has_network && caller.ip().is_loopback() && !self.is_proxied.swap(true, Relaxed) {
            log::warn!("{}", describe_proxy());
        }

        self.forward_events(summary, &|event| self.send_event(event));
        if concerns_scheduler || was_unknown {
            self.send_event(Event::Changed);
        }
    }

    /// Tells the scheduler what an exchange means for it.
    fn forward_events(&self, summary: &Summary, send: &dyn Fn(Event)) {
        for event in Event::of_exchange(summary) {
            match event {
                Event::MapChanged => self.note_map_changed(),
                _ => send(event),
            }
        }
    }

    /// Records pushes that a peer has sent between exchanges.
    pub fn record_pushes(&self, summary: &Summary) {
        self.count_records(summary);
        self.note_map_changed();
    }

    /// Records that keys were dropped because this peer has proved them deleted.
    pub fn record_dropped_keys(&self, peer: SocketAddr, count: u64) {
        self.metrics.add(Counter::EntriesPurged, count);
        lock(&self.dropped_keys).add(peer, count);
    }

    fn count_records(&self, summary: &Summary) {
        self.metrics.add(Counter::RecordsSent, summary.counted.sent);
        self.metrics.add(Counter::RecordsTaken, summary.counted.taken);
        lock(&self.metrics.propagation_delays).add(&summary.counted.delays);
        self.metrics.add(Counter::RecordsRefused, summary.counted.refused);

        if summary.counted.refused > 0 {
            warn_of_refused_records(|| room::describe(&self.store(), wall_time()));
        }
    }

    /// Counts the records that an exchange has moved, and warns if the peer's clock is off.
    fn count_exchange(&self, summary: &Summary) {
        self.count_records(summary);

        let (Some(peer), Some(offset_ms)) =
            (summary.claimed.node, summary.verified.clock_offset_ms)
        else {
            return;
        };
        if offset_ms.unsigned_abs() >= CLOCK_WARNING_MS {
            self.metrics.count(Counter::ClocksOff);
            warn_of_clock(peer, offset_ms);
        }
    }
}
