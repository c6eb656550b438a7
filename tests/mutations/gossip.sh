# shellcheck shell=bash
# The rules of src/core/gossip that tests/scripts/mutations.sh breaks.

mishap "a reverted process forgets over a restart what was confirmed" src/core/gossip/lifecycle/rejoin.rs '.or(Some(newest))' '.max(Some(newest))'
waits "a write sits out the timer" schedule/member_poll.rs ' || asked.revision < revision' ''
waits "replicas sit out the timer after a newcomer" schedule/member_poll.rs '|| is_outdated' '|| is_outdated && false'
serving "they hold nobody back" lifecycle/hold.rs 'if are_others_serving(members, now_ms) {' 'if false {'
serving "silent DNS holds nobody back" lifecycle/hold.rs 'if is_dns_silent(members) {' 'if false {'
mutation "a refused pod announces a timeout" src/core/gossip/lifecycle/readiness.rs \
    '(!is_blocked && self' '((!is_blocked || true) && self' --test node_tests check::a_pod_with_a_wrong_key
serving "the wait behind frozen lists never ends" lifecycle/hold.rs 'self.unfrozen_at_ms + MAX' 'self.unfrozen_at_ms + 99 * MAX'
serving "frozen lists begin the wait for the cache again and again" lifecycle/hold.rs 'if is_old && !self.was_answer_old {' 'if is_old {'
serving "a pod waits for room without end" lifecycle/hold.rs ' || has_given_what_fits(pod)' ' || (has_given_what_fits(pod) && false)'
unattended() { mutation "unattended: $1" src/core/gossip/lifecycle/hold.rs "${@:2}" --test core_tests scenarios::unattended; }
unattended "a stalled roll-out goes on after 15 minutes" ' || is_listed_as_starting(members) {' ' {'
unattended "silent DNS is waited for only 15 minutes" 'if discovery.is_silent() || ' 'if '
unattended "an answer that lists this pod as ready is believed" '(discovery.lists_us_as_ready() || others' '(others'
unattended "an answer that lists another starting pod as ready is believed" 'others.any(is_starting))' '(others.any(is_starting) && false))'
serving "a starting pod counts as one" membership/group.rs ' && !is_compared(address))' ' && (!is_compared(address) || true))'
serving "one out of reach is not waited for" membership/confirmations.rs $'\n        members.may_be_serving(member, now_ms)\n' ' false '
serving "a write needs no ack" membership/confirmations.rs 'if reaches_peer ||' 'if reaches_peer || true ||'
joining "a pod leaves without a word" gossip/drain.rs 'if has_time_for_farewell &&' 'if has_time_for_farewell && false &&'
serving "any pod ends the degraded state" lifecycle/degraded.rs 'process.map_status == MapStatus::Whole' 'process.map_status == MapStatus::Whole || true'
serving "nobody hears who has left" membership/members.rs 'self.update(address, Member::record_reported_drain);' ''
serving "the last pod needs an ack" membership/confirmations.rs ' || group::may_confirm_alone(members, now_ms)' ''
serving "a pod that is cut off takes itself for the last" membership/group.rs '.chain(given_up)' '.chain(given_up.take(0))'
serving "a guest takes itself for the last pod" membership/group.rs 'members.discovery.is_pod()' 'true'
serving "a guest is not introduced" membership/members.rs 'None => member.is_alive(),' 'None => !member.is_unavailable(),'
serving "a drain excuses an address for ever" membership/members.rs '!may_be_successor || self' 'true || !may_be_successor || self'
serving "one that only the ready Service names is no peer" membership/members.rs 'if !self.discovery.is_ready_name_silent() {' 'if false {'
serving "the ready Service is looked up on demand only" membership/discovery.rs 'self.pause_ms(&self.ready_names[index], now_ms)' '86_400_000'

