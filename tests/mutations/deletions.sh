# shellcheck shell=bash
# The proof of deletion for values with a TTL, guests, and pods that are alone. Sourced by tests/scripts/mutations.sh.

# Guards against a fast clock that are weaker than the expiry watermarks. Each drops a live key in the swarm of absences.
absence "weaker guard: none" store/seen_versions.rs '&& !may_have_expired' '&& (!may_have_expired || true)'
absence "weaker guard: the present clock" store/map.rs 'self.dirty.note_time(uptime_ms);' \
    'self.dirty.note_time(uptime_ms); self.proof.watermarks = Default::default(); self.proof.watermarks.raise(self.cluster_time(wall));'
absence "weaker guard: watermarks that are never passed on" exchange/mod.rs 'store.proof.watermarks.merge(watermarks);' 'let _ = &store;'
absence "weaker guard: only the watermarks of the peer" store/seen_versions.rs \
    '|| holder_watermarks.may_have_removed(expires_at)' '|| holder_watermarks.may_have_removed(expires_at) && false'
absence "the proof leaves out keys with a ttl" store/seen_versions.rs 'if has_watermarks {' 'if has_watermarks && false {'

watermarks() {
    mutation "watermarks: $1" "src/core/$2" "${@:3}" --test core_tests exchange::watermarks
}
watermarks "they are passed on only with the version vector" exchange/mod.rs \
    'store.proof.watermarks.merge(watermarks);' 'if self.params.is_isolated { store.proof.watermarks.merge(watermarks); }'
watermarks "evidence without them covers keys with a ttl" store/seen_versions.rs 'if has_watermarks {' 'if has_watermarks || true {'
watermarks "a purged tombstone raises none" store/map.rs 'self.proof.watermarks.raise(start);' 'let _ = start;'
watermarks "an outdated tombstone raises none" store/map.rs 'self.proof.watermarks.raise(expired_at);' 'let _ = expired_at;'
watermarks "an ephemeral tombstone comes without them" exchange/mod.rs 'if watermarks.must_precede(entry) &&' 'if false &&'
watermarks "an ephemeral tombstone goes with the hello" exchange/kind.rs ' && !store.proof.watermarks.must_precede(entry)' ' && (store.live() < usize::MAX)'
news "an ephemeral tombstone is pushed without its watermarks" push/outbox.rs ' || store.proof.watermarks.must_precede(entry)' ''
watermarks "a purged deletion raises them" store/map.rs '.filter(|_| !hid_unexpired_value)' ''
watermarks "there is only one" store/expiry_watermarks.rs 'time.unix_ms() / ERA_MS' 'time.unix_ms() / Timestamp::END_OF_TIME.unix_ms()'
watermarks "they are told only once" exchange/mod.rs 'if self.summary.watermark_level != level {' 'if self.summary.watermark_level.is_none() {'

absence "a guest ends an isolation" gossip/lifecycle/rejoin.rs \
    'if is_in_touch {' 'if keeps_in_touch || (summary.is_complete() && called.is_some()) {'
absence "a guest takes the only tombstones away" exchange/conclusions.rs \
    'if !is_confirmed && ' 'if self.gaps.peer_will_lack && '
absence "a guest carries the keys of a pod that was cut off to the group" gossip/lifecycle/rejoin.rs \
    '= summary.is_guest && summary.claimed.is_isolated' '= false && summary.claimed.is_isolated'
returning "one bystander uses up the wait of all" gossip/lifecycle/rejoin.rs 'if peer_kind != PeerKind::Bystander ||' 'if true ||'

lone_pod() {
    mutation "lone pods: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::lone_pods
}
lone_pod "one DNS answer makes a pod alone" gossip/membership/group.rs 'has_lasted && is_list' '(has_lasted || true) && is_list'
lone_pod "a DNS outage counts as being alone" gossip/membership/group.rs '&& !members.discovery.is_silent()' ''
lone_pod "a guest's TOMBSTONE_TTL is adopted" exchange/conclusions.rs 'if !self.summary.claimed.is_draining {' 'if true {'
lone_pod "each Job waits for a single replica" gossip/lifecycle/rejoin.rs 'Self::Alone' 'Self::Expected'
lone_pod "a guest keeps a pod from being alone" gossip/membership/group.rs 'member.process().is_some() && !member.is_guest();' 'member.process().is_some();'
