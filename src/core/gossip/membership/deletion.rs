//! A DELETE with `replicas`, which must also remove a key that has not reached this node yet.
//!
//! A load balancer may send a PUT to one pod, and the DELETE that follows to another. A tombstone
//! alone would not cure that: the map may have no room for it, and the writer's clock may be ahead.
//! So the request takes two steps:
//!
//! 1. While a key is missing, it fetches the replicas' entries, in calls that began after the
//!    request, and deletes the keys that arrive. The others are absent, and get their tombstones
//!    then. Any earlier, a tombstone would keep its key from arriving and being counted.
//! 2. It waits until the replicas hold the tombstones.

use super::confirmations::{ReplicaCount, Replication};
use super::member::SyncPoint;
use super::members::Members;
use crate::core::store::{Observer, Put, Remembrance, Store, WallTime};

/// A DELETE with `replicas` and without preconditions, from its arrival until its response.
pub struct Deletion {
    wanted: ReplicaCount,
    max_key_bytes: usize,
    /// For each named key, whether the request has yet to delete it. A key is deleted only once, so
    /// that a write which follows the deletion survives.
    is_missing: Vec<bool>,
    deleted: usize,
    remembrance: Remembrance,
    /// Whether the node was degraded or full, so that a missing key may well exist elsewhere.
    may_lack_keys: bool,
    /// The number of the first call to begin after the request.
    first_call: u64,
    /// The revision that the replicas must hold; 0 while the request has deleted nothing.
    revision: u64,
}

impl Deletion {
    /// See [`Store::delete_absent`] for `max_key_bytes`.
    pub fn new(
        keys: &[String],
        max_key_bytes: usize,
        wanted: ReplicaCount,
        members: &Members,
        has_map: bool,
    ) -> Self {
        Self {
            wanted,
            max_key_bytes,
            is_missing: vec![true; keys.len()],
            deleted: 0,
            remembrance: Remembrance::default(),
            may_lack_keys: !has_map,
            first_call: members.next_call(),
            revision: 0,
        }
    }

    /// Deletes those of the request's `keys` that have arrived or are known to be absent, or none
    /// of them. Returns whether the request has succeeded. If not, call this again once
    /// [`Self::replication`] is complete.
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
            self.may_lack_keys |= store.is_full();
        }
        if self.missing() > 0 && self.replication().is_complete(members, uptime_ms) {
            self.delete_absent(keys, store, wall, observer);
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

    fn delete_absent(
        &mut self,
        keys: &[String],
        store: &mut Store,
        wall: WallTime,
        observer: Observer<'_>,
    ) {
        let missing = keys.iter().zip(&self.is_missing).filter(|(_, is_missing)| **is_missing);
        let absent_keys: Vec<&String> = missing.map(|(key, _)| key).collect();

        self.remembrance = store.delete_absent(&absent_keys, self.max_key_bytes, wall, observer);
        self.is_missing.fill(false);
        self.revision = store.revision();
    }

    /// What the request waits for.
    pub fn replication(&self) -> Replication {
        // A tombstone beats every earlier write of its key, so a deleted key needs no fetch.
        let call = if self.missing() > 0 { self.first_call } else { 0 };
        let sync_point = SyncPoint { call, revision: self.revision };
        let needs_peer = self.missing() > 0 && self.may_lack_keys;
        Replication { wanted: self.wanted, sync_point, needs_peer }
    }

    /// How many values the request has deleted.
    pub fn deleted(&self) -> usize {
        self.deleted
    }

    /// How many of the named keys the replicas may still bring.
    pub fn missing(&self) -> usize {
        self.is_missing.iter().filter(|is_missing| **is_missing).count()
    }

    pub fn remembrance(&self) -> Remembrance {
        self.remembrance
    }
}
