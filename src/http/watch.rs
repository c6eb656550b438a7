//! What a blocking query, a feed or a write with `replicas` waits for.
//!
//! After a change, a worker checks all its watches under one lock of the store, and runs the
//! requests that the change concerns.

use crate::api::ReplicaCount;
use crate::core::store::{Scope, Store};
use crate::node::{Counted, Node};
use crate::sys::sync::Permit;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

pub struct Watch {
    pub watched: Watched,
    /// The state after which events count. It moves past changes that do not concern the request.
    pub seen: Observed,
    /// When the request goes on even without an event.
    pub until: Instant,
    /// `None` once the client has closed its side.
    permits: Option<Permits>,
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
#[derive(Clone, Copy, Default)]
pub struct Observed {
    /// How many changes the store had counted.
    pub changes: u64,
    pub finding: Finding,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum Finding {
    #[default]
    Nothing,
    /// The node had yet to catch up with its peers, and so might lack keys.
    Starting,
    /// The client's copy was current.
    Current,
    /// A feed has not looked yet, but collects changes for its next write.
    Collecting,
}

/// A watch's share of the limits on blocked requests, which are also what the metrics count.
enum Permits {
    Request { blocked: Permit, _client: Counted },
    Feed { blocked: Permit, _feed: Permit },
}

impl Watch {
    /// `None` if too many requests wait already. The request holds `operation_bytes` meanwhile.
    pub fn begin(
        node: &Node,
        watched: Watched,
        operation_bytes: usize,
        until: Instant,
    ) -> Option<Self> {
        let memory = &node.memory;
        let blocked = memory.admit_blocked(operation_bytes)?;
        let permits = match watched {
            Watched::Feed(_) => Permits::Feed { blocked, _feed: memory.admit_feed()? },
            _ => Permits::Request { blocked, _client: Counted::add_to(&memory.waiting_clients) },
        };

        let mut _blocked_write = None;
        if let Watched::Replicas { revision, .. } = watched {
            _blocked_write = Some(Counted::add_to(&node.blocked_writes));
            node.awaited_revision.fetch_max(revision, Relaxed);
        }
        Some(Self {
            watched,
            seen: Observed::default(),
            until,
            permits: Some(permits),
            _blocked_write,
        })
    }

    /// Gives the permits to others, since the client has closed its side. The watch goes on, because
    /// TCP cannot tell a client that has left from one that still expects a response, as `nc` does.
    /// Only a request that holds much memory keeps paying for it.
    pub fn note_client_closed(&mut self) {
        self.permits.take_if(|permits| {
            let (Permits::Request { blocked, .. } | Permits::Feed { blocked, .. }) = permits;
            blocked.count() == 1
        });
    }

    /// Returns whether what is watched may have happened. If not, the changes so far count as seen.
    pub fn check(&mut self, node: &Node, store: &Store, is_starting: bool) -> bool {
        let is_concerned = match self.seen.finding {
            Finding::Collecting => return !store.changes.has_headroom(self.seen.changes),
            Finding::Starting if !is_starting => true,
            _ => self.is_concerned(node, store),
        };

        if !is_concerned {
            self.seen.changes = store.changes.count();
        }
        is_concerned
    }

    fn is_concerned(&self, node: &Node, store: &Store) -> bool {
        match (&self.watched, store.changes.since(self.seen.changes)) {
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
