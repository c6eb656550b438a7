#!/usr/bin/env bash
# Runs the documents' kubectl and docker commands and kustomizations, as far as that is possible without a cluster or a registry.
#
# Usage: tests/scripts/doc-kubernetes.sh BINARY    Needs kubectl, the docker client and kubernetes-validate.
#
# Kustomizations are rendered for the example Deployment and validated. Commands for the sidecar's container run against real
# nodes, and Secrets are created client-side. For everything else the real client checks the options, and the names and labels
# must exist in the rendered manifests.
# shellcheck source=tests/scripts/lib/nodes.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/nodes.sh" doc-kubernetes "${1:?usage: tests/scripts/doc-kubernetes.sh BINARY}"
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")

rendered() { grep -qE "(^|[ -])$1$" "$scratch/rendered.yaml" || { echo "the manifests have no '$1'" >&2 && false; }; }

# parses CLIENT ARGUMENT...: an unknown option fails even with --help, and an unknown command has no usage of its own.
parses() {
    local help
    help=$(command "$@" --help 2>&1) && grep -qE "$1 (\w+ )?$2 " <<<"$help" && return
    echo "$*: $help" >&2
    return 1
}

kubectl() {
    local arguments=("$@") previous=
    while [ $# -gt 0 ] && [ "$1" != -- ]; do
        case "$previous $1" in
        '-l '*) rendered "${1/=/: }" ;;
        '-c '* | *' deployment/'*) rendered "name: ${1#*/}" ;;
        'generic '* | 'secret '*-*) rendered "secretName: $1" ;;
        esac || return
        previous=$1
        shift
    done
    parses kubectl "${arguments[@]:0:${#arguments[@]}-$#}" || return
    case ${arguments[*]} in
    'exec '*' -- /gossip-sidecar check --service '*) rendered "name: $5" && "$binary" check --service "$net.1:8081" ;;
    'exec '*' -- /gossip-sidecar '*) CLIENT_BIND=$net.1 CLIENT_PORT=8081 "$binary" "${@:3}" ;;
    'exec '*) false ;;
    'create secret '*) command kubectl "${arguments[@]}" --dry-run=client -o yaml | tee secret.yaml ;;
    'get secret '*) command kubectl label --local -f secret.yaml read=yes "${arguments[@]:3}" ;;
    'kustomize '*) cat "$scratch/rendered.yaml" ;;
    'get pods '*) echo deployment/my-shop ;;
    'apply -f -' | 'create -f -') grep -c '^kind: ' ;;
    esac
}

# The image may have been built for the nodes' architecture, so no step can rely on running it.
docker() {
    case $* in
    'run '*) echo "exec /gossip-sidecar: exec format error" >&2 && false ;;
    'build -f '*) [ -f "$root/${3#gossip-sidecar/}" ] && rendered "image: $5" && parses docker "$@" ;;
    *) rendered "image: $2" && parses docker "$@" ;;
    esac
}

# tests/cluster runs these.
helm() { :; }
gossip-sidecar/deploy/backup/job.sh() { rendered "name: $1-gossip-backup" && "$binary" "${@:2}" --help; }

# way-back.sh runs this one. Here it only has to give the next command its input.
examples/rewind.sh() { "$binary" export greeting --server "$net.1:8081"; }

# render: completes the kustomization on standard input with the keys that it lacks, and prints the manifests.
render() {
    local line
    # An overlay around the install's folder is rendered in that folder's place.
    sed '\|^resources: \[../my-shop-gossip\]|d' >kustomization.yaml
    for line in 'resources: [../my-shop]' \
        'components: [../gossip-sidecar/deploy/sidecar]' \
        'images: [{name: gossip-sidecar, newName: registry.example.com/gossip-sidecar}]'; do
        grep -q "^${line%% *}" kustomization.yaml || echo "$line" >>kustomization.yaml
    done
    command kubectl kustomize .
}

start_nodes 1 2 3
mkdir "$scratch"/{gossip-sidecar,my-shop,my-shop-gossip,blocks}
cp -r "$root/deploy" "$scratch/gossip-sidecar"
cp "$root/deploy/example/deployment.yaml" "$scratch/my-shop"
# The block for two or three nodes asks for the namespace.
echo '{resources: [deployment.yaml], namespace: shop}' >"$scratch/my-shop/kustomization.yaml"
cd "$scratch/my-shop-gossip" || exit
# Whatever a document says, kubectl must never reach the developer's cluster.
export KUBECONFIG=$scratch/kubeconfig
echo "{current-context: a, contexts: [{name: a, context: {cluster: a}}], clusters: [{name: a, cluster: {server: '${url[1]}'}}]}" >"$KUBECONFIG"
render </dev/null >"$scratch/rendered.yaml"
check $? "the example renders"

