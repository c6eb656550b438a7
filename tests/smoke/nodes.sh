# shellcheck shell=bash
# Runs nodes of the real binary on this machine, each on its own loopback address. To be sourced with the name of the test
# suite and the path of the binary. Sets what tests/smoke/checks.sh sets, and:
#   net       the first three bytes of all addresses: node N listens on $net.N, for HTTP on port 8081
#   service   where nodes look for peers
# shellcheck source=tests/smoke/checks.sh
source "$(dirname "${BASH_SOURCE[0]}")/checks.sh"
# shellcheck source=tests/smoke/environment.sh
source "$(dirname "${BASH_SOURCE[0]}")/environment.sh"

# Random, so that two runs at the same time can use the same ports. A script that runs many tests at once gives each its own TEST_NET.
net=${TEST_NET:-127.$((RANDOM % 200 + 20)).$((RANDOM % 250 + 1))}
service=$net.1,$net.2,$net.3
isolate "$scratch"

suite=$1
binary=$(realpath "$2")
declare -A pid

clean_up() {
    # The nodes, and whatever else the script has started in the background.
    # shellcheck disable=SC2046 # one argument for each process
    { kill -KILL $(jobs -p); wait; } 2>/dev/null
    # A browser's processes may outlive it for a moment, and go on writing.
    for _ in {1..50}; do
        ! rm -rf "$scratch" 2>/dev/null || return
        sleep 0.1
    done
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# start NODE: as a member of the cluster. An empty $ready_timeout or $drain_timeout stands for the default.
start() {
    SERVICE_DNS_NAME=$service CLIENT_BIND=$net.$1 CLIENT_PORT=8081 PEER_BIND=$net.$1 CLUSTER=$suite MY_POD_NAME=pod-$1 \
        READY_TIMEOUT=${ready_timeout-3s} DRAIN_TIMEOUT=${drain_timeout-1s} "$binary" serve 2>>"$scratch/log-$1" &
    pid[$1]=$!
    url[$1]=http://$net.$1:8081
}

# start_nodes NODE...: starts them and waits until they are ready.
start_nodes() {
    local node
    for node in "$@"; do start "$node"; done
    for node in "$@"; do eventually "node $node turns ready" answers "$node" /readyz 200; done
}

# stop NODE [SIGNAL]: sends SIGTERM, as Kubernetes does, or another signal. Returns the node's exit code.
stop() {
    kill "-${2:-TERM}" "${pid[$1]}"
    { wait "${pid[$1]}"; } 2>/dev/null
}

# finish: ends the script with its verdict, and with the nodes' logs if a check has failed.
finish() {
    if [ $failed -gt 0 ]; then
        for node in "${!pid[@]}"; do sed "s/^/# node $node: /" "$scratch/log-$node"; done
    fi
    verdict "$suite"
}
give_up() { finish; }
