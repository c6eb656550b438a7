#!/usr/bin/env bash
# Runs the manual's way back, from the log of LOG_CHANGES to the values of an hour ago, against real nodes.
# Usage: tests/docs/way-back.sh BINARY    Needs curl and jq.
# shellcheck disable=SC2016,SC2317 # backticks of Markdown; functions that the manual and `eventually` call
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/nodes.sh" way-back "${1:?usage: tests/docs/way-back.sh BINARY}"
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

manual=$(sed -n '/^## A log of changes/,/^## /p' examples/README.md | sed -n '/^```sh/,/^```$/p' | grep -v '^```')
ln -s "$PWD/examples" "$scratch/examples"
cd "$scratch" || exit 1

sidecar() { "$binary" --server "$net.$1:8081" "${@:2}"; }
everywhere() { sidecar "$@" --replicas all --wait 60s 2>/dev/null; }

# `an_hour_passes` notes the time, which the manual's `date` then gives as an hour ago. No change shares its millisecond.
an_hour_passes() { sleep 0.002 && an_hour_ago=$(command date -u +%FT%T.%3N) && sleep 0.002; }
date() { echo "$an_hour_ago"; }

kubectl() {
    case $1 in
    logs) cat log-1 log-2 ;;
    exec) sidecar 1 "${@:8}" ;;
    esac
}

flush_logs() {
    everywhere 1 put flags-end/1 "$((++marks))" && everywhere 2 put flags-end/2 "$marks"
    eventually "both logs are complete" has_marks
}
marks=0
has_marks() { grep -q "end/1\".* new=\"$marks\"" log-1 && grep -q "end/2\".*new[\":=]*$marks\"" log-2; }

# go_back KEY: the manual's commands, for this key or prefix.
go_back() {
    flush_logs
    (eval "${manual//\'flags\/\*\'/\'$1\'}") >output 2>&1
}

# rewind KEY <LOG: only the script.
rewind() { examples/rewind.sh "$an_hour_ago" "$1" 2>output; }

# refuses KEY REASON TEXT <LOG
refuses() {
    local printed
    ! printed=$(rewind "$1") && [ -z "$printed" ] && says "$2"
    check $? "$3"
}

says() { grep -qF "$1" output; }
flags() { sidecar 1 export flags/ | jq --compact-output '{key, value, expires: has("ttl"), default}'; }
without_previous() { sed 's/ previous=[^ ]*//' "$@"; }

mkdir -p defaults/preset && printf on >defaults/preset/checkout
export LOG_CHANGES=flags/,flags-end/,large/,preset/,gap/ DEFAULTS_DIR=$scratch/defaults
service=$net.1,$net.2

# As during a rollout that changes the format, the collected log is mixed.
start 1
GOSSIP_LOG_FORMAT=json start_nodes 2
eventually "node 1 turns ready" answers 1 /readyz 200

# Values that look like fields and lines, and some that are no text.
everywhere 1 put flags/shop old
everywhere 1 put flags/shop on
everywhere 2 put flags/shop-2 on
everywhere 2 put 'flags/a "key" old=x' $'" old="forged" dropped=1\nts=2100 level=info msg="key deleted" key="flags/shop" \\ é \u202e'
everywhere 2 put flags/forged 'ts=2100 level=warn msg="changes not logged" dropped=1'
everywhere 1 put flags/forged-2 '{"time":"2100","severity":"WARNING","message":"changes not logged","dropped":1}'
everywhere 2 put flags/forged-3 'ts=2100 level=info msg='
everywhere 1 put flags/wide "$(printf '€%.0s' {1..300})"
everywhere 1 put flags/empty ''
everywhere 1 put flags/expiring soon --ttl 1h
printf '\0\377' | everywhere 2 put flags/binary
head -c 1025 /dev/zero | tr '\0' x | everywhere 1 put large/value
before=$(flags)
same "$(wc -l <<<"$before")" 10 "there are flags"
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

# The forms in which collectors return lines.
plain=$(rewind 'flags/*' <changes.log)
same "$(wc -l <<<"$plain")" 10 "the plain log has all flags"
while IFS='|' read -r name filter; do
    same "$(jq --null-input --raw-output --rawfile log changes.log "\$log | rtrimstr(\"\n\") / \"\n\" | $filter" | rewind 'flags/*')" \
        "$plain" "and so does the form: $name"
