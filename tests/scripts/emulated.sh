#!/usr/bin/env bash
# The smoke tests, and the tests of encrypted exchanges and of tokens, with a binary for another architecture, under qemu-user.
# Usage: tests/scripts/emulated.sh amd64|arm64|armv7 BINARY [--smoke]    --smoke runs the smoke tests alone. amd64 needs no emulator.
# Needs qemu-aarch64-static and qemu-arm-static (Debian: qemu-user-static), and cargo.
set -euo pipefail
case $1 in
amd64) qemu=env machine=".*X86-64" rust=x86_64 ;;
arm64) qemu=qemu-aarch64-static machine=AArch64 rust=aarch64 ;;
armv7) qemu=qemu-arm-static machine=ARM rust=arm ;;
*) echo "emulated: unknown architecture: $1" >&2 && exit 2 ;;
esac
binary=$(realpath "$2")
readelf --file-header "$binary" | grep -qE "Machine: +$machine\$" || { echo "emulated: $binary is not for $1" >&2 && exit 1; }
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
# The smoke tests run it by its path, and send signals to the process that they start: hence exec.
printf '#!/bin/sh\nexec %s %s "$@"\n' "$qemu" "$binary" >"$folder/gossip-sidecar"
chmod +x "$folder/gossip-sidecar"
"$folder/gossip-sidecar" --version
"$folder/gossip-sidecar" --version | grep -q ", $rust)\$" || { echo "emulated: --version does not name $rust" >&2 && exit 1; }
kind=$("$folder/gossip-sidecar" --version | sed -n 's/^gossip-sidecar-minimal .*/--minimal/p')
"$(dirname "${BASH_SOURCE[0]}")/smoke.sh" "$folder/gossip-sidecar" $kind
[ "${3:-}" != --smoke ] || exit 0
# What it encrypts, the tests decrypt, which run on this machine's processor: the two agree byte for byte.
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
GOSSIP_SIDECAR_BINARY=$folder/gossip-sidecar cargo test --profile long-tests --locked --test node_tests -- encrypted:: authorization:: --test-threads 2
