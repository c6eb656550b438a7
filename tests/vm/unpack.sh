#!/usr/bin/env bash
# Unpacks what boot.sh needs from Debian 12's packages into target/tools/vm, and installs nothing. .ci/install calls this.
# Usage: tests/vm/unpack.sh qemu|linux-6.1|linux-6.12    Needs current package lists, cpio, kmod, xz and zstd.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

part=${1:?usage: tests/vm/unpack.sh qemu|linux-6.1|linux-6.12}
folder=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")/target/tools/vm/$part
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# unpack FOLDER PACKAGE...
unpack() {
    local package
    mkdir -p "$folder" "$1"
    (cd "$work" && apt-get -qq -o APT::Sandbox::User="$(id -un)" download "${@:2}")
    for package in "$work"/*.deb; do dpkg -x "$package" "$1"; done
}

# qemu, and those of its libraries that this machine lacks. Installing it would conflict with a qemu-utils from backports.
unpack_qemu() {
    local plan missing
    plan=$(apt-get --simulate --no-install-recommends install qemu-system-x86 qemu-utils-)
    mapfile -t missing < <(awk '/^Inst/ { print $2 }' <<<"$plan")
    unpack "$folder" "${missing[@]}"
}

# uncompress_kernel FILE: an emulated processor would need seconds for this at every boot.
uncompress_kernel() {
    local setup_sectors offset length
    # The header of the x86 boot protocol says where the payload is. Its last four bytes are its uncompressed length.
    setup_sectors=$(od -An -tu1 -j497 -N1 "$1")
    read -r offset length < <(od -An -tu4 -j584 -N8 "$1")
    dd if="$1" of="$work/payload" iflag=skip_bytes,count_bytes bs=1M status=none \
        skip=$(((setup_sectors + 1) * 512 + offset)) count=$((length - 4))

    if [ "$(od -An -tx1 -N1 "$work/payload")" = ' fd' ]; then xz -dc "$work/payload"; else zstd -dc "$work/payload"; fi
}

# unpack_kernel META-PACKAGE: the kernel, and an initramfs with busybox and the modules for disks, their file system and NFS.
unpack_kernel() {
    local tree=$work/tree root=$work/root version
    unpack "$tree" "$(apt-cache depends "$1" | awk '/Depends: linux-image/ { print $2 }')" busybox-static
    mkdir -p "$tree/lib"
    [ -d "$tree/lib/modules" ] || ln -s ../usr/lib/modules "$tree/lib/modules"
    version=$(ls "$tree/lib/modules")
    depmod -b "$tree" "$version"

    mkdir -p "$root"/{bin,sbin,dev,proc,sys,tmp,data,etc,"lib/modules/$version"}
    cp "$(find "$tree" -type f -path '*/bin/busybox')" "$root/bin/"
    cp "$tree/lib/modules/$version"/modules.{order,builtin,builtin.modinfo} "$root/lib/modules/$version/"
    modprobe -d "$tree" -S "$version" --show-depends -a virtio_pci virtio_blk brd ext4 crc32c crc32 nfsd nfsv4 veth |
        awk '$1 == "insmod" { print $2 }' | sort -u | xargs cp --target-directory "$root/lib/modules/$version"
    find "$root" -name '*.ko.xz' -exec xz -d {} +
    depmod -b "$root" "$version"

    (cd "$root" && chmod -R a+rX . && find . | cpio --quiet -o -H newc) >"$folder/initramfs"
    uncompress_kernel "$tree/boot/vmlinuz-$version" >"$folder/vmlinux"
}

case $part in
qemu) unpack_qemu ;;
linux-6.1) unpack_kernel linux-image-amd64 ;;
linux-6.12) unpack_kernel linux-image-6.12-amd64 ;;
*) echo "unpack: '$part' must be qemu, linux-6.1 or linux-6.12" >&2 && exit 2 ;;
esac
touch "$folder/complete"
