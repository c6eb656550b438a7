# shellcheck shell=bash
# The rules of src/core/store that tests/scripts/mutations.sh breaks.

mutation "neither of two writes with the same time wins" src/core/store/map.rs \
    'Some(ours) if ours.version >= record.version =>' \
    'Some(ours) if ours.version.to_bytes()[..8] >= record.version.to_bytes()[..8] =>' --test core_tests store::
mutation "of two writes with the same time the one with the smaller node id wins" src/core/store/map.rs \
    'Some(ours) if ours.version >= record.version =>' \
    'Some(ours) if {
                let (a, b) = (ours.version.to_bytes(), record.version.to_bytes());
                (&a[..8], &b[8..]) >= (&b[..8], &a[8..])
            } =>' --test core_tests store::
mutation "an expired tombstone is merged like any other" src/core/store/map.rs \
    'None if self.is_due_tombstone(' 'None if false && self.is_due_tombstone(' --test core_tests store::
mutation "a tombstone is purged too early" src/core/store/expiry.rs \
    '.saturating_add(self.ttl_ms())' '.saturating_add(self.ttl_ms() / 2)' --test core_tests store::
mutation "two settings of TOMBSTONE_TTL never agree" src/core/store/expiry.rs \
    'self.ttl_source = ttl_source;' 'let _ = ttl_source;' --test core_tests scenarios::tombstone_ttls
mutation "an expired value is still readable" src/core/store/map.rs \
    'entry.has_value(self.cluster_time(wall))' \
    'entry.has_value(self.cluster_time(wall).min(Timestamp::BEGINNING))' --test core_tests store::
mutation "a value that expired on its way is merged as a value" src/core/store/map.rs \
    'expires_at <= purge_horizon' 'expires_at == Timestamp::BEGINNING' --test core_tests scenarios::swarm
mutation "a value that expires gets a new version" src/core/store/entry.rs \
    'Self::new(self.key(), self.version, []' \
    'Self::new(self.key(), Version::new(start, 0, 0), []' --test core_tests scenarios::swarm
mishap "an expiry by one clock alone is final" src/core/store/peer_clocks.rs \
    '!self.least_ahead_ms.is_some_and(is_close)' 'self.least_ahead_ms.is_some_and(is_close) && false'
mishap "a TTL counts from the one slow clock that was heard" src/core/store/peer_clocks.rs 'if is_undecided {' 'if is_undecided && false {'
mishap "a pod that was replaced goes on voting" src/core/store/peer_clocks.rs \
    'nodes.contains(&clock.node)' 'nodes.contains(&clock.node) || true'
mishap "a reverted process vouches for receipts that it has forgotten" src/core/store/map.rs \
    'self.proof.vector_for_peer(self.node())' 'self.vector_including_self()'
mishap "the receipts of a reverted process count" src/core/store/proof.rs 'if was_reverted {' 'if was_reverted && false {'
mishap "the ETag of a list ignores the keys" src/core/store/sorted_index.rs 'entry.hash() ^ ' ''
mutation "expiry: a tombstone's age counts from the write" src/core/store/expiry.rs \
    'Wait::ValueExpiry => start,' 'Wait::ValueExpiry => start, Wait::TtlFromExpiry => ALREADY_ENDED,' --test core_tests store::tombstones
expiry "no value is ephemeral" src/core/store/map.rs 'outlasts_current && self' 'false && outlasts_current && self'
expiry "a value that replaces a tombstone is ephemeral" src/core/store/entry.rs \
    'EntryState::Expired { .. } => false' 'EntryState::Expired { .. } => true'
