#!/bin/sh
# Reads the collected log of LOG_CHANGES, and prints the values that keys had at an earlier time, for `gossip-sidecar import`.
# Prints nothing, and fails, if the log cannot tell them exactly. Needs jq.
#
# Usage: rewind.sh TIME KEY <LOG    TIME is in UTC, such as 2026-11-22T13:00:00. A KEY that ends in * stands for a prefix.
set -eu
usage='usage: rewind.sh TIME KEY <LOG'

# The value that a key had at TIME is the one that its first later change has replaced.
first_changes=$(jq --null-input --raw-input --compact-output --arg time "${1?$usage}" --arg key "${2?$usage}" '
    def refuse(reason): "rewind.sh: \(reason)\n" | halt_error(1);
    def unquoted: if startswith("\"") then fromjson else . end;
    def fields: [scan(" ?(\\w+)=(\"(?:[^\"\\\\]|\\\\.)*\"|\\S*)") | {(.[0]): (.[1] | unquoted)}] | add;
    def is_chosen: if $key | endswith("*") then .key | startswith($key[:-1]) else .key == $key end;

    if $time | test("^\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d(:[0-9.]+)?Z?$") | not then
        refuse("TIME must be in UTC, such as 2026-11-22T13:00:00")
    else . end
    | [inputs | select(test(" msg=\"(key written|key deleted|changes not logged)\" ")) | fields | select(.ts >= ($time | rtrimstr("Z")))]
    | if any(.dropped) then refuse("a pod has dropped lines since then, so changes may be missing") else . end
    | map(select(is_chosen)) | group_by(.key) | map(min_by(.version))
    | if length == 0 then refuse("the log has no change of \($key) since then") else . end
    | (.[] | select(.old_cut_from) | refuse("the log has only the start of \(.key | tojson): take that value from a backup")), .[]')

printf '%s\n' "$first_changes" |
    jq --raw-output 'select(.old // .old_base64 | not) | "rewind.sh: \(.key | tojson) had no value then, and is left as it is"' >&2

printf '%s\n' "$first_changes" |
    jq --compact-output 'select(.old // .old_base64) | {key, value: (.old // {base64: .old_base64})} + ({ttl: .old_ttl} | del(.[] | nulls))'
