# shellcheck shell=bash
# Counted checks and requests to nodes, for the smoke tests. To be sourced. Sets:
#   passed, failed            counts, which `verdict` prints
#   url[NODE]                 the HTTP endpoint of a node
#   hang_limit                the seconds after which a wait fails: HANG_LIMIT [120s]
#   scratch                   a folder; the script that sources this removes it

set -uo pipefail
# $EPOCHREALTIME has a decimal point, not a comma, and one character is one byte.
export LC_ALL=C

declare -A url
passed=0
failed=0
scratch=$(mktemp -d)
hang_limit=${HANG_LIMIT:-120s}
hang_limit=${hang_limit%s}

now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }

# check STATUS TEXT: passes if the status is 0.
check() {
    if [ "$1" -eq 0 ]; then
        passed=$((passed + 1))
        echo "ok - $2"
    else
        failed=$((failed + 1))
        echo "not ok - $2"
    fi
}

# verdict NAME: prints the counts as the last line and ends the script.
verdict() {
    echo "$1: $passed passed, $failed failed"
    [ $failed -eq 0 ]
    exit
}

# give_up: ends the script after an expired wait, since each further wait would expire for the same reason. A script may replace it.
give_up() { verdict stopped; }

# eventually TEXT COMMAND...: repeats the command until it succeeds, and gives up after $HANG_LIMIT.
eventually() {
    local limit=$((hang_limit * 1000)) text=$1 start took=0 status=1
    shift
    start=$(now_ms)
    while [ $status -ne 0 ] && [ $took -lt "$limit" ]; do
        "$@"
        status=$?
        took=$(($(now_ms) - start))
        [ $status -eq 0 ] || sleep 0.05
    done
    check $status "$text ($took ms of at most $limit)"
    [ $status -eq 0 ] || give_up
}

# same VALUE EXPECTED TEXT: passes if both are equal, and shows both if not.
same() {
    if [ "$1" = "$2" ]; then check 0 "$3"; else check 1 "$3: is '$1', must be '$2'"; fi
}

fetch() { curl --silent --max-time "$hang_limit" "$@"; }
status() { fetch --output /dev/null --write-out '%{http_code}' "${url[$1]}$2"; }
answers() { [ "$(status "$1" "$2")" = "$3" ]; }

# stat_of NODE NAME: prints one value of /stats.
stat_of() { fetch "${url[$1]}/stats" | sed -n "s/^$2=//p"; }

# put NODE KEY VALUE-FILE: prints the status. The key must be percent-encoded already.
put() { fetch --request PUT --data-binary "@$3" --output /dev/null --write-out '%{http_code}' "${url[$1]}/map?k=$2"; }
put_text() {
    printf %s "$3" >"$scratch/value"
    put "$1" "$2" "$scratch/value"
}

# has NODE KEY EXPECTED-FILE: the response is that file, byte for byte.
has() {
    rm -f "$scratch/got" # curl keeps an older file if the response is empty
    fetch "${url[$1]}/map?k=$2" --output "$scratch/got" && cmp --silent "$scratch/got" "$3"
}
has_text() {
    printf '%s=%s\n' "$2" "$3" >"$scratch/expected"
    has "$1" "$2" "$scratch/expected"
}

# all_have KEY EXPECTED-FILE, all_have_text KEY VALUE: the same for every node in $nodes.
all_have() {
    local node
    # shellcheck disable=SC2154 # set by the script that sources this
    for node in "${nodes[@]}"; do has "$node" "$1" "$2" || return 1; done
}
all_have_text() {
    printf '%s=%s\n' "$1" "$2" >"$scratch/expected"
    all_have "$1" "$scratch/expected"
}
