#!/usr/bin/env bash
# The metrics of real nodes as Prometheus sees them, the alert rules, and what docs and dashboard say of both.
# Usage: tests/scripts/metrics.sh BINARY    Needs promtool (Debian: prometheus), curl and python3.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" metrics "$1"
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

# Some series are there only with a key.
"$binary" keygen >"$scratch/keys"
export GOSSIP_KEY_FILE=$scratch/keys
start_nodes 1 2 3
same "$(put_text 1 key value)" 201 "node 1 takes a key"
nodes=(1 2 3)
eventually "all have it" all_have_text key value

fetch "${url[1]}/metrics" >"$scratch/metrics"
problems=$(promtool check metrics <"$scratch/metrics" 2>&1)
same "$problems" '' "promtool has nothing to say about /metrics"
promtool check metrics <<<'no_help 1' >/dev/null 2>&1
[ $? -ne 0 ]
check $? "and would say so if it had"
promtool check rules deploy/monitoring/alerts.yaml
check $? "promtool takes the alert rules"
promtool test rules deploy/monitoring/alerts-test.yaml
check $? "each alert fires and stays silent as its test says"
alerts=$(grep -c -- '- alert:' deploy/monitoring/alerts.yaml)
same "$(grep -c 'name: .* fires$' deploy/monitoring/alerts-test.yaml)" "$alerts" "every alert has a test"

promtool_passes() { python3 tests/docs/sites.py "$@" >"$scratch/test.yaml" && promtool test rules "$scratch/test.yaml"; }
promtool_passes alerts
check $? "and does so for each cluster by itself"
promtool_passes dashboard "$scratch/metrics"
check $? "the dashboard shows the chosen cluster and group, series without one, and each endpoint under the operator"
python3 tests/docs/timelines.py
check $? "alerts pass over short outages, and that of a lost map comes and goes in time"

same "$(grep -c 'summary: .*labels.gossip_sidecar_group' deploy/monitoring/alerts.yaml)" "$alerts" "every alert names its group"
# tests/project/links.rs follows the links.
same "$(grep -c '^ *runbook: docs/' deploy/monitoring/alerts.yaml)" "$alerts" "every alert names a place in the manual"
same "$(grep -rl --include='*.yaml' --include='*.json' '\${[A-Za-z_]' deploy k8s-deploy.yaml)" '' "Flux finds no variable to substitute"

alert_names() { grep -oE 'GossipSidecar\w+' "$1" | sort -u; }
same "$(comm -23 <(alert_names docs/OPERATIONS.md) <(alert_names deploy/monitoring/alerts.yaml))" '' "the manual names alerts that exist"

awk '/^# TYPE / { print $3 }' "$scratch/metrics" | sort >"$scratch/names"
# gossip_sidecar_group is a label, that of the pods.
used=$(grep -rhoE 'gossip_sidecar_\w+' deploy/monitoring/{alerts.yaml,dashboard.json} docs/*.md docs/internals |
    grep -vx gossip_sidecar_group | sed -E 's/_(bucket|sum|count)$//' | sort -u)
same "$(comm -23 <(echo "$used") "$scratch/names")" '' "alerts, dashboard and docs use series that exist"

# restart_group SIZE LOST: kills the running nodes together, removes the first LOST volumes, and starts nodes with volumes.
restart_group() {
    local node
    { kill -KILL "${pid[@]}" && wait "${pid[@]}"; } 2>/dev/null
    pid=()

    mapfile -t nodes < <(seq "$1")
    service=$(seq -s , -f "$net.%g" "$1")
    for node in "${nodes[@]}"; do
        [ "$node" -gt "$2" ] || rm -rf "$scratch/volume-$node"
        mkdir -p "$scratch/volume-$node"
        : >"$scratch/log-$node"
        SNAPSHOT_FILE=$scratch/volume-$node/map SNAPSHOT_INTERVAL=10ms start "$node"
    done
    for node in "${nodes[@]}"; do eventually "node $node turns ready" grep -q 'ready after' "$scratch/log-$node"; done
}

scrape_group() {
    local node
    rm -f "$scratch/$1"-*
    for node in "${nodes[@]}"; do fetch "${url[$node]}/metrics" >"$scratch/$1-$node"; done
}

for scenario in '1 0 silent' '1 1 fires' '3 0 silent' '3 1 silent' '3 3 fires'; do
    read -r size lost wanted <<<"$scenario"
    restart_group "$size" "$size"
    same "$(put_text 1 saved-key value)" 201 "a new group of $size takes a key"
    for node in "${nodes[@]}"; do eventually "node $node saves it" grep -rqs saved-key "$scratch/volume-$node"; done
    scrape_group before

    restart_group "$size" "$lost"
    scrape_group after
    python3 tests/docs/timelines.py "$scratch" "$wanted"
    check $? "a group of $size is killed, and loses $lost volumes: GossipSidecarMapLost $wanted"
done
finish
