//! Admission control for client connections. The limit is derived from `MAX_CONNECTIONS`, the
//! memory limit and the limit on file descriptors.
//!
//! The limit counts *admitted* connections. A few more connections are accepted and queue for
//! admission, so that a health probe among them can still be answered. All further connections, the
//! *backlog*, wait in the kernel's accept queue.
//!
//! Near the limit, the server closes each connection after its response, so a spike of connections
//! clears by itself. Idle connections are closed only if the admission queue stops moving, since
//! their clients may be just about to use them.

use super::queue::{InQueue, Ticket, WaitQueue};
use crate::node::SessionId;
use crate::sys::sync::{Counted, lock};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How many connections are accepted beyond the limit, so that a health probe among them can still
/// be answered.
pub const MAX_UNADMITTED: usize = 32;

/// Descriptors that clients never get. They are for peers, probes, DNS look-ups and files.
const RESERVED_DESCRIPTORS: usize = 224;

/// The last sixteenth of the limit counts as near it: see [`Connections::is_near_limit`].
const NEAR_LIMIT_DIVISOR: usize = 16;

/// The queue is stuck if its first connection has waited for this long. It stays so for as long
/// after an idle connection was closed, which does not count as moving.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// While the queue is stuck, a connection that has been silent for this long is closed.
const LONG_SILENCE: Duration = Duration::from_secs(10);

/// Applies instead if the backlog has outlasted [`LONG_SILENCE`].
pub const SHORT_SILENCE: Duration = Duration::from_secs(1);

/// The warning is repeated only after connections have stayed clear of the limit for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(60);

/// The counts and their limit.
#[derive(Default)]
pub struct Connections {
    /// `MAX_CONNECTIONS`, or else what memory allows.
    wanted_limit: AtomicUsize,
    /// The descriptors that are taken apart from client connections.
    other_descriptors: AtomicUsize,
    /// `wanted_limit`, or less if descriptors are short.
    limit: AtomicUsize,
    open: Arc<AtomicUsize>,
    admitted: Arc<AtomicUsize>,
    /// The connections whose clients have closed their side while their requests wait.
    abandoned: Arc<AtomicUsize>,
    pub(super) queue: Arc<WaitQueue>,
    crowding: Mutex<Crowding>,
}

#[derive(Default)]
struct Crowding {
    last_near_limit: Option<Instant>,
    last_idle_closed: Option<Instant>,
    backlog_since: Option<Instant>,
}

impl Connections {
    pub fn set_wanted_limit(&self, limit: usize) {
        self.wanted_limit.store(limit, Relaxed);
        self.raise_descriptor_limit();
        self.queue.note_release();
    }

    pub fn set_other_descriptors(&self, count: usize) {
        self.other_descriptors.store(count, Relaxed);
        self.raise_descriptor_limit();
    }

    pub fn may_open_another(&self) -> bool {
        self.open_count() < self.fit_limit_to_descriptors()
    }

    /// Whether some open connections have no slot.
    pub fn is_over_limit(&self) -> bool {
        self.open_count() > self.limit()
    }

    /// Counts a connection that has just been accepted.
    pub fn count_open(&self) -> Counted {
        Counted::add_to(&self.open)
    }

    pub fn count_abandoned(&self) -> Counted {
        Counted::add_to(&self.abandoned)
    }

    /// A slot that is yet to be admitted.
    pub fn slot(&self, session: SessionId) -> ConnectionSlot {
        ConnectionSlot { ticket: self.queue.ticket(session), admitted: None }
    }

    /// Counts a connection as admitted, or queues it if the limit is reached.
    pub fn admit(&self, slot: &mut ConnectionSlot) -> Result<(), InQueue> {
        let add_one = |count: usize| (count < self.limit()).then_some(count + 1);
        let acquire = || self.admitted.try_update(Relaxed, Relaxed, add_one).ok();

        slot.ticket.acquire_in_turn(1, acquire)?;
        slot.admitted = Some(Counted::already_in(&self.admitted));
        Ok(())
    }

    pub fn open_count(&self) -> usize {
        self.open.load(Relaxed)
    }

