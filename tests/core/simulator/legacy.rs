//! Nodes of an older release. Today's core plays them, and the simulator strips from their messages
//! whatever that release does not know.

use super::session::Side;
use super::{BEGIN_MS, Simulator};
use gossip_sidecar::internals::core::store::Entry;
use gossip_sidecar::internals::core::wire::{Extension, Message};

/// The latest protocol version of today's release.
const CURRENT_VERSION: u64 = 2;

impl Simulator {
    /// With mixed versions every other node is old, and each restart changes a node's release.
    pub(super) fn is_legacy(&self, node: usize) -> bool {
        self.settings.mixed_versions && (node + self.nodes[node].incarnation as usize) % 2 == 1
    }

    /// The latest protocol version that a node speaks.
    pub(super) fn latest_version(&self, node: usize) -> u64 {
        if self.is_legacy(node) { self.settings.legacy_version } else { CURRENT_VERSION }
    }

    /// What is left of a message in this session. Older nodes neither send nor read *attributes*:
    /// the lines that say more about a record, such as that it is ephemeral.
    pub(super) fn downgrade(&self, id: u64, message: Message) -> Option<Message> {
        let nodes = [Side::Initiator, Side::Responder].map(|side| self.node_of(id, side));
        let has_legacy_side = nodes.into_iter().flatten().any(|node| self.is_legacy(node));
        if !has_legacy_side {
            return Some(message);
        }

        match message {
            Message::Seen(seen) if seen.is_empty() => None,
            // `keeps` has two uses. So large a number is not a tombstone TTL but an attribute: the
            // time at which a deleted value would have expired.
            Message::Keeps(ms) if ms > BEGIN_MS / 2 => None,
            // The initiator's sign that it keeps expiry watermarks.
            Message::Keeps(0) => None,
            Message::Peers(_) => None,
            Message::Extension(Extension::Push(_) | Extension::Name(_)) => Some(message),
            Message::Extension(_) => None,
            Message::Record(entry) => Some(Message::Record(without_attributes(&entry))),
            _ => Some(message),
        }
    }
}

pub(super) fn without_attributes(entry: &Entry) -> Entry {
    match entry.value() {
        Some(value) => Entry::new(entry.key(), entry.version, value, entry.value_expiry()),
        None => Entry::tombstone(entry.key(), entry.version),
    }
}
