# shellcheck shell=bash
# Stands in for a cluster and a registry while test_documents.py runs the documents' commands. To be sourced, with these variables:
#   MANIFESTS    a file with the names, labels and images that the commands may use
#   SIDECAR_IP   where a sidecar listens on port 8081
#   BINARY       the program
#   PROJECT      the project's root

rendered() { grep -qE "(^|[ -])$1$" "$MANIFESTS" || { echo "the manifests have no '$1'" >&2 && false; }; }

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
    'exec '*' -- /gossip-sidecar check --service '*) rendered "name: $5" && "$BINARY" check --service "$SIDECAR_IP:8081" ;;
    'exec '*' -- /gossip-sidecar '*) CLIENT_BIND=$SIDECAR_IP CLIENT_PORT=8081 "$BINARY" "${@:3}" ;;
    'exec '*) false ;;
    'create secret '*) command kubectl "${arguments[@]}" --dry-run=client -o yaml | tee secret.yaml ;;
    'get secret '*) command kubectl label --local -f secret.yaml read=yes "${arguments[@]:3}" ;;
    'kustomize '*) cat "$MANIFESTS" ;;
    'get pods '*) echo deployment/my-shop ;;
    'apply -f -' | 'create -f -') grep -c '^kind: ' ;;
    esac
}

# The image may have been built for the nodes' architecture, so no step can rely on running it.
docker() {
    case $* in
    'run '*) echo "exec /gossip-sidecar: exec format error" >&2 && false ;;
    'build -f '*) [ -f "$PROJECT/${3#gossip-sidecar/}" ] && rendered "image: $5" && parses docker "$@" ;;
    *) rendered "image: $2" && parses docker "$@" ;;
    esac
}

# tests/cluster runs these.
helm() { :; }
gossip-sidecar/deploy/backup/job.sh() { rendered "name: $1-gossip-backup" && "$BINARY" "${@:2}" --help; }

# tests/docs runs this one. Here it only has to give the next command its input.
examples/rewind.sh() { "$BINARY" export greeting --server "$SIDECAR_IP:8081"; }

# No kubelet has to be waited for here.
sleep() { :; }
