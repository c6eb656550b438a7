# shellcheck shell=bash
# Gossip Sidecar from bash, with curl, for values that are text. Source this file, and call:
#
#   sidecar_get KEY
#   sidecar_put KEY VALUE [TTL]
#   sidecar_delete KEY
#
# They return 0 for success, 1 if the key is absent, and 2 for any other failure, whose reason goes to standard error. Keys must be
# percent-encoded, as /keys prints them. SIDECAR is a URL or the absolute path of a Unix socket, and SIDECAR_TOKEN is optional.

sidecar_get() { sidecar_request GET "$1"; }
sidecar_put() { sidecar_request PUT "$1${3:+?ttl=$3}" --data-raw "$2"; }
sidecar_delete() { sidecar_request DELETE "$1"; }

# sidecar_request METHOD TARGET [OPTION OF CURL]...
sidecar_request() {
    local url=${SIDECAR:-http://localhost:4747}
    local options=(--silent --show-error --noproxy '*' --globoff --path-as-is --max-time 15 --request "$1" "${@:3}")
    if [[ $url == /* ]]; then
        options+=(--unix-socket "$url")
        url=http://localhost
    fi
    [ -z "${SIDECAR_TOKEN:-}" ] || options+=(--oauth2-bearer "$SIDECAR_TOKEN")

    local response
    response=$(curl "${options[@]}" --write-out '%{http_code}' "$url/map/$2") || return 2

    local status=${response: -3}
    local body=${response%???}
    case $status in
    2??) printf %s "$body" ;;
    404) return 1 ;;
    *)
        printf '%s %s' "$status" "$body" >&2
        return 2
        ;;
    esac
}
