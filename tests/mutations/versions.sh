# shellcheck shell=bash
# All pods end up with the same map, in which the later write wins, and no two values share a version.

mutation "neither of two writes with the same time wins" store/map.rs \
    'Some(ours) if ours.version >= record.version =>' \
    'Some(ours) if ours.version.to_bytes()[..8] >= record.version.to_bytes()[..8] =>' store::
mutation "a write takes its time from the wall clock alone" store/clock.rs 'own_time.max(current.time + 1)' 'wall_time' store::
mutation "versions count whole milliseconds" store/clock.rs 'u64::from(wall.fraction)' 'u64::from(wall.fraction & 0)' scenarios::swarm
mutation "a version that is ahead of the clock is forgotten and issued again" store/clock.rs \
    'version.time <= self.last' 'version.time > 0' store::merging
mutation "the clock starts behind its snapshot" store/map/restoring.rs \
    'observe(newest, writer_time)' 'observe(newest, writer_time.min(Timestamp::BEGINNING))' snapshot::a_clock
mutation "a value that expires gets a new version" store/entry.rs \
    'Self::new(self.key(), self.version, []' 'Self::new(self.key(), Version::new(start, 0, 0), []' scenarios::swarm
mutation "a value from a backup counts as a new write" store/map/backfill.rs \
    'self.next_backfill_version(kept_time.copied())' \
    'self.next_backfill_version(kept_time.copied()).max(self.clock.next(wall, None).unwrap())' scenarios::backfill
mutation "a value from a backup loses its time" store/map/backfill.rs 'time < earliest_write' 'time < earliest_write && false' scenarios::backfill
mutation "a value from a backup keeps any time" store/map/backfill.rs 'time < earliest_write' 'time < earliest_write || true' scenarios::backfill
mutation "the numbers of entries are not compared" exchange/comparison.rs 'xor == 0 && extra_entries == 0' 'xor == 0' exchange::crafted_keys
mutation "recent updates explain any difference" exchange/comparison.rs \
    'if are_equal {' 'if are_equal || !self.updated_hashes.is_empty() {' exchange::
mutation "only the first slice of a large shard is sent" exchange/turn.rs \
    'bucket.contains(next.first())' 'bucket.contains(next.first()) && false' exchange::turns
