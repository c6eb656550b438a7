//! Local writes and deletions, each of which gets a new version from this node's clock.

use super::clock::WallTime;
use super::digest::key_hash;
use super::entry::{Entry, EntryState};
use super::map::Store;
use super::quota::cost_of;
use super::recent_updates::TO_EVERYBODY;
use super::shards::shard_of;
use super::version::{END_OF_TIME_MS, Version};

/// Keys and the values to write to them.
pub type Pairs = Vec<(String, Vec<u8>)>;

/// The result of a local write.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Put {
    /// The key had no value before.
    Created(Version),
    /// The key had a value before.
    Replaced(Version),
    /// The write would take the store past its quota, and changed nothing.
    Full,
    /// The key has the greatest possible version, so no write can beat it.
    EndOfTime,
}

impl Store {
    /// Writes a value, which expires after `ttl_ms` if that is given.
    pub fn put(
        &mut self,
        key: &str,
        value: Vec<u8>,
        ttl_ms: Option<u64>,
        wall: impl Into<WallTime>,
    ) -> Put {
        self.write(key, value, ttl_ms, wall.into(), self.limits.max_store_bytes)
    }

    fn write(
        &mut self,
        key: &str,
        value: Vec<u8>,
        ttl_ms: Option<u64>,
        wall: WallTime,
        quota: u64,
    ) -> Put {
        let hash = key_hash(key);
        let current = self.shards[shard_of(hash)].get(hash, key.as_bytes());

        let cost = cost_of(key.len(), value.len(), ttl_ms.is_some());
        let bytes_after = self.bytes - current.map_or(0, Entry::cost) + cost;
        if let Some(needed) = self.forbidden_growth(bytes_after, quota) {
            let has_freed = self.reclaim(needed, quota);
            return if has_freed { self.write(key, value, ttl_ms, wall, quota) } else { Put::Full };
        }

        let Some(version) = self.clock.next(wall, current.map(|entry| entry.version)) else {
            return Put::EndOfTime;
        };
        let now_ms = self.cluster_time_ms(wall.ms);
        let start_ms = self.peer_clocks.ttl_start_ms(wall.ms);
        let expires_ms =
            ttl_ms.map(|ttl_ms| start_ms.saturating_add(ttl_ms).min(END_OF_TIME_MS - 1));
        let is_ephemeral = self.is_ephemeral_write(version, expires_ms, current);
        let entry = Entry::new(key, version, value, expires_ms).with_ephemeral(is_ephemeral);

        let old = self.replace(hash, entry, now_ms);
        self.note_local_change();

        let had_value = old.as_ref().is_some_and(|old| old.has_value(now_ms));
        self.replaced_buffer = old.map(Entry::into_buffer).unwrap_or_default();
        if had_value { Put::Replaced(version) } else { Put::Created(version) }
    }

    /// Whether a value that is written over `current` can do without a lasting tombstone.
    fn is_ephemeral_write(
        &self,
        version: Version,
        expires_ms: Option<u64>,
        current: Option<&Entry>,
    ) -> bool {
        let Some(expires_ms) = expires_ms else { return false };
        let outlasts_current = current.is_none_or(|current| current.vanishes_by(expires_ms));

        // A version that is ahead of our clock needs a lasting tombstone. If the key were purged
        // soon, our next write to it could get the same version or a lower one.
        outlasts_current && self.clock.has_reached(version)
    }

    /// Writes all these values or none. The keys must be distinct.
    pub fn put_all(
        &mut self,
        pairs: Pairs,
        ttl_ms: Option<u64>,
        wall: WallTime,
    ) -> Result<(), Put> {
        // The dry run uses a copy of the clock, since a refused write must not move the clock.
        let mut clock = self.clock.clone();
        let mut bytes_after = self.bytes;
        for (key, value) in &pairs {
            let current = self.entry(key);
            bytes_after += cost_of(key.len(), value.len(), ttl_ms.is_some());
            bytes_after -= current.map_or(0, Entry::cost);
            if clock.next(wall, current.map(|entry| entry.version)).is_none() {
                return Err(Put::EndOfTime);
            }
        }

        let quota = self.limits.max_store_bytes;
        if let Some(needed) = self.forbidden_growth(bytes_after, quota) {
            let has_freed = self.reclaim(needed, quota);
            return if has_freed { self.put_all(pairs, ttl_ms, wall) } else { Err(Put::Full) };
        }

        // The end result fits, so the single writes may exceed the quota on the way there.
        const NO_QUOTA: u64 = u64::MAX;
        for (key, value) in pairs {
            let _ = self.write(&key, value, ttl_ms, wall, NO_QUOTA);
        }
        Ok(())
    }

    /// Deletes a value and returns the tombstone's version. Returns `None` if there was no value,
    /// or if the value has the greatest possible version.
    pub fn delete(&mut self, key: &str, wall: impl Into<WallTime>) -> Option<Version> {
        let wall = wall.into();
        let current = self.find_stored(key, wall.ms)?;
        let current_version = current.version;
        let ephemeral_until_ms = match current.state() {
            EntryState::Expiring { expires_ms } if current.is_ephemeral() => Some(expires_ms),
            _ => None,
        };

        let version = self.clock.next(wall, Some(current_version))?;
        let now_ms = self.cluster_time_ms(wall.ms);
        let mut tombstone = Entry::tombstone(key, version);

        // An ephemeral value would have left no lasting tombstone, so its deletion needs none
        // either. The tombstone only has to stay until the value would have expired.
        if let Some(expires_ms) = ephemeral_until_ms {
            let expires_within_ttl = expires_ms - now_ms < self.limits.tombstone_ttl_ms;
            if expires_within_ttl && self.clock.has_reached(version) {
                tombstone = tombstone.to_tombstone_from(expires_ms).with_ephemeral(true);
                tombstone.set_early(true);
            }
        }

        self.replace(key_hash(key), tombstone, now_ms);
        self.note_local_change();
        Some(version)
    }

    /// Deletes the values of all these keys, or of none of them; returns how many there were.
    pub fn delete_all(&mut self, keys: &[String], wall: impl Into<WallTime>) -> Result<usize, Put> {
        let wall = wall.into();

        // A dry run, on a copy of the clock.
        let mut clock = self.clock.clone();
        for entry in keys.iter().filter_map(|key| self.find_stored(key, wall.ms)) {
            if clock.next(wall, Some(entry.version)).is_none() {
                return Err(Put::EndOfTime);
            }
        }

        let mut deleted = 0;
        for key in keys {
            if self.delete(key, wall).is_some() {
                deleted += 1;
            }
        }
        Ok(deleted)
    }

    /// No peer has a local change yet. So it is sent to all of them, and a drain that has already
    /// begun must wait for it too.
    fn note_local_change(&mut self) {
        self.pass_on_latest(TO_EVERYBODY);
        if self.is_draining() {
            self.hand_over = Some(self.revision);
        }
    }
}
