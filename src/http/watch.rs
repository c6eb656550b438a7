//! What a blocking query, a feed or a write with `replicas` waits for.
//!
//! After a change, a worker checks all its watches under one lock of the store, and runs the
//! requests that the change concerns.

use crate::api::ReplicaCount;
use crate::core::store::{Scope, Store};
use crate::node::memory::BlockedPermit;
use crate::node::{Counted, Node};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

pub struct Watch {
    watched: Watched,
    /// The store's count of changes after which events count. It moves past changes that do not
    /// concern the request.
    seen: u64,
    last_read: LastRead,
    /// When the request goes on even without an event.
    until: Instant,
    /// `None` once the client has closed its side.
    permit: Option<BlockedPermit>,
    /// Keeps the scheduler asking peers for confirmations.
    _blocked_write: Option<Counted>,
}

pub enum Watched {
    /// A change of this key.
    Key(String),
    /// A change of any key with this prefix.
    Prefix(String),
    /// A change in the scope of a feed, or the start of the drain.
    Feed(Scope),
    /// Enough peers confirming this revision.
    Replicas { wanted: ReplicaCount, revision: u64 },
}

/// What a request found when it last looked at the store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LastRead {
    Nothing,
    /// The node had yet to catch up with its peers, and so might lack keys.
    Starting,
    /// The client's copy was current.
    Current,
    /// A feed has not looked yet, but collects changes for its next write.
    Collecting,
}

impl Watch {
    /// `None` if too many requests wait already. The request holds `operation_bytes` meanwhile.
    pub fn begin(
        node: &Node,
        watched: Watched,
        operation_bytes: usize,
        wait_ms: u64,
    ) -> Option<Box<Self>> {
        let permit = match watched {
            Watched::Feed(_) => node.memory.admit_feed(operation_bytes)?,
            _ => node.memory.admit_blocked_request(operation_bytes)?,
        };

        let mut _blocked_write = None;
        if let Watched::Replicas { revision, .. } = watched {
            _blocked_write = Some(Counted::add_to(&node.blocked_writes));
            node.awaited_revision.fetch_max(revision, Relaxed);
        }

        Some(Box::new(Self {
            watched,
            seen: 0,
            last_read: LastRead::Nothing,
            until: Instant::now() + Duration::from_millis(wait_ms),
            permit: Some(permit),
            _blocked_write,
        }))
    }

    /// Records what the request found when the store had counted `changes`. Only later ones count.
    pub fn note_read(&mut self, found: LastRead, changes: u64) {
        self.last_read = found;
        self.seen = changes;
    }

    /// The count of changes up to which none has concerned the request.
    pub fn seen(&self) -> u64 {
        self.seen
    }

    /// The count of changes up to which the client's copy is known to be current.
    pub fn current_up_to(&self) -> Option<u64> {
        (self.last_read == LastRead::Current).then_some(self.seen)
    }

    pub fn until(&self) -> Instant {
        self.until
    }

    pub fn set_until(&mut self, until: Instant) {
        self.until = until;
    }

    pub fn has_time_left(&self) -> bool {
        Instant::now() < self.until
    }

    /// Gives the permit to others, since the client has closed its side. The watch goes on, because
    /// TCP cannot tell a client that has left from one that still expects a response, as `nc` does.
    /// Only a request that holds much memory keeps paying for it.
    pub fn note_client_closed(&mut self) {
        self.permit.take_if(|permit| !permit.is_for_much_memory());
    }

    /// Returns whether what is watched may have happened. If not, the changes so far count as seen.
    pub fn check(&mut self, node: &Node, store: &Store, is_starting: bool) -> bool {
        let is_concerned = match self.last_read {
            LastRead::Collecting => return !store.changes.has_headroom(self.seen),
            LastRead::Starting if !is_starting => true,
            _ => self.is_concerned(node, store),
        };

        if !is_concerned {
            self.seen = store.changes.count();
        }
        is_concerned
    }

    fn is_concerned(&self, node: &Node, store: &Store) -> bool {
        match (&self.watched, store.changes.since(self.seen)) {
            (Watched::Replicas { wanted, revision }, _) => node.is_replicated(*wanted, *revision),
            // The log no longer reaches back far enough, so any key may have changed.
            (_, None) => true,
            (Watched::Key(key), Some(mut changes)) => changes.any(|change| *change.key == **key),
            (Watched::Prefix(prefix), Some(mut changes)) => {
                changes.any(|change| change.key.starts_with(prefix.as_str()))
            }
            (Watched::Feed(scope), Some(mut changes)) => {
                store.is_draining() || changes.any(|change| scope.includes(change))
            }
        }
    }
}
