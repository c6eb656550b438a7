//! The daemon's limits on the connections that a node accepts, and on its threads.
//!
//! An exchange holds no thread while it waits, so any number can be open. But a long turn makes the
//! exchange a *transfer*, which keeps a thread on each side until it ends. That is stricter than the
//! daemon, which gives the thread back while it waits for the answer to a turn of moderate length.

use super::connections::Fate;
use super::session::Side;
use super::{Simulator, node_at};
use gossip_sidecar::internals::node::{MAX_INCOMING, MAX_OUTGOING_TRANSFERS};
use std::net::SocketAddr;

/// A longer turn makes its exchange a transfer.
const MAX_SHORT_TURN_BYTES: usize = 16 * 1024;

/// The threads for transfers on each [`Side`]. With the least memory, a node has no more for the
/// exchanges that it answers than for its own calls.
const TRANSFER_THREADS: usize = MAX_OUTGOING_TRANSFERS;

/// How long each [`Side`] waits for such a thread before the exchange ends as busy.
const THREAD_WAITS_US: [u64; 2] = [3_000_000, 150_000];

/// How often a waiting turn looks for a thread. The daemon is woken instead.
pub(super) const THREAD_POLL_US: u64 = 5_000;

/// Whether an exchange needs threads, and has them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Threads {
    NotNeeded,
    AwaitedSince(u64),
    Held,
    Refused,
}

/// A connection that a node has accepted, and that was idle when it was last seen.
#[derive(Clone, Copy)]
pub(super) struct Accepted {
    caller: usize,
    id: u64,
}

impl Simulator {
    /// Notes that the connection with this id lies idle between its exchanges.
    pub(super) fn note_idle_connection(&mut self, caller: usize, peer: SocketAddr, id: u64) {
        let accepted = &mut self.nodes[node_at(peer)].accepted;
        accepted.retain(|other| other.id != id);
        accepted.push(Accepted { caller, id });
    }

    /// Makes room for an exchange at its responder, if need be by closing the connection that has
    /// been idle for longest. Returns whether there is room.
    pub(super) fn make_room_to_answer(&mut self, node: usize) -> bool {
        let answering = self.nodes[node].answering;
        if answering + self.nodes[node].accepted.len() < MAX_INCOMING {
            return true;
        }

        let mut accepted = std::mem::take(&mut self.nodes[node].accepted);
        accepted.retain(|&connection| self.idle_since_us(connection).is_some());
        if answering + accepted.len() >= MAX_INCOMING {
            let oldest = accepted.iter().min_by_key(|&&connection| self.idle_since_us(connection));
            oldest.into_iter().for_each(|&connection| self.evict(connection));
        }

        self.nodes[node].accepted = accepted;
        answering < MAX_INCOMING
    }

    /// `None` if the connection is closed, or in use.
    fn idle_since_us(&self, Accepted { caller, id }: Accepted) -> Option<u64> {
        let pooled = self.nodes[caller].pooled.iter().find(|pooled| pooled.id == id)?;
        (pooled.fate != Fate::Reset && !pooled.has_timed_out(self.now_us)).then_some(pooled.used_us)
    }

    fn evict(&mut self, Accepted { caller, id }: Accepted) {
        self.counters.evicted_connections += 1;
        for pooled in self.nodes[caller].pooled.iter_mut().filter(|pooled| pooled.id == id) {
            pooled.fate = Fate::Reset;
        }
    }

    /// Gives the session the threads that a turn of this length needs, if both sides have one free.
    pub(super) fn claim_threads(&mut self, id: u64, turn_bytes: usize) -> Threads {
        let Some(session) = self.sessions.get(&id) else { return Threads::NotNeeded };
        if turn_bytes <= MAX_SHORT_TURN_BYTES || session.threads == Threads::Held {
            return Threads::NotNeeded;
        }

        let since_us = match session.threads {
            Threads::AwaitedSince(since_us) => since_us,
            _ => self.now_us,
        };
        let is_exhausted =
            |&side: &Side| self.transfers(session.party(side).node, side) >= TRANSFER_THREADS;
        let threads = match [Side::Responder, Side::Initiator].into_iter().find(is_exhausted) {
            None => Threads::Held,
            Some(side) if self.now_us < since_us + THREAD_WAITS_US[side as usize] => {
                Threads::AwaitedSince(since_us)
            }
            Some(_) => Threads::Refused,
        };

        self.session_mut(id).threads = threads;
        threads
    }

    /// How many transfers the node has open on this side.
    fn transfers(&self, node: usize, side: Side) -> usize {
        let transfers = self.sessions.values().filter(|session| session.threads == Threads::Held);
        let parties = transfers.map(|session| session.party(side));
        parties.filter(|party| party.node == node && party.is_open).count()
    }
}
