#!/usr/bin/env bash
# Names the last release, with which the tests and benchmarks compare, and builds it from this repository's history.
#
#   tests/released/last-release.sh --check    nothing, but fails with the reason if this clone lacks the release
#   tests/released/last-release.sh --build    builds the release if it is missing; prints "VERSION COMMIT BINARY"
#
# The binaries are kept in target/released as gossip-sidecar-COMMIT and gossip-sidecar-minimal-COMMIT. RELEASED names another folder.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

version=0.12.0
commit=8bec65f

if [[ ${1:-} != --check && ${1:-} != --build ]]; then
    echo "usage: $0 --check | --build" >&2
    exit 2
fi

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "the history of this clone does not reach back to the release $version, $commit"
    exit 1
fi
[ "$1" = --build ] || exit 0

binaries=$(realpath --canonicalize-missing "${RELEASED:-target/released}")

# Of several callers at once, one builds and the others wait.
mkdir --parents "$binaries"
exec {lock}<"$binaries"
flock "$lock"

if [[ ! -x $binaries/gossip-sidecar-$commit || ! -x $binaries/gossip-sidecar-minimal-$commit ]]; then
    scratch=$(mktemp --directory)
    trap 'rm -rf "$scratch"' EXIT
    git archive "$commit" | tar --extract --touch --directory "$scratch"

    # The release's behaviour matters here and its speed does not, so it gets little optimisation.
    (
        cd "$scratch"
        GOSSIP_SIDECAR_COMMIT=$commit cargo build --release --locked --target-dir build \
            --config=profile.release.{lto=\"off\",opt-level=1,codegen-units=16}
    )

    # An interrupted copy must not pass for a binary in the next run.
    for program in gossip-sidecar{,-minimal}; do
        install -D "$scratch/build/release/$program" "$binaries/$program.partial"
        mv "$binaries/$program"{.partial,"-$commit"}
    done
fi

echo "$version $commit $binaries/gossip-sidecar-$commit"
