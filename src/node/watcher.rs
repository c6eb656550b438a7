//! One watcher: a request or feed whose thread is parked until something happens.

use super::state::Node;
use crate::api::Replicas;
use crate::core::store::{Scope, Store};
use crate::sys::listeners::peek;
use crate::sys::sync::Permit;
use socket2::Socket;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;

pub struct Watcher {
    pub thread: Thread,
    pub client: Arc<Socket>,
    pub watched: Watched,
    /// The state after which events count. It moves past changes that do not concern this watcher.
    pub seen: Observed,
    /// Set once, by whichever thread ends the wait. The parked thread holds a clone.
    pub end: Arc<OnceLock<WaitEnd>>,
    /// Whether the client was found to have closed its side of the connection.
    pub is_abandoned: bool,
    pub permits: WaitPermits,
}

/// What a watcher waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Watched {
    /// A change of this key.
    Key(String),
    /// A change of any key with this prefix.
    Prefix(String),
    /// A change in the scope of a feed, or the start of the drain.
    Feed(Scope),
    /// Enough peers confirming this revision.
    Replicas { replicas: Replicas, revision: u64 },
}

/// The state that a request saw before it began to wait. Only later events end the wait.
#[derive(Clone, Copy, Default)]
pub struct Observed {
    /// How many changes the store had counted.
    pub changes: u64,
    /// Whether the node had yet to catch up with its peers, and so might lack keys.
    pub was_starting: bool,
}

/// The memory permits of a watcher. They are shared so that another thread can take them back
/// while the watcher's own thread is parked.
pub type WaitPermits = Arc<Mutex<Vec<Permit>>>;

#[derive(Clone, Copy)]
pub enum WaitEnd {
    /// The request should look at the store again. `changes` is the store's count of changes when
    /// the watcher was last found unconcerned.
    Resumed { changes: u64 },
    /// The client has left, and the permits were taken back.
    Abandoned,
}

impl Watcher {
    /// Whether what the watcher waits for may have happened.
    pub fn is_concerned(&self, node: &Node, store: &Store, is_starting: bool) -> bool {
        let has_caught_up = self.seen.was_starting && !is_starting;
        if has_caught_up {
            return true;
        }

        if let Watched::Replicas { replicas, revision } = &self.watched {
            return node.is_replicated(replicas.wanted, *revision);
        }
        if self.is_feed() && store.is_draining() {
            return true;
        }

        // If the change log no longer reaches back far enough, any key may have changed.
        let Some(mut changes) = store.changes.since(self.seen.changes) else { return true };
        changes.any(|change| match &self.watched {
            Watched::Key(key) => *change.key == **key,
            Watched::Prefix(prefix) => change.key.starts_with(prefix.as_str()),
            Watched::Feed(scope) => scope.includes(change),
            Watched::Replicas { .. } => false,
        })
    }

    /// The end of the wait for a watcher whose client may still expect a response.
    pub fn resumed(&self) -> WaitEnd {
        WaitEnd::Resumed { changes: self.seen.changes }
    }

    /// The revision that peers have to confirm, if the watcher is a write.
    pub fn awaited_revision(&self) -> Option<u64> {
        match self.watched {
            Watched::Replicas { revision, .. } => Some(revision),
            _ => None,
        }
    }

    pub fn is_write(&self) -> bool {
        self.awaited_revision().is_some()
    }

    pub fn is_feed(&self) -> bool {
        matches!(self.watched, Watched::Feed(_))
    }

    /// Whether the client has closed its side of the connection. This costs a system call.
    pub fn has_client_closed(&self) -> bool {
        match peek(&self.client) {
            Ok(bytes) => bytes == 0,
            Err(error) => error.kind() != ErrorKind::WouldBlock,
        }
    }
}
