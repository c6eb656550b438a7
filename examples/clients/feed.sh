#!/usr/bin/env bash
# Follows a prefix with curl and jq. Prints each change until the key PREFIX + "end" exists.
#
# Usage: feed.sh [SERVER [PREFIX]]
# SERVER is a URL or the absolute path of a Unix socket.

# events SERVER PREFIX COMMAND: runs COMMAND NAME DATA for each event until it fails, reconnecting as needed.
events() {
    local url=$1 via=() last_id='' line name data id
    [[ $1 != /* ]] || url=http://localhost via=(--unix-socket "$1")
    while true; do
        name='' data='' id=$last_id
        while IFS= read -r line; do
            case $line in
            'event: '*) name=${line#event: } ;;
            'data: '*) data=${line#data: } ;;
            'id: '*) id=${line#id: } ;;
            '')
                [ -z "$name" ] || "$3" "$name" "$data" || { kill $! 2>/dev/null; return 0; }
                # An id counts only once its event is complete.
                name='' last_id=$id
                ;;
            esac
        done < <(exec curl "${via[@]}" --silent --no-buffer --fail --get --data-urlencode "prefix=$2" --speed-time 45 \
            --speed-limit 1 --header 'Accept: text/event-stream' --header "Last-Event-ID: $last_id" "$url/map")
        sleep 0.2
    done
}

# Applies an event to the state, and prints the new state followed by the lines to report. The map stays in JSON,
# because shell arrays cannot hold every key and value. `values` stays usable while a new state arrives in `incoming`.
# shellcheck disable=SC2016 # these are jq's variables
apply='
    def report($key): if has($key) then "\($key) = \(.[$key])" else "\($key) is gone" end;
    input as $data
    | def update: if $name == "put" then .[$data.key] = $data.value else del(.[$data.key]) end;
    if $name == "reset" then .incoming = {}
    elif $name == "synced" then
        .incoming as $new | (.values // $new) as $old
        | {values: $new}, "synced with \($new | length) keys",
          (($old + $new | keys[]) as $key | $new | select(.[$key] != $old[$key]) | report($key))
    elif .incoming then .incoming |= update
    else .values |= update | ., (.values | report($data.key))
    end'

on_event() {
    { IFS= read -r state && cat; } < <(jq -cr --arg name "$1" "$apply" <<<"$state $2")
    jq -e --arg key "${prefix}end" '.values[$key] == null' <<<"$state" >/dev/null
}

if [ "${BASH_SOURCE[0]}" = "$0" ]; then
    set -u
    state='{}' prefix=${2:-demo/}
    events "${1:-http://localhost:8081}" "$prefix" on_event
fi
