#!/usr/bin/env bash
# gossip-sidecar-minimal does no harm to a group of sidecars. Nodes 1 and 2 are sidecars, and node 3 is the minimal one.
# Usage: tests/smoke/minimal-among-sidecars.sh SIDECAR MINIMAL
# shellcheck disable=SC2317 # `eventually` calls the functions
# shellcheck source=tests/smoke/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/nodes.sh" minimal "${1:?usage: tests/smoke/minimal-among-sidecars.sh SIDECAR MINIMAL}"
minimal=$(realpath "$2")
nodes=(1 2 3)
export TOMBSTONE_TTL=8s
# On a slow machine, the minimal node may hang up on a hand-made call before this script has finished it.
trap '' PIPE

start_minimal() {
    : >"$scratch/log-3"
    binary=$minimal start 3
}

delete() { fetch --request DELETE --output /dev/null --write-out '%{http_code}' "${url[$1]}/map?k=$2"; }
has_logged() { grep -q "$2" "$scratch/log-$1"; }
has_problem() { [[ $(fetch "${url[$1]}/problems") = *$2* ]]; }
has_reached() { [ "$(stat_of "$1" "$2")" -ge "$3" ]; }
has_no_tombstones() { [ "$(stat_of "$1" tombstones)" = 0 ]; }

# The two halves of a turn in which a peer pushes a key.
say_hello() { printf 'hello 2 %s a11ce001 %012x 1 1e474eeb021405b4\n' "$suite" "$(now_ms)"; }
say_key() { printf 'put %012x0000-a11ce001 %d 1\n%sv\n\n' "$(now_ms)" ${#1} "$1"; }

all_lack() {
    local node
    for node in "${nodes[@]}"; do answers "$node" "/map?k=$1" 404 || return 1; done
}

# --- bad settings ---
# The timeout ends a node that has wrongly started.
run_briefly() { timeout 10 env CLIENT_BIND="$net.3" CLIENT_PORT=8081 PEER_BIND="$net.3" SERVICE_DNS_NAME="$net.3" "$@" 2>&1; }

for setting in CLIENT_BIND=0.0.0.0 'CLUSTER=a b' TOMBSTONE_TTL=100y PEER_PORT=many; do
    error=$(run_briefly "$setting" "$minimal")
    [[ $? = 1 && $error = *"${setting%=*}"* ]]
    check $? "the minimal node refuses $setting: $error"
done

# The names come from the help, so that a new setting of these kinds is tested too.
protections=$("$binary" help settings | grep -oP '^  \K\w*(TOKEN|SNAPSHOT)\w*(?==)')
check $? "the help lists settings for tokens and snapshots"
for name in $protections; do
    error=$(run_briefly "$name=secret" "$minimal")
    [[ $? = 1 && $error = *"$name is set"*'run the sidecar'* && $error != *secret* ]]
    check $? "the minimal node refuses $name: $error"
done

error=$(run_briefly "$minimal" serve --gossip-key-file keys)
[[ $? = 1 && $error = *'has only'* ]]
check $? "the minimal node refuses a setting as a flag: $error"

# --- writes, deletions and expiry ---
# An empty setting counts as unset.
API_TOKEN_FILE='' start_minimal
start_nodes 1 2
same "$(put_text 1 from-sidecar v) $(put_text 3 from-minimal v)" '201 201' "both kinds of node take a key"
eventually "the sidecar's key is everywhere" all_have_text from-sidecar v
eventually "the minimal node's key is everywhere" all_have_text from-minimal v

same "$(fetch --upload-file - --output /dev/null --write-out '%{http_code}' "${url[3]}/map?k=x" <<<v)" 201 \
    "the minimal node takes a chunked body"

same "$(delete 2 from-minimal)" 204 "a sidecar deletes the minimal node's key"
eventually "the key is gone everywhere" all_lack from-minimal

same "$(put_text 1 'brief&ttl=8s' v)" 201 "a sidecar takes a key with a ttl"
eventually "the minimal node has the key" has_text 3 brief v
eventually "the key has expired everywhere" all_lack brief

# --- a restart ---
same "$(put_text 3 last-words kept)" 201 "the minimal node takes a key just before SIGTERM"
stop 3
same $? 0 "the minimal node ends with exit code 0"
has_text 1 last-words kept && has_text 2 last-words kept
check $? "both sidecars have the key"

service=$service,not-a-name.invalid. start_minimal
eventually "the minimal node gets the map back, although one name does not resolve" all_have_text last-words kept

# --- a freeze that outlasts the tombstones ---
same "$(put_text 1 deleted-meanwhile v)" 201 "a sidecar takes a key"
eventually "the key is everywhere" all_have_text deleted-meanwhile v

# A deletion can be proved only to a node that has called a peer since it got the key. Without node 2, only the minimal node calls node 1.
stop 2
eventually "the minimal node has called again" has_reached 1 nInSyncs $(($(stat_of 1 nInSyncs) + 4))
start_nodes 2

# Writes that wait in the minimal node's sockets during the freeze may be deleted meanwhile too, so the minimal node must not take them.
exec 7<>"/dev/tcp/$net.3/46747" 8<>"/dev/tcp/$net.3/46747"
say_hello >&7
{ say_hello && say_key before-the-freeze; } >&8
eventually "the running example takes a key from such a call" has_text 3 before-the-freeze v

kill -STOP "${pid[3]}"
exec 9<>"/dev/tcp/$net.3/46747"
say_key in-an-open-connection >&7
{ say_hello && say_key in-the-accept-queue; } >&9

same "$(delete 1 deleted-meanwhile)" 204 "a sidecar deletes the key"
eventually "the other sidecar has the deletion" answers 2 '/map?k=deleted-meanwhile' 404
for node in 1 2; do eventually "node $node has purged the tombstones" has_no_tombstones "$node"; done
kill -CONT "${pid[3]}"

eventually "the minimal node drops the key that was deleted meanwhile" answers 3 '/map?k=deleted-meanwhile' 404
same "$(put_text 3 after-the-freeze v)" 201 "the minimal node takes a key"
eventually "the key is everywhere" all_have_text after-the-freeze v
for key in deleted-meanwhile in-an-open-connection in-the-accept-queue; do
    all_lack "$key"
    check $? "no node has the key $key"
done
exec 7<&- 8<&- 9<&-
all_have_text from-sidecar v
check $? "the other keys have stayed"

# --- a start without the map, while the only pod that has the map is out of reach ---
stop 2 KILL
stop 3 KILL
kill -STOP "${pid[1]}"
start_minimal
eventually "the minimal node does not say that a key is absent" answers 3 '/map?k=from-sidecar' 503
eventually "the minimal node gives up waiting" has_logged 3 'ready: TimedOut'

ready_timeout=1h start_nodes 2
has_problem 2 keys_missing
check $? "a new sidecar learns from the minimal node that keys may be missing"

kill -CONT "${pid[1]}"
eventually "all nodes get the map" all_have_text from-sidecar v

finish
