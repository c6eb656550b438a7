#!/usr/bin/env bash
# Runs the clients in clients/ against the real binary: the lines of their README, the shell's functions, and then the
# scenarios in tests/docs/clients. A language that is not installed is skipped.
# Usage: tests/scripts/example-clients.sh BINARY
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
# shellcheck source=tests/scripts/lib/nodes.sh
source "$root/tests/scripts/lib/nodes.sh" clients "${1:?usage: tests/scripts/example-clients.sh BINARY}"
clients=$root/clients
drivers=()

# snippet LANGUAGE: prints the README's first block in that language.
snippet() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/ { /^\`\`\`\$/q; /^\`\`\`/d; p }" "$clients/README.md"; }

# check_snippet LANGUAGE COMMAND...
check_snippet() {
    fetch -X DELETE -o /dev/null "${url[1]}/map/flags/new-shop"
    same "$(GOSSIP_SIDECAR_URL=${url[1]} timeout "$hang_limit" "${@:2}" 2>&1)" $'changed: flags/new-shop\non' \
        "$1: the lines of the README work"
}

prepare_python() {
    cp -r "$clients/python/gossip_sidecar" .
    snippet python >main.py
    check_snippet Python python3 main.py

    local python
    python=$(python3 -c 'import sys; print(sys.executable)')
    drivers+=("Python=$python -B '$root/tests/docs/clients/driver.py'" "shell=$python -B '$root/tests/docs/clients/driver-shell.py'")
}

prepare_node() {
    mkdir node_modules
    ln -s "$clients/node" node_modules/gossip-sidecar
    snippet js >main.mjs
    check_snippet Node node main.mjs
    same "$(timeout "$hang_limit" node "$root/tests/docs/clients/long-line.mjs" "${url[1]}" 2>&1)" '1000000 characters, searched 1 times' \
        "Node: a copy searches a long line once"
    drivers+=("Node=node '$root/tests/docs/clients/driver.mjs'")
}

prepare_go() {
    mkdir driver readme _client
    cp "$clients"/go/*.go _client
    cp "$root/tests/docs/clients/driver.go" driver

    # Without the requirements of its adapter, which shows that the client has none.
    sed '/^require/d' "$clients/go/go.mod" >_client/go.mod
    printf 'module shop\ngo 1.19\nrequire %s v0.0.0\nreplace %s => ./_client\n' gossip-sidecar/clients/go{,} >go.mod
    same "$(gofmt -l driver 2>&1)" '' "Go: the files are formatted"

    cat >readme/main.go <<END
package main
import ("context"; "fmt"; "log"; "time"; sidecar "gossip-sidecar/clients/go")
func main() {
ctx := context.Background()
$(snippet go)
}
END
    # go needs a folder for its cache even where HOME is not set.
    export GOCACHE=${GOCACHE:-$scratch/go-cache}
    go vet ./... && go build -o bin/ ./...
    check $? "Go: the files pass go vet, and compile"

    check_snippet Go bin/readme
    drivers+=("Go='$PWD/bin/driver'")
}

# outcome FUNCTION ARGUMENT...: prints the exit code and the output of a function of client.sh.
outcome() {
    local output
    output=$("$@" 2>&1)
    echo "$? $output"
}

check_curl_options() {
    local file=$scratch/value
    same "$(outcome sidecar_request GET bytes -o "$file"), $(tr '\0' 0 <"$file")" '0 , a0b' "shell: -o saves any value in a file"
    same "$(outcome sidecar_request GET absent -o "$file")" '1 ' "shell: an absent key gives 1 with -o too"

    sidecar_put sky blue
    same "$(outcome sidecar_request GET sky --include | sed -n '1p; $p')" $'0 HTTP/1.1 200 OK\r\nblue' "shell: --include adds the headers"
    same "$(outcome sidecar_request HEAD sky --head | sed -n 1p)" $'0 HTTP/1.1 200 OK\r' "shell: --head prints them"
}

check_child_shells() {
    local functions=(sidecar_get sidecar_put sidecar_delete sidecar_request) helpers=(sidecar_send sidecar_check_address sidecar_fail)
    local calls='sidecar_get; sidecar_put sea green; sidecar_get sea; sidecar_delete sea; sidecar_get sea'
    local expected=$'1 usage: sidecar_get KEY\ngreen' names

    for names in "${functions[*]}" "${functions[*]} ${helpers[*]}"; do
        same "$(outcome env SIDECAR="$SIDECAR" bash -euc "source '$clients/shell/client.sh'; export -f $names; bash -c '$calls'")" \
            "$expected" "shell: a child works after export -f $names"
    done
    same "$(outcome env SIDECAR="$SIDECAR" bash -c "$(declare -f "${functions[@]}"); $calls")" "$expected" "shell: and with declare -f"
}

check_shell() {
    # shellcheck source=clients/shell/client.sh
    source "$clients/shell/client.sh"

    for SIDECAR in "${url[1]}" "$scratch/http.sock"; do
        same "$(outcome sidecar_put a%2Fb @text 5m)" '0 ' "shell: writes through $SIDECAR"
        same "$(outcome sidecar_get a%2Fb)" '0 @text' "shell: reads"
        same "$(outcome sidecar_delete a%2Fb)" '0 ' "shell: deletes"
        same "$(outcome sidecar_get a%2Fb), $(outcome sidecar_delete a%2Fb)" '1 , 1 ' "shell: an absent key gives 1"
    done
    same "$(outcome sidecar_put a b soon | cut -c-5)" '2 422' "shell: a refused write gives 2"
    same "$(outcome sidecar_put a | cut -c-7), $(outcome sidecar_get a off | cut -c-7)" '2 usage, 2 usage' "shell: so does a wrong call"
    same "$(outcome sidecar_put 'a#b' c)" '2 a # in a key must be written as %23' "shell: so does a key that curl would cut short"

    printf 'a\0b' | fetch -X PUT --data-binary @- "${url[1]}/map/bytes"
    same "$(sidecar_get bytes 2>/dev/null; echo $?)" 2 "shell: so does a value that bash would cut"
    same "$(sidecar_request GET bytes --max-time 60 2>/dev/null; echo $?)" 2 "shell: also with an option of curl"

    check_curl_options
    check_child_shells
    same "$(SIDECAR='' GOSSIP_SIDECAR_URL=${url[1]} outcome sidecar_get sky)" '0 blue' "shell: GOSSIP_SIDECAR_URL is the default address"

    SIDECAR=http://$net.2:8081
    same "$(outcome sidecar_get a | cut -c-6)" '2 curl' "shell: so does a sidecar that is down"

    echo token-0123456789abcdef >"$scratch/tokens"
    API_TOKEN_FILE=$scratch/tokens service=$net.2,$net.3 ready_timeout=1h start 2
    eventually "node 2 is starting" answers 2 /readyz 503
    same "$(outcome sidecar_get a | cut -c-5)" '2 401' "shell: and a missing token"
    SIDECAR_TOKEN=$(<"$scratch/tokens")
    same "$(outcome sidecar_get a | cut -c-5), $(outcome sidecar_delete a | cut -c-5)" '2 503, 2 503' "shell: and a starting sidecar"
}

CLIENT_SOCKET=$scratch/http.sock service=$net.1 start_nodes 1
check_shell

mkdir "$scratch/project"
cd "$scratch/project" || exit
prepare_python
if command -v node >/dev/null; then prepare_node; else skip "node is not installed"; fi
if command -v go >/dev/null; then prepare_go; else skip "go is not installed"; fi

python3 -B "$root/tests/docs/clients/scenarios.py" "$binary" "${drivers[@]}"
check $? "the scenarios pass"
finish
