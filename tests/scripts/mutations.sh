#!/usr/bin/env bash
# Mutation tests: breaks one rule of the core at a time, in a copy of the project, and demands that a test notices.
#
#   tests/scripts/mutations.sh [PATTERN]      all mutations, or those whose name matches the regular expression
#   tests/scripts/mutations.sh ci             a few, drawn by SEED; of all others it checks that their tests exist
#   tests/scripts/mutations.sh --check        none, but checks that each rule to break is still there
#
# Needs Rust and python3. The last line is the verdict, "mutations: N passed, N failed": a mutation passes if a test catches it.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

pattern=${1:-.} draw=()
[ "$pattern" != ci ] || pattern=. draw=(--draw "${SEED:-1}")
# shellcheck source=tests/scripts/lib/mutant.sh
source tests/scripts/lib/mutant.sh

export ALL_SEEDS=1 FULL_SIZE=true

# mutation NAME FILE OLD NEW TEST-ARGUMENTS...: a rule to break, and the tests of which one must fail then.
mutation() { rule "$@"; }

# Short forms, each for the rules that one group of tests guards.
mishap() {
    mutation "mishaps: $1" "${@:2}" --test core_tests scenarios::mishaps
}
expiry() {
    mutation "expiry: $1" "${@:2}" --test core_tests scenarios::expiry
}
journal() {
    mutation "journal: $1" "src/core/$2" "${@:3}" --test core_tests journal::
}
waits() {
    mutation "waits: $1" "src/core/gossip/$2" "${@:3}" --test core_tests waits::
}
serving() {
    mutation "serving pods: $1" "src/core/gossip/$2" "${@:3}" --test core_tests scenarios::serving_pods
}
claim() {
    mutation "map status: $1" "src/core/$2" "${@:3}" --test core_tests exchange::map_status
}
degraded() {
    mutation "degraded: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::degraded
}
clocks() {
    mutation "clocks: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::clocks
}
# The swarms of replacements and boots must find these by themselves.
last_copy() {
    mutation "last copies: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::last_copies
}
cache() {
    mutation "DNS cache: $1" "src/core/gossip/$2" "${@:3}" --test core_tests -- scenarios::dns_cache scheduler::introductions
}
joining() {
    mutation "joining: $1" "src/core/$2" "${@:3}" --test core_tests -- scenarios::joining scheduler::introductions
}
replacement() {
    mutation "the wait for a replacement: $1" src/core/gossip/drain.rs "${@:2}" --test core_tests scenarios::drain
}
# Promises that broke once: the swarm of small clusters must find them by itself.
promise() {
    mutation "$@" --test core_tests scenarios::promises
}
order() {
    mutation "sorted index: $1" "${@:2}" --test core_tests store::sorted_index
}
# Holes in feeds: the model checker must find them by itself, some also the clients in simulated clusters.
feed() {
    mutation "$@" --test core_tests feeds::whoever_folds
}
everywhere() {
    feed "$@"
    mutation "$1, simulated" "${@:2}" --test core_tests scenarios::feeds::
}
news() {
    mutation "push: $1" "src/core/$2" "${@:3}" --test core_tests -- push:: scheduler::deliveries exchange::links
}
absence() {
    mutation "absence: $1" "src/core/$2" "${@:3}" --test core_tests scenarios::absences
}
deletion() {
    mutation "confirmed DELETE: $1" "src/core/gossip/$2" "${@:3}" --test core_tests scenarios::confirmed_deletes
}
returning() {
    mutation "rejoin: $1" "src/core/$2" "${@:3}" --test core_tests exchange::rejoining
}

for rules_file in tests/mutations/*.sh; do
    source "$rules_file"
done

require_rules mutations

project=$PWD
cd "$copy" || exit 1
for rule in "${rules[@]}"; do
    eval "set -- $rule"
    printf '%s\0' "${@:1:4}" "${*:5}"
done | python3 tests/scripts/lib/mutate.py "$project" "$real_target" "${draw[@]}"