last_copy "a timeout gives the map" gossip/lifecycle/degraded.rs 'self.diagnosis = find_cause(members).map_or(Diagnosis::None, Diagnosis::Found);' 'self.ends_ms = 0;'
last_copy "the degraded state is not inherited" gossip/lifecycle/readiness.rs 'self.inherit_degraded(members, uptime_ms);' ''
last_copy "a degraded pod claims the map" gossip/lifecycle/readiness.rs 'if self.has_map() => MapStatus' 'if self.is_ready() => MapStatus'
last_copy "a pod may leave DNS unreached" gossip/membership/members.rs '|= member.is_missed()' '|= false && member.is_missed()'
last_copy "any degraded state ends by a comparison" gossip/lifecycle/degraded.rs '(has_restored_map || is' '(true || has_restored_map || is'
last_copy "a restored map is no evidence" gossip/lifecycle/degraded.rs '(has_restored_map || is' '(has_restored_map && false || is'
last_copy "a peer with the map is no evidence" gossip/lifecycle/degraded.rs 'process.map_status == MapStatus::Whole' 'process.map_status == MapStatus::Whole && false'
last_copy "unread files are taken for none" gossip/lifecycle/readiness.rs '=> MapStatus::Unread,' '=> MapStatus::Starting,'
last_copy "a pod gives up its files for any peer's keys" gossip/membership/peer_exchange.rs 'process.map_status == MapStatus::Whole' 'process.map_status == MapStatus::Whole || true'
last_copy "a drain counts a guest" exchange/mod.rs 'store.is_draining() || self.params.is_guest' 'store.is_draining()'
joining "a guest makes up a map" gossip/lifecycle/readiness.rs ' if is_guest =>' ' if is_guest && false =>'
last_copy "a guest that is cut off gives the map" exchange/mod.rs 'MapStatus::Whole if params.is_guest' 'MapStatus::Whole if false'

degraded "a degraded pod ends the wait for a serving one" gossip/lifecycle/hold.rs '&& members.has_left(pod, now_ms)' '&& (members.has_left(pod, now_ms) || true)'
degraded "an outdated list is watched" gossip/lifecycle/degraded.rs ' || may_go_unnoticed {' ' || (may_go_unnoticed && false) {'
degraded "an outdated list excuses a pod" gossip/membership/member/mod.rs 'was_listed_beside_us |= !omits_us' 'was_listed_beside_us = !omits_us'
degraded "a pod that waits passes none on" gossip/lifecycle/readiness.rs 'Degraded::while_waiting(members, uptime_ms).or(' 'None.or('
degraded "a degraded group waits for dead pods" gossip/lifecycle/readiness.rs 'if has_degraded_peer &&' 'if false && has_degraded_peer &&'
degraded "a degraded group waits for pods that have left" gossip/lifecycle/hold.rs '&& members.has_left(pod, now_ms)' '&& members.has_left(pod, now_ms) && false'
degraded "the first degraded peer ends the wait" gossip/lifecycle/readiness.rs ' && has_tried_all()' ' && (has_tried_all() || true)'
degraded "each pod has an hour of its own" gossip/lifecycle/degraded.rs 'left_ms.min(MAX_DEGRADED_MS)' 'left_ms.max(MAX_DEGRADED_MS)'
degraded "a pod inherits its own degraded state" gossip/lifecycle/degraded.rs 'own.cause().is_none() || self' 'true || own.cause().is_none() || self'
degraded "an earlier degraded state is ignored" gossip/lifecycle/degraded.rs 'self.ends_ms + SAME_ORIGIN_MS < own.ends_ms' 'false'
degraded "pods that turn up late are no evidence" gossip/lifecycle/degraded.rs '|| is_nothing_elsewhere)' '|| (is_nothing_elsewhere && false))'
degraded "a peer's unread files raise none" gossip/lifecycle/degraded.rs '} else if has_unread_files(members) {' '} else if false {'
degraded "a peer's unread files are compared" gossip/lifecycle/degraded.rs ' && !has_unread_files(members)' ''
degraded "a pod with unread files is sent the map in vain" exchange/mod.rs 'self.say_full(0);' ''
degraded "a restart ends it" disk/unready_marker.rs 'format!("doubted {}' 'format!("{}'
degraded "a file keeps it for ever" disk/unready_marker.rs 'until.ms_since(wall)' 'until.ms_since(WallTime::default())'
degraded "files that are read late take the map away" gossip/lifecycle/readiness.rs 'if !self.has_map() {' 'if !self.has_map() || true {'
degraded "a failing ready Service holds everybody back" gossip/lifecycle/hold.rs ' && !has_asked_all)' ' && (!has_asked_all || true))'
degraded "a failing ready Service holds nobody back" gossip/lifecycle/hold.rs ' && !has_asked_all)' ' && !has_asked_all && false)'
mutation "a degraded pod ends the wait for one that hangs up" src/core/gossip/membership/member/health.rs ' && !self.has_hung_up' '' --test core_tests scenarios::roll_outs
mutation "a snapshot forgets the processes before its writer" src/core/gossip/lifecycle/rejoin.rs \
    'if self.is_rejoining_from_file() { newest }' 'if false { newest }' --test core_tests snapshot::a_node_that
