#!/bin/sh
# Reads the collected log of LOG_CHANGES, and prints the values that keys had at an earlier time, for `gossip-sidecar import`.
# Names the keys that have to be deleted instead. Prints nothing, and fails, if the log cannot tell a value exactly. Needs awk and jq.
#
# Usage: rewind.sh TIME KEY <LOG    TIME is like 2026-11-22T13:00:00, in UTC unless it ends in an offset such as +02:00. A KEY that
#                                   ends in * stands for a prefix.
#
# The lines may be logfmt or JSON, and may come in any order and repeatedly, behind a prefix, or wrapped in a collector's JSON. That
# includes the entries of Google Cloud Logging, as from `gcloud logging read --format=json`.
#
# A write of the same value is not logged, so such a rewrite through another pod looks like a gap: choose a time after it. To go on without
# a key that the script refuses, remove its lines from the log. The script also needs the logs of restarted containers
# (`kubectl logs --previous`). In lines without the field `previous`, it misses some gaps.
set -eu
usage='usage: rewind.sh TIME KEY <LOG'
time=${1?$usage}
key=${2?$usage}
messages='(key written|key deleted|absent key deleted|changes not logged)'

# Puts each indented JSON object on one line, since an entry's time may stand far from its message. An object in a list is an entry of
# its own, and loses its comma.
join_indented_entries() {
    LC_ALL=C awk '
        function end_entry() { if (is_in_entry) print ""; is_in_entry = 0 }

        { sub(/\r$/, ""); match($0, /^[ \t]*/); indent = RLENGTH; text = substr($0, indent + 1) }

        text == "{" { end_entry(); is_in_entry = 1; entry_indent = indent; printf "{"; next }
        is_in_entry && indent > entry_indent { printf "\t%s", text; next }
        is_in_entry && text ~ /^[}],?$/ { printf "}"; end_entry(); next }
        { end_entry(); print }

        END { end_entry() }'
}

