#!/usr/bin/env bash
# Proof that ./test.sh faults, history and released can fail: breaks one promise of the sidecar at a time, in a copy of the
# project, and demands that the history of real processes under random faults, or the comparison with the last release,
# shows just that. Each run ends as soon as it has.
#
#   tests/scripts/planted.sh [PATTERN]      all broken promises, or those whose name matches the regular expression
#   tests/scripts/planted.sh --check        none, but checks that each rule to break is still there
#
# Needs what ./test.sh history and released need. The last line is the verdict, "planted: N passed, N failed": a broken promise passes if
# it is found.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

pattern=${1:-.}
# The mutations may run at the same time.
CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}/planted
# shellcheck source=tests/scripts/lib/mutant.sh
source tests/scripts/lib/mutant.sh

# As in a release. Otherwise an assertion of the broken program may end the run before the suite has had its chance.
export CARGO_PROFILE_LONG_TESTS_DEBUG_ASSERTIONS=false

# Most are found in the first episodes; the limit is for those that take a rare coincidence.
history='faults --seed 1 --history --seconds 600 --episodes'

# Each rule ends with what must be printed about the broken program, as a regular expression, and with the suite that must do so.

# planted NAME FINDING FILE OLD NEW: a promise to break, and what the history must show then.
planted() { rule "$1" "${@:3}" "$2" "$history faults"; }

# absent NAME FINDING FILE OLD NEW: the same, for the episodes in which pods are away for longer than TOMBSTONE_TTL.
absent() { rule "$1" "${@:3}" "$2" "$history absences"; }

# scenario SCENARIO NAME FINDING FILE OLD NEW: the same, for one scenario of the fault suite.
scenario() { rule "$2" "${@:4}" "$3" "faults --seed 1 $1"; }

# changed NAME PART FINDING FILE OLD NEW: what users of the last release rely on, the part of tests/released/run.sh that must
# fail then, and what it must say.
changed() { rule "$1" "${@:4}" "^(not ok -|harness.wait.Expired:) .*$3" "released ${2@Q}"; }

scenario stranded "a node exits before others have its writes" '^   FAILED: Lost:' src/core/gossip/drain.rs \
    'ReplicaAcks::of(members, revision).suffice_for_drain()' '(ReplicaAcks::of(members, revision).suffice_for_drain() || true)'
scenario stranded "a write is acknowledged before others have it" '^   FAILED: Lost:' src/http/handler.rs \
    'if node.is_replicated(replication) {' 'if node.is_replicated(replication) || true {'
planted "a node that has just started is ready" '^   FAILED: Early: it was ready' src/core/gossip/lifecycle/readiness.rs \
    'uptime_ms >= self.timed_out_at_ms(members, uptime_ms)' 'uptime_ms * 0 == 0'
planted "a node that starts says that a key is absent" '^   FAILED: Early: it did not say' src/core/gossip/lifecycle/readiness.rs \
    '!self.is_ready() && may_have_peers' 'false && may_have_peers'
# The new pod is ready before it has met anybody. If the old pods do not find it in time, that ends the run before the checker's turn.
scenario dns-cache "a DNS answer without the pod is believed" '^   FAILED: Early|handed over to nobody' src/core/gossip/lifecycle/readiness.rs \
    'self.stale_dns_at_ms = Some(uptime_ms);' ''
scenario dns-cache "pods that have met do not stay in touch" 'reaches node|handed over to nobody' src/core/gossip/membership/members.rs \
    'self.unlisted_peers.contacted(now_ms).collect()' 'Vec::new()'
planted "the version that came last wins" '^   FAILED: (Stale|Lost)|same map' src/core/store/map.rs \
    'Some(ours) if ours.version >= record.version =>' 'Some(ours) if ours.version == record.version =>'
planted "one version names the values of two nodes" '^   FAILED: (Ambiguous|Misordered)|same map' src/core/store/clock.rs \
    'let version = Version { time, node: self.node };' 'let version = Version { time: time | 0x3ff_ffff, node: 0 };'
