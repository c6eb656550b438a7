#!/usr/bin/env bash
# Process 1 of a node: gives it its own /run, /var/lib and /var/log, prints "up", and stays. Ending it ends all processes and mounts
# of the node, as a power cut does. nodes.py starts it in new namespaces.
# Usage: tests/cluster/node.sh LIB-FOLDER LOG-FOLDER
set -euo pipefail
[ $$ = 1 ] || { echo "node.sh would cover this machine's /run and /var/lib; use run.sh" >&2 && exit 2; }

# /etc/resolv.conf may be a link into /run.
resolv_conf=$(realpath /etc/resolv.conf)
mount -t tmpfs -o mode=755 tmpfs /run
[[ $resolv_conf != /run/* ]] || install -D /dev/null "$resolv_conf"

# The configuration and the images stay in sight.
mkdir -p "$1/cluster"
mount --bind /var/lib/cluster "$1/cluster"
mount --rbind "$1" /var/lib
mount --bind "$2" /var/log
mount --make-rshared /

ip link set lo up
echo 1 >/proc/sys/net/ipv4/ip_forward
echo up

# While the shell waits, it reaps the orphans that containerd leaves.
sleep infinity &
wait
