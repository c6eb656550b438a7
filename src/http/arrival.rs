//! Tells whether the keys of a request have arrived on a node that is still starting.
//!
//! Until a node has caught up with its peers, an absent key may just not have arrived yet. Requests
//! that depend on such a key are answered with "starting", and not as if the key did not exist.

use crate::node::{LockedStore, Node, wall_ms};

pub struct StoreForKeys<'a> {
    pub store: LockedStore<'a>,
    /// Whether one of the keys may be absent or out of date only because the node is starting.
    pub may_lack_key: bool,
}

/// Locks the store for a request that depends on `keys`.
pub fn lock_for_keys<'a>(node: &'a Node, keys: &[String]) -> StoreForKeys<'a> {
    // Asked before the keys are looked up. In the other order a key could arrive, and make the node
    // ready, between the two checks.
    if !node.may_lack_keys() {
        return StoreForKeys { store: node.store(), may_lack_key: false };
    }

    // A key that was restored from the snapshot may have been deleted by peers since. While the
    // node hides restored keys for that reason, a key has arrived only if this node has written it.
    let needs_own_write = node.lifecycle().hides_restored_keys();
    let store = node.store();
    let is_own = |key| store.entry(key).is_some_and(|entry| entry.version.node() == store.node());
    let has_arrived =
        |key| store.has_stored_value(key, wall_ms()) && (!needs_own_write || is_own(key));

    let may_lack_key = keys.iter().any(|key| !has_arrived(key));
    StoreForKeys { store, may_lack_key }
}