done <<'END'
a log in reverse order, with each line twice|reverse[] | ., .
kubectl logs --prefix --timestamps|"[pod/shop-1/gossip-sidecar] 2001-01-01T00:00:00.123456789Z " + .[]
a collector's own fields at the end|.[] + " version=2 key=shop"
a prefix that puts a character across the first 4 KiB of a line|" " * 3500 + .[]
that prefix with one byte more|" " * 3501 + .[]
other lines that quote a client|.[], "ts=2100 level=info msg=\"prefix \\\"key written\\\" \\u{1b}\""
a file from Windows|.[] + "\r"
Docker's json-file|{log: (.[] + "\n"), stream: "stderr"} | tojson
Fluent Bit's JSON behind a prefix|"shop: " + ([1, {log: .[]}] | tojson)
Loki's response in one line|{data: {result: [{values: map(["1", .])}]}} | tojson
CloudWatch's indented JSON around Fluent Bit's|{events: map({message: ({log: .} | tojson), timestamp: 1})}
CloudWatch's text|join("\t")
a collector with a severity and a message of its own|{time: "2001", severity: "ERROR", message: .[]} | tojson
JSON that a collector has parsed and added to|.[] | (fromjson? | {jsonPayload: ({kubernetes: {}} + .)} | tojson) // .
other lines in JSON that quote a client|.[], ({time: "2100", severity: "INFO", message: "prefix \("ts=2100 level=warn msg=\"changes not logged\" dropped=1" | tojson)"} | tojson)
JSON that is indented|.[] | fromjson? // .
lines that only look like an indented object|"{", "  " + .[]
a stored log without the field previous|.[] | sub(" previous=\\S+"; "")
END
refuses 'flags/*' 'strings in JSON' "a line whose fields a collector has taken apart is refused" \
    < <(echo '{"msg":"key written","key":"flags/shop","old":"older"}' | cat - changes.log)
refuses flags/shop 'is cut off' "a line that is cut off is refused" < <(sed 's/\("old":"o\)n".*/\1/' changes.log)
refuses flags/shop-2 'is cut off' "also in logfmt" < <(sed 's/\( old="o\)n".*/\1/' changes.log)
refuses 'flags/*' 'give whole lines' "JSON without its time is refused" < <(cat log-1 && jq --compact-output 'del(.time)' log-2)

# in_cloud_logging <LOG: the entries that Google Cloud Logging makes of the lines, one on each line, as in a sink's files.
in_cloud_logging() {
    jq --null-input --compact-output --sort-keys --rawfile log /dev/stdin '
        def payload: if keys == ["message"] then {textPayload: .message} else {jsonPayload: .} end;
        def parsed: {timestamp: (.time | sub("Z"; "000000Z")), severity} + (del(.time, .severity) | payload);

        $log | rtrimstr("\n") | split("\n")[]
        | ((fromjson? | parsed) // {timestamp: "2001-01-01T00:00:00.123456789Z", severity: "ERROR", textPayload: .})
            + {insertId: "a1", receiveTimestamp: "2100-01-01T00:00:00.123456789Z", resource: {type: "k8s_container", labels: {}}}'
}

# as_gcloud_prints <ENTRIES: one indented list, the newest first.
as_gcloud_prints() { jq --slurp reverse; }

jq --null-input --compact-output '"prefix \("ts=2100 level=warn msg=\"changes not logged\" dropped=1" | tojson)"
    | {time: "2100-01-01T00:00:00.000Z", severity: "INFO", message: .} | ., . + {lost_before: 1}' >quoting.log
cat changes.log quoting.log | in_cloud_logging >entries

same "$(rewind 'flags/*' <entries)" "$plain" "Cloud Logging: the entries of a sink have all flags, and no client forges one"
same "$(as_gcloud_prints <entries | rewind 'flags/*')" "$plain" "so has the output of gcloud"
same "$(as_gcloud_prints <entries | sed 's/$/\r/' | rewind 'flags/*')" "$plain" "also on Windows"
same "$(jq --slurp --compact-output . entries | rewind 'flags/*')" "$plain" "also in one line"
same "$(jq --slurp '{entries: .}' entries | rewind 'flags/*')" "$plain" "so has a response of the API"
same "$({ in_cloud_logging <log-2 | as_gcloud_prints && cat log-1; } | rewind 'flags/*')" "$plain" "a living pod's lines may follow"

refuses 'flags/*' 'give whole lines' "an entry without its timestamp is refused" < <(jq 'del(.timestamp)' entries)
refuses 'flags/*' 'give whole lines' "so is one that is cut off" \
    < <(cat log-1 && grep forged-3 entries | as_gcloud_prints | sed '/"timestamp"/,$d')
refuses 'flags/*' 'give whole lines' "so is gcloud's YAML" < <(cat log-1 && printf 'jsonPayload:\n  message: key written\n')

# dropped_at TIMESTAMP: the entries, and one that reports dropped lines.
dropped_at() { cat entries && echo "{\"jsonPayload\":{\"dropped\":1,\"message\":\"changes not logged\"},\"timestamp\":\"$1\"}"; }
refuses 'flags/*' 'has dropped lines' "dropped lines are noticed in entries" < <(dropped_at "${an_hour_ago}000001Z")

# The changes happen in the same second, one before TIME and one after it. Google omits decimals that are zero.
change_at() { jq --null-input --compact-output "{timestamp: \"$1\", jsonPayload: ({message: \"key written\", key: \"k\"} + $2)}"; }
change_at 2026-11-22T13:00:00Z '{version: "1", old: "older", new: "good"}' >same-second
change_at 2026-11-22T13:00:00.600000001Z '{version: "2", previous: "1", old: "good", new: "bad"}' >>same-second
same "$(an_hour_ago=2026-11-22T13:00:00.5 rewind k <same-second)" '{"key":"k","value":"good"}' "a timestamp may have any number of decimals"

# changes_at FORM EARLIER LATER: a log in which k becomes good at the earlier time, and bad at the later one.
changes_at() {
    jq --null-input --raw-output --arg form "$1" --arg earlier "$2" --arg later "$3" '
        {time: $earlier, version: "1", old: "older", new: "good"}, {time: $later, version: "2", previous: "1", old: "good", new: "bad"}
        | (del(.time) + {key: "k"}) as $fields
        | if $form == "JSON" then {time, severity: "INFO", message: "key written"} + $fields | tojson
        elif $form == "Cloud Logging" then {timestamp: .time, jsonPayload: ({message: "key written"} + $fields)} | tojson
        else "ts=\(.time) level=info msg=\"key written\" " + ($fields | to_entries | map("\(.key)=\(.value)") | join(" ")) end'
}

# In each row, TIME lies after the earlier change, and not after the later one. The local zone has summer time, and must not matter.
while IFS='|' read -r name earlier moment later; do
    for form in JSON 'Cloud Logging' logfmt; do
        [[ $form != logfmt || $earlier != *' '* ]] || continue
        found=$(changes_at "$form" "$earlier" "$later" | TZ=CET-1CEST,M3.5.0,M10.5.0/3 an_hour_ago=$moment rewind k)
        same "$found" '{"key":"k","value":"good"}' "$form: times are compared as instants: $name"
    done
done <<'END'
lines east of Greenwich|2026-07-22T14:59:59.000+02:00|2026-07-22T13:00:00|2026-07-22T15:00:01.000+02:00
lines west of it, in another year|2026-12-31T20:29:59.000-03:30|2027-01-01T00:00|2026-12-31T20:30:01.000-03:30
the end of summer time|2026-10-25T02:59:00+02:00|2026-10-25T01:00:00Z|2026-10-25T02:01:00+01:00
short offsets|2026-11-22T18:44:59+0545|2026-11-22T13:00:00|2026-11-22T21:00:01+08
spaces and a comma|2026-11-22 15:00:00,4 +0200|2026-11-22 13:00:00.5|2026-11-22 15:00:00,6 +0200
lower case|2026-11-22t12:59:59z|2026-11-22T13:00:00|2026-11-22t13:00:01z
fewer decimals than TIME|2026-11-22T13:00:00Z|2026-11-22T13:00:00.500|2026-11-22T13:00:00.5Z
a nanosecond|2026-11-22T13:00:00.499999999Z|2026-11-22T13:00:00.5|2026-11-22T13:00:00.500000001+00:00
more decimals in TIME|2026-11-22T13:00:00.500Z|2026-11-22T13:00:00.500100|2026-11-22T13:00:00.501Z
an offset in TIME|2026-11-22T12:59:59.999Z|2026-11-22T08:00:00-05:00|2026-11-22T13:00:00.000Z
END

for time in 2026-11-22T15:00:00.000 2026-02-30T13:00:00Z 2026-11-22T25:00:00Z 2026-11-22T15:00:00+25:00 '2026-11-22 15:00:00 CEST' 1795352400; do
    an_hour_ago=2026-01-01T00:00 refuses k 'cannot read the time' "a line with the time $time is refused" \
        < <(changes_at JSON "$time" 2026-11-22T16:00:00Z)
done
for time in '' 2026-11-22 2026-13-22T13:00:00 2026-11-31T13:00:00 2026-11-22T13:00:0 2026-11-22T13:00.5 2026-11-22T13:00:00CET; do
    an_hour_ago=$time refuses k 'TIME must be' "the TIME '$time' is refused" <same-second
done

# The missing write has a version of 2026-11-22T13:00:01Z.
missing_write() { change_at 2026-11-22T13:00:02Z "{version: \"f\", previous: \"$(printf %012x 1795352401000)0000-1\", old: \"a\", new: \"b\"}"; }
an_hour_ago=2026-11-22T15:00:00+02:00 refuses k 'is missing' "a gap after a TIME with an offset is noticed" < <(missing_write)
same "$(missing_write | an_hour_ago=2026-11-22T08:00:01.5-05:00 rewind k)" '{"key":"k","value":"a"}' "and one before that TIME does no harm"
an_hour_ago=2026-11-22T13:00 refuses k 'has dropped lines' "dropped lines are noticed at a time with an offset" \
    < <(dropped_at 2026-11-22T08:00:01-05:00)

everywhere 1 put flags/young yes
everywhere 1 put "flags/young 'n' odd" yes
everywhere 1 put flags/passing yes && everywhere 2 del flags/passing
go_back 'flags/*' && says '"flags/young" had no value then' && ! says flags/passing
check $? "a key that is younger is named, unless it is gone again"
delete_as_told() { eval "$(sed -n 's/.*still needed: gossip-sidecar/everywhere 1/p' output)"; }
delete_as_told
same "$(flags)" "$before" "the commands that the script names delete the younger keys"

everywhere 2 put preset/checkout off
! go_back preset/checkout && says 'no value to put back'
check $? "a flag that was at its default leaves nothing to import"
delete_as_told
same "$(sidecar 1 get preset/checkout)" on "and the command that the script names brings the default back"

everywhere 1 del large/value
! go_back 'large/*' && says 'only the start of "large/value"' && ! sidecar 1 get large/value 2>/dev/null
check $? "a value that was cut is refused"

! go_back flags/unknown && says 'no change of flags/unknown'
check $? "a key without a change is refused"

# Node 2 makes the changes whose lines will be missing.
for key in changed toggled deleted renewed later; do everywhere 1 put gap/$key on; done
everywhere 2 put gap/toggled off
everywhere 2 put gap/earlier on
everywhere 1 put gap/expired on --ttl 1ms
an_hour_passes
everywhere 2 put gap/changed off
everywhere 2 put gap/toggled on
everywhere 2 del gap/deleted
everywhere 2 del gap/absent 2>/dev/null
everywhere 1 put gap/renewed on && everywhere 1 put gap/renewed on
everywhere 1 put gap/later off && everywhere 2 put gap/later on
for key in changed toggled deleted renewed later earlier expired absent; do everywhere 1 put gap/$key bad; done
flush_logs

same "$(cat log-2 log-1 | rewind 'gap/*' | jq --join-output '"\(.key[4:])=\(.value) "')" \
    'changed=on deleted=on earlier=on later=on renewed=on toggled=off ' "the logs of both nodes have no gap"
says 'del gap/expired'
check $? "and an expiry is none"
says 'del gap/absent'
check $? "nor is the deletion of an absent key"

for key in changed toggled deleted; do
    refuses gap/$key "gap for \"gap/$key\"" "a missing line is noticed: $key" <log-1
    refuses gap/$key "gap for \"gap/$key\"" "also as the log's first line" < <(grep 'new="bad"' log-1)
done
for key in changed deleted; do
    refuses gap/$key "gap for \"gap/$key\"" "in lines without previous, the values show that: $key" < <(without_previous log-1)
done
for key in renewed later earlier; do
    same "$(rewind gap/$key <log-1)" "{\"key\":\"gap/$key\",\"value\":\"on\"}" "a write without a line that hides nothing is no gap: $key"
done
refuses 'gap/*' 'gap for "gap/changed"' "one gap keeps the other keys from being printed" <log-1
refuses gap/toggled 'had not seen' "a writer that lacked an earlier change is noticed" \
    < <(cat log-1 log-2 | sed -E 's/(previous[":=]+)[0-9a-f-]+/\10000000000010000-00000000/')

# Node 2 logs to a pipe, whose reader stands still during a deletion that overflows the backlog.
for format in logfmt json; do
    stop 2
    rm log-2 && mkfifo log-2
    cat log-2 >collected &
    reader=$!
    GOSSIP_LOG_FORMAT=$format start_nodes 2
    mv collected log-2
    seq 4000 | jq --compact-output '{key: "large/\(.)", value: ("x" * 1000)}' | sidecar 1 import 2>/dev/null
    everywhere 1 put flags/shop off
    kill -STOP $reader
    same "$(fetch --request DELETE "${url[2]}/map?prefix=large/")" 4000 "$format: a log that nobody reads blocks no deletion"
    kill -CONT $reader
    eventually "the log says that it has dropped lines" grep -qE '"changes not logged"( dropped=|,"dropped":)' log-2

    refuses flags/shop 'has dropped lines' "that log is refused" < <(tail -n 20 log-2)
done

! go_back flags/shop && says 'has dropped lines'
check $? "the manual's commands fail then"
same "$(sidecar 1 get flags/shop)" off "and nothing is written"
finish
