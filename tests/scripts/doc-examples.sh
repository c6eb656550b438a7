#!/usr/bin/env bash
# Runs the examples of a document and compares their output with what the document shows. An example is a line "$ COMMAND"
# in a block of ```console, perhaps continued in lines "> MORE", and its output follows. One shell runs all of them in order,
# as a reader would: against `demo`, after the `export` line that it prints, in a folder that has the project's examples/.
# A block of ```python that starts with "# NAME.py" is saved under that name first.
#
# Usage: tests/scripts/doc-examples.sh DOCUMENT BINARY
#
# Date and nosniff headers are ignored, and … matches anything. Versions, ETags of lists, positions, dates and times, ids of nodes, addresses and states
# of peers, and times in /peers match any other of their kind; a Ttl matches if it is less than 5 s off.
usage='usage: tests/scripts/doc-examples.sh DOCUMENT BINARY'
document=$(realpath "${1:?$usage}")
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
suite=$(basename "${document,,}" .md)
# shellcheck source=tests/scripts/lib/nodes.sh
source "$root/tests/scripts/lib/nodes.sh" "$suite" "${2:?$usage}"

# normalize: replaces what differs from run to run.
normalize() {
    tr -d '\r' | awk '
        /^(Date|X-Content-Type-Options): / { next }
        /^Ttl: [0-9]+ms$/ { $0 = "Ttl: " 5 * int(($2 + 4999) / 5000) "s or up to 5 s less" }
        { print }' | sed -E '
        s/[0-9a-f]{16}-[0-9a-f]{8}\b/VERSION/g
        s/"[0-9a-f]{16}-([0-9a-f]+)"/"TAG-\1"/g
        s/("|^id: )[0-9a-f]{8}-[0-9]+("?)$/\1POSITION\2/g
        s/(Mon|Tue|Wed|Thu|Fri|Sat|Sun), [0-9]{2} [A-Z][a-z]{2} [0-9]{4} [0-9:]{8} GMT/DATE/g
        s/[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+/TIME/g
        s/^(Written-By: |.*"origin":")[0-9a-f]{8}\b/\1NODE/
        s/127(\.[0-9]+){3}:[0-9]+/ADDRESS/g
        s/(\bnode=|"node":")[0-9a-f]{8}\b/\1NODE/g
        s/\b((lastExchangeMs|clockOffsetMs)("?[=:]))-?[0-9]+/\1MS/g
        s/\b(state("?[=:]"?))(agree|differ)\b/\1STATE/g'
}

# run LINE-NUMBER COMMAND SHOWN-OUTPUT: has the document's shell run the command, and checks its output.
run() {
    local got want pattern ended status
    ran=$((ran + 1))
    sed "$to_demo" <<<"$2" >"$scratch/command"
    echo . >&"${shell[1]}"
    if read -rt 90 ended <&"${shell[0]}" && [ "$ended" = ended ]; then
        got=$(sed "$from_demo" "$scratch/output" | normalize)
    else
        check 1 "line $1: the command does not end"
        give_up
    fi
    want=$(normalize <<<"$3")
    pattern=$(sed 's/[][\\*?]/\\&/g; s/…/*/g' <<<"$want")
    # shellcheck disable=SC2053 # a pattern is wanted
    [[ $got == $pattern ]]
    status=$?
    check $status "line $1: ${2%%$'\n'*}"
    [ $status -eq 0 ] || diff <(echo "$want") <(echo "$got") | sed 's/^/# /'
}

exec {demo_output}< <(PYTHONPATH=$root/tests exec python3 -B -m harness.demo "$binary")
demo=$!
trap '{ kill $demo; wait $demo; clean_up; } 2>/dev/null' EXIT
read -ru "$demo_output" -a addresses && read -ru "$demo_output" export_line
check $? "the demo runs"
[ $failed -eq 0 ] || finish

# The document shows the demo's usual addresses. These scripts for sed translate.
to_demo=
from_demo=
for node in 1 2 3; do
    url[$node]=http://${addresses[node - 1]}
    to_demo+="s/localhost:808$node/${addresses[node - 1]}/g;"
    from_demo+="s/${addresses[node - 1]}\b/localhost:808$node/g;"
done

# shellcheck disable=SC2317 # called by eventually
know_each_other() { [ "$(fetch "${url[1]}/peers" | grep -vc unknown)" = 2 ]; }
eventually "node 1 knows the others" know_each_other

mkdir "$scratch/work"
ln -s "$root/examples" "$scratch/work"
sed "$to_demo" "$document" | awk -v folder="$scratch/work" '
    /^```/ { file = "" }
    previous == "```python" && /^# [a-z]+\.py$/ { file = folder "/" $2 }
    file { print > file }
    { previous = $0 }'
# Each command has an output file of its own, because background jobs of earlier ones may still write.
coproc shell {
    cd "$scratch/work" || exit
    eval "$export_line"
    export PYTHONPATH=$root/clients/python PYTHONDONTWRITEBYTECODE=1
    # shellcheck disable=SC2317 # called by the examples; curl shows no progress on a terminal either
    curl() { command curl --silent --show-error --max-time 75 "$@"; }
    while read -r _; do
        rm -f "$scratch/output"
        # shellcheck disable=SC1091 # written later
        source "$scratch/command" >"$scratch/output" 2>&1 </dev/null
        echo ended
    done
}

number=0
ran=0
begin=0
command=
shown=
inside=false
flush() {
    [ $begin -eq 0 ] || run $begin "$command" "${shown%$'\n'}"
    begin=0
    shown=
}
while IFS= read -r line; do
    number=$((number + 1))
    case $inside:$line in
    'false:```console') inside=true ;;
    false:*) ;;
    'true:```')
        flush
        inside=false
        ;;
    'true:$ '*)
        flush
        begin=$number
        command=${line#'$ '}
        ;;
    'true:> '*) command+=$'\n'${line#'> '} ;;
    *) shown+=$line$'\n' ;;
    esac
done <"$document"
same "$inside" false "the last block is closed"
same "$((ran > 0))" 1 "the document has examples ($ran)"
same "$(stat_of 1 panics) $(stat_of 2 panics) $(stat_of 3 panics)" '0 0 0' "nothing panicked"
finish
