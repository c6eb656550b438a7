# shellcheck shell=bash
# One node with a SNAPSHOT_FILE, for the tests of what it stores. To be sourced with the name of the test suite, the released binary
# and the new one. Sets what tests/scripts/lib/nodes.sh sets, and $old and $new.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/nodes.sh" "$1" "${3:?usage: $0 OLD-BINARY NEW-BINARY}"
# shellcheck disable=SC2034 # for the script that sources this
old=$(realpath "$2") new=$binary

# A single node, so that all it has comes from the files.
export SNAPSHOT_FILE=$scratch/map
service=$net.1

value() { fetch "${url[1]}/map/$1"; }
client() { "$binary" "$@" --server "$net.1:8081"; }

# write_all_kinds PREFIX BYTES: one of the values has that many bytes.
write_all_kinds() {
    head --bytes "$2" /dev/urandom | client put "$1/bytes"
    client put "$1/clé" $'two\nlines'
    client put "$1/empty" ''
    client put "$1/expiring" v --ttl 1h
    client put "$1/deleted" v
    client del "$1/deleted"

    same "$(client list "$1/" | wc --lines)" 4 "$1: four kinds of values are written, and a fifth is deleted"
}

# The digest covers tombstones too. The time that a value has left differs from one reading to the next. The name of the
# writer's pod is not stored.
contents() {
    stat_of 1 digest
    client list --values --json | sed -E 's/("ttlMs":)[0-9]+/\1N/; s/"pod":"[^"]*",("origin")/\1/'
}

# check_restored PREFIX CONTENTS: the node has started with what `contents` printed before.
check_restored() {
    same "$(stat_of 1 nSnapshotsRejected)" 0 "$1: its file is accepted"

    cmp <(contents) - <<<"$2"
    check $? "$1: all values, versions and tombstones are back"

    fetch --head "${url[1]}/map/$1/expiring" | grep -qi '^ttl: '
    check $? "$1: the value with a ttl still expires"
}
