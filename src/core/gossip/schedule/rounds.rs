//! *Rounds*: the periodic anti-entropy exchanges, which a timer opens. They alone guarantee that
//! the maps converge.
//!
//! Each round calls the next peer of a shuffled list, the *cycle*. In this way a write reaches all
//! N nodes in O(log N) rounds (Karp et al., "Randomized Rumor Spreading", 2000).
//!
//! While all peers agree, a node is *idle*: its interval backs off, doubling with each round up to
//! a limit. Any write, failure or change of peers resets this *idle backoff*.
//!
//! While a node is idle, most of its rounds call the peer with the next higher address, its
//! successor, instead of following the cycle. The successors form a *ring*, so one interval still
//! reveals any difference or dead node, over connections that stay open and rarely cross between
//! sites. A large group also uses the ring while pushes are flowing and the rounds find nothing to
//! repair.

use super::calls::{OpenCalls, Purpose};
use crate::core::gossip::membership::{Member, Members, group};
use crate::core::push::MAX_DIRECT_PEERS;
use fastrand::Rng;
use std::net::SocketAddr;

/// How many peers a round tries until one responds.
const MAX_TRIES: u32 = 3;

/// Even on the ring, one round in this many follows the cycle. The ring alone might leave nodes
/// out, since it is not closed if their lists of peers differ.
const CYCLE_EVERY_ROUNDS: u32 = 8;

/// The rounds between a [reset](Rounds::reset_idle_backoff) and the beginning of the backoff. They
/// catch any pushes that the node has missed.
const QUIET_ROUNDS: u32 = 5;

/// The longest idle interval: well below the 60 s for which an idle connection is kept.
const MAX_IDLE_INTERVAL_MS: u64 = 30_000;

/// At least this many rounds fit into the tombstone TTL, so that an idle node never counts as
/// isolated.
const MIN_ROUNDS_PER_TOMBSTONE_TTL: u64 = 10;

pub(super) struct Rounds {
    rng: Rng,
    /// The configured interval.
    base_interval_ms: u64,
    /// The current interval.
    interval_ms: u64,
    /// Our tombstone TTL, if the idle backoff is enabled.
    tombstone_ttl_ms: Option<u64>,
    /// Rounds since the last write, failure or change of peers.
    quiet_rounds: u32,
    /// When the next round begins.
    due_ms: u64,
    /// How many exchanges the current round may still open.
    tries_left: u32,
    /// The peers left in this cycle; the last is next.
    cycle: Vec<SocketAddr>,
    /// Counts the calls of `route_along_ring`, to tell when it is the cycle's turn.
    ring_rounds: u32,
    /// Whether the map has changed since the last round began.
    has_map_changed: bool,
    /// Whether no exchange has failed, or found anything to repair, since the last round began.
    is_in_order: bool,
}

/// Where a round takes its first peer from, while the node keeps to the ring.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Ring,
    Elsewhere,
}

impl Rounds {
    /// Rounds whose interval stays fixed unless [`Rounds::enable_idle_backoff`] is called.
    pub fn new(interval_ms: u64, now_ms: u64, mut rng: Rng) -> Self {
        Self {
            due_ms: now_ms + rng.u64(0..=interval_ms),
            rng,
            base_interval_ms: interval_ms,
            interval_ms,
            tombstone_ttl_ms: None,
            quiet_rounds: 0,
            tries_left: 0,
            cycle: Vec::new(),
            ring_rounds: 0,
            has_map_changed: false,
            is_in_order: false,
        }
    }

    pub fn enable_idle_backoff(&mut self, tombstone_ttl_ms: u64) {
        self.tombstone_ttl_ms = Some(tombstone_ttl_ms);
    }

    /// The longest idle interval.
    fn max_interval_ms(&self, members: &Members) -> u64 {
        let Some(own_ttl_ms) = self.tombstone_ttl_ms else { return self.base_interval_ms };

        let ttl_ms = members.tombstone_ttls.shortest_ms(own_ttl_ms);
        MAX_IDLE_INTERVAL_MS.min(ttl_ms / MIN_ROUNDS_PER_TOMBSTONE_TTL).max(self.base_interval_ms)
    }

    /// The peer to call now, if a round is due or has tries left.
    pub fn next_peer(
        &mut self,
        members: &Members,
        calls: &OpenCalls,
        now_ms: u64,
    ) -> Option<SocketAddr> {
        if !calls.has_unreserved_room() {
            return None;
        }
        if now_ms >= self.due_ms {
            self.begin(members, now_ms);
        }

        // The round tries its next peer only when the previous try has failed or is slow.
        let is_trying = calls.on_time().any(|call| call.purpose == Purpose::Round);
        if self.tries_left == 0 || is_trying {
            return None;
        }
        self.use_try(members, calls, now_ms)
    }

    fn begin(&mut self, members: &Members, now_ms: u64) {
        let next_in_ms = self.plan(members, now_ms);
        debug_assert!(self.interval_ms >= self.base_interval_ms, "a backoff only slows rounds");

        self.due_ms = now_ms + next_in_ms;
        self.tries_left = MAX_TRIES;
    }

    /// The interval, give or take a tenth, so that nodes which started together fall out of step.
    fn jittered_interval_ms(&mut self) -> u64 {
        let jitter_ms = self.interval_ms / 10;
        self.interval_ms - jitter_ms + self.rng.u64(..=2 * jitter_ms)
    }

