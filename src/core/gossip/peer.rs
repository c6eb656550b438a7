//! What the scheduler knows about one address: when to call it again, whether it can pass news on,
//! and what the log has said about it.

use super::back_off::BackOff;
use super::events::Outcome;

/// How long an address must fail, or be missing from DNS, before the log says so. DNS lags behind
/// every roll-out, so shorter spells are normal.
pub const SETTLED_MS: u64 = 10_000;

/// The pause after a failed call to a peer that has never responded, while we are starting too.
const NEW_BACK_OFF_MS: u64 = 150;

/// The pause after a call to a peer that was too busy for an exchange.
const BUSY_BACK_OFF_MS: u64 = 20;

/// How many incomplete exchanges that moved nothing are continued at once. A peer that always
/// claims to have more must not keep us busy.
const MAX_FUTILE: u32 = 32;

#[derive(Default)]
pub(super) struct Peer {
    health: Health,
    pub back_off: BackOff,
    /// Whether a call has shown that the address is one of ours.
    pub is_own: bool,
    /// Whether an exchange with the peer has ever been complete.
    has_completed: bool,
    /// How long the last successful exchange took.
    pub last_duration_ms: u64,
    /// Whether an exchange or an `ack` has taken too long. The next successful exchange clears it.
    pub is_late: bool,
    /// Whether the peer cannot pass news on, since it is of an older release or is full.
    pub is_leaf: bool,
    /// How many exchanges in a row have been incomplete.
    pub incomplete_exchanges: u32,
    /// How many incomplete exchanges in a row have moved no record.
    futile_exchanges: u32,
    /// Since when the address is neither listed nor an acquaintance.
    unlisted_since_ms: Option<u64>,
    reported: Reported,
}

/// How our calls to a peer have gone.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Health {
    #[default]
    Unknown,
    /// The last call succeeded.
    Responsive,
    /// All calls between these two times have failed, and none has succeeded since.
    Failing { first_ms: u64, last_ms: u64 },
}

/// What the log has last said about a peer.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Reported {
    #[default]
    Nothing,
    /// That it has joined, or is back.
    Responding,
    FailingAfterJoining,
    FailingFromTheStart,
}

/// A change in the membership that is worth a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transition {
    /// The address has responded for the first time.
    Joined,
    /// DNS no longer lists an address that was reported before.
    Left,
    /// Exchanges with a listed address keep failing.
    Failing,
    /// A peer that had joined and was reported as failing responds again.
    Back,
}

impl Peer {
    /// Records how an exchange that we opened has ended.
    pub fn record(&mut self, outcome: Outcome, now_ms: u64) {
        match outcome {
            Outcome::Complete { .. } => {
                self.has_completed = true;
                self.incomplete_exchanges = 0;
                self.futile_exchanges = 0;
                self.record_success();
            }
            Outcome::Incomplete { was_news } => {
                self.incomplete_exchanges = self.incomplete_exchanges.saturating_add(1);
                self.futile_exchanges =
                    if was_news { 0 } else { self.futile_exchanges.saturating_add(1) };
                self.record_success();
            }
            Outcome::Busy => self.back_off.retry_at(now_ms + BUSY_BACK_OFF_MS),
            Outcome::Failed => self.record_failure(now_ms),
            Outcome::OwnAddress => self.is_own = true,
        }
    }

    fn record_success(&mut self) {
        self.health = Health::Responsive;
        self.is_late = false;
        self.back_off.reset();
    }

    fn record_failure(&mut self, now_ms: u64) {
        let first_ms = match self.health {
            Health::Failing { first_ms, .. } => first_ms,
            Health::Unknown | Health::Responsive => now_ms,
        };
        self.health = Health::Failing { first_ms, last_ms: now_ms };
        self.back_off.escalate(now_ms);
    }

    /// Shortens the back-off from a pod that started along with us and may not be listening yet.
    pub fn retry_soon_if_new(&mut self, now_ms: u64) {
        if !self.has_completed {
            self.back_off.retry_at(now_ms + NEW_BACK_OFF_MS);
        }
    }

    /// Forgets everything but what the log has said.
    pub fn reset(&mut self) {
        *self = Self { reported: self.reported, ..Self::default() };
    }

    pub fn is_responsive(&self) -> bool {
        self.health == Health::Responsive
    }

    fn is_failing(&self) -> bool {
        matches!(self.health, Health::Failing { .. })
    }

    fn keeps_failing(&self) -> bool {
        match self.health {
            Health::Failing { first_ms, last_ms } => last_ms >= first_ms + SETTLED_MS,
            Health::Unknown | Health::Responsive => false,
        }
    }

    /// Whether the peer has begun to fail, but not for long enough to be reported.
    pub fn is_suspect(&self) -> bool {
        self.is_failing() && !self.keeps_failing()
    }

    /// Whether the peer can be relied on to pass news on.
    pub fn may_forward(&self) -> bool {
        !self.is_leaf && !self.is_late && !self.is_failing()
    }

    /// Whether the last exchange was incomplete, and another is worth opening at once.
    pub fn needs_continuation(&self) -> bool {
        let has_more = self.incomplete_exchanges > 0 && self.futile_exchanges <= MAX_FUTILE;
        has_more && self.is_responsive()
    }

    /// For an address that is listed or an acquaintance: returns what the log has yet to say about
    /// it, and counts that as said.
    pub fn take_transition(&mut self) -> Option<Transition> {
        self.unlisted_since_ms = None;

        let (reported, transition) = if self.is_responsive() {
            match self.reported {
                Reported::Responding => return None,
                Reported::FailingAfterJoining => (Reported::Responding, Transition::Back),
                Reported::Nothing | Reported::FailingFromTheStart => {
                    (Reported::Responding, Transition::Joined)
                }
            }
        } else if self.keeps_failing() {
            match self.reported {
                Reported::Nothing => (Reported::FailingFromTheStart, Transition::Failing),
                Reported::Responding => (Reported::FailingAfterJoining, Transition::Failing),
                Reported::FailingAfterJoining | Reported::FailingFromTheStart => return None,
            }
        } else {
            return None;
        };

        self.reported = reported;
        Some(transition)
    }

    /// Notes that the address is missing from the list, and returns for how long it has been.
    pub fn note_unlisted(&mut self, now_ms: u64) -> u64 {
        let since_ms = *self.unlisted_since_ms.get_or_insert(now_ms);
        now_ms.saturating_sub(since_ms)
    }

    /// Whether the log has ever mentioned the peer.
    pub fn was_reported(&self) -> bool {
        self.reported != Reported::Nothing
    }
}
