//! Rounds: the exchanges that a timer opens. Convergence rests on them alone.
//!
//! Each round contacts the next peer of a shuffled *cycle*, which reaches everyone in O(log N)
//! rounds (Karp et al., "Randomized Rumor Spreading", 2000).
//!
//! While a node [rests](super::rest), most of its rounds go to its successor by address instead.
//! The successors form a *ring*, so one interval still reveals any difference or dead node, on
//! connections that stay open and rarely cross between sites. A large group also keeps to the ring
//! while news is flowing and the rounds find nothing to repair.
//!
//! While somebody waits for the peers (see [`Outreach`]), each round contacts everyone, and the
//! cycle is a queue. Whatever outdates the peers' last answers begins such a round at once.

use super::flights::{Flights, Purpose};
use super::lifecycle::Outreach;
use super::members::Members;
use super::peers::Peers;
use super::rest::Rest;
use crate::core::news::MAX_DIRECT_PEERS;
use fastrand::Rng;

/// How many peers a round tries until one responds.
const MAX_TRIES: u32 = 3;

/// Even on the ring, one round in this many follows the cycle. The ring alone might leave nodes
/// out, since it is not closed if their lists of peers differ.
const CYCLE_EVERY_ROUNDS: u32 = 8;

/// The longest time between rounds that contact everyone. These repeat failed calls, and notice
/// peers that have died since they answered.
const EVERYONE_AGAIN_MS: u64 = 200;

pub(super) struct Rounds<P> {
    rng: Rng,
    pub rest: Rest,
    outreach: Outreach,
    /// When the next round begins.
    due_ms: u64,
    /// How many exchanges the current normal round may still open.
    tries_left: u32,
    /// The peers left in this cycle; the last is next.
    cycle: Vec<P>,
    /// Counts the calls of `route_along_ring`, to tell when it is the cycle's turn.
    ring_rounds: u32,
    /// Whether the map has changed since the last round began.
    has_news: bool,
    /// Whether no exchange has failed, or found anything to repair, since the last round began.
    is_in_order: bool,
}

/// Where a round takes its first peer from, while the node keeps to the ring.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Ring,
    Cycle,
}

impl<P: Copy + Ord> Rounds<P> {
    pub fn new(interval_ms: u64, now_ms: u64, mut rng: Rng) -> Self {
        Self {
            due_ms: now_ms + rng.u64(0..=interval_ms),
            rng,
            rest: Rest::new(interval_ms),
            outreach: Outreach::Normal,
            tries_left: 0,
            cycle: Vec::new(),
            ring_rounds: 0,
            has_news: false,
            is_in_order: false,
        }
    }

    /// The peer to call now, if a round is due or has tries left.
    pub fn next_peer(&mut self, peers: &Peers<P>, flights: &Flights<P>, now_ms: u64) -> Option<P> {
        if !flights.has_unreserved_room() {
            return None;
        }
        match self.outreach {
            Outreach::Normal => self.next_of_normal_round(peers, flights, now_ms),
            Outreach::Reachable | Outreach::LastChance => {
                self.next_of_everyone(peers, flights, now_ms)
            }
        }
    }

    fn next_of_normal_round(
        &mut self,
        peers: &Peers<P>,
        flights: &Flights<P>,
        now_ms: u64,
    ) -> Option<P> {
        if now_ms >= self.due_ms {
            self.due_ms = now_ms + self.jittered_interval_ms();
            self.tries_left = MAX_TRIES;
        }

        // The round tries its next peer only when the previous try has failed or is late.
        let is_trying = flights.on_time().any(|flight| flight.purpose == Purpose::Round);
        if self.tries_left == 0 || is_trying {
            return None;
        }
        self.use_try(peers, flights, now_ms)
    }

    fn next_of_everyone(
        &mut self,
        peers: &Peers<P>,
        flights: &Flights<P>,
        now_ms: u64,
    ) -> Option<P> {
        if now_ms >= self.due_ms {
            self.due_ms = now_ms + EVERYONE_AGAIN_MS;
            self.queue_everyone(peers);
        }
        if self.outreach != Outreach::LastChance {
            self.cycle.retain(|peer| !peers.is_backed_off(peer, now_ms));
        }

        // An exchange in flight began too early to answer for this round, so its peer stays queued.
        let next = self.cycle.iter().rposition(|peer| !flights.is_occupied(peer))?;
        Some(self.cycle.remove(next))
    }

    /// Queues the peers behind those that earlier rounds have yet to call, so that everyone is
    /// called however fast the rounds follow one another.
    fn queue_everyone(&mut self, peers: &Peers<P>) {
        let mut queued = self.cycle.clone();
        queued.sort_unstable();

        let mut others = peers.active.clone();
        others.retain(|peer| queued.binary_search(peer).is_err());
        self.rng.shuffle(&mut others);

        // Responsive peers are called first. Others may take long to fail, and before a newcomer
        // confirms a write we should know whether its earlier holders are still there.
        let (responsive, unresponsive): (Vec<P>, Vec<P>) =
            others.into_iter().partition(|peer| peers.is_responsive(peer));
        self.cycle = [&unresponsive[..], &responsive, &self.cycle].concat();
    }

    /// The interval, give or take a tenth, so that nodes which started together fall out of step.
    fn jittered_interval_ms(&mut self) -> u64 {
        let jitter_ms = self.rest.interval_ms / 10;
        self.rest.interval_ms - jitter_ms + self.rng.u64(..=2 * jitter_ms)
    }

