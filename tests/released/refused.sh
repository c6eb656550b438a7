#!/usr/bin/env bash
# A rollout of nodes that the old ones refuse, here since a gossip key is switched on in one step: it stalls at the first ones,
# the old nodes keep the map, and it can be undone.
# Usage: tests/released/refused.sh OLD-BINARY NEW-BINARY
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/nodes.sh" refused "${2:?usage: tests/released/refused.sh OLD-BINARY NEW-BINARY}"
old=$(realpath "$1") new=$binary
keys=3000
# The rule is about the default.
ready_timeout='' drain_timeout=''

start_old() { binary=$old start "$1"; }
start_new() { GOSSIP_KEY_FILE=$scratch/keys binary=$new start "$1"; }
"$new" keygen >"$scratch/keys"

# A form takes a thousand keys.
fill() {
    local first
    for ((first = 0; first < keys; first += 1000)); do
        seq -f 'key%g=v' -s '&' "$first" $((first + 999)) | fetch --data @- "${url[$1]}/map" || return 1
    done
}
has_all() { [ "$(stat_of "$1" keys)" = $keys ]; }
says_refused() { fetch "${url[$1]}/readyz" | grep -q 'refuse each other'; }
has_run_for() { [ "$(stat_of "$1" upSecs)" -ge "$2" ]; }

for node in 1 2 3; do start_old $node; done
for node in 1 2 3; do eventually "old node $node turns ready" answers $node /readyz 200; done
fill 1
check $? "$keys keys are written"
for node in 1 2 3; do eventually "old node $node has them" has_all $node; done

for node in 2 3; do
    stop $node
    same $? 0 "old node $node leaves"
    start_new $node
done
for node in 2 3; do
    eventually "new node $node says that it is refused" says_refused $node
    eventually "and logs it" grep -q 'level=warn msg="not ready as long as' "$scratch/log-$node"
done
stop 3 KILL
start_new 3
eventually "so it does after its startup probe has killed it" says_refused 3
for node in 2 3; do
    eventually "new node $node runs for longer than READY_TIMEOUT" has_run_for $node 12
    answers $node /readyz 503 && [ "$(stat_of $node peersRefusing)" -gt 0 ]
    check $? "and is not ready, though another new one lets it in"
done
has_all 1
check $? "the old node has all keys"

stop 3
start_old 3
eventually "undone: old node 3 turns ready" answers 3 /readyz 200
has_all 3
check $? "with all keys"

stop 3 KILL
stop 1 KILL
start_old 1
eventually "the only old node restarts, and the new one does not hold it up" answers 1 /readyz 200
answers 2 /readyz 503
check $? "nor is the new one ready"
stop 2
ready_timeout=1s start_new 2
eventually "with a READY_TIMEOUT that is set it is" answers 2 /readyz 200
finish
