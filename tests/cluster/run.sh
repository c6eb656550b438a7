#!/usr/bin/env bash
# Starts a Kubernetes of several nodes, and runs the cases of tests/cluster/cases on it.
#
#   tests/cluster/run.sh [PYTEST'S ARGUMENTS]    all cases, those that `-k NAME` picks, or with `-m ci` the selection for CI
#   tests/cluster/run.sh --check                 nothing, but fails with the reason if this machine cannot run the cluster
#
# TEST_STATIC_BINARY [target/gossip-sidecar-static] is what is tested. The cases "minimal…" also need its twin, which ends in "-minimal".
#
# The cluster and the cases live in network, mount and process namespaces of their own, without a route out and without the caller's
# environment. So they can reach no other cluster, and all processes, mounts and files end with this script.
#
# Needs root, and `.ci/install python kubernetes`. A wait fails after HANG_LIMIT [300s]. The logs of the cluster and of all containers
# are left in target/test-logs/cluster. With -rA, pytest shows the checks and measurements of the cases that have passed, too.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

namespaces=(--net --mount --pid --fork --kill-child --mount-proc)
cgroup=gossip-cluster-$$
logs=$PWD/target/test-logs/cluster
disk=$PWD/target/$cgroup

if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    hierarchies=(/sys/fs/cgroup/)
else
    hierarchies=(/sys/fs/cgroup/*/)
fi

print_obstacles() {
    [ "$(id -u)" = 0 ] || echo "it must run as root"
    [ "$(uname -sm)" = "Linux x86_64" ] || echo "Kubernetes is installed for Linux x86_64 only"
    [[ ! $(pwd -P) =~ ^/(run|var/lib|var/log)/ ]] || echo "the cluster covers /run, /var/lib and /var/log, where this checkout lies"
    [ -w "${hierarchies[0]}" ] || echo "the kubelet needs cgroups, and /sys/fs/cgroup is read-only"
    [ -e target/tools/kubernetes/complete ] || echo "Kubernetes is not installed; run .ci/install kubernetes"
    unshare "${namespaces[@]}" true 2>/dev/null || echo "this machine does not allow new network, mount and process namespaces"
    unshare --net ip link add pods type bridge 2>/dev/null || echo "the kernel makes no network bridges"
}

# Each node has a cgroup. It can be removed only once it is empty, so this also waits for the containers to end.
remove_cgroups() {
    local deadline=$((SECONDS + 60)) hierarchy folder
    for hierarchy in "${hierarchies[@]}"; do
        for folder in "$hierarchy$cgroup"-*; do
            while [ -d "$folder" ] && ! find "$folder" -depth -type d -delete 2>/dev/null; do
                [ $SECONDS -lt $deadline ] || { echo "cluster: processes remain in $folder" >&2 && exit 1; }
                sleep 0.2
            done
        done
    done
}

clean_up() {
    # unshare ignores other signals, and passes this one on.
    [ -z "$(jobs -pr)" ] || { kill -KILL %1 && wait; } 2>/dev/null
    remove_cgroups
    rm -rf "$disk"
}

obstacle=$(print_obstacles | sed -n 1p)
[ -z "$obstacle" ] || { echo "$obstacle" && exit 1; }
[ "${1:-}" != --check ] || exit 0

# A shallow clone lacks the last release, and so the upgrades from it.
release=
if tests/released/last-release.sh --check; then release=$(tests/released/last-release.sh --build) || exit 1; fi

trap clean_up EXIT
trap 'exit 130' INT TERM

rm -rf "$logs"
mkdir -p "$logs" "$disk"

# Kubernetes trades memory for processor time. And its many programs fill the processors without waking threads that look for work.
go_settings=(GOGC=400 GOMAXPROCS=1)

# In the background, since a trap has to wait for a command in the foreground.
env --ignore-environment PATH="$PATH" LANG=C.UTF-8 "${go_settings[@]}" HANG_LIMIT="${HANG_LIMIT:-300s}" RELEASE="$release" \
    CGROUP="$cgroup" CGROUP_HIERARCHIES="${hierarchies[*]}" DISK="$disk" \
    TEST_STATIC_BINARY="${TEST_STATIC_BINARY:-${CARGO_TARGET_DIR:-target}/gossip-sidecar-static}" \
    unshare "${namespaces[@]}" tests/cluster/hub.sh "$logs" "$PWD/target/tools/python/bin/python" -B -m pytest tests/cluster "$@" &
wait $!
