#!/usr/bin/env bash
# Process 1 in the namespaces that run.sh makes: turns them into an empty machine, the hub, and runs a command on it. The hub
# is where the cases, the control plane and DNS run, and the router between the nodes.
# Usage: tests/cluster/hub.sh LOG-FOLDER COMMAND...
set -euo pipefail
[ $$ = 1 ] || { echo "hub.sh would cover this machine's /run and /var/lib; use run.sh" >&2 && exit 2; }

tools=$PWD/target/tools/kubernetes
export PATH=$tools/conda/bin:$tools/debian/usr/bin:$tools/debian/usr/sbin:$tools/debian/bin:$PATH:/usr/sbin:/sbin
export HOME=/var/lib/cluster/home TMPDIR=/var/lib/cluster/tmp

# The file may be a link into /run, so its target is made anew below.
resolv_conf=$(realpath --canonicalize-missing /etc/resolv.conf)

# The cluster's state is in memory, and the machine's own container runtime is out of sight.
for folder in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs "$folder"; done
mkdir -p "$HOME" "$TMPDIR" /var/log/cluster
cp -r tests/cluster/etc /var/lib/cluster/
ln -s "$tools/debian/usr/lib/cni" /var/lib/cluster/cni-plugins

# Neither the hub nor a node knows a DNS server.
touch /var/lib/cluster/etc/resolv.conf
[[ $resolv_conf != /run/* ]] || install -D /dev/null "$resolv_conf"
mount --bind /var/lib/cluster/etc/resolv.conf "$resolv_conf"

# A kubelet would set these for the whole machine. It gets plain files to write to instead.
for setting in /proc/sys/{vm/{overcommit_memory,panic_on_oom},kernel/{panic,panic_on_oops,keys/root_max{keys,bytes}}}; do
    [ -e "$setting" ] || continue
    cat "$setting" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "$setting"
done

ip link set lo up
ip address add 10.0.0.1/32 dev lo
echo 1 >/proc/sys/net/ipv4/ip_forward

# A node without power or cable swallows packets, as in a cloud, instead of causing "no route to host".
ip route add blackhole 10.128.0.0/9

status=0
"${@:2}" || status=$?
cp -r /var/log/cluster/. "$1"
exit $status
