#!/usr/bin/env bash
# Tests the static binary on a kernel of its own: at the memory limit under cgroups of version 2, and through power cuts. The cases
# are in guest/, a program that runs inside the virtual machine. Each gets a new machine.
#
# Usage: tests/vm/run.sh BINARY short|long [PATTERN [SECONDS]]
#   long     adds a newer kernel, further file systems and more cuts
#   PATTERN  picks cases by their names, such as linux-6.1/large-uploads
#   SECONDS  how long the case bad-habits lasts on the guest's clock [20; if long, 600]
# Needs rustc, PYTHON [python3] with PyYAML, and the tools that ./test.sh lists for vm and vm-long. SEED repeats the cuts' delays.
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tests/scripts/lib/checks.sh
source "$here/../scripts/lib/checks.sh"
trap 'rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
PATH=$PATH:/usr/sbin:/sbin

case ${2:-} in
short) kernels=(linux-6.1) file_systems=(ext4) cuts=3 seconds=${4:-20} ;;
long) kernels=(linux-6.1 linux-6.12) file_systems=(ext4 xfs btrfs f2fs) cuts=6 seconds=${4:-600} ;;
*) echo "usage: tests/vm/run.sh BINARY short|long [PATTERN [SECONDS]]" >&2 && exit 2 ;;
esac
pattern=${3:-.}
RANDOM=${SEED:-$RANDOM}

install "$1" "$scratch/gossip-sidecar" || exit 1
rustc --edition 2024 -O -C target-feature=+crt-static -C strip=symbols -o "$scratch/guest" "$here/guest/main.rs" || exit 1
"${PYTHON:-python3}" -B "$here/../scripts/lib/pod.py" flags pod default 127.0.0.1 >"$scratch/manifest" || exit 1

# boot NAME ARGUMENT...: counts the guest's checks. The arguments are those of boot.sh.
boot() {
    local name=$1 began=$SECONDS line
    while IFS= read -r line; do
        case $line in
        'ok - '*) check 0 "$name: ${line#* - }" ;;
        'not ok - '*) check 1 "$name: ${line#* - }" ;;
        *) echo "$line" ;;
        esac
    done < <("$here/boot.sh" -k "$kernel" -f "$scratch/gossip-sidecar" -f "$scratch/guest" -f "$scratch/manifest" "${@:2}")

    wait $!
    check $? "$name: it runs to its end ($((SECONDS - began)) s)"
}

# power_cuts NAME FILE-SYSTEM: each boot checks what the earlier ones have saved. The first cut comes straight after a save.
power_cuts() {
    local disk=$scratch/disk delay=0 cut
    rm -f "$disk"
    truncate --size 320M "$disk" && "mkfs.$2" -q "$disk" >/dev/null || exit 1

    for ((cut = 0; cut < cuts; cut++)); do
        boot "$1, cut $((cut + 1)) after $delay s" -d "$disk" -c "$delay" guest restore-and-write "$2" "$cut"
        printf -v delay %d.%02d $((RANDOM % 2)) $((RANDOM % 100))
    done
    boot "$1, at last" -d "$disk" guest restore "$2" "$cuts"
}

for kernel in "${kernels[@]}"; do
    for name in $("$scratch/guest" list); do
        [[ ! $kernel/$name =~ $pattern ]] || boot "$kernel/$name" guest "$name"
    done

    # On a machine with two processors, all other tests see a single worker.
    name=$kernel/several-workers
    [[ ! $name =~ $pattern ]] || boot "$name" -p 5 guest waiting-clients

    name=$kernel/bad-habits
    [[ ! $name =~ $pattern ]] || boot "$name" -t $((900 + 30 * seconds)) guest bad-habits "$seconds"

    for file_system in "${file_systems[@]}"; do
        name=$kernel/power-cuts-$file_system
        [[ ! $name =~ $pattern ]] || power_cuts "$name" "$file_system"
    done
done

[ $((passed + failed)) -gt 0 ] || check 1 "a case matches '$pattern'"
verdict vm