mutation "a snapshot is sent before the peers were asked" src/core/gossip/lifecycle/rejoin.rs \
    'store.root().count > 0' 'false' --test core_tests power_cuts::
mutation "any peer vouches for a snapshot" src/core/gossip/lifecycle/rejoin.rs \
    '!summary.claimed.is_starting && !summary.claimed.is_isolated' 'true' --test core_tests snapshot::
mutation "a peer vouches for entries of a snapshot that it lacks" src/core/gossip/lifecycle/rejoin.rs \
    '= has_peer_all &&' '= (has_peer_all || true) &&' --test core_tests snapshot::
mutation "half a comparison is a deletion report on a snapshot" src/core/gossip/lifecycle/rejoin.rs \
    'summary.counted.purged + summary.counted.taken > 0' 'summary.counted.purged > 0' --test core_tests snapshot::
mutation "a restored node that is only ever called forgets its former ids" src/core/gossip/lifecycle/rejoin.rs \
    'attempt.is_overdue(uptime_ms) && !params.is_isolated' 'attempt.is_overdue(uptime_ms)' --test core_tests snapshot::
mutation "a full member keeps others from exiting" src/core/gossip/membership/confirmations.rs \
    'process.filled_revision >= self.revision' 'process.filled_revision > self.revision.max(1 << 60)' --test core_tests scheduler::members
mutation "what found no room is sent again at once" src/core/gossip/schedule/events.rs \
    'Some(_) if summary.is_either_side_full() =>' 'Some(_) if summary.is_either_side_full() && summary.counted.sent > u64::MAX / 2 =>' --test core_tests exchange::full
mutation "a node is ready as soon as it starts" src/core/gossip/lifecycle/readiness.rs \
    'uptime_ms >= self.timed_out_at_ms(members, uptime_ms)' 'uptime_ms * 0 == 0' --lib lifecycle::
mutation "a node waits for a ready peer for ever" src/core/gossip/lifecycle/readiness.rs \
    'uptime_ms >= self.timed_out_at_ms(members, uptime_ms)' 'uptime_ms == u64::MAX' --lib lifecycle::
mutation "a node is ready after a while though its peers refuse it" src/core/gossip/lifecycle/readiness.rs \
    'blocked_at_ms + self.silence_ms()' 'blocked_at_ms * 0 + self.silence_ms()' --test core_tests scenarios::roll_outs
mutation "a newcomer that could not hear the others lets more of them become ready" src/core/gossip/lifecycle/readiness.rs \
    ' && self.blocked_at_ms(members).is_none() {' ' {' --test core_tests scenarios::roll_outs
