//! The node's readiness and its drain. The rules are those of
//! [`Lifecycle`](crate::core::gossip::Lifecycle); this file adds the locks and the log lines.

use super::Node;
use crate::core::gossip::{Event, Exit, Ready};
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::{AcqRel, Acquire};

impl Node {
    /// Makes the node ready if there is no reason to wait for the map any longer.
    pub fn poll_readiness(&self) {
        let members = self.members();
        let ready = self.lifecycle().poll_readiness(&members, self.uptime_ms());
        self.publish_readiness(ready);
    }

    /// Makes the node ready, since an exchange has just brought everything that a ready peer had.
    pub(super) fn record_caught_up(&self) {
        // As in `poll_readiness`, the members stay locked while the node becomes ready.
        let _members = self.members();

        let ready = self.lifecycle().catch_up(self.uptime_ms());
        self.publish_readiness(ready);
    }

    /// Tells the other threads and the log. `ready` is set if the node has only now become ready.
    pub fn publish_readiness(&self, ready: Option<Ready>) {
        if self.is_searching.load(Acquire) {
            self.is_searching.fetch_and(self.lifecycle().is_searching(), AcqRel);
            // Requests may be waiting for the node to catch up.
            self.workers().wake_watchers();
        }

        if let Some(ready) = ready {
            self.shared_store.wake_snapshot_thread();
            log_readiness(ready, self.uptime_ms());
        }
    }

    /// Whether other nodes may have a key that this one lacks, since it has not caught up yet.
    pub fn may_lack_keys(&self) -> bool {
        if !self.is_searching.load(Acquire) {
            return false;
        }

        let members = self.members();
        self.lifecycle().may_lack_keys(&members)
    }

    /// Why this node is not ready, or `None` if it is.
    pub fn not_ready_reason(&self) -> Option<&'static str> {
        let members = self.members();
        self.lifecycle().not_ready_reason(&members, self.uptime_ms())
    }

    /// Records that the matching peers are incompatible with this node. Warns at once if that
    /// blocks readiness, since a startup probe may soon kill the process.
    pub fn record_incompatible_peers(
        &self,
        matches: impl Fn(&SocketAddr) -> bool,
        reason: &dyn Display,
    ) {
        let is_newly_blocked = {
            let mut members = self.members();
            let was_blocked = self.lifecycle().is_refused(&members);
            members.record_mutual_refusal(matches, self.uptime_ms());
            !was_blocked && self.lifecycle().is_refused(&members)
        };

        if is_newly_blocked {
            log::warn!(
                "not ready as long as peers and this pod refuse each other: {reason}; they keep \
                 the map, so undo the roll-out, or set READY_TIMEOUT to go on without their keys"
            );
        }
    }

    /// Begins to hand the map over to peers. [`Self::poll_drain`] has to follow.
    pub fn drain(&self) {
        let timeout_ms = self.config.drain_timeout.as_millis() as u64;
        {
            let mut store = self.store();
            store.begin_drain();
            self.members().drain();
            self.lifecycle().begin_drain(&store, self.uptime_ms(), timeout_ms);
        }

        // This ends the clients' feeds.
        self.workers().wake_watchers();
    }

    /// Advances the drain, which at some point closes the store to writes. Returns the reason to
    /// exit now, or `None` to keep draining.
    pub fn poll_drain(&self) -> Option<Exit> {
        let mut store = self.store();
        let members = self.members();
        let exit = self.lifecycle().poll_drain(&mut store, &members, self.uptime_ms());

        // This begins the hand-over, and extends it to the writes that have come since.
        self.send_event(Event::Changed);
        exit
    }
}

fn log_readiness(ready: Ready, uptime_ms: u64) {
    let reason = match ready {
        Ready::CaughtUp => "an exchange with a ready peer is complete",
        Ready::Alone => "DNS lists no other pod",
        Ready::AllAreStarting => "all peers in DNS are starting too",
        Ready::TimedOut => {
            log::warn!(
                "ready after {uptime_ms} ms since READY_TIMEOUT has passed: no exchange with a \
                 ready peer has completed, so keys that other pods have may be missing here"
            );
            return;
        }
    };
    log::info!("ready after {uptime_ms} ms: {reason}");
}
