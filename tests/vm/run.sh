#!/usr/bin/env bash
# Tests the static binary on a kernel of its own: at the memory limit under cgroups of version 2, through power cuts, and on NFS. The
# cases are in guest/, a program that runs inside the virtual machine. Each gets a new machine.
#
# Usage: tests/vm/run.sh BINARY [PATTERN [SECONDS]]
#   PATTERN  picks cases by their names, such as large-uploads
#   SECONDS  how long the habits last on the guest's clock [20]; each 60 also add an outage to the case nfs
# The cases forty-pods, habits-oversized and habits-twice-the-limit take minutes, so they run only if PATTERN picks them, or with
# 600 SECONDS or more, as in `./test.sh all`.
# Needs rustc, PYTHON [python3] with PyYAML, and the tools that ./test.sh lists for vm. SEED repeats the cuts' delays,
# and which cases have four workers. KERNELS [linux-6.1] names the kernels on which the cases about memory run.
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tests/scripts/lib/checks.sh
source "$here/../scripts/lib/checks.sh"
trap 'rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
PATH=$PATH:/usr/sbin:/sbin

pattern=${2:-.}
seconds=${3:-20}
long_run_seconds=600
cuts=3
disk=$scratch/disk
RANDOM=${SEED:-$RANDOM}

install "$1" "$scratch/gossip-sidecar" || exit 1
rustc --edition 2024 -O -C target-feature=+crt-static -C strip=symbols -o "$scratch/guest" "$here/guest/main.rs" || exit 1
"${PYTHON:-python3}" -B "$here/../harness/pod_flags.py" pod default 127.0.0.1 >"$scratch/manifest" || exit 1

# boot NAME ARGUMENT...: counts the guest's checks. The arguments are those of boot.sh.
boot() {
    local name=$1 began=$SECONDS line
    while IFS= read -r line; do
        case $line in
        'ok - '*) check 0 "$name: ${line#* - }" ;;
        'not ok - '*) check 1 "$name: ${line#* - }" ;;
        *) echo "$line" ;;
        esac
    done < <("$here/boot.sh" -f "$scratch/gossip-sidecar" -f "$scratch/guest" -f "$scratch/manifest" "${@:2}")

    wait $!
    check $? "$name: it runs to its end ($((SECONDS - began)) s)"
}

new_disk() {
    rm -f "$disk"
    truncate --size 320M "$disk" && mkfs.ext4 -q "$disk" >/dev/null || exit 1
}

many_files() {
    local limit_mib
    limit_mib=$(grep -oPm1 'limits: {memory: \K[0-9]+' "$here/../../deploy/mirror/containers.yaml") || exit 1
    new_disk
    boot mirror -d "$disk" guest mirror "$limit_mib"
}

# Each boot checks what the earlier ones have saved. The first cut comes straight after a save.
power_cuts() {
    local delay=0 cut
    new_disk

    for ((cut = 0; cut < cuts; cut++)); do
        boot "power-cuts, cut $((cut + 1)) after $delay s" -d "$disk" -c "$delay" guest restore-and-write "$cut"
        printf -v delay %d.%02d $((RANDOM % 2)) $((RANDOM % 100))
    done
    boot "power-cuts, at last" -d "$disk" guest restore "$cuts"
}

# is_picked_long_case NAME: these take minutes each.
is_picked_long_case() { [[ $1 =~ $pattern && ($pattern != . || $seconds -ge $long_run_seconds) ]]; }

# bad_habits NAME KERNEL TIMES_THE_LIMIT [FLAG]...
bad_habits() { boot "$1, $2" -k "$2" -t $((900 + 30 * seconds)) env HTTP_THREADS=4 guest bad-habits "$seconds" "${@:3}"; }

# Each case has one worker or four, in turn.
turn=$RANDOM
for kernel in ${KERNELS:-linux-6.1}; do
    for name in $("$scratch/guest" list); do
        workers=$((turn++ % 2 ? 1 : 4))
        [[ ! $name =~ $pattern ]] || boot "$name, $kernel, HTTP_THREADS=$workers" -k "$kernel" env "HTTP_THREADS=$workers" guest "$name"
    done
    [[ ! bad-habits =~ $pattern ]] || bad_habits bad-habits "$kernel" 1
    ! is_picked_long_case habits-oversized || bad_habits habits-oversized "$kernel" 1 --max-store-bytes 64MiB
    ! is_picked_long_case habits-twice-the-limit || bad_habits habits-twice-the-limit "$kernel" 2
done
! is_picked_long_case forty-pods || boot forty-pods -t 3600 env HTTP_THREADS=4 guest forty-pods
if [[ oversized-map =~ $pattern ]]; then
    new_disk
    boot oversized-map -d "$disk" env HTTP_THREADS=4 guest oversized-map
fi
[[ ! power-cuts =~ $pattern ]] || power_cuts
[[ ! mirror =~ $pattern ]] || many_files
[[ ! nfs =~ $pattern ]] || boot nfs -t $((900 + seconds)) guest nfs $((1 + seconds / 60))

[ $((passed + failed)) -gt 0 ] || check 1 "a case matches '$pattern'"
verdict vm
