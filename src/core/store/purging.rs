//! Turns expired values into tombstones, and *purges* tombstones: removes them for good.
//!
//! A tombstone is normally purged when its [countdowns](super::countdown) have ended. It stays
//! longer while the node is [out of touch](super::touch) with its peers.
//!
//! Two kinds of tombstone are kept only as a *precaution*, and leave as soon as a write needs the
//! room: those that have outstayed their TTL in this way, and [ephemeral](super::entry) ones whose
//! value has expired.

use super::countdown::{Countdown, Wait, countdowns};
use super::entry::{Entry, EntryState};
use super::expiry::Queued;
use super::isolation::Checkpoint;
use super::map::Store;

/// The most entries that one call expires or purges: it bounds how long the lock is held.
pub const MAX_PURGED_AT_ONCE: usize = 1_000;

/// For how long after meeting an older release a node counts each tombstone's age from its version,
/// as that release does.
const LEGACY_AGEING_MS: u64 = 60_000;

/// Purging on time.
impl Store {
    /// Turns expired values into tombstones and purges the tombstones that are due, at most
    /// [`MAX_PURGED_AT_ONCE`] together; returns how many.
    pub fn purge_expired(&mut self, wall_ms: u64) -> usize {
        let waits = Wait::that_may_end(self.is_out_of_touch(wall_ms));
        self.purge_due(waits, self.peer_clocks.purge_horizon_ms(wall_ms))
    }

    /// The time until [`Store::purge_expired`] next has work.
    pub fn next_expiry_in_ms(&self, wall_ms: u64) -> Option<u64> {
        let waits = Wait::that_may_end(self.is_out_of_touch(wall_ms));
        let horizon_ms = self.peer_clocks.purge_horizon_ms(wall_ms);

        let next = self.expiry_queue.next_to_end(waits, horizon_ms)?;
        let end_ms = self.expiry_queue.end_ms(next.countdown, horizon_ms);
        Some(end_ms.saturating_sub(horizon_ms))
    }

    /// The values that have expired, but have not been turned into tombstones yet.
    pub(super) fn unpurged_values(&self, wall_ms: u64) -> impl Iterator<Item = &Entry> {
        let expired = self.expiry_queue.expired_values(self.cluster_time_ms(wall_ms));
        expired.flat_map(|(expires_ms, hash)| {
            let state = EntryState::Expiring { expires_ms };
            self.with_hash(hash).filter(move |entry| entry.state() == state)
        })
    }

    /// What an expired value leaves behind.
    ///
    /// Normally all nodes make the same tombstone, so no digest changes. But a node that goes by its
    /// own clock may be early, and a tombstone of the value's version would hide that for good.
    pub(super) fn tombstone_of_expired(&self, value: &Entry, expires_ms: u64) -> Entry {
        let tombstone = value.to_tombstone_from(expires_ms);
        if self.peer_clocks.may_be_fast() { tombstone.into_revocable() } else { tombstone }
    }

    /// Ends a batch of the countdowns that are over by `horizon_ms`; returns how many entries
    /// changed.
    pub(super) fn purge_due(&mut self, waits: &[Wait], horizon_ms: u64) -> usize {
        self.last_purge_horizon_ms = horizon_ms;

        let mut changed = 0;
        for _ in 0..MAX_PURGED_AT_ONCE {
            let Some(due) = self.expiry_queue.next_due(waits, horizon_ms) else { break };
            changed += self.end_countdown(due, horizon_ms);
        }
        changed
    }

    /// Takes a countdown off the queue. Each entry that waited for it starts its next countdown or,
    /// if it has none left, expires or is purged. Returns how many expired or were purged.
    fn end_countdown(&mut self, Queued { countdown, hash }: Queued, now_ms: u64) -> usize {
        self.expiry_queue.remove(countdown, hash);

        // There are several keys only if their hashes collide.
        let keys: Vec<Box<str>> = self
            .with_hash(hash)
            .filter(|entry| countdowns(entry).any(|own| own == countdown))
            .map(|entry| entry.key().into())
            .collect();

        let mut changed = 0;
        for key in keys {
            let Some(entry) = self.entry(&key) else { continue };
            if let Some(next) = self.expiry_queue.pending(entry, now_ms) {
                self.expiry_queue.insert(next, hash);
                continue;
            }

            if let EntryState::Expiring { expires_ms } = entry.state() {
                self.replace(hash, self.tombstone_of_expired(entry, expires_ms), now_ms);
            } else {
                self.purge(&key);
            }
            changed += 1;
        }
        changed
    }
}

