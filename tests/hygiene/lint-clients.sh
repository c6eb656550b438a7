#!/usr/bin/env bash
# Runs ESLint on the JavaScript of clients/ and tests/sessions/, gofmt and go vet on their Go, and mypy on the Python that imports
# frameworks. tests/sessions/packages.py compiles a program against Node's types.
# Usage: tests/hygiene/lint-clients.sh    The last line is the verdict: "lint-clients: N passed, N failed".
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
# shellcheck source=tests/scripts/lib/checks.sh
source tests/scripts/lib/checks.sh
trap 'rm -rf "$scratch"' EXIT

eslint --config tests/hygiene/eslint.config.cjs --max-warnings 0 clients/node tests/sessions tests/hygiene
check $? "ESLint"

same "$(gofmt -l clients/go tests/sessions 2>&1)" '' "gofmt"

# Debian's packages are made for GOPATH.
project=$scratch/src/gossip-sidecar
mkdir -p "$project"
cp -r --parents clients/go tests/sessions/{shops/gorilla,logins} "$project"
(cd "$project" && GO111MODULE=off GOPATH=$scratch:/usr/share/gocode GOCACHE=$scratch/cache go vet ./...)
check $? "go vet"

mypy --strict --no-error-summary --cache-dir="$scratch/mypy" --python-executable target/tools/python-frameworks/bin/python \
    clients/python/gossip_sidecar bench/django_requests.py tests/sessions/logins/typed.py
check $? "mypy"

verdict lint-clients