    /// Takes the next free peer from the cycle. If no peer is free, the round ends.
    fn use_try(&mut self, members: &Members, calls: &OpenCalls, now_ms: u64) -> Option<SocketAddr> {
        // After any write, a peer whose entries do not fit here is compared key by key, and in
        // vain. So that peer is always called about as rarely as when idle. The pause is only half
        // of the idle interval, or a round that jitter has brought forward would skip the peer.
        let pause_ms = self.max_interval_ms(members) / 2;

        let is_free = |peer: &SocketAddr| {
            members.get(*peer).is_some_and(|member| {
                let excess = member.process_with_excess();
                let paused_until_ms = excess.map_or(0, |process| process.responded_ms + pause_ms);

                now_ms >= member.plan.back_off().until_ms().max(paused_until_ms)
                    && calls.has_room_for(member, Purpose::Round)
            })
        };

        let mut peer = std::iter::from_fn(|| self.cycle.pop()).find(is_free);
        if peer.is_none() {
            self.begin_cycle(members);
            peer = std::iter::from_fn(|| self.cycle.pop()).find(is_free);
        }

        self.tries_left = if peer.is_some() { self.tries_left - 1 } else { 0 };
        peer
    }

    /// Shuffles all peers. Independent random draws would leave some peers out for long.
    fn begin_cycle(&mut self, members: &Members) {
        self.cycle = members.addresses();
        self.rng.shuffle(&mut self.cycle);
    }

    /// Decides whether the node is idle, and whom the round contacts first. Returns the time until
    /// the next round.
    fn plan(&mut self, members: &Members, now_ms: u64) -> u64 {
        let pushes_flow_smoothly = self.has_map_changed && self.is_in_order;
        self.has_map_changed = false;
        self.is_in_order = true;
        if pushes_flow_smoothly && members.all().len() > MAX_DIRECT_PEERS {
            self.route_along_ring(members);
        }

        self.quiet_rounds = self.quiet_rounds.wrapping_add(1);
        let max_interval_ms = self.max_interval_ms(members);
        let is_backoff_enabled = max_interval_ms > self.base_interval_ms;
        if !is_backoff_enabled || self.quiet_rounds <= QUIET_ROUNDS {
            return self.jittered_interval_ms();
        }

        // A node that nobody calls learns of writes only through its own rounds.
        let longest_gap_ms = 3 * max_interval_ms / 2;
        let is_called = members.called_ms().is_some_and(|ms| now_ms < ms + longest_gap_ms);
        let gets_pushes = is_called && group::why_incomplete(members).is_none();
        let unsettled: Vec<SocketAddr> = members.unsettled().collect();
        if members.all().is_empty() || (gets_pushes && unsettled.is_empty()) {
            return self.plan_idle_round(members);
        }

        self.plan_settling_round(unsettled);
        self.jittered_interval_ms()
    }

    fn plan_idle_round(&mut self, members: &Members) -> u64 {
        self.interval_ms = self.max_interval_ms(members).min(2 * self.interval_ms);

        match self.route_along_ring(members) {
            Route::Ring => self.jittered_interval_ms(),
            // This round skips our successor, which must not go uncalled for two long intervals.
            Route::Elsewhere => self.base_interval_ms,
        }
    }

    /// Prefers one of the peers that keep the node from being idle, but only in every other round:
    /// a peer that never settles must not displace the others.
    fn plan_settling_round(&mut self, unsettled: Vec<SocketAddr>) {
        self.interval_ms = self.base_interval_ms;

        if self.quiet_rounds.is_multiple_of(2) {
            self.cycle.extend(self.rng.choice(unsettled));
        }
    }

    /// Makes our successor the next peer by pushing it onto `cycle`, except in the rounds that are
    /// left to the shuffled order.
    fn route_along_ring(&mut self, members: &Members) -> Route {
        self.ring_rounds = self.ring_rounds.wrapping_add(1);
        if self.ring_rounds.is_multiple_of(CYCLE_EVERY_ROUNDS) {
            return Route::Elsewhere;
        }

        if members.discovery.own_ring_address().is_none() {
            return Route::Ring;
        }

        // Calls to a full successor alone would leave this node isolated, so every other round
        // goes to the next peer that has room.
        let successor = members.ring().next();
        let has_room = |&peer: &SocketAddr| !members.get(peer).is_some_and(Member::is_full);
        let stand_in = members.ring().find(has_room).filter(|&peer| Some(peer) != successor);
        if stand_in.is_some() && self.ring_rounds.is_multiple_of(2) {
            self.cycle.extend(stand_in);
            return Route::Elsewhere;
        }

        self.cycle.extend(successor);
        Route::Ring
    }

    pub fn interval_ms(&self) -> u64 {
        self.interval_ms
    }

    pub fn is_idle(&self) -> bool {
        self.interval_ms > self.base_interval_ms
    }

    pub fn due_ms(&self) -> u64 {
        self.due_ms
    }

    pub fn begin_no_later_than(&mut self, latest_ms: u64) {
        self.due_ms = self.due_ms.min(latest_ms);
    }

    /// An exchange of the current round has succeeded, so the round needs no further try.
    pub fn note_success(&mut self) {
        self.tries_left = 0;
    }

    pub fn has_map_changed(&self) -> bool {
        self.has_map_changed
    }

    pub fn note_map_changed(&mut self, now_ms: u64) {
        self.has_map_changed = true;
        self.reset_idle_backoff(now_ms);
    }

    /// An exchange has found something to repair, or has not taken place as planned.
    pub fn note_failure_or_repair(&mut self, now_ms: u64) {
        self.is_in_order = false;
        self.reset_idle_backoff(now_ms);
    }

    pub fn reset_idle_backoff(&mut self, now_ms: u64) {
        self.quiet_rounds = 0;
        if !self.is_idle() {
            return;
        }

        self.interval_ms = self.base_interval_ms;
        let delay_ms = self.rng.u64(1..=self.interval_ms);
        self.begin_no_later_than(now_ms + delay_ms);
    }
}