    pub fn admitted_count(&self) -> usize {
        self.admitted.load(Relaxed)
    }

    /// How many connections may be admitted at a time.
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Whether so many connections are open that each has to close after its response, to give new
    /// ones their turn.
    pub fn is_near_limit(&self) -> bool {
        self.open_count() > self.comfortable_count() + self.abandoned.load(Relaxed)
    }

    /// A waiting client that has closed its side may still expect its response, so it is given up
    /// only once connections are short.
    pub fn must_drop_abandoned(&self) -> bool {
        self.abandoned.load(Relaxed) > 0 && self.open_count() > self.comfortable_count()
    }

    fn comfortable_count(&self) -> usize {
        let limit = self.limit();
        limit - limit.div_ceil(NEAR_LIMIT_DIVISOR)
    }

    pub fn is_limited_by_descriptors(&self) -> bool {
        self.limit() < self.wanted_limit.load(Relaxed)
    }

    pub fn set_has_backlog(&self, has_backlog: bool) {
        let since = &mut lock(&self.crowding).backlog_since;
        *since = has_backlog.then(|| since.unwrap_or_else(Instant::now));
    }

    /// While more connections are open than the limit: after which silence one is closed, if any.
    pub fn tolerated_silence(&self) -> Option<Duration> {
        let crowding = lock(&self.crowding);
        let was_stuck = crowding.last_idle_closed.is_some_and(|last| last.elapsed() < STUCK_AFTER);
        let backlog_for = crowding.backlog_since.map(|since| since.elapsed());

        // After the limit was lowered, there may be a backlog and no room for a queue.
        let waited = self.queue.first_has_waited().or(backlog_for);
        if !was_stuck && waited < Some(STUCK_AFTER) {
            return None;
        }
        Some(if backlog_for > Some(LONG_SILENCE) { SHORT_SILENCE } else { LONG_SILENCE })
    }

    /// Whether a request that has waited this long for memory must give its slot to the queue.
    pub fn needs_slot_after(&self, waited: Duration) -> bool {
        waited >= LONG_SILENCE && self.tolerated_silence().is_some()
    }

    pub fn note_idle_closed(&self) {
        lock(&self.crowding).last_idle_closed = Some(Instant::now());
    }

    /// Notes that connections are near their limit. Returns whether a warning is due.
    pub fn note_near_limit(&self) -> bool {
        let previous = lock(&self.crowding).last_near_limit.replace(Instant::now());
        previous.is_none_or(|time| time.elapsed() >= QUIET_PERIOD)
    }

    /// Raises the process's soft limit on descriptors, often 1024, as far as is needed and allowed.
    fn raise_descriptor_limit(&self) {
        let for_others = self.other_descriptors.load(Relaxed) + RESERVED_DESCRIPTORS;
        let needed = (for_others + self.wanted_limit.load(Relaxed) + MAX_UNADMITTED) as u64;

        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        if current.is_some_and(|current| current < needed) {
            let raised = needed.min(maximum.unwrap_or(u64::MAX));
            let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum });
        }

        self.fit_limit_to_descriptors();
    }

    /// Fits the limit on connections to the limit on descriptors, which may change while the
    /// process runs. Returns how many connections may be open, whether admitted or not.
    fn fit_limit_to_descriptors(&self) -> usize {
        let in_use = self.other_descriptors.load(Relaxed);
        let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let unused = usize::try_from(allowed).unwrap_or(usize::MAX).saturating_sub(in_use);

        // With very few descriptors both reserves shrink, so that some are left for serving.
        let for_clients = unused - RESERVED_DESCRIPTORS.min(unused / 2);
        let unadmitted = MAX_UNADMITTED.min(for_clients / 4);

        let limit = self.wanted_limit.load(Relaxed).min(for_clients - unadmitted).max(1);
        self.limit.store(limit, Relaxed);
        limit + unadmitted
    }
}

/// A connection's slot within the limit, or its place in the queue for one, until it is dropped.
pub struct ConnectionSlot {
    ticket: Ticket,
    admitted: Option<Counted>,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.admitted = None;
        self.ticket.leave_queue();
        self.ticket.note_release();
    }
}
