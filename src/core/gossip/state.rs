//! The calls that keep a node's parts in step.
//!
//! The members, the lifecycle and the recovery are separate objects, because the sidecar reads each
//! under a lock of its own. But most events concern all three, and a part that misses one can bring
//! deleted keys back. So each such event is one method here, and the sidecar, the simulator and
//! `examples/minimal.rs` all call these methods.

use super::hearsay::{complete_identity, record_hearsay};
use super::isolation::Now;
use super::lifecycle::{Lifecycle, Ready};
use super::member::Member;
use super::members::Members;
use super::recovery::Recovery;
use crate::core::exchange::{Exchange, Identity, Summary};
use crate::core::store::{KnownToHave, Store, key_hash};
use std::net::SocketAddr;

/// The pause between two calls to a peer while the node has no room for the group's values.
const STALLED_PAUSE_MS: u64 = 5_000;

/// What a node knows besides its store, borrowed for one step.
pub struct GossipState<'a> {
    pub members: &'a mut Members,
    pub lifecycle: &'a mut Lifecycle,
    pub recovery: &'a mut Recovery,
}

/// What a call of ours has changed, as far as other threads must hear of it.
pub struct CallEffects {
    /// Set if the call has made the node ready.
    pub ready: Option<Ready>,
    /// Whether our wall clock or the peer's has jumped.
    pub has_clock_jumped: bool,
}

impl GossipState<'_> {
    /// Draws the conclusions from the latest look-ups and calls. Returns the reason if the node has
    /// become ready.
    pub fn poll_readiness(&mut self, uptime_ms: u64) -> Option<Ready> {
        if self.members.stays_alone() {
            self.recovery.note_alone();
        }

        let ready = self.lifecycle.poll_readiness(self.members, uptime_ms);
        if self.lifecycle.is_ready() {
            self.members.advance_join();
        }
        ready
    }

    /// Returns what [`Exchange::initiate`] needs for a call to `peer`.
    pub fn prepare_call(&mut self, peer: SocketAddr, now: Now) -> (Identity, KnownToHave) {
        let identity = self.recovery.identity(self.lifecycle, now);
        let identity = complete_identity(identity, self.members, peer, now.uptime_ms);

        (identity, self.members.known(peer))
    }

    /// Records a successful exchange that this node has opened with `peer`.
    pub fn record_call(
        &mut self,
        store: &mut Store,
        peer: SocketAddr,
        exchange: &Exchange,
        uptime_ms: u64,
    ) -> CallEffects {
        let summary = &exchange.summary();
        let member = exchange.has_called_member().then_some(peer);

        record_hearsay(exchange, self.members, peer, uptime_ms);
        // The TTL of a Job that is killed would hold up the purge for an hour.
        if !self.members.has_only_joined(peer) {
            self.members.tombstone_ttls.record(peer, summary, store.expiry.own_ttl_ms(), uptime_ms);
        }
        self.recovery.record_exchange(self.members, member, summary, uptime_ms);
        self.members.apply_tombstone_ttl(store, uptime_ms);
        let has_clock_jumped =
            self.members.record_clock(store, key_hash(&peer.to_string()), summary);

        // A starting node calls five times a second, and a stalled roll-out may last for hours.
        let is_outgrown = self.lifecycle.outgrown_by(self.members).is_some();
        if is_outgrown && summary.taken == 0 {
            self.members.update(peer, |pod| pod.back_off.retry_at(uptime_ms + STALLED_PAUSE_MS));
        }

        // A full peer lacks keys itself, so another pod may yet show that they do not fit here.
        let may_be_outgrown = || is_outgrown || self.members.listed().any(Member::is_untried);
        let has_map = summary.has_caught_up && !(summary.peer_is_full && may_be_outgrown());

        let ready = if has_map { self.lifecycle.catch_up(uptime_ms) } else { None };
        CallEffects { ready, has_clock_jumped }
    }

    /// Records a successful exchange that a peer has opened. `caller` is the address at which that
    /// peer listens. Returns whether the exchange may change whom to call.
    pub fn record_answer(&mut self, caller: SocketAddr, summary: &Summary, uptime_ms: u64) -> bool {
        self.recovery.record_exchange(self.members, None, summary, uptime_ms);
        let concerns_scheduler = self.members.record_caller(caller, summary, uptime_ms);

        // A pod that has the keys of a degraded node says `starting` even while it serves.
        let inherits_degraded = summary.is_complete() && self.lifecycle.degraded_cause().is_some();
        if summary.peer_asks_for_addresses && (inherits_degraded || !summary.peer_is_starting) {
            self.members.update(caller, |member| member.has_caught_up = true);
        }
        concerns_scheduler
    }
}
