//! The *drain*, or graceful shutdown: a node that was told to exit first hands its writes over to
//! peers that keep running.
//!
//! The hand-over gets only the first seconds of `DRAIN_TIMEOUT`. The rest is for writes that would
//! otherwise be lost:
//!
//! - A pod whose hand-over has reached no peer holds the *last copy* of its keys. It stays for the
//!   pod that replaces it, but takes no more writes.
//! - Nothing replaces a guest or a process outside Kubernetes. Such a node stays only while a peer
//!   is there to take its writes, as after a large import.

use super::membership::{Members, ReplicaAcks, group};
use super::state::GossipState;
use crate::core::store::Store;

/// The usual limit of the hand-over. A longer one would keep every node that has a dead peer, and
/// let it accept writes for longer.
const HAND_OVER_MS: u64 = 5_000;

/// How long a node that could exit goes on telling its members that it is leaving. A member that
/// knows this does not mistake the node for an unreachable serving pod, and calls the pods that the
/// node has named.
const FAREWELL_MS: u64 = 1_000;

/// A drain in progress.
pub struct Drain {
    began_ms: u64,
    /// The limit of the whole drain: `DRAIN_TIMEOUT`.
    timeout_ms: u64,
    /// The part of that time which any node may use.
    hand_over_ms: u64,
    /// The revision that the store had to hand over when the drain began.
    initial_revision: u64,
    /// How long the node may go on saying that it is leaving.
    farewell_ms: u64,
}

/// How far a drain has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DrainPhase {
    HandingOver,
    /// The hand-over has ended, and this pod holds the last copy. The store is closed to writes.
    AwaitingReplacement,
    Over(Exit),
}

/// Why a process exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// Its store was never written to.
    NothingToHandOver,
    /// Enough of the remaining members hold all of its writes.
    HandedOver,
    /// It has never known another node.
    Alone,
    /// Its time has passed.
    TimedOut,
}

impl Drain {
    pub fn begin(
        store: &mut Store,
        state: &mut GossipState,
        uptime_ms: u64,
        timeout_ms: u64,
    ) -> Self {
        let GossipState { members, lifecycle, .. } = state;
        store.begin_drain();
        members.drain();
        lifecycle.begin_drain();

        let hand_over_ms = timeout_ms.min(HAND_OVER_MS);
        // No peer counts on a guest, so none has to hear that it leaves.
        let farewell_ms = if lifecycle.is_guest() { 0 } else { FAREWELL_MS.min(hand_over_ms / 2) };
        let initial_revision = store.hand_over_revision();
        Self { began_ms: uptime_ms, timeout_ms, hand_over_ms, initial_revision, farewell_ms }
    }

    /// Returns how far the drain has come. Closes the store to local writes when the hand-over
    /// ends.
    ///
    /// A client that keeps writing must not keep the drain from ending. So the store also closes
    /// once peers hold what it had when the drain began, or halfway through the hand-over.
    pub fn poll(&self, store: &mut Store, members: &Members, uptime_ms: u64) -> DrainPhase {
        debug_assert!(store.is_draining(), "a drain is never cancelled");

        let peers_hold_initial_writes =
            ReplicaAcks::of(members, self.initial_revision).suffice_for_drain();
        if peers_hold_initial_writes {
            store.close_to_peers();
        }

        let exit = self.reason_to_exit(store, members, uptime_ms);
        let is_half_over = self.elapsed_ms(uptime_ms) >= self.hand_over_ms / 2;
        if exit.is_some() || is_half_over || peers_hold_initial_writes {
            store.close_to_writes();
        }

        let has_time_left = self.elapsed_ms(uptime_ms) < self.timeout_ms;
        match exit {
            None => DrainPhase::HandingOver,
            Some(_) if has_time_left && is_pod_with_last_copy(store, members) => {
                DrainPhase::AwaitingReplacement
            }
            Some(exit) => DrainPhase::Over(exit),
        }
    }

    fn reason_to_exit(&self, store: &Store, members: &Members, uptime_ms: u64) -> Option<Exit> {
        let revision = store.hand_over_revision();
        let elapsed_ms = self.elapsed_ms(uptime_ms);

        let discovery = &members.discovery;
        let is_list_current = discovery.is_answered() && discovery.is_fresh(uptime_ms);
        // After an eviction, the replacement starts only once the old pod has been told to exit.
        let awaits_successor =
            discovery.is_pod() && store.live() > 0 && elapsed_ms < self.hand_over_ms;

        // A pod has its wait for a replacement instead, in which its peers go on taking its writes.
        let is_still_giving =
            !discovery.is_pod() && ReplicaAcks::of(members, revision).may_gain_holder();
        let limit_ms = if is_still_giving { self.timeout_ms } else { self.hand_over_ms };

        let has_time_for_farewell = elapsed_ms < self.farewell_ms;
        if has_time_for_farewell && !know_of_our_drain(members) {
            None
        } else if revision == 0 {
            Some(Exit::NothingToHandOver)
        } else if ReplicaAcks::of(members, revision).suffice_for_drain() {
            Some(Exit::HandedOver)
        } else if is_list_current && group::may_exit_alone(members) && !awaits_successor {
            Some(Exit::Alone)
        } else if elapsed_ms >= limit_ms {
            Some(Exit::TimedOut)
        } else {
            None
        }
    }

    fn elapsed_ms(&self, uptime_ms: u64) -> u64 {
        uptime_ms.saturating_sub(self.began_ms)
    }
}

