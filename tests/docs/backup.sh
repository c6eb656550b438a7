#!/usr/bin/env bash
# Runs the manual's scheduled backup, and the command that restores it, through the sidecar of a Job.
# Usage: tests/docs/backup.sh BINARY    Needs curl.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/nodes.sh" backup "${1:?usage: tests/docs/backup.sh BINARY}"
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

# The image's root becomes the scratch folder.
manual=$(sed -n '/^### Back up on a schedule/,/^## /p' docs/OPERATIONS.md | sed -E 's#/(gossip-sidecar|backup)#.&#g')
back_up=$(grep '^    ' <<<"$manual")
restore=$(grep -o '\./gossip-sidecar import .*FILE' <<<"$manual")
cd "$scratch" && mkdir backup && ln -s "$binary" gossip-sidecar || exit 1

in_pod() { "$binary" --server "$net.1:8081" "$@" 2>/dev/null; }

# in_job COMMANDS
in_job() {
    local status
    GUEST=true ready_timeout=10m start_nodes 2
    CLIENT_BIND=$net.2 CLIENT_PORT=8081 sh -ec "$1" >>log-2 2>&1
    status=$?

    stop 2
    return $status
}

service=$net.1
start_nodes 1
in_pod put greeting hello

in_job "$back_up"
check $? "the backup succeeds"
file=$(ls backup)

in_pod del greeting
! in_job "$back_up"
check $? "the backup of an empty map fails"

in_job "${restore/FILE/$file}"
check $? "the first backup is restored"
same "$(in_pod get greeting)" hello "and the pod has the key again"
finish
