# shellcheck shell=bash
# A deleted key stays deleted.

# Tombstones.
mutation "a tombstone is purged too early" store/expiry.rs '.saturating_add(self.ttl_ms())' '.saturating_add(self.ttl_ms() / 2)' store::
mutation "two settings of TOMBSTONE_TTL never agree" store/expiry.rs \
    'self.ttl_source = ttl_source;' 'let _ = ttl_source;' scenarios::tombstone_ttls
mutation "an offline node purges its deletions" store/expiry.rs \
    'ms.saturating_add(half_ttl_ms) <= uptime_ms' 'false && ms.saturating_add(half_ttl_ms) < uptime_ms' scenarios::absences
mutation "a late deletion is purged at once" store/map.rs 'if is_late &&' 'if false && is_late &&' scenarios::absences
mutation "what a node with a slow clock deletes is forgotten at once" store/peer_clocks.rs \
    '.clamp(earliest,' '.clamp(earliest.min(Timestamp::BEGINNING),' exchange::isolation
mutation "a value that replaces a tombstone is ephemeral" store/entry.rs \
    'EntryState::Expired { .. } => false' 'EntryState::Expired { .. } => true' scenarios::expiry
mutation "a record stays ephemeral though it replaces a lasting value" store/map.rs \
    'if lasts_long_enough {' 'if lasts_long_enough || true {' store::merging
mutation "deletions of expiring keys are dropped above the quota" store/map.rs \
    'None => {}' \
    'None if record.is_ephemeral() && self.bytes() > self.capacity.bytes => return Merged::Outdated, None => {}' exchange::full
mutation "a DNS outage counts as being alone" gossip/membership/group.rs '&& !members.discovery.is_silent()' '' scenarios::lone_pods

# Absent keys.
mutation "an absent key gets no tombstone" store/map/absent.rs \
    'if current.is_none() && key.len() > max_key_bytes {' 'if current.is_none() || key.len() > max_key_bytes {' scenarios::absent_keys
mutation "an old tombstone stands for a new deletion" store/map/absent.rs \
    'if current.is_none() && key.len() > max_key_bytes {' 'if current.is_some() || key.len() > max_key_bytes {' scenarios::absent_keys
mutation "logouts use up the share" store/quota.rs \
    'self.blind_bytes + cost <= share_bytes' 'self.tombstone_bytes + cost <= share_bytes' scenarios::absent_keys
mutation "blind tombstones take the room of writes" store/quota.rs \
    'reserve_bytes + self.bytes_beside(limit_bytes)' 'reserve_bytes' scenarios::absent_keys
mutation "a value that replaces a blind tombstone leaves a lasting one" store/entry.rs \
    '  EntryState::Blind => true,' 'EntryState::Blind => false,' scenarios::absent_keys
mutation "a tombstone stays blind though it has found its value" store/map.rs \
    'if record.is_blind() && !ours' 'if false && record.is_blind() && !ours' scenarios::absent_keys
mutation "a deletion is forgotten without a mark" store/map/absent.rs \
    'if is_due && let' 'if is_due && false && let' scenarios::absent_keys

# Absences that outlast the tombstones.
mutation "an isolated node brings deleted keys back" exchange/isolation.rs '|| entry.is_tombstone() {' '|| true {' exchange::isolation
mutation "a frozen process reads what waited in its sockets" gossip/lifecycle/isolation.rs \
    'self.epoch = Epoch { began_at_uptime_ms: uptime_ms };' '' scenarios::isolation::records_that_waited
mutation "a suspended machine is not isolated" gossip/lifecycle/isolation.rs \
    '.max(by_wall_clock_ms)' '.max(by_wall_clock_ms.min(0))' scenarios::absences
mutation "a guest ends an isolation" gossip/lifecycle/rejoin.rs \
    'if is_in_touch {' 'if keeps_in_touch || (summary.is_complete() && called.is_some()) {' scenarios::absences
mutation "the proof leaves out keys with a ttl" store/seen_versions.rs \
    'if has_watermarks {' 'if has_watermarks && false {' scenarios::absences
mutation "a node that was cut off asks nobody first" gossip/lifecycle/rejoin.rs \
    'withholds_up_to: Some(newest)' 'withholds_up_to: Some(newest).filter(|_| false)' exchange::rejoining
mutation "a rejoining node takes an old value without asking" exchange/mod.rs \
    '&record, self.summary.claimed.is_draining) {' '&record, self.summary.claimed.is_draining) && false {' exchange::rejoining
mutation "a snapshot is sent before the peers were asked" gossip/lifecycle/rejoin.rs 'store.root().count > 0' 'false' power_cuts::

# Files.
mutation "a reboot purges kept deletions" disk/progress.rs \
    'was_out_of_touch = true' 'was_out_of_touch = false' journal::a_deletion_that_no_peer
mutation "a purged entry stays on disk" store/dirty.rs 'if restore_could_revive_key' 'if false' journal::a_deleted_login_stays_gone
mutation "a stale file brings deleted keys back" disk/restore.rs 'if files.len() > 1 {' 'if false {' journal::healing::files_with_a_key_that
mutation "provably deleted keys are merged" disk/saver/merge.rs \
    '!was_deleted &&' '(!was_deleted || true) &&' journal::healing::a_recent_value_stays_out
