#!/usr/bin/env bash
# Rustdoc has no warnings, even for private items, and its front page shows the stable interface and nothing else.
# Usage: tests/hygiene/rustdoc.sh TARGET-FOLDER
# shellcheck source=tests/scripts/lib/checks.sh
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/lib/checks.sh"
trap 'rm -rf "$scratch"' EXIT
target=${1:?usage: tests/hygiene/rustdoc.sh TARGET-FOLDER}

document() { RUSTDOCFLAGS='-D warnings' cargo doc --quiet --lib --no-deps --locked --target-dir "$target" "$@"; }

document --document-private-items
check $? "the documentation with private items"
document
check $? "the public documentation"

front_page=$target/doc/gossip_sidecar/index.html
items=$(grep -oE 'title="[a-z]+ gossip_sidecar::[A-Za-z_0-9]+"' "$front_page" | sed 's/.*:://; s/"//' | sort -u | xargs)
same "$items" 'run' "the items on the front page"

verdict rustdoc
