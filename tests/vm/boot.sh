#!/usr/bin/env bash
# Boots a throw-away virtual machine, runs COMMAND in it as root, prints its output and exits with its status. The machine is
# emulated, so it needs no privileges. It has one x86_64 processor, busybox, cgroups of version 2, no swap, and only loopback.
#
# Usage: tests/vm/boot.sh [-k KERNEL] [-f FILE]... [-d DISK] [-c SECONDS] [-t SECONDS] COMMAND [ARGUMENT]...
#   -k  linux-6.1 or linux-6.12 [linux-6.1]
#   -f  copies a static program, or any other file, to /bin
#   -d  attaches a raw image as /dev/vda
#   -c  cuts the power this long after COMMAND has printed the line "# armed"; the status is then 0. That loses the guest's page
#       cache, but no write that the disk has confirmed
#   -t  gives up after this time, with status 124 [900]
set -euo pipefail

here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
tools=$here/../../target/tools/vm
kernel=linux-6.1
files=() disk='' cut_after='' timeout=900
while getopts k:f:d:c:t: option; do
    case $option in
    k) kernel=$OPTARG ;;
    f) files+=("$OPTARG") ;;
    d) disk=$OPTARG ;;
    c) cut_after=$OPTARG ;;
    t) timeout=$OPTARG ;;
    *) exit 2 ;;
    esac
done
shift $((OPTIND - 1))
[ $# -gt 0 ] || { echo "boot: no command; try: tests/vm/boot.sh uname -a" >&2 && exit 2; }
[ -e "$tools/$kernel/complete" ] || { echo "boot: first run .ci/install qemu-system $kernel" >&2 && exit 2; }

work=$(mktemp -d)
pid=''
trap '[ -z "$pid" ] || kill -KILL "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# The kernel unpacks archives that follow one another.
mkdir -p "$work/root/bin"
for file in "${files[@]}"; do cp "$file" "$work/root/bin/"; done
install "$here/init.sh" "$work/root/init"
printf '%s\0' "$@" >"$work/root/command"
(cd "$work/root" && chmod -R a+rX . && find . | cpio --quiet -o -H newc) | cat "$tools/$kernel/initramfs" - >"$work/initramfs"

qemu=(qemu-system-x86_64)
if ! command -v qemu-system-x86_64 >/dev/null; then
    usr=$tools/qemu/usr
    qemu=(env "LD_LIBRARY_PATH=$usr/lib/x86_64-linux-gnu:$tools/qemu/lib/x86_64-linux-gnu"
        "QEMU_MODULE_DIR=$usr/lib/x86_64-linux-gnu/qemu" "$usr/bin/qemu-system-x86_64"
        -L "$usr/share/qemu" -L "$usr/share/seabios" -L /usr/share/qemu -L /usr/share/seabios)
fi

# The guest's clock counts instructions, as at 1 GHz, so its deadlines hold however busy this machine is. It also skips idle time.
# A disk would then seem to hang, so with one the clock is real.
[ -z "$disk" ] || qemu+=(-drive "file=$disk,format=raw,if=virtio,cache=unsafe,werror=report,rerror=report")
[ -n "$disk" ] || qemu+=(-icount 'shift=0,sleep=off')

# Without rdrand the kernel would gather entropy in a busy loop, and without noapictimer it would calibrate that timer in another.
# Emulating the two takes longer than the rest of the boot.
mkfifo "$work/output"
"${qemu[@]}" -accel tcg -cpu Nehalem,+rdrand -m 2048 -nodefaults -nic none -display none -no-reboot \
    -kernel "$tools/$kernel/vmlinux" -initrd "$work/initramfs" \
    -append 'console=ttyS0 loglevel=5 panic=-1 mitigations=off cryptomgr.notests no_timer_check noapictimer init_on_alloc=0' \
    -serial "file:$work/kernel.log" -serial stdio </dev/null >"$work/output" &
pid=$!
disown # or the shell would report the kill

deadline=$((SECONDS + timeout))
while [ $SECONDS -lt $deadline ] && IFS= read -r -t $((deadline - SECONDS + 1)) line; do
    [[ $line != 'vm: status '* ]] || exit "${line##* }"
    printf '%s\n' "$line"

    if [ "$line" = '# armed' ] && [ -n "$cut_after" ]; then
        sleep "$cut_after"
        kill -KILL "$pid"
        # The output ends when qemu has let go of its files.
        cat
        pid=''
        exit 0
    fi
done <"$work/output"

echo "boot: the machine has died, or has not finished within $timeout s; the end of its kernel's log:" >&2
tail -n 30 "$work/kernel.log" >&2
exit 124
