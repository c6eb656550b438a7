//! What the peer has said during an exchange, kept until we answer or the exchange ends.
//!
//! A *revision* counts the changes of a store. A node has *seen* a process at some revision if it
//! has had all of that process's changes up to that revision. A value is *ephemeral* if it expires
//! and no older version outlives it, so that it needs no lasting tombstone.

use crate::core::store::{Entry, NodeRevision};
use crate::core::wire::USUAL_TOMBSTONE_TTL_MS;
use std::net::IpAddr;

/// What the peer has said about itself, and asked of us.
#[derive(Default)]
pub(super) struct Claims {
    /// The peer's process id. An initiator knows only the id that it last met at this address.
    pub node: Option<u32>,
    /// The name of the peer's pod.
    pub name: Option<Box<str>>,
    /// The peer's free bytes, if it is full. We deduct the new keys that we send.
    pub room: Option<u64>,
    /// The TTL in the latest `keeps` line.
    pub stated_tombstone_ttl_ms: Option<u64>,
    /// The time in a `?legacy` line, until which the peer ages tombstones as older releases do.
    pub legacy_until_ms: Option<u64>,
    /// Whether the peer has said `?news` in this exchange.
    pub offers_news: bool,
    pub introductions: Introductions,
    /// What the preceding lines have said about the next record.
    pub ephemeral_mark: Option<EphemeralMark>,

    /// The peer's revision when the exchange began.
    pub revision: Option<u64>,
    /// The peer's revision when the exchange ended. Older releases do not send it.
    pub final_revision: Option<u64>,
    /// The revision at which the peer has seen our store.
    pub saw_us_at: Option<u64>,
    /// The other processes that the peer has seen, each with the revision.
    pub saw_others_at: Vec<NodeRevision>,
    /// The [witnesses](super::isolation): each had confirmed entries of ours, and the peer has
    /// seen it since. With the witness's revision at that time.
    pub saw_witnesses_at: Vec<NodeRevision>,
    pub seen_requested: SeenRequested,
}

impl Claims {
    pub fn tombstone_ttl_ms(&self) -> u64 {
        self.stated_tombstone_ttl_ms.unwrap_or(USUAL_TOMBSTONE_TTL_MS)
    }
}

/// The `peers` lines, by which an initiator learns the addresses of other pods.
#[derive(Default)]
pub(super) enum Introductions {
    /// Nothing is left to answer, and nothing was received.
    #[default]
    None,
    /// The initiator has asked us for addresses, and we have not answered yet.
    Requested,
    /// The responder has answered our request.
    Received(Vec<IpAddr>),
}

/// How much of what we have seen an isolated peer has requested. Each `cut` line is such a request,
/// and is answered at once with `seen` lines.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum SeenRequested {
    #[default]
    Nothing,
    /// Only the revision of the process that the peer has named.
    OneProcess,
    All,
}

/// How protocol version 1, which has no `?ephemeral` line, marks the next record as ephemeral.
#[derive(Clone, Copy)]
pub(super) enum EphemeralMark {
    /// An empty `seen` line.
    Plain,
    /// An empty `seen` line and a `keeps` line: the record deletes an ephemeral value that would
    /// have expired at this time.
    WithExpiry(u64),
}

impl EphemeralMark {
    pub fn apply_to(self, record: Entry) -> Entry {
        match self {
            Self::WithExpiry(ms) if record.is_tombstone() => {
                record.to_tombstone_from(ms).with_ephemeral(true)
            }
            _ => record.with_ephemeral(true),
        }
    }
}
