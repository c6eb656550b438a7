//! One address that this node gossips with, and how our own calls to it have gone.

use super::balancing::Balancing;
use crate::core::exchange::{NewsAgreement, Summary};

/// An address counts as dead after this many failures in a row.
const DEAD_AFTER_FAILURES: u32 = 3;

/// One address of a peer.
pub struct Member<P> {
    pub address: P,
    /// Whether DNS lists the address. Otherwise it is an [acquaintance](super::acquaintances).
    pub is_listed: bool,
    /// The id of the process that last responded at the address.
    pub node: Option<u32>,
    /// Set while our calls to the address keep failing.
    pub failing: Option<FailureStreak>,
    /// Why our last failed call failed. A success does not clear this, since logging may lag.
    pub last_failure: Failure,
    /// When the peer and this node last refused each other, unless a call has succeeded since.
    pub refused_at_ms: Option<u64>,
    /// The number of our last call, if that call succeeded. Successful calls are numbered across
    /// all members, so the numbers tell who has responded after whom.
    pub(super) responded_in_call: Option<u64>,
    /// Whether the peer agreed, in our last successful call, to take news on that connection.
    pub(super) news: NewsAgreement,
    /// Whether our last successful call found the peer's store full.
    pub(super) is_full: bool,
    pub(super) balancing: Balancing,
}

/// Calls that have failed in a row.
#[derive(Clone, Copy)]
pub struct FailureStreak {
    calls: u32,
    /// When the first of the calls failed.
    pub since_ms: u64,
}

/// Why an exchange that we opened has failed.
#[derive(Clone, Default, Debug)]
pub struct Failure {
    pub reason: String,
    /// Whether a sidecar is there, but has another cluster name, key or protocol.
    pub is_refusal: bool,
}

/// The connection that a call has used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Connection {
    New,
    /// Possibly kept from an earlier call. Reaching the same process again then proves nothing.
    MaybeReused,
}

impl<P> Member<P> {
    pub(super) fn new(address: P) -> Self {
        Self {
            address,
            is_listed: true,
            node: None,
            failing: None,
            last_failure: Failure::default(),
            refused_at_ms: None,
            responded_in_call: None,
            news: NewsAgreement::Undecided,
            is_full: false,
            balancing: Balancing::default(),
        }
    }

    /// Whether our last call succeeded.
    pub(super) fn is_responsive(&self) -> bool {
        self.responded_in_call.is_some()
    }

    /// Whether our last call failed.
    pub fn is_failing(&self) -> bool {
        self.failing.is_some()
    }

    /// How many of our calls in a row have failed.
    pub fn failures(&self) -> u32 {
        self.failing.map_or(0, |streak| streak.calls)
    }

    pub(super) fn is_dead(&self) -> bool {
        self.failures() >= DEAD_AFTER_FAILURES
    }

    pub(super) fn is_load_balanced(&self) -> bool {
        self.node.is_some() && self.balancing.is_balanced()
    }

    /// Records which process has responded to a call.
    pub(super) fn record_responder(&mut self, node: u32, connection: Connection) {
        let is_other_process = self.node.is_some_and(|previous| previous != node);
        self.node = Some(node);

        if is_other_process {
            self.balancing.record_other_process();
        } else if connection == Connection::New {
            self.balancing.record_same_process();
        }
    }

    pub(super) fn record_success(&mut self, call: u64, summary: &Summary) {
        self.responded_in_call = Some(call);
        self.news = summary.news;
        self.is_full = summary.peer_is_full;
        self.failing = None;
        self.refused_at_ms = None;
    }

    pub(super) fn record_failed_call(&mut self, failure: Failure, now_ms: u64) {
        let streak = self.failing.get_or_insert(FailureStreak { calls: 0, since_ms: now_ms });
        streak.calls += 1;

        self.last_failure = failure;
        self.responded_in_call = None;
    }
}
