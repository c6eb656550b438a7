#!/usr/bin/env bash
# Mutation tests: breaks one rule of the core at a time, in a copy of the project, and demands that a test notices.
#
#   tests/scripts/mutations.sh [PATTERN]      all mutations, or those whose name matches the regular expression
#   tests/scripts/mutations.sh --check        none, but checks that each rule to break is still there
#
# SHARD=2/3 runs the second of three shards; each has its own build directory, so they can run side by side.
# Needs Rust and python3. The last line is the verdict, "mutations: N passed, N failed": a mutation passes if a test catches it.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

pattern=${1:-.}
# shellcheck source=tests/scripts/lib/mutant.sh
source tests/scripts/lib/mutant.sh

export ALL_SEEDS=1

# mutation NAME FILE OLD NEW TEST-ARGUMENTS...: a rule to break, and the tests of which one must fail then.
mutation() { rule "$@"; }

mutation "neither of two writes with the same time wins" src/core/store/merge.rs \
    'Some(ours) if ours.version >= record.version =>' \
    'Some(ours) if ours.version.to_bytes()[..8] >= record.version.to_bytes()[..8] =>' --test core_tests store::
mutation "of two writes with the same time the one with the smaller node id wins" src/core/store/merge.rs \
    'Some(ours) if ours.version >= record.version =>' \
    'Some(ours) if {
                let (a, b) = (ours.version.to_bytes(), record.version.to_bytes());
                (&a[..8], &b[8..]) >= (&b[..8], &a[8..])
            } =>' --test core_tests store::
mutation "an expired tombstone is merged like any other" src/core/store/merge.rs \
    'None if self.is_due_tombstone(' 'None if false && self.is_due_tombstone(' --test core_tests store::
mutation "a tombstone is purged too early" src/core/store/expiry.rs \
    '.saturating_add(self.ttl_ms(now_ms))' '.saturating_add(self.ttl_ms(now_ms) / 2)' --test core_tests store::
mutation "two settings of TOMBSTONE_TTL never agree" src/core/store/expiry.rs \
    'if ttl_ms >= self.ttl_ms(now_ms) {' 'if ttl_ms == u64::MAX {' --test core_tests scenarios::tombstone_ttls
mutation "an expired value is still readable" src/core/store/map.rs \
    'entry.has_value(self.cluster_time_ms(wall_ms))' \
    'entry.has_value(self.cluster_time_ms(wall_ms).min(0))' --test core_tests store::
mutation "a value that expired on its way is merged as a value" src/core/store/merge.rs \
    'expires_ms <= purge_horizon_ms' 'expires_ms == 0' --test core_tests scenarios::swarm
mutation "a value that expires gets a new version" src/core/store/entry.rs \
    'Self::new(self.key(), self.version, []' \
    'Self::new(self.key(), Version::new(start_ms, 0, 0), []' --test core_tests scenarios::swarm
mishap() {
    mutation "mishaps: $1" "${@:2}" --test core_tests scenarios::mishaps
}
mishap "a value that a fast clock has expired counts as deleted" src/core/exchange/isolation.rs \
    'entry.state() == EntryState::Lasting' '(entry.state() == EntryState::Lasting || !entry.is_tombstone())'
mishap "an expiry by one clock alone is final" src/core/store/peer_clocks.rs \
    '!self.least_ahead_ms.is_some_and(is_close)' 'self.least_ahead_ms.is_some_and(is_close) && false'
mishap "a TTL counts from the one slow clock that was heard" src/core/store/peer_clocks.rs 'if is_undecided {' 'if is_undecided && false {'
mishap "a pod that was replaced goes on voting" src/core/store/peer_clocks.rs \
    'nodes.contains(&clock.node)' 'nodes.contains(&clock.node) || true'
mishap "a reverted process drops what nobody has confirmed" src/core/exchange/isolation.rs '&& was_confirmed;' '&& (was_confirmed || true);'
mishap "a reverted process forgets over a restart what was confirmed" src/core/gossip/recovery.rs '.or(Some(newest))' '.max(Some(newest))'
mishap "a reverted process vouches for receipts that it has forgotten" src/core/store/isolation/proof.rs \
    '= self.receipts.last_given;' '= self.receipts.last_given.max(self.revision);'
mishap "the receipts of a reverted process count" src/core/store/isolation/proof.rs 'if was_reverted {' 'if was_reverted && false {'
mishap "the ETag of a list ignores the keys" src/core/store/order/list_digest.rs 'entry.hash() ^ ' ''
mishap "progress earns no time" src/core/exchange/pace.rs 'bytes * 1000 / MIN_BYTES_PER_S' 'bytes / MIN_BYTES_PER_S'
mishap "a revision that we have not reached is believed" src/core/exchange/isolation.rs 'item.revision <= store.revision()' 'true'
expiry() {
    mutation "expiry: $1" "${@:2}" --test core_tests scenarios::expiry
}
mutation "expiry: a tombstone's age counts from the write" src/core/store/expiry.rs \
    'if now_ms < self.legacy_until_ms' 'if true' --test core_tests exchange::versions
expiry "no value is ephemeral" src/core/store/writes.rs 'outlasts_current && self' 'false && outlasts_current && self'
expiry "a value that replaces a tombstone is ephemeral" src/core/store/entry.rs \
    'EntryState::Expired { .. } => false' 'EntryState::Expired { .. } => true'