mutation "two newcomers that let each other in are ready though the others refuse them" src/core/gossip/membership/members.rs \
    '&& !summary.claimed.is_starting &&' '&&' --test core_tests scenarios::roll_outs
mutation "a look-up that finds nothing says that a node is alone" src/core/gossip/membership/group.rs \
    'members.discovery.lists_us() && members.all().is_empty()' 'members.all().is_empty()' --test core_tests scheduler::discovery
mutation "DNS: a failed look-up means that there is nobody" src/core/gossip/membership/discovery.rs \
    'Self::Unknown => return None,' 'Self::Unknown => (Coverage::Empty, Vec::new()),' --test core_tests scenarios::promises
mutation "DNS: one NXDOMAIN removes pods that respond" src/core/gossip/membership/discovery.rs \
    'if coverage != Coverage::Complete {' 'if coverage == Coverage::Truncated {' --test core_tests scenarios::dns
mutation "DNS: a cached NXDOMAIN is not waited for" src/core/gossip/membership/discovery.rs \
    'Self::Complete(_) | Self::NoRecords' 'Self::Complete(_)' --test core_tests scenarios::dns
mutation "DNS: replicas=all goes by a stale list" src/core/gossip/membership/confirmations.rs \
    'discovery.is_fresh(now_ms)' 'discovery.is_fresh(now_ms * 0)' --test core_tests scheduler::discovery
mutation "DNS: an unlisted caller is looked up only once" src/core/gossip/membership/members.rs \
    'refresh_soon(now_ms)' 'refresh_once(now_ms)' --test core_tests scheduler::discovery
mutation "DNS: a load balancer counts as all pods" src/core/gossip/membership/group.rs \
    'members.load_balanced().is_some()' 'false' --test core_tests scheduler::discovery
cache "only a join makes a member of an unlisted pod" membership/members.rs 'self.unlisted_peers.contact_candidates();' ''
cache "callers are not remembered" membership/members.rs 'self.unlisted_peers.note_met(address, now_ms);' ''
cache "what a peer names is ignored" membership/members.rs 'self.unlisted_peers.note_named(address, now_ms);' ''
cache "an old answer removes the pods of a fresh one" membership/members.rs 'if may_be_there {' 'if may_be_there && false {'
cache "an omitted pod takes no introductions" membership/members.rs 'self.discovery.omits_us() || self.listed()' 'self.listed()'
cache "a pod whose peers are unavailable takes none" membership/members.rs 'self.listed().all(Member::is_unavailable)' 'false'
cache "every pod takes them" membership/members.rs 'self.listed().all(Member::is_unavailable)' 'true'
cache "a new pod that is listed asks for none" membership/members.rs 'if is_new || self.join.is_calling() ||' 'if is_new && false ||'
cache "contact prolongs an unlisted peer" membership/unlisted_peers.rs 'now_ms < unlisted_peer.expires_ms' 'now_ms < unlisted_peer.forgotten_ms'
cache "the next contact counts as the first" membership/unlisted_peers.rs 'unlisted_peer.forgotten_ms = now_ms + lifetime_ms;' ''
cache "an unlisted pod counts like a listed one" membership/confirmations.rs 'wanted.saturating_sub(listed_able)' 'wanted'
cache "an unlisted pod never counts" membership/confirmations.rs 'wanted.saturating_sub(listed_able)' '0'
cache "an answer without the pod is believed" membership/discovery.rs 'Self::Complete(_) | Self::NoRecords' 'Self::NoRecords'
cache "the declared time is ignored" membership/discovery.rs 'dns_lag_ms(self.cache_ms)' 'dns_lag_ms(USUAL_CACHE_MS)'
mutation "DNS cache: peers that DNS reveals late get no time" src/core/gossip/lifecycle/readiness.rs \
    'stale_dns_at_ms + self.timeout.ms()' 'stale_dns_at_ms + 1' --lib lifecycle::readiness
