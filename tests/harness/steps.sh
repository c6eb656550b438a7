# shellcheck shell=bash disable=SC2154
# Runs the steps of ./test.sh and adds up their results. The step NAME is the function step_NAME, and ${needs[NAME]} lists what
# it requires. Steps run in subshells, so results are kept in files.

logs=$target/test-logs
results=$(mktemp -d)
mkdir -p "$logs"
touch "$results"/{counts,report,failures,left-out}
is_verbose=false

# The process of each `meanwhile`, by the name of its last step.
declare -A background=()

# The exit code of a step that has nothing to test in this checkout.
not_applicable=77

# How often a step says that it is still running.
alive_every_secs=60

clean_up() {
    [ ${#background[@]} -eq 0 ] || { kill -- "${background[@]/#/-}"; wait; } 2>/dev/null
    [ ! -e "$results/image.ok" ] || docker image rm "$image"{,-minimal} >/dev/null 2>&1
    rm -rf "$results"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# --- tools --------------------------------------------------------------------------------------------------------------

may_install() { [ "${INSTALL:-true}" = true ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; }

# tools_of COMMAND...: walks through a plan without running its steps, and prints the tools that they need.
tools_of() (
    run_step() { printf '%s\n' ${needs[$1]//\?}; }
    meanwhile() { run "$@"; }
    finish() { :; }
    "$@" | grep -vxE 'root|build|image|' | sort -u
)

# install_tools COMMAND...: leaves in $missing the tools that it could not install.
install_tools() {
    # shellcheck disable=SC2046 # one argument for each tool
    read -ra missing < <(.ci/install --missing $(tools_of "$@"))
    if [ ${#missing[@]} -gt 0 ] && may_install; then
        echo "Installing missing tools: ${missing[*]} (INSTALL=false skips their steps instead)"
        .ci/install "${missing[@]}"
        read -ra missing < <(.ci/install --missing "${missing[@]}")
    fi
}

is_missing() { [[ " ${missing[*]} " == *" $1 "* ]]; }

# unmet_need STEP: prints why the step cannot run, if there is a reason.
unmet_need() {
    local need
    for need in ${needs[$1]}; do
        ! is_missing "$need" || echo "$need is not installed"
        case $need in
        root) [ "$(id -u)" = 0 ] || echo "it must run as root" ;;
        kubernetes) tests/cluster/run.sh --check ;;
        docker) docker info >/dev/null 2>&1 || echo "no docker engine responds" ;;
        build | image) [ -e "$results/$need.ok" ] || echo "there is no $need" ;;
        esac
    done | sed -n 1p
}

# --- steps --------------------------------------------------------------------------------------------------------------

# counts LOG: prints "PASSED FAILED SKIPPED" from the closing lines of cargo, pytest and the smoke tests, or nothing if there are none.
counts() {
    grep -aE '^test result: |^=+ [0-9]+ .* in [0-9.]+s|^[a-z-]+: [0-9]+ passed, ' "$1" | grep -oE '[0-9]+ (passed|failed|error|skipped)' |
        awk '{ n[$2] += $1 } END { if (NR) print n["passed"] + 0, n["failed"] + n["error"], n["skipped"] + 0 }'
}

# record RESULT NAME SECONDS TEXT PASSED FAILED SKIPPED
record() {
    echo "${*:5}" >>"$results/counts"
    printf '%-8s %-13s %4d s  %s\n' "${@:1:4}" | tee -a "$results/report"
}

# explain EXIT_CODE: 5 is pytest's, and 124 that of `timeout`.
explain() {
    case $1 in
    5) echo 'no test matches' ;;
    124) echo 'ran out of time, and was stopped' ;;
    *) echo "exit code $1" ;;
    esac
}

# part COMMAND...: runs one of the commands that a step consists of.
part() {
    echo "--- $*"
    "$@" && return
    echo "error: $*: $(explain $?)"
    has_failed_part=true
}

# perform NAME [ARGUMENT]...: fails if the step's function or one of its parts does.
perform() (
    has_failed_part=false
    "step_$1" "${@:2}" && ! $has_failed_part
)

# keep_saying_alive NAME LOG: for as long as the step runs, now and then shows how far it has come.
keep_saying_alive() {
    local began=$SECONDS due=$alive_every_secs
    while sleep 1 && [ -e "$results/$1.running" ]; do
        [ $((SECONDS - began)) -ge $due ] || continue
        printf '%-8s %-13s %4d s  %.100s\n' alive "$1" $due "$(tail -n 1 "$2")"
        due=$((due + alive_every_secs))
    done
}

# summarise_failure LOG NAME [ARGUMENT]...
summarise_failure() {
    echo "=== from $1"
    grep -aE -A 12 '^not ok|FAILED|^ERROR|panicked at|^error' "$1" | tail -n 60
    echo "To repeat the step: ${FULL_SIZE:+FULL_SIZE=$FULL_SIZE }SEED=$SEED ./test.sh ${*:2}"
}

# run_step NAME [ARGUMENT]...: a step that prints no counts is one test, unless its arguments were to pick some.
run_step() {
    local name=$1 log=$logs/$1.log began=$SECONDS reason status p f s
    reason=$(unmet_need "$name")
    if [ -n "$reason" ]; then
        record skipped "$name" 0 "$reason" 0 0 1
        return
    fi

    echo "running  $*"
    touch "$results/$name.running"
    (keep_saying_alive "$name" "$log" &) # Detached, so that no `wait` waits for it.
    if $is_verbose; then perform "$@" 2>&1 | tee "$log"; else perform "$@" >"$log" 2>&1; fi </dev/null
    status=$?
    rm "$results/$name.running"

    if [ $status -eq $not_applicable ]; then
        record 'left out' "$name" 0 "$(tail -n 1 "$log")" 0 0 0
        echo "Left out, since this checkout lacks the project's history: $name" >>"$results/left-out"
        return
    fi
    read -r p f s < <(counts "$log") || p=$((status == 0 && $# == 1)) f=0 s=0
    if [ "$f" -eq 0 ] && ((status != 0 || p + s == 0)); then
        echo "error: after $p tests: $(explain $status)" >>"$log"
        f=1
    fi
    local result=ok
    if [ "$f" -eq 0 ]; then
        [ "$p" -eq 0 ] || touch "$results/$name.ok"
    else
        result=FAILED
        $is_verbose || grep -avE '^ok |\.\.\. ok$| PASSED |^tests/[^ ]*::|^$' "$log" | tail -n 300
        summarise_failure "$log" "$@" >>"$results/failures"
    fi
    record $result "$name" $((SECONDS - began)) "$p passed, $f failed, $s skipped" "$p" "$f" "$s"
}

# run STEP...: each is a name, followed by its arguments if it has any.
run() {
    local step
    # shellcheck disable=SC2086 # splits the name from the arguments
    for step in "$@"; do run_step $step; done
}

# With job control the steps get a process group that clean_up can end, and do not inherit an ignored SIGINT.
meanwhile() {
    local last=${*: -1}

    set -m
    {
        [ -z "${niceness:-}" ] || renice -n "$niceness" -p $BASHPID >/dev/null
        run "$@"
    } &
    set +m
    background[${last%% *}]=$!
}

# finish [NAME]...: waits for all steps in the background, or for these, each of which is the last of a `meanwhile`.
finish() {
    local name
    [ $# -gt 0 ] || set -- "${!background[@]}"

    for name in "$@"; do
        wait "${background[$name]}" || record FAILED background 0 "steps were aborted with exit code $?" 0 1 0
        unset "background[$name]"
    done
}

# verdict: prints the report and the last line, and fails if a test did.
verdict() {
    local passed failed skipped
    read -r passed failed skipped < <(awk '{ p += $1; f += $2; s += $3 } END { print p, f, s }' "$results/counts")
    cat "$results/failures"
    echo "=== $SECONDS s in total; the logs are in $logs"
    cat "$results/report" "$results/left-out"
    [ ${#missing[@]} -eq 0 ] || echo "To install the missing tools on Debian or Ubuntu: .ci/install ${missing[*]}"
    if [ "$skipped" -gt 0 ] && [[ ${CI:-} = true || $plan = commit ]]; then
        echo "Skipping counts as a failure with CI=true, and without arguments."
        failed=$((failed + 1))
    fi
    if [[ $failed -eq 0 && $plan = single && ! -e $results/$command.ok ]]; then
        echo "The step that was asked for did not run, which counts as a failure."
        failed=1
    fi
    echo "$passed passed, $failed failed$([ "$skipped" -eq 0 ] || echo ", $skipped skipped")"
    [ "$failed" -eq 0 ]
}
