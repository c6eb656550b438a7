//! What is known about the process that responds at a member's address.
//!
//! A process is identified by its node id, which it draws when it starts. The revisions in the
//! fields below are those of our own store: one number says how much of it a process holds.

use crate::core::exchange::{NewsAgreement, Summary};
use crate::core::store::KnownToHave;

/// What is known about a process, and how the last exchange with it went, whoever opened it.
#[derive(Clone, Default)]
pub struct Process {
    pub(super) node: u32,
    /// When the process first responded.
    pub(super) met_ms: u64,
    /// How long our last successful call took.
    pub(super) last_call_ms: u64,
    /// When the last exchange ended.
    pub exchanged_at_ms: u64,
    /// Whether the last exchange found that neither side had anything that the other lacked.
    pub agreed: bool,
    /// How far its clock is ahead of ours, once a prompt response has shown that.
    pub clock_offset_ms: Option<i64>,
    /// Whether a clock has jumped since we last called the process.
    pub(super) is_clock_stale: bool,
    /// Whether the process started before ours, once that is known.
    pub(super) is_older: Option<bool>,
    /// Whether a call has brought us everything that the process had as a ready node.
    pub(super) has_given_map: bool,
    /// Whether we have told the process that we are draining.
    pub(super) knows_of_our_drain: bool,
    /// Whether our last call was a complete exchange and found the process starting.
    pub(super) is_starting: bool,
    /// A drain is never cancelled, so this is never reset.
    pub(super) is_draining: bool,
    /// The process has confirmed that it holds everything up to this revision.
    pub(super) confirmed_revision: u64,
    /// The process is full, and has taken what fits of everything up to this revision.
    pub(super) filled_revision: u64,
    /// Like `confirmed_revision`, but from any complete exchange, even from one that the process
    /// opened. It is only good for not sending records twice.
    known_revision: u64,
    /// Our revision at the last exchange that found both stores equal, and in which we also
    /// recorded the process's current revision as seen.
    agreed_revision: u64,
}

impl Process {
    pub(super) fn new(node: u32, now_ms: u64) -> Self {
        Self { node, met_ms: now_ms, ..Self::default() }
    }

    /// Records what any exchange shows, whoever opened it.
    pub(super) fn record_exchange(&mut self, summary: &Summary, now_ms: u64) {
        let has_moved_nothing = summary.given == 0 && summary.taken == 0 && summary.purged == 0;
        self.exchanged_at_ms = now_ms;
        self.agreed = summary.is_complete() && has_moved_nothing;
        self.clock_offset_ms = summary.clock_offset_ms.or(self.clock_offset_ms);
        self.is_draining |= summary.peer_is_draining;

        if summary.is_complete() {
            self.known_revision = self.known_revision.max(summary.revision);
        }
        if self.agreed && summary.has_seen_current_revision {
            self.agreed_revision = summary.revision;
        }
    }

    /// Records what only an exchange that we opened can show.
    pub(super) fn record_response(&mut self, summary: &Summary) {
        self.is_clock_stale = false;
        self.is_starting = summary.is_complete() && summary.peer_is_starting;
        self.has_given_map |= summary.has_caught_up;
        self.knows_of_our_drain |= summary.has_said_draining;

        if let Some(uptime_ms) = summary.peer_uptime_ms {
            self.is_older = Some(uptime_ms > summary.began_at_uptime_ms);
        } else if summary.news != NewsAgreement::Undecided {
            // Only an older release leaves its uptime out, and that is what a roll-out replaces.
            self.is_older.get_or_insert(true);
        }

        if summary.is_confirmed_by_peer {
            self.confirmed_revision = self.confirmed_revision.max(summary.revision);
        } else if summary.peer_is_full && summary.given == 0 {
            self.filled_revision = self.filled_revision.max(summary.revision);
        }
    }

    pub(super) fn known(&self) -> KnownToHave {
        KnownToHave { node: Some(self.node), revision: self.known_revision }
    }

    /// Whether another call to the process would tell us nothing new, as of our `revision`.
    pub(super) fn is_settled(&self, revision: u64) -> bool {
        // We need to have seen the peer's current revision. Otherwise, should the peer become
        // isolated, we could not show it afterwards which of its keys were deleted.
        let is_up_to_date = self.agreed && self.agreed_revision == revision;
        // A full peer never agrees, and should not attract the rounds of all other nodes.
        let is_full = self.filled_revision > self.confirmed_revision;

        !self.is_draining && !self.is_clock_stale && (is_up_to_date || is_full)
    }
}
