#!/usr/bin/env bash
# Fills containers that have the memory limit which `gossip-sidecar sizing` prints, as hard as their applications can, and
# checks that none is killed for memory and that none loses its map to the writes of its peers. tests/vm has the single pod.
# Usage: tests/scripts/memory.sh IMAGE-TAG    Needs curl and a local docker engine. Pulls nothing.
# shellcheck source=tests/scripts/lib/checks.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/checks.sh"

image=${1:?usage: tests/scripts/memory.sh IMAGE-TAG}
run=gossip-memory-$$
nodes=()

remove_nodes() {
    [ ${#nodes[@]} -eq 0 ] || docker rm --force --volumes "${nodes[@]/#/$run-}" >/dev/null 2>&1
    nodes=()
}
clean_up() {
    remove_nodes
    docker network rm "$run" >/dev/null 2>&1
    rm -rf "$scratch"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

die() {
    echo "memory: $*" >&2
    exit 1
}

# start QUOTA NODE...: containers with this quota, and with the limit that follows from it.
start() {
    local quota=$1 limit node
    shift
    nodes=("$@")
    limit=$(docker run --rm --env MAX_STORE_BYTES="$quota" "$image" sizing | sed -nE 's/^ *([0-9]+) MiB  limits.memory$/\1/p')
    [ -n "$limit" ] || die "sizing prints no limit for $quota"
    echo "# ${#nodes[@]} containers, MAX_STORE_BYTES=$quota, limit $limit MiB"
    for node in "${nodes[@]}"; do
        # Swap is limited too, or the memory would be no limit.
        docker run --detach --name "$run-$node" --network "$run" --network-alias gossip --publish 127.0.0.1::8080 \
            --memory "${limit}m" --memory-swap "${limit}m" --read-only --cap-drop ALL --no-healthcheck \
            --env SERVICE_DNS_NAME=gossip --env CLIENT_PORT=8080 --env CLIENT_BIND=0.0.0.0 --env CLIENT_INSECURE=true \
            --env MAX_STORE_BYTES="$quota" "$image" >/dev/null || die "cannot start container $run-$node"
        url[$node]=http://$(docker port "$run-$node" 8080/tcp | head -n 1)
    done
    for node in "${nodes[@]}"; do eventually "node $node turns ready" answers "$node" /readyz 200; done
}

# differences_are_said: all nodes that do not say `full` have the same map, and none is past its ceiling.
differences_are_said() {
    local node digests=()
    for node in "${nodes[@]}"; do
        [ "$(stat_of "$node" storeBytes)" -le "$(stat_of "$node" storeBytesCeiling)" ] || return 1
        [ "$(stat_of "$node" full)" = 1 ] || digests+=("$(stat_of "$node" digest)")
    done
    full=$((${#nodes[@]} - ${#digests[@]}))
    [ "$(printf '%s\n' "${digests[@]}" | sort -u | wc -l)" -eq 1 ]
}
settled() {
    eventually "every node has all that others have, or says that it is full" differences_are_said
    echo "# full: $full of ${#nodes[@]}"
}

# survived LEAST-KEYS: all processes are those that were started, and each has its map.
survived() {
    local node state keys dead=0 empty=0 most=0 peak
    for node in "${nodes[@]}"; do
        state=$(docker inspect --format '{{.State.Running}} {{.State.OOMKilled}}' "$run-$node")
        [ "$state" = "true false" ] || dead=$((dead + 1))
        keys=$(stat_of "$node" keys)
        [ "${keys:-0}" -ge "$1" ] || empty=$((empty + 1))
        peak=$(awk '/^VmHWM:/ { print $2 }' "/proc/$(docker inspect --format '{{.State.Pid}}' "$run-$node")/status" 2>/dev/null)
        [ "${peak:-0}" -le $most ] || most=$peak
    done
    same $dead 0 "no container of ${#nodes[@]} is killed; at most $most kB were resident"
    same $empty 0 "each of them has at least $1 keys"
}

# write NODE KEY: writes 1 MiB, and adds the status to a file.
write() {
    curl --silent --max-time 60 --request PUT --data-binary "@$scratch/mib" --output /dev/null --write-out '%{http_code}\n' \
        "${url[$1]}/map?k=$2" >>"$scratch/statuses"
}
taken() { grep -c '^20[14]$' "$scratch/statuses"; }

command -v curl >/dev/null || die "curl is not installed"
docker image inspect "$image" >/dev/null 2>&1 || die "there is no image $image; build it first: .ci/image $image"
docker network create "$run" >/dev/null || die "cannot create network $run"
head -c 1048576 /dev/urandom >"$scratch/mib"

# Ten applications fill their maps at the same time, each within its quota. How many writes are taken depends on how quickly
# the others' arrive, but no fewer than fill one map: three of these values are eventually MiB, 63 within 64.
start 4MiB 1 2 3 4 5 6 7 8 9 10
: >"$scratch/statuses"
writers=()
for node in "${nodes[@]}"; do
    for value in 1 2 3 4; do write "$node" "$node-$value" & writers+=($!); done
done
wait "${writers[@]}"
check $(($(taken) < 3)) "$(taken) of 40 writes of 1 MiB are taken, $(grep -c 507 "$scratch/statuses") get 507"
settled
survived 3
remove_nodes

# Three pods take more together than each may have: each is filled while the others stand still, and then they all meet.
start 64MiB 1 2 3
: >"$scratch/statuses"
docker pause "${nodes[@]/#/$run-}" >/dev/null
for node in "${nodes[@]}"; do
    docker unpause "$run-$node" >/dev/null
    writers=()
    for value in {1..70}; do write "$node" "$node-$value" & writers+=($!); done
    wait "${writers[@]}"
    docker pause "$run-$node" >/dev/null
done
docker unpause "${nodes[@]/#/$run-}" >/dev/null
same "$(taken)" 189 "of 3 × 70 writes of 1 MiB those are taken that fit into 64 MiB each"
settled
check $((full == 0)) "they do not all fit, and some node says so"
survived 63

verdict memory