for wrong in 'rolout status' 'apply --kustomise .' 'rollout status deployment/other' 'get pods -l group=my-shop' \
    'exec deployment/my-shop -- /gossip-sidecar fetch'; do
    # shellcheck disable=SC2086 # several arguments
    ! kubectl $wrong >/dev/null 2>&1
    check $? "a mistake is noticed: kubectl $wrong"
done

for page in "$root/CHANGELOG.md" "$root/examples/README.md" "$root"/docs/*.md "$root"/docs/internals/*.md; do
    name=$(tr / - <<<"${page#"$root"/}")
    # A file for each kustomization, and one script with all of the page's blocks that use kubectl or docker.
    awk -v to="$scratch/blocks/$name" '
        /^```./ { language = substr($0, 4); block = ""; line = NR; next }
        /^```$/ && language == "yaml" && block ~ /^(resources|components):/ { printf "%s", block > (to ":" line ".yaml") }
        /^```$/ && language == "sh" && block ~ /kubectl |docker |gossip\.keys/ { printf "%s", block > (to ".sh") }
        { block = block $0 "\n" }' "$page"
    inline=$(grep -oP '`\Kkubectl [^`]*my-shop[^`]*' "$page") && echo "$inline" >>"$scratch/blocks/$name.sh"
done

for block in "$scratch"/blocks/*.yaml; do
    render <"$block" >"$block.out.yml"
    check $? "$(basename "$block" .yaml) renders"
done
kubernetes-validate --strict --quiet "$scratch"/blocks/*.out.yml
check $? "the results are valid"

# The commands of a blue-green change name the Deployment that its overlay renders.
grep -h 'name: my-shop-green$' "$scratch"/blocks/*.out.yml >>"$scratch/rendered.yaml"

# The commands for backups name what that component adds, and read a file of the clone and an earlier export.
echo 'components: [../gossip-sidecar/deploy/sidecar, ../gossip-sidecar/deploy/backup]' | render |
    grep -E 'backup|restore|guest-of' >>"$scratch/rendered.yaml"
ln -s ../gossip-sidecar .
echo '{"key":"exported","value":"earlier"}' >map.ndjson

# The page of the minimal program names the Deployment and the Secret of k8s-deploy.yaml.
grep -E '^  name: |secretName: ' "$root/k8s-deploy.yaml" >>"$scratch/rendered.yaml"

# The page of the minimal program edits that file, and has to build the image that it puts there.
cp "$root/k8s-deploy.yaml" .
eval "$(sed -n 's/ | kubectl apply -f -$//p' "$root/docs/MINIMAL.md")" | grep ' image: ' >>"$scratch/rendered.yaml"

# The image for development is named by the page's compose.yaml.
grep -h ' image: gossip-sidecar:' "$root/examples/README.md" >>"$scratch/rendered.yaml"

(source "$scratch/blocks/docs-INSTALL.md.sh") </dev/null >/dev/null 2>&1
key_bytes=$(sed -n 's/^  gossip.keys: //p' secret.yaml | base64 --decode | wc -c)
same "$key_bytes" "$("$binary" keygen | wc -c)" "the install puts a key into its Secret"
same "$(find . -name '*.keys')" '' "and leaves no key file"

for script in "$scratch"/blocks/*.sh; do
    [[ $script != *RECIPES* ]] || same "$(put_text 1 sessions/ann in)" 201 "the recipe has a session to delete"

    # `set -e` ignores failures before && and in the head of a loop, but they write to standard error.
    (
        set -e
        # No kubelet has to be waited for here.
        sleep() { :; }
        # shellcheck disable=SC1090 # written above
        source "$script"
    ) </dev/null >/dev/null 2>"$scratch/errors"
    status=$?
    complaints=$(grep -vE '^gossip-sidecar: (.*\b1 key|would restore 0 keys|the map began empty)' "$scratch/errors")
    same "$status$complaints" 0 "the commands of $(basename "$script" .sh)"
done
finish
