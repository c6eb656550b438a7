# shellcheck shell=bash
# The rules for a group that changes, which tests/scripts/mutations.sh breaks.

joining "a new pod is no member" gossip/membership/members.rs 'if is_new_pod {' 'if false {'
joining "the probe waits for DNS instead" gossip/lifecycle/readiness.rs \
    '!members.has_joined() && uptime_ms < self.join_deadline_ms' 'members.discovery.omits_us()'
joining "the probe does not wait" gossip/lifecycle/readiness.rs 'uptime_ms < self.join_deadline_ms' 'false'
joining "the probe waits only a second for distant pods" gossip/lifecycle/readiness.rs 'if members.join_expects_answer() {' 'if false {'
joining "the probe waits for dead addresses" gossip/membership/join.rs '&& is_there' ''
joining "a join calls two pods at a time" gossip/schedule/scheduler.rs 'members.join_awaits(member) || (needs' 'false || (needs'
joining "a new pod fetches the map from all peers at once" gossip/gossip_loop.rs 'set_lacks_map(!lifecycle.has_map())' 'set_lacks_map(false)'
joining "one exchange is enough" gossip/membership/join.rs '< EXCHANGES_WITH_EACH' '< 1'
joining "pods that peers name are not told" gossip/membership/members.rs 'if self.has_joined() {' 'if true {'
joining "names from before the join are dropped" gossip/membership/members.rs 'if self.has_joined() {' 'if !self.join.is_calling() {'
joining "a call of the peer confirms a write" gossip/membership/member/process.rs \
    'self.known_revision = self.known_revision.max(summary.revision);' 'self.confirmed_revision = summary.revision;'
joining "contact prolongs a new pod's time" gossip/membership/members.rs 'if is_new_pod && has_joined {' 'if false {'
joining "a new pod inherits the record of its address" gossip/membership/unlisted_peers.rs 'unlisted_peer.address != address' 'true'
joining "a call to the former pod counts against the new one" gossip/schedule/scheduler.rs 'pod.plan.awaits_first_call()' 'false'
joining "one lost packet undoes a join" gossip/membership/members.rs ' && pod.join.joined_ms().is_none()' ''
joining "a new pod that was out of reach is not called again" gossip/membership/members.rs $'self.unlisted_peers.admit(address, now_ms);\n        } else' '} else'
joining "a join never ends" gossip/membership/join.rs '*self = Self::Over;' ''
joining "a join gives up on a pod that has withheld its keys" gossip/schedule/scheduler.rs \
    'members.join_awaits(member).then(' '(members.join_awaits(member) && !member.plan.was_futile()).then('
mutation "a join calls a busy peer fifty times a second" src/core/gossip/membership/member/call_plan.rs \
    'self.unfinished_calls <= MAX_QUICK_REPEATS' 'true' --test core_tests scheduler::pacing
mutation "a join calls a hopeless peer ten times a second" src/core/gossip/schedule/scheduler.rs \
    'process.responded_ms + SPARE_AFTER_RETRIES_MS' 'process.responded_ms' --test core_tests scheduler::pacing
joining "a pod is awaited only once it has answered" gossip/state.rs 'self.members.record_caught_up(caller);' ''
joining "a pod is awaited before it has the map" gossip/membership/confirmations.rs 'member.join.has_caught_up()' 'true'
joining "keys from a draining pod are withheld" gossip/lifecycle/rejoin.rs 'New if summary.claimed.is_draining' 'New if false'
joining "a pod is not called once DNS lists it" gossip/membership/member/mod.rs 'self.plan.want(Priority::Spare);' ''
joining "a Job holds up the purge" gossip/state.rs '!self.members.has_only_joined(peer)' 'true'

joining "pods that are gone take the slots" gossip/schedule/calls.rs 'if member.is_unavailable() {' 'if false {'
joining "a named pod queues behind those that are gone" gossip/schedule/calls.rs \
    'member.join.is_named() && member.plan.awaits_first_call()' 'member.plan.wanted() == Some(Priority::Join)'
joining "untried addresses are named" gossip/membership/members.rs '=> member.staying_process().is_some()' '=> !member.is_unavailable()'
joining "an answer from before the start is remembered" gossip/membership/members.rs 'is_new && member.has_run_beside_us()' 'is_new'
joining "a pod that has left DNS passes for a guest" gossip/membership/members.rs 'self.unlisted_peers.forget(member.address);' ''
joining "a pod that has only joined is called after its drain" gossip/membership/members.rs 'if is_leaving_pod &&' 'if false &&'
joining "untried addresses take all slots" gossip/schedule/calls.rs 'in_doubt >= MAX_IN_DOUBT' 'false'

joining "a stalled pod is awaited" gossip/membership/confirmations.rs '!self.is_too_small(member, now_ms)' 'true'
joining "a degraded pod counts as stalled" exchange/conclusions.rs 'claimed.map_status == Some(MapStatus::Starting)' 'claimed.is_starting'
joining "a pod counts as stalled by an old answer" gossip/membership/confirmations.rs 'call.revision >= self.revision &&' ''
joining "a pod counts as stalled by its word alone" gossip/membership/confirmations.rs '&& !self.members.may_be_serving(member, now_ms)' ''

joining "a guest does not outwait the DNS cache" gossip/lifecycle/readiness.rs 'return members.admitted_ms().is_none()' 'return false'
joining "guests take themselves for the group" gossip/lifecycle/readiness.rs '= !self.is_guest_by_dns(members)' '= true'

site() { mutation "small sites: $1" "src/core/gossip/$2" "${@:3}" --test core_tests scenarios::small_sites; }
site "a restored pod believes frozen lists" lifecycle/hold.rs 'if self.doubts_ready_list(members) {' 'if false {'
site "a restored pod doubts live lists" lifecycle/hold.rs '&& !is_listed_as_starting(members)' '&& (!is_listed_as_starting(members) || true)'
site "a restored pod does not outwait the cache" lifecycle/hold.rs 'members.discovery.lag_ms()' '0'
site "any file counts as the map" lifecycle/readiness.rs 'Hold::begin(loaded == Loaded::Snapshot' 'Hold::begin(loaded != Loaded::Nothing'
site "an empty list makes a pod the only ready one" membership/group.rs '&& discovery.lists_us_as_ready()' ''
site "a peer is written off at once" membership/group.rs 'heard_ms + discovery.lag_ms()' 'heard_ms'
site "a degraded pod confirms that a key is absent" membership/confirmations.rs ' && !self.needs_peer' ''
mutation "a forgotten peer is called on its old connection" src/core/gossip/membership/members.rs \
    'member.process().is_some() && !member.is_load' '!member.is_load' --test core_tests scheduler::discovery
site "a guest's calls erase that it is a guest" membership/members.rs ' || earlier.is_some_and(|pod| pod.is_draining)' ''
mutation "a pod that DNS denies claims the map" src/core/gossip/membership/group.rs 'members.discovery.is_unconfigured() && ' '' --lib readiness::

empty_start() { mutation "empty start: $1" src/node/empty_start.rs "${@:2}" --test node_tests snapshots::empty_start; }
empty_start "a guest reports" 'is_guest || ' ''
empty_start "an early write hides it" '=> has_own_write(&store),' '=> false,'
empty_start "a joining pod reports" '=> has_own_write(&store),' '=> true,'
empty_start "a peer's expired keys do not count" '|| has_earlier_expiry ' ''
empty_start "older keys do not end the report" ' && !self.has_earlier_record(store)' ''
joining "a pod that we have given up delays writes again" gossip/membership/members.rs 'if has_responded || !self' 'if true || has_responded || !self'
