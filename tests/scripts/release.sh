#!/usr/bin/env bash
# Builds a release and tries it: sizes, the image by `docker load`, the same bytes when it is built and packed again, and the smoke
# tests and those of encrypted exchanges with the ARM binaries under qemu-user.
# Usage: tests/scripts/release.sh    Needs what .ci/static-build needs, docker, qemu-user-static, qemu-user and faketime.
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
# shellcheck source=tests/scripts/lib/checks.sh
source tests/scripts/lib/checks.sh
clean_up() {
    [ -z "${version:-}" ] || docker image rm gossip-sidecar{,-minimal}:"$version" >/dev/null 2>&1
    rm -rf "$scratch"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# The budget binds the images of .ci/release alone. Dockerfile.scratch compiles with rustup's standard library, which is larger.
limit_sidecar_bytes=2810000
limit_minimal_bytes=1570000

# check_static_binary FILE NAME LIMIT
check_static_binary() {
    local size limit_binary_bytes=$3
    size=$(stat -c %s "$1")
    [ "$size" -le $limit_binary_bytes ]
    check $? "$2 has $size bytes, at most $limit_binary_bytes"

    # A segment can be mapped with a page size if its address and its offset in the file differ by a multiple of that size.
    if readelf --file-header "$1" | grep -qE 'Machine: +(ARM|AArch64)$'; then
        local kind offset address shifts=()
        while read -r kind offset address _; do
            [ "$kind" != LOAD ] || shifts+=($(((address - offset) % 65536)))
        done < <(readelf --program-headers --wide "$1")
        same "$(printf '%s\n' "${shifts[@]}" | sort -u)" 0 "$2 runs on a kernel with pages of 64 KiB"
    fi

    # The core does not log, so only the location of a panic can name one of its files.
    grep -qaE 'src/core/[a-z_/]+\.rs' "$1"
    check $? "$2 says where a panic began"
    same "$(grep -caF -e "$(rustc --print sysroot)" -e "${CARGO_HOME:-$HOME/.cargo}" "$1")" 0 "$2 names no folder of its builder"
}

.ci/release >"$scratch/out" 2>"$scratch/log"
check $? "a release is built for all architectures"
[ $failed -eq 0 ] || tail -n 20 "$scratch/log"
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
folder=target/release-$version
name=gossip-sidecar-$version
(cd "$folder" && sha256sum --check --quiet SHA256SUMS)
check $? "its checksums are right"
minimal=gossip-sidecar-minimal-$version
for arch in amd64 arm64 armv7; do
    check_static_binary "$folder/$name-$arch" "the binary for $arch" $limit_sidecar_bytes
    check_static_binary "$folder/$minimal-$arch" "the minimal program for $arch" $limit_minimal_bytes
done
same "$(grep -l 'tiny_http' "$folder"/*.{spdx.json,licences.txt} "$folder"/*-amd64 | xargs -n 1 basename | xargs)" \
    "$minimal.spdx.json $minimal.licences.txt $minimal-amd64" "only the minimal program has tiny_http"

mkdir "$scratch/elsewhere"
git ls-files -z | tar --create --null --files-from - | tar --extract --directory "$scratch/elsewhere"
binary=$(GOSSIP_SIDECAR_COMMIT=$(git describe --always --dirty --exclude '*') "$scratch/elsewhere/.ci/static-build" 2>>"$scratch/log")
cmp "$folder/$name-amd64" "$binary"
check $? "the binary for amd64 has the same bytes when it is built in another folder"

# Packed again from the same binaries, a second later.
again=$scratch/again
mkdir "$again"
cp "$folder/$name"-{amd64,arm64,armv7} "$again/"
cp "$folder/$name.dependencies" "$again/dependencies"
python3 .ci/images.py "$again" "$version" "$(git rev-parse HEAD)" "$(git show --no-patch --format=%ct HEAD)" "${SOURCE_URL:-}" amd64 arm64 armv7
for file in "$name"-{amd64,arm64,armv7,oci}.tar "$name.spdx.json"; do
    cmp "$folder/$file" "$again/$file"
    check $? "$file has the same bytes when it is packed again"
done

image=$(sed -n 's/^ *image: \(gossip-sidecar:.*\)/\1/p' k8s-deploy.yaml)
for arch in amd64 arm64 armv7; do
    same "$(tar -xOf "$folder/$name-$arch.tar" manifest.json | python3 -c 'import json, sys; print(*json.load(sys.stdin)[0]["RepoTags"])')" \
        "$image" "the image for $arch has the name that the manifests ask for"
done
python3 - "$folder/$name.spdx.json" <<'END'
import json, re, sys
document = json.load(open(sys.argv[1]))
ids = [package["SPDXID"] for package in document["packages"]]
assert len(ids) == len(set(ids)), "two packages have one id"
for identifier in ids:
    assert re.fullmatch(r"SPDXRef-[A-Za-z0-9.-]+", identifier), identifier
linked = {"gossip-sidecar", "httparse", "musl-dev", "libunwind-14-dev", "rust-std"}
missing = linked - {package["name"] for package in document["packages"]}
assert not missing, missing
END
check $? "the bill of materials has valid ids, and names the libraries besides the crates"
docker load --quiet --input "$folder/$name-amd64.tar" >"$scratch/loaded"
check $? "docker loads the image"
# It says first if an image of another build had the name before.
same "$(tail -n 1 "$scratch/loaded")" "Loaded image: gossip-sidecar:$version" "under its name"
same "$(docker image inspect --format '{{index .Config.Labels "org.opencontainers.image.revision"}}' "gossip-sidecar:$version")" \
    "$(git rev-parse HEAD)" "its label says which commit it is"
docker run --rm --read-only --cap-drop ALL "gossip-sidecar:$version" --version | grep -q ', x86_64)$'
check $? "and it runs"
docker load --quiet --input "$folder/$minimal-amd64.tar" >/dev/null &&
    docker run --rm --pull never "gossip-sidecar-minimal:$version" --version | grep -q '^gossip-sidecar-minimal '
check $? "so does the minimal program's image"
same "$(tar -xOf "$folder/$name-oci.tar" index.json | python3 -c '
import json, sys, tarfile
layout = tarfile.open(sys.argv[1])
blob = lambda it: json.load(layout.extractfile("blobs/sha256/" + it["digest"].split(":")[1]))
[index] = json.load(sys.stdin)["manifests"]
print(*(it["platform"]["architecture"] + ":" + blob(blob(it)["config"])["architecture"] for it in blob(index)["manifests"]))
' "$folder/$name-oci.tar")" "amd64:amd64 arm64:arm64 arm:arm" "the OCI layout has all three, each as what it is"

for arch in arm64 armv7; do
    tests/scripts/emulated.sh $arch "$folder/$name-$arch" >"$scratch/smoke-$arch" 2>&1
    status=$?
    check $status "the smoke tests pass on $arch, under qemu, and those of encrypted exchanges: $(
        grep '^smoke: \|^test result' "$scratch/smoke-$arch" | tr '\n' ' '
    )"
    [ $status -eq 0 ] || cat "$scratch/smoke-$arch"
done
tests/release/year-2040.sh "$folder/$name-armv7" >"$scratch/year-2040" 2>&1
status=$?
check $status "the binary for armv7 works after January 2038"
[ $status -eq 0 ] || cat "$scratch/year-2040"
verdict release
