#!/usr/bin/env bash
# Visits a group in each of the named kubectl contexts, and prints "CONTEXT: ok …" or "CONTEXT: FAILED …". Exits with 1 if any has failed.
#
# Usage: in_every_cluster.sh GROUP CONTEXT...                  looks for problems, a lost map, and backups that fail
#        in_every_cluster.sh GROUP CONTEXT... -- COMMAND...    runs a command of the sidecar in a ready pod
#
# The group is looked for in the namespace of each context.
set -uo pipefail

at_site() { kubectl --context "$context" --request-timeout=10s "$@"; }

fail() {
    echo "$*" >&2
    return 1
}

# A pod on a dead node still looks `Running`, and a pod that is being deleted can still be ready.
ready_pod() {
    local columns='name:.metadata.name,ready:.status.conditions[?(@.type=="Ready")].status,deleted:.metadata.deletionTimestamp' pods

    pods=$(at_site get pods -l "gossip-sidecar/group=$group" --no-headers -o "custom-columns=$columns") || return
    awk '$2 == "True" && $3 == "<none>" { print $1; found = 1; exit } END { exit !found }' <<<"$pods" || fail "no pod of $group is ready"
}

sidecar() {
    local pod
    pod=$(ready_pod) && at_site exec "$pod" -c gossip-sidecar -- /gossip-sidecar "$@"
}

check_last_backup() {
    local state is_suspended scheduled succeeded
    state=$(at_site get cronjob "$group-gossip-backup" \
        -o 'jsonpath={.spec.suspend},{.status.lastScheduleTime},{.status.lastSuccessfulTime}') || return
    IFS=, read -r is_suspended scheduled succeeded <<<"$state"

    if [ -z "$succeeded" ]; then
        fail "no backup has ever succeeded"
    elif [ "$is_suspended" = true ]; then
        fail "the backups are suspended; the last is of $succeeded"
    elif [[ $succeeded < $scheduled ]]; then
        fail "the backup of $scheduled has failed, or is still running; the last is of $succeeded"
    else
        echo "the last backup is of $succeeded"
    fi
}

# Prints the log of the newest Job that has saved the map, or nothing if no such pod is left. An undo saves nothing.
newest_backup_log() {
    local columns='name:.metadata.name,first:.spec.initContainers[*].name,last:.spec.containers[*].name' pods pod log
    pods=$(at_site get pods -l "gossip-sidecar/guest-of=$group" --field-selector status.phase=Succeeded \
        --sort-by .metadata.creationTimestamp --no-headers -o "custom-columns=$columns") || return
    pods=$(awk '/[ ,]keep([ ,]|$)/ { newest_first = $1 " " newest_first } END { print newest_first }' <<<"$pods")

    for pod in $pods; do
        log=$(at_site logs "$pod" -c keep) || return
        if grep -q '^saved ' <<<"$log"; then
            echo "$log"
            return
        fi
    done
}

# A new map and a lost one both begin empty. Only the lineage in the backups tells them apart, and that outlasts any rollout.
check_for_loss() {
    local said_by_check=$1 log saved present
    log=$(newest_backup_log) || return
    if [ -z "$log" ]; then
        [[ $said_by_check != *'the map began empty'* ]] || fail "no backup's log is left to tell whether the map is new or was lost"
        return
    fi

    saved=$(sed -nE 's/^saved .*[_ ]([0-9a-f]{12})[_,].*/\1/p' <<<"$log")
    present=$(sidecar stats | sed -n 's/^lineage=//p') || return
    if [ -z "$present" ]; then
        fail "the sidecar does not name its map's lineage: upgrade it"
    elif [ "$saved" != "$present" ]; then
        fail "the map was lost after the last backup: restore it"
    else
        ! grep '^the map was lost' <<<"$log"
    fi
}

check_site() {
    local status=0 said

    # A site that is offline would otherwise use up the timeout of each check.
    at_site get service "$group-gossip" >/dev/null || return

    said=$(sidecar check --service "$group-gossip" 2>&1) || status=1
    grep -v 'the map began empty' <<<"$said"

    check_last_backup || status=1
    check_for_loss "$said" || status=1
    return $status
}

visit() {
    if [ $# = 0 ]; then check_site; else sidecar "$@"; fi
}

group=${1:-}
shift
contexts=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    # kubectl takes an empty name for the current context.
    [ -z "$1" ] || contexts+=("$1")
    shift
done

# A lone `--` would start a second sidecar in the pod.
if [ ${#contexts[@]} = 0 ] || [ $# = 1 ]; then
    echo 'usage: in_every_cluster.sh GROUP CONTEXT... [-- COMMAND...]' >&2
    exit 2
fi

status=0
for context in "${contexts[@]}"; do
    verdict=ok
    answer=$(visit "${@:2}" 2>&1) || { verdict=FAILED status=1; }
    printf '%s: %s %s\n' "$context" "$verdict" "${answer//$'\n'/$'\n'    }"
done
exit $status
