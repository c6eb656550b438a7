//! The deletion of a key that has no value here. The key may have been lost with an earlier map and
//! live on in a backup or a mirror, or be on a node that is switched off. No node can rule that out,
//! so the key gets a tombstone all the same.
//!
//! Most such keys have never existed. So their tombstones are [blind](Entry::is_blind): they have a
//! share of the [quota](crate::core::store::quota) to themselves, and to a later write the key is
//! still new. If the share is full, the deletion is *forgotten*, and sets the [`ForgottenMark`].
//! Evicting older tombstones instead would free nothing, since the peers would send them back.

use super::{LocalChange, Observer, Store};
use crate::core::store::digest::key_hash;
use crate::core::store::entry::{Entry, cost_of};
use crate::core::store::forgotten::{ForgottenMark, Remembrance};
use crate::core::store::time::WallTime;

/// The mark is renewed at most this often, so that a flood of deletions causes no traffic.
const RENEW_MARK_AFTER_MS: u64 = 60_000;

impl Store {
    /// Gives each of these keys, which have no value, a tombstone of this moment. One from earlier
    /// is not enough, since another node may have written the key in between.
    ///
    /// A new key above `max_key_bytes` gets none: no client can have written it.
    pub fn delete_absent(
        &mut self,
        keys: &[impl AsRef<str>],
        max_key_bytes: usize,
        wall: WallTime,
        observer: Observer<'_>,
    ) -> Remembrance {
        let now = self.cluster_time(wall);
        let mut remembrance = Remembrance::Remembered;

        for key in keys.iter().map(AsRef::as_ref) {
            let hash = key_hash(key);
            let current = self.shards.get(hash, key.as_bytes());
            if current.is_none() && key.len() > max_key_bytes {
                continue;
            }

            let lasting_trace = current.filter(|entry| !entry.vanishes_by(now));
            let needs_room = lasting_trace.is_none() && !current.is_some_and(Entry::is_blind);
            if needs_room && !self.has_room_for_blind_tombstone(key) {
                remembrance = Remembrance::Forgotten;
                continue;
            }

            // A tombstone with the greatest possible version beats every write as it is.
            let Some(version) = self.clock.next(wall, current.map(|entry| entry.version)) else {
                continue;
            };
            let tombstone = match lasting_trace {
                Some(entry) => self.tombstone_over(entry, version, now),
                None => Entry::blind_tombstone(key, version),
            };
            observer(LocalChange { replaced: current, old: None, new: &tombstone, now });
            self.replace_locally(hash, tombstone, now);
        }

        if remembrance == Remembrance::Forgotten {
            self.set_forgotten_mark(wall);
        }
        remembrance
    }

    pub fn forgotten_mark(&self) -> Option<ForgottenMark> {
        let entry = self.entry(ForgottenMark::KEY)?;
        Some(ForgottenMark { set_at: entry.version.timestamp() })
    }

    /// The last place in the share is kept for the mark.
    fn has_room_for_blind_tombstone(&self, key: &str) -> bool {
        let cost = tombstone_cost(key) + tombstone_cost(ForgottenMark::KEY);
        self.totals().admits_blind_tombstones(cost, self.write_limit().bytes)
    }

    fn set_forgotten_mark(&mut self, wall: WallTime) {
        let now = self.cluster_time(wall);
        let renew_after_ms = RENEW_MARK_AFTER_MS.min(self.limits.tombstone_ttl_ms / 2);
        let is_due = match self.forgotten_mark() {
            Some(mark) => now.ms_since(mark.set_at) >= renew_after_ms,
            None => tombstone_cost(ForgottenMark::KEY) <= self.room(),
        };
        if !is_due {
            return;
        }

        let current = self.entry(ForgottenMark::KEY).map(|entry| entry.version);
        if let Some(version) = self.clock.next(wall, current) {
            self.replace_locally(key_hash(ForgottenMark::KEY), ForgottenMark::entry(version), now);
        }
    }
}

fn tombstone_cost(key: &str) -> u64 {
    let (value_bytes, expires) = (0, false);
    cost_of(key.len(), value_bytes, expires)
}
