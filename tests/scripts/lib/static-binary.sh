# shellcheck shell=bash
# What holds for the static binary, however and for whichever architecture it is built. To be sourced after checks.sh.

limit_binary_bytes=2000000

# check_static_binary FILE NAME
check_static_binary() {
    local size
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
}
