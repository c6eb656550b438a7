//! The failure detector for one address: how our calls to it have gone.
//!
//! Only our own calls decide whether a peer is failing. Unlike in SWIM, there are no indirect
//! probes.

use crate::core::wire::Refusal;

/// An address counts as dead after this many failures in a row.
const DEAD_AFTER_FAILURES: u32 = 3;

/// How long an address must fail, or be missing from DNS, before that counts as lasting. DNS lags
/// behind every rollout, so shorter periods are normal.
pub const SETTLED_MS: u64 = 10_000;

#[derive(Default)]
pub struct Health {
    last_call: LastCall,
    refused_at_ms: Option<u64>,
    /// Whether the peer has closed a connection without a reply, unless a call has succeeded since.
    has_hung_up: bool,
}

/// How our last call went.
#[derive(Default)]
enum LastCall {
    #[default]
    Untried,
    /// Our last call succeeded. Responses are numbered across all members, which tells who has
    /// responded after whom.
    Alive {
        response: u64,
    },
    Failing(Box<FailureStreak>),
}

/// Calls that have failed in a row.
pub struct FailureStreak {
    calls: u32,
    /// When the first of the calls failed.
    pub since_ms: u64,
    latest_ms: u64,
    pub latest: Failure,
}

/// Why an exchange that we opened has failed.
#[derive(Clone, Default, Debug)]
pub struct Failure {
    pub reason: String,
    pub kind: FailureKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum FailureKind {
    /// Nothing suggests that the two sides' settings are at fault.
    #[default]
    NoAnswer,
    /// A sidecar is there, but has another cluster name, key or protocol.
    Refused,
    /// A sidecar is there, but looks for its group in other namespaces.
    OtherNamespace,
}

impl FailureKind {
    pub fn of(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Protocol | Refusal::Grammar | Refusal::Cluster => Self::Refused,
            Refusal::Namespace => Self::OtherNamespace,
            Refusal::OwnAddress | Refusal::Busy => Self::NoAnswer,
        }
    }
}

impl Health {
    pub(super) fn record_success(&mut self, response: u64) {
        *self = Self { last_call: LastCall::Alive { response }, ..Self::default() };
    }

    pub(super) fn record_failure(&mut self, failure: Failure, now_ms: u64) {
        let calls = self.failures().saturating_add(1);
        let since_ms = self.failing().map_or(now_ms, |streak| streak.since_ms);

        let streak = FailureStreak { calls, since_ms, latest_ms: now_ms, latest: failure };
        self.last_call = LastCall::Failing(Box::new(streak));
    }

    pub fn record_refusal(&mut self, now_ms: u64) {
        self.refused_at_ms = Some(now_ms);
    }

    /// A node that is not ready refuses callers by hanging up, so an earlier refusal counts as
    /// repeated.
    pub fn record_hang_up(&mut self, now_ms: u64) {
        self.has_hung_up = true;
        self.refused_at_ms = self.refused_at_ms.and(Some(now_ms));
    }

    pub(super) fn record_new_pod(&mut self) {
        self.last_call = LastCall::Untried;
    }

    /// When the peer and this node last refused each other, unless a call has succeeded since.
    pub fn refused_at_ms(&self) -> Option<u64> {
        self.refused_at_ms
    }

    pub fn is_untried(&self) -> bool {
        matches!(self.last_call, LastCall::Untried)
    }

    /// Whether our last call succeeded, and not before the response with this number.
    pub fn has_responded_since(&self, earliest: u64) -> bool {
        matches!(self.last_call, LastCall::Alive { response } if response >= earliest)
    }

    /// Set while our calls to the address keep failing.
    pub fn failing(&self) -> Option<&FailureStreak> {
        match &self.last_call {
            LastCall::Failing(streak) => Some(streak),
            LastCall::Untried | LastCall::Alive { .. } => None,
        }
    }

    /// How many of our calls in a row have failed.
    pub fn failures(&self) -> u32 {
        self.failing().map_or(0, |streak| streak.calls)
    }

    pub fn is_dead(&self) -> bool {
        self.failures() >= DEAD_AFTER_FAILURES
    }

    pub fn keeps_failing(&self) -> bool {
        self.failing().is_some_and(|streak| streak.latest_ms >= streak.since_ms + SETTLED_MS)
    }

    /// Whether our last call has found nobody at the address. A peer that closes the connection is
    /// there, and may be refusing this node without a `refuse` line.
    pub fn seems_absent(&self) -> bool {
        self.failing().is_some() && !self.has_hung_up
    }
}
