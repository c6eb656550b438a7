#!/usr/bin/env bash
# Publishes a release to a registry on loopback, as the workflow does to GitHub's, and checks the workflows themselves.
# Usage: tests/release/publish.sh [ARCHITECTURE]...    [amd64]. Needs what .ci/release needs, and `.ci/install helm skopeo
# docker-registry actionlint qemu-arm-static`. GitHub's client is replaced with a script that records its calls.
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
# shellcheck source=tests/scripts/lib/checks.sh
source tests/scripts/lib/checks.sh
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM

[ $# -gt 0 ] || set -- amd64
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
name=gossip-sidecar-$version
export SOURCE_URL=https://git.example.com/Owner/gossip-sidecar
export HELM_CACHE_HOME=$scratch/helm HELM_CONFIG_HOME=$scratch/helm

actionlint .github/workflows/*.yml
check $? "the workflows pass actionlint"

.ci/release "$@" >"$scratch/log" 2>&1
check $? "a release is built for $*"
[ $failed -eq 0 ] || { tail -n 20 "$scratch/log" && verdict publish; }

# A copy whose changelog can get a date.
project=$scratch/project
mkdir -p "$project/target"
cp -r .ci deploy Cargo.toml CHANGELOG.md LICENSE "$project/"
cp -r --parents tests/scripts "target/release-$version" "$project/"

# The user "tester" with the password "secret".
# shellcheck disable=SC2016 # a bcrypt hash
echo 'tester:$2b$04$16in548//NKpvbvQuHV43uNQdLqtL9BugB9staWC9vKfYUeL6.Of6' >"$scratch/users"
cat >"$scratch/registry.yaml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: $scratch/storage}}
auth: {htpasswd: {realm: test, path: $scratch/users}}
http: {addr: "127.0.0.1:0"}
END
docker-registry serve "$scratch/registry.yaml" >"$scratch/registry.log" 2>&1 &
# shellcheck disable=SC2317 # `eventually` calls it
find_registry() { host=$(grep -oE 'listening on 127[0-9.:]+' "$scratch/registry.log") && host=${host##* }; }
eventually "the registry listens" find_registry

mkdir "$scratch/bin" "$scratch/github"
cat >"$scratch/bin/gh" <<END
#!/usr/bin/env bash
echo "\$2" >>"$scratch/calls"
case \$2 in
view) [ -e "$scratch/notes.md" ] ;;
create) cp "\${@: -1}" "$scratch/notes.md" ;;
upload) cp "\${@:5}" "$scratch/github/" ;;
esac
END
chmod +x "$scratch/bin/gh"

# publish TAG PASSWORD
publish() {
    PATH=$scratch/bin:$PATH GH_REPO=Owner/gossip-sidecar REGISTRY_USER=tester REGISTRY_PASSWORD=$2 \
        "$project/.ci/publish" "$1" "$host/Owner" >"$scratch/output" 2>&1
}

# refuses WORDS TAG PASSWORD
refuses() {
    ! publish "$2" "$3" && grep -q "$1" "$scratch/output" && [ ! -e "$scratch/storage" ] && [ ! -e "$scratch/calls" ]
    check $? "it publishes nothing, and says: $1"
}

sed -i "s/^## \[$version\].*/## [$version] - Unreleased/" "$project/CHANGELOG.md"
refuses "has no date" "v$version" secret
sed -i "s/^## \[$version\].*/## [$version] - 2027-01-01/" "$project/CHANGELOG.md"
refuses "but Cargo.toml says" v0.0.0 secret
refuses "username/password" "v$version" wrong

# A binary for the right architecture that cannot start, with the right checksum.
built=$project/target/release-$version
truncate --size 4096 "$built/$name-${*: -1}"
(cd "$built" && sha256sum -- gossip-sidecar* >SHA256SUMS)
refuses "$name-${*: -1} does not work" "v$version" secret
cp "target/release-$version"/* "$built/"

for attempt in first second; do
    publish "v$version" secret
    check $? "the $attempt attempt succeeds"
    [ $failed -eq 0 ] || { cat "$scratch/output" && verdict publish; }
done
same "$(sed -n 's/^publish: pulled .* for //p' "$scratch/output" | xargs)" "$* $*" "it has pulled each architecture of both programs"
same "$(grep -c '^smoke: .* 0 failed$' "$scratch/output")" $((2 * $#)) "it has run each binary"
same "$(xargs <"$scratch/calls")" "view create upload edit view upload edit" "one release was made"

(cd "$scratch/github" && sha256sum --check --quiet SHA256SUMS &&
    ls gossip-sidecar{,-minimal}-"$version"{-amd64,-amd64.tar,.spdx.json,.licences.txt} "$name.tgz" >/dev/null)
check $? "it has binaries, images, bills of materials, licences and chart, with their checksums"
grep -q "$host/owner/gossip-sidecar:$version" "$scratch/notes.md" && grep -qF "]($SOURCE_URL/blob/v$version/docs/" "$scratch/notes.md"
check $? "its notes name the image, and link to the documents"
same "$(grep -c '^## ' "$scratch/notes.md")" 0 "they are about this version alone"

# As a user: the example's chart, with the registry as its repository and no image of its own.
cd "$scratch" || exit 1
helm registry login --plain-http --username tester --password-stdin "$host" <<<secret >/dev/null 2>&1
helm create my-shop >/dev/null && patch --quiet -d my-shop -p1 <"$project/deploy/example/helm.patch"
sed -i "s|file://.*helm|\"oci://$host/owner/charts\"|" my-shop/Chart.yaml
sed -i '/^gossip-sidecar:$/,/^  image: /d' my-shop/values.yaml
helm dependency update --plain-http my-shop >/dev/null 2>&1
same "$(helm template my-shop my-shop | grep -c "image: \"$host/owner/gossip-sidecar:$version\"")" 2 \
    "a chart that depends on the published one runs the published image"

verdict publish