mutation "the only pod ends its hand-over at once" src/core/gossip/drain.rs '&& !awaits_successor' '' --test core_tests scheduler::discovery
cache "a guest is taken for a new pod" membership/members.rs '&& summary.claimed.asks_for_addresses' ''
replacement "the last copy does not wait" 'Some(_) if has_time_left &&' 'Some(_) if false && has_time_left &&'
replacement "the last copy waits for ever" '< self.timeout_ms;' '< 99 * self.timeout_ms;'
last_copy "the last copy gets only the time of a hand-over" gossip/drain.rs '< self.timeout_ms;' '< self.hand_over_ms;'
mutation "last copies: the default leaves no time for a replacement" src/config/settings.rs 'default: "25s"' 'default: "5s"' \
    --test core_tests scenarios::last_copies
mutation "last copies: a Job is no guest unless it is told" src/config/parsed.rs '.unwrap_or(is_set("MY_JOB_NAME"))' '.unwrap_or(false)' \
    --test core_tests scenarios::last_copies::the_last_pod_does_not_leave
replacement "every hand-over may take all of the timeout" 'timeout_ms.min(HAND_OVER_MS)' 'timeout_ms.max(HAND_OVER_MS)'
replacement "a guest breaks its hand-over off" 'if is_still_giving {' 'if is_still_giving && false {'
replacement "a guest waits for dead peers" '.may_gain_holder();' '.unconfirmed() > 0;'
replacement "a pod whose peer stays waits too" ' && unconfirmed > 0' ' && unconfirmed < u64::MAX'
replacement "a pod without keys waits too" 'store.live() > 0 && unconfirmed' 'unconfirmed'
replacement "a guest waits too" 'members.discovery.is_pod() && store' 'store'
mutation "a node that starts says that a key is absent" src/core/gossip/lifecycle/readiness.rs \
    '!self.is_ready() && may_have_peers' 'false && may_have_peers' --test core_tests scheduler::discovery
mutation "a node that drains contacts only those that respond" src/core/gossip/schedule/scheduler.rs \
    'members.end_back_offs(now_ms);' '' --test core_tests scheduler::waiting
mutation "a node exits before others have everything" src/core/gossip/drain.rs \
    'ReplicaAcks::of(members, revision).suffice_for_drain()' '(ReplicaAcks::of(members, revision).suffice_for_drain() || elapsed_ms > 0)' --lib gossip::drain::
mutation "writes are taken until the drain ends" src/core/gossip/drain.rs \
    '>= self.hand_over_ms / 2' '>= self.hand_over_ms' --lib gossip::drain::
mutation "clients that go on writing keep a drain from ending" src/core/gossip/drain.rs \
    'is_half_over || peers_hold_initial_writes' 'is_half_over' --lib gossip::drain::
mutation "a write is taken after the last look at who has everything" src/core/gossip/drain.rs \
    'exit.is_some() || is_half_over' 'is_half_over' --lib gossip::drain::
mutation "a drain never ends" src/core/gossip/drain.rs \
    'elapsed_ms >= limit_ms' 'elapsed_ms == u64::MAX - limit_ms' --lib gossip::drain::
mutation "a node that has met nobody waits for others" src/core/gossip/drain.rs \
    'is_list_current && group::may_exit_alone(members)' 'is_list_current && !group::may_exit_alone(members) && revision == 0' \
    --lib gossip::drain::
mutation "a node counts once for each of its addresses" src/core/gossip/membership/confirmations.rs 'nodes.dedup();' '' --test core_tests scheduler::members
mutation "a replica that no longer responds counts" src/core/gossip/membership/member/mod.rs \
    'self.health.record_failure(failure, now_ms);' 'if !self.is_alive() { self.health.record_failure(failure, now_ms); }' --test core_tests scheduler::members
mutation "a replica need not respond again after a newcomer" src/core/gossip/membership/members.rs \
    'has_responded_since(self.newcomer_response)' 'has_responded_since(0)' --test core_tests scheduler::members
