//! A DELETE with `replicas`, which must also remove a key that has not reached this node yet.
//!
//! A load balancer may send a PUT to one pod, and the DELETE that follows to another. A tombstone
//! for each absent key would cure that, but the map has room for only a few of those. So the node
//! fetches the replicas' entries, and deletes a key once the key has arrived. The request has
//! succeeded when enough replicas
//!
//! - have given us all their entries, in calls that began after the request, if a key is missing;
//! - and hold our tombstones of the keys, if there are any.

use super::confirmations::{ReplicaCount, Replication};
use super::member::SyncPoint;
use super::members::Members;
use crate::core::store::{Observer, Put, Store, WallTime};

/// A DELETE with `replicas` and without preconditions, from its arrival until its response.
pub struct Deletion {
    wanted: ReplicaCount,
    /// For each named key, whether the request has yet to find a value. A key is deleted only once,
    /// so that a write which follows the deletion survives.
    is_missing: Vec<bool>,
    deleted: usize,
    /// Whether the node was degraded or full, so that a missing key may well exist elsewhere.
    may_lack_keys: bool,
    /// The number of the first call to begin after the request.
    first_call: u64,
    /// The revision that the replicas must hold; 0 while no named key has had an entry here.
    revision: u64,
    /// A hash of the missing keys' entries as of `revision`; 0 if there are none.
    tombstones_hash: u64,
}

impl Deletion {
    pub fn new(keys: &[String], wanted: ReplicaCount, members: &Members, has_map: bool) -> Self {
        Self {
            wanted,
            is_missing: vec![true; keys.len()],
            deleted: 0,
            may_lack_keys: !has_map,
            first_call: members.next_call(),
            revision: 0,
            tombstones_hash: 0,
        }
    }

    /// Deletes those of the request's `keys` that have arrived, or none of them. Returns whether
    /// the request has succeeded. If not, call this again once [`Self::replication`] is complete.
    pub fn advance(
        &mut self,
        keys: &[String],
        store: &mut Store,
        members: &Members,
        wall: WallTime,
        uptime_ms: u64,
        observer: Observer<'_>,
    ) -> Result<bool, Put> {
        debug_assert_eq!(keys.len(), self.is_missing.len(), "the keys are those of the request");

        if self.missing() > 0 {
            self.delete_arrived(keys, store, wall, observer)?;
            self.follow_tombstones(keys, store);
            self.may_lack_keys |= store.is_full();
        }
        Ok(self.replication().is_complete(members, uptime_ms))
    }

    fn delete_arrived(
        &mut self,
        keys: &[String],
        store: &mut Store,
        wall: WallTime,
        observer: Observer<'_>,
    ) -> Result<(), Put> {
        let has_arrived =
            |&index: &usize| self.is_missing[index] && store.has_stored_value(&keys[index], wall);
        let arrived: Vec<usize> = (0..keys.len()).filter(has_arrived).collect();

        let arrived_keys: Vec<&String> = arrived.iter().map(|&index| &keys[index]).collect();
        self.deleted += store.delete_all(&arrived_keys, wall, observer)?;

        for index in arrived {
            self.is_missing[index] = false;
            self.revision = store.revision();
        }
        Ok(())
    }

    /// A key may be missing because an earlier deletion has removed it here, and not yet at the
    /// replicas. They must then confirm that deletion as if it were ours.
    fn follow_tombstones(&mut self, keys: &[String], store: &Store) {
        let missing_keys = keys.iter().zip(&self.is_missing).filter(|(_, is_missing)| **is_missing);
        let tombstones = missing_keys.filter_map(|(key, _)| store.entry(key));
        let hash = tombstones.map(|entry| entry.item().fingerprint()).fold(0, u64::wrapping_add);

        // Writes to other keys must not raise the revision, or a busy map would never be confirmed.
        if hash != self.tombstones_hash {
            self.tombstones_hash = hash;
            self.revision = store.revision();
        }
    }

    /// What the request waits for.
    pub fn replication(&self) -> Replication {
        // A tombstone beats every earlier write of its key, so a deleted key needs no fetch.
        let call = if self.missing() > 0 { self.first_call } else { 0 };
        let sync_point = SyncPoint { call, revision: self.revision };
        let needs_peer = self.missing() > 0 && self.may_lack_keys;
        Replication { wanted: self.wanted, sync_point, needs_peer }
    }

    /// How many keys the request has deleted.
    pub fn deleted(&self) -> usize {
        self.deleted
    }

    /// How many of the named keys have had no value here so far.
    pub fn missing(&self) -> usize {
        self.is_missing.iter().filter(|is_missing| **is_missing).count()
    }
}
