# shellcheck shell=bash
# What holds for the static binary, however and for whichever architecture it is built. To be sourced after checks.sh.

limit_binary_bytes=1500000

# check_static_binary FILE NAME
check_static_binary() {
    local size
    size=$(stat -c %s "$1")
    [ "$size" -le $limit_binary_bytes ]
    check $? "$2 has $size bytes, at most $limit_binary_bytes"

    # The core does not log, so only the location of a panic can name one of its files.
    grep -qaE 'src/core/[a-z_/]+\.rs' "$1"
    check $? "$2 says where a panic began"
}
