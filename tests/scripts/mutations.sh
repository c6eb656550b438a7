#!/usr/bin/env bash
# Mutation tests: breaks one safety rule of the core at a time, in a copy of the project, and demands that a test notices.
#
#   tests/scripts/mutations.sh [PATTERN]      all mutations, or those whose name matches the regular expression
#   tests/scripts/mutations.sh ci             all, and leaves it to the step `rust` to show that the tests pass without any
#   tests/scripts/mutations.sh --check        none, but checks that each rule to break is still there
#
# Needs Rust and python3. The last line is the verdict, "mutations: N passed, N failed": a mutation passes if a test catches it.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1

pattern=${1:-.} options=()
[ "$pattern" != ci ] || pattern=. options=(--no-control)
# shellcheck source=tests/scripts/lib/mutant.sh
source tests/scripts/lib/mutant.sh

export ALL_SEEDS=1 FULL_SIZE=true

# mutation NAME FILE OLD NEW FILTER...: a rule to break in that file of src/core. Then a test in tests/core must fail whose name
# contains one of the filters.
mutation() { rule "$1" "src/core/$2" "${@:3}"; }

for rules_file in tests/mutations/*.sh; do
    # shellcheck source=/dev/null
    source "$rules_file"
done

require_rules mutations

cd "$copy" || exit 1
for rule in "${rules[@]}"; do
    eval "set -- $rule"
    printf '%s\0' "${@:1:4}" "${*:5}"
done | python3 tests/scripts/lib/mutate.py "${options[@]}"