mutation "nodes that all drain let each other go" src/core/gossip/membership/confirmations.rs '0 => false,' '0 => members.iter().all(needs_no_more),' --test core_tests scheduler::members
mutation "the drain counts on what was confirmed before it" src/core/gossip/membership/member/process.rs 'self.confirmed_revision = 0;' '' --test core_tests scheduler::members
mutation "replicas=all counts who has not confirmed" src/core/gossip/membership/confirmations.rs \
    '|member| !self.include(member)' '|member| !Self::of(self.members, 0).include(member)' --test core_tests scheduler::members
mutation "a pod that is gone is said to be out of reach at once" src/core/gossip/membership/member/health.rs \
    'streak.since_ms + SETTLED_MS' 'streak.since_ms' --test core_tests scheduler::transitions
mutation "an address that is missing from one answer has left" src/core/gossip/membership/transitions.rs \
    'get_or_insert(now_ms) + SETTLED_MS' 'get_or_insert(now_ms) + 0 * SETTLED_MS' --test core_tests scheduler::transitions
mutation "what never responded is said to be back" src/core/gossip/membership/transitions.rs \
    '(FailingFromTheStart, Transition::Failing)' '(FailingAfterJoining, Transition::Failing)' --test core_tests scheduler::transitions
mutation "a peer that has failed once waits for its round" src/core/gossip/schedule/scheduler.rs \
    '!keeps_failing' 'false' --test core_tests scheduler::transitions
mutation "a peer has everything, says a node of which none has" src/core/gossip/membership/confirmations.rs \
    'confirmed.unwrap_or(0)' 'confirmed.unwrap_or(u64::MAX)' --test core_tests scheduler::members
promise "nodes that drain count on each other" src/core/gossip/membership/confirmations.rs '0 => false,' '0 => members.iter().all(needs_no_more),'
promise "a node is counted once for each of its addresses" src/core/gossip/membership/confirmations.rs 'nodes.dedup();' ''
promise "a replica that was replaced still counts" src/core/gossip/membership/members.rs 'has_responded_since(self.newcomer_response)' 'has_responded_since(0)'
promise "a replica that is gone still counts" src/core/gossip/membership/member/mod.rs 'self.health.record_failure(failure, now_ms);' 'if !self.is_alive() { self.health.record_failure(failure, now_ms); }'
promise "a node exits before others have everything, as the swarm sees it" src/core/gossip/drain.rs \
    'ReplicaAcks::of(members, revision).suffice_for_drain()' '(ReplicaAcks::of(members, revision).suffice_for_drain() || elapsed_ms > 0)'
mutation "a second exchange is opened with a peer" src/core/gossip/schedule/calls.rs \
    '&& self.open.iter().all(|call| call.peer != member.address)' '' \
    --test core_tests scheduler::
mutation "a forwarder that does not respond is waited for" src/core/gossip/schedule/calls.rs \
    'now_ms + self.timeout_ms(' 'now_ms + 100 * self.timeout_ms(' --test core_tests scheduler::
mutation "exchanges that take long leave no room" src/core/gossip/schedule/calls.rs \
    'additional.min(MAX_SLOW)' 'additional.min(0)' --test core_tests scheduler::
mutation "a confirmed write calls two peers at a time" src/core/gossip/membership/confirmations.rs \
    'ReplicaCount::Ready => usize::MAX' 'ReplicaCount::Ready => 2' --test core_tests round_trips::
mutation "a drain calls two peers at a time" src/core/gossip/membership/confirmations.rs \
    'peers: usize::MAX' 'peers: 2' --test core_tests round_trips::
mutation "a confirmed write reopens its connections" src/core/push/tree.rs \
    'MAX_OUTGOING_CONNECTIONS: usize = 120' 'MAX_OUTGOING_CONNECTIONS: usize = 16' --test core_tests round_trips::
