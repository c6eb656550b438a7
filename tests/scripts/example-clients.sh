#!/usr/bin/env bash
# Runs the clients in examples/clients against the real binary, and skips those whose language is not installed.
# Usage: tests/scripts/example-clients.sh BINARY
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" clients "${1:?usage: tests/scripts/example-clients.sh BINARY}"
clients=$(dirname "${BASH_SOURCE[0]}")/../../examples/clients

# For each language the command, and what the client prints for an absent key.
declare -A command=([shell]="bash $clients/client.sh" [python]="python3 $clients/client.py"
    [node]="node $clients/client.mjs" [go]="$scratch/client-go")
declare -A absent=([shell]='(absent)' [python]=None [node]=null [go]='(absent)')
languages=()
for language in shell python node go; do
    tool=${command[$language]%% *}
    if [ $language = go ]; then
        tool=go
        if command -v go >/dev/null; then
            # There is no module file, and go needs a folder for its cache even where HOME is not set.
            GO111MODULE=off GOCACHE=${GOCACHE:-$scratch/go} go build -o "$scratch/client-go" "$clients/client.go"
            check $? "client.go is compiled"
            GO111MODULE=off GOCACHE=${GOCACHE:-$scratch/go} go build -o "$scratch/feed-go" "$clients/feed.go"
            check $? "feed.go is compiled"
        fi
    fi
    if command -v "$tool" >/dev/null; then
        languages+=("$language" "$language-socket")
    else
        skip "$language: $tool is not installed"
    fi
done

# has_printed LANGUAGE LINE...: the client's output so far is these lines.
has_printed() {
    local language=$1 line
    shift
    for line in "$@"; do printf '%s\n' "$line"; done >"$scratch/expected"
    cmp --silent "$scratch/output-$language" "$scratch/expected"
}

# expect TEXT LINE: each client prints one more line. ABSENT stands for what it prints for an absent key.
declare -A lines
expect() {
    local language text=$1 line=$2
    for language in "${languages[@]}"; do
        lines[$language]+=${line//ABSENT/${absent[${language%-socket}]}}$'\n'
        eventually "$language: $text" has_printed "$language" "${lines[$language]%$'\n'}"
    done
}

# Each client runs twice: over TCP, and over node 1's Unix socket.
socket=$scratch/http.sock
server_of() { if [[ $1 == *-socket ]]; then echo "$socket"; else echo "${url[1]}"; fi; }
CLIENT_SOCKET=$socket start 1
start_nodes 2 3
eventually "node 1 turns ready" answers 1 /readyz 200
declare -A client
for language in "${languages[@]}"; do
    for value in blue red "${absent[${language%-socket}]}"; do lines[$language]+="demo/${language%-socket} = $value"$'\n'; done
    # shellcheck disable=SC2086 # a program and its arguments
    ${command[${language%-socket}]} "$(server_of "$language")" 1 >"$scratch/output-$language" 2>&1 &
    client[$language]=$!
    # Both runs of a client use the same key.
    eventually "$language: starts watching" grep -qs '^flag' "$scratch/output-$language"
done
expect "writes, reads, deletes, and finds no flag" 'flag = ABSENT'
put_text 2 flag on >/dev/null
expect "sees the flag that another pod has set" 'flag = on'

# Blocking queries end after a second, and the clients send the next one without printing anything. Reading /stats is a good
# request too, and is subtracted.
readings=0
answered() {
    readings=$((readings + 1))
    [ $(($(stat_of 1 nGoodHttpReqs) - readings)) -ge "$1" ]
}
eventually "blocking queries end with 304 and are sent again" \
    answered $(($(stat_of 1 nGoodHttpReqs) + 3 * ${#languages[@]}))
fetch -X DELETE "${url[3]}/map/flag"
expect "sees that the flag was deleted" 'flag = ABSENT'
refused() { [ "$(stat_of 1 nBadHttpReqs)" -ge "$1" ]; }
eventually "blocking queries end with 404 and are sent again" \
    refused $(($(stat_of 1 nBadHttpReqs) + 3 * ${#languages[@]}))
put_text 2 flag off >/dev/null
expect "sees that the flag is set again" 'flag = off'

stop 1
expect "notices that the sidecar is down" 'no answer, trying again'
CLIENT_SOCKET=$socket start 1
eventually "the sidecar is back" answers 1 /readyz 200
put_text 2 flag end >/dev/null
expect "goes on where it stopped" 'flag = end'
for language in "${languages[@]}"; do
    has_exited() { ! kill -0 "${client[$language]}" 2>/dev/null; }
    eventually "$language: exits" has_exited
    kill -KILL "${client[$language]}" 2>/dev/null # or `wait` would never return
    wait "${client[$language]}"
    same $? 0 "$language: with exit code 0"
done
# The same for feeds, from a state to changes, through a restart.
declare -A feed=([shell]="bash $clients/feed.sh" [python]="python3 $clients/feed.py"
    [node]="node $clients/feed.mjs" [go]="$scratch/feed-go")
if ! command -v jq >/dev/null; then
    skip "feed.sh: jq is not installed"
    languages=("${languages[@]/shell*/}")
fi
put_text 2 feed%2Fa 1 >/dev/null
eventually "node 1 has the first key" answers 1 /map/feed%2Fa 200
for language in ${languages[*]}; do
    lines[$language]=
    # shellcheck disable=SC2086 # a program and its arguments
    ${feed[${language%-socket}]} "$(server_of "$language")" feed/ >"$scratch/output-$language" 2>&1 &
    client[$language]=$!
done
# shellcheck disable=SC2206 # names without spaces
languages=(${languages[*]})
expect "has the state" 'synced with 1 keys'
put_text 3 feed%2Fb 2 >/dev/null
expect "sees a key that another pod has written" 'feed/b = 2'
fetch -X DELETE "${url[2]}/map/feed%2Fa"
expect "sees that a key was deleted" 'feed/a is gone'
for key in c kept; do
    put_text 2 feed%2F$key 1 >/dev/null
    expect "sees another key" "feed/$key = 1"
done
stop 1 KILL
put_text 2 feed%2Fb changed >/dev/null
fetch -X DELETE "${url[2]}/map/feed%2Fc"
fetch -X PUT -d new "${url[2]}/map/feed%2Fd?replicas=1&wait=60s"
CLIENT_SOCKET=$socket start 1
eventually "the sidecar is back" answers 1 /readyz 200
expect "reports what changed while its sidecar was down" $'synced with 3 keys\nfeed/b = changed\nfeed/c is gone\nfeed/d = new'
put_text 2 feed%2Fend 3 >/dev/null
expect "goes on" 'feed/end = 3'
for language in "${languages[@]}"; do
    has_exited() { ! kill -0 "${client[$language]}" 2>/dev/null; }
    eventually "$language: exits" has_exited
    kill -KILL "${client[$language]}" 2>/dev/null
    wait "${client[$language]}"
    same $? 0 "$language: with exit code 0"
done

# If importing ran a client, it would follow the given server and print its state.
cd "$clients" || exit
for language in "${languages[@]}"; do
    case $language in
    python) import=(python3 -B -c 'import feed; print(feed.events.__name__)') ;;
    node) import=(node -e 'import("./feed.mjs").then((feed) => console.log(feed.events.name))' importer) ;;
    shell) import=(bash -c 'source ./feed.sh; declare -F events' importer) ;;
    *) continue ;;
    esac
    same "$("${import[@]}" "${url[1]}" feed/ 2>&1)" events "$language: importing the feed client runs nothing"
done
finish
