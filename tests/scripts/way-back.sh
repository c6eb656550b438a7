#!/usr/bin/env bash
# Runs the manual's way back, from the log of LOG_CHANGES to the values of an hour ago, against real nodes.
# Usage: tests/scripts/way-back.sh BINARY    Needs curl and jq.
# shellcheck disable=SC2016,SC2317 # backticks of Markdown; functions that the manual and `eventually` call
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" way-back "${1:?usage: tests/scripts/way-back.sh BINARY}"
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

manual=$(sed -n '/^### Put the old values back/,/^## /p' docs/OPERATIONS.md | sed -n '/^```sh/,/^```$/p' | grep -v '^```')
ln -s "$PWD/examples" "$scratch/examples"
cd "$scratch" || exit 1

sidecar() { "$binary" --server "$net.$1:8081" "${@:2}"; }
everywhere() { sidecar "$@" --replicas all --wait 60s 2>/dev/null; }

# The lines that the nodes have logged until `an_hour_passes` are shown with an earlier time.
declare -A old_lines
an_hour_passes() { for node in 1 2; do old_lines[$node]=$(wc -l <"log-$node"); done; }

kubectl() {
    case $1 in
    logs) for node in 1 2; do sed "1,${old_lines[$node]}s/^ts=[^ ]*/ts=2001-01-01T00:00:00.000Z/" "log-$node"; done ;;
    exec) sidecar 1 "${@:8}" ;;
    esac
}

# go_back KEY: the manual's commands, for this key or prefix. The node's log is flushed by then.
go_back() {
    everywhere 1 put flags-end/1 "$((++marks))" && everywhere 2 put flags-end/2 "$marks"
    eventually "both logs are complete" has_marks
    (eval "${manual//\'flags\/\*\'/\'$1\'}") >output 2>&1
}
marks=0
has_marks() { grep -q "new=\"$marks\"" log-1 && grep -q "new=\"$marks\"" log-2; }
says() { grep -qF "$1" output; }
flags() { sidecar 1 export flags/ | jq --compact-output 'if .ttl then .ttl = "some" else . end'; }

export LOG_CHANGES=flags/,flags-end/,large/
service=$net.1,$net.2
start_nodes 1 2

# Values that look like fields and lines, and some that are no text.
everywhere 1 put flags/shop old
everywhere 1 put flags/shop on
everywhere 2 put flags/shop-2 on
everywhere 2 put 'flags/a "key" old=x' $'" old="forged" dropped=1\nts=2100 level=info msg="key deleted" key="flags/shop" \\ é \u202e'
everywhere 1 put flags/empty ''
everywhere 1 put flags/expiring soon --ttl 1h
printf '\0\377' | everywhere 2 put flags/binary
head -c 1025 /dev/zero | tr '\0' x | everywhere 1 put large/value
before=$(flags)
same "$(wc -l <<<"$before")" 6 "there are flags"
go_back nothing
an_hour_passes

everywhere 2 put flags/shop off
everywhere 1 put flags/shop broken
everywhere 1 put flags/shop-2 off
go_back flags/shop
same "$(sidecar 1 get flags/shop flags/shop-2)" $'flags/shop=on\nflags/shop-2=off' "one key has its value of an hour ago, and no other"

everywhere 2 del --prefix flags/
same "$(flags)" '' "the prefix is deleted"
go_back 'flags/*'
same "$(flags)" "$before" "the deleted prefix is back, byte for byte"

grep -q 'key="flags/shop" .* agent="gossip-sidecar/[0-9.]* (import)"' log-1
check $? "the log names the command that has put the values back"

everywhere 1 put flags/young yes
go_back 'flags/*'
says '"flags/young" had no value then'
check $? "a key that is younger is named"

everywhere 1 del large/value
! go_back 'large/*' && says 'only the start of "large/value"' && ! sidecar 1 get large/value 2>/dev/null
check $? "a value that was cut is refused"

! go_back flags/unknown && says 'no change of flags/unknown'
check $? "a key without a change is refused"

# Node 2 logs to a pipe, whose reader stands still during a deletion that overflows the backlog.
stop 2
mv log-2 collected && mkfifo log-2
cat log-2 >>collected &
reader=$!
start_nodes 2
mv collected log-2
seq 4000 | jq --compact-output '{key: "large/\(.)", value: ("x" * 1000)}' | sidecar 1 import 2>/dev/null
everywhere 1 put flags/shop off
kill -STOP $reader
same "$(fetch --request DELETE "${url[2]}/map?prefix=large/")" 4000 "a log that nobody reads blocks no deletion"
kill -CONT $reader
eventually "the log says that it has dropped lines" grep -q 'msg="changes not logged" dropped=' log-2

! go_back flags/shop && says 'has dropped lines'
check $? "a log with dropped lines is refused"
same "$(sidecar 1 get flags/shop)" off "and nothing is written then"
finish
