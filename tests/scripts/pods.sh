#!/usr/bin/env bash
# Runs three containers of the image as k8s-deploy.yaml has them: security context, limits, environment and probes are read from
# it. What a test of its own settings cannot show is that the delivered ones go together.
# Usage: tests/scripts/pods.sh IMAGE-TAG [PYTHON]    Needs a local docker engine, and PYTHON [python3] with PyYAML. Pulls nothing.
# shellcheck source=tests/scripts/lib/checks.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/checks.sh"

image=${1:?usage: tests/scripts/pods.sh IMAGE-TAG [PYTHON]}
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
python=${2:-python3}
run=gossip-pods-$$
nodes=(1 2 3)
limit_idle_kib=2048
limit_memory_kib=4096 # after a value of a megabyte

clean_up() {
    docker rm --force --volumes "${nodes[@]/#/$run-}" >/dev/null 2>&1
    docker network rm "$run" >/dev/null 2>&1
    rm -rf "$scratch"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

die() {
    echo "pods: $*" >&2
    exit 1
}

# With a subnet of its own, since MY_POD_IP has to be known before a container starts.
create_network() {
    local try
    for try in {1..10}; do
        subnet=10.$((RANDOM % 200 + 20)).$((RANDOM % 250))
        docker network create --internal --subnet "$subnet.0/24" "$run" >/dev/null 2>&1 && return
    done
    return 1
}

# create NODE: each headless Service is an alias that all three share. So the second one lists pods that are still starting, as it
# does when it is out of date.
create() {
    local flags ready_service
    "$python" "$here/lib/pod.py" flags "$run-$1" default "$subnet.$((10 + $1))" --ready-service >"$scratch/flags" || return 1
    mapfile -t flags <"$scratch/flags"
    service=$(sed -n 's/^--env=SERVICE_DNS_NAME=//p' "$scratch/flags")
    ready_service=$(sed -n 's/^--env=READY_DNS_NAME=//p' "$scratch/flags")
    docker create --name "$run-$1" --no-healthcheck --network "$run" --ip "$subnet.$((10 + $1))" \
        --network-alias "${service%.}" --network-alias "${ready_service%.}" "${flags[@]}" "$image" >/dev/null
}

# probe NODE KIND: runs a probe once, as the kubelet does.
probe() {
    local parts
    mapfile -t parts < <("$python" "$here/lib/pod.py" probe "$2")
    if [ "${parts[3]}" = exec ]; then
        timeout "${parts[0]}" docker exec "$run-$1" "${parts[@]:4}" >/dev/null 2>&1
    else
        curl --silent --fail --max-time "${parts[0]}" "http://$subnet.$((10 + $1)):${parts[4]}${parts[5]}" >/dev/null
    fi
}
# window KIND: the time within which it must succeed once, in milliseconds.
window() {
    local parts
    mapfile -t parts < <("$python" "$here/lib/pod.py" probe "$1")
    echo $((parts[1] * parts[2] * 1000))
}

sidecar() { docker exec "$run-$1" /gossip-sidecar "${@:2}"; }
has_value() { [ "$(sidecar "$1" get "$2" 2>/dev/null)" = "$3" ]; }
all_have_value() {
    local node
    for node in "${nodes[@]}"; do has_value "$node" "$1" "$2" || return 1; done
}
process() { docker inspect --format '{{.State.Pid}}' "$run-$1"; }
fact() { awk -v name="$2:" '$1 == name { print $2 }' "/proc/$(process "$1")/status"; }
# holds_at_most NODE KIB TEXT: resident memory.
holds_at_most() {
    local memory
    memory=$(fact "$1" VmRSS)
    [ "${memory:-$(($2 + 1))}" -le "$2" ]
    check $? "node $1 holds ${memory:-an unknown number of} KiB $3, at most $2"
}

docker info >/dev/null 2>&1 || die "no docker engine answers; start one"
create_network || die "cannot create network $run"
for node in "${nodes[@]}"; do create "$node" || die "cannot create container $run-$node"; done
for node in "${nodes[@]}"; do docker start "$run-$node" >/dev/null || die "cannot start container $run-$node"; done
for node in "${nodes[@]}"; do within "$(window startup)" "node $node passes its startup probe" probe "$node" startup; done
for node in "${nodes[@]}"; do
    probe "$node" readiness && probe "$node" liveness
    check $? "node $node passes its other probes"
    same "$(fact "$node" Uid) $(fact "$node" CapEff) $(fact "$node" NoNewPrivs) $(fact "$node" Seccomp)" \
        '65532 0000000000000000 1 2' "node $node runs as the manifest says: user, capabilities, no new privileges, seccomp"
    same "$(sidecar "$node" stats | sed -n 's/^pod=//p')" "$run-$node" "and knows its pod's name"
done

for node in "${nodes[@]}"; do holds_at_most "$node" $limit_idle_kib "when idle"; done

sidecar 1 put greeting hello
check $? "node 1 takes a key"
eventually "all nodes have it" all_have_value greeting hello
head -c 1000000 /dev/zero | tr '\0' x >"$scratch/large"
docker exec --interactive "$run-2" /gossip-sidecar put large <"$scratch/large"
check $? "node 2 takes a value of a megabyte within the limits"
has_large() { [ "$(sidecar 3 get large 2>/dev/null | wc -c)" = 1000000 ]; }
eventually "node 3 has it" has_large

# A rolling update: one after the other is replaced, and everything is still there.
for node in "${nodes[@]}"; do
    docker stop --time 30 "$run-$node" >/dev/null
    same "$(docker inspect --format '{{.State.ExitCode}} {{.State.OOMKilled}}' "$run-$node")" '0 false' "node $node ends in order"
    docker rm "$run-$node" >/dev/null
    create "$node" && docker start "$run-$node" >/dev/null || die "cannot replace container $run-$node"
    within "$(window startup)" "its replacement passes the startup probe" probe "$node" startup
    has_value "$node" greeting hello
    check $? "and has the key as soon as it does"
done
for node in "${nodes[@]}"; do holds_at_most "$node" $limit_memory_kib "with the map"; done
for node in "${nodes[@]}"; do
    sidecar "$node" check
    check $? "node $node has no problem"
done

if [ $failed -gt 0 ]; then
    for node in "${nodes[@]}"; do docker logs --tail 40 "$run-$node" 2>&1 | sed "s/^/# node $node: /"; done
fi
verdict pods