    /// Takes the next free peer from the cycle. If no peer is free, the round ends.
    fn use_try(&mut self, peers: &Peers<P>, flights: &Flights<P>, now_ms: u64) -> Option<P> {
        let mut peer = self.pop_free_peer(peers, flights, now_ms);
        if peer.is_none() {
            self.begin_cycle(peers);
            peer = self.pop_free_peer(peers, flights, now_ms);
        }

        self.tries_left = if peer.is_some() { self.tries_left - 1 } else { 0 };
        peer
    }

    fn pop_free_peer(&mut self, peers: &Peers<P>, flights: &Flights<P>, now_ms: u64) -> Option<P> {
        while let Some(peer) = self.cycle.pop() {
            if !peers.is_backed_off(&peer, now_ms) && !flights.is_occupied(&peer) {
                return Some(peer);
            }
        }
        None
    }

    /// Shuffles all peers. Independent random draws would leave some peers out for long.
    fn begin_cycle(&mut self, peers: &Peers<P>) {
        self.cycle.clone_from(&peers.active);
        self.rng.shuffle(&mut self.cycle);
    }

    /// Before a normal round that is due: decides whether the node rests, and whom the round
    /// contacts first.
    pub fn plan(&mut self, peers: &Peers<P>, members: &Members<P>, now_ms: u64) {
        let news_flows_smoothly = self.has_news && self.is_in_order;
        self.has_news = false;
        self.is_in_order = true;
        if news_flows_smoothly && peers.active.len() > MAX_DIRECT_PEERS {
            self.route_along_ring(peers);
        }

        self.rest.count_round();
        if !self.rest.is_quiet_enough() {
            return;
        }

        // A node that nobody calls gets news only through its own rounds.
        let gets_news = self.rest.was_called_lately(now_ms) && members.why_incomplete().is_none();
        let unsettled: Vec<P> = members.unsettled().collect();
        if peers.active.is_empty() || (gets_news && unsettled.is_empty()) {
            self.plan_resting_round(peers, now_ms);
        } else {
            self.plan_settling_round(unsettled);
        }
    }

    fn plan_resting_round(&mut self, peers: &Peers<P>, now_ms: u64) {
        self.rest.double_interval();

        if self.route_along_ring(peers) == Route::Cycle {
            // This round skips our successor. So it is begun here, with the next round due after
            // the base interval: the successor must not go uncalled for two long intervals.
            self.tries_left = MAX_TRIES;
            self.due_ms = now_ms + self.rest.base_interval_ms;
        }
    }

    /// Prefers one of the peers that keep the node from resting, but only in every other round: a
    /// peer that never settles must not displace the others.
    fn plan_settling_round(&mut self, unsettled: Vec<P>) {
        self.rest.reset_interval();

        if self.rest.quiet_rounds % 2 == 0 {
            self.cycle.extend(self.rng.choice(unsettled));
        }
    }

    /// Makes our successor the next peer by pushing it onto `cycle`, except in the rounds that are
    /// left to the shuffled order.
    fn route_along_ring(&mut self, peers: &Peers<P>) -> Route {
        self.ring_rounds = self.ring_rounds.wrapping_add(1);
        if self.ring_rounds % CYCLE_EVERY_ROUNDS == 0 {
            return Route::Cycle;
        }

        let knows_own_place = !peers.own.is_empty();
        if knows_own_place {
            self.cycle.extend(peers.ring().next());
        }
        Route::Ring
    }

    pub fn due_ms(&self) -> u64 {
        self.due_ms
    }

    pub fn begin_now(&mut self, now_ms: u64) {
        self.due_ms = now_ms;
    }

    pub fn begin_no_later_than(&mut self, latest_ms: u64) {
        self.due_ms = self.due_ms.min(latest_ms);
    }

    pub fn outreach(&self) -> Outreach {
        self.outreach
    }

    /// A change of the outreach ends the current round.
    pub fn set_outreach(&mut self, outreach: Outreach, now_ms: u64) {
        if outreach == self.outreach {
            return;
        }

        self.outreach = outreach;
        self.tries_left = 0;
        if outreach != Outreach::Normal {
            self.cycle.clear();
            self.begin_now(now_ms);
        }
    }

    /// The peers' last answers no longer suffice. If somebody waits for them, a round begins.
    pub fn ask_again(&mut self, now_ms: u64) {
        if self.outreach != Outreach::Normal {
            self.begin_now(now_ms);
        }
    }

    /// An exchange of the current round has succeeded, so a normal round needs no further try.
    pub fn note_success(&mut self) {
        self.tries_left = 0;
    }

    pub fn has_news(&self) -> bool {
        self.has_news
    }

    pub fn note_news(&mut self, now_ms: u64) {
        self.has_news = true;
        self.end_rest(now_ms);
    }

    /// An exchange has failed, or has found something to repair.
    pub fn note_disorder(&mut self, now_ms: u64) {
        self.is_in_order = false;
        self.end_rest(now_ms);
    }

    pub fn end_rest(&mut self, now_ms: u64) {
        self.rest.quiet_rounds = 0;
        if !self.rest.is_resting() {
            return;
        }

        self.rest.reset_interval();
        let delay_ms = self.rng.u64(1..=self.rest.interval_ms);
        self.begin_no_later_than(now_ms + delay_ms);
    }

    pub fn drop_inactive(&mut self, peers: &Peers<P>) {
        self.cycle.retain(|peer| peers.is_active(peer));
    }
}