/// Purging early, to make room.
impl Store {
    /// Purges tombstones that are kept only as a precaution until `needed` more bytes fit below
    /// `limit`, so that such tombstones never block a write. Returns whether it freed anything.
    pub(super) fn reclaim(&mut self, needed: u64, limit: u64) -> bool {
        let bytes_before = self.bytes;
        let horizon_ms = self.last_purge_horizon_ms;
        let ttl_waits = [Wait::TtlFromWrite, Wait::TtlFromExpiry];

        while self.bytes + needed > limit {
            if let Some(ephemeral) = self.oldest_ephemeral_precaution() {
                // At the greatest possible time, all its further countdowns are over as well.
                self.end_countdown(ephemeral, u64::MAX);
            } else if let Some(overdue) = self.expiry_queue.next_due(&ttl_waits, horizon_ms) {
                self.end_countdown(overdue, horizon_ms);
            } else {
                break;
            }
        }
        self.bytes < bytes_before
    }

    /// The oldest countdown that keeps an ephemeral tombstone beyond the expiry of its value. Grace
    /// periods come before waits for a confirmation.
    fn oldest_ephemeral_precaution(&self) -> Option<Queued> {
        let queue = &self.expiry_queue;
        queue.oldest(Wait::Grace).or_else(|| queue.oldest(Wait::Confirmation))
    }
}

/// Purging late, while peers may lack a deletion.
impl Store {
    /// Whether tombstones that are due are kept, because no peer may have received them. A full
    /// node purges them anyway, since it needs the room.
    pub(crate) fn is_out_of_touch(&self, wall_ms: u64) -> bool {
        self.touch.is_lost(self.uptime_ms(wall_ms)) && !self.is_full()
    }

    /// Records an exchange, whoever opened it, after which the peer has all our tombstones.
    pub fn record_all_delivered(&mut self, began_at_uptime_ms: u64) {
        self.touch.record_delivery(began_at_uptime_ms);
    }

    /// Records an exchange in which we sent all our tombstones, but cannot know that they arrived.
    pub fn record_all_offered(&mut self, began_at_uptime_ms: u64) {
        self.touch.record_offer(began_at_uptime_ms);
    }

    /// Records that there is no other pod, so tombstones wait for nobody.
    pub fn note_alone(&mut self) {
        self.touch.set_alone();
        self.expiry_queue.confirmed_before_ms = u64::MAX;
    }

    /// Whether any ephemeral tombstone waits for the peers' confirmation, or may be about to.
    pub fn awaits_confirmation(&self) -> bool {
        self.oldest_ephemeral_precaution().is_some()
    }

    /// Records that every listed peer has had everything up to this revision.
    pub fn record_confirmed_by_all(&mut self, revision: u64) {
        self.expiry_queue.confirmed_before_ms = match self.checkpoints.at(revision) {
            // Only the entries that are older than everything stored since are certainly confirmed.
            Some(Checkpoint { oldest_since: Some(oldest), .. }) => oldest.ms(),
            // Nothing was stored since, so all entries are confirmed.
            Some(Checkpoint { oldest_since: None, .. }) => u64::MAX,
            // Without a checkpoint, no entry is known to be confirmed.
            None => 0,
        };
    }
}

/// Purging in step with peers that have another setting or an older release. If we purged at other
/// times than a peer, the same tombstones would be sent again in every exchange.
impl Store {
    /// Adopts a peer's tombstone TTL if it is longer than ours.
    pub fn keep_tombstones_like_peer(&mut self, ttl_ms: u64, wall_ms: u64) {
        self.expiry_queue.keep_tombstones_like_peer(ttl_ms, self.cluster_time_ms(wall_ms));
    }

    /// Whether an older release would have purged this entry by now. Those releases count a
    /// tombstone's age from its version, and not from the expiry of its value.
    pub fn outlives_legacy(&self, entry: &Entry, wall_ms: u64) -> bool {
        let pending = self.expiry_queue.pending(entry, self.cluster_time_ms(wall_ms));
        matches!(pending, Some(Countdown { wait: Wait::TtlFromExpiry, .. }))
    }

    /// Ages tombstones as older releases do, until `until_ms` but for a minute at most.
    pub fn age_like_legacy(&mut self, until_ms: u64, wall_ms: u64) {
        let limit_ms = self.cluster_time_ms(wall_ms).saturating_add(LEGACY_AGEING_MS);
        self.expiry_queue.legacy_until_ms = until_ms.max(self.legacy_until_ms()).min(limit_ms);
    }

    /// When [`Store::age_like_legacy`] ends.
    pub fn legacy_until_ms(&self) -> u64 {
        self.expiry_queue.legacy_until_ms
    }
}
