//! A watch is a request's subscription to an event. Long polls (blocking queries) and feeds watch
//! for changes, and a write with `replicas` watches for confirmations from peers.
//!
//! Until it is dropped, a watch for changes is registered with the store, and a watch for
//! confirmations with the node. The store or the node wakes the request's session, which then
//! checks whether the wait is over.

use crate::core::gossip::Replication;
use crate::core::store::{Sleeper, Topic, WakeAt};
use crate::node::memory::BlockedPermit;
use crate::node::{Node, SessionId};
use crate::sys::sync::{Counted, lock};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a write checks its replicas without being woken. Time alone can make a pod count as
/// having left, and the write then stops waiting for that pod.
const REPLICAS_INTERVAL: Duration = Duration::from_secs(1);

pub struct Watch {
    node: Arc<Node>,
    session: SessionId,
    watched: Watched,
    /// When the request goes on even without an event.
    until: Instant,
    /// `None` once the client has closed its side.
    permit: Option<BlockedPermit>,
    abandoned: Option<Counted>,
}

pub enum Watched {
    Changes(Topic),
    Replicas(Replication),
}

impl Watch {
    pub fn begin(
        node: &Arc<Node>,
        session: SessionId,
        watched: Watched,
        permit: BlockedPermit,
        wait_ms: u64,
    ) -> Box<Self> {
        match &watched {
            Watched::Changes(topic) => node.shared_store.lock().changes.subscribe(topic),
            Watched::Replicas(replication) => lock(&node.blocked_writes).add(session, *replication),
        }

        Box::new(Self {
            node: node.clone(),
            session,
            watched,
            until: Instant::now() + Duration::from_millis(wait_ms),
            permit: Some(permit),
            abandoned: None,
        })
    }

    /// Asks the store for one wake-up. The request has read it when it had counted `seen` changes.
    pub fn sleep(&self, seen: u64, wake_at: WakeAt) {
        if let Watched::Changes(topic) = &self.watched {
            let sleeper = Sleeper { id: self.session.into(), seen, wake_at };
            self.node.shared_store.lock().changes.put_to_sleep(topic, sleeper);
        }
    }

    /// Goes on to wait for other confirmations, until the same time. Returns whether they differ.
    pub fn switch_to(&mut self, replication: Replication) -> bool {
        if matches!(self.watched, Watched::Replicas(old) if old == replication) {
            return false;
        }

        self.watched = Watched::Replicas(replication);
        let mut blocked_writes = lock(&self.node.blocked_writes);
        blocked_writes.remove(self.session);
        blocked_writes.add(self.session, replication);
        true
    }

    /// When the session has to run even if nobody wakes it.
    pub fn due_at(&self) -> Instant {
        match self.watched {
            Watched::Changes(_) => self.until,
            Watched::Replicas(_) => self.until.min(Instant::now() + REPLICAS_INTERVAL),
        }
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
        self.abandoned.get_or_insert_with(|| self.node.memory.connections.count_abandoned());
    }

    pub fn is_abandoned(&self) -> bool {
        self.abandoned.is_some()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Self { node, session, .. } = self;
        match &self.watched {
            Watched::Changes(topic) => {
                node.shared_store.lock().changes.unsubscribe(topic, (*session).into());
            }
            Watched::Replicas(_) => lock(&node.blocked_writes).remove(*session),
        }
    }
}
