#!/usr/bin/env bash
# A quick check that a binary works at all: three nodes, curl and the command line. The details are in tests/node.
# Usage: tests/scripts/smoke.sh BINARY
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" smoke "${1:?usage: tests/scripts/smoke.sh BINARY}"
nodes=(1 2 3)

# Without a subcommand and with the default timeouts, as a container runs it.
start() {
    SERVICE_DNS_NAME=$net.1,$net.2,$net.3 CLIENT_BIND=$net.$1 CLIENT_PORT=8081 PEER_BIND=$net.$1 CLUSTER=$suite \
        "$binary" 2>>"$scratch/log-$1" &
    pid[$1]=$!
    url[$1]=http://$net.$1:8081
}

start_nodes "${nodes[@]}"

same "$(put_text 1 a one)" 201 "node 1 takes a key"
eventually "all nodes have it" all_have_text a one

head --bytes 1048576 /dev/urandom >"$scratch/large"
{ printf 'large='; cat "$scratch/large"; printf '\n'; } >"$scratch/large-expected"
same "$(put 1 large "$scratch/large")" 201 "a value of 1 MiB (curl asks with Expect: 100-continue)"
eventually "all nodes have the value of 1 MiB" all_have large "$scratch/large-expected"
same "$(put_text 2 a three)" 204 "node 2 replaces what node 1 wrote"
eventually "all nodes have the replacement" all_have_text a three

stop 3 KILL
same "$(put_text 1 meanwhile v)" 201 "node 1 takes a key while node 3 is dead"
start 3
eventually "node 3 has it after a restart" has_text 3 meanwhile v
eventually "and has the older key too" has_text 3 a three

same "$(put_text 3 last-words kept)" 201 "node 3 takes a key just before SIGTERM"
stop 3
same $? 0 "node 3 ends with exit code 0"
has_text 1 last-words kept && has_text 2 last-words kept
check $? "nodes 1 and 2 have the key"

server=(--server "$net.1:8081")
"$binary" put greeting hello "${server[@]}"
same "$? $("$binary" get greeting "${server[@]}")" '0 hello' "put and get"
"$binary" health "${server[@]}" >/dev/null
same $? 0 "health of a node: exit code 0"

for node in 1 2; do
    stop "$node" INT
    same $? 0 "node $node ends with exit code 0"
done

finish
