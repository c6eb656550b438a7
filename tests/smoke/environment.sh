# shellcheck shell=bash
# Keeps the user's proxies, sidecar settings and dot files away from the tests. To be sourced.

# isolate FOLDER: from now on this shell has only the variables named here, and a new home in the folder. Cargo and the installers need
# the user's proxy and home, so they must run before.
isolate() {
    local name
    for name in $(compgen -e); do
        case $name in
        PATH | LD_LIBRARY_PATH | PWD | TMPDIR | DOCKER_HOST) ;;
        CI | SEED | HANG_LIMIT | RUST_BACKTRACE) ;;
        # Bash refuses to unset its options, and a name in lower case may be the script's own by now.
        SHELLOPTS | BASHOPTS | [[:lower:]]*) export -n "${name?}" ;;
        *) unset "$name" ;;
        esac
    done

    HOME=$(mktemp -d "$1/home.XXXXXX")
    export HOME LC_ALL=C PYTHONUNBUFFERED=1

    # With Go's default, kustomize spends over a quarter of its time collecting garbage.
    export GOGC=400

    # Without this file, curl would go on to the home that /etc/passwd names.
    touch "$HOME/.curlrc"
}