expiry "a value that replaces a longer-lived one is ephemeral" src/core/store/entry.rs \
    'match self.state() {
            EntryState::Lasting | EntryState::Deleted' 'match self.state() {
            _ if self.is_ephemeral() => true,
            EntryState::Lasting | EntryState::Deleted'
mutation "expiry: a record stays ephemeral though it replaces a lasting value" src/core/store/map.rs \
    'if lasts_long_enough {' 'if lasts_long_enough || true {' --test core_tests store::merging
mutation "expiry: a version that is ahead of the clock is forgotten and issued again" src/core/store/clock.rs \
    'version.time <= self.last' 'version.time > 0' --test core_tests store::merging
expiry "expired entries block writes" src/core/store/map.rs 'while self.bytes() + needed > limit' 'while false'
mutation "values expire by the local clock alone" src/core/store/peer_clocks.rs \
    'wall.uncorrected().saturating_add_signed(self.ahead_ms)' \
    'wall.uncorrected().saturating_add_signed(self.ahead_ms * 0)' --test core_tests scenarios::hundred_nodes
mutation "a clock that was set is believed alone" src/core/store/peer_clocks.rs \
    'if jump_ms.unsigned_abs() > ROUNDING_MS {' 'if jump_ms.unsigned_abs() > ROUNDING_MS && false {' --test core_tests scenarios::clocks
mutation "a resting node goes by old readings of clocks that were set" src/core/store/peer_clocks.rs \
    'ours_was_set || theirs_was_set' 'false && (ours_was_set || theirs_was_set)' \
    --test core_tests scenarios::clocks
mutation "a newcomer forgets by its own clock" src/core/store/peer_clocks.rs \
    'if self.awaits_clocks(wall) { self' 'if self.awaits_clocks(wall) && wall.unix_ms() == 0 { self' --lib peer_clocks::
mutation "the others' clocks are forgotten between rare rounds" src/core/store/peer_clocks.rs \
    'if jump_ms.unsigned_abs() > ROUNDING_MS {' 'if uptime_ms > 60_000 {
            self.clocks.clear();
            self.update_median(0);
        }
        if jump_ms.unsigned_abs() > ROUNDING_MS {' --test core_tests scenarios::clocks
mutation "a node that comes back elsewhere has two votes" src/core/store/peer_clocks.rs \
    'peers.clamp(1, MAX_CLOCKS)' 'peers.max(MAX_CLOCKS)' --lib peer_clocks::
mutation "an isolation of any length counts" src/core/gossip/lifecycle/isolation.rs \
    'passed_ms > self.shortest_ttl_ms / 2' 'passed_ms > 0' \
    --lib isolation::
mutation "a frozen process reads what waited in its sockets" src/core/gossip/lifecycle/isolation.rs \
    'self.epoch = Epoch { began_at_uptime_ms: uptime_ms };' '' --test core_tests scenarios::isolation::records_that_waited
mutation "digests are truncated without the salt" src/core/store/digest.rs \
    'self.xor.wrapping_mul(salt | 1)' 'self.xor.wrapping_mul(salt * 0 | 1)' --test core_tests digest::
mutation "digests are truncated to their lower half" src/core/store/digest.rs \
    '((sum >> 32) as u32)' '((self.xor ^ salt ^ sum & 0) as u32)' --test core_tests digest::
mutation "an old entry that came late counts as seen" src/core/store/proof.rs \
    'oldest <= version' 'oldest != version' --lib proof::
mutation "what was there hundreds of exchanges ago is forgotten" src/core/store/proof.rs \
    'min_by_key(relative_gap)' 'min()' --lib proof::
mutation "a write takes its time from the wall clock alone" src/core/store/clock.rs \
    'own_time.max(current.time + 1)' \
    'wall_time' --test core_tests store::
mutation "versions count whole milliseconds" src/core/store/clock.rs \
    'u64::from(wall.fraction)' 'u64::from(wall.fraction & 0)' \
    --test core_tests scenarios::swarm
mutation "a version from the far future advances the clock" src/core/store/clock.rs \
    'seen.time.min(bound)' 'seen.time.max(bound.min(0))' --lib store::clock::
mutation "a clock that is set back makes writes older than the last exchange" src/core/store/clock.rs \
    'self.last = self.last.max(time_at(earliest));' \
    'let _ = earliest;' --test core_tests isolation::
journal "a purged entry stays on disk" store/dirty.rs 'if restore_could_revive_key' 'if false'
journal "a failed save forgets a value that expired meanwhile" store/dirty.rs 'old.is_some_and(Entry::is_flushing)' 'false'
journal "a failed save repeats what is saved" store/dirty.rs '|entry| entry.set_flushing(false)' '|entry| entry.set_flushing(true)'
journal "a follower forgets its renewals" store/dirty.rs 'self.defer(entry, now);' ''
journal "a follower never finds its renewals" store/dirty.rs 'self.settle_deferred(record);' ''
journal "a change is not overdue while a save hangs" store/dirty.rs 'earlier(self.due_ms, self.flushing_due_ms);' 'self.due_ms;'
mutation "the clock starts behind its snapshot" src/core/store/map/restoring.rs \
    'observe(newest, writer_time)' 'observe(newest, writer_time.min(Timestamp::BEGINNING))' --test core_tests snapshot::a_clock
mutation "what a node with a slow clock deletes is forgotten at once" src/core/store/peer_clocks.rs \
    '.clamp(earliest,' \
    '.clamp(earliest.min(Timestamp::BEGINNING),' --test core_tests exchange::isolation
mutation "writes are dated by what others' clocks seem to show" src/core/store/peer_clocks.rs \
    'now.saturating_sub(MAX_CLOCK_AGE_MS)' \
    'now' --test core_tests scenarios::swarm
mutation "an exchange under a mad clock takes later writes along" src/core/store/peer_clocks.rs \
    'now.saturating_add(MAX_CLOCK_LEAD_MS)' 'now.max(Timestamp::INFINITY)' --test core_tests exchange::isolation
mutation "records are taken beyond the ceiling" src/core/store/map.rs \
    '(bytes_after, limit)' '(bytes_after, u64::MAX - limit)' --test core_tests store::quota
mutation "deletions of others take any amount of room" src/core/store/map.rs \
    '(bytes_after, limit)' '(bytes_after, limit).filter(|_| !record.is_tombstone())' --test core_tests store::quota
mutation "deletions of expiring keys are dropped above the quota" src/core/store/map.rs \
    'None => {}' 'None if record.is_ephemeral() && self.bytes() > self.limits.max_store_bytes => return Merged::Outdated, None => {}' \
    --test core_tests exchange::full
mutation "a deletion takes more room than the value did" src/core/store/entry.rs \
    'value_cost.max(EXPIRY_OVERHEAD_BYTES)' 'value_cost' --test core_tests store::quota
mutation "what was received before the drain is not handed over" src/core/store/map.rs \
    'self.hand_over.get_or_insert(self.revision);' 'self.hand_over.get_or_insert(0);' --test core_tests store::writes
mutation "a write while draining is not handed over" src/core/store/map.rs \
    'if self.is_draining() {' 'if false && self.is_draining() {' --test core_tests store::writes
mutation "a clock that is set back makes a write look old" src/core/store/clock.rs \
    'self.last = self.last.max(time_at(earliest));' 'let _ = earliest;' --test core_tests exchange::isolation
promise "nodes take writes until their drain ends" src/core/store/map.rs 'self.intake = self.intake.max(Intake::ClosedToWrites);' ''
mutation "a recent update is told to whoever is known to have it" src/core/store/recent_updates.rs \
    'update.revision > known.revision' 'update.revision > known.revision.min(0)' --test core_tests exchange::recent_updates
mutation "a peer is told what has come from it" src/core/store/recent_updates.rs \
    'update.from = Some(node);' 'update.from = Some(node).filter(|_| false);' --test core_tests store::recent_updates
mutation "rows do not count entries" src/core/store/digest.rs \
    'wrapping_add(count_term)' \
    'wrapping_add(count_term * 0)' --test core_tests exchange::crafted_keys
mutation "keys can be chosen that collide in a table" src/core/store/shards.rs \
    'key_hash.wrapping_mul(self.factor)' 'key_hash ^ self.factor' --lib shards::
order "a write during the build is added twice" src/core/store/sorted_index.rs 'Extent::Below(end) => hash < end' 'Extent::Below(end) => end > 0'
order "a neighbour in the table counts for the wrong range" src/core/store/sorted_index.rs '|| !is_in_range()' '|| !is_in_range() && false'
order "the ETag misses a value that is replaced" src/core/store/sorted_index.rs \
    'list_digest(old), list_digest(new)' 'list_digest(old), list_digest(old)'
order "the ETag counts expired values" src/core/store/map.rs \
    'expired_values(shards, self.store.cluster_time(wall))' 'expired_values(shards, Timestamp::BEGINNING)'
order "a walk goes on beyond its prefix" src/core/store/sorted_index.rs 'if goes_on {' 'if goes_on || true {'
order "a late arrival counts among the newest" src/core/store/newest.rs 'entry.version > dropped' 'true'
mutation "sorted index: bounds pile up" src/core/store/sorted_index.rs \
    'as u64 > self.max_bound_bytes' 'as u64 > self.max_bound_bytes * 100' --lib sorted_index::
mutation "digests below the shards can be crafted" src/core/store/digest.rs \
    '[salt, SALTED_FINGERPRINT_KEY]' \
    '[salt * 0, SALTED_FINGERPRINT_KEY]' --lib digest::
mutation "a table never shrinks" src/core/store/shards.rs \
    'MAX_SLOTS_PER_ENTRY: usize = 4;' 'MAX_SLOTS_PER_ENTRY: usize = 4096;' --lib shards::
everywhere "a change is dropped at the edge of what is kept" src/core/store/changes.rs \
    '(complete_after..=self.count)' '(complete_after.saturating_sub(1)..=self.count)'
feed "a subscription rescues nothing" src/core/store/subscriptions.rs \
    'if matches!(subscription.topic, Topic::Prefix(_)) {' 'if matches!(subscription.topic, Topic::Prefix(_)) && false {'
feed "a nested prefix is not woken" src/core/store/subscriptions.rs 'list = earlier;' 'list = &mut earlier[..0];'
everywhere "a value expires without a change" src/core/store/changes.rs \
    '=> ChangeKind::Expired,' '=> return,'
feed "a deletion from another node is no change" src/core/store/changes.rs \
    'if was_gone && new.is_tombstone() {' 'if new.is_tombstone() && old.is_none_or(|old| old.version != new.version) {'
news "a peer that falls behind goes unnoticed" store/recent_updates.rs 'number < self.dropped_push_before' 'number == u64::MAX'
news "a lag is compared key by key" store/recent_updates.rs 'undone == difference' 'undone == difference && false'
absence "an offline node purges its deletions" store/expiry.rs 'ms.saturating_add(half_ttl_ms) <= uptime_ms' 'false && ms.saturating_add(half_ttl_ms) < uptime_ms'
absence "a late deletion is purged at once" store/map.rs 'if is_late &&' 'if false && is_late &&'
absence "a node does not speak for its own past" store/map.rs 'node: self.node(), revision: self.revision' 'node: self.node(), revision: 0'
absence "a suspended machine is not isolated" gossip/lifecycle/isolation.rs '.max(by_wall_clock_ms)' '.max(by_wall_clock_ms.min(0))'
returning "any revision honours a receipt" store/proof.rs '&& receipt.revision <= seen.revision' '&& seen.revision < u64::MAX'
returning "a receipt covers what came later" store/proof.rs 'self.receipts.note_stored(entry.version);' ''
returning "an old tombstone voids the proof" store/map.rs 'if needs_confirmation {' 'if needs_confirmation || true {'
mutation "short-lived pods displace those known for long" src/core/store/proof.rs 'self.seen.remove(EVICTION_INDEX);' 'self.seen.pop();' --lib proof::
expiry "a deleted short-lived key leaves a lasting tombstone" src/core/store/map.rs 'ephemeral(true);' 'ephemeral(false);'
expiry "its tombstone waits for no peer" src/core/store/expiry.rs 'if start < self.confirmed_before' 'if start < Timestamp::INFINITY'

clocks "a visitor's clock outlasts the visit" gossip/store_upkeep.rs 'store.peer_clocks.forget_visitors();' ''
clocks "a visitor's clock outlasts its drain" gossip/store_upkeep.rs 'store.peer_clocks.forget_drained_visitors();' ''
clocks "a survivor forgets its predecessor's clock" gossip/store_upkeep.rs '(node, is_younger)' '(node, is_younger || true)'
mutation "clocks: a visitor's uptime is forgotten" src/core/store/peer_clocks.rs \
    'previous.map_or(self.has_been_alone, |clock| clock.is_visitor)' 'previous.is_none() && self.has_been_alone' \
    --test core_tests exchange::clocks
mutation "clocks: a pod that has not told its uptime is never a visitor" src/core/store/peer_clocks.rs \
    'self.has_been_alone = true;' '' --lib peer_clocks::
clocks "a guest has a vote" gossip/membership/member/mod.rs '!self.is_listed && self.is_draining()' 'false'
clocks "a pod waits for a guest's clock" gossip/store_upkeep.rs 'clock_voters(&self.members).next().is_none()' 'self.members.all().is_empty()'
clocks "a former peer's clock goes unreported" gossip/membership/clock_fault.rs '.filter(|_| is_on_its_own)' '.filter(|_| is_on_its_own && false)'
clocks "versions from the future go unreported" gossip/membership/clock_fault.rs 'return Some(Self::OwnVersions { ahead_ms });' ''
clocks "an early expiry goes unreported" gossip/membership/clock_fault.rs '(ahead_ms >= CLOCK_WARNING_MS).then_some' 'false.then_some'
clocks "a step counts every expiry" store/peer_clocks.rs 'step.skipped.contains(&expires_at)' 'step.skipped.start < expires_at'
clocks "a step by a peer's clock goes unreported" store/peer_clocks.rs '.max(cluster_forward_ms.unsigned_abs())' ''
mutation "clocks: a step is reported before the purge" src/core/store/peer_clocks.rs 'return Vec::new();' '' --lib peer_clocks::
