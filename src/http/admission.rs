//! Which connections count against `MAX_CONNECTIONS`, and what happens at that limit.
//!
//! A connection is *admitted* once it counts. A few more than the limit are accepted and queue for
//! a place, so that a health probe among them can still be answered. The rest is the *backlog*,
//! which waits in the kernel's accept queue.
//!
//! Near the limit each response closes its connection, so a burst passes by itself. Idle connections
//! are closed only if the queue does not move, since their clients may be just about to use them.

use crate::api::problems::ProblemKind;
use crate::http::waiting::{Pause, Queue, Ticket};
use crate::node::{Counted, Counter, Node};
use crate::sys::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The queue is *stuck* if its first connection has waited for this long.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// It stays so for this long after an idle connection was closed, which does not count as moving.
const STUCK_FOR: Duration = Duration::from_secs(2);

/// While the queue is stuck, a connection that has been silent for this long is closed.
const LONG_SILENCE: Duration = Duration::from_secs(10);

/// Applies instead if the backlog has outlasted [`LONG_SILENCE`].
pub const SHORT_SILENCE: Duration = Duration::from_secs(1);

/// The warning is repeated only after connections have stayed clear of the limit for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(60);

pub struct Admission {
    pub queue: Arc<Queue>,
    crowding: Mutex<Crowding>,
}

#[derive(Default)]
struct Crowding {
    last_near_limit: Option<Instant>,
    last_idle_closed: Option<Instant>,
    backlog_since: Option<Instant>,
}

/// Counts one connection as open and later as admitted, until it is dropped.
pub struct Place {
    queue: Arc<Queue>,
    pub ticket: Option<Ticket>,
    admitted: Option<Counted>,
    _open: Counted,
}

impl Admission {
    pub fn new(node: &Node) -> Self {
        Self { queue: Queue::new(node.workers().clone()), crowding: Mutex::default() }
    }

    /// Counts a connection that has just been accepted.
    pub fn open(&self, node: &Node) -> Place {
        let _open = node.memory.connections.register_open();
        Place { queue: self.queue.clone(), ticket: None, admitted: None, _open }
    }

    pub fn set_has_backlog(&self, has_backlog: bool) {
        let since = &mut lock(&self.crowding).backlog_since;
        *since = has_backlog.then(|| since.unwrap_or_else(Instant::now));
    }

    /// While more connections are open than the limit: after which silence one is closed, if any.
    pub fn tolerated_silence(&self) -> Option<Duration> {
        let crowding = lock(&self.crowding);
        let was_stuck = crowding.last_idle_closed.is_some_and(|last| last.elapsed() < STUCK_FOR);
        let backlog_for = crowding.backlog_since.map(|since| since.elapsed());

        // After the limit was lowered, there may be a backlog and no room for a queue.
        let waited = self.queue.first_has_waited().or(backlog_for);
        if !was_stuck && waited < Some(STUCK_AFTER) {
            return None;
        }
        Some(if backlog_for > Some(LONG_SILENCE) { SHORT_SILENCE } else { LONG_SILENCE })
    }

    /// Whether a request that has waited this long for memory must leave its place to the queue.
    pub fn needs_place_after(&self, waited: Duration) -> bool {
        waited >= LONG_SILENCE && self.tolerated_silence().is_some()
    }

    pub fn note_idle_closed(&self, node: &Node) {
        node.metrics.count(Counter::SilentClosed);
        lock(&self.crowding).last_idle_closed = Some(Instant::now());
    }

    /// Notes that connections are near their limit, and warns when such a period begins.
    pub fn note_near_limit(&self, node: &Node, are_most_silent: impl FnOnce() -> bool) {
        let incident = "client connections have reached their limit in the last minute";
        node.note_incident(ProblemKind::ConnectionLimit, incident);

        let previous = lock(&self.crowding).last_near_limit.replace(Instant::now());
        if previous.is_none_or(|time| time.elapsed() >= QUIET_PERIOD) {
            warn(node, are_most_silent());
        }
    }
}

impl Place {
    pub fn admit(&mut self, node: &Node) -> Result<(), Pause> {
        let admit = || node.memory.connections.admit();
        self.admitted = Some(self.queue.acquire_in_turn(&mut self.ticket, 1, admit)?);
        Ok(())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.admitted = None;
        self.queue.note_release();
    }
}

fn warn(node: &Node, are_most_silent: bool) {
    let connections = &node.memory.connections;
    let cause = if are_most_silent {
        "most are silent, so the application leaks them or keeps too large a pool"
    } else {
        "most are new, so the application sends a burst of requests or leaks them quickly"
    };
    let remedy = if connections.is_limited_by_descriptors() {
        "the limit on open files"
    } else if node.config.max_connections.is_some() {
        "MAX_CONNECTIONS"
    } else {
        "the container's memory limit, or set MAX_CONNECTIONS"
    };

    node.metrics.count(Counter::ConnectionLimitReached);
    log::warn!(
        "client connections are at their limit of {}: {cause}; \
         further ones are served in turn; to allow more, raise {remedy}",
        connections.limit()
    );
}
