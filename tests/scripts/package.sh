#!/usr/bin/env bash
# Installs the program as users do, from the package and from a git URL, and runs the demo of each installation.
# Usage: tests/scripts/package.sh    Needs cargo, curl and git.
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
# shellcheck source=tests/scripts/lib/checks.sh
source tests/scripts/lib/checks.sh
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM

# Debug builds that share their dependencies.
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}/installed")
export CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0

# find_nodes FILE: takes the addresses of the three nodes from what the demo has printed.
find_nodes() {
    local node
    mapfile -t nodes < <(grep -oE 'http://127[0-9.]+:[0-9]+' "$1" | sort -u)
    for node in "${nodes[@]}"; do url[$node]=$node; done
    [ ${#nodes[@]} -eq 3 ]
}

# try NAME SOURCE-OPTIONS...
try() {
    (cd "$scratch" && cargo install --quiet --debug --locked --root "$scratch/$1" "${@:2}")
    check $? "cargo install from $1"
    same "$(ls "$scratch/$1/bin" | xargs)" 'gossip-sidecar gossip-sidecar-minimal' "it installs both programs"
    [ $failed -eq 0 ] || verdict package
    "$scratch/$1/bin/gossip-sidecar" demo >"$scratch/$1/output" &
    local demo=$!
    eventually "its demo starts three nodes" find_nodes "$scratch/$1/output"
    same "$(put_text "${nodes[0]}" installed "$1")" 201 "one of them takes a key"
    eventually "all of them have it" all_have_text installed "$1"
    kill $demo && wait $demo
    check $? "the demo exits with 0 on SIGTERM"
}

rm -rf "$CARGO_TARGET_DIR/package"
cargo package --quiet --locked --no-verify --allow-dirty
check $? "cargo package"
mkdir "$scratch/unpacked" "$scratch/repository"
# With the package's fixed dates, cargo would take the build of an earlier run for up to date.
tar --extract --touch --strip-components 1 --directory "$scratch/unpacked" --file "$CARGO_TARGET_DIR"/package/*.crate
try package --path "$scratch/unpacked"

# A repository with the working tree as its only commit, so that uncommitted changes are tested too.
snapshot() { git --git-dir "$scratch/repository" --work-tree . -c user.name=test -c user.email=test@localhost "$@"; }
git init --quiet --bare "$scratch/repository" && snapshot add --all && snapshot commit --quiet --no-gpg-sign --message snapshot
check $? "the working tree is committed to a scratch repository"
try git --git "file://$scratch/repository"

verdict package
