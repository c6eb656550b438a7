#!/usr/bin/env bash
# A quick check that a binary works at all: three nodes, curl and the command line. The details are in tests/node.
# Usage: tests/smoke/smoke.sh BINARY [--minimal]    --minimal is for gossip-sidecar-minimal, which has only PUT and GET
# shellcheck source=tests/smoke/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/nodes.sh" smoke "${1:?usage: tests/smoke/smoke.sh BINARY}"
nodes=(1 2 3)
is_minimal=$([ "${2:-}" = --minimal ] && echo true || echo false)

# Without a subcommand and with the default timeouts, as a container runs it.
start() {
    SERVICE_DNS_NAME=$net.1,$net.2,$net.3 CLIENT_BIND=$net.$1 CLIENT_PORT=8081 PEER_BIND=$net.$1 CLUSTER=$suite \
        "$binary" 2>>"$scratch/log-$1" &
    pid[$1]=$!
    url[$1]=http://$net.$1:8081
}

start_nodes "${nodes[@]}"
for node in "${nodes[@]}"; do eventually "node $node knows that a key is absent" answers "$node" '/map?k=a' 404; done

same "$(put_text 1 a one)" 201 "node 1 takes a key"
eventually "all nodes have it" all_have_text a one

head --bytes 1048576 /dev/urandom >"$scratch/large"
{ printf 'large='; cat "$scratch/large"; printf '\n'; } >"$scratch/large-expected"
same "$(put 1 large "$scratch/large")" 201 "a value of 1 MiB (curl asks with Expect: 100-continue)"
eventually "all nodes have the value of 1 MiB" all_have large "$scratch/large-expected"
same "$(put_text 2 a three)" 204 "node 2 replaces what node 1 wrote"
eventually "all nodes have the replacement" all_have_text a three

same "$(put_text 1 'b+%C3%A9%3D' '')" 201 "an empty value under an encoded key"
same "$(fetch "${url[1]}/map?k=b%20%c3%a9%3d&k=absent&k=a")" $'b é==\na=three' "several keys, in order and without the absent one"
same "$(fetch "${url[1]}/map?k=absent")" 'none of these keys is present' "the body of a 404"
same "$(fetch --request PUT --data blue --write-out '%{http_code}' "${url[1]}/map/sky")" 201 "a key in the path"
same "$(fetch "${url[1]}/map/sky")" blue "its bare value"
same "$(status 1 /map) $(put_text 1 'x&k=y' v) $(put_text 1 'x&tll=1s' v)" '422 422 422' "no key, two keys, an unknown parameter"
same "$(put_text 1 %zz v) $(put_text 1 %ff v) $(put_text 1 "$(printf %01025d 0)" v)" '400 400 400' "keys that are malformed or too long"
same "$(fetch --http2 --request PUT --data v --write-out '%{http_code}' "${url[1]}/map?k=a-upgrade")" 201 "a client that offers HTTP/2"
head --bytes 1048577 /dev/zero >"$scratch/too-large"
same "$(put 1 x "$scratch/too-large")" 413 "a value of more than 1 MiB"
same "$(status 1 '/map?k=x') $(status 1 /nothing)" '404 404' "a refused write stores nothing; an unknown path"

# The sidecar has conditional requests. The minimal program must not pretend to.
if $is_minimal; then
    refusal=$'conditional requests are not supported; the sidecar has them\n422'
    for condition in 'If-Match: "another-version"' 'If-None-Match: *' 'if-unmodified-since: Thu, 01 Jan 1970 00:00:00 GMT'; do
        request=(--header "$condition" --write-out '%{http_code}' "${url[1]}/map?k=a")
        same "$(fetch "${request[@]}")" "$refusal" "a GET with $condition is refused"
        same "$(fetch --request PUT --data overwritten "${request[@]}")" "$refusal" "a PUT with $condition is refused"
        same "$(fetch "${url[1]}/map?k=a")" a=three "and leaves the value unchanged"
    done
fi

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

if ! $is_minimal; then
    server=(--server "$net.1:8081")
    "$binary" put greeting hello "${server[@]}"
    same "$? $("$binary" get greeting "${server[@]}")" '0 hello' "put and get"
    "$binary" health "${server[@]}" >/dev/null
    same $? 0 "health of a node: exit code 0"
fi

for node in 1 2; do
    stop "$node" INT
    same $? 0 "node $node ends with exit code 0"
done

finish