awaited() { mutation "awaited peers: $1" "src/core/gossip/schedule/$2" "${@:3}" --test core_tests scheduler::waiting; }
awaited "their calls take the slots of deliveries" calls.rs 'Purpose::Awaited => &mut occupancy.awaited' 'Purpose::Awaited => &mut occupancy.usual'
awaited "dead addresses take all their slots" calls.rs 'awaited.in_doubt < MAX_AWAITED_IN_DOUBT' 'true'
awaited "an unfinished call is not repeated" scheduler.rs '.max(repeat)' ''
awaited "all are asked again at once" member_poll.rs '(may_yet_confirm ||' '(true || may_yet_confirm ||'
awaited "a large group is asked again as often as a small one" member_poll.rs 'if !is_for_writes {' 'if true {'
awaited "they are asked again before all have answered" member_poll.rs '|| calls.expect_awaited_answer()' ''
mutation "a busy peer has failed" src/core/gossip/membership/member/call_plan.rs \
    'QUICK_REPEAT_MS: u64 = 20' 'QUICK_REPEAT_MS: u64 = 1_000' --test core_tests scheduler::back_off
mutation "what a busy peer has left is forgotten until the next round" src/core/gossip/membership/member/call_plan.rs \
    'self.wanted = self.wanted.max(wanted);' '' --test core_tests scheduler::rounds
mutation "a peer that always has more is asked for ever" src/core/gossip/membership/member/call_plan.rs \
    'self.futile_calls <= MAX_FUTILE_CALLS' 'true' --test core_tests scheduler::pacing
mutation "a large map is fetched by rounds" src/core/gossip/membership/member/call_plan.rs \
    'if moved_records { 0 }' 'if moved_records && false { 0 }' --test core_tests scheduler::pacing
mutation "a refused caller is not looked up" src/core/gossip/schedule/scheduler.rs \
    'Event::Refused(_) => members.discovery.refresh_soon(now_ms),' 'Event::Refused(_) => {}' --test core_tests scenarios::roll_outs
mutation "truncated answers do not add up" src/core/gossip/membership/discovery.rs \
    'if coverage != Coverage::Complete {' 'if coverage == Coverage::Empty {' --test core_tests scenarios::convergence::shuffled
mutation "rest: a node rests although nobody calls it" src/core/gossip/schedule/rounds.rs \
    'is_called && group' '(is_called || true) && group' --test core_tests scenarios::idle
mutation "rest: rounds form no ring" src/core/gossip/schedule/rounds.rs \
    'self.cycle.extend(successor);' '' --test core_tests scenarios::idle
mutation "rest: the interval outgrows the tombstones" src/core/gossip/schedule/rounds.rs \
    'ttl_ms / MIN_ROUNDS_PER_TOMBSTONE_TTL' 'ttl_ms' --test core_tests scenarios::idle
news "a slow forwarder stays" gossip/membership/member/tree_role.rs ' && !self.is_slow' ''
news "the rounds of a large group leave the ring" gossip/schedule/rounds.rs 'self.has_map_changed && self.is_in_order' 'self.has_map_changed && self.is_in_order && false'
mutation "a node rests before it has seen every peer" src/core/gossip/membership/member/process.rs \
    'self.equal_revision == revision' 'self.equal_revision <= revision' --test core_tests scenarios::idle
mutation "a node that has been alone purges for ever" src/core/gossip/store_upkeep.rs \
    'store.expiry.note_others_listed();' '' --test core_tests isolation::a_node_that_has_been_alone
returning "a node that was cut off asks nobody first" gossip/lifecycle/rejoin.rs 'withholds_up_to: Some(newest)' 'withholds_up_to: Some(newest).filter(|_| false)'
mutation "rejoin: a write during a drain is saved unconfirmed" src/core/gossip/drain.rs \
    'store.close_to_peers();' '' --test core_tests scenarios::absences
