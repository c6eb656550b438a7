//! The `cut` and `seen` lines, which keep an isolated node from bringing deleted keys back.
//!
//! A node is *isolated* if it has been out of touch for so long that its peers may have purged the
//! tombstones of keys which it still holds. The node then sends `cut`. The peer answers with
//! `seen`, its version vector: the revision up to which it has had all changes of each process. If
//! the vector proves that the peer once had a value which it now lacks, the value was deleted.
//!
//! The proof may also go through a *witness*: a third process that has acknowledged our entries
//! with a *receipt*, and all of whose entries the peer has received since.

use super::identity::{Identity, Role};
use super::turn::Turn;
use crate::core::store::{Entry, EntryState, MAX_RECEIPTS, MAX_SEEN, NodeRevision, Store, Version};
use crate::core::wire::{Dialect, Message, write_seen};

/// What the peer has told us of the revisions that it has seen.
#[derive(Default)]
pub(super) struct Evidence {
    /// The revision at which the peer has seen our store.
    saw_us_at: Option<u64>,
    /// The other processes that the peer has seen, each with the revision.
    saw_others_at: Vec<NodeRevision>,
    /// The witnesses, each with the revision at which the peer has seen it. Each witness had
    /// confirmed entries of ours by that revision.
    saw_witnesses_at: Vec<NodeRevision>,
}

pub(super) fn say_if_isolated(identity: &Identity, store: &Store, turn: &mut Turn) {
    if !identity.is_isolated {
        return;
    }

    // A former process of this pod or a witness can complete the proof.
    if let Some(former) = identity.former_ids.first() {
        Dialect::write_request_for_all_seen(turn.buffer(), former.node);
    } else if !store.proof.receipts.all().is_empty() {
        Dialect::write_request_for_all_seen(turn.buffer(), store.node());
    }
    turn.say(Message::Isolated(store.node()));
}

/// Tells an isolated peer how far we have seen `node`. A responder adds all other processes
/// unasked, since the peer adopts their revisions from a node that it has called.
pub(super) fn answer_isolated(role: Role, store: &Store, turn: &mut Turn, node: u32) {
    let mut seen = store.seen_for_peer();
    if role == Role::Initiator {
        seen.retain(|item| item.node == node);
    }
    write_seen(turn.buffer(), &seen);
}

/// Adds what [`answer_isolated`] has left out.
pub(super) fn answer_request_for_all_seen(role: Role, store: &Store, turn: &mut Turn) {
    if role == Role::Initiator {
        write_seen(turn.buffer(), &store.seen_for_peer());
    }
}

impl Evidence {
    pub fn hear_seen(&mut self, identity: &Identity, store: &Store, seen: &[NodeRevision]) {
        for &item in seen {
            // Our store continues that of a former process, but only up to the revision that was
            // saved. Beyond that revision the two stores have counted different changes.
            let former = identity.former_ids.iter().find(|former| former.node == item.node);
            if let Some(saved) = former {
                self.note_peer_saw_us_at(item.revision.min(saved.revision));
            }

            let is_witness = store.proof.receipts.implied_by(item).is_some();
            if is_witness && self.saw_witnesses_at.len() < MAX_RECEIPTS {
                self.saw_witnesses_at.push(item);
            }

            if item.node == store.node() {
                // A revision that we have not reached is from before this process was reverted.
                if item.revision <= store.revision() {
                    self.note_peer_saw_us_at(item.revision);
                }
            } else if identity.trusts_peer() && self.saw_others_at.len() < MAX_SEEN {
                self.saw_others_at.push(item);
            }
        }
    }

    /// The other processes that a trusted peer has seen, each with the revision.
    pub fn others_seen_by_peer(&self) -> &[NodeRevision] {
        &self.saw_others_at
    }

    /// Whether an entry that the peer lacks is a value that was deleted while we were isolated.
    pub fn was_deleted_at_peer(&self, identity: &Identity, store: &Store, entry: &Entry) -> bool {
        let was_confirmed = Some(entry.version) <= identity.confirmed_up_to;
        let may_be_dropped = entry.state() == EntryState::Lasting && was_confirmed;
        identity.is_isolated && may_be_dropped && self.peer_once_had(store, entry.version)
    }

    /// Whether the peer provably had our entry with this version, from us or through a witness.
    fn peer_once_had(&self, store: &Store, version: Version) -> bool {
        let we_had_it_at = |revision| store.proof.checkpoints.existed_at(revision, version);
        let witness_had_it = |&witness: &NodeRevision| {
            store.proof.receipts.implied_by(witness).is_some_and(|receipt| receipt.covers(version))
        };

        self.saw_us_at.is_some_and(we_had_it_at) || self.saw_witnesses_at.iter().any(witness_had_it)
    }

    fn note_peer_saw_us_at(&mut self, revision: u64) {
        self.saw_us_at = self.saw_us_at.max(Some(revision));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Limits;

    #[test]
    fn a_node_that_was_not_isolated_drops_nothing_whatever_a_peer_says() {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
        let mut store = Store::new(1, 1, limits);
        let _ = store.put("key", vec![1], None, 1_000);
        let revision = store.set_checkpoint();
        let entry = store.entry("key").expect("it was just written");
        let confirmed_up_to = Some(entry.version);

        for is_isolated in [true, false] {
            let identity = Identity { is_isolated, confirmed_up_to, ..Identity::default() };
            let mut evidence = Evidence::default();
            assert!(
                !evidence.was_deleted_at_peer(&identity, &store, entry),
                "it may never have had it"
            );

            evidence.saw_us_at = Some(revision);
            assert_eq!(evidence.was_deleted_at_peer(&identity, &store, entry), is_isolated);
        }
    }
}
