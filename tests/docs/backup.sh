#!/usr/bin/env bash
# Runs the containers of deploy/backup as processes, and the manual's steps that restore one of their files.
# Usage: tests/docs/backup.sh BINARY    Needs curl.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/nodes.sh" backup "${1:?usage: tests/docs/backup.sh BINARY}"
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
manifest=$root/deploy/backup/backup.yaml
page=$(sed -n '/^\*\*1\. List the scheduled backups/,/^### /p' "$root/docs/OPERATIONS.md")

keep_script=$(sed -n '/^ *- |$/,/^ *volumeMounts:/p' "$manifest" | sed '1d; $d')
export_arguments=$(sed -n 's/^ *args: \[\(.*\), --server, .*/\1/p' "$manifest" | sed 's/,//g; s|/backup|backup|')
kept=$(sed -n 's/.*name: KEEP, value: "\(.*\)".*/\1/p' "$manifest")

cd "$scratch" && mkdir backup && ln -s "$root" gossip-sidecar || exit 1

on_node() { "$binary" --server "$net.$1:8081" "${@:2}"; }
in_pod() { on_node 1 "$@" 2>/dev/null; }
files() { ls -A backup; }

# --- the CronJob ---

# export_as POD [NODE]: the init container, through the guest's sidecar unless another node is given.
export_as() {
    # shellcheck disable=SC2086 # several arguments
    on_node "${2:-2}" ${export_arguments/"\$(POD)"/$1} 2>said
}

# keep_as POD: the container `keep`. The variable `clock` is a command that stands in for `date`.
keep_as() {
    (cd backup && POD=$1 KEEP=${KEEP-$kept} UPLOAD=${UPLOAD-} sh -ec "${clock:+date() { $clock; \}; }$keep_script") >said 2>&1
}

back_up() { export_as "$@" && keep_as "$1"; }

# fails_harmlessly TEXT WORDS COMMAND...
fails_harmlessly() {
    local before
    before=$(files)
    ! "${@:3}" && grep -q "$2" said
    check $? "$1 fails, and says why: $(tail -n 1 said)"
    same "$(files)" "$before" "and no file is added or removed"
}

