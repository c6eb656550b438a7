# shellcheck shell=bash
# A copy of the project in which one rule at a time is broken. To be sourced from the project's root; the script that does so
# sets $pattern, names its rules with `rule`, and calls `require_rules`, and passes $rules to mutate.py.

passed=0
failed=0

# A target folder of its own, so that nobody takes a broken program for the real one. The copy is always at the same place,
# since cargo would compile and keep everything once more for each new path.
real_target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR=$real_target/mutations PROPTEST_MAX_SHRINK_ITERS=0
copy=$CARGO_TARGET_DIR/copy

# verdict NAME
verdict() {
    echo "$1: $passed passed, $failed failed"
    [ $failed -eq 0 ]
    exit
}

# fail NAME REASON
fail() {
    failed=$((failed + 1))
    echo "FAILED  $1: $2"
}

# rule NAME FILE OLD NEW [ARGUMENT]...: notes a rule that mutate.py is to break, by replacing OLD by NEW in the file. It is a
# failure if OLD is not there exactly once, whether or not the name matches $pattern.
rules=()
checked=0
rule() {
    local name=$1 file=$2 old=$3 source rest
    checked=$((checked + 1))
    [ $# -gt 4 ] || fail "$name" "nothing is named that must notice it"
    source=$(<"$file")
    rest=${source//"$old"/}
    if [ $((${#source} - ${#rest})) -ne ${#old} ]; then
        fail "$name" "$file must contain this exactly once: $old"
    fi
    # shellcheck disable=SC2154 # set by the script that sources this
    [[ ! $name =~ $pattern ]] || rules+=("${*@Q}")
}

# require_rules NAME: ends the script if there is a rule that is not where it should be, or if that is all it was asked to check.
# Otherwise it makes the copy.
require_rules() {
    [ $failed -eq 0 ] || verdict "$1"
    if [ "$pattern" = --check ]; then
        echo "$1: all $checked rules to break are there"
        exit
    fi
    rm -rf "$copy"
    mkdir -p "$copy"
    # Tests read the words and seeds in fuzz.
    cp -r Cargo.toml Cargo.lock src tests bench examples fuzz "$copy"

    # The dependencies need not be compiled again. The sidecar will be, since the copied source is newer.
    if [ -d "$real_target/long-tests" ] && [ ! -d "$CARGO_TARGET_DIR/long-tests" ]; then
        (cd "$real_target" && cp --archive --parents long-tests/build "$CARGO_TARGET_DIR")
    fi
}
