#!/usr/bin/env bash
# A new binary reads the snapshots of a released one, which after a roll-back reads those of the new one.
# Usage: tests/released/snapshot.sh OLD-BINARY NEW-BINARY
# shellcheck source=tests/released/stored.sh
source "$(dirname "${BASH_SOURCE[0]}")/stored.sh" snapshot "$@"

# hand_over NAME READER: the running node writes and leaves, and one of the other binary starts from its file.
hand_over() {
    local written

    write_all_kinds "$1" 100000
    written=$(contents)

    stop 1
    same $? 0 "$1: the writer leaves"
    binary=$2
    start_nodes 1
    check_restored "$1" "$written"
}

binary=$old
start_nodes 1
hand_over forward "$new"
hand_over back "$old"
stop 1

# A file of a cluster that has lived for a while, in format 1. Never regenerate it: add a sample for each new format.
cp "$(dirname "${BASH_SOURCE[0]}")/snapshot-1" "$SNAPSHOT_FILE"
binary=$new
start_nodes 1
same "$(stat_of 1 nSnapshotsRejected)" 0 "the sample is accepted"
same "$(value plain)" value "a value is back"
same "$(value cl%C3%A9)" $'two\nlines' "so is one with a line feed, under a key in UTF-8"
same "$(status 1 /map/empty)$(value empty)" 200 "and an empty one"
same "$(status 1 /map/deleted) $(status 1 /map/expired)" "404 404" "deleted and expired keys are absent"

# A snapshot and the journal of two processes that were killed. Never regenerate these either.
stop 1
cp "$(dirname "${BASH_SOURCE[0]}")"/journal-1/map* "$scratch"
start_nodes 1
same "$(value plain) $(value first) $(value second)" "replaced one two" "the sample of a journal is replayed"
same "$(status 1 /map/empty)" 404 "with its deletion"
finish