# The values of the key `day` in all backups, from the oldest.
days() { sed -n 's/{"key":"day","value":"\(.*\)"}/\1/p' backup/*Z.ndjson | xargs; }

back_up_day() {
    in_pod put day "$1"
    back_up "pod-$1" 1
}

service=$net.1
start_nodes 1
GUEST=true start_nodes 2
fails_harmlessly "the backup of an empty map" "map is empty" back_up empty

in_pod put day 1
eventually "the guest has the key" has_text 2 day 1
back_up first
check $? "the first backup succeeds"
same "$(cat said)" "saved 1 keys as $(files)" "and names its file"
same "$(stat -c %a backup/*)" 600 "which only its owner can read"
stop 2

for day in {2..16}; do back_up_day "$day"; done
same "$(days)" "$(echo {3..16})" "of 16 backups, the newest 14 are kept"

clock='echo 1970-01-01T0000Z' back_up_day 17
clock='echo 2099-01-01T0000Z' back_up_day 18
back_up_day 19
same "$(days)" "$(echo {6..19})" "a wrong clock does not change which"
same "$(files | grep -cE '_(1970|2099)-')" 2 "although it has dated two files"

in_pod put day 20 && export_as by-hand 1
in_pod put day 21 && export_as scheduled 1
keep_as by-hand && keep_as scheduled
same "$(days)" "$(echo {8..21})" "two runs at the same time both keep their files"

touch -d '3 hours ago' backup/{.new-killed,.gossip-sidecar-0123,notes.ndjson}
back_up_day 22
same "$(files | grep -v Z.ndjson)" notes.ndjson "what killed runs have left is removed, and a user's file stays"
rm backup/notes.ndjson

# shellcheck disable=SC2016 # the script expands it
UPLOAD='cp "$FILE" ../uploaded' back_up_day 23
same "$(cat uploaded)" "$(in_pod export)" "the upload gets the new file"

! UPLOAD=false back_up_day 24
check $? "a failed upload fails the Job"
same "$(days)" "$(echo {11..24})" "and the volume has the backup all the same"

! KEEP=many back_up_day 25
check $? "a KEEP that is no number fails the Job"
same "$(days)" "$(echo {11..25})" "and removes nothing"

fails_harmlessly "a backup without a sidecar" "$net.2" back_up unanswered

service=$net.9 GUEST=true ready_timeout=1s start_nodes 2
fails_harmlessly "a backup that finds no group" incomplete back_up alone
stop 2

seq 2000 | sed "s|.*|{\"key\":\"large/&\",\"value\":\"$(printf %01000d 0)\"}|" | in_pod import
MAX_STORE_BYTES=1MiB GUEST=true ready_timeout=1s start_nodes 2
eventually "a small guest refuses keys" grep -q 'full: records' log-2
fails_harmlessly "a backup that is too small for the map" "does not fit.*MAX_STORE_BYTES" back_up small
stop 2

# --- the restore ---

# The variable `link` is a command that stands for the connection to the reader.
# shellcheck disable=SC2317 # the page's blocks call it
kubectl() {
    local command=("$@")
    while [ ${#command[@]} -gt 0 ] && [ "${command[0]}" != -- ]; do command=("${command[@]:1}"); done

    case $* in
    'replace '*) cat >/dev/null ;;
    'exec '*reader*) (cd backup && "${command[@]:1}") | ${link:-cat} ;;
    'exec '*) on_node 1 "${command[@]:2}" ;;
    esac
}

# step NUMBER: pastes the step's block, as into a shell that goes on after a failure.
step() { eval "$(awk -v wanted="$1" '/^```/ { fence++; next } fence == 2 * wanted - 1' <<<"${page/=FILE/=$chosen}")" >said 2>&1; }

back_up_day 26
chosen=$(files | tail -n 1)
backed_up=$(in_pod export)
in_pod del large/1
in_pod put later yes
present=$(in_pod export)

step 1
same "$(grep "$chosen" said | xargs)" "2001 $(stat -c %s "backup/$chosen") $chosen" "the list has each file's keys and bytes"

link='head -n 500' step 2
step 3
grep -q '\b500 keys' said
check $? "a file that is cut off at a line's end shows fewer keys than the list"
same "$(cat before-restore-*)" "$present" "the present map is saved"

for cut in 'head -c 5000' 'head -c 0'; do
    link=$cut step 2
    step 4
    same "$(in_pod export)" "$present" "after $cut, the last step deletes nothing"
done

step 2
step 4
same "$(in_pod export)" "$backed_up" "the whole file restores exactly the backup"

in_pod del --all
step 4
same "$(in_pod export)" "$backed_up" "also into a map that is empty, as after a loss"
stop 1

# restore_beside COUNT: a map of 1 MiB has so many keys, and the backup as many others. Prints whether the page's sum allows the
# restore, and whether all keys fit.
restore_beside() {
    local sum tombstones
    seq -f '{"key":"old/%g","value":"x"}' "$1" >"$chosen"
    seq -f '{"key":"new/%g","value":"x"}' "$1" | in_pod import

    step 3
    tombstones=$(in_pod ls | awk '{ bytes += length + 136 } END { print bytes }')
    sum=$((tombstones + $(awk '/deleted/ { print $2 }' said) + $(sed -n 's/.*taking \([0-9]*\) bytes.*/\1/p' said)))
    step 4
    echo "$((sum <= 1024 * 1024)) $(($(in_pod ls | wc -l) == $1))"
}

for count_and_result in '3500 1 1' '4500 0 0'; do
    read -r count result <<<"$count_and_result"
    MAX_STORE_BYTES=1MiB start_nodes 1
    same "$(restore_beside "$count")" "$result" "the page's sum tells whether $count keys fit beside as many tombstones"
    stop 1
done
finish
