#!/usr/bin/env bash
# Replays the inputs that are kept in fuzz/seeds, and then fuzzes the targets side by side, for the given time.
#
#   fuzz/run.sh SECONDS [TARGET...]      all targets, or those that are named; with 0 seconds, only the replay
#   fuzz/run.sh --build                  only compiles them for the replay
#
# Needs Rust (stable is enough) and a C++ compiler (g++ or clang++). The last line is the verdict, "fuzz: N passed,
# N failed". An input that breaks a target is left in fuzz/artifacts. SEED is the fuzzers' seed [drawn].
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")" || exit 1

seconds=${1:-}
if ! [[ $seconds =~ ^(0|[1-9][0-9]*|--build)$ ]]; then
    echo "usage: fuzz/run.sh SECONDS [TARGET...]" >&2
    exit 2
fi
shift
seed=${SEED:-$((RANDOM << 15 | RANDOM))}
targets=("$@")
[ $# -gt 0 ] || mapfile -t targets < <(basename --suffix .rs targets/*.rs)

# The flags of cargo-fuzz, without AddressSanitizer: that needs a nightly compiler, and there is no unsafe code to watch.
flags=(--cfg fuzzing -Ccodegen-units=1 -Cpasses=sancov-module)
for option in sanitizer-coverage-level=4 sanitizer-coverage-inline-8bit-counters sanitizer-coverage-pc-table \
    sanitizer-coverage-trace-compares simplifycfg-branch-fold-threshold=0; do
    flags+=("-Cllvm-args=-$option")
done
export CARGO_BUILD_RUSTFLAGS="${flags[*]}"
out=${CARGO_TARGET_DIR:-../target}/fuzz
# With an explicit target cargo does not apply the flags to build scripts.
host=$(rustc -vV | sed -n 's/^host: //p')

# Optimising takes far longer than the replay does.
if [[ $seconds = 0 || $seconds = --build ]]; then profile=dev folder=debug; else profile=release folder=release; fi
echo "compiling the targets"
if ! cargo build --quiet --profile $profile --examples --locked --target "$host" --target-dir "$out"; then
    echo "fuzz: 0 passed, ${#targets[@]} failed"
    exit 1
fi
[ "$seconds" != --build ] || exit 0

fuzz() {
    local target=$1 dictionary=wire.dict
    [[ $target != request && $target != http ]] || dictionary=http.dict
    mkdir -p "corpus/$target" artifacts

    # A replay leaves the corpus out, since each machine has another.
    local work=(-max_total_time="$seconds" "corpus/$target")
    [ "$seconds" -gt 0 ] || work=(-runs=0)

    "$out/$host/$folder/examples/$target" -seed="$seed" -timeout=10 -rss_limit_mb=512 -max_len=4096 \
        -dict=$dictionary -artifact_prefix="artifacts/$target-" "${work[@]}" "seeds/$target" >"$logs/$target" 2>&1
}

# A CI machine is gone after its run, and libFuzzer itself prints only short inputs.
print_how_to_repeat() {
    local target=$1 input
    echo "error: $target has failed in: SEED=$seed fuzz/run.sh $seconds $target"

    input=$(sed -n 's/.*Test unit written to //p' "$logs/$target")
    [ -f "$input" ] || return 0
    echo "fuzz/$input in Base64: $(base64 --wrap=0 "$input")"
    echo "To repeat that input: copy the file to fuzz/seeds/$target, and run fuzz/run.sh 0 $target"
}

# All at the same time, since each uses one core.
logs=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$logs"' EXIT
trap 'exit 130' INT TERM
echo "fuzzing ${targets[*]} for $seconds s, with SEED=$seed"
declare -A process
for target in "${targets[@]}"; do
    fuzz "$target" &
    process[$target]=$!
done
passed=0
failed=0
for target in "${targets[@]}"; do
    # Without coverage ("cov: 0") the fuzzer would be blind, and its end would prove nothing.
    if wait "${process[$target]}" && summary=$(grep -E '[[:space:]]DONE +cov: [1-9]' "$logs/$target"); then
        echo "$target: $summary"
        passed=$((passed + 1))
    else
        echo "=== $target"
        grep -a -A 3 'panicked at' "$logs/$target" # The backtrace may push it out of the tail.
        tail -n 40 "$logs/$target"
        print_how_to_repeat "$target"
        failed=$((failed + 1))
    fi
done
echo "fuzz: $passed passed, $failed failed"
[ $failed -eq 0 ]
