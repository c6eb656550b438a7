//! The drain: a node that was told to exit first hands its writes over to peers that stay.

use super::members::Members;
use crate::core::store::Store;

/// How long a pod that has always been alone waits for the pod that replaces it. After an
/// eviction, the replacement starts only once the old pod has been told to exit.
const SUCCESSOR_WAIT_MS: u64 = 5_000;

/// How long a node that could exit goes on telling its members that it is leaving. Those that
/// know do not take it for a serving pod out of reach, and turn to the pods that it has named.
const FAREWELL_MS: u64 = 1_000;

/// A drain in progress.
pub(super) struct Drain {
    began_ms: u64,
    timeout_ms: u64,
    /// The revision that the store had to hand over when the drain began.
    initial_revision: u64,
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
    /// `DRAIN_TIMEOUT` has passed.
    TimedOut,
}

impl Drain {
    pub fn begin(store: &Store, uptime_ms: u64, timeout_ms: u64) -> Self {
        Self { began_ms: uptime_ms, timeout_ms, initial_revision: store.hand_over_revision() }
    }

    /// Returns the reason to exit now, if there is one. In that case it also closes the store to
    /// local writes.
    ///
    /// A client that keeps writing must not keep the drain from ending. So the store also closes
    /// once peers hold what it had when the drain began, or halfway through the timeout.
    pub fn poll<P: Copy + Ord>(
        &self,
        store: &mut Store,
        members: &Members<P>,
        uptime_ms: u64,
    ) -> Option<Exit> {
        let peers_hold_initial_writes = members.have_taken_over(self.initial_revision);
        if peers_hold_initial_writes {
            store.close_to_peers();
        }

        let exit = self.reason_to_exit(store, members, uptime_ms);
        let is_half_over = self.elapsed_ms(uptime_ms) >= self.timeout_ms / 2;
        if exit.is_some() || is_half_over || peers_hold_initial_writes {
            store.close_to_writes();
        }
        exit
    }

    fn reason_to_exit<P: Copy + Ord>(
        &self,
        store: &Store,
        members: &Members<P>,
        uptime_ms: u64,
    ) -> Option<Exit> {
        let revision = store.hand_over_revision();
        let elapsed_ms = self.elapsed_ms(uptime_ms);

        let discovery = &members.discovery;
        let is_list_current = discovery.is_answered() && discovery.is_fresh(uptime_ms);
        let awaits_successor = discovery.is_pod()
            && store.live() > 0
            && elapsed_ms < SUCCESSOR_WAIT_MS.min(self.timeout_ms);

        let has_time_for_farewell = elapsed_ms < FAREWELL_MS.min(self.timeout_ms / 2);
        if has_time_for_farewell && !members.know_of_our_drain() {
            None
        } else if revision == 0 {
            Some(Exit::NothingToHandOver)
        } else if members.have_taken_over(revision) {
            Some(Exit::HandedOver)
        } else if is_list_current && members.has_always_been_alone() && !awaits_successor {
            Some(Exit::Alone)
        } else if elapsed_ms >= self.timeout_ms {
            Some(Exit::TimedOut)
        } else {
            None
        }
    }

    fn elapsed_ms(&self, uptime_ms: u64) -> u64 {
        uptime_ms.saturating_sub(self.began_ms)
    }
}