# With --raw-input, jq 1.6 would garble characters in lines of more than 4 KiB. Without TZ, it would apply the local summer time.
join_indented_entries | grep -aE "$messages" | TZ=UTC jq --null-input --raw-output --rawfile log /dev/stdin \
    --arg time "$time" --arg key "$key" --arg messages "$messages" '
    def refuse(reasons): [reasons | "rewind.sh: \(.)\n"] as $lines | if $lines == [] then . else $lines | add | halt_error(1) end;

    # --- Reading times ---

    def time_pattern: "\\A(?<date>\\d{4}-\\d\\d-\\d\\d)[T ](?<minute>\\d\\d:\\d\\d)(?:(?<second>:\\d\\d)(?:[.,](?<decimals>\\d+))?)?"
        + "(?<zone>Z| ?(?<sign>[+-])(?<hours>[01]\\d|2[0-3])(?::?(?<minutes>[0-5]\\d))?)?\\z";
    def offset_in_seconds: (3600 * (.hours // 0 | tonumber) + 60 * (.minutes // 0 | tonumber)) * (if .sign == "-" then -1 else 1 end);

    # Collectors rewrite times with other offsets and decimals, so their texts cannot be compared. An instant is the Unix time in seconds,
    # and the decimals as text, which a number would round. The instant of anything else is null, also of a date such as February 30.
    def instant(has_known_zone):
        first(strings | ascii_upcase | capture(time_pattern) | select(has_known_zone)
            | "\(.date)T\(.minute)\(.second // ":00")Z" as $text
            | ($text | try fromdate | select(todate == $text)) as $seconds
            | [$seconds - offset_in_seconds, (.decimals // "" | sub("0+\\z"; ""))]) // null;

    # A collector that omits the zone may mean its local time.
    def instant_of_line: instant(.zone);
    ($time | instant(true)) as $since |

    # --- Reading the log ---

    def quoted: "\"(?:[^\"\\\\]|\\\\.)*\"";
    def field: " (\\w+)=(\(quoted)|[^\\s\"]+)";
    def unquoted: if startswith("\"") then fromjson else . end;

    # Of two fields with one name the first counts, since collectors append their own.
    def fields: [" " + . | scan(field) | {(.[0]): (.[1] | unquoted)}] | reverse | add;

    def is_about_changes: type == "string" and test("\\A\($messages)\\z");

    # In both formats, `rest` is set if the line is cut off.
    def logfmt_line: "(?<logfmt>ts=\\S+ level=\\w+ msg=(?<msg>\(quoted))(?:(?! ts=)\(field))*)(?<rest> \\w+(?:=|\\s*$))?";
    def json_line: "(?<json>\\{\"time\":\(quoted),\"severity\":\(quoted),\"message\":\(quoted)(?:,\(quoted):(?:\(quoted)|\\d+))*)(?<closed>\\})?";

    # A collector may have a severity too, and a whole line of the sidecar as its message.
    def is_json_line: (.message | is_about_changes)
        or (.severity and (.message | type == "string" and (test("\\A[^\"]*(ts=\\S+ level=|\\{\")") | not)));

    # Google Cloud Logging moves `time` and `severity` out of a JSON line. If only the message is left, that becomes `textPayload`.
    def is_cloud_entry: (.jsonPayload | type == "object") or (.textPayload | type == "string");
    def cloud_payload: {time: .timestamp, severity} + (.jsonPayload // {message: .textPayload});

    # A line of the sidecar is never unwrapped further, since its strings come from clients, who could forge lines there.
    def sidecar_lines:
        if type == "object" and is_json_line then
            if .message | is_about_changes | not then "about something else"
            elif .time | type == "string" then . + {ts: .time, msg: .message}
            else "taken apart" end
        elif type == "object" and is_cloud_entry then cloud_payload | sidecar_lines
        elif type != "string" then .[]? | sidecar_lines
        else split("\n")[] | select(test($messages)) | [fromjson?] as $whole | [capture("\(logfmt_line)|\(json_line)"; "g")] as $found
            | if $whole != [] then $whole | sidecar_lines
            elif all($found[]; .json | not) and test("\"message\":\\s*\"\($messages)\"") then "taken apart"
            # This may be a part of an indented document.
            elif $found == [] then [scan(quoted) | [fromjson?]] | sidecar_lines
            else $found[]
                | if .json then (.json + "}" | fromjson) + {rest: (.closed | not)} | sidecar_lines
                elif .msg[1:-1] | is_about_changes then (.logfmt | fields) + {rest}
                else "about something else" end
            end
        end;

    # The second form is YAML, which gcloud prints by default.
    def has_message: test("\"\($messages)\\\\*\"|\\A\\s*message: \($messages)\\z");
    def is_unreadable: any(.lines[]; . == "taken apart") or (.lines == [] and (.text | has_message));

    def read_log:
        [$log | split("\n")[] | {text: ., lines: [sidecar_lines]}]
        | refuse(first(.[] | select(is_unreadable) | .text)
            | "cannot read \(.[:200] | tojson): give whole lines of the sidecar, plain, as strings in JSON, or as Cloud Logging JSON")
        | map(.lines[] | objects | .instant = (.ts | instant_of_line))
        | refuse(first(.[] | select(.instant == null) | .ts)
            | "cannot read the time \(tojson): each line needs one with a zone, such as 2026-11-22T13:00:00.5Z or 2026-11-22T15:00:00+02:00");

    def is_later: .instant >= $since;
    def is_chosen: if $key | endswith("*") then .key | startswith($key[:-1]) else .key == $key end;

    def has_old: .old // .old_base64 | . != null;
    def has_new: .new // .new_base64 | . != null;
    def is_cut_off: .rest or (if .msg == "key written" then has_new elif .msg == "key deleted" then has_old else .version end | not);

    # --- Judging the changes of one key ---

    # A version begins with twelve hex digits for the Unix time in milliseconds.
    def time_of_version:
        reduce (.[:12] | explode[]) as $digit (0; 16 * . + $digit - (if $digit > 57 then 87 else 48 end))
        | (. / 1000 | floor | todate | rtrimstr("Z")) + "." + ("00\(. % 1000)" | .[-3:]) + "Z";

    # The value that a key had at TIME is the one that its first later change has replaced, unless a line before that is missing.
    def history: sort_by(.version) | first(.[] | select(is_later)) as $first
        | {$first, before: map(select(.version < $first.version)) | last, last: last};

    def continues($before):
        if has_old then [.old, .old_base64, .old_cut_from] == ($before | [.new, .new_base64, .new_cut_from])
        else $before | (has_new | not) or .new_ttl end;

    # A pod without a trace of the key logs no `previous`, and stored logs of 0.5.0 have none. Then only the values can show a gap.
    def gap: .before as $before | .first
        | if .previous == null then select($before and (continues($before) | not)) | "a change between \($before.ts) and \(.ts) is missing"
        elif .previous == $before.version then empty
        elif .previous < $before.version then "the writer at \(.ts) had not seen the change of \($before.ts)"
        else .previous | time_of_version | select(instant_of_line >= $since) | "the write of \(.) is missing, or repeated the value" end;

    def doubt: (.first.key | tojson) as $name
        | (gap | "the log has a gap for \($name): \(.); add all logs, choose a later TIME, or use a backup"),
        (select(.first.old_cut_from) | "the log has only the start of \($name): take that value from a backup");

    # --- Printing ---

    def record: {key, value: (.old // {base64: .old_base64})} + ({ttl: .old_ttl} | del(.[] | nulls)) | tojson;

    def del_command: "gossip-sidecar del " + if test("\\A\\w[\\w/.:-]*\\z") then . else "--encoded -- \(@uri | @sh)" end;
    def needed_deletion: select((.first | has_old | not) and (.last | has_new)) | .first.key
        | "\(tojson) had no value then, apart from a default or one that has expired; still needed: \(del_command)";

    refuse(select($since == null) | "TIME must be like 2026-11-22T13:00:00, which is in UTC, or like 2026-11-22T15:00:00+02:00")
    | read_log
    | refuse(select(any(is_later and .dropped)) | "a pod has dropped lines since then, so changes may be missing")
    | map(select(.dropped == null and (.key == null or is_chosen)))
    | refuse(.[] | select(is_later and is_cut_off) | "the line of \(.ts) is cut off")

    | map(select(is_cut_off | not)) | group_by(.key) | map(history)
    | refuse(select(. == []) | "the log has no change of \($key) since then")
    | refuse(.[] | doubt)

    | map(.first | select(has_old) | record) as $records
    | map(needed_deletion) as $deletions
    | refuse(select($records == []) | $deletions[], "there is no value to put back")

    # Only halt_error writes plain text to standard error. With 0, the script still succeeds.
    | $records[], ($deletions | map("rewind.sh: \(.)\n") | add // "" | halt_error(0))'