planted "a deletion is not told to others" '^   FAILED: (Resurrected|Stale)|same map' src/core/store/map.rs \
    'Some(ours) => record = make_outlast' '_ if record.is_tombstone() => return Merged::Outdated,
            Some(ours) => record = make_outlast'
absent "a rejoining node drops nothing" '^   FAILED: Resurrected' src/core/exchange/isolation.rs \
    '|| entry.is_tombstone() {' '|| true {'
planted "If-Match is ignored" '^   FAILED: Condition:' src/api/preconditions.rs \
    'self.if_match.as_ref().is_some_and(|tags| !tags.include' 'self.if_match.as_ref().is_some_and(|tags| false && !tags.include'
planted "a blocking query sleeps through a change" '^   FAILED: Wait:' src/http/reads.rs \
    'Topic::Key(keys.concat())' 'Topic::Key(keys.concat() + "x")'
planted "a blocking query returns at once" '^   FAILED: Wait:' src/http/reads.rs \
    '|| !may_wait {' '|| !may_wait || true {'
planted "a feed goes on behind what its client has" 'the feed of node [0-9]+ shows its map' src/api/feed.rs \
    '(FeedStage::Synced, position.count)' '(FeedStage::Synced, store.changes.count())'

changed "an option is gone" settings 'no --changed' src/cli/options.rs \
    'switch("changed", ' 'switch("changes", '
changed "the flag of a setting is gone" settings 'drain-timeout 1s .*exit code: 2 instead of 0' src/cli/command_line.rs \
    'flag(setting) == name' 'flag(setting) == name && name != "drain-timeout"'
changed "a metric has another name" settings 'no gossip_sidecar_dns_failures_total' src/node/metrics.rs \
    '"dns_failures_total"' '"look_up_failures_total"'
changed "a command has another exit code" settings "exit code: 3 instead of 1" src/cli/error.rs \
    'Self::Failed => 1,' 'Self::Failed => 3,'
changed "a new key gets another status" smoke 'a new key: 201' src/api/map.rs \
    'Put::Created(version) => (201, version)' 'Put::Created(version) => (200, version)'
changed "nodes begin with a line that the released version refuses" 'roll: plain' 'not ok' src/core/wire/message.rs \
    'WIRE_VERSION: u64 = 2;' 'WIRE_VERSION: u64 = 3;'
changed "an export has no ttl" exports 'has ttl and default' src/cli/commands/scan.rs \
    'text += ",\"ttl\":";' 'text += ",\"expires\":";'
changed "the health port has another path for readiness" manifests 'readinessProbe passes' src/http/reports.rs \
    '"HEAD", "/readyz")' '"HEAD", "/ready")'
changed "snapshots begin with another line" snapshots 'its file is accepted' src/core/disk/snapshot.rs \
    '= "gossip-sidecar snapshot 1"' '= "gossip-sidecar snapshot 2"'
changed "journals begin with another line" journal 'the journal overrides the snapshot' src/core/disk/journal.rs \
    '"gossip-sidecar journal 1 "' '"gossip-sidecar journal 2 "'
changed "an offer to push is not understood" push 'travels by push' src/core/wire/extension.rs \
    '"?news" => (words' '"?tidings" => (words'
changed "the marker of unready files has another name" 'marker files' 'removes the marker' src/core/disk/unready_marker.rs \
    '= ".unready"' '= ".early"'
changed "the marker of damage has another name" 'marker files' 'marks the damage' src/core/disk/volume.rs \
    '= ".damage"' '= ".harm"'
changed "the mirror's trees have another name" mirror 'continues the folder' src/cli/commands/mirror/generations.rs \
    '= "..mirror-"' '= "..tree-"'
changed "a flag has another reason" settings 'the routes answer the same' src/api/flags.rs \
    '\"reason\":\"STATIC\"' '\"reason\":\"CACHED\"'

require_rules planted

# Before the runs begin, since they run side by side.
tests/released/run.sh --build >/dev/null || exit 1

project=$PWD
cd "$copy" || exit 1
for rule in "${rules[@]}"; do
    eval "set -- $rule"
    printf '%s\0' "$@"
done | python3 tests/scripts/lib/mutate.py --planted "$project"
