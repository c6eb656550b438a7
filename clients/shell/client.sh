# shellcheck shell=bash
# Gossip Sidecar from bash, with curl, for values that are text. Source this file, and call:
#
#   sidecar_get KEY
#   sidecar_put KEY VALUE [TTL]
#   sidecar_delete KEY
#
# They return 0 for success, 1 if the key is absent, and 2 for any other failure, whose reason goes to standard error. Keys must be
# percent-encoded, as /keys prints them. GOSSIP_SIDECAR_URL is a URL or the absolute path of a Unix socket [http://localhost:4747], and
# SIDECAR overrides it. SIDECAR_TIMEOUT is in seconds [15]. SIDECAR_TOKEN is optional. It may be the whole text of a token file, whose
# first token is then used.

sidecar_get() {
    [ $# -eq 1 ] || { echo "usage: sidecar_get KEY" >&2; return 2; }
    sidecar_request GET "$1"
}

sidecar_put() {
    [ $# -eq 2 ] || [ $# -eq 3 ] || { echo "usage: sidecar_put KEY VALUE [TTL]" >&2; return 2; }

    # An argument of curl could hold only 128 KiB.
    printf %s "$2" | sidecar_request PUT "$1${3:+?ttl=$3}" --data-binary @-
}

sidecar_delete() {
    [ $# -eq 1 ] || { echo "usage: sidecar_delete KEY" >&2; return 2; }
    sidecar_request DELETE "$1"
}

# sidecar_request METHOD TARGET [OPTION OF CURL]...
sidecar_request() {
    # The helpers are inside, so that `export -f` and `declare -f` pass them on to another shell along with this function.

    # Only the sidecar's API answers a request without a key with 422.
    sidecar_check_address() {
        local status body
        sidecar_send GET '' || return
        case $status in
        422) ;;
        2?? | 404) sidecar_fail "$address is not the address of a sidecar, such as http://localhost:4747" ;;
        *) sidecar_fail "$status $body" ;;
        esac
    }

    # Reads SIDECAR_TOKEN as the sidecar reads a token file: one token on each line, among blank lines and comments.
    sidecar_first_token() {
        local LC_ALL=C lines=$SIDECAR_TOKEN$'\n' line

        # The spaces of Unicode and the byte order mark, in UTF-8.
        local space=$'([[:space:]]|\xc2[\x85\xa0]|\xe1\x9a\x80|\xe2\x80[\x80-\x8a\xa8\xa9\xaf]|\xe2\x81\x9f|\xe3\x80\x80|\xef\xbb\xbf)'
        local blank_or_comment="^$space*(#|\$)" well_formed="^$space*([!-~]([ -~]*[!-~])?)$space*\$"

        while [ -n "$lines" ]; do
            line=${lines%%[$'\r\n']*}
            lines=${lines:${#line}+1}
            [[ ! $line =~ $blank_or_comment ]] || continue

            # A token that no header can hold is replaced. The sidecar answers 401, which names the cause.
            if [[ $line =~ $well_formed ]]; then printf %s "${BASH_REMATCH[2]}"; else printf 'a malformed token'; fi
            return
        done
    }

    # sidecar_send METHOD TARGET [OPTION OF CURL]...: sets the caller's $status and $body.
    sidecar_send() {
        local url=$address

        # As the first option, --disable keeps curl from reading ~/.curlrc, which may change the output or repeat a write.
        local options=(--disable --silent --show-error --noproxy '*' --globoff --path-as-is --max-time "${SIDECAR_TIMEOUT:-15}")
        if [[ $url == /* ]]; then
            options+=(--unix-socket "$url")
            url=http://localhost
        fi

        local token=${SIDECAR_TOKEN:+$(sidecar_first_token)}
        [ -z "$token" ] || options+=(--oauth2-bearer "$token")

        # In this locale, a character is a byte.
        local LC_ALL=C response
        options+=(--request "$1" "${@:3}" --write-out ' %header{remembered} %{size_download} %{http_code}')
        response=$(curl "${options[@]}" "${url%/}/map/$2") || return 2

        status=${response: -3}
        body=${response% * * ???}
        [[ ${response:${#body}} != ' false '* ]] || echo "the map has no room to remember the deletion of an absent key, which can return" >&2

        # With an option such as -o or --include, curl prints nothing or the headers, so the sizes cannot be compared.
        [[ $# -gt 2 && (-z $body || $body == HTTP/*) ]] && return

        local size=${response% ???}
        [ ${#body} -ge "${size##* }" ] || sidecar_fail "the value is not text: bash cannot hold its NUL bytes"
    }

    sidecar_fail() {
        printf '%s\n' "${1%$'\n'}" >&2
        return 2
    }

    local status body address=${SIDECAR:-${GOSSIP_SIDECAR_URL:-http://localhost:4747}}
    [ $# -ge 2 ] || sidecar_fail "usage: sidecar_request METHOD TARGET [OPTION OF CURL]..." || return
    [[ $2 != *'#'* ]] || sidecar_fail "a # in a key must be written as %23" || return

    # Unless a proxy removes this part of the address, the sidecar takes it for the beginning of the key.
    [[ $address/ != *://*/map/* ]] || sidecar_check_address || return

    sidecar_send "$@" || return
    case $status in
    2??) printf %s "$body" ;;
    404)
        # A wrong path gives 404 too, and so may any other server.
        [[ $body == 'none of these keys is present'* ]] || sidecar_check_address || return
        return 1
        ;;
    *) sidecar_fail "$status $body" ;;
    esac
}

# Defines the helpers at once, for scripts that export them by name.
sidecar_request 2>/dev/null || true
