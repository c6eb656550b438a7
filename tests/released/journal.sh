#!/usr/bin/env bash
# A released binary and a new one take turns on one journal. Each is killed, so it writes no last snapshot. The other one must replay
# the journal, and append to it.
# Usage: tests/released/journal.sh OLD-BINARY NEW-BINARY
# shellcheck source=tests/released/stored.sh
source "$(dirname "${BASH_SOURCE[0]}")/stored.sh" journal "$@"

# A journal of 64 KiB would be replaced by a new snapshot.
value_bytes=2000

# is_saved KEY: the journal has the key, and the line that ends a save.
# shellcheck disable=SC2317 # `eventually` calls it
is_saved() {
    [ -e "$SNAPSHOT_FILE.journal" ] || return 1
    sed -n "/^$1/,\$p" "$SNAPSHOT_FILE.journal" | grep --text '^revision ' >/dev/null
}

# begin_files NAME: the node saves two keys for each turn in a new snapshot, and starts from it. Sets $saved to its contents.
begin_files() {
    local turn
    SNAPSHOT_FILE=$scratch/$1
    start_nodes 1

    for turn in "$1"-{1,2,3}; do
        client put "$turn-to-replace" saved
        client put "$turn-to-delete" saved
    done
    saved=$(contents)

    stop 1
    same $? 0 "$1: a clean stop leaves a snapshot"

    # The files as the next writer finds them. A clean stop leaves no journal.
    cp "$SNAPSHOT_FILE" "$scratch/snapshot"
    : >"$scratch/journal"

    start_nodes 1
}

# hand_over TURN READER: the running node writes and is killed, and one of the other binary starts from its files.
hand_over() {
    local written

    write_all_kinds "$1" $value_bytes
    client put "$1-to-replace" replaced
    client del "$1-to-delete"
    client put "$1-last" v
    written=$(contents)
    eventually "$1: the last write reaches the journal" is_saved "$1-last"

    stop 1 KILL
    same $? 137 "$1: the writer is killed"

    cmp "$SNAPSHOT_FILE" "$scratch/snapshot"
    check $? "$1: the snapshot is still the first one"
    cmp --bytes "$(wc --bytes <"$scratch/journal")" "$SNAPSHOT_FILE.journal" "$scratch/journal"
    check $? "$1: the journal still begins with what the writer found"
    cp "$SNAPSHOT_FILE.journal" "$scratch/journal"

    binary=$2
    start_nodes 1
    check_restored "$1" "$written"
    same "$(value "$1-to-replace") $(status 1 "/map/$1-to-delete")" "replaced 404" "$1: the journal overrides the snapshot"
}

# take_turns NAME FIRST SECOND: the first binary makes the files. After three turns each has read what the other has appended.
take_turns() {
    binary=$2
    begin_files "$1"

    hand_over "$1-1" "$3"
    hand_over "$1-2" "$2"
    hand_over "$1-3" "$3"

    stop 1 KILL
    rm "$SNAPSHOT_FILE.journal"
    start_nodes 1
    same "$(contents)" "$saved" "$1: without the journal, all these writes and deletions are gone"
    stop 1
}

take_turns forward "$old" "$new"
take_turns back "$new" "$old"
finish
