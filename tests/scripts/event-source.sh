#!/usr/bin/env bash
# A feed in a browser: EventSource in a page of the application, which passes /map on to the sidecar beside it; and that a page of
# another origin gets none.
# Usage: tests/scripts/event-source.sh BINARY    Needs chromium, python3, jq and curl.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" event-source "${1:?usage: tests/scripts/event-source.sh BINARY}"

drain_timeout=1h start 1
start_nodes 2 3
eventually "node 1 turns ready" answers 1 /readyz 200
same "$(put_text 1 web%2Fa 1)" 201 "a key from before"

seen=$scratch/seen
python3 "$(dirname "${BASH_SOURCE[0]}")/lib/event-source.py" "${url[1]}" "$seen" >"$scratch/port" 2>"$scratch/application" &
eventually "the application listens" test -s "$scratch/port"
application=http://127.0.0.1:$(<"$scratch/port")
# Without the sandbox, which root cannot have.
chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run --disable-background-networking \
    --user-data-dir="$scratch/profile" --remote-debugging-port=0 "$application/" >"$scratch/browser" 2>&1 &

# shows MEMBER VALUE: what the page has reported last.
shows() { [ "$(tail -n 1 "$seen" 2>/dev/null | jq -c ".$1")" = "$2" ]; }

eventually "the page has the state" shows map '{"web/a":"1"}'
same "$(put_text 2 web%2Fb 2)" 201 "another pod writes"
eventually "the page has the change" shows map '{"web/a":"1","web/b":"2"}'
same "$(put_text 3 web%2Fa new)" 204 "a third one overwrites"
eventually "the page has the new value" shows map '{"web/a":"new","web/b":"2"}'
same "$(fetch -X DELETE "${url[2]}/map/web%2Fb" -o "$scratch/none" -w '%{http_code}')" 204 "a key is deleted"
eventually "the page has it no more" shows map '{"web/a":"new"}'
same "$(fetch -X PUT -d x "${url[1]}/map/web%2Fc?ttl=3s" -o "$scratch/none" -w '%{http_code}')" 201 "a key expires"
eventually "the page has seen it" grep -q '"web/c":"x"' "$seen"
eventually "and that it is gone" shows map '{"web/a":"new"}'

fetch -X POST "$application/cut"
eventually "the connection is lost" shows errors 1
same "$(put_text 2 web%2Fd 4)" 201 "something changes meanwhile"
eventually "the browser connects again, and the page has it" shows map '{"web/a":"new","web/d":"4"}'
shows resets 1
check $? "EventSource has sent Last-Event-ID: the state was not sent again"
shows errors 1
check $? "the page saw one lost connection"
shows foreign '"refused"'
check $? "the sidecar's own address is another origin, and the browser gets no feed from it"

# The last pod with the map keeps draining, and the browser reconnects meanwhile.
stop 2 KILL
stop 3 KILL
same "$(put_text 1 web%2Fe 5)" 201 "only this pod has a key"
kill -TERM "${pid[1]}"
eventually "the feed ends, and so does the next one" shows 'errors > 2' true
answers 1 /readyz 503
check $? "the sidecar is still stopping"
stop 1 KILL
start_nodes 1
same "$(put_text 1 web%2Ff 6)" 201 "its successor takes a key"
eventually "the browser has not given up" shows map '{"web/f":"6"}'
[ $failed -eq 0 ] || sed 's/^/# browser: /' <(grep -v dbus "$scratch/browser") "$scratch/application" "$seen"
finish
