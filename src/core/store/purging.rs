//! Which entries leave the store, and when: on time, later if peers may lack a deletion, or early for room.

use super::entry::Entry;
use super::expiry::{Countdown, Touch, countdowns};
use super::map::{MAX_PURGED_AT_ONCE, Store};
use super::version::Version;

impl Store {
    /// Turns expired values into tombstones and purges old tombstones, at most
    /// [`MAX_PURGED_AT_ONCE`] together; returns how many.
    pub fn purge_expired(&mut self, wall_ms: u64) -> usize {
        let kinds = Countdown::running(self.is_out_of_touch(wall_ms));
        self.purge_due(kinds, self.peer_clocks.purge_horizon_ms(wall_ms))
    }

    /// Follows the writer of a journal to a time that it knew to be right.
    pub(crate) fn replay_purges(&mut self, now_ms: u64, was_out_of_touch: bool) {
        while self.purge_due(Countdown::running(was_out_of_touch), now_ms) > 0 {}
        self.reclaim(0, self.limits.max_store_bytes);
    }

    fn purge_due(&mut self, kinds: &[Countdown], now_ms: u64) -> usize {
        self.purged_at_ms = now_ms;
        (0..MAX_PURGED_AT_ONCE).map_while(|_| self.end_next_due(kinds, now_ms)).sum()
    }

    /// Ends the next countdown of these kinds, if it is due; returns how many entries changed.
    fn end_next_due(&mut self, kinds: &[Countdown], now_ms: u64) -> Option<usize> {
        let (end_ms, kind) = self.expiry_queue.next(kinds, now_ms)?;
        if end_ms <= now_ms { self.end_countdown(kind, now_ms) } else { None }
    }

    /// The values that have expired, and are not tombstones yet.
    pub(super) fn unpurged_values(&self, wall_ms: u64) -> impl Iterator<Item = &Entry> {
        self.expiry_queue.ended_values(self.cluster_time_ms(wall_ms)).flat_map(
            |(expires_ms, hash)| {
                self.with_hash(hash).filter(move |entry| entry.expires_ms() == Some(expires_ms))
            },
        )
    }

    /// The time until [`Store::purge_expired`] next has work.
    pub fn next_expiry_in_ms(&self, wall_ms: u64) -> Option<u64> {
        let now_ms = self.peer_clocks.purge_horizon_ms(wall_ms);
        let next =
            self.expiry_queue.next(Countdown::running(self.is_out_of_touch(wall_ms)), now_ms);
        next.map(|(end_ms, _)| end_ms.saturating_sub(now_ms))
    }

    /// Whether the tombstones that are due are kept, since no peer may have had them. A full node needs the room.
    pub(crate) fn is_out_of_touch(&self, wall_ms: u64) -> bool {
        matches!(self.touch, Touch::Until(age_ms) if age_ms < self.uptime_ms(wall_ms))
            && !self.is_full()
    }

    /// Records an exchange, whoever opened it, after which a peer has all our tombstones to pass on.
    pub fn was_in_touch(&mut self, began_at_age_ms: u64) {
        let until_ms = began_at_age_ms.saturating_add(self.limits.tombstone_ttl_ms / 2);
        self.touch = match self.touch {
            Touch::Until(before_ms) => Touch::Until(before_ms.max(until_ms)),
            Touch::Alone => Touch::Until(until_ms),
        };
    }

    /// Records an exchange that would count as well, if its last records were known to have arrived. It does
    /// once another one has ended.
    pub fn has_offered_all(&mut self, began_at_age_ms: u64) {
        if let Some(previous_ms) = self.offered_at_age_ms.replace(began_at_age_ms) {
            self.was_in_touch(previous_ms);
        }
    }

    /// There is no other pod, so tombstones wait for nobody.
    pub fn note_alone(&mut self) {
        self.touch = Touch::Alone;
        self.expiry_queue.confirmed_before_ms = u64::MAX;
    }

    /// Whether tombstones wait for [`Store::confirmed_by_all`], or are about to.
    pub fn awaits_confirmation(&self) -> bool {
        self.first_precaution().is_some()
    }

    /// The first kind of countdown that keeps an ephemeral tombstone beyond its value's time.
    fn first_precaution(&self) -> Option<Countdown> {
        [Countdown::Grace, Countdown::Confirmation]
            .into_iter()
            .find(|&kind| self.expiry_queue.first(kind).is_some())
    }

    /// Records that every listed peer has had everything up to this revision.
    pub fn confirmed_by_all(&mut self, revision: u64) {
        let oldest_ms = |oldest: Option<Version>| oldest.map_or(u64::MAX, Version::ms);
        let checkpoint = self.checkpoints.at(revision);
        self.expiry_queue.confirmed_before_ms =
            checkpoint.map_or(0, |it| oldest_ms(it.oldest_since));
    }

    /// Purges the tombstones that are kept only as a precaution, until `needed` more bytes fit below
    /// `limit`: they never block a write. Returns whether it freed anything.
    pub(super) fn reclaim(&mut self, needed: u64, limit: u64) -> bool {
        let before = self.bytes;
        while self.bytes + needed > limit && self.reclaim_one().is_some() {}
        self.bytes < before
    }

    fn reclaim_one(&mut self) -> Option<usize> {
        match self.first_precaution() {
            Some(kind) => self.end_countdown(kind, u64::MAX),
            None => {
                self.end_next_due(&[Countdown::FromWrite, Countdown::FromExpiry], self.purged_at_ms)
            }
        }
    }

    /// Ends the oldest countdown of one kind, if there is one; returns how many entries changed.
    fn end_countdown(&mut self, kind: Countdown, now_ms: u64) -> Option<usize> {
        let (due, hash) = self.expiry_queue.first(kind)?;
        self.expiry_queue.remove(due, hash);
        let is_due = |entry: &&Entry| countdowns(entry).any(|it| it == due);
        let keys: Vec<Box<str>> =
            self.with_hash(hash).filter(is_due).map(|it| it.key().into()).collect();

        let mut changed = 0;
        for key in keys {
            let entry = self.entry(&key)?;
            if let Some(next) = self.expiry_queue.pending(entry, now_ms) {
                self.expiry_queue.insert(next, hash);
                continue;
            }
            match entry.expires_ms() {
                Some(ms) => drop(self.replace(hash, entry.expired_at(ms), now_ms)),
                None => self.purge(&key),
            }
            changed += 1;
        }
        Some(changed)
    }
}
