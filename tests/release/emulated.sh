#!/usr/bin/env bash
# The smoke tests with a released binary, those for ARM under qemu-user. It is shell, since .ci/publish runs it without pytest.
# Usage: tests/release/emulated.sh amd64|arm64|armv7 BINARY
# Needs qemu-aarch64-static and qemu-arm-static (Debian: qemu-user-static).
set -euo pipefail

die() {
    echo "emulated: $*" >&2
    exit 1
}

case $1 in
amd64) qemu='env' machine=".*X86-64" rust=x86_64 ;;
arm64) qemu=qemu-aarch64-static machine=AArch64 rust=aarch64 ;;
armv7) qemu=qemu-arm-static machine=ARM rust=arm ;;
*) echo "emulated: unknown architecture: $1" >&2 && exit 2 ;;
esac

binary=$(realpath "$2")
readelf --file-header "$binary" | grep -qE "Machine: +$machine\$" || die "$binary is not for $1"

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

# The smoke tests run it by its path, and send signals to the process that they start: hence exec.
printf '#!/bin/sh\nexec %s %s "$@"\n' "$qemu" "$binary" >"$folder/gossip-sidecar"
chmod +x "$folder/gossip-sidecar"

version=$("$folder/gossip-sidecar" --version)
echo "$version"
grep -q ", $rust)\$" <<<"$version" || die "--version does not name $rust"

options=()
[[ $version != 'gossip-sidecar-minimal '* ]] || options=(--minimal)
"$(dirname "${BASH_SOURCE[0]}")/../smoke/smoke.sh" "$folder/gossip-sidecar" "${options[@]}"
