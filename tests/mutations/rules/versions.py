"""All pods end up with the same map, in which the later write wins, and no two values share a version."""

from ..rule import Rule

RULES = [
    Rule("neither of two writes with the same time wins", "store/map.rs",
         "Some(ours) if ours.version >= record.version =>",
         "Some(ours) if ours.version.to_bytes()[..8] >= record.version.to_bytes()[..8] =>", "store::"),
    Rule("a write takes its time from the wall clock alone", "store/clock.rs", "own_time.max(current.time + 1)", "wall_time", "store::"),
    Rule("versions count whole milliseconds", "store/clock.rs",
         "u64::from(wall.fraction)", "u64::from(wall.fraction & 0)", "scenarios::swarm"),
    Rule("a version that is ahead of the clock is forgotten and issued again", "store/clock.rs",
         "version.time <= self.last", "version.time > 0", "store::merging"),
    Rule("the clock starts behind its snapshot", "store/map/restoring.rs",
         "observe(newest, writer_time)", "observe(newest, writer_time.min(Timestamp::BEGINNING))", "snapshot::a_clock"),
    Rule("a value that expires gets a new version", "store/entry.rs",
         "Self::new(self.key(), self.version, []", "Self::new(self.key(), Version::new(start, 0, 0), []", "scenarios::swarm"),
    Rule("a value from a backup counts as a new write", "store/map/backfill.rs",
         "self.next_backfill_version(kept_time.copied())",
         "self.next_backfill_version(kept_time.copied()).max(self.clock.next(wall, None).unwrap())", "scenarios::backfill"),
    Rule("a value from a backup loses its time", "store/map/backfill.rs",
         "time < earliest_write", "time < earliest_write && false", "scenarios::backfill"),
    Rule("a value from a backup keeps any time", "store/map/backfill.rs",
         "time < earliest_write", "time < earliest_write || true", "scenarios::backfill"),
    Rule("the numbers of entries are not compared", "exchange/comparison.rs",
         "xor == 0 && extra_entries == 0", "xor == 0", "exchange::crafted_keys"),
    Rule("recent updates explain any difference", "exchange/comparison.rs",
         "if are_equal {", "if are_equal || !self.updated_hashes.is_empty() {", "exchange::"),
    Rule("only the first slice of a large shard is sent", "exchange/turn.rs",
         "bucket.contains(next.first())", "bucket.contains(next.first()) && false", "exchange::turns"),
]
