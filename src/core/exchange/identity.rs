//! What a node brings to an exchange besides its store.

use crate::core::store::{Entry, Store, Version};

/// How a node presents itself in an exchange.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The protocol version: a responder's latest, or the one in which an initiator opens.
    pub version: u64,
    /// The name that both sides must share.
    pub cluster: Box<str>,
    /// The pod's name, for the peer's status page.
    pub name: Option<Box<str>>,
    pub age_ms: u64,
    /// See [`LastComplete`](crate::core::store::LastComplete).
    pub is_isolated: bool,
    /// After a start from a snapshot: its earlier processes, newest first, and their last revisions.
    pub former_ids: Vec<(u32, u64)>,
    /// Values up to this version are neither sent nor taken: see [`Recovery`](crate::core::gossip::Recovery).
    pub withholds_up_to: Option<Version>,
    pub tombstone_ttl_ms: u64,
    /// Whether it has caught up with its cluster since it started.
    pub has_map: bool,
    /// Whether the address that it contacts is a member's.
    pub trusts_responder: bool,
    /// Whether it asks that member for the addresses of other pods.
    pub wants_addresses: bool,
    pub news: NewsSupport,
}

impl Identity {
    /// A tombstone brings nothing back. A draining node withholds nothing, since it may hold the last copy.
    pub(super) fn withholds(&self, store: &Store, entry: &Entry) -> bool {
        let is_old = Some(entry.version) <= self.withholds_up_to;
        is_old && !entry.is_tombstone() && !store.is_draining()
    }

    /// Whether a record is not taken yet. An old value would make our values from its time on look new,
    /// and void the proof for them all. But nobody keeps a draining sender waiting for that.
    pub fn puts_off(&self, store: &Store, record: &Entry, is_sender_draining: bool) -> bool {
        let is_too_early = self.withholds(store, record) && !is_sender_draining;
        let is_too_late = store.is_closed_to_peers() && !record.is_tombstone();
        let is_newer =
            || store.entry(record.key()).is_none_or(|ours| ours.version < record.version);
        (is_too_early || is_too_late) && is_newer()
    }
}

/// Whether a connection may carry news between its exchanges.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NewsSupport {
    /// This node acts like a release up to 0.2.0.
    #[default]
    None,
    /// If the peer agrees.
    Offered,
    /// An earlier exchange has agreed on it.
    Agreed,
}