/// Whether this node has keys that no remaining peer has confirmed. Only a pod of the group counts,
/// since nothing replaces a guest or a process outside Kubernetes.
fn is_pod_with_last_copy(store: &Store, members: &Members) -> bool {
    let unconfirmed = ReplicaAcks::of(members, store.hand_over_revision()).unconfirmed();
    members.discovery.is_pod() && store.live() > 0 && unconfirmed > 0
}

/// Whether every member that answers promptly has been told that this node is draining.
fn know_of_our_drain(members: &Members) -> bool {
    members.all().iter().all(|member| {
        let knows = member.process().is_some_and(|process| process.knows_of_our_drain);
        knows || member.is_draining() || member.is_suspect() || member.tree.is_slow()
    })
}

#[cfg(test)]
mod tests {
    use super::DrainPhase::{HandingOver, Over};
    use super::*;
    use crate::at_port;
    use crate::core::exchange::{Claimed, Completeness, Summary, Verified};
    use crate::core::gossip::{NodeSettings, ReadyTimeout};
    use crate::core::store::{Limits, WallTime};

    /// A node whose drain began at 7 s, and may take 5 s.
    struct Draining {
        drain: Drain,
        store: Store,
        members: Members,
    }

    impl Draining {
        fn new(writes: u32, peers: &[u16]) -> Self {
            let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
            let mut store = Store::new(1, 1, limits);
            for _ in 0..writes {
                let _ = store.put("key", [1].into(), None, WallTime::from_unix_ms(1_000));
            }

            let settings = NodeSettings {
                cluster: "default".into(),
                namespaces: Vec::new(),
                pod_name: None,
                tombstone_ttl_ms: limits.tombstone_ttl_ms,
                ready_timeout: ReadyTimeout::Extensible(10_000),
                is_guest: false,
            };
            let mut state = GossipState::new(settings, Members::default().discovery);
            state.members.set_listed(&Vec::from_iter(peers.iter().copied().map(at_port)), 0);

            let drain = Drain::begin(&mut store, &mut state, 7_000, 5_000);
            let GossipState { members, lifecycle: life, .. } = state;
            assert!(life.not_ready_reason(&members, 0).is_some_and(|why| why.starts_with("drain")));
            Self { drain, store, members }
        }

        fn poll(&mut self, uptime_ms: u64) -> DrainPhase {
            self.drain.poll(&mut self.store, &self.members, uptime_ms)
        }

        /// A complete exchange after which peer 1 has our first change.
        fn call_peer(&mut self) {
            let summary = Summary {
                completeness: Completeness::Complete,
                has_said_draining: true,
                revision: 1,
                claimed: Claimed { node: Some(1), ..Claimed::default() },
                verified: Verified { is_confirmed_by_peer: true, ..Verified::default() },
                ..Summary::default()
            };
            self.members.record_exchange(Some(at_port(1)), &summary, 0);
        }
    }

    #[test]
    fn a_node_exits_once_others_have_everything() {
        let mut node = Draining::new(1, &[1]);
        assert_eq!(node.poll(9_499), HandingOver);
        assert!(!node.store.is_closed_to_writes());

        node.call_peer();
        assert_eq!(node.poll(9_499), Over(Exit::HandedOver));
        assert!(node.store.is_closed_to_writes(), "nobody would get one more write");
    }

    #[test]
    fn writes_are_refused_once_others_have_what_there_was_when_the_drain_began() {
        let mut node = Draining::new(1, &[1]);
        let _ = node.store.put("key", [2].into(), None, WallTime::from_unix_ms(2_000));
        assert_eq!(node.poll(7_001), HandingOver);
        assert!(!node.store.is_closed_to_writes());

        node.call_peer();
        assert_eq!(node.poll(7_002), HandingOver, "1 lacks the second write");
        assert!(node.store.is_closed_to_writes());
    }

    #[test]
    fn writes_are_refused_from_half_of_the_drain_on_and_it_ends_in_any_case() {
        let mut node = Draining::new(1, &[1]);
        assert_eq!(node.poll(9_500), HandingOver);
        assert!(node.store.is_closed_to_writes());

        assert_eq!(node.poll(11_999), HandingOver);
        assert_eq!(node.poll(12_000), Over(Exit::TimedOut));
    }

    #[test]
    fn a_node_without_writes_only_says_farewell() {
        let mut unheard = Draining::new(0, &[1]);
        assert_eq!(unheard.poll(7_999), HandingOver);
        assert_eq!(unheard.poll(8_000), Over(Exit::NothingToHandOver));

        let mut heard = Draining::new(0, &[1]);
        heard.call_peer();
        assert_eq!(heard.poll(7_000), Over(Exit::NothingToHandOver));
        assert!(heard.store.is_closed_to_writes(), "nobody would get a write");
    }

    #[test]
    fn only_a_node_without_peers_exits_at_once() {
        assert_eq!(Draining::new(1, &[]).poll(7_000), Over(Exit::Alone));

        let mut with_peer = Draining::new(1, &[1]);
        assert_eq!(with_peer.poll(8_000), HandingOver);
    }

    #[test]
    fn a_node_that_exits_alone_takes_no_further_write() {
        let mut node = Draining::new(1, &[]);
        assert_eq!(node.poll(7_000), Over(Exit::Alone));
        assert!(node.store.is_closed_to_writes());
    }
}
