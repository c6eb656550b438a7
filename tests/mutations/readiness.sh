# shellcheck shell=bash
# A new pod serves only once it has the map, and claims the map only on evidence.

# What an exchange proves.
mutation "an exchange that left something out makes ready" exchange/conclusions.rs \
    '!self.gaps.we_will_lack && !may_hold' '!may_hold' exchange::turns
mutation "an exchange with a peer that starts makes ready" exchange/summary.rs \
    'has_all_of_peer && !self.claimed.is_starting' 'has_all_of_peer' exchange::confirmation
mutation "an exchange that somebody else opened makes ready" exchange/conclusions.rs \
    'self.summary.counted.given = self.summary.counted.sent;' \
    'self.summary.counted.given = self.summary.counted.sent; self.summary.verified.has_all_of_peer = true;' exchange::confirmation
mutation "a node is ready with deleted keys of its snapshot" exchange/conclusions.rs \
    'self.summary.counted.purged > 0 || ' '' snapshot::a_node_has
mutation "a pod takes a map's lineage without its entries" exchange/conclusions.rs \
    'has_all_of_peer && !self.summary.lacks_only_room {' 'has_all_of_peer && false {' exchange::lineage
mutation "a pod without room for the whole map keeps a lineage of its own" exchange/conclusions.rs \
    'has_all_of_peer && !self.summary.lacks_only_room {' 'has_all_of_peer {' exchange::lineage

# While others may have the map, a new pod waits.
mutation "a node is ready after a while though its peers refuse it" gossip/lifecycle/readiness.rs \
    'blocked_at_ms + self.silence_ms()' 'blocked_at_ms * 0 + self.silence_ms()' scenarios::roll_outs
mutation "serving pods that are out of reach hold nobody back" gossip/lifecycle/hold.rs \
    'if are_others_serving(members, now_ms) {' 'if false {' scenarios::serving_pods
mutation "silent DNS holds nobody back" gossip/lifecycle/hold.rs 'if is_dns_silent(members) {' 'if false {' scenarios::serving_pods
mutation "a stalled rollout goes on after 15 minutes" gossip/lifecycle/hold.rs \
    ' || is_listed_as_starting(members) {' ' {' scenarios::unattended
mutation "a look-up that finds nothing says that a node is alone" gossip/membership/group.rs \
    'members.discovery.lists_us() && members.all().is_empty()' 'members.all().is_empty()' scheduler::discovery
mutation "a failed look-up means that there is nobody" gossip/membership/discovery.rs \
    'Self::Unknown => return None,' 'Self::Unknown => (Coverage::Empty, Vec::new()),' scenarios::promises
mutation "a DNS answer without the pod is believed" gossip/membership/discovery.rs \
    'Self::Complete(_) | Self::NoRecords' 'Self::NoRecords' scenarios::dns_cache
mutation "a pod that is too small for the map becomes ready" gossip/membership/group.rs \
    'larger.max_by_key(|pod| pod.responded_ms)' 'larger.max_by_key(|pod| pod.responded_ms).and(None)' scenarios::room
mutation "a pod becomes ready with a part of a shrunk pod's map" store/quota.rs \
    'size_bytes.max(totals.bytes - totals.bytes / 5)' 'size_bytes' scenarios::room
mutation "a large snapshot makes a pod ready that has no room for the next write" exchange/conclusions.rs \
    '(lacks_values || will_lack_writes)' '(lacks_values || will_lack_writes && false)' scenarios::room
mutation "a pod that is enlarged in place is ready with a part" gossip/lifecycle/readiness.rs \
    '.max(fetch_until_ms)' '.max(fetch_until_ms * 0)' scenarios::full
mutation "a pod is ready before the others know it" gossip/lifecycle/readiness.rs \
    'uptime_ms < self.join_deadline_ms' 'false' scenarios::joining

# A time-out makes a pod ready, but does not give it the map.
mutation "a timeout gives the map" gossip/lifecycle/degraded.rs \
    'self.diagnosis = find_cause(members).map_or(Diagnosis::None, Diagnosis::Found);' 'self.ends_ms = 0;' scenarios::last_copies
mutation "a degraded pod claims the map" gossip/lifecycle/readiness.rs \
    'if self.has_map() => MapStatus' 'if self.is_ready() => MapStatus' scenarios::last_copies
mutation "the degraded state is not inherited" gossip/lifecycle/readiness.rs \
    'self.inherit_degraded(members, uptime_ms);' '' scenarios::last_copies
mutation "a pod may leave DNS unreached" gossip/membership/members.rs \
    'if member.is_missed() && !omits_us {' 'if false {' scenarios::last_copies
mutation "a truncated answer shows that a pod has left" gossip/membership/discovery.rs \
    'is_credible && name.coverage != Some(Coverage::Truncated)' 'is_credible' scenarios::partial_views::a_pod_that_starts_late
mutation "a guest that is cut off gives the map" exchange/mod.rs \
    'MapStatus::Whole if params.is_guest' 'MapStatus::Whole if false' scenarios::last_copies
mutation "a restart ends the degraded state" disk/unready_marker.rs 'format!("doubted {}' 'format!("{}' scenarios::degraded
