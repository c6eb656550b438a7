//! What is known about the processes that this node has met, whatever their addresses.
//!
//! A process is identified by its node id, which it draws when it starts. The revisions in the
//! fields below are those of our own store: one number says how much of it a process holds.

use crate::core::exchange::Summary;
use crate::core::store::KnownToHave;

/// The most processes remembered. Each restart of a peer adds one.
const MAX_PROCESSES: usize = 1024;

/// What is known about a process, and how the last exchange with it went, whoever opened it.
#[derive(Default)]
pub struct Process {
    node: u32,
    /// When the last exchange ended.
    pub exchanged_at_ms: u64,
    /// Whether the last exchange found that neither side had anything that the other lacked.
    pub agreed: bool,
    /// How far its clock is ahead of ours, once a prompt response has shown that.
    pub clock_offset_ms: Option<i64>,
    /// Whether a clock has jumped since we last called the process.
    is_clock_stale: bool,
    pub(super) contact: Contact,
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

/// The closest contact that this node has had with a process.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Contact {
    #[default]
    None,
    /// It has called us, but has never responded to a call of ours.
    Called,
    Responded,
}

impl Process {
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
        self.contact = Contact::Responded;
        self.is_clock_stale = false;
        self.is_starting = summary.is_complete() && summary.peer_is_starting;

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

/// The processes, sorted by node id.
#[derive(Default)]
pub(super) struct Processes {
    sorted: Vec<Process>,
}

impl Processes {
    pub fn get(&self, node: u32) -> Option<&Process> {
        let index = self.sorted.binary_search_by_key(&node, |process| process.node).ok()?;
        Some(&self.sorted[index])
    }

    pub fn get_or_add(&mut self, node: u32) -> &mut Process {
        if let Ok(index) = self.sorted.binary_search_by_key(&node, |process| process.node) {
            return &mut self.sorted[index];
        }

        if self.sorted.len() == MAX_PROCESSES {
            let oldest = (0..MAX_PROCESSES).min_by_key(|&index| self.sorted[index].exchanged_at_ms);
            self.sorted.remove(oldest.unwrap_or_default());
        }

        let index = self.sorted.partition_point(|process| process.node < node);
        self.sorted.insert(index, Process { node, ..Process::default() });
        &mut self.sorted[index]
    }

    /// Whether a process has called us that none of our own calls has reached.
    pub fn has_unreached_caller(&self) -> bool {
        self.sorted.iter().any(|process| process.contact == Contact::Called)
    }

    pub fn mark_clocks_stale(&mut self) {
        for process in &mut self.sorted {
            process.is_clock_stale = true;
        }
    }

    pub fn void_confirmations(&mut self) {
        for process in &mut self.sorted {
            process.confirmed_revision = 0;
            process.filled_revision = 0;
        }
    }
}
