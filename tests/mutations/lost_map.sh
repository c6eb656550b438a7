# shellcheck shell=bash
# The rules that tests/scripts/mutations.sh breaks of a map's lineage, of the deletion of absent keys, and of the files of a lost map.

lineage() {
    mutation "lineage: $1" "src/core/$2" "${@:3}" --test core_tests exchange::lineage
}
lineage "it comes before the entries" exchange/conclusions.rs 'if !self.summary.verified.has_all_of_peer {' 'if false {'
lineage "a starting pod renames the map" exchange/conclusions.rs '(true, false, _) | (_, _, None)' '(_, _, None)'
lineage "a newcomer with a slow clock keeps its own" store/lineage.rs 'if self.is_restored {' 'if true {'
lineage "the later one stays" store/lineage.rs 'ours.min(theirs)' 'ours.max(theirs)'
lineage "it is told in every exchange" exchange/mod.rs 'self.summary.told_lineage != store.descent.lineage()' 'true'
lineage "a change is not told" exchange/mod.rs 'self.summary.told_lineage != store.descent.lineage()' 'self.summary.told_lineage.is_none()'

lost_map() {
    mutation "lost map: $1" "src/$2" "${@:3}" --test node_tests mirror::lost_map
}
lost_map "the lineage is not saved" core/disk/progress.rs 'self.lineage = Lineage::parse(second)?;' ''
lost_map "a restored map takes the name of an empty one" core/store/lineage.rs 'if self.is_restored {' 'if false {'
lost_map "its keys count as deleted" cli/commands/key_sources.rs 'if is_other_map {' 'if false {'
lost_map "its keys stay when it turns up" cli/commands/key_sources.rs ' if lineage != self.lineage)' ')'
lost_map "a key with a ttl is kept" cli/commands/follow_prefix.rs 'state.ttl.is_some() || ' ''
lost_map "a default is kept" cli/commands/follow_prefix.rs 'state.ttl.is_some() || state.is_default' 'state.ttl.is_some()'
lost_map "the next mirror knows nothing" cli/commands/mirror/mod.rs 'sources_file.save(&mut follower.sources);' ''
lost_map "a later tombstone is not noticed" core/store/changes.rs 'self.absent_deletions += 1;' ''
lost_map "a DELETE with replicas leaves no tombstone" http/handler.rs 'step == Ok(true) && self' 'false && self'

absent_key() {
    mutation "absent key: $1" "src/$2" "${@:3}" --test node_tests -- api::deletion api::late_keys
}
absent_key "tombstones fill the map" core/store/quota.rs 'is_within_share && ' ''
absent_key "a tombstone is renewed" core/store/map.rs ' || self.entry(key).is_some() {' ' {'
absent_key "a conditional DELETE leaves a tombstone" http/handler.rs 'is_accepted && preconditions.is_empty()' 'is_accepted'
absent_key "the tombstone comes before the fetch" http/handler.rs 'step == Ok(true) && self' 'self'
mutation "absent key: a full store takes a tombstone" src/core/store/quota.rs ' && self.bytes + cost <= max_store_bytes' '' \
    --test core_tests store::tombstones

backfill() {
    mutation "restore: $1" src/core/store/map/backfill.rs "${@:2}" --test core_tests scenarios::backfill
}
backfill "a restored value counts as a new write" 'Version::of_backfill(self.backfilled, self.node())' 'self.clock.next(wall, None).unwrap()'
backfill "a restored value replaces an earlier one" 'pairs.retain(|(key, _)| self.entry(key).is_none());' ''
