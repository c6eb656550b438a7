#!/usr/bin/env bash
# Honest and hostile load on both ports of three containers that have the limits of k8s-deploy.yaml; see tests/faults/soak.
# Usage: tests/scripts/soak.sh IMAGE-TAG SECONDS [PYTHON]    Needs root, cargo, a local docker engine, and PYTHON [python3]
# with PyYAML. Pulls nothing.
# shellcheck source=tests/scripts/lib/checks.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/checks.sh"

usage="usage: tests/scripts/soak.sh IMAGE-TAG SECONDS [PYTHON]"
image=${1:?$usage}
seconds=${2:?$usage}
python=${3:-python3}
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
run=gossip-soak-$$
nodes=(1 2 3)

clean_up() {
    docker rm --force --volumes "${nodes[@]/#/$run-}" >/dev/null 2>&1
    docker network rm "$run" >/dev/null 2>&1
    rm -rf "$scratch"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

die() {
    echo "soak: $*" >&2
    exit 1
}

# Reached at its own address. The name of the service is an alias, and its trailing dot is not for docker's DNS. The CPU request
# is left out: the attackers run on the same processors, and would get a hundred times the share of a pod that asks for 10m.
start() {
    local flags service
    "$python" "$here/lib/pod.py" flags "$run-$1" default 0.0.0.0 >"$scratch/flags" || return 1
    mapfile -t flags < <(grep -vE '^--(env=MY_POD_IP|cpu-shares)=' "$scratch/flags")
    service=$(sed -n 's/^--env=SERVICE_DNS_NAME=//p' "$scratch/flags")
    docker run --detach --name "$run-$1" --no-healthcheck --network "$run" --network-alias "${service%.}" \
        "${flags[@]}" --env CLIENT_BIND=0.0.0.0 --env CLIENT_INSECURE=true "$image" >/dev/null
}
fact() { docker inspect --format "$2" "$run-$1"; }
state() { fact "$1" '{{.State.Running}} {{.State.OOMKilled}} {{.RestartCount}} {{.State.Pid}} {{.State.StartedAt}}'; }

docker network create --internal "$run" >/dev/null || die "cannot create network $run"
arguments=()
states=()
for node in "${nodes[@]}"; do start "$node" || die "cannot start container $run-$node"; done
for node in "${nodes[@]}"; do
    ip=$(fact "$node" '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}')
    url[$node]=http://$ip
    eventually "node $node turns ready" answers "$node" /readyz 200
    arguments+=("node-$node=$(fact "$node" '{{.State.Pid}}')=$ip")
    states+=("$(state "$node")")
done
echo "# limit of memory: $(($(fact 1 '{{.HostConfig.Memory}}') / 1048576)) MiB, $seconds s"
ulimit -n hard # the attackers open thousands of connections
cargo run --quiet --profile long-tests --locked --example faults -- soak "$seconds" "${arguments[@]}"
check $? "the soak, whose own verdict is above"
for node in "${nodes[@]}"; do same "$(state "$node")" "${states[$((node - 1))]}" "container $node was neither killed nor restarted"; done

if [ $failed -gt 0 ]; then
    for node in "${nodes[@]}"; do docker logs --tail 40 "$run-$node" 2>&1 | sed "s/^/# node $node: /"; done
fi
verdict soak
