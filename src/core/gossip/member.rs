//! One row of the table of peers: an address, how our calls to it have gone, what is known of the
//! process there, and what is wanted of it.

use super::back_off::BackOff;
use super::balancing::Balancing;
use super::process::Process;
use super::wanted::{Mark, Urgency};
use crate::core::exchange::{NewsAgreement, Summary};

/// An address counts as dead after this many failures in a row.
const DEAD_AFTER_FAILURES: u32 = 3;

/// How long an address must fail, or be missing from DNS, before that is taken to last. DNS lags
/// behind every roll-out, so shorter spells are normal.
pub const SETTLED_MS: u64 = 10_000;

/// One address of a peer.
pub struct Member<P> {
    pub address: P,
    /// Whether DNS lists the address. Otherwise it is an [acquaintance](super::acquaintances).
    pub is_listed: bool,
    pub(super) added_ms: u64,
    health: Health,
    /// When the peer and this node last refused each other, unless a call has succeeded since.
    pub refused_at_ms: Option<u64>,
    /// The process that last responded at the address.
    pub process: Option<Box<Process>>,
    /// Whether the last pod that was heard of at the address is draining. That matters while no call
    /// of ours has reached a process there.
    pub(super) is_said_to_drain: bool,
    pub(super) balancing: Balancing,

    // When to call.
    /// An exchange that is wanted of this member alone, and has not begun yet.
    pub(super) wanted: Option<Urgency>,
    /// What our last call asked about.
    pub(super) asked: Mark,
    pub(super) back_off: BackOff,
    /// How many incomplete exchanges in a row have moved no record.
    pub(super) futile_calls: u8,

    // Its part in spreading news.
    /// Whether the peer agreed, in our last successful call, to take news on that connection.
    pub(super) news: NewsAgreement,
    /// Whether the next call to end is the second on its connection, which makes that a link.
    pub(super) is_opening_link: bool,
    /// Whether the peer cannot pass news on, since it is of an older release or is full.
    pub(super) is_leaf: bool,
    /// Whether an exchange or an `ack` has taken too long. The next successful exchange clears it.
    pub(super) is_late: bool,
}

/// How our last call went.
enum Health {
    Untried,
    /// Responses are numbered across all members, which tells who has responded after whom.
    Responsive {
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
    /// Whether a sidecar is there, but has another cluster name, key or protocol.
    pub is_refusal: bool,
}

// How our calls have gone.
impl<P> Member<P> {
    pub(super) fn new(address: P, is_listed: bool, now_ms: u64) -> Self {
        Self {
            address,
            is_listed,
            added_ms: now_ms,
            health: Health::Untried,
            refused_at_ms: None,
            process: None,
            is_said_to_drain: false,
            balancing: Balancing::default(),
            wanted: None,
            asked: Mark::default(),
            back_off: BackOff::default(),
            futile_calls: 0,
            news: NewsAgreement::Undecided,
            is_opening_link: false,
            is_leaf: false,
            is_late: false,
        }
    }

    pub(super) fn record_success(&mut self, response: u64, summary: &Summary) {
        self.health = Health::Responsive { response };
        self.refused_at_ms = None;
        self.back_off.reset();
        self.asked.revision = self.asked.revision.max(summary.revision);

        self.news = summary.news;
        match summary.news {
            // A peer whose store is full cannot forward what it cannot store.
            NewsAgreement::Agreed => self.is_leaf = summary.peer_is_full,
            NewsAgreement::Declined => self.is_leaf = true,
            NewsAgreement::Undecided => {}
        }
    }

    pub(super) fn record_failure(&mut self, failure: Failure, now_ms: u64) {
        let calls = self.failures().saturating_add(1);
        let since_ms = self.failing().map_or(now_ms, |streak| streak.since_ms);

        let streak = FailureStreak { calls, since_ms, latest_ms: now_ms, latest: failure };
        self.health = Health::Failing(Box::new(streak));
        self.back_off.escalate(now_ms);
    }

    /// Records how long a successful call took.
    pub(super) fn record_duration(&mut self, duration_ms: u64) {
        self.is_late = false;
        if let Some(process) = &mut self.process {
            process.last_call_ms = duration_ms;
        }
    }

    /// How long our last successful call took; 0 if there was none.
    pub(super) fn last_call_ms(&self) -> u64 {
        self.process.as_ref().map_or(0, |process| process.last_call_ms)
    }

    /// Whether our last call succeeded.
    pub(super) fn is_responsive(&self) -> bool {
        self.has_responded_since(0)
    }

    /// Whether our last call succeeded, and not before the response with this number.
    pub(super) fn has_responded_since(&self, earliest: u64) -> bool {
        matches!(self.health, Health::Responsive { response } if response >= earliest)
    }

    /// Set while our calls to the address keep failing.
    pub fn failing(&self) -> Option<&FailureStreak> {
        match &self.health {
            Health::Failing(streak) => Some(streak),
            Health::Untried | Health::Responsive { .. } => None,
        }
    }

    /// Whether our last call failed.
    pub fn is_failing(&self) -> bool {
        self.failing().is_some()
    }

    /// Whether our last call failed, and nothing has been heard of the peer since.
    pub(super) fn is_silent(&self) -> bool {
        self.is_failing() && self.back_off.has_begun()
    }

    /// How many of our calls in a row have failed.
    pub fn failures(&self) -> u32 {
        self.failing().map_or(0, |streak| streak.calls)
    }

    pub(super) fn is_dead(&self) -> bool {
        self.failures() >= DEAD_AFTER_FAILURES
    }

    pub(super) fn keeps_failing(&self) -> bool {
        self.failing().is_some_and(|streak| streak.latest_ms >= streak.since_ms + SETTLED_MS)
    }

    /// Asks for an exchange that begins from now on. Returns whether that is news to the scheduler.
    pub(super) fn want(&mut self, urgency: Urgency) -> bool {
        let is_more_urgent = Some(urgency) > self.wanted;
        self.wanted = self.wanted.max(Some(urgency));
        is_more_urgent
    }
}

// What the member is good for.
impl<P> Member<P> {
    /// The id of the process that last responded at the address.
    pub fn node(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.node)
    }

    pub(super) fn is_load_balanced(&self) -> bool {
        self.process.is_some() && self.balancing.is_balanced()
    }

    pub(super) fn is_draining(&self) -> bool {
        self.process.as_ref().map_or(self.is_said_to_drain, |process| process.is_draining)
    }

    /// Whether the member fails to respond, or is about to exit.
    pub(super) fn is_gone(&self) -> bool {
        self.is_failing() || self.is_draining()
    }

    /// Whether the member responds, and has said that it has no map that we lack.
    pub(super) fn is_starting(&self) -> bool {
        self.is_responsive() && self.process.as_ref().is_some_and(|process| process.is_starting)
    }

    /// The member's process, if it responds and is not draining.
    pub(super) fn staying_process(&self) -> Option<&Process> {
        self.process.as_deref().filter(|process| self.is_responsive() && !process.is_draining)
    }

    /// Whether the peer can be relied on to pass news on. A peer that was never called can.
    pub(super) fn may_forward(&self) -> bool {
        !self.is_leaf && !self.is_late && !self.is_failing()
    }
}
