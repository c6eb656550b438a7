//! The `cut`, `seen` and `?marks` lines, which keep an isolated node from bringing deleted keys
//! back.
//!
//! A node is *isolated* if it has been out of touch for so long that its peers may have purged the
//! tombstones of keys which it still holds. The node then sends `cut`. The peer answers with its
//! evidence: its version vector in `seen` lines, and its expiry watermarks. From those,
//! [`SeenVersions`] tells which of the values that the peer lacks were deleted.

use super::params::{ExchangeParams, Side};
use super::turn::Turn;
use crate::core::store::{
    Entry, ExpiryWatermarks, MAX_RECEIPTS, MAX_VECTOR_ITEMS, SeenVersions, Store, VectorItem,
};
use crate::core::wire::{Message, write_seen};

/// Room for our process, its predecessors and the givers of our receipts, even if some come twice.
const MAX_ITEMS_ABOUT_US: usize = 4 * MAX_RECEIPTS;

/// What the peer has told us of the revisions that it has seen.
#[derive(Default)]
pub(super) struct Evidence {
    /// The items that name this process, a predecessor, or a peer that has given us a receipt.
    about_us: Vec<VectorItem>,
    /// The other processes that a trusted peer has seen.
    about_others: Vec<VectorItem>,
    /// `None` until the peer has said `?marks` in this exchange.
    peer_watermarks: Option<ExpiryWatermarks>,
}

pub(super) fn say_if_isolated(params: &ExchangeParams, store: &Store, turn: &mut Turn) {
    if !params.is_isolated {
        return;
    }

    // The proof may rest on a former process of this pod, or on a peer that has given us a receipt.
    // A further `cut` line asks how far the peer has seen all of them.
    if let Some(former) = params.former_ids.first() {
        turn.say(Message::Isolated(former.node));
    } else if !store.proof.receipts.all().is_empty() {
        turn.say(Message::Isolated(store.node()));
    }
    turn.say(Message::Isolated(store.node()));
}

/// Tells an isolated peer how far we have seen `node`. A responder adds all other processes
/// unasked, since the peer adopts their revisions from a node that it has called.
pub(super) fn answer_isolated(side: Side, store: &Store, turn: &mut Turn, node: u32) {
    let mut seen = store.vector_for_peer();
    if side == Side::Initiator {
        seen.retain(|item| item.node == node);
    }
    write_seen(turn.buffer(), &seen);
}

/// Adds what [`answer_isolated`] has left out.
pub(super) fn answer_request_for_whole_vector(side: Side, store: &Store, turn: &mut Turn) {
    if side == Side::Initiator {
        write_seen(turn.buffer(), &store.vector_for_peer());
    }
}

impl Evidence {
    pub fn hear_seen(&mut self, params: &ExchangeParams, store: &Store, seen: &[VectorItem]) {
        for &item in seen {
            let is_this_process = item.node == store.node();
            let is_about_us = if is_this_process {
                // A revision that we have not reached is from before this process was reverted.
                item.revision <= store.revision()
            } else {
                last_revision_of(params, store, item.node).is_some()
                    || store.proof.receipts.implied_by(item.process()).is_some()
            };

            if is_about_us && self.about_us.len() < MAX_ITEMS_ABOUT_US {
                self.about_us.push(item);
            }
            if !is_this_process
                && params.trusts_peer()
                && self.about_others.len() < MAX_VECTOR_ITEMS
            {
                self.about_others.push(item);
            }
        }
    }

    pub fn hear_watermarks(&mut self, watermarks: &ExpiryWatermarks) {
        self.peer_watermarks.get_or_insert_default().merge(watermarks);
    }

    /// The other processes that a trusted peer has seen.
    pub fn others_seen_by_peer(&self) -> &[VectorItem] {
        &self.about_others
    }

    /// Whether an entry that the peer lacks is a value that was deleted while we were isolated.
    pub fn was_deleted_at_peer(
        &self,
        params: &ExchangeParams,
        store: &Store,
        entry: &Entry,
    ) -> bool {
        let was_confirmed = Some(entry.version) <= params.confirmed_up_to;
        if !params.is_isolated || !was_confirmed || entry.is_tombstone() {
            return false;
        }

        let proof = &store.proof;
        let seen = SeenVersions::new(&self.about_us, &proof.checkpoints, &proof.receipts, |node| {
            last_revision_of(params, store, node)
        });
        seen.proves_deletion(entry, &proof.watermarks, self.peer_watermarks.as_ref())
    }
}

/// The last revision of this process, or of a former one whose store this process continues.
fn last_revision_of(params: &ExchangeParams, store: &Store, node: u32) -> Option<u64> {
    if node == store.node() {
        return Some(store.revision());
    }
    params.former_ids.iter().find(|former| former.node == node).map(|former| former.revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::{Limits, WallTime};

    #[test]
    fn a_node_that_was_not_isolated_drops_nothing_whatever_a_peer_says() {
        let limits = Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 };
        let mut store = Store::new(1, 1, limits);
        let _ = store.put("key", vec![1], None, WallTime::from_unix_ms(1_000));
        let revision = store.set_checkpoint();
        let entry = store.entry("key").expect("it was just written");
        let confirmed_up_to = Some(entry.version);

        for is_isolated in [true, false] {
            let params =
                ExchangeParams { is_isolated, confirmed_up_to, ..ExchangeParams::default() };
            let mut evidence = Evidence::default();
            assert!(
                !evidence.was_deleted_at_peer(&params, &store, entry),
                "it may never have had it"
            );

            evidence.about_us.push(VectorItem { node: 1, revision, has_watermarks: false });
            assert_eq!(evidence.was_deleted_at_peer(&params, &store, entry), is_isolated);
        }
    }
}
