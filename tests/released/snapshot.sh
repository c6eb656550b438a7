#!/usr/bin/env bash
# Every version reads the snapshot that 0.2.0 wrote. Never regenerate snapshot-1: add a sample for each new format.
# Usage: tests/released/snapshot.sh BINARY
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/nodes.sh" snapshot "$1"

export SNAPSHOT_FILE=$scratch/map
cp "$(dirname "${BASH_SOURCE[0]}")/snapshot-1" "$SNAPSHOT_FILE"
service=$net.1
start_nodes 1
value() { fetch "${url[1]}/map/$1"; }
same "$(stat_of 1 nSnapshotsRejected)" 0 "the sample is accepted"
same "$(value plain)" value "a value is back"
same "$(value cl%C3%A9)" $'two\nlines' "so is one with a line feed, under a key in UTF-8"
same "$(status 1 /map/empty)$(value empty)" 200 "and an empty one"
same "$(status 1 /map/deleted) $(status 1 /map/expired)" "404 404" "deleted and expired keys are absent"
finish
