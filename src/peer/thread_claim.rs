//! Decides whether a connection may block its thread.
//!
//! A connection is normally [parked](crate::sys::parking) while it waits for its peer. It needs a
//! thread of its own for a *transfer*: a long turn, or a message of which only a part has arrived.
//! Transfers are limited and take turns, so slow peers never hold the threads of short exchanges.
//!
//! A transfer that has received less than 16 KiB, and moved less than 64 KiB in all, gives the
//! thread back while it waits for the answer. After 50 ms without a thread, a turn leaves out its
//! values above 1 200 bytes and says `withheld`, because no write can be pushed while the exchange
//! has the link. Any other transfer that has waited too long ends with `refuse busy`.

use crate::node::Node;
use crate::node::memory::ThreadPurpose;
use crate::sys::parking::{HeldThread, Parking, Until, Wait};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// How long our own call waits for a thread. A responder puts up with 5 s of silence.
const OUTGOING_TIMEOUT_MS: u64 = 3_000;

/// How long a peer's call waits. With the waits for a large record, this stays below the second
/// after which the caller takes the exchange for stalled.
const INCOMING_TIMEOUT_MS: u64 = 150;

/// A connection that waits for a thread looks this often whether it still needs one. The rest of
/// its message may have arrived.
pub const RECHECK_MS: u64 = 50;

pub struct ThreadClaim {
    parking: Arc<Parking>,
    peer: IpAddr,
    /// Decides which limit on threads applies to the next transfer.
    pub purpose: ThreadPurpose,
    state: State,
}

enum State {
    Unwanted,
    Wanted { since_ms: u64 },
    Held { _thread: HeldThread },
}

impl ThreadClaim {
    pub fn new(parking: &Arc<Parking>, peer: IpAddr, purpose: ThreadPurpose) -> Self {
        Self {
            parking: parking.clone(),
            peer: peer.to_canonical(),
            purpose,
            state: State::Unwanted,
        }
    }

    pub fn is_held(&self) -> bool {
        matches!(self.state, State::Held { .. })
    }

    /// Returns whether the connection may block from now on.
    pub fn try_hold(&mut self, node: &Node) -> bool {
        if self.is_held() {
            return true;
        }

        if let Some(permit) =
            node.memory.peers.admit_transfer(self.purpose, node.is_member(self.peer))
        {
            self.state = State::Held { _thread: self.parking.hold_thread(permit) };
        } else if matches!(self.state, State::Unwanted) {
            self.state = State::Wanted { since_ms: node.uptime_ms() };
        }
        self.is_held()
    }

    /// For how long [`Self::try_hold`] has failed.
    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        match self.state {
            State::Wanted { since_ms } => now_ms - since_ms,
            State::Unwanted | State::Held { .. } => 0,
        }
    }

    /// The wait before the next [`Self::try_hold`]; `None` if the peer cannot be kept waiting.
    pub fn next_wait(&self, now_ms: u64) -> Option<Wait> {
        let is_outgoing = self.purpose == ThreadPurpose::Outgoing;
        let timeout_ms = if is_outgoing { OUTGOING_TIMEOUT_MS } else { INCOMING_TIMEOUT_MS };

        let left_ms = timeout_ms.saturating_sub(self.waited_ms(now_ms));
        let timeout = Duration::from_millis(left_ms.min(RECHECK_MS));
        (left_ms > 0).then_some(Wait { until: Until::ThreadReleased, timeout })
    }

    /// Gives the thread back, or stops waiting for one.
    pub fn release(&mut self) {
        self.state = State::Unwanted;
    }
}