expiry "a value that replaces a longer-lived one is ephemeral" src/core/store/entry.rs \
    'match self.state() {
            EntryState::Lasting | EntryState::Deleted' 'match self.state() {
            _ if self.is_ephemeral() => true,
            EntryState::Lasting | EntryState::Deleted'
mutation "expiry: a record stays ephemeral though it replaces a lasting value" src/core/store/merge.rs \
    'if lasts_long_enough {' 'if lasts_long_enough || true {' --test core_tests store::merging
mutation "expiry: a version that is ahead of the clock is forgotten and issued again" src/core/store/clock.rs \
    'version.time <= self.last' 'version.time > 0' --test core_tests store::merging
expiry "a new connection loses the ephemeral mark" src/core/exchange/claims.rs \
    '_ => record.with_ephemeral(true)' '_ => record'
expiry "expired entries block writes" src/core/store/purging.rs 'while self.bytes + needed > limit' 'while false'
expiry "older releases are sent the same tombstones again and again" src/core/exchange/finish.rs \
    'legacy_until_ms.unwrap_or(u64::MAX)' 'legacy_until_ms.unwrap_or(0)'
mutation "expiry: a current peer is taken for an older release" src/core/exchange/finish.rs \
    'if self.has_heard_expired_tombstone &&' 'if false &&' --test core_tests exchange::versions
mutation "values expire by the local clock alone" src/core/store/peer_clocks.rs \
    'wall_ms.saturating_add_signed(self.ahead_ms)' \
    'wall_ms.saturating_add_signed(self.ahead_ms * 0)' --test core_tests scenarios::hundred_nodes
mutation "a clock that was set is believed alone" src/core/store/peer_clocks.rs \
    'if jump_ms != 0 {' 'if jump_ms != 0 && false {' --test core_tests scenarios::clocks
mutation "a resting node goes by old readings of clocks that were set" src/core/store/peer_clocks.rs \
    'ours_was_set || theirs_was_set' 'false && (ours_was_set || theirs_was_set)' \
    --test core_tests scenarios::clocks
mutation "a newcomer forgets by its own clock" src/core/store/peer_clocks.rs \
    'if self.awaits_clocks(wall_ms) {' 'if self.awaits_clocks(wall_ms) && wall_ms == 0 {' --lib peer_clocks::
mutation "the others' clocks are forgotten between rare rounds" src/core/store/peer_clocks.rs \
    'if jump_ms != 0 {' 'if uptime_ms > 60_000 {
            self.clocks.clear();
            self.update_median();
        }
        if jump_ms != 0 {' --test core_tests scenarios::clocks
mutation "a node that comes back elsewhere has two votes" src/core/store/peer_clocks.rs \
    'peers.clamp(1, MAX_CLOCKS)' 'peers.max(MAX_CLOCKS)' --lib peer_clocks::
mutation "an isolation of any length counts" src/core/store/isolation/last_complete.rs \
    'passed_ms > tombstone_ttl_ms / 2' 'passed_ms > 0' \
    --lib isolation::
mutation "a halted process reads what waited in its sockets" src/core/store/isolation/halts.rs \
    'self.resumed_at_ms = uptime_ms;' '' --test core_tests scenarios::isolation::records_that_waited
mutation "a clock that comes late is believed" src/core/exchange/finish.rs \
    'if took_ms >= MAX_CLOCK_AGE_MS {' 'if took_ms >= MAX_CLOCK_AGE_MS.max(u64::MAX) {' --test core_tests exchange::clocks
mutation "a clock that is set back makes a late reply look fresh" src/core/exchange/finish.rs \
    '.saturating_sub(self.hello_uptime_ms);' \
    '.min(self.heard_at_ms.saturating_sub(self.hello_clock_ms));' --test core_tests exchange::clocks
mutation "another cluster is not refused" src/core/exchange/receive.rs \
    'if hello.cluster != self.identity.cluster {' 'if hello.cluster.is_empty() {' --test core_tests exchange::refusals
mutation "a responder that speaks version 1 only is called in version 2" src/core/exchange/receive.rs \
    'if ms == self.peer.tombstone_ttl_ms()' 'if ms > 0' --test core_tests exchange::versions
mutation "what only later nodes understand is refused in version 2" src/core/exchange/receive.rs \
    'Message::Unknown(_) if ' 'Message::Unknown(_) if false && ' --test core_tests exchange::versions
mutation "digests are truncated without the salt" src/core/store/digest.rs \
    'self.xor.wrapping_mul(salt | 1)' 'self.xor.wrapping_mul(salt * 0 | 1)' --test core_tests digest::
mutation "digests are truncated to their lower half" src/core/store/digest.rs \
    '((sum >> 32) as u32)' '((self.xor ^ salt ^ sum & 0) as u32)' --test core_tests digest::
mutation "an isolated node brings deleted keys back" src/core/exchange/isolation.rs \
    '&& self.peer_once_had(store, entry.version)' '&& self.peer_once_had(store, entry.version) && false' --test core_tests exchange::isolation
mutation "a node that was not isolated drops what a peer lacks" src/core/exchange/isolation.rs \
    'self.identity.is_isolated && may_be_dropped' 'may_be_dropped' --lib exchange::
mutation "a peer that never had an entry makes an isolated node drop it" src/core/exchange/isolation.rs \
    'saw_us_at.is_some_and(we_had_it_at)' 'saw_us_at.or(Some(u64::MAX)).is_some_and(we_had_it_at)' \
    --test core_tests isolation::
mutation "an old entry that came late counts as seen" src/core/store/isolation/checkpoints.rs \
    'oldest <= version' 'oldest != version' --lib isolation::
mutation "what was there hundreds of exchanges ago is forgotten" src/core/store/isolation/checkpoints.rs \
    'min_by_key(relative_gap)' 'min()' --lib isolation::
mutation "whoever contacts an isolated node can make it purge" src/core/exchange/send_records.rs \
    'if self.trusts_peer() {' 'if self.trusts_peer() || true {' --test core_tests exchange::isolation
mutation "an exchange that left something out counts as seen" src/core/exchange/finish.rs \
    'if self.we_will_lack {' 'if false {' --test core_tests exchange::isolation
mutation "a write takes its time from the wall clock alone" src/core/store/clock.rs \
    'own_time.max(current.time + 1)' \
    'wall_time' --test core_tests store::
mutation "versions count whole milliseconds" src/core/store/clock.rs \
    'u64::from(wall.fraction)' 'u64::from(wall.fraction & 0)' \
    --test core_tests scenarios::swarm
mutation "a version from the far future advances the clock" src/core/store/clock.rs \
    'seen.time.min(bound)' 'seen.time.max(bound.min(0))' --lib store::clock::
mutation "a clock that is set back makes writes older than the last exchange" src/core/store/clock.rs \
    'self.last = self.last.max(time_at(ms));' \
    'let _ = ms;' --test core_tests isolation::
mutation "a snapshot is read in spite of its checksum" src/core/disk/snapshot.rs \
    'stated_checksum != Some(checksum)' 'stated_checksum.is_none()' --test core_tests snapshot::every
journal() {
    mutation "journal: $1" "src/core/$2" "${@:3}" --test core_tests journal::
}
journal "a batch is not synced" disk/saver/append.rs 'Some(file.sync()?).filter' 'volume.identify(name).filter'
journal "its name is not synced" disk/saver/append.rs 'if !self.has_own_batch {' 'if false {'
journal "its name is synced only by its maker" disk/saver/append.rs 'if !self.has_own_batch {' 'if end.bytes < save.batch.len() as u64 + 100 {'
journal "a snapshot is renamed before it is synced" disk/saver/rewrite.rs 'let snapshot_id = file.get_mut().sync()?;' \
    'let snapshot_id = volume.identify(name).map_or_else(|| file.get_mut().sync(), Ok)?;'
journal "it is removed before the new snapshot is safe" disk/saver/rewrite.rs 'volume.sync_folder()?;
        host.with_store' 'host.with_store'
journal "a torn batch is believed" disk/journal.rs 'keys.iter().any(|&key| batch.is_valid_after(key))' 'true'
journal "it waits for a large snapshot" disk/saver/rewrite.rs 'if is_journal_due {' 'if is_journal_due && false {'
journal "the new snapshot lacks its last batches" disk/saver/rewrite.rs 'Some(snapshot))?;' 'Some(snapshot).filter(|_| false))?;'
journal "seen revisions are taken after the records" disk/saver/append.rs 'save.add_seen(self);' \
    'host.with_store(&mut |store, _| save.seen = store.seen_including_self()); save.add_seen(self);'
journal "a reboot purges kept deletions" disk/progress.rs 'was_out_of_touch = true' 'was_out_of_touch = false'
journal "a purged entry stays on disk" store/unsaved.rs 'Duty::Everything && restore_could_revive_key' 'Duty::Everything && false'
journal "expired values are replayed" disk/loader.rs '(progress.purged_until_ms,' '(progress.purged_until_ms.min(0),'
journal "another's snapshot goes unnoticed" disk/saver/places.rs 'if files.is_unchanged(volume) {' 'if true {'
journal "a failed append forgets its entries" disk/saver/append.rs 'host.put_back(save.cursor);' ''
journal "a failed snapshot forgets its entries" disk/saver/rewrite.rs 'host.put_back(taken);' 'drop(taken);'
journal "a failed save forgets a value that expired meanwhile" store/unsaved.rs 'old.is_some_and(Entry::was_taken)' 'false'
journal "a failed save repeats what is saved" store/saving.rs '|entry| entry.set_taken(false)' '|entry| entry.set_taken(true)'
journal "it takes the room of a growing map" disk/saver/backlog.rs '.max(files.snapshot.bytes + journal_bytes)' ''
journal "a stray one is given up" disk/saver/places.rs 'if files.stray == Some(Stray::Next) {' 'if false {'
journal "damage passes for a torn write" disk/journal.rs 'if has_gap || hides_batch ||' 'if hides_batch ||'
journal "a damaged length passes for a torn write" disk/journal.rs '{ holds_batch(rest)? }' '{ false }'
journal "what follows damage proves deletions" disk/loader.rs 'Part::Seen(_) if self.has_gap' 'Part::Seen(_) if false'
journal "a damaged one is overwritten" disk/saver/rewrite.rs 'if flaw == Some(Flaw::Damaged) {' 'if false {'
journal "a newer one passes for an older one" disk/sources.rs '&& history.precedes(snapshot)' ''
journal "a crash hides that damage was found" disk/aside.rs 'volume.create(UNTOLD_DAMAGE)?;' ''
journal "a follower waits for ever" disk/saver/follower.rs 'overdue_at_look_ms >= patience_ms ||' ''
journal "a follower forgets its renewals" store/unsaved.rs 'self.defer(entry, now_ms);' ''
journal "a follower never finds its renewals" store/saving.rs 'self.unsaved.deferred.settle(record);' ''
journal "a follower believes what is not synced" disk/saver/follower.rs 'if_found(volume.sync(&journal))?;' ''
journal "files with news are replaced" disk/saver/survey.rs 'Some(example) => Finding::News { example, writer: source.writer },' \
    'Some(_) => Finding::Known(source),'
journal "files are removed though they have grown" disk/saver/places.rs 'if !files.is_unchanged(volume) {' 'if false {'
journal "a garbled journal passes for a torn write" disk/journal.rs 'if is_garbled(&line)' 'if false'
journal "an aside journal without its snapshot is overlooked" disk/restore.rs 'if !is_current_rejected &&' 'if false &&'
journal "the newer files are left out for lack of room" disk/restore.rs 'min_by_key(written_ms)' 'max_by_key(written_ms)'
journal "a stale file brings deleted keys back" disk/restore.rs 'if files.len() > 1 {' 'if false {'
journal "a change is not overdue while a save hangs" store/unsaved.rs 'earlier(self.due_ms, self.taken_due_ms);' 'self.due_ms;'
waits() {
    mutation "waits: $1" "src/core/gossip/$2" "${@:3}" --test core_tests waits::
}
waits "a write sits out the timer" wanted.rs ' || asked.revision < self.mark.revision' ''
waits "holders sit out the timer after a newcomer" scheduler.rs '(is_outdated || self' '(is_outdated && false || self'
serving() {
    mutation "serving pods: $1" "src/core/gossip/$2" "${@:3}" --test core_tests scenarios::serving_pods
}
serving "they hold nobody back" lifecycle.rs 'members.are_others_serving() || (is_dns' '(is_dns'
serving "silent DNS holds nobody back" lifecycle.rs '(is_dns_silent && self' '(is_dns_silent && false && self'
serving "the wait never ends" lifecycle.rs 'self.loaded_at_ms + MAX_HELD_BACK_MS' 'self.loaded_at_ms + 99 * MAX_HELD_BACK_MS'
serving "a starting pod counts as one" members.rs ' && !is_starting(address))' ' && (!is_starting(address) || true))'
serving "one out of reach is not waited for" confirmations.rs 'is_vouched_for && !may_have_left' 'is_vouched_for && false && !may_have_left'
serving "a write needs no holder" confirmations.rs '(is_alone || has_holder)' '(is_alone || has_holder || true)'
serving "one leaves without a word" drain.rs 'if has_time_for_farewell &&' 'if has_time_for_farewell && false &&'
serving "any pod ends the doubt" missing_keys.rs '(was_unreached || process' '(true || was_unreached || process'
journal "a later file decides what was deleted" disk/loader.rs 'if self.stage == Stage::LaterFiles {' 'if false {'
mutation "a snapshot forgets what its node has seen" src/core/disk/loader.rs \
    'store.seen_revisions.restore(&seen)' 'drop(seen)' --test core_tests power_cuts::
mutation "a snapshot forgets the processes before its writer" src/core/gossip/recovery.rs \
    'if self.is_returning_from_file() { newest }' 'if false { newest }' --test core_tests snapshot::a_node_that
mutation "a snapshot is sent before the peers were asked" src/core/gossip/recovery.rs \
    'store.root().count > 0' 'false' --test core_tests power_cuts::
mutation "any peer vouches for a snapshot" src/core/gossip/recovery.rs \
    '!summary.peer_is_starting && !summary.peer_is_isolated' 'true' --test core_tests snapshot::
mutation "a peer vouches for entries of a snapshot that it lacks" src/core/gossip/recovery.rs \
    'summary.is_complete_except_postponed() &&' '' --test core_tests snapshot::
mutation "half a comparison is a verdict on a snapshot" src/core/gossip/recovery.rs \
    'summary.purged + summary.taken > 0' 'summary.purged > 0' --test core_tests snapshot::
mutation "a node is ready while it withholds its snapshot" src/core/exchange/finish.rs \
    ' || self.identity.withholds_up_to.is_some()' '' --test core_tests snapshot::
mutation "a restored node that is only ever called forgets its former ids" src/core/gossip/recovery.rs \
    'returning.is_overdue(uptime_ms) && !identity.is_isolated' 'returning.is_overdue(uptime_ms)' --test core_tests snapshot::
mutation "what was seen after a snapshot counts for the next process" src/core/exchange/isolation.rs \
    'revision.min(saved.revision)' 'revision.max(saved.revision)' --test core_tests snapshot::what
mutation "a node is ready with deleted keys of its snapshot" src/core/exchange/finish.rs \
    'self.summary.purged > 0 || ' '' --test core_tests snapshot::a_node_has
mutation "the clock starts behind its snapshot" src/core/store/restoring.rs \
    'observe(newest, writer_clock_ms)' 'observe(newest, writer_clock_ms.min(0))' --test core_tests snapshot::a_clock
mutation "what a node with a slow clock deletes is forgotten at once" src/core/store/time.rs \
    'wall_ms.clamp(earliest_ms,' \
    'wall_ms.clamp(earliest_ms.min(0),' --test core_tests exchange::isolation
mutation "writes are dated by what others' clocks seem to show" src/core/store/time.rs \
    'now_ms.saturating_sub(MAX_CLOCK_AGE_MS)' \
    'now_ms.max(MAX_CLOCK_AGE_MS)' --test core_tests scenarios::swarm
mutation "an exchange under a mad clock takes later writes along" src/core/store/time.rs \
    'now_ms.saturating_add(MAX_CLOCK_LEAD_MS)' 'now_ms.max(u64::MAX)' --test core_tests exchange::isolation
mutation "the responder takes an exchange for a confirmation" src/core/exchange/finish.rs \
    'self.summary.given = self.summary.sent;' 'self.summary.given = self.summary.sent; self.summary.is_confirmed_by_peer = true;' --test core_tests exchange::confirmation
mutation "a peer that drains confirms" src/core/exchange/finish.rs \
    '!self.summary.peer_is_draining && !self.peer_will_lack;' '!self.peer_will_lack;' --test core_tests exchange::confirmation
mutation "a responder that has begun to drain does not say so" src/core/exchange/finish.rs \
    'self.say_state(store);' '' --test core_tests exchange::confirmation
mutation "records are taken beyond the ceiling" src/core/store/merge.rs \
    '(bytes_after, limit)' '(bytes_after, u64::MAX - limit)' --test core_tests store::quota
mutation "a full node is sent what it lacks" src/core/exchange/send_records.rs \
    'try_reserve_at_peer(entry.cost())' 'try_reserve_at_peer(entry.cost().min(0))' --test core_tests exchange::full
mutation "what a peer refuses for lack of room counts as held there" src/core/exchange/receive.rs \
    'self.peer_will_lack = true;' '' --test core_tests exchange::full
mutation "a full node confirms what it lacks, and its peer does not see it" src/core/exchange/receive.rs \
    'self.say_full(store);
                self.say_missing();' 'self.say_full(store);' --test core_tests scenarios::full
mutation "once there is something else that fits, a node no longer says that it is full" src/core/exchange/finish.rs \
    'if has_caught_up {' 'if true {' --test core_tests exchange::full
mutation "deletions of others take any amount of room" src/core/store/merge.rs \
    '(bytes_after, limit)' '(bytes_after, limit).filter(|_| !record.is_tombstone())' --test core_tests store::quota
mutation "deletions of expiring keys are dropped above the quota" src/core/store/merge.rs \
    'None => {}' 'None if record.is_ephemeral() && self.bytes > self.limits.max_store_bytes => return Merged::Outdated, None => {}' \
    --test core_tests exchange::full
mutation "a deletion takes more room than the value did" src/core/store/quota.rs \
    'value_cost.max(EXPIRY_OVERHEAD_BYTES)' 'value_cost' --test core_tests store::quota
mutation "whoever calls a node can make it full" src/core/exchange/receive.rs \
    'if self.trusts_peer() {
                    store.record_refused(needed_bytes);' 'if self.trusts_peer() || true {
                    store.record_refused(needed_bytes);' --test core_tests exchange::full
mutation "a full member keeps others from exiting" src/core/gossip/confirmations.rs \
    'process.filled_revision >= revision' 'process.filled_revision > revision.max(1 << 60)' --test core_tests scheduler::members
mutation "what found no room is sent again at once" src/core/gossip/events.rs \
    'Some(_) if summary.is_either_side_full =>' 'Some(_) if summary.is_either_side_full && summary.sent > u64::MAX / 2 =>' --test core_tests exchange::full
mutation "an exchange that left something out confirms" src/core/exchange/finish.rs \
    '!self.summary.peer_is_draining && !self.peer_will_lack;' '!self.summary.peer_is_draining;' --test core_tests exchange::turns
mutation "an exchange that left something out makes ready" src/core/exchange/finish.rs \
    'peer_is_starting && !self.we_will_lack;' 'peer_is_starting;' --test core_tests exchange::turns
mutation "an exchange with a peer that starts makes ready" src/core/exchange/finish.rs \
    '!self.summary.peer_is_starting &&' '' --test core_tests exchange::confirmation
mutation "an exchange that somebody else opened makes ready" src/core/exchange/finish.rs \
    'self.summary.given = self.summary.sent;' 'self.summary.given = self.summary.sent; self.summary.has_caught_up = true;' --test core_tests exchange::confirmation
mutation "what was received before the drain is not handed over" src/core/store/draining.rs \
    'self.hand_over.get_or_insert(self.revision);' 'self.hand_over.get_or_insert(0);' --test core_tests store::writes
mutation "a write while draining is not handed over" src/core/store/writes.rs \
    'self.hand_over = Some(self.revision);' '' --test core_tests store::writes
mutation "a node is ready as soon as it starts" src/core/gossip/lifecycle.rs \
    'uptime_ms >= self.ready_at_ms(members)' 'uptime_ms * 0 == 0' --lib lifecycle::
mutation "a node waits for a ready peer for ever" src/core/gossip/lifecycle.rs \
    'uptime_ms >= self.ready_at_ms(members)' 'uptime_ms == u64::MAX' --lib lifecycle::
mutation "a node is ready after a while though its peers refuse it" src/core/gossip/lifecycle.rs \
    'refused_at_ms + self.silence_ms()' 'refused_at_ms * 0 + self.silence_ms()' --test core_tests scenarios::roll_outs
mutation "a newcomer that could not hear the others lets more of them become ready" src/core/gossip/lifecycle.rs \
    'if !self.timeout.is_extensible() {' 'if true {' --test core_tests scenarios::roll_outs
mutation "two newcomers that let each other in are ready though the others refuse them" src/core/gossip/members.rs \
    '&& !summary.peer_is_starting &&' '&&' --test core_tests scenarios::roll_outs
mutation "a look-up that finds nothing says that a node is alone" src/core/gossip/members.rs \
    'self.discovery.lists_us() && self.members.is_empty()' 'self.members.is_empty()' --test core_tests scheduler::discovery
mutation "DNS: a failed look-up means that there is nobody" src/core/gossip/service_name.rs \
    'Self::Unknown => return None,' 'Self::Unknown => (Coverage::Empty, Vec::new()),' --test core_tests scenarios::promises
mutation "DNS: one NXDOMAIN removes pods that respond" src/core/gossip/service_name.rs \
    'if coverage != Coverage::Complete {' 'if coverage == Coverage::Truncated {' --test core_tests scenarios::dns
mutation "DNS: a cached NXDOMAIN is not waited for" src/core/gossip/service_name.rs \
    'Self::Complete(_) | Self::NotYet' 'Self::Complete(_)' --test core_tests scenarios::dns
mutation "DNS: replicas=all goes by a stale list" src/core/gossip/confirmations.rs \
    'self.discovery.is_fresh(now_ms)' 'self.discovery.is_fresh(now_ms * 0)' --test core_tests scheduler::discovery
mutation "DNS: an unlisted caller is looked up only once" src/core/gossip/members.rs \
    'hurry(LOOK_UP_EVERY_MS, now_ms)' 'hurry(0, now_ms)' --test core_tests scenarios::dns
mutation "DNS: a load balancer counts as all pods" src/core/gossip/members.rs \
    'self.load_balanced().is_some()' 'false' --test core_tests scheduler::discovery
cache() {
    mutation "DNS cache: $1" "src/core/gossip/$2" "${@:3}" --test core_tests scenarios::dns_cache
}
cache "callers are not remembered" members.rs 'self.acquaintances.note(address, Source::Meeting, now_ms);' ''
cache "what a peer names is ignored" members.rs 'self.acquaintances.note(address, Source::Hearsay, now_ms);' ''
cache "an old answer removes the pods of a fresh one" members.rs '&& may_be_there {' '&& may_be_there && false {'
cache "an omitted pod takes no introductions" members.rs 'self.discovery.omits_us() || self.listed()' 'self.listed()'
cache "a pod whose peers are gone takes none" members.rs 'self.listed().all(Member::is_gone)' 'false'
cache "every pod takes them" members.rs 'self.listed().all(Member::is_gone)' 'true'
cache "a new pod that is listed asks for none" members.rs 'if is_new || self.takes' 'if is_new && false || self.takes'
cache "contact prolongs an acquaintance" acquaintances.rs 'now_ms < acquaintance.expires_ms' 'now_ms < acquaintance.forgotten_ms'
cache "the next contact counts as the first" acquaintances.rs 'acquaintance.forgotten_ms = now_ms + lifetime_ms;' ''
cache "an unlisted pod counts like a listed one" confirmations.rs 'wanted.saturating_sub(listed_able)' 'wanted'
cache "an unlisted pod never counts" confirmations.rs 'wanted.saturating_sub(listed_able)' '0'
cache "an answer without the pod is believed" service_name.rs 'Self::Complete(_) | Self::NotYet' 'Self::NotYet'
cache "the declared time is ignored" discovery.rs 'self.declared_cache_ms.is_some()' 'false'
cache "the wait outlasts an older startup probe" discovery.rs 'self.declared_cache_ms.is_some()' 'true'
cache "a pod that is ready by the clock denies keys" lifecycle.rs 'self.phase <= Phase::Doubting' 'self.phase < Phase::Doubting'
cache "peers that DNS reveals late get no time" lifecycle.rs 'hidden_at_ms + self.timeout.ms()' 'hidden_at_ms + 1'
cache "the only pod exits at once" drain.rs '&& !awaits_successor' ''
mutation "a node that starts says that a key is absent" src/core/gossip/lifecycle.rs \
    'self.is_searching() && may_have_peers' 'false && may_have_peers' --test core_tests scheduler::discovery
mutation "a node that drains contacts only those that respond" src/core/gossip/scheduler.rs \
    'members.end_back_offs(now_ms);' '' --test core_tests scheduler::waiting
mutation "a node exits before others have everything" src/core/gossip/drain.rs \
    'members.have_taken_over(revision)' '(members.have_taken_over(revision) || elapsed_ms > 0)' --lib lifecycle::
mutation "writes are taken until the drain ends" src/core/gossip/drain.rs \
    '>= self.timeout_ms / 2' '>= self.timeout_ms' --lib lifecycle::
mutation "clients that go on writing keep a drain from ending" src/core/gossip/drain.rs \
    'is_half_over || peers_hold_initial_writes' 'is_half_over' --lib lifecycle::
mutation "a write is taken after the last look at who has everything" src/core/gossip/drain.rs \
    'exit.is_some() || is_half_over' 'is_half_over' --lib lifecycle::
mutation "a drain never ends" src/core/gossip/drain.rs \
    'elapsed_ms >= self.timeout_ms' 'elapsed_ms == u64::MAX - self.timeout_ms' --lib lifecycle::
mutation "a node that has met nobody waits for others" src/core/gossip/drain.rs \
    'is_list_current && members.has_always_been_alone()' 'is_list_current && !members.has_always_been_alone() && revision == 0' \
    --lib lifecycle::
mutation "a signal that comes twice at once ends the drain" src/sys/signals.rs \
    'first.name == name && now' 'first.name != name && now' --lib signals::
mutation "a node counts once for each of its addresses" src/core/gossip/confirmations.rs 'nodes.dedup();' '' --test core_tests scheduler::members
mutation "a holder that no longer responds counts" src/core/gossip/member.rs \
    'self.health = Health::Failing(Box::new(streak));' 'if !self.is_responsive() { self.health = Health::Failing(Box::new(streak)); }' --test core_tests scheduler::members
mutation "a holder need not respond again after a newcomer" src/core/gossip/confirmations.rs \
    'has_responded_since(self.newcomer_response)' 'has_responded_since(0)' --test core_tests scheduler::members
mutation "nodes that all drain let each other go" src/core/gossip/confirmations.rs '0 => false,' '0 => self.all().iter().all(needs_no_more),' --test core_tests scheduler::members
mutation "the drain counts on what was confirmed before it" src/core/gossip/members.rs 'process.confirmed_revision = 0;' '' --test core_tests scheduler::members
mutation "replicas=all counts who has not confirmed" src/core/gossip/confirmations.rs \
    '!self.holds(member, revision)' '!self.holds(member, revision * 0)' --test core_tests scheduler::members
mutation "a pod that is gone is said to be out of reach at once" src/core/gossip/member.rs \
    'streak.since_ms + SETTLED_MS' 'streak.since_ms' --test core_tests scheduler::transitions
mutation "an address that is missing from one answer has left" src/core/gossip/transitions.rs \
    'get_or_insert(now_ms) + SETTLED_MS' 'get_or_insert(now_ms) + 0 * SETTLED_MS' --test core_tests scheduler::transitions
mutation "what never responded is said to be back" src/core/gossip/transitions.rs \
    '(FailingFromTheStart, Transition::Failing)' '(FailingAfterJoining, Transition::Failing)' --test core_tests scheduler::transitions
mutation "a peer that has failed once waits for its round" src/core/gossip/scheduler.rs \
    '!member.keeps_failing()' 'false' --test core_tests scheduler::transitions
mutation "the peer may want more than was offered" src/core/exchange/receive.rs \
    'still_offered.ok_or(Refusal::Grammar)?' 'still_offered.unwrap_or(0)' \
    --test core_tests exchange::turns
mutation "a turn is held in memory whole" src/core/exchange/reply.rs \
    'if self.turn.is_piece_full() {' 'if self.turn.is_piece_full() && false {' --test core_tests exchange::turns
mutation "a large record is sent before there is room for it" src/core/exchange/send_records.rs \
    'if is_large && !self.turn.sends_large_next {' 'if false {' --test core_tests exchange::turns
mutation "a newcomer asks for everything a step after it has looked at its store" src/core/exchange/first_turn.rs \
    'self.say(Message::List(Bucket::ROOT, Vec::new()));' 'self.turn.to_ask.push_back(Bucket::ROOT);' --test core_tests exchange::turns
mutation "a shard whose records fill a piece is sent no further" src/core/exchange/turn.rs \
    'self.earlier_bytes += self.out.len();' 'self.earlier_bytes += self.out.len(); self.rest_of_bucket.truncate(1);' --test core_tests exchange::turns
mutation "a turn ends in the middle of a shard" src/core/exchange/turn.rs \
    'FULL_TURN_BYTES + overrun_bytes' 'FULL_TURN_BYTES + overrun_bytes.min(0)' --test core_tests exchange::turns
mutation "large records travel among the small ones" src/core/exchange/send_records.rs \
    'if entry.value().is_some_and(|value| ' 'if entry.value().is_some_and(|value| value.len() > LARGE_VALUE_BYTES && ' --test core_tests exchange::small_first
mutation "a path that has stalled still gets large packets" src/core/exchange/path_mtu.rs \
    'fallback.since_ms + fallback.duration_ms' 'fallback.since_ms' --test core_tests scenarios::small_mtu
mutation "large packets are tried again every minute" src/core/exchange/path_mtu.rs \
    'longer_ms.min(MAX_FALLBACK_MS)' 'previous.duration_ms.min(MAX_FALLBACK_MS)' --test core_tests scenarios::small_mtu
mutation "all peers begin with the same shard" src/core/exchange/turn.rs \
    'bucket.first() ^ first_shard' 'bucket.first() | first_shard & 0' --test core_tests exchange::turns
mutation "records that were left out count as sent" src/core/exchange/receive.rs \
    'Message::Withheld => self.we_will_lack = true,' 'Message::Withheld => {}' --test core_tests exchange::turns
slow() {
    mutation "$@" --test core_tests scenarios::drain::nodes_on_busy
}
mutation "each message is received in a step of its own" src/core/exchange/step.rs \
    'self.messages < MAX_STEP_MESSAGES' 'self.messages < MAX_STEP_MESSAGES.min(1)' --test core_tests exchange::turns::records
slow "each record is a piece by itself" src/core/exchange/turn.rs \
    'self.out.len() >= FULL_PIECE_BYTES' 'self.out.len() >= FULL_PIECE_BYTES.min(1)'
mutation "a peer has everything, says a node of which none has" src/core/gossip/confirmations.rs \
    'confirmed.unwrap_or(0)' 'confirmed.unwrap_or(u64::MAX)' --test core_tests scheduler::members
mutation "a clock that is set back makes a write look old" src/core/store/clock.rs \
    'self.last = self.last.max(time_at(ms));' 'let _ = ms;' --test core_tests exchange::isolation
# Promises that broke once: the swarm of small clusters must find them by itself.
promise() {
    mutation "$@" --test core_tests scenarios::promises
}
promise "nodes that drain count on each other" src/core/gossip/confirmations.rs '0 => false,' '0 => self.all().iter().all(needs_no_more),'
promise "a node is counted once for each of its addresses" src/core/gossip/confirmations.rs 'nodes.dedup();' ''
promise "a holder that was replaced still counts" src/core/gossip/confirmations.rs 'has_responded_since(self.newcomer_response)' 'has_responded_since(0)'
promise "a holder that is gone still counts" src/core/gossip/member.rs 'self.health = Health::Failing(Box::new(streak));' 'if !self.is_responsive() { self.health = Health::Failing(Box::new(streak)); }'
promise "a node exits before others have everything, as the swarm sees it" src/core/gossip/drain.rs \
    'members.have_taken_over(revision)' '(members.have_taken_over(revision) || elapsed_ms > 0)'
promise "nodes take writes until their drain ends" src/core/store/draining.rs 'self.intake = self.intake.max(Intake::ClosedToWrites);' ''
promise "an isolated node drops what its peer never had" src/core/exchange/isolation.rs \
    'saw_us_at.is_some_and(we_had_it_at)' 'saw_us_at.or(Some(u64::MAX)).is_some_and(we_had_it_at)'
promise "a newcomer is ready through another newcomer" src/core/exchange/receive.rs \
    'Message::Starting => self.summary.peer_is_starting = true,' 'Message::Starting => {}'

mutation "the numbers of entries are not compared" src/core/exchange/opening.rs \
    'xor == 0 && extra_entries == 0' 'xor == 0' --test core_tests exchange::crafted_keys
mutation "a first turn may have any number of updates" src/core/exchange/opening.rs \
    'len() < MAX_RECENT_UPDATES' 'len() < MAX_RECENT_UPDATES.max(usize::MAX)' --test core_tests exchange::recent_updates
mutation "an update of the initiator explains nothing" src/core/exchange/opening.rs \
    'Item { hash, version }.fingerprint();' 'Item { hash, version }.fingerprint() & 0;' --test core_tests exchange::recent_updates
mutation "the responder sends what an isolated node has perhaps seen deleted" src/core/exchange/compare.rs \
    'if self.may_send_unasked() =>' 'if self.may_send_unasked() || true =>' --test core_tests exchange::
mutation "an isolated node tells its news whole" src/core/exchange/first_turn.rs \
    'let may_send_whole = !self.identity.is_isolated;' 'let may_send_whole = true;' --test core_tests exchange::
mutation "news is told to whoever is known to have it" src/core/store/recent_updates.rs \
    'update.revision > known.revision' 'update.revision > known.revision.min(0)' --test core_tests exchange::recent_updates
mutation "a peer is told what has come from it" src/core/store/relaying.rs \
    'update.from = Some(node);' 'update.from = Some(node).filter(|_| false);' --test core_tests store::recent_updates
mutation "rows do not count entries" src/core/store/digest.rs \
    'wrapping_add(count_term)' \
    'wrapping_add(count_term * 0)' --test core_tests exchange::crafted_keys
mutation "keys can be chosen that collide in a table" src/core/store/shards.rs \
    'key_hash.wrapping_mul(self.factor)' 'key_hash ^ self.factor' --lib shards::
mutation "a deletion by prefix fails halfway" src/api/map.rs \
    'values.max_by_key(|entry| entry.version)' 'values.min_by_key(|entry| entry.version)' --lib api::map::
order() {
    mutation "order: $1" "${@:2}" --test core_tests store::order
}
order "a write during the build is added twice" src/core/store/order/mod.rs 'Extent::Below(end) => hash < end' 'Extent::Below(end) => end > 0'
order "a neighbour in the table counts for the wrong range" src/core/store/order/mod.rs '|| !is_in_range()' '|| !is_in_range() && false'
order "the ETag misses a value that is replaced" src/core/store/order/mod.rs \
    'list_digest(old), list_digest(new)' 'list_digest(old), list_digest(old)'
order "the ETag counts expired values" src/core/store/order/walk.rs 'store.unpurged_values(wall_ms)' 'store.unpurged_values(0)'
order "a walk goes on beyond its prefix" src/core/store/order/walk.rs 'if goes_on {' 'if goes_on || true {'
order "a late arrival counts among the newest" src/core/store/newest.rs 'entry.version > dropped' 'true'
mutation "order: bounds pile up" src/core/store/order/mod.rs \
    'as u64 > self.max_bound_bytes' 'as u64 > self.max_bound_bytes * 100' --lib order::
mutation "digests below the shards can be crafted" src/core/store/digest.rs \
    '[salt, SALTED_FINGERPRINT_KEY]' \
    '[salt * 0, SALTED_FINGERPRINT_KEY]' --lib digest::
mutation "a shard is checked by the digest that the store has" src/core/exchange/trie_view.rs \
    'xor: item.salted_fingerprint(salt)' 'xor: (item.fingerprint() ^ salt & 0)' --test core_tests exchange::crafted_keys
mutation "recent updates explain any difference" src/core/exchange/opening.rs \
    'if are_equal {' \
    'if are_equal || !self.updated_hashes.is_empty() {' --test core_tests exchange::
mutation "an exchange goes on after a halt" src/peer/socket.rs \
    'if self.is_stale() {' 'if self.is_stale() && false {' --test node_tests peer_port::halts
mutation "calls that queued up during a halt are served" src/peer/responder.rs \
    'MAX_BACKLOG: usize = 4096' 'MAX_BACKLOG: usize = 0' --test node_tests peer_port::halts
mutation "strangers take all slots" src/peer/slots.rs \
    '!is_member(other), MAX_STRANGERS' '!is_member(other), MAX_SLOTS' --lib slots::
mutation "an idle member makes room before a stranger" src/peer/slots.rs \
    '(is_member(occupant.ip),' '(!is_member(occupant.ip),' --lib slots::
mutation "a connection with an exchange under way makes room" src/peer/slots.rs \
    'occupant.idle_since.is_some() && is_in_group' 'is_in_group' --lib slots::
mutation "a DNS reply with another id is believed" src/peer/dns/message.rs \
    'id != self.id ||' 'id != id ||' --lib dns::
mutation "one nameserver's denial outweighs another's failure" src/peer/dns/resolver.rs \
    'if found.addresses.is_empty() => {}' 'if found.addresses.is_empty() => result = Ok(found),' --test node_tests resolver::a_failure
mutation "a connection is kept for ever" src/peer/kept.rs \
    'now < idle.used_at + IDLE_TIMEOUT' 'now >= idle.used_at' --lib kept::
mutation "a job waits for the one before" src/sys/pool.rs \
    'queue.idle < queue.tasks.len()' 'queue.threads == 0' --lib pool::
mutation "growing requests take all memory and wait for each other" src/http/request_memory.rs \
    'need.now <= free_to_grow' 'need.now <= free.max(free_to_grow)' --lib request_memory::
mutation "a table never shrinks" src/core/store/shards.rs \
    'MAX_SLOTS_PER_ENTRY: usize = 4;' 'MAX_SLOTS_PER_ENTRY: usize = 4096;' --lib shards::
mutation "a second exchange is opened with a peer" src/core/gossip/flights.rs \
    'self.open.iter().any(|flight| flight.peer == *peer)' 'self.open.iter().all(|flight| flight.peer != *peer) && false' \
    --test core_tests scheduler::
mutation "a head that does not respond is waited for" src/core/gossip/flights.rs \
    'now_ms + self.timeout_ms(' 'now_ms + 100 * self.timeout_ms(' --test core_tests scheduler::
mutation "exchanges that take long leave no room" src/core/gossip/flights.rs \
    'late.min(MAX_LATE)' 'late.min(0)' --test core_tests scheduler::
mutation "a busy peer has failed" src/core/gossip/scheduler.rs \
    'now_ms + BUSY_BACK_OFF_MS' 'now_ms + 1_000' --test core_tests scheduler::back_off
mutation "what a busy peer has left is forgotten until the next round" src/core/gossip/scheduler.rs \
    'member.wanted = member.wanted.max(flight.wanted);' '' --test core_tests scheduler::rounds
mutation "a peer that always has more is asked for ever" src/core/gossip/scheduler.rs \
    'member.futile_calls <= MAX_FUTILE_CALLS' 'true' --test core_tests scheduler::pacing
mutation "a large map is fetched by rounds" src/core/gossip/scheduler.rs \
    'if was_news { 0 }' 'if was_news && false { 0 }' --test core_tests scheduler::pacing
mutation "a refused caller is not looked up" src/core/gossip/scheduler.rs \
    'Event::Refused(_) => members.discovery.hurry(LOOK_UP_EVERY_MS, now_ms),' 'Event::Refused(_) => {}' --test core_tests scenarios::roll_outs
mutation "truncated answers do not add up" src/core/gossip/service_name.rs \
    'if coverage != Coverage::Complete {' 'if coverage == Coverage::Empty {' --test core_tests scenarios::convergence::shuffled
mutation "rest: a node rests although nobody calls it" src/core/gossip/rounds.rs \
    'is_called && members' '(is_called || true) && members' --test core_tests scenarios::rest
mutation "rest: rounds form no ring" src/core/gossip/rounds.rs \
    'self.cycle.extend(members.ring().next());' '' --test core_tests scenarios::rest
mutation "rest: the interval outgrows the tombstones" src/core/gossip/rest.rs \
    'tombstone_ttl_ms / MIN_ROUNDS_PER_TOMBSTONE_TTL' 'tombstone_ttl_ms' --test core_tests scenarios::rest
mutation "an address that a peer has told proves something" src/core/exchange/mod.rs \
    'self.role == Role::Initiator && self.identity.trust != ResponderTrust::Untrusted' 'self.role == Role::Initiator' \
    --test core_tests exchange::addresses

# Holes in feeds: the model checker must find them by itself, some also the clients in simulated clusters.
feed() {
    mutation "$@" --test core_tests feeds::whoever_folds
}
everywhere() {
    feed "$@"
    mutation "$1, simulated" "${@:2}" --test core_tests scenarios::feeds::
}
everywhere "a change is dropped at the edge of what is kept" src/core/store/changes.rs \
    'self.latest.len().checked_sub(unseen)?' \
    '(self.latest.len() + 1).checked_sub(unseen)?.saturating_sub(1)'
everywhere "a feed resumes one change too late" src/api/feed/mod.rs \
    '(Stage::Synced, position.count)' \
    '(Stage::Synced, (position.count + 1).min(store.changes.count()))'
everywhere "a value expires without a change" src/core/store/bookkeeping.rs \
    'return Some(ChangeKind::Expired);' 'return None;'
feed "a position of another process is taken for ours" src/api/position.rs \
    'let is_ours = self.node == store.node();' 'let is_ours = self.node == store.node() || self.count > 0;'
mutation "a reset leaves a client with the id of another process" src/api/feed/mod.rs \
    'position.node != store.node()' 'position.node == store.node()' --test core_tests feeds::a_client
mutation "the state counts from its end" src/api/feed/mod.rs \
    'out.push_str("event: synced\n");' 'self.seen = store.changes.count();
        out.push_str("event: synced\n");' --test core_tests feeds::a_state
mutation "what changes while the state is sent is told at its end only" src/api/feed/mod.rs \
    'if !self.is_turn_of_state() {' 'if !self.is_turn_of_state() && self.is_synced() {' \
    --test core_tests feeds::a_state
mutation "changes that never end starve the state" src/api/feed/mod.rs \
    'self.give_turn_to_state();' 'if fit == Fit::Written { self.give_turn_to_state(); }' --test core_tests feeds::a_state
feed "an event has the position behind the next change" src/api/feed/mod.rs \
    'count: number }' 'count: store.changes.count().min(number + 1) }'
feed "a poll that returns a part goes on behind the rest" src/api/prefix.rs \
    'position.count = number - 1;' \
    'position.count = number;'
feed "a deletion from another node is no change" src/core/store/bookkeeping.rs \
    'if was_gone && new.is_tombstone() {' 'if new.is_tombstone() && old.is_none_or(|old| old.version != new.version) {'
news() {
    mutation "news: $1" "src/core/$2" "${@:3}" --test core_tests -- news:: scheduler::deliveries exchange::links
}
news "a head passes it on to its own level too" news/tree.rs 'height: level - 1' 'height: level'
news "any peer may be a head" news/tree.rs 'needs_head && may_forward(peer)' 'needs_head && (may_forward(peer) || true)'
news "a head is not asked to answer" news/branch.rs '!self.is_leaf() || batch' 'batch'
news "a lost link has lost nothing" news/branch.rs 'self.sent = self.delivered;' ''
news "a new head begins where the old one stopped" news/outbox.rs 'map(|old| old.delivered).min()' 'map(|old| old.sent).min()'
news "a peer that falls behind goes unnoticed" store/recent_updates.rs 'position < self.dropped_news_before' 'position == u64::MAX'
news "what an exchange has brought is not passed on" news/reader.rs 'store.pass_on_again(item, self.height);' 'let _ = item;'
news "a full head acknowledges" news/reader.rs '!is_stored && self.is_passing_on()' '!is_stored && false'
news "a returning node takes old values" news/reader.rs 'if identity.postpones(' 'if false && identity.postpones('
news "a late head stays" gossip/member.rs ' && !self.is_late' ''
news "a flood is not batched" news/batching.rs '> limit' '> 1_000 * limit'
news "a lag is compared key by key" store/explain.rs 'undone == difference' 'undone == difference && false'
news "version 1 is offered it" exchange/first_turn.rs 'is_needed && self.allows_extensions()' 'is_needed'
news "the rounds of a large group leave the ring" gossip/rounds.rs 'self.has_news && self.is_in_order' 'self.has_news && self.is_in_order && false'
mutation "only the first slice of a large shard is sent" src/core/exchange/send_records.rs \
    'bucket.contains(next.first())' 'bucket.contains(next.first()) && false' --test core_tests exchange::turns
mutation "a snapshot walks on through a rebuilt table" src/core/disk/snapshot_writer.rs \
    '(&self.cursor) {' '(&self.cursor) && false {' --test core_tests snapshot::
mutation "a node rests before it has seen every peer" src/core/gossip/process.rs \
    'self.agreed_revision == revision' 'self.agreed_revision <= revision' --test core_tests scenarios::rest

absence() {
    mutation "absence: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::absences
}
absence "an offline node purges its deletions" store/touch.rs 'until_ms < uptime_ms' 'false && until_ms < uptime_ms'
absence "a late deletion is purged at once" store/merge.rs 'if is_late &&' 'if false && is_late &&'
absence "receipts are not saved" disk/saver/append.rs 'if !base.receipts.contains(receipt) {' 'if !base.receipts.contains(receipt) && false {'
absence "a node does not speak for its own past" store/isolation/proof.rs 'node: self.node(), revision: self.revision' 'node: self.node(), revision: 0'
absence "a suspended machine is not isolated" store/isolation/last_complete.rs '.max(by_wall_clock_ms)' '.max(by_wall_clock_ms.min(0))'
absence "a node that was cut off asks nobody first" gossip/recovery.rs 'withholds_up_to: Some(newest)' 'withholds_up_to: Some(newest).filter(|_| false)'

returning() {
    mutation "return: $1" "src/core/$2" "${@:3}" --test core_tests exchange::returning
}
returning "any revision honours a receipt" store/isolation/receipts.rs '&& receipt.revision <= seen.revision' '&& seen.revision < u64::MAX'
returning "a receipt covers what came later" store/bookkeeping.rs 'self.receipts.note_stored(version);' ''
returning "a full peer gives a receipt" exchange/finish.rs 'if !is_confirmed {' 'if false {'
returning "a hand-over leaves no receipt" exchange/finish.rs 'let is_last_chance = self.summary.peer_is_draining;' 'let is_last_chance = false;'
returning "an empty peer gets everything" exchange/compare.rs 'if self.identity.is_isolated && !store' 'if false && self.identity.is_isolated && !store'
returning "a tombstone that has run out is not missed" exchange/send_records.rs 'if is_gone &&' 'if false && is_gone &&'
returning "an old value is taken at once" exchange/receive.rs '&record, self.summary.peer_is_draining) {' '&record, self.summary.peer_is_draining) && false {'
mutation "return: news during a drain is saved unconfirmed" src/core/gossip/drain.rs \
    'store.close_to_peers();' '' --test core_tests scenarios::absences
returning "an old tombstone voids the proof" store/bookkeeping.rs 'if needs_confirmation {' 'if needs_confirmation || true {'
returning "two isolated nodes are in touch" exchange/finish.rs '|| are_both_isolated {' '|| are_both_isolated && false {'
mutation "short-lived pods displace those known for long" src/core/store/isolation/seen.rs 'self.seen.remove(EVICTION_INDEX);' 'self.seen.pop();' --lib seen::
expiry "a deleted short-lived key leaves a lasting tombstone" src/core/store/writes.rs 'ephemeral(true);' 'ephemeral(false);'
mutation "expiry: a newcomer forgets such a deletion" src/core/wire/write.rs 'Message::Keeps(expiry_ms).write(out);' 'let _ = expiry_ms;' --test core_tests exchange::versions
expiry "its tombstone waits for no peer" src/core/store/expiry.rs 'if start_ms < self.confirmed_before_ms' 'if start_ms < u64::MAX'

require_rules mutations

if ! [[ ${SHARD:-1/1} =~ ^([1-9][0-9]*)/([1-9][0-9]*)$ ]] || ((BASH_REMATCH[1] > BASH_REMATCH[2])); then
    echo "mutations: SHARD is '$SHARD', must be like 2/3" >&2
    exit 2
fi
shard=${BASH_REMATCH[1]} shards=${BASH_REMATCH[2]}

cd "$copy" || exit 1
for ((index = shard - 1; index < ${#rules[@]}; index += shards)); do
    eval "set -- ${rules[index]}"
    printf '%s\0' "${@:1:4}" "${*:5}"
done | python3 tests/scripts/lib/mutate.py
