# shellcheck shell=bash
# The room of a small map, and pods with other limits or another TOMBSTONE_TTL. Sourced by tests/scripts/mutations.sh.

# The swarm of small maps must find these by itself.
room() {
    mutation "room: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::room
}
room_test() {
    mutation "room: $1" "src/core/$2" "$3" "$4" --test core_tests "$5"
}

# Shortcuts that seem to make room, and are wrong.
room "shortcut: a tombstone stays until its value would have expired" store/expiry.rs 'if has_deadline &&' 'if horizon == Timestamp::INFINITY && has_deadline &&'
room "shortcut: a pod evicts its oldest tombstones" store/expiry.rs \
    'let ttl_waits = [' 'self.last_horizon = self.last_horizon + (1 << 32); let ttl_waits = ['
room "shortcut: a setting is forgotten once DNS omits its pod" gossip/membership/tombstone_ttls.rs \
    'departures.has_drained(stated.address, now_ms);' \
    'departures.has_drained(stated.address, now_ms) || !members.iter().any(|pod| pod.address == stated.address);'
room "shortcut: tombstones count less" store/entry.rs 'value_cost.max(EXPIRY_OVERHEAD_BYTES)' 'value_cost'
room "shortcut: tombstones use the margin for peers" store/quota.rs \
    'return max_store_bytes;' 'return max_store_bytes + self.tombstone_bytes.min(max_store_bytes / 4);'
room "shortcut: a live key is evicted" store/map.rs 'return Put::Full;' \
    'let victim = (0..super::SHARDS).find_map(|it| Some(self.entries(it).next()?.key().to_owned())); self.purge(&victim.unwrap()); return Put::Full;'
room "shortcut: only flags have a reserve" store/map.rs 'wall, self.bound_for_write(ttl_ms), observer)' \
    'wall, self.bound_for_write(ttl_ms.or((!key.starts_with("flags/")).then_some(1))), observer)'
room "shortcut: an absent key gets a tombstone" store/map.rs 'self.delete_observed(key, wall, UNOBSERVED)' \
    'if self.entry(key).is_none() { let _ = self.put(key, Vec::new(), None, wall); } self.delete_observed(key, wall, UNOBSERVED)'
room "shortcut: every write with a ttl is ephemeral" store/map.rs 'outlasts_current && self' '(outlasts_current || true) && self'
room "shortcut: a rewrite keeps the later expiry" store/map.rs 'start.saturating_add(ttl_ms).min(Timestamp::LAST_VALID)' \
    '(start + ttl_ms).max(current.and_then(Entry::value_expiry).unwrap_or_default())'
room "shortcut: a full pod stays unready" exchange/conclusions.rs 'let Some(peer_size) = larger_peer else' \
    'let huge = crate::core::store::Size { value_bytes: u64::MAX, ..store.size() }; let Some(peer_size) = larger_peer.or(store.is_full().then_some(huge)) else'
room_test "shortcut: the usual TOMBSTONE_TTL is shorter" wire/sequences.rs '= 24 * 3_600_000;' '= 600_000;' scenarios::tombstone_ttls

room "the setting of a pod that has drained counts for an hour" gossip/membership/tombstone_ttls.rs '(!stated.has_drained || unknown_pod.is_some())' 'true'
room "a listed pod that has never answered holds nothing up" gossip/membership/tombstone_ttls.rs ' || unknown_pod.is_some())' ')'
room "a silent pod's setting is not passed on" exchange/mod.rs 'lines.push(Extension::Keeps { ttl_ms, pod });' 'let _ = (ttl_ms, pod);'
room "a guest goes by its own setting" gossip/membership/tombstone_ttls.rs ' || self.is_guest)' ')'
room "a pod counts its absence by its own setting" gossip/lifecycle/rejoin.rs 'members.tombstone_ttls.shortest_ms(' '('
room "a rewrite has no slack" store/map.rs 'expires_at + REWRITE_SLACK_MS' 'expires_at + REWRITE_SLACK_MS * 0'
room "a roll-back does not stall" gossip/lifecycle/readiness.rs '.max(outgrown_at_ms)' '.max(outgrown_at_ms.and(None))'
room "tombstones crowd out values in a roll-back" exchange/room.rs 'record.is_tombstone()
' 'false && record.is_tombstone()
'
room "a stalemate is compared again and again" exchange/comparison.rs 'if !is_known {' 'if !is_known || true {'
room "a full pod is isolated" exchange/conclusions.rs 'self.summary.lacks_only_room && is_best_peer' 'false && is_best_peer'
room "a pod rests by calling only its full successor" gossip/schedule/rounds.rs 'if stand_in.is_some() &&' 'if false &&'

room_test "a group with a full pod never rests" gossip/membership/member/process.rs ' || self.is_in_stalemate())' ')' scenarios::full
room_test "a full peer makes an outgrown pod ready" gossip/state.rs '!(summary.claimed.is_full &&' '!(false &&' scenarios::full
room_test "nobody asks whether a silent pod has drained" gossip/membership/peer_exchange.rs '.chain(silent_ttl_sources)' '.chain(silent_ttl_sources.take(0))' scenarios::tombstone_ttls
room_test "what does not fit fills the queue" exchange/comparison.rs 'if is_small &&' 'if false && is_small &&' exchange::full
room_test "deleted logins leave no reserve" store/map.rs 'set_had_ttl(entry.is_tombstone() &&' 'set_had_ttl(false &&' store::quota
room_test "a late deletion of a login ends at once" store/expiry.rs '.filter(|_| !is_early_record(record, now))' '' store::tombstones
room_test "the purge of a deleted login is not saved" store/dirty.rs 'hid_unexpired_value && entry' 'false && hid_unexpired_value && entry' journal::
room_test "files that do not fit delete nothing" disk/saver/merge.rs 'if deletes_stored_value {' 'if false && deletes_stored_value {' journal::sharing
room_test "files that do not fit are read less often than tombstones last" disk/saver/inventory.rs 'own_ttl_ms()) / 2)' 'own_ttl_ms()) * 9)' journal::sharing
room_test "files outgrow the limit" disk/saver/writer.rs 'if self.may_outgrow_quota {' 'if false && self.may_outgrow_quota {' journal::churn

# Large maps, and old groups.
room_test "full maps are compared in one go" exchange/comparison.rs 'self.walk == Walk::Whole &&' 'false &&' exchange::full
room_test "full maps are compared in every round" gossip/schedule/rounds.rs '.max(paused_until_ms)' '' scenarios::full
room "purged tombstones stay in the files" store/dirty.rs \
    'self.dropped.revivable_bytes > max_store_bytes / MAX_DROPPED_DIVISOR' 'max_store_bytes == 0'
room_test "expired keys have the files rewritten" store/dirty.rs '!entry.is_ephemeral() || hid_unexpired_value' 'true' journal::churn
mutation "an inherited version vector is sorted" src/core/exchange/isolation.rs \
    'let mut seen = store.vector_for_peer();' 'let mut seen = store.vector_for_peer(); seen.chunks_mut(32).for_each(|line| line.sort_by_key(|item| item.node));' \
    --test core_tests exchange::rejoining
